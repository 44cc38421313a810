"""The lake decodes keys and values that have schemas."""

import contextlib
import json
import math
import struct
from datetime import UTC, date, datetime
from decimal import Decimal

from tests.data.lake.erasure import NO_GRACE, erase, wait_for_table, yeoul
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.data.schemas.registries import avro, framed, record, registry_broker
from tests.harness.checks import check, same, wait_until
from tests.harness.erasures import contains

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 2}
FIELDS = {
    "id": "long",
    "price": MONEY,
    "at": {"type": "long", "logicalType": "timestamp-micros"},
    "ratio": "double",
    "blob": "bytes",
    "day": ["null", {"type": "int", "logicalType": "date"}],
    "tags": {"type": "array", "items": "string"},
}
ORDER = {
    "id": 2**63 - 1,
    "price": Decimal("-12345678901234567890.05"),
    "at": datetime(1969, 3, 1, 1, 2, 3, 4, UTC),
    "ratio": 0.1 + 0.2,
    "blob": b"\0\xff",
    "day": None,
    "tags": [],
}
SMALL = record("Small", n="long")


class Tables:
    def __init__(self, broker, lake):
        self.broker, self.lake, self.producer, self.duckdb = broker, lake, producer_for(broker), lake.duckdb()

    def encode(self, subject, schema, value):
        return avro(self.broker.registry.register(subject, schema), schema, value)

    def select(self, columns, table, condition="true"):
        self.lake.complete(table.removesuffix(".errors"))
        return self.duckdb.sql(
            f'select {columns} from lake.topics."{table}" where {condition} order by _offset'
        ).fetchall()

    def types_and_versions(self):
        create_topic(self.broker, "orders")
        send(self.producer, "orders", self.encode("orders-value", record("Order", **FIELDS), ORDER))
        same(
            self.select("typeof(price), typeof(day), typeof(tags), _rest", "orders"),
            [("DECIMAL(38,2)", "DATE", "VARCHAR[]", None)],
        )
        same(self.lake.pyiceberg("orders").scan(selected_fields=tuple(FIELDS)).to_arrow().to_pylist(), [ORDER])
        newer = record("Order", **{**FIELDS, "price": {**MONEY, "scale": 3}}, note="string")
        newer["fields"][-1]["default"] = ""
        later = {**ORDER, "price": Decimal("0.001"), "day": date(2026, 3, 1), "note": "new"}
        send(
            self.producer,
            "orders",
            *(self.encode("orders-value", newer, {**later, "ratio": it}) for it in (math.nan, 1.0)),
        )
        rows = [(it["price"], it["day"], it.get("note", ""), None) for it in (ORDER, later, later)]
        same(self.select("price, day, note, _rest", "orders"), rows)
        for condition in ("isnan(ratio)", "ratio > 2", "ratio = 'NaN'::double"):
            same((condition, self.select("_offset", "orders", condition)), (condition, [(1,)]))

    def formats_and_errors(self):
        create_topic(self.broker, "mixed")
        register, good = self.broker.registry.register, self.encode("mixed-value", SMALL, {"n": 1})
        protobuf = register("proto", 'syntax = "proto3"; message M { int64 n = 1; }', "PROTOBUF")
        described = register("json", {"type": "object", "properties": {"n": {"type": "integer"}}}, "JSON")
        send(
            self.producer,
            "mixed",
            good + b"x",
            good,
            framed(protobuf, b"\0\x08\x02"),
            framed(described, b'{"n":3}'),
            {"n": 4},
            framed(9999, b"\0"),
            good[:5],
        )
        send(self.producer, "mixed", b"\x0a", headers={"__value_schema_id": good[:5]})
        same(self.select("n", "mixed"), [(1,), (2,), (3,), (4,), (5,)])
        same(
            self.select("_value", "mixed.errors", "_error like '%schema%'"),
            [(good + b"x",), (framed(9999, b"\0"),), (good[:5],)],
        )

    def numbers(self):
        create_topic(self.broker, "numbers")
        known = self.broker.registry.register("other-value", SMALL)
        numbers = [struct.pack(">q", it) for it in (0, 7, known << 24, 1_800_000_000_000)]
        for number in numbers:
            send(self.producer, "numbers", number, key=number)
        same(self.select("_value", "numbers"), [(it,) for it in numbers])
        same(self.select("_key", "numbers", "_offset = 2"), [(numbers[2].decode(),)])

    def erasure(self):
        create_topic(self.broker, "people")
        keys = [self.encode("people-key", SMALL, {"n": n}) for n in (100, 200)]
        for key in keys:
            send(self.producer, "people", self.encode("people-value", SMALL, {"n": 0}), key=key)
        same(self.select("_key, _key_bytes", "people"), [('{"n":100}', keys[0]), ('{"n":200}', keys[1])])
        self.delete_records("people", 2)
        wait_for_table(self.broker, self.lake, erase(self.broker, "people", "--key-hex", keys[0].hex(), code=3))
        same(self.select("_key", "people"), [('{"n":200}',)])

    def delete_records(self, topic, end):
        """Without its record in the topic, only the key can identify a row."""
        offsets = self.broker.home / "offsets.json"
        offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": end}]}))
        yeoul("delete-records", "--bootstrap-server", self.broker.bootstrap, "--offset-json-file", offsets)

    def erasure_by_text(self):
        create_topic(self.broker, "users")
        keys = [
            self.encode("users-key", {**SMALL, "version": version}, {"n": n}) for version, n in enumerate((7, 7, 7, 8))
        ]
        for key, value in [
            (keys[0], {"v": 0}),
            (keys[0], b"bad"),
            *((key, {"v": 1}) for key in (*keys[1:], keys[3] + b"x")),
        ]:
            send(self.producer, "users", value, key=key)
        same(self.select("_offset", "users.errors"), [(1,), (5,)])
        self.delete_records("users", 2)
        command, by_text = (
            ("erase", "--bootstrap-server", self.broker.bootstrap, "--topic", "users"),
            ("--key", '{"n":7}'),
        )
        for flags, count, warning in [
            (by_text, 2, "no schema decodes them"),
            (("--key-hex", keys[1].hex()), 1, "under other ids stay"),
            ((*by_text, "--schema-registry", "none"), 0, "no schema decodes them"),
        ]:
            preview = yeoul(*command, *flags, codes=(0 if count else 1,))
            check(f"Selected {count} record" in preview and warning in preview, preview)
        yeoul(*command, *by_text, "--schema-registry", self.broker.registry.url + "/wrong", codes=(1,))
        wait_for_table(self.broker, self.lake, erase(self.broker, "users", *by_text))
        same([self.select("_offset", table) for table in ("users", "users.errors")], [[(4,)], [(5,)]])
        check("Selected 0 records" in yeoul(*command, *by_text, codes=(3,)), "the topic still has the key")
        self.erasure_with_defaults()
        self.erasure_by_number()

    def erasure_by_number(self):
        """A key with a schema can have the bytes of another number."""
        create_topic(self.broker, "numbered")
        key = self.encode("numbered-key", {"type": "long"}, 10_000)
        number = int.from_bytes(key)
        for each in (key, self.encode("numbered-key", {"type": "long"}, number)):
            send(self.producer, "numbered", {"v": 0}, key=each)
        same(self.select("_key", "numbered"), [("10000",), (str(number),)])
        preview = yeoul(
            "erase", "--bootstrap-server", self.broker.bootstrap, "--topic", "numbered", "--key", str(number)
        )
        check("Selected 1 record" in preview, preview)

    def erasure_with_defaults(self):
        """The text of either version of a key's schema selects both versions, also in rows whose records are gone."""
        create_topic(self.broker, "members")
        grown = {**SMALL, "fields": [*SMALL["fields"], {"name": "at", "type": "string", "default": "eu"}]}
        for schema, key in [
            (SMALL, {"n": 7}),
            (SMALL, {"n": 7}),
            (grown, {"n": 7, "at": "eu"}),
            (grown, {"n": 7, "at": "us"}),
        ]:
            send(self.producer, "members", {"v": 0}, key=self.encode("members-key", schema, key))
        same(len(self.select("_offset", "members")), 4)
        self.delete_records("members", 1)
        preview = yeoul("erase", "--bootstrap-server", self.broker.bootstrap, "--topic", "members", "--key", '{"n":7}')
        check("Selected 2 records" in preview and "fields stays, first at offset 3" in preview, preview)
        self.delete_records("members", 2)
        wait_for_table(self.broker, self.lake, erase(self.broker, "members", "--key", '{"at": "eu", "n": 7}'))
        same(self.select("_offset", "members"), [(3,)])
        # No readable record had the first schema, but the segment still had its records.
        (folder,) = self.broker.home.rglob("members-0")
        old = self.encode("members-key", SMALL, {"n": 7})

        def is_gone():
            with contextlib.suppress(FileNotFoundError):
                return not any(
                    contains(path.read_bytes(), bytes([2 * len(old)]) + old) for path in folder.glob("*.log")
                )

        wait_until(is_gone, PATIENCE_SECONDS, "the segments lack the key with the first schema")

    def other_lake(self, folder, registry):
        return Lake(
            self.broker, "--topics", "paused", "--schema-registry", registry, location=str(self.broker.home / folder)
        )

    def pause(self):
        create_topic(self.broker, "paused", enable="false")
        send(self.producer, "paused", {"n": 1}, self.encode("paused-value", SMALL, {"n": 2}), {"n": 3})
        with self.other_lake("paused", "http://127.0.0.1:1") as lake:
            wait_until(
                lambda: "the table is paused" in lake.last_words(), PATIENCE_SECONDS, "the lake explains the pause"
            )
            properties = lake.metadata("paused")["properties"]
            check(
                "127.0.0.1:1" in properties["yeoul.incomplete-reason"] and "yeoul.error-rows" not in properties,
                str(properties),
            )
            lake.stop()
        with self.other_lake("paused", self.broker.registry.url) as lake:
            same(Tables(self.broker, lake).select("n", "paused"), [(1,), (2,), (3,)])
        with self.other_lake("without", "none") as lake:
            lake.complete("paused")
            check("needs a schema registry. Set --schema-registry" in lake.last_words(), lake.last_words())
            check("yeoul lake drop" in lake.last_words(), "the lake does not say how to decode the existing rows")


def run(suite):
    with registry_broker(suite) as broker, Lake(broker, *NO_GRACE) as lake:
        tables = Tables(broker, lake)
        suite.step(
            "columns have the schema's types and exact values, and follow new versions", tables.types_and_versions
        )
        suite.step("all formats become rows, and undecodable values go to the error table", tables.formats_and_errors)
        suite.step("numbers that resemble a schema id stay binary", tables.numbers)
        suite.step("an erasure finds a decoded key that the topic no longer has", tables.erasure)
        suite.step("--key erases a key under all its schema ids, or warns", tables.erasure_by_text)
        suite.step("an unreachable registry pauses the table, and no registry gives a hint", tables.pause)
