"""Each feature that takes a key meets each spelling in docs/reference/keys.md."""

import json
import struct
from typing import NamedTuple
from urllib.parse import quote

import pytest
from confluent_kafka import TopicPartition

from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.isolation import read_committed
from tests.harness.lake_erasures import NO_GRACE
from tests.harness.lakes import PATIENCE_SECONDS, Lake, producer_for, send
from tests.harness.registries import framed, record, registry_broker
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.usefixtures("lake")

COMPACTED = {"cleanup.policy": "compact"}
FEATURES = {**COMPACTED, "yeoul.get.enable": "true", "yeoul.table.enable": "true", "yeoul.table.mode": "upsert"}


class Typed(NamedTuple):
    kind: str
    schema: object
    payload: bytes
    has_header: bool = False


class Row(NamedTuple):
    """Each text selects the `old` and the `new` spelling, and not the `other` key."""

    texts: list
    old: object
    new: object
    other: object


def avro(payload, default=None, has_header=False, number="int"):
    schema = record("Key", id=number)
    if default:
        schema["fields"].append({"name": "at", "type": "string", "default": default})
    return Typed("AVRO", schema, payload, has_header)


def protobuf(fields, payload=b""):
    return Typed("PROTOBUF", f'syntax = "proto3"; message Key {{ {fields} }}', b"\0\x08\x07" + payload)


def json_schema(text):
    return Typed("JSON", {"type": "object"}, text.encode())


ID = '{"id":7}'
GROWN = "int32 id = 1; string at = 2;"
ROWS = {
    "protobuf_field": Row(
        [ID, '{"id":7,"at":""}'], protobuf("int32 id = 1;"), protobuf(GROWN), protobuf(GROWN, b"\x12\1x")
    ),
    "integer": Row(["200"], struct.pack(">i", 200), struct.pack(">q", 200), struct.pack(">q", 201)),
    "text": Row(["pen"], b"pen", b'"pen"', b"Pen"),
    "json": Row(
        ['{"id":7,"at":"울"}'], '{"id":7,"at":"울"}'.encode(), rb'{"at": "\uc6b8", "id": 7, "new": null}', ID.encode()
    ),
    "envelope": Row([ID], b'{"id": 7}', b'{"schema":null,"payload":{"id":7}}', b'{"id":"7"}'),
    "printable_double": Row(["10.1"], struct.pack(">d", 10.1), struct.pack(">d", 10.1), struct.pack(">d", 10)),
    "avro_id": Row([ID], avro(b"\x0e"), avro(b"\x0e", number="long"), avro(b"\x10")),
    "avro_field": Row([ID, '{"id":7,"at":"eu"}'], avro(b"\x0e\4eu", "eu"), avro(b"\x0e"), avro(b"\x0e\4us", "eu")),
    "avro_header": Row([ID], avro(b"\x0e"), avro(b"\x0e", has_header=True), avro(b"\x10", has_header=True)),
    "protobuf_name": Row(
        [ID, '{"sku":7}'], protobuf("int32 id = 1;"), protobuf("int32 sku = 1;"), protobuf(GROWN, b"\x12\1x")
    ),
    "json_schema": Row([ID], json_schema(ID), json_schema('{"id": 7}'), json_schema('{"id": 8}')),
}
DAILY_ROWS = ("protobuf_field", "integer")


class Spellings:
    def __init__(self, broker, lake):
        self.broker, self.lake = broker, lake
        self.shell, self.browser, self.producer = Shell(broker), Browser(broker), producer_for(broker)

    def run(self, *words, line='{"n":4}', code=0):
        done = self.shell.yeoul(*words, stdin=line.encode())
        assert done.returncode == code, done
        return (done.stdout + done.stderr).decode()

    def fields(self, topic, key):
        if not isinstance(key, Typed):
            return {"key": key}
        prefix = framed(self.broker.registry.register(f"{topic}-key", key.schema, key.kind), b"")
        return (
            {"key": key.payload, "headers": [("__key_schema_id", prefix)]}
            if key.has_header
            else {"key": prefix + key.payload}
        )

    def fill(self, topic, keys, settings=FEATURES):
        """The values count from 1."""
        self.shell.create(topic, **settings)
        self.producer.list_topics(topic, PATIENCE_SECONDS)
        for number, key in enumerate(keys, 1):
            send(self.producer, topic, {"n": number}, **self.fields(topic, key))

    def stored(self, topic):
        return [(it.key(), it.headers(), it.value()) for it in read_committed(self.broker.bootstrap, topic)]

    def table(self, topic):
        self.lake.complete(topic)
        return sorted(self.lake.pyiceberg(topic).scan().to_arrow()["n"].to_pylist())

    def search(self, topic, text):
        return [it["offset"] for it in self.browser.api(f"/topics/{topic}/messages?key={quote(text)}")["messages"]]

    def is_correction_safe(self, topic, text):
        """The console must write the newest bytes of the key, or warn."""
        newest = self.stored(topic)[1]
        answer = self.browser.request(
            "POST", f"/api/v1/topics/{topic}/messages", json.dumps({"key": text}), {"Content-Type": "application/json"}
        )
        if answer.status == 400:
            return "schema" in answer.json()["message"]
        return self.stored(topic)[-1][0] == newest[0] or "other bytes" in (answer.json()["warning"] or "")


@pytest.fixture(scope="module")
def broker():
    with registry_broker(prepare=add_console) as broker:
        wait_for_console(broker)
        broker.registry.ok("PUT", "/config", {"compatibility": "NONE"})
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


@pytest.fixture(scope="module")
def spellings(broker, shared_lake):
    return Spellings(broker, shared_lake)


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in DAILY_ROWS else pytest.mark.nightly) for name in ROWS]
)
def test_all_features_agree_on_the_row(spellings, name):
    row, unindexed = ROWS[name], f"{name}_unindexed"
    spellings.fill(name, row[1:])
    spellings.fill(unindexed, row[1:], COMPACTED)
    holds = {"table": spellings.table(name) == [2, 3]}
    for text in row.texts:
        holds[f"get {text}"] = spellings.shell.yeoul("get", name, text).stdout == b'{"n": 2}\n'
        holds[f"search {text}"] = spellings.search(name, text) == [1, 0]
        holds[f"erase {text}"] = (
            b"Selected 2 records" in spellings.shell.yeoul("erase", "--topic", name, "--key", text).stdout
        )
    for topic in (name, unindexed):
        spellings.run("produce", "--topic", topic, "--key", row.texts[0])
        _, new, _, produced = spellings.stored(topic)
        holds[f"produce {topic}"] = produced[:2] == new[:2]
        holds[f"console {topic}"] = spellings.is_correction_safe(topic, row.texts[0])

    assert [feature for feature, is_right in holds.items() if not is_right] == []


def test_yeoul_produce_encodes_with_the_topics_schemas(broker, spellings):
    spellings.fill("products", [], {})
    key = spellings.fields("products", avro(b"\x0e"))["key"]
    value = framed(broker.registry.register("products-value", record("Product", n="int")), b"\x08")
    spellings.run("produce", "--topic=products", "--key", ID)

    assert "--value-schema none" in spellings.run("produce", "--topic=products", line="pen", code=1), "no flag is named"

    spellings.run("produce", "--topic=products", "--value-schema=none", line="pen")
    spellings.run("console-producer", "--topic=products", line="ink")
    assert spellings.stored("products") == [(key, None, value), (None, None, b"pen"), (None, None, b"ink")]

    spellings.shell.fill("copied", [value])
    spellings.run("produce", "--topic=copied")
    assert spellings.stored("copied") == [(None, None, value)] * 2


def test_yeoul_produce_warns_if_the_keys_of_its_lines_get_other_bytes(spellings):
    keys = {"prefixed": avro(b"\x0e"), "headed": avro(b"\x0e", has_header=True), "spaced": json_schema('{"id": 7}')}
    for topic, key in keys.items():
        spellings.fill(topic, [key], COMPACTED)
        said = spellings.run("produce", "--topic", topic, "--reader-property=parse.key=true", line=f"{ID}\t1")
        old, new = spellings.stored(topic)
        assert ("other bytes" in said) == (old[0] != new[0]), (old, new, said)


@pytest.mark.nightly
def test_a_version_counts_before_its_first_record_and_after_a_restart_of_the_lake(lake, spellings):
    spellings.fill("unwritten", [avro(b"\x0e")])
    assert [spellings.run("get", "unwritten", ID), spellings.table("unwritten")] == ['{"n": 1}\n', [1]]

    grown, text = spellings.fields("unwritten", avro(b"\x0e\4eu", "eu")), '{"id":7,"at":"eu"}'
    assert [spellings.run("get", "unwritten", text), spellings.search("unwritten", text)] == ['{"n": 1}\n', [0]]

    for number, key in [(2, grown), (3, spellings.fields("unwritten", avro(b"\x0e")))]:
        lake.kill()
        lake.start()
        send(spellings.producer, "unwritten", {"n": number}, **key)
        assert spellings.table("unwritten") == [number]


@pytest.mark.nightly
def test_a_command_that_cannot_tell_names_a_flag(spellings):
    spellings.fill("lookalike", [struct.pack(">d", 10.1)])
    spellings.fill("defaults", [avro(b"\x0e\4eu", "eu"), avro(b"\x0e\4us", "us")])

    assert spellings.table("defaults") == [1, 2]

    spellings.fill("shorts", [struct.pack(">h", 12592), struct.pack(">h", 10)])
    assert spellings.table("shorts") == [1, 2]

    for topic, text in [("lookalike", "10.1"), ("shorts", "10"), ("defaults", ID)]:
        for words, flag in [
            (("get", topic), "--key-hex"),
            (("erase", "--topic", topic), "--key-hex"),
            (("produce", "--topic", topic), "--key-format"),
        ]:
            assert flag in spellings.run(*words, "--key", text, code=1), f"{words} does not name {flag}"
    assert "Selected 2" not in spellings.run("erase", "--topic=shorts", "--key=10", code=1), (
        "another number is selected"
    )

    spellings.fill("longs", [struct.pack(">q", 1)])
    assert "--key-format" in spellings.run("produce", "--topic=longs", "--key=2", code=1), "no flag is named"

    spellings.run("produce", "--topic=longs", "--key=2", "--key-format=long")


@pytest.mark.nightly
def test_an_erasure_finds_the_row_of_a_removed_record_in_another_version(spellings):
    """Only the erasure's entries can name a record that the scan has not seen, so a table must lose its row."""
    spellings.fill("removed", [avro(b"\x0e"), avro(b"\x10")], {"yeoul.table.enable": "true"})
    assert spellings.table("removed") == [1, 2]

    spellings.fields("removed", avro(b"", "eu"))
    for deletion in spellings.shell.admin.delete_records([TopicPartition("removed", 0, 1)]).values():
        deletion.result(PATIENCE_SECONDS)
    spellings.run("erase", "--topic=removed", "--key", '{"id":7,"at":"eu"}', "--execute", "--wait", code=3)
    assert spellings.table("removed") == [2]
