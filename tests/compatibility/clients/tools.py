"""Runs Apache Kafka's command-line tools for topics and records against the broker."""

import json
import re

from tests.compatibility.clients.lab import with_tools

CONSUMER = "consumer.ConsoleConsumer"
LINES = [f"key{number % 7}\tline {number}" for number in range(200)]


def events(said):
    """The JSON lines of the verifiable tools."""
    return [json.loads(line) for line in said.splitlines() if line.startswith("{")]


def create(tools, topic):
    """Creates a topic with 4 partitions, and returns the tool's output."""
    return tools.run(
        "TopicCommand", "--create", "--topic", topic, "--partitions", "4", "--config", "retention.ms=86400000"
    )


def topic_with_lines(tools, topic):
    """Creates a topic, and fills it with the console producer."""
    create(tools, topic)
    flags = ["--reader-property", "parse.key=true", "--compression-codec", "zstd"]
    tools.run("ConsoleProducer", "--topic", topic, *flags, stdin="\n".join(LINES) + "\n")
    return topic


def limits(count):
    """The flags that end the console consumer."""
    return ["--max-messages", str(count), "--timeout-ms", "30000"]


@with_tools
def test_kafka_tools_topics(tools):
    topic = "by-tools"

    assert create(tools, topic).strip() == f"Created topic {topic}."
    tools.run("TopicCommand", "--create", "--if-not-exists", "--topic", topic)
    assert topic in tools.run("TopicCommand", "--list").split()

    described = tools.run("TopicCommand", "--describe", "--topic", topic)
    assert "PartitionCount: 4" in described
    assert "retention.ms=86400000" in described
    assert described.count("Leader: 1\tReplicas: 1\tIsr: 1") == 4


@with_tools
def test_kafka_tools_console_producer_and_consumer(tools):
    topic = topic_with_lines(tools, "by-console")
    flags = ["--from-beginning", *limits(len(LINES)), "--formatter-property", "print.key=true"]

    came = tools.run(CONSUMER, "--topic", topic, *flags).splitlines()

    assert sorted(came) == sorted(LINES)
    for key in {line.split("\t")[0] for line in LINES}:
        sent = [line for line in LINES if line.startswith(key + "\t")]
        assert [line for line in came if line.startswith(key + "\t")] == sent, f"{key} is out of order"


@with_tools
def test_kafka_tools_console_consumer_in_a_group(tools):
    topic = topic_with_lines(tools, "by-group")
    flags = ["--topic", topic, "--group", "console", "--command-property", "auto.offset.reset=earliest"]

    first = tools.run(CONSUMER, *flags, *limits(120)).splitlines()
    rest = tools.run(CONSUMER, *flags, *limits(80)).splitlines()

    assert sorted([*first, *rest]) == sorted(line.split("\t")[1] for line in LINES)


@with_tools
def test_kafka_tools_get_offsets(tools):
    topic = topic_with_lines(tools, "by-offsets")

    out = tools.run("GetOffsetShell", "--topic", topic)

    ends = re.findall(rf"^{topic}:\d+:(\d+)$", out, re.MULTILINE)
    assert len(ends) == 4, out
    assert sum(map(int, ends)) == len(LINES)


@with_tools
def test_kafka_tools_verifiable_producer_and_consumer(tools):
    topic = topic_with_lines(tools, "by-verifiable")
    total = len(LINES) + 500

    out = tools.run("VerifiableProducer", "--topic", topic, "--max-messages", "500", "--acks", "-1")
    acked = [event["acked"] for event in events(out) if event["name"] == "tool_data"]
    assert acked == [500], f"the producer printed {out[-300:]}"

    flags = ["--group-id", "verify", "--reset-policy", "earliest", "--max-messages", str(total)]
    read = events(tools.run("VerifiableConsumer", "--topic", topic, *flags))
    consumed = sum(event["count"] for event in read if event["name"] == "records_consumed")
    assert consumed >= total


@with_tools
def test_kafka_tools_producer_performance(tools):
    create(tools, "by-performance")
    flags = ["--num-records", "20000", "--record-size", "200", "--throughput", "-1"]

    out = tools.run("ProducerPerformance", "--topic", "by-performance", *flags)

    assert "20000 records sent" in out


@with_tools
def test_kafka_tools_broker_api_versions(tools):
    """Kafka's tool must know all APIs of the broker."""
    out = tools.run("BrokerApiVersionsCommand")

    assert "Produce(0)" in out
    assert "UNKNOWN" not in out


@with_tools
def test_kafka_tools_delete(tools):
    topic = topic_with_lines(tools, "by-deletion")

    tools.run("TopicCommand", "--delete", "--topic", topic)

    assert topic not in tools.run("TopicCommand", "--list").split()
