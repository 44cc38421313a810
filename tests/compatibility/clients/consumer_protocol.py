"""Java's consumer and librdkafka with `group.protocol=consumer` (KIP-848), in one group that converts and survives `kill -9`."""

import urllib.request
from contextlib import closing

import pytest
from confluent_kafka import Producer, TopicPartition

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.consumer_group import GROUP, PROPERTIES, RETRIES, SECONDS_MAX, TOPIC, Group, Java, Librdkafka
from tests.harness.observer import Observer
from tests.harness.ports import reserve_port
from tests.harness.proxy import Proxy


def groups_of_type(broker, group_type):
    listed = Observer(broker.port).ask("ListGroups", 5, {"types_filter": [group_type]})["groups"]
    return [group["group_id"] for group in listed]


def commit_in_a_transaction(broker, consumer):
    position = consumer.position(consumer.assignment())[0]
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": GROUP, **RETRIES})

    producer.init_transactions(SECONDS_MAX)
    producer.begin_transaction()
    producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), SECONDS_MAX)
    producer.commit_transaction(SECONDS_MAX)

    (committed,) = consumer.committed([TopicPartition(TOPIC, position.partition)], SECONDS_MAX)
    assert committed.offset == position.offset


def check_cause_of_the_last_rebalance(broker, http_address):
    """The tool, the log and a metric name it."""
    cause = f"(client consumer-{GROUP}-1 at /127.0.0.1) left"

    done = yeoul("consumer-groups", "--bootstrap-server", broker.bootstrap, "--describe", "--group", GROUP, "--state")
    assert "(member_left)" in done.stderr
    assert cause in done.stderr
    assert "rebalance" not in done.stdout

    assert cause in broker.log.read_text()

    with urllib.request.urlopen(f"http://{http_address}/metrics", timeout=SECONDS_MAX) as response:
        metrics = response.read().decode().splitlines()
    assert [line for line in metrics if "member_left" in line and not line.endswith(" 0")] == [
        'yeoul_group_rebalances_total{protocol="classic",cause="member_left"} 1',
        'yeoul_group_rebalances_total{protocol="consumer",cause="member_left"} 1',
    ]


def test_a_group_converts_to_the_consumer_protocol_and_back(tmp_path):
    http_address = f"127.0.0.1:{reserve_port()}"
    # Apache Kafka ignores this setting.
    properties = PROPERTIES | {"yeoul.http.listener": http_address}

    with Broker(tmp_path, properties=properties) as broker, closing(Group(broker)) as group:
        # A classic member reads.
        settings = {"partition.assignment.strategy": "cooperative-sticky", "heartbeat.interval.ms": 100}
        classic = group.members["classic"] = Librdkafka(broker, "classic", TOPIC, settings)
        group.settle([6])

        # librdkafka with a regular expression and Java convert the group.
        group.members["java"] = Java(broker)
        regex = group.members["regex"] = Librdkafka(broker, "regex", f"^{TOPIC}.*", {"group.protocol": "consumer"})
        group.settle([2, 2, 2])
        assert groups_of_type(broker, "consumer") == [GROUP]

        # A transaction commits offsets with a member epoch.
        group.settle([2, 2, 2])
        commit_in_a_transaction(broker, regex.consumer)

        # All members keep their partitions after kill -9.
        before = group.settle([2, 2, 2])
        broker.kill()
        broker.restart()
        assert group.settle([2, 2, 2]) == before, "the assignment has changed"

        # The regular expression finds a new topic.
        Observer(broker.port).create(f"{TOPIC}-later", 1, {})
        group.settle([2, 2, 3])

        # The group converts back when only the classic member stays.
        group.remove("regex")
        group.settle([3, 3])
        group.remove("java")
        group.settle([6])
        assert groups_of_type(broker, "classic") == [GROUP]
        assert not classic.losses + regex.losses, "the coordinator fenced members"
        print(f"{group.sent:,} records, {len(group.values()) - group.sent} read twice")

        if broker.kind == "yeoul":
            check_cause_of_the_last_rebalance(broker, http_address)


@pytest.mark.nightly
def test_librdkafka_joins_over_a_link_with_1_4_s_of_delay(tmp_path):
    """librdkafka uses the heartbeat interval as its request timeout, so the interval must exceed the round-trip time."""
    with Proxy() as proxy:
        properties = {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "offsets.topic.num.partitions": "1"}
        with Broker(tmp_path, properties=properties) as broker:
            proxy.broker_port = broker.port
            producer = Producer({"bootstrap.servers": proxy.bootstrap})
            producer.produce(TOPIC, b"first")
            assert producer.flush(SECONDS_MAX) == 0, "the broker has not created the topic"

            proxy.delay_seconds = 1.4
            with closing(Librdkafka(proxy, "distant", TOPIC, {"group.protocol": "consumer"})) as member:
                wait_until(member.poll, SECONDS_MAX, "the member has a partition")
                proxy.delay_seconds = 0
