"""Erases a key in all its spellings and in all topics, and checks that an erasure covers the copies that Yeoul has made."""

import json

from confluent_kafka import Producer

from tests.harness.dead_letters import ENABLED, REJECT, Source, configure_group
from tests.harness.erasures import copies, erase_json, receipt, run_erase
from tests.harness.layouts import on
from tests.harness.raw_groups import RawGroups
from tests.harness.security.acls import Client, acl
from tests.harness.voters import expect_exit, yeoul
from tests.storage.erasure.command import Login, position, secure
from tests.storage.erasure.layouts import SINGLE, Layout
from tests.storage.erasure.leaks import Leak

CUSTOMERS = Layout("customers", SINGLE, secure)


def fill(cluster, topic, *keys):
    Leak(cluster, topic)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for key in keys:
        producer.produce(topic, b"value", key)
    assert producer.flush(60) == 0


@on(CUSTOMERS)
def test_the_flag_key_selects_each_spelling_of_a_key_and_an_empty_selection_exits_with_3(cluster):
    """--key selects each spelling of a key, and an empty selection exits with 3."""
    schema = {"type": "struct", "fields": [{"type": "int32", "field": "id"}]}
    wrapped = [json.dumps({"schema": {**schema, "name": name}, "payload": {"id": 7}}) for name in "ab"]
    fill(cluster, "spelled", *wrapped, '{"id":7}', '{ "id": 7 }', '{"id":8}', (200).to_bytes(8))

    for text, offsets in [
        ('{"id":7}', [0, 1, 2, 3]),
        (wrapped[1], [0, 1, 2, 3]),
        ("200", [5]),
        (r"\x00" * 7 + r"\xC8", [5]),
    ]:
        selected = erase_json(cluster, "--topic", "spelled", "--key", text)["selected"]
        assert [row["offset"] for row in selected] == offsets

    for code, words in [(0, "Selected 4 records"), (3, "Selected 0 records")]:
        expect_exit(run_erase(cluster, "--topic", "spelled", "--key", '{"id":7}', "--execute", "--wait"), code, words)


def skip(cluster, source, target, start=0):
    """Saves all records of a topic in another one."""
    groups = RawGroups(cluster[1])
    groups.classic_member(f"starts-the-skip-of-{source}")
    groups.commit(f"skips-{source}", source, [start])
    words = "--skip", "--group", f"skips-{source}", "--to-latest", "--save-to", target, "--execute"
    expect_exit(yeoul("consumer-groups", "--bootstrap-server", cluster.bootstrap, *words), 0, "Saved ")


def erased(cluster, *words):
    """Erases, and returns the topic and the offset of each record. All receipts must be complete."""
    result = erase_json(cluster, *words, "--execute", "--wait")
    for erasure in result["erasures"]:
        assert receipt(cluster, erasure["id"])["state"] == "complete"
    return sorted((row["topic"], row["offset"]) for row in result["selected"])


def delete_records(cluster, topic, offset):
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}]
    response = cluster[1].ask("DeleteRecords", 2, {"topics": topics, "timeout_ms": 30_000})
    assert response["topics"][0]["partitions"][0]["error_code"] == 0


@on(CUSTOMERS)
def test_an_erasure_covers_skipped_records_and_their_copies_but_not_those_of_another_topic(cluster):
    fill(cluster, "sales", "first-buyer", "second-buyer", "third-buyer")
    fill(cluster, "goods", "first-buyer")
    for source, target in [("sales", "backlog"), ("goods", "backlog"), ("backlog", "parked")]:
        skip(cluster, source, target)

    for offset, words in enumerate(
        [("--topic", "sales", "--key", "first-buyer"), position("sales", 1), ("--all-topics", "--key", "third-buyer")]
    ):
        assert erased(cluster, *words) == [("backlog", offset), ("parked", offset), ("sales", offset)]

    assert copies(b"second-buyer", cluster[1]) + copies(b"third-buyer", cluster[1]) == []
    assert erased(cluster, *position("sales", 1)) == []
    assert erased(cluster, "--topic", "goods", "--key", "first-buyer") == [("backlog", 3), ("goods", 0), ("parked", 3)]


@on(CUSTOMERS)
def test_a_skipped_record_without_its_original_is_erased_only_if_no_other_topic_can_be_its_source(cluster):
    fill(cluster, "expiring", "early-buyer", "late-buyer")
    skip(cluster, "expiring", "expiring.skipped")
    delete_records(cluster, "expiring", 2)
    assert erased(cluster, "--topic", "expiring", "--key", "early-buyer") == [("expiring.skipped", 0)]

    fill(cluster, "neighbor", "other-buyer")
    skip(cluster, "neighbor", "expiring.skipped")
    done = run_erase(cluster, "--topic", "expiring", "--key", "late-buyer", "--execute", "--wait")

    expect_exit(done, 1, "expiring.skipped-0 offset 1")
    assert "is incomplete" in done[1]


@on(CUSTOMERS)
def test_an_erasure_leaves_an_applications_own_record_in_a_topic_with_skipped_records(cluster):
    fill(cluster, "failed", "twin")
    fill(cluster, "carts", "gone", "skipped")
    delete_records(cluster, "carts", 1)
    skip(cluster, "carts", "failed", start=1)

    done = run_erase(cluster, "--topic", "carts", "--key", "twin", "--execute", "--wait")

    expect_exit(done, 1, "failed-0 offset 0")
    assert copies(b"twin", cluster[1])


@on(CUSTOMERS)
def test_an_erasure_covers_its_own_dead_letters_in_a_topic_that_the_group_no_longer_uses(cluster):
    cluster.create_topic("dlq.jobs", [[1]], ENABLED)
    for name in ("jobs", "chores"):
        source = Source(cluster, name, "dlq.jobs", copy_record_enable="true")
        source.produce([b"job"] * 3)
        source.settle(dict.fromkeys(range(3), REJECT))
        source.await_finished(3)
        configure_group(cluster[1], name, {"errors.deadletterqueue.topic.name": ""})
    skip(cluster, "dlq.jobs", "old-letters")

    assert erased(cluster, *position("jobs", 0)) == [("dlq.jobs", 0), ("jobs", 0), ("old-letters", 0)]
    delete_records(cluster, "jobs", 2)
    assert erased(cluster, "--topic", "jobs", "--key", "k1") == [("dlq.jobs", 1), ("old-letters", 1)]


@on(CUSTOMERS)
def test_an_erasure_fails_and_stays_incomplete_if_its_user_may_not_erase_a_copy(cluster):
    alice = Login(cluster[1], "alice")
    fill(cluster, "mine", "one-tenant", "other-tenant")
    skip(cluster, "mine", "theirs")
    own = acl("alice", "ALL", "TOPIC", "mine")

    for offset, acls, words in [
        (0, [own], "may not describe"),
        (1, [own, acl("alice", "READ", "TOPIC", "theirs")], "`theirs`"),
    ]:
        with Client(cluster[1].port) as admin:
            admin.set_acls(*acls)
        code, output, errors = run_erase(alice, *alice.flags, *position("mine", offset), "--execute", "--wait")
        assert (code, "is incomplete" in output, words in errors) == (1, True, True), output + errors
        assert ("theirs" in output + errors) == (len(acls) > 1)

    first, _ = erase_json(cluster, "--list", "--topic", "mine")["erasures"]
    expect_exit(run_erase(cluster, f"--status={first['id']}"), 1, "theirs")
    expect_exit(run_erase(cluster, *position("mine", 0)), 1, "nothing identifies")


@on(CUSTOMERS)
def test_the_flag_all_topics_fails_if_it_may_not_read_or_describe_a_topic(cluster):
    """--all-topics fails if it may not read or describe a topic, and names only those that it may describe."""
    alice = Login(cluster[1], "alice")
    for topic in ("own", "described", "concealed"):
        fill(cluster, topic, "tenant")
    with Client(cluster[1].port) as admin:
        admin.set_acls(acl("alice", "ALL", "TOPIC", "own"), acl("alice", "DESCRIBE", "TOPIC", "described"))

    code, output, errors = run_erase(
        alice, *alice.flags, "--all-topics", "--key", "tenant", "--execute", "--wait", "--output", "json"
    )

    topics = [[it["topic"] for it in json.loads(output)[field]] for field in ("erasures", "unsearched")]
    assert code == 1
    assert topics == [["own"], ["described", None]]
    assert "`described`" in errors, errors
    assert "concealed" not in output + errors, errors


@on(CUSTOMERS)
def test_the_flag_key_erases_deleted_records_with_a_spelling_that_no_readable_record_has(cluster):
    """--key erases deleted records with an envelope or a schema that no readable record has."""
    topic = (
        Leak(cluster, "respelled")
        .add("x", key=b'{"schema":null,"payload":"lee"}')
        .add("x", key=b"\0\0\0\0\x63\x06lee")
        .add(".")
    )
    topic.delete_records(2)
    topic.check_stored(cluster[1])

    expect_exit(run_erase(cluster, "--topic", topic.name, "--key", "lee", "--execute", "--wait"), 3, "is complete")

    assert topic.copies() == []
    assert list(topic.read()) == [2]
