"""Which record of a key is the current one."""

import base64
import json
import os
import re
import struct
import subprocess
import time
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from tests.data.get.areas import in_areas
from tests.data.get.stock import ABSENT, KEYS, LOOKUPS, SECONDS_MAX, Stock, receive, send_lookup, text_of
from tests.harness.broker import yeoul_binary
from tests.harness.protobuf_messages import message_class
from tests.harness.registries import avro, framed, record
from tests.harness.security.acls import Client, acl


def import_schema(cluster, subject, schema, number):
    cluster[1].registry.ok("PUT", f"/mode/{subject}", {"mode": "IMPORT"})
    assert cluster[1].registry.register(subject, schema, id=number, version=1) == number


def expect_late_text(cluster, topic, subject, number, units, before=(), after=()):
    """Writes a key between others, and imports its schema after the index has them all. 10,000 units give a key of 8 bytes."""
    schema = record(f"Late{number}", units="int")
    stock = Stock(cluster, topic, partitions=1)
    text = json.dumps({"units": units})
    readable = [text, *(f"pen-{it}" for it in range(200))]
    stock.write(
        dict.fromkeys([*readable, *before], "old")
        | {avro(number, schema, {"units": units}): "new"}
        | dict.fromkeys(after, "old")
    )
    assert text_of(stock.first_answer(text)) == "old"

    import_schema(cluster, subject, schema, number)
    assert text_of(stock.first_answer(text)) == "new"


@in_areas("basics", "cluster")
def test_each_key_of_librdkafka_has_its_value_and_an_absent_key_differs_from_an_unknown_topic(cluster):
    stock = Stock(cluster, "stock")
    for values in (dict.fromkeys(KEYS, "old"), {key: key.upper() for key in KEYS} | {"sku-2": None}):
        stock.write(values, headers={"shop": "울산", "empty": None})
        stock.expect(values)
    stock.compare("sku-1")

    assert [stock.compare("sku-2"), stock.answer("other")] == [ABSENT] * 2
    assert [stock.get("sku-1").stdout, stock.get("other", code=3).stdout] == ["SKU-1\n", ""]
    assert stock.get("--key", "sku-1").stdout == "SKU-1\n"

    stock.name = "stocks"
    said = stock.expect_failure("sku-1", 404, "stocks")
    assert "Did you mean 'stock'" in said, said


@in_areas("basics", "cluster")
def test_a_commit_is_visible_at_once_an_abort_never_and_an_open_transaction_hides_no_plain_write(cluster):
    stock = Stock(cluster, "transactions", partitions=1)
    till = cluster.transactional_producer("till")

    def state(key, wait_ms=5000):
        answer = stock.answer(key, wait_ms=wait_ms)
        return text_of(answer), answer["pending"]

    for number in map(str, range(10)):
        till.begin_transaction()
        stock.write({"pen": number}, till)
        till.commit_transaction(SECONDS_MAX)
        assert state("pen") == (number, False)
    assert stock.compare("pen")["transaction"] == "committed"

    for end, pen, cap in [(till.abort_transaction, "9", None), (till.commit_transaction, "open", "open")]:
        till.begin_transaction()
        stock.write(dict.fromkeys(["pen", "ink", "cap"], "open"), till)
        stock.write({"ink": "plain"})
        assert [state(key, 0) for key in ("pen", "ink", "cap")] == [("9", True), ("plain", False), (None, True)]
        assert "undecided transaction" in stock.get("pen", "--wait-ms", "0").stderr, "the command does not warn"
        end(SECONDS_MAX)
        assert [state(key) for key in ("pen", "ink", "cap")] == [(pen, False), ("plain", False), (cap, False)]


@in_areas("values")
def test_the_command_in_the_error_enables_lookups_also_for_older_records(cluster):
    for policy, result in {"compact": "compact", "compact,delete": "compact,delete", "delete": "compact"}.items():
        stock = Stock(cluster, f"policy-{policy.replace(',', '-')}", {"cleanup.policy": policy})
        stock.write({"pen": "1"})
        said = stock.expect_failure("pen", 409, "yeoul.get.enable")
        assert ["history" in said, "without a key" in said] == [policy != result] * 2
        command = re.search("yeoul topics alter [^`\n]*", said)[0]
        path = f"{Path(yeoul_binary()).parent}:{os.environ['PATH']}"
        subprocess.run(command, shell=True, check=True, capture_output=True, env=os.environ | {"PATH": path})
        cluster.until(lambda stock=stock: stock.ask("pen")[0] != 409, "the broker knows the setting")
        stock.expect({"pen": "1"})
        new_policy = re.search(
            r"cleanup.policy=(\S+)", stock.run("configs", "--describe", "--topic", stock.name).stdout
        )[1]
        assert new_policy == result

    grown = Stock(cluster, "policy-grown", {}, partitions=1)
    grown.grow(2, "--keep-key-order")
    for stock in (grown, Stock(cluster, "policy-tiered", {"remote.storage.enable": "true"}, partitions=1)):
        said = stock.expect_failure("pen", 409, "second topic")
        assert "yeoul topics alter" not in said, said


@in_areas("values")
def test_binary_empty_and_large_keys_and_values_arrive_whole(cluster):
    stock = Stock(cluster, "bytes")
    stock.connect(**{"compression.type": "zstd"})
    texts = {"empty": "", "울산 &+/%": "줄\n둘", "k" * 4096: "v" * 900_000}
    stock.write(texts | {struct.pack(">q", -7): struct.pack(">q", 42)})

    assert {key: text_of(stock.compare(key)) for key in texts} == texts
    assert stock.compare("-7")["value"]["base64"] == "AAAAAAAAACo="
    assert stock.get("--key-hex", "fffffffffffffff9", "--value-format", "long").stdout == "42\n"

    stock.expect_failure("k" * 4097, 400, "key")
    for words in (
        ["pen", "--prefix", "p"],
        [""],
        ["--key-hex", ""],
        ["pen", "--key-hex", "00"],
        ["--key-hex", "0"],
        ["pen", "--wait-ms", "5001"],
    ):
        stock.get(*words, code=2)


@in_areas("values", "cluster")
def test_after_a_growth_a_key_has_its_value_before_and_after_it_moves(cluster):
    stock = Stock(cluster, "grown", partitions=2)
    old = stock.write(dict.fromkeys(KEYS, "old"))
    said = stock.grow(5)
    assert "keeps its old value" in said
    assert "keeps the tombstone" in said
    assert "--keep-key-order" not in said

    stock.expect(dict.fromkeys(KEYS, "old"))
    new = stock.write(dict.fromkeys(KEYS, "new"))
    stock.expect(dict.fromkeys(KEYS, "new"))
    assert [stock.answer(key)["conflicts"] for key in KEYS] == [list({old[key]} - {new[key]}) for key in KEYS]


@in_areas("values", "cluster")
def test_after_a_growth_only_the_tombstones_of_moved_keys_stay(cluster):
    settings = {"cleanup.policy": "compact", "segment.ms": 50, "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}
    stock = Stock(cluster, "regrown", settings, partitions=2)
    old = stock.write(dict.fromkeys(KEYS, "old"))
    stock.grow(3)
    short_lived = [f"new-{key}" for key in KEYS]
    stock.write(dict.fromkeys(short_lived, "new"))
    new = stock.write(dict.fromkeys(KEYS + short_lived))
    moved = {key for key in KEYS if old[key] != new[key]}

    def tombstones():
        for partition in range(3):
            stock.write({f"filler-{partition}": "1"}, partition=partition)
        return {it["key"] for it in stock.records() if it["value"] is None}

    cluster.until(lambda: tombstones() <= moved, "the other tombstones expire")
    assert tombstones() == moved
    assert "sku-" not in stock.get("--prefix", "").stdout


@in_areas("values")
def test_the_offset_decides_within_a_partition_and_the_timestamp_and_then_the_number_between_partitions(cluster):
    stock = Stock(cluster, "conflicts")
    now = int(time.time() * 1000)
    steps = [
        (3, 9, "a", "a", []),
        (3, 2, "b", "b", []),
        (5, 1, "c", "b", [5]),
        (4, 2, "d", "d", [3, 5]),
        (0, 3, None, None, [3, 4, 5]),
    ]

    for partition, later_ms, value, *expected in steps:
        stock.write({"pen": value}, partition=partition, timestamp=now + later_ms)
        answer = stock.compare("pen")
        assert [text_of(answer), answer["conflicts"]] == expected

    said = stock.get("pen", code=3).stderr
    assert "partition 3 and partition 4 and partition 5" in said, said


@in_areas("values")
def test_no_key_disappears_while_the_cleaner_runs_and_no_deleted_key_returns(cluster):
    """No key disappears while the cleaner removes its older records, and no deleted key returns from another partition."""
    settings = {"segment.ms": 50, "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}
    stock = Stock(cluster, "compacted", LOOKUPS | settings, partitions=2)
    stock.write({"deleted": "1"}, partition=0)
    stock.write({"cold": "1", "deleted": "2"}, partition=1)
    stock.write({"deleted": None}, partition=1)

    def is_cleaned():
        for _ in range(50):
            values = dict.fromkeys(KEYS[:3], str(time.monotonic_ns()))
            stock.write(values, partition=1)
            stock.expect(values | {"cold": "1", "deleted": None})
        return all(it["value"] != "replaced" for it in stock.records())

    # Without lookups, the second cleaning would remove the tombstone.
    for _ in range(2):
        stock.write({KEYS[0]: "replaced"}, partition=1)
        cluster.until(is_cleaned, "the cleaner has removed the replaced value")
    cluster.restart()

    assert [text_of(stock.first_answer(key)) for key in ("cold", "deleted")] == ["1", None]


@in_areas("values")
@pytest.mark.parametrize(
    ("name", "policy", "expected"),
    [("expiring", "compact,delete", None), ("lasting", "compact", "1")],
    ids=["expiring", "lasting"],
)
def test_a_value_is_absent_after_the_retention(cluster, name, policy, expected):
    """A value is absent after the retention, because its tombstone can have left another partition by then."""
    stock = Stock(cluster, name, LOOKUPS | {"cleanup.policy": policy, "retention.ms": 3_600_000}, partitions=2)
    # The young record keeps the segment.
    stock.write({"young": "1"}, partition=0)
    stock.write({"old": "1"}, partition=0, timestamp=int(time.time() - 7200) * 1000)

    assert [text_of(stock.answer(key)) for key in ("young", "old")] == ["1", expected]


@in_areas("permissions")
@pytest.mark.parametrize(
    ("name", "settings", "expected"),
    [
        ("expiring", LOOKUPS | {"cleanup.policy": "compact,delete"}, ["young"]),
        ("lasting", LOOKUPS, ["old", "young"]),
        ("plain", {"cleanup.policy": "compact,delete"}, ["old", "young"]),
    ],
    ids=["expiring", "lasting", "plain"],
)
def test_a_user_with_only_read_gets_the_same_list_as_an_administrator(cluster, name, settings, expected):
    stock = Stock(cluster, name, settings | {"retention.ms": 3_600_000}, partitions=1)
    # The young record keeps the segment.
    stock.write({"young": "1"})
    stock.write({"old": "1"}, timestamp=int(time.time() - 7200) * 1000)

    def keys():
        return [answer["key"]["text"] for answer in json.loads(stock.get("--output", "json").stdout)]

    assert keys() == expected

    with Client(cluster[1].port) as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", name))
        stock.log_in("alice")
        assert keys() == expected

        admin.set_acls()


@in_areas("values")
def test_neither_deleterecords_nor_a_longer_retention_uncovers_the_older_value_of_a_deleted_key(cluster):
    stock = Stock(
        cluster, "uncovered", LOOKUPS | {"cleanup.policy": "compact,delete", "retention.ms": 3_600_000}, partitions=2
    )
    stock.write({"young": "1", "pen": "1"}, partition=0)
    stock.write({"expired": "1"}, partition=0, timestamp=int(time.time() - 7200) * 1000)
    stock.write({"pen": None}, partition=1)

    refused = stock.run("delete-records", "--topic", stock.name, "--partition", "1", "--before-offset", "1")
    assert "PolicyViolation" in refused.stdout, refused
    assert "lookups" in refused.stderr, refused

    stock.expect({"pen": None})

    def alter(setting):
        stock.run("configs", "--alter", "--topic", stock.name, "--add-config", setting)

    alter("retention.ms=-1")
    stock.expect_failure("expired", 503, "yeoul.get.expired.ms=0")
    stock.expect({"young": "1"})
    alter("yeoul.get.expired.ms=0")
    stock.expect({"expired": "1"})


@in_areas("values", "cluster")
def test_an_erased_key_is_absent_also_after_a_restart_and_can_get_a_new_value(cluster):
    stock = Stock(cluster, "erased", partitions=1)
    for value in ("old", "new"):
        stock.write({"mina": value, "joon": value})
        stock.expect({"mina": value})
    stock.run("erase", stock.name, "--key", "mina", "--execute", "--wait")
    stock.expect({"mina": None, "joon": "new"})
    cluster.restart()

    assert stock.first_answer("mina") == ABSENT

    stock.write({"mina": "again"})
    stock.expect({"mina": "again", "joon": "new"})


@in_areas("values")
def test_the_erasure_of_only_the_newest_record_gives_the_same_answer_before_and_after_a_restart(cluster):
    stock = Stock(cluster, "erased-record", partitions=1)
    for value in ("old", "secret"):
        stock.write({"mina": value})
        stock.expect({"mina": value})
    stock.run("erase", stock.name, "--partition", "0", "--offset", "1", "--execute", "--wait")

    before = text_of(stock.first_answer("mina"))
    assert before != "secret", "the erased value is visible"

    cluster.restart()
    assert text_of(stock.first_answer("mina")) == before


@in_areas("values")
def test_a_binary_number_that_resembles_a_text_or_a_schema_id_stays_a_number(cluster):
    """A binary number that resembles a text or a schema id stays a number, and a text stays a text."""
    stock = Stock(cluster, "doubles", partitions=1)
    stock.write({struct.pack(">d", 10.1): "a"})
    stock.expect_failure("10.1", 503, "--key-hex")
    stock.write({struct.pack(">d", 10): "b"})
    stock.expect({"10.1": "a", "10.0": "b"})
    stock = Stock(cluster, "lookalikes", partitions=1)
    texts = {r"dir\x64": "a", "dird": "b", "10": "c"}
    total = struct.pack(
        ">q", cluster[1].registry.register("other-value", record("Other", units="long")) << 24 | 0x818101
    )
    stock.write(texts | {b"\xff" * 12: "d", "": "e", "total": total})
    stock.expect(texts | {"/" * 16: "d", '""': "e", str(int.from_bytes(b"10")): None})

    assert base64.b64decode(stock.compare("total")["value"]["base64"]) == total


@in_areas("values")
def test_a_record_with_too_many_headers_for_the_memory_has_no_answer_and_other_keys_have_one(cluster):
    stock = Stock(cluster, "headers", partitions=1)
    stock.write({"ink": "1"}, headers=[("h", None)] * 140_000)
    stock.write({"pen": "11"})

    status, answer = stock.ask("ink")
    assert status == 503, f"{status} {str(answer)[:200]}"
    assert "exceeds 32 MiB" in answer, f"{status} {str(answer)[:200]}"

    stock.expect({"pen": "11"})


@in_areas("values")
def test_parallel_lookups_over_http_do_not_multiply_the_fetch_quota(cluster):
    stock = Stock(cluster, "limited", partitions=1)
    stock.write({"pen": "v" * 100_000})
    stock.answer("pen")
    alter = ("configs", "--alter", "--entity-type", "clients", "--entity-name", "yeoul-console")
    stock.run(*alter, "--add-config", "consumer_byte_rate=1000")

    def is_limited():
        answers = map(receive, [send_lookup(cluster[1], stock.name, key="pen") for _ in range(20)])
        return sum(status == 503 and "consumer_byte_rate" in text for status, text in answers) >= 15

    cluster.until(is_limited, "the broker refuses most lookups")
    stock.run(*alter, "--delete-config", "consumer_byte_rate")
    stock.first_answer("pen")


@in_areas("schemas")
def test_avro_and_protobuf_work_as_keys_and_values_with_the_schema_id_in_a_prefix_or_in_a_header(cluster):
    registry = SchemaRegistryClient({"url": cluster[1].registry.url})
    order = message_class("shop")
    for place, settings in {"prefix": {}, "header": {"schema.id.serializer": header_schema_id_serializer}}.items():
        kinds = {
            "avro": (
                dict,
                lambda conf: AvroSerializer(
                    registry, json.dumps(record("Order", item="string", units="int")), conf=conf
                ),
            ),
            "protobuf": (order, lambda conf: ProtobufSerializer(order, registry, conf)),
        }
        for kind, (make, serializer) in kinds.items():
            stock = Stock(cluster, f"{kind}-{place}")
            headers = []
            key, value = (
                serializer(settings)(make(item="pen", units=units), SerializationContext(stock.name, part, headers))
                for part, units in [(MessageField.KEY, 1), (MessageField.VALUE, 11)]
            )
            stock.write({key: value}, headers=headers)
            text = '{"units": 1, "item": "pen"}'
            assert json.loads(text_of(stock.compare(text))) == {"item": "pen", "units": 11}
            consumed = stock.run("consume", stock.name, "--from-beginning", "--exit-at-end").stdout
            assert stock.get(text).stdout == consumed
            if place == "prefix":
                assert stock.get("--key-hex", key.hex()).stdout == consumed
            else:
                said = stock.get("--key-hex", key.hex(), code=1).stderr
                assert "as text" in said
                assert "Try again" not in said


@in_areas("schemas", "cluster")
def test_a_key_stays_the_same_under_a_new_schema_id_and_in_the_envelope_of_kafka_connect(cluster):
    stock = Stock(cluster, "encodings", partitions=1)
    schemas = [record("Key", id="int"), record("Key", id="long")]
    keys = [avro(cluster[1].registry.register("encodings-key", it), it, {"id": 7}) for it in schemas]
    keys += [
        json.dumps(
            {
                "schema": {"type": "struct", "name": name, "fields": [{"field": "id", "type": "int32"}]},
                "payload": {"id": 7},
            }
        )
        for name in ("Key", "Renamed")
    ]

    for number, key in enumerate(keys):
        stock.write({key: json.dumps({"schema": {"type": "int32"}, "payload": number})})
        assert text_of(stock.compare('{"id": 7}')) == str(number)

    said = stock.run("produce", stock.name, "--key", '{"id": 7}', "--key-schema", "none", lines="9\n").stderr
    assert "other bytes" in said, said

    stock.write({keys[0]: None})
    stock.expect({'{"id": 7}': None})


@in_areas("schemas")
def test_short_keys_with_huge_texts_do_not_stop_the_lookups_of_other_keys(cluster):
    stock = Stock(cluster, "hostile", partitions=1)
    stock.connect(**{"linger.ms": 1000})
    schema = {"type": "array", "items": {"type": "enum", "name": "Long", "symbols": ["a" * 400]}}
    number = cluster[1].registry.register("hostile-key", schema)
    stock.write(
        {avro(number, schema, ["a" * 400] * count): "1" for count in [*range(900, 1100), 400_000]} | {"pen": "11"}
    )

    assert text_of(stock.first_answer("pen")) == "11"


@in_areas("schemas", "external")
def test_the_first_lookup_after_the_late_arrival_of_a_keys_schema_has_the_newest_value(cluster):
    stock = Stock(cluster, "late", partitions=1)
    registry = cluster[1].registry
    first, second = record("Late", name="string"), record("Late", name=["string", "null"])
    number = registry.register("late-key", first)
    stock.write({avro(number, first, {"name": name}): "old" for name in ("pencil", "eraser", "ruler")})
    key = avro(number + 1, second, {"name": "pencil"})
    stock.write({key: "new"})

    assert stock.get("--key-hex", key.hex()).stdout == "new\n"
    assert registry.register("late-key", second) == number + 1
    assert text_of(stock.first_answer('{"name": "pencil"}')) == "new"


@in_areas("schemas")
def test_after_the_deletion_of_its_schema_a_key_has_neither_an_old_value_nor_none(cluster):
    stock = Stock(cluster, "deleted", partitions=1)
    registry = cluster[1].registry
    schema = record("Deleted", name="string")
    key = avro(registry.register("deleted-key", schema), schema, {"name": "pencil"})

    def is_refused():
        value = str(time.monotonic_ns())
        stock.write({key: value})
        assert stock.get("--key-hex", key.hex()).stdout.strip() == value
        status, answer = stock.ask('{"name": "pencil"}')
        assert "lacks the schemas" in answer if status == 503 else text_of(answer) == value, f"{value}: {answer}"
        return status == 503

    assert not is_refused(), "the schema is unknown"

    for query in ("", "?permanent=true"):
        registry.ok("DELETE", f"/subjects/deleted-key{query}")
    cluster.until(is_refused, "the cached schema has expired")


@in_areas("schemas")
def test_a_key_has_no_old_value_after_its_schema_has_lost_the_topics_subject(cluster):
    """A key has no old value after its schema has lost the topic's subject, and remains in another one."""
    stock = Stock(cluster, "disowned", partitions=1)
    registry = cluster[1].registry
    schema = record("Disowned", name="string")
    key = avro(registry.register("disowned-key", schema), schema, {"name": "pencil"})
    registry.register("heir-value", schema)

    def counts_as_bytes():
        value = str(time.monotonic_ns())
        stock.write({key: value})
        assert stock.get("--key-hex", key.hex()).stdout.strip() == value
        found = text_of(stock.first_answer('{"name": "pencil"}'))
        assert found in (value, None), f"{found} is older than {value}"
        return found is None

    assert not counts_as_bytes(), "the schema is unknown"

    for query in ("", "?permanent=true"):
        registry.ok("DELETE", f"/subjects/disowned-key{query}")
    cluster.until(counts_as_bytes, "the cached schema has expired")


@in_areas("schemas")
def test_a_key_of_8_bytes_without_its_schema_is_a_number_only_while_nothing_contradicts_that(cluster):
    """A key of 8 bytes whose schema is missing counts as a number only while nothing contradicts that."""
    stock = Stock(cluster, "short", partitions=1)
    key = avro(9000, "long", 10_000)
    stock.write({key: "1"})
    stock.expect({str(int.from_bytes(key)): "1", "7": None})

    assert stock.ask('{"id": 10000}')[0] == 503

    stock.write({avro(9000, "long", number): "1" for number in (1, 10_001, 10_002, 10_003, 1 << 30)})
    for number in (10_001, 1 << 30):
        stock.expect_failure(str(number), 503, "lacks the schemas")


@in_areas("schemas", "external", "no-registry")
def test_numbers_that_resemble_many_missing_schema_ids_have_their_values(cluster):
    stock = Stock(cluster, "longs", partitions=1)
    numbers = [number << 24 for number in range(1, 150)]
    stock.write({struct.pack(">q", number): str(number) for number in numbers})
    stock.first_answer("0")
    stock.expect({str(number): str(number) for number in numbers[::10]})


@in_areas("schemas", "external")
def test_a_key_of_8_bytes_gets_its_text_only_with_the_first_schema_of_its_own_topic(cluster):
    """A key of 8 bytes gets its text with the topic's first schema, and stays a number after that of another topic."""
    registry = cluster[1].registry
    number = registry.register("earlier-value", record("Earlier", id="int")) + 1
    schema = record("First", id="int")
    key = avro(number, schema, {"id": 10_000})
    own, other = (Stock(cluster, name, partitions=1) for name in ("first", "first-other"))
    for stock in (own, other):
        stock.write({key: "1", "pen": "2", "ink": "3"})
        stock.expect({"pen": "2"})

    assert registry.register("first-key", schema) == number
    assert [text_of(stock.first_answer('{"id": 10000}')) for stock in (own, other)] == ["1", None]
    assert other.get("--key-hex", key.hex()).stdout == "1\n"


@in_areas("schemas", "external")
def test_a_late_schema_counts_although_many_lower_ids_are_missing(cluster):
    expect_late_text(cluster, "many", "shop.Many", 20_200, 1, before=[framed(20_000 + it, b"x") for it in range(150)])
    expect_late_text(
        cluster, "east.many", "many-key", 20_201, 10_000, before=[framed(20_000 + it, b"xyz") for it in range(150)]
    )


@in_areas("schemas", "external")
def test_a_late_schema_counts_although_it_cannot_decode_another_key_with_its_id(cluster):
    expect_late_text(cluster, "invalid", "invalid-key", 21_000, 1, after=[framed(21_000, b"\xff")])


@in_areas("schemas", "external")
def test_a_key_gets_its_text_when_a_known_id_gets_the_topics_subject(cluster):
    import_schema(cluster, "elsewhere-key", record("Late22000", units="int"), 22_000)
    expect_late_text(cluster, "adopted", "adopted-key", 22_000, 10_000)
