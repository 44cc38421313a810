"""Erases a key in all its spellings and in all topics, and checks that receipts name the copies that Yeoul has made."""

import json

from confluent_kafka import Producer

from tests.compatibility.groups.dead_letters import ENABLED, REJECT, Source, configure_group
from tests.harness.checks import check, same
from tests.harness.erasures import copies, erase_json, receipt, run_erase
from tests.harness.raw_groups import RawGroups
from tests.operations.security.guarded import Client, acl
from tests.replication.cluster.voters import expect_exit, yeoul
from tests.storage.erasure.command import Login
from tests.storage.erasure.leaks import Leak


def fill(cluster, topic, *keys):
    Leak(cluster, topic)
    producer = Producer({"bootstrap.servers": cluster.bootstrap})
    for key in keys:
        producer.produce(topic, b"value", key)
    same(producer.flush(60), 0)


def spellings(cluster):
    """--key selects each spelling of a key, and an empty selection exits with 3"""
    schema = {"type": "struct", "fields": [{"type": "int32", "field": "id"}]}
    wrapped = [json.dumps({"schema": {**schema, "name": name}, "payload": {"id": 7}}) for name in "ab"]
    fill(cluster, "spelled", *wrapped, '{"id":7}', '{ "id": 7 }', '{"id":8}', (200).to_bytes(8))
    for text, offsets in [
        ('{"id":7}', [0, 1, 2, 3]),
        (wrapped[1], [0, 1, 2, 3]),
        ("200", [5]),
        (r"\x00" * 7 + r"\xC8", [5]),
    ]:
        same([row["offset"] for row in erase_json(cluster, "--topic", "spelled", "--key", text)["selected"]], offsets)
    for code, words in [(0, "Selected 4 records"), (3, "Selected 0 records")]:
        expect_exit(run_erase(cluster, "--topic", "spelled", "--key", '{"id":7}', "--execute", "--wait"), code, words)


def deleted_spellings(cluster):
    """--key erases deleted records with an envelope or a schema that no readable record has"""
    topic = (
        Leak(cluster, "respelled")
        .add("x", key=b'{"schema":null,"payload":"lee"}')
        .add("x", key=b"\0\0\0\0\x63\x06lee")
        .add(".")
    )
    topic.delete_records(2)
    topic.check_stored(cluster[1])
    expect_exit(run_erase(cluster, "--topic", topic.name, "--key", "lee", "--execute", "--wait"), 3, "is complete")
    same((topic.copies(), list(topic.read())), ([], [2]))


def saved_copies(cluster):
    """a receipt names skipped records and their copies, and --all-topics erases them"""
    fill(cluster, "sales", "first-buyer", "second-buyer")
    groups = RawGroups(cluster[1])
    groups.classic_member("starts-the-skips")
    for source, target in [("sales", "backlog"), ("backlog", "parked")]:
        groups.commit(source, source, [0])
        words = "--skip", "--group", source, "--to-latest", "--save-to", target, "--execute"
        expect_exit(yeoul("consumer-groups", "--bootstrap-server", cluster.bootstrap, *words), 0, "Saved 2 records")
    (erasure,) = erase_json(cluster, "--topic", "sales", "--key", "first-buyer", "--execute", "--wait")["erasures"]
    same(receipt(cluster, erasure["id"])["deadLetterTopics"], ["backlog", "parked"])
    expect_exit(run_erase(cluster, "--list"), 0, "copies in backlog, parked")
    erasures = erase_json(cluster, "--all-topics", "--key", "second-buyer", "--execute", "--wait")["erasures"]
    same(
        {it["topic"]: receipt(cluster, it["id"])["deadLetterTopics"] for it in erasures},
        {"sales": [], "backlog": [], "parked": []},
    )
    same(copies(b"second-buyer", cluster[1]), [])
    expect_exit(run_erase(cluster, "--all-topics", "--key", "second-buyer"), 3, "Selected 0 records")


def former_dead_letters(cluster):
    """a receipt names a dead letter topic that its group no longer uses"""
    cluster.create_topic("dlq.jobs", [[1]], ENABLED)
    source = Source(cluster, "jobs", "dlq.jobs", copy_record_enable="true")
    source.produce([b"job"])
    source.settle({0: REJECT})
    source.expect([source.letter(0, key=b"k0", value=b"job")], 1)
    configure_group(cluster[1], "jobs", {"errors.deadletterqueue.topic.name": ""})
    (erasure,) = erase_json(cluster, "--topic", "jobs", "--partition", 0, "--offset", 0, "--execute", "--wait")[
        "erasures"
    ]
    same(receipt(cluster, erasure["id"])["deadLetterTopics"], ["dlq.jobs"])


def partial_view(cluster):
    """--all-topics fails if it may not read or describe a topic, and names only those that it may describe"""
    alice = Login(cluster[1], "alice")
    for topic in ("own", "described", "concealed"):
        fill(cluster, topic, "tenant")
    with Client(cluster[1].port) as admin:
        admin.set_acls(acl("alice", "ALL", "TOPIC", "own"), acl("alice", "DESCRIBE", "TOPIC", "described"))
    code, output, errors = run_erase(
        alice, *alice.flags, "--all-topics", "--key", "tenant", "--execute", "--wait", "--output", "json"
    )
    topics = [[it["topic"] for it in json.loads(output)[field]] for field in ("erasures", "unsearched")]
    same((code, topics), (1, [["own"], ["described", None]]))
    check("`described`" in errors and "concealed" not in output + errors, errors)


SCENARIOS = [spellings, saved_copies, former_dead_letters, partial_view, deleted_spellings]
