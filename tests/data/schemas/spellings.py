"""Each feature that takes a key meets each spelling in docs/reference/keys.md."""

import json
import struct
from typing import NamedTuple
from urllib.parse import quote

from confluent_kafka import TopicPartition

from tests.data.lake.erasure import NO_GRACE
from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, producer_for, send
from tests.data.schemas.registries import framed, record, registry_broker
from tests.data.sql.shell import Shell
from tests.harness.checks import check, same
from tests.harness.isolation import read_committed
from tests.operations.console.web import Browser, add_console, wait_for_console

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
DAILY_ROWS = 2


class Spellings:
    def __init__(self, broker, lake):
        self.broker, self.lake = broker, lake
        self.shell, self.browser, self.producer = Shell(broker), Browser(broker), producer_for(broker)

    def run(self, *words, line='{"n":4}', code=0):
        done = self.shell.yeoul(*words, stdin=line.encode())
        check(done.returncode == code, done)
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

    def row(self, name):
        row, unindexed = ROWS[name], f"{name}_unindexed"
        self.fill(name, row[1:])
        self.fill(unindexed, row[1:], COMPACTED)
        holds = {"table": self.table(name) == [2, 3]}
        for text in row.texts:
            holds[f"get {text}"] = self.shell.yeoul("get", name, text).stdout == b'{"n": 2}\n'
            holds[f"search {text}"] = self.search(name, text) == [1, 0]
            holds[f"erase {text}"] = (
                b"Selected 2 records" in self.shell.yeoul("erase", "--topic", name, "--key", text).stdout
            )
        for topic in (name, unindexed):
            self.run("produce", "--topic", topic, "--key", row.texts[0])
            _, new, _, produced = self.stored(topic)
            holds[f"produce {topic}"] = produced[:2] == new[:2]
            holds[f"console {topic}"] = self.is_correction_safe(topic, row.texts[0])
        same([feature for feature, is_right in holds.items() if not is_right], [])

    def unwritten_version(self):
        self.fill("unwritten", [avro(b"\x0e")])
        same([self.run("get", "unwritten", ID), self.table("unwritten")], ['{"n": 1}\n', [1]])
        grown, text = self.fields("unwritten", avro(b"\x0e\4eu", "eu")), '{"id":7,"at":"eu"}'
        same([self.run("get", "unwritten", text), self.search("unwritten", text)], ['{"n": 1}\n', [0]])
        for number, key in [(2, grown), (3, self.fields("unwritten", avro(b"\x0e")))]:
            self.lake.kill()
            self.lake.start()
            send(self.producer, "unwritten", {"n": number}, **key)
            same(self.table("unwritten"), [number])

    def doubts(self):
        self.fill("lookalike", [struct.pack(">d", 10.1)])
        self.fill("defaults", [avro(b"\x0e\4eu", "eu"), avro(b"\x0e\4us", "us")])
        same(self.table("defaults"), [1, 2])
        self.fill("shorts", [struct.pack(">h", 12592), struct.pack(">h", 10)])
        same(self.table("shorts"), [1, 2])
        for topic, text in [("lookalike", "10.1"), ("shorts", "10"), ("defaults", ID)]:
            for words, flag in [
                (("get", topic), "--key-hex"),
                (("erase", "--topic", topic), "--key-hex"),
                (("produce", "--topic", topic), "--key-format"),
            ]:
                check(flag in self.run(*words, "--key", text, code=1), f"{words} does not name {flag}")
        check("Selected 2" not in self.run("erase", "--topic=shorts", "--key=10", code=1), "another number is selected")
        self.fill("longs", [struct.pack(">q", 1)])
        check("--key-format" in self.run("produce", "--topic=longs", "--key=2", code=1), "no flag is named")
        self.run("produce", "--topic=longs", "--key=2", "--key-format=long")

    def removed_record(self):
        """Only the erasure's entries can name a record that the scan has not seen, so a table must lose its row."""
        self.fill("removed", [avro(b"\x0e"), avro(b"\x10")], {"yeoul.table.enable": "true"})
        same(self.table("removed"), [1, 2])
        self.fields("removed", avro(b"", "eu"))
        for deletion in self.shell.admin.delete_records([TopicPartition("removed", 0, 1)]).values():
            deletion.result(PATIENCE_SECONDS)
        self.run("erase", "--topic=removed", "--key", '{"id":7,"at":"eu"}', "--execute", "--wait", code=3)
        same(self.table("removed"), [2])

    def encoded_lines(self):
        self.fill("products", [], {})
        key = self.fields("products", avro(b"\x0e"))["key"]
        value = framed(self.broker.registry.register("products-value", record("Product", n="int")), b"\x08")
        self.run("produce", "--topic=products", "--key", ID)
        check("--value-schema none" in self.run("produce", "--topic=products", line="pen", code=1), "no flag is named")
        self.run("produce", "--topic=products", "--value-schema=none", line="pen")
        self.run("console-producer", "--topic=products", line="ink")
        same(self.stored("products"), [(key, None, value), (None, None, b"pen"), (None, None, b"ink")])
        self.shell.fill("copied", [value])
        self.run("produce", "--topic=copied")
        same(self.stored("copied"), [(None, None, value)] * 2)

    def keys_in_lines(self):
        keys = {"prefixed": avro(b"\x0e"), "headed": avro(b"\x0e", has_header=True), "spaced": json_schema('{"id": 7}')}
        for topic, key in keys.items():
            self.fill(topic, [key], COMPACTED)
            said = self.run("produce", "--topic", topic, "--reader-property=parse.key=true", line=f"{ID}\t1")
            old, new = self.stored(topic)
            check(("other bytes" in said) == (old[0] != new[0]), (old, new, said))


def run(suite):
    with registry_broker(suite, prepare=add_console) as broker, Lake(broker, *NO_GRACE) as lake:
        wait_for_console(broker)
        broker.registry.ok("PUT", "/config", {"compatibility": "NONE"})
        spellings = Spellings(broker, lake)
        for index, name in enumerate(ROWS):
            step = suite.step if index < DAILY_ROWS else suite.nightly_step
            step(f"spellings: all features agree on the row {name}", spellings.row, name)
        suite.step("spellings: yeoul produce encodes with the topic's schemas", spellings.encoded_lines)
        suite.step("spellings: yeoul produce warns if the keys of its lines get other bytes", spellings.keys_in_lines)
        suite.nightly_step(
            "spellings: a version counts before its first record, and after a restart of the lake",
            spellings.unwritten_version,
        )
        suite.nightly_step("spellings: a command that cannot tell names a flag", spellings.doubts)
        suite.nightly_step(
            "spellings: an erasure finds the row of a removed record in another version", spellings.removed_record
        )
