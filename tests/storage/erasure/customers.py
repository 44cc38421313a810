"""Erases a key in all its spellings and in all topics, and checks that receipts name the copies that Yeoul has made."""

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


@on(CUSTOMERS)
def test_a_receipt_names_skipped_records_and_their_copies_and_the_flag_all_topics_erases_them(cluster):
    """A receipt names skipped records and their copies, and --all-topics erases them."""
    fill(cluster, "sales", "first-buyer", "second-buyer")
    groups = RawGroups(cluster[1])
    groups.classic_member("starts-the-skips")
    for source, target in [("sales", "backlog"), ("backlog", "parked")]:
        groups.commit(source, source, [0])
        words = "--skip", "--group", source, "--to-latest", "--save-to", target, "--execute"
        expect_exit(yeoul("consumer-groups", "--bootstrap-server", cluster.bootstrap, *words), 0, "Saved 2 records")

    (erasure,) = erase_json(cluster, "--topic", "sales", "--key", "first-buyer", "--execute", "--wait")["erasures"]
    assert receipt(cluster, erasure["id"])["deadLetterTopics"] == ["backlog", "parked"]
    expect_exit(run_erase(cluster, "--list"), 0, "copies in backlog, parked")

    erasures = erase_json(cluster, "--all-topics", "--key", "second-buyer", "--execute", "--wait")["erasures"]
    named = {it["topic"]: receipt(cluster, it["id"])["deadLetterTopics"] for it in erasures}
    assert named == {"sales": [], "backlog": [], "parked": []}
    assert copies(b"second-buyer", cluster[1]) == []
    expect_exit(run_erase(cluster, "--all-topics", "--key", "second-buyer"), 3, "Selected 0 records")


@on(CUSTOMERS)
def test_a_receipt_names_a_dead_letter_topic_that_its_group_no_longer_uses(cluster):
    cluster.create_topic("dlq.jobs", [[1]], ENABLED)
    source = Source(cluster, "jobs", "dlq.jobs", copy_record_enable="true")
    source.produce([b"job"])
    source.settle({0: REJECT})
    source.expect([source.letter(0, key=b"k0", value=b"job")], 1)
    configure_group(cluster[1], "jobs", {"errors.deadletterqueue.topic.name": ""})

    (erasure,) = erase_json(cluster, *position("jobs", 0), "--execute", "--wait")["erasures"]

    assert receipt(cluster, erasure["id"])["deadLetterTopics"] == ["dlq.jobs"]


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
