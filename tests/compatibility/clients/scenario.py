"""The checks in which each client works alone."""

from collections import Counter
from dataclasses import replace
from itertools import product

from tests.compatibility.clients.client_topics import (
    CODECS,
    FIRST_READ,
    FIRST_TIMESTAMP,
    TOPIC_CONFIGS,
    check_read,
    is_plain,
)
from tests.compatibility.clients.lab import for_each_client
from tests.harness.checks import wait_until
from tests.harness.clients.records import PARTITIONS, Record

LARGE_BYTES = 3_000_000


def place(read):
    """The position of a record."""
    return read.record.partition, read.offset


def with_headers(*headers):
    return [Record(0, FIRST_TIMESTAMP, b"key", b"value", headers)]


def check_round_trip(scenario, prefix, records, configs=None):
    """Writes records to a separate topic and reads them."""
    topic = scenario.new_topic(prefix, configs=configs)
    if is_plain(scenario.client):
        records = [replace(record, timestamp=None) for record in records]

    scenario.send(topic, records)

    check_read(records, scenario.client.read_all(topic))


def check_both(scenario, first, rest):
    """A group has read in two parts, which must contain every record once."""
    assert len(first) >= FIRST_READ
    seen = Counter(place(read) for read in [*first, *rest])
    assert max(seen.values()) == 1, "committed records were read again"
    check_read(scenario.sent, [*first, *rest])


@for_each_client("create topic", needs=["topics"])
def test_create_topic(scenario):
    topic = scenario.topic

    assert scenario.observer.partitions(topic) == PARTITIONS


@for_each_client("produce", needs=["produce"], codecs=CODECS)
def test_produce(scenario, codec):
    scenario.write_up_to(codec)


@for_each_client("read from the beginning", needs=["read_all"])
def test_read_from_the_beginning(scenario):
    check_read(scenario.sent, scenario.client.read_all(scenario.full_topic))


@for_each_client("read from a timestamp", needs=["read_since"])
def test_read_from_a_timestamp(scenario):
    everything = scenario.client.read_all(scenario.full_topic)
    when = sorted(read.record.timestamp for read in everything)[len(everything) // 2]
    first = {}
    for read in sorted(everything, key=lambda read: read.offset):
        if read.record.timestamp >= when:
            first.setdefault(read.record.partition, read.offset)
    wanted = [place(read) for read in everything if read.offset >= first.get(read.record.partition, len(everything))]

    found = [place(read) for read in scenario.client.read_since(scenario.full_topic, when)]

    assert sorted(found) == sorted(set(wanted))


@for_each_client("null and empty keys and values", needs=["empties"])
def test_null_and_empty_keys_and_values(scenario):
    """Null with null has its own check."""
    pairs = [pair for pair in product([None, b"", b"key"], [None, b"", b"value"]) if pair != (None, None)]
    records = [Record(at % PARTITIONS, FIRST_TIMESTAMP + at, key, value) for at, (key, value) in enumerate(pairs)]

    check_round_trip(scenario, "empty", records)


@for_each_client("null key and null value", needs=["neither"])
def test_null_key_and_null_value(scenario):
    check_round_trip(scenario, "neither", [Record(0, FIRST_TIMESTAMP, None, None)])


@for_each_client("Unicode headers", needs=["headers"])
def test_unicode_headers(scenario):
    records = with_headers(("이름", "여울".encode()), ("имя", "порог".encode()), ("🌊", b""))

    check_round_trip(scenario, "script", records)


@for_each_client("headers with a null value", needs=["headers", "null headers"])
def test_headers_with_a_null_value(scenario):
    check_round_trip(scenario, "valueless", with_headers(("none", None), ("more", b"1")))


@for_each_client("repeated headers", needs=["headers", "repeated headers"])
def test_repeated_headers(scenario):
    check_round_trip(scenario, "repeated", with_headers(("twice", b"1"), ("twice", b"2"), ("once", b"3")))


@for_each_client("a record of 3 MB", needs=["produce"])
def test_a_record_of_3_mb(scenario):
    """It is much larger than the usual fetch size."""
    value = b"".join(b"%d " % number for number in range(LARGE_BYTES // 6))
    large = Record(0, FIRST_TIMESTAMP, b"large", value)

    check_round_trip(scenario, "large", [large], {"max.message.bytes": str(2 * LARGE_BYTES)})


@for_each_client("a record that is too large is rejected", needs=["produce"])
def test_a_record_that_is_too_large_is_rejected(scenario):
    big = Record(0, FIRST_TIMESTAMP, b"big", b"x" * 1_200_000, (("codec", b"none"),))

    error = scenario.client.produce(scenario.topic, "none", [big])

    assert error is not None
    assert "large" in error.lower()


@for_each_client("idempotence: no duplicates after a lost response", needs=["produce", "idempotence"])
def test_idempotence_no_duplicates_after_a_lost_response(scenario):
    """The proxy drops the response to a batch that was written, so the client sends it again."""
    topic = scenario.new_topic("once")
    scenario.proxy.losing.add(scenario.client.name)

    scenario.send(topic, scenario.records())

    assert scenario.client.name in scenario.proxy.lost, "no response was dropped"
    check_read(scenario.records(), scenario.client.read_all(topic))


@for_each_client("group: commit and resume", needs=["group_read"])
def test_group_commit_and_resume(scenario):
    scenario.finished_group()

    check_both(scenario, *scenario.group_reads)


@for_each_client("group: a member joins and leaves", needs=["two_members"])
def test_group_a_member_joins_and_leaves(scenario):
    one, two, alone = scenario.client.two_members(scenario.full_topic, f"two.{scenario.client.name}")

    assert sorted([len(one), len(two)]) == [1, 2], f"the members have {one} and {two}"
    assert one | two == set(range(PARTITIONS))
    assert alone == set(range(PARTITIONS))


@for_each_client("group: a static member reconnects", needs=["static_read"])
def test_group_a_static_member_reconnects(scenario):
    """It must remain a member during its restart, and continue under the same id."""
    group, instance = f"static.{scenario.client.name}", "one"

    first = scenario.client.static_read(scenario.full_topic, group, FIRST_READ, instance)
    state, members = scenario.observer.group(group)
    assert state == "Stable"
    assert list(members) == [instance]

    rest = scenario.client.static_read(scenario.full_topic, group, len(scenario.sent) - len(first), instance)
    state, members = scenario.observer.group(group)
    assert state == "Stable"
    assert list(members) == [instance]

    check_both(scenario, first, rest)
    scenario.observer.dismiss(group, instance)


@for_each_client("admin: committed offsets of a group", needs=["committed"])
def test_admin_committed_offsets_of_a_group(scenario):
    group = scenario.finished_group()

    assert scenario.client.committed(scenario.topic, group) == scenario.end_offsets()


@for_each_client("admin: list and describe groups", needs=["groups", "describe_group"])
def test_admin_list_and_describe_groups(scenario):
    group = scenario.finished_group()

    assert group in scenario.client.groups()

    state, members = scenario.client.describe_group(group)
    assert state.lower() == "empty"
    assert members == 0


@for_each_client("admin: delete a group", needs=["delete_group"])
def test_admin_delete_a_group(scenario):
    group = scenario.finished_group()
    # A later check must form the group again.
    scenario.group_reads = None

    scenario.client.delete_group(group)

    state, _ = scenario.observer.group(group)
    assert state == "Dead"


@for_each_client("admin: offsets by timestamp", needs=["offsets_at"])
def test_admin_offsets_by_timestamp(scenario):
    client, topic, sent = scenario.client, scenario.full_topic, scenario.sent

    assert client.offsets_at(topic, "earliest") == dict.fromkeys(range(PARTITIONS), 0)
    assert client.offsets_at(topic, "latest") == scenario.end_offsets()
    if is_plain(client):
        return

    # Each partition has a first record at or after a time in the middle.
    when = sent[len(sent) // 2].timestamp
    before = Counter(record.partition for record in sent if record.timestamp < when)
    assert client.offsets_at(topic, when) == dict(before)

    beyond = client.offsets_at(topic, sent[-1].timestamp + 1)
    assert set(beyond.values()) <= {None, -1}


@for_each_client("admin: describe configs", needs=["describe_topic_configs"])
def test_admin_describe_configs(scenario):
    wanted = {**TOPIC_CONFIGS, "cleanup.policy": "delete", "segment.bytes": "1073741824"}

    configs = scenario.client.describe_topic_configs(scenario.topic)

    assert {name: configs.get(name) for name in wanted} == wanted


@for_each_client("admin: alter configs", needs=["alter_topic_config", "describe_topic_configs"])
def test_admin_alter_configs(scenario):
    topic = scenario.new_topic("altered", configs=TOPIC_CONFIGS)

    def is_altered():
        return scenario.client.describe_topic_configs(topic)["file.delete.delay.ms"] == "12345"

    scenario.client.alter_topic_config(topic, "file.delete.delay.ms", "12345")

    wait_until(is_altered, 30, "the setting is 12345")


@for_each_client("admin: add partitions", needs=["add_partitions"])
def test_admin_add_partitions(scenario):
    topic = scenario.new_topic("more", partitions=1)

    scenario.client.add_partitions(topic, 4)

    wait_until(lambda: scenario.observer.partitions(topic) == 4, 30, "there are 4 partitions")


@for_each_client("admin: delete records", needs=["delete_records"])
def test_admin_delete_records(scenario):
    topic = scenario.new_topic("cut")
    scenario.send(topic, scenario.records())

    scenario.client.delete_records(topic, 1, 4)

    assert scenario.observer.first_offsets(topic, PARTITIONS) == {0: 0, 1: 4, 2: 0}


@for_each_client("admin: describe cluster", needs=["describe_cluster"])
def test_admin_describe_cluster(scenario):
    cluster_id, nodes = scenario.client.describe_cluster()

    assert cluster_id == scenario.client.cluster_id
    assert nodes == {1: scenario.client.bootstrap}
