"""The lake decodes keys and values that have schemas."""

import contextlib
import json
import math
import struct
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest

from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.erasures import contains
from tests.harness.lake_erasures import NO_GRACE, erase, wait_for_table
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.registries import avro, framed, record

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
    """Writes records with schemas, and reads their tables."""

    def __init__(self, broker, lake):
        self.broker, self.lake, self.producer, self.duckdb = broker, lake, producer_for(broker), lake.duckdb()

    def encode(self, subject, schema, value):
        return avro(self.broker.registry.register(subject, schema), schema, value)

    def select(self, columns, table, condition="true"):
        self.lake.complete(table.removesuffix(".errors"))
        return self.duckdb.sql(
            f'select {columns} from lake.topics."{table}" where {condition} order by _offset'
        ).fetchall()

    def delete_records(self, topic, end):
        """Without its record in the topic, only the key can identify a row."""
        offsets = self.broker.home / "offsets.json"
        offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": end}]}))
        yeoul("delete-records", "--bootstrap-server", self.broker.bootstrap, "--offset-json-file", offsets)

    def other_lake(self, folder, registry):
        return Lake(
            self.broker, "--topics", "paused", "--schema-registry", registry, location=str(self.broker.home / folder)
        )


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


@pytest.fixture(scope="module")
def tables(broker, shared_lake):
    return Tables(broker, shared_lake)


def test_columns_have_the_schemas_types_and_exact_values_and_follow_new_versions(broker, tables):
    create_topic(broker, "orders")
    send(tables.producer, "orders", tables.encode("orders-value", record("Order", **FIELDS), ORDER))

    types = tables.select("typeof(price), typeof(day), typeof(tags), _rest", "orders")
    assert types == [("DECIMAL(38,2)", "DATE", "VARCHAR[]", None)]
    assert tables.lake.pyiceberg("orders").scan(selected_fields=tuple(FIELDS)).to_arrow().to_pylist() == [ORDER]

    newer = record("Order", **{**FIELDS, "price": {**MONEY, "scale": 3}}, note="string")
    newer["fields"][-1]["default"] = ""
    later = {**ORDER, "price": Decimal("0.001"), "day": date(2026, 3, 1), "note": "new"}
    send(
        tables.producer,
        "orders",
        *(tables.encode("orders-value", newer, {**later, "ratio": it}) for it in (math.nan, 1.0)),
    )
    rows = [(it["price"], it["day"], it.get("note", ""), None) for it in (ORDER, later, later)]
    assert tables.select("price, day, note, _rest", "orders") == rows
    for condition in ("isnan(ratio)", "ratio > 2", "ratio = 'NaN'::double"):
        assert (condition, tables.select("_offset", "orders", condition)) == (condition, [(1,)])


def test_all_formats_become_rows_and_undecodable_values_go_to_the_error_table(broker, tables):
    create_topic(broker, "mixed")
    register, good = broker.registry.register, tables.encode("mixed-value", SMALL, {"n": 1})
    protobuf = register("proto", 'syntax = "proto3"; message M { int64 n = 1; }', "PROTOBUF")
    described = register("json", {"type": "object", "properties": {"n": {"type": "integer"}}}, "JSON")
    send(
        tables.producer,
        "mixed",
        good + b"x",
        good,
        framed(protobuf, b"\0\x08\x02"),
        framed(described, b'{"n":3}'),
        {"n": 4},
        framed(9999, b"\0"),
        good[:5],
    )
    send(tables.producer, "mixed", b"\x0a", headers={"__value_schema_id": good[:5]})

    assert tables.select("n", "mixed") == [(1,), (2,), (3,), (4,), (5,)]
    undecodable = tables.select("_value", "mixed.errors", "_error like '%schema%'")
    assert undecodable == [(good + b"x",), (framed(9999, b"\0"),), (good[:5],)]


def test_numbers_that_resemble_a_schema_id_stay_binary(broker, tables):
    create_topic(broker, "numbers")
    known = broker.registry.register("other-value", SMALL)
    numbers = [struct.pack(">q", it) for it in (0, 7, known << 24, 1_800_000_000_000)]
    for number in numbers:
        send(tables.producer, "numbers", number, key=number)

    assert tables.select("_value", "numbers") == [(it,) for it in numbers]
    assert tables.select("_key", "numbers", "_offset = 2") == [(numbers[2].decode(),)]


def test_an_erasure_finds_a_decoded_key_that_the_topic_no_longer_has(broker, tables):
    create_topic(broker, "people")
    keys = [tables.encode("people-key", SMALL, {"n": n}) for n in (100, 200)]
    for key in keys:
        send(tables.producer, "people", tables.encode("people-value", SMALL, {"n": 0}), key=key)

    assert tables.select("_key, _key_bytes", "people") == [('{"n":100}', keys[0]), ('{"n":200}', keys[1])]

    tables.delete_records("people", 2)
    wait_for_table(broker, tables.lake, erase(broker, "people", "--key-hex", keys[0].hex(), code=3))
    assert tables.select("_key", "people") == [('{"n":200}',)]


def test_key_erases_a_key_under_all_its_schema_ids_or_warns(broker, tables):
    create_topic(broker, "users")
    keys = [
        tables.encode("users-key", {**SMALL, "version": version}, {"n": n}) for version, n in enumerate((7, 7, 7, 8))
    ]
    for key, value in [
        (keys[0], {"v": 0}),
        (keys[0], b"bad"),
        *((key, {"v": 1}) for key in (*keys[1:], keys[3] + b"x")),
    ]:
        send(tables.producer, "users", value, key=key)

    assert tables.select("_offset", "users.errors") == [(1,), (5,)]

    tables.delete_records("users", 2)
    command = ("erase", "--bootstrap-server", broker.bootstrap, "--topic", "users")
    by_text = ("--key", '{"n":7}')
    for flags, count, warning in [
        (by_text, 2, "no schema decodes them"),
        (("--key-hex", keys[1].hex()), 1, "under other ids stay"),
        ((*by_text, "--schema-registry", "none"), 0, "no schema decodes them"),
    ]:
        preview = yeoul(*command, *flags, code=0 if count else 1).stdout
        assert f"Selected {count} record" in preview
        assert warning in preview

    yeoul(*command, *by_text, "--schema-registry", broker.registry.url + "/wrong", code=1)
    wait_for_table(broker, tables.lake, erase(broker, "users", *by_text))
    assert [tables.select("_offset", table) for table in ("users", "users.errors")] == [[(4,)], [(5,)]]
    assert "Selected 0 records" in yeoul(*command, *by_text, code=3).stdout, "the topic still has the key"


def test_key_erases_a_key_in_each_version_of_its_schema(broker, tables):
    """The text of either version of a key's schema selects both versions, also in rows whose records are gone."""
    create_topic(broker, "members")
    grown = {**SMALL, "fields": [*SMALL["fields"], {"name": "at", "type": "string", "default": "eu"}]}
    for schema, key in [
        (SMALL, {"n": 7}),
        (SMALL, {"n": 7}),
        (grown, {"n": 7, "at": "eu"}),
        (grown, {"n": 7, "at": "us"}),
    ]:
        send(tables.producer, "members", {"v": 0}, key=tables.encode("members-key", schema, key))

    assert len(tables.select("_offset", "members")) == 4

    tables.delete_records("members", 1)
    preview = yeoul("erase", "--bootstrap-server", broker.bootstrap, "--topic", "members", "--key", '{"n":7}').stdout
    assert "Selected 2 records" in preview
    assert "fields stays, first at offset 3" in preview

    tables.delete_records("members", 2)
    wait_for_table(broker, tables.lake, erase(broker, "members", "--key", '{"at": "eu", "n": 7}'))
    assert tables.select("_offset", "members") == [(3,)]

    # No readable record had the first schema, but the segment still had its records.
    (folder,) = broker.home.rglob("members-0")
    old = tables.encode("members-key", SMALL, {"n": 7})

    def is_gone():
        with contextlib.suppress(FileNotFoundError):
            return not any(contains(path.read_bytes(), bytes([2 * len(old)]) + old) for path in folder.glob("*.log"))

    wait_until(is_gone, PATIENCE_SECONDS, "the segments lack the key with the first schema")


def test_key_selects_a_number_by_its_value_and_not_by_its_bytes(broker, tables):
    """A key with a schema can have the bytes of another number."""
    create_topic(broker, "numbered")
    key = tables.encode("numbered-key", {"type": "long"}, 10_000)
    number = int.from_bytes(key)
    for each in (key, tables.encode("numbered-key", {"type": "long"}, number)):
        send(tables.producer, "numbered", {"v": 0}, key=each)

    assert tables.select("_key", "numbered") == [("10000",), (str(number),)]

    preview = yeoul("erase", "--bootstrap-server", broker.bootstrap, "--topic", "numbered", "--key", str(number)).stdout
    assert "Selected 1 record" in preview, preview


def test_an_unreachable_registry_pauses_the_table_and_no_registry_gives_a_hint(broker, tables):
    create_topic(broker, "paused", enable="false")
    send(tables.producer, "paused", {"n": 1}, tables.encode("paused-value", SMALL, {"n": 2}), {"n": 3})
    with tables.other_lake("paused", "http://127.0.0.1:1") as lake:
        wait_until(lambda: "the table is paused" in lake.last_words(), PATIENCE_SECONDS, "the lake explains the pause")
        properties = lake.metadata("paused")["properties"]
        assert "127.0.0.1:1" in properties["yeoul.incomplete-reason"], str(properties)
        assert "yeoul.error-rows" not in properties, str(properties)

        lake.stop()

    with tables.other_lake("paused", broker.registry.url) as lake:
        assert Tables(broker, lake).select("n", "paused") == [(1,), (2,), (3,)]

    with tables.other_lake("without", "none") as lake:
        lake.complete("paused")
        assert "needs a schema registry. Set --schema-registry" in lake.last_words()
        assert "yeoul lake drop" in lake.last_words(), "the lake does not say how to decode the existing rows"
