"""The commands and fastavro agree on random Avro schemas and values, in both directions. `SEED` selects others."""

import base64
import io
import itertools
import json
import os
import random
import struct
import uuid
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal

import fastavro
import pytest

from tests.data.schemas.commands import consume, produce
from tests.harness.lakes import producer_for, send
from tests.harness.registries import avro, record

FIELDS, RECORDS = 150, 20


class Dice(random.Random):
    """A type is a pair: its schema, and a function that returns a random value."""

    def __init__(self, seed):
        super().__init__(seed)
        self.names = (f"{self.choice(['a', 'a.b'])}.T{number}" for number in itertools.count())

    def integer(self, bits):
        limit = 2 ** self.choice([bits - 1, self.randrange(bits)])
        return self.choice([-limit, limit - 1, self.randrange(-limit, limit)])

    def text(self):
        return "".join(self.choices('a"\\\n\0\x7f é여😀\u2028', k=self.choice([0, 1, 5, 70])))

    def moment(self, unit_us):
        return datetime(1, 1, 2, tzinfo=UTC) + timedelta(
            days=self.randrange(3_650_000), microseconds=self.randrange(0, 86_400 * 10**6, unit_us)
        )

    def scalar(self):
        size, scale, (unit, unit_us) = (
            self.randint(1, 9),
            self.randrange(20),
            self.choice([("millis", 1000), ("micros", 1)]),
        )
        fixed = {"type": "fixed", "name": next(self.names), "size": size}
        decimal = {
            **self.choice([{"type": "bytes"}, {**fixed, "size": 21}]),
            "logicalType": "decimal",
            "precision": 50,
            "scale": scale,
        }
        return self.choice(
            [
                ("null", lambda: None),
                ("boolean", lambda: self.random() < 0.5),
                ("string", self.text),
                ("int", lambda: self.integer(32)),
                ("long", lambda: self.integer(64)),
                ("float", lambda: self.integer(12) / 8),
                (
                    "double",
                    lambda: self.choice([*struct.unpack("d", self.randbytes(8)), self.random(), float("-inf"), 5e-324]),
                ),
                ("bytes", lambda: self.randbytes(self.randrange(9))),
                (fixed, lambda: self.randbytes(size)),
                ({"type": "enum", "name": next(self.names), "symbols": list("ABC")}, lambda: self.choice("ABC")),
                (decimal, lambda: Decimal(f"{self.integer(160)}e-{scale}")),
                ({"type": "string", "logicalType": "uuid"}, lambda: uuid.UUID(bytes=self.randbytes(16))),
                ({"type": "int", "logicalType": "date"}, lambda: self.moment(1).date()),
                (
                    {"type": "int" if unit == "millis" else "long", "logicalType": f"time-{unit}"},
                    lambda: self.moment(unit_us).time(),
                ),
                ({"type": "long", "logicalType": f"timestamp-{unit}"}, lambda: self.moment(unit_us)),
                (
                    {"type": "long", "logicalType": f"local-timestamp-{unit}"},
                    lambda: self.moment(unit_us).replace(tzinfo=None),
                ),
            ]
        )

    def record(self, depth, count):
        name = next(self.names)
        fields = {f"{name.split('.')[-1]}_{number}": self.any(depth) for number in range(count)}
        return record(name, **{key: it[0] for key, it in fields.items()}), lambda: {
            key: it[1]() for key, it in fields.items()
        }

    def branch(self, depth):
        if depth == 0 or self.random() < 0.6:
            return self.scalar()
        schema, value = self.any(depth - 1)
        return self.choice(
            [
                self.record(depth - 1, self.randint(1, 3)),
                ({"type": "array", "items": schema}, lambda: [value() for _ in range(self.randrange(3))]),
                ({"type": "map", "values": schema}, lambda: {self.text(): value() for _ in range(self.randrange(3))}),
            ]
        )

    def any(self, depth):
        if self.random() < 0.6:
            return self.branch(depth)
        # fastavro would parse each string of a union as a UUID.
        drawn = [it for it in (self.branch(depth) for _ in range(3)) if "uuid" not in str(it[0])] or [
            ("null", lambda: None)
        ]
        branches = {it[0] if isinstance(it[0], str) else it[0].get("name", it[0]["type"]): it for it in drawn}
        return [it[0] for it in branches.values()], lambda: (name := self.choice(list(branches)), branches[name][1]())


def shows(printed, value):
    """Whether this JSON stands for fastavro's value."""
    match value, printed:
        case dict(), dict():
            return list(printed) == list(value) and shows(list(printed.values()), list(value.values()))
        case list(), list():
            return len(printed) == len(value) and all(map(shows, printed, value))
        case bytes(), str():
            return base64.b64encode(value).decode() == printed
        case date() | time(), str():
            return type(value).fromisoformat(printed) == value
        case float(), _:
            return repr(float(printed)) == repr(value)
        case uuid.UUID(), _:
            return printed == str(value)
    return printed == value


@pytest.fixture(scope="module")
def producer(broker):
    return producer_for(broker)


@pytest.mark.parametrize("turn", [0, *(pytest.param(turn, marks=pytest.mark.nightly) for turn in range(1, 11))])
def test_random_avro_values_mean_the_same_to_fastavro_when_decoded_and_when_encoded(broker, shell, producer, turn):
    seed = int(os.environ.get("SEED", "0")) + turn
    topic, (schema, value) = f"values{seed}", Dice(seed).record(3, FIELDS)
    number, parsed = broker.registry.register(f"{topic}-value", schema), fastavro.parse_schema(schema)
    shell.create(topic, 1)
    send(producer, topic, *(avro(number, parsed, value()) for _ in range(RECORDS)))
    lines = consume(shell, topic, RECORDS)
    produce(shell, topic, lines.decode(), "--value-schema=latest")
    stored = consume(shell, topic, 2 * RECORDS, "--value-format=base64").splitlines()

    for offset, (line, data) in enumerate(zip(2 * lines.splitlines(), stored, strict=True)):
        printed, data = json.loads(line, parse_float=Decimal), io.BytesIO(base64.b64decode(data)[5:])
        for field in schema["fields"]:
            ours = printed[field["name"]]
            place = f"seed {seed}, {'decoding' if offset < RECORDS else 'encoding'} {field['type']}"
            try:
                theirs = fastavro.schemaless_reader(data, field["type"])
            except (ValueError, OverflowError) as error:
                theirs = error
            assert shows(ours, theirs), f"{place}: {ours!r} is {theirs!r} for fastavro"
        assert data.read() == b""
