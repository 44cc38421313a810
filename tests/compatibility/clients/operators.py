"""Runs Apache Kafka's command-line tools for groups, partitions and leaders, and checks their output."""

import tempfile
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.compatibility.clients.lab import with_tools
from tests.harness.checks import wait_until

PARTITIONS = 3
RECORDS = 30
FIRST_TIMESTAMP = 1_700_000_000_000
GROUPS = "consumer.group.ConsumerGroupCommand"


def rows(said):
    """The words of each line."""
    return [line.split() for line in said.splitlines() if line.strip()]


def client_settings(tools):
    """The client id keeps the requests out of the report."""
    return {"bootstrap.servers": tools.bootstrap, "client.id": "operators"}


def empty_topic(tools, topic, partitions=1):
    tools.run(
        "TopicCommand", "--create", "--topic", topic, "--partitions", str(partitions), "--config", "retention.ms=-1"
    )
    return topic


def aged_topic(tools, topic):
    """Creates a topic with compressed batches, whose timestamps are one second apart."""
    empty_topic(tools, topic, PARTITIONS)
    producer = Producer(
        client_settings(tools) | {"enable.idempotence": True, "compression.type": "gzip", "linger.ms": 200}
    )
    for number in range(RECORDS):
        producer.produce(topic, f"{number}", partition=number % PARTITIONS, timestamp=FIRST_TIMESTAMP + number * 1000)
    assert producer.flush(30) == 0, "not all records were sent"
    return topic


@contextmanager
def member_of(tools, group, topic):
    """During the block, the group has a member. It has committed a part of each partition."""
    with closing(Consumer(client_settings(tools) | {"group.id": group, "enable.auto.commit": False})) as member:

        def has_joined():
            member.poll(0.1)
            return len(member.assignment()) == PARTITIONS

        member.subscribe([topic])
        wait_until(has_joined, 30, "the member has its partitions assigned", pause=0)
        places = [TopicPartition(topic, partition, 4 + partition) for partition in range(PARTITIONS)]
        member.commit(offsets=places, asynchronous=False)
        yield


def former_group(tools, group, topic):
    """Creates a group with offsets, but without members."""
    with member_of(tools, group, topic):
        return group


def description(tools, group, *flags):
    """The rows below the head of the table."""
    return rows(tools.run(GROUPS, "--describe", "--group", group, *flags))[1:]


@with_tools
def test_kafka_tools_describe_a_group(tools):
    group, topic = "described", aged_topic(tools, "aged-described")

    with member_of(tools, group, topic):
        assert [group, "Stable"] in rows(tools.run(GROUPS, "--list", "--state", "stable"))
        assert [group, "Classic"] in rows(tools.run(GROUPS, "--list", "--type", "classic"))
        assert [group, "Empty"] not in rows(tools.run(GROUPS, "--list", "--state", "Empty"))

        offsets = [row[:6] for row in description(tools, group)]
        assert offsets == [[group, topic, str(p), str(4 + p), "10", str(6 - p)] for p in range(PARTITIONS)]

        members = description(tools, group, "--members", "--verbose")
        assert [row[4] for row in members] == ["3"]
        assert f"{topic}:0,1,2" in members[0]

        state = description(tools, group, "--state")[0]
        assert state[-3:] == ["range", "Stable", "1"]

    assert "Group nope not found." in tools.run(GROUPS, "--describe", "--group", "nope")


@with_tools
def test_kafka_tools_a_group_with_members_is_protected(tools):
    group, topic = "protected", aged_topic(tools, "aged-protected")

    with member_of(tools, group, topic):
        assert "The group is not empty." in tools.run(GROUPS, "--delete", "--group", group)

        said = tools.run(GROUPS, "--reset-offsets", "--group", group, "--topic", topic, "--to-earliest", "--execute")
        assert "the current state is Stable" in said

        said = tools.run(GROUPS, "--delete-offsets", "--group", group, "--topic", topic)
        assert said.count("GroupSubscribedToTopicException") == PARTITIONS, said


@with_tools
def test_kafka_tools_reset_offsets(tools):
    """Each reset starts at the offsets of the previous one."""
    topic = aged_topic(tools, "aged-reset")
    group = former_group(tools, "reset", topic)

    def reset(*flags):
        said = tools.run(GROUPS, "--reset-offsets", "--group", group, *flags, "--execute")
        return {int(row[2]): int(row[3]) for row in rows(said) if row[:2] == [group, topic]}

    assert reset("--topic", topic, "--to-earliest") == {0: 0, 1: 0, 2: 0}
    assert reset("--topic", f"{topic}:0,1", "--to-offset", "7") == {0: 7, 1: 7}
    assert reset("--topic", topic, "--shift-by", "2") == {0: 9, 1: 9, 2: 2}
    assert reset("--topic", topic, "--shift-by", "-100") == {0: 0, 1: 0, 2: 0}
    assert reset("--topic", topic, "--to-datetime", "2023-11-14T22:13:30.000") == {0: 4, 1: 3, 2: 3}
    assert reset("--all-topics", "--to-current") == {0: 4, 1: 3, 2: 3}
    assert reset("--topic", topic, "--by-duration", "PT1M") == {0: 10, 1: 10, 2: 10}
    assert reset("--topic", topic, "--to-latest") == {0: 10, 1: 10, 2: 10}
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as plan:
        print(f'"{topic}",0,1\n"{topic}",2,2', file=plan, flush=True)
        assert reset("--from-file", plan.name) == {0: 1, 2: 2}

    described = {int(row[2]): row[3] for row in description(tools, group) if row[1] == topic}
    assert described == {0: "1", 1: "10", 2: "2"}


@with_tools
def test_kafka_tools_delete_offsets_and_groups(tools):
    topic = aged_topic(tools, "aged-forgotten")
    group = former_group(tools, "forgotten", topic)

    said = tools.run(GROUPS, "--delete-offsets", "--group", group, "--topic", f"{topic}:0")
    assert rows(said)[-1] == [topic, "0", "Successful"]
    assert [row[2] for row in description(tools, group) if row[1] == topic] == ["1", "2"]

    assert "was successful" in tools.run(GROUPS, "--delete", "--group", group)
    assert "The group id does not exist." in tools.run(GROUPS, "--delete", "--group", group)


@with_tools
def test_kafka_tools_add_and_describe_partitions(tools):
    topic = empty_topic(tools, "grown")
    # A group makes the broker create the internal topic that a description must exclude.
    former_group(tools, "bystander", aged_topic(tools, "aged-bystander"))
    alter = ["TopicCommand", "--alter", "--topic", topic, "--partitions"]
    describe = ["TopicCommand", "--describe"]

    tools.run(*alter, "3")
    assert "Topic already has 3 partition(s)." in tools.refused(*alter, "3")
    assert "2 would not be an increase." in tools.refused(*alter, "2")

    tools.run(*alter, "5", "--replica-assignment", "1,1,1,1,1")
    said = tools.refused(*alter, "6", "--replica-assignment", "1,1,1,1,1,7")
    assert "broker 7, but no such broker is registered" in said

    pages = tools.run(*describe, "--topic", topic, "--partition-size-limit-per-response", "2")
    assert pages.count("Leader: 1\tReplicas: 1\tIsr: 1\tElr: \tLastKnownElr: ") == 5, pages

    for which in ("--under-replicated-partitions", "--unavailable-partitions", "--under-min-isr-partitions"):
        assert not tools.run(*describe, which).strip(), f"{which} lists something"
    at_min = tools.run(*describe, "--at-min-isr-partitions")
    assert at_min.count(f"Topic: {topic}\t") == 5, at_min

    overrides = tools.run(*describe, "--topics-with-overrides", "--exclude-internal")
    assert "retention.ms=-1" in overrides
    assert "__consumer_offsets" not in overrides


@with_tools
def test_kafka_tools_offsets_by_time(tools):
    """Every special time, and timestamps within compressed batches."""
    topic, other = aged_topic(tools, "aged"), empty_topic(tools, "aged-other")
    wanted = {
        "earliest": [0, 0, 0],
        "latest": [10, 10, 10],
        "max-timestamp": [9, 9, 9],
        "earliest-local": [0, 0, 0],
        "latest-tiered": [],
        "earliest-pending-upload": [],
        str(FIRST_TIMESTAMP + 10_000): [4, 3, 3],
        str(FIRST_TIMESTAMP + RECORDS * 1000): [],
    }

    for when, offsets in wanted.items():
        said = tools.run("GetOffsetShell", "--topic", topic, "--time", when).split()
        assert said == [f"{topic}:{p}:{offset}" for p, offset in enumerate(offsets)], f"for {when}"

    some = tools.run("GetOffsetShell", "--topic-partitions", f"{topic}:1-2,{other}:0").split()
    assert sorted(some) == [f"{other}:0:0", f"{topic}:1:10"]


@with_tools
def test_kafka_tools_elect_leaders(tools):
    topic = aged_topic(tools, "aged-elected")
    elect = ["LeaderElectionCommand", "--election-type"]

    assert not tools.run(*elect, "preferred", "--all-topic-partitions").strip(), "an election was needed"

    for kind in ("preferred", "unclean"):
        said = tools.run(*elect, kind, "--topic", topic, "--partition", "0")
        assert f"Valid replica already elected for partitions {topic}-0" in said

    assert "No such topic as nope" in tools.refused(*elect, "preferred", "--topic", "nope", "--partition", "0")


@with_tools
def test_kafka_tools_describe_producers(tools):
    topic = aged_topic(tools, "aged-produced")

    said = rows(tools.run("TransactionsCommand", "describe-producers", "--topic", topic, "--partition", "0"))

    assert len(said) == 2
    assert said[1][1:] == ["0", "-1", "9", str(FIRST_TIMESTAMP + 27_000), "None"]
