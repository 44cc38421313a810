"""A consumer group whose members are Java's consumer and librdkafka, with either protocol."""

import json
import subprocess
import threading
from typing import Any

from confluent_kafka import Consumer, Producer

from tests.harness.broker import Broker, java
from tests.harness.checks import Failure, wait_until
from tests.harness.clusters import Cluster
from tests.harness.observer import Observer
from tests.harness.proxy import Proxy

GROUP, TOPIC, PARTITIONS = "converting", "orders", 6
SECONDS_MAX = 60
PROPERTIES = {"group.consumer.min.heartbeat.interval.ms": "300", "group.consumer.heartbeat.interval.ms": "300"}
RETRIES = {"log_level": 0, "reconnect.backoff.max.ms": 100, "retry.backoff.max.ms": 100}


class Librdkafka:
    """A member that reads in `poll`."""

    def __init__(self, broker: Broker | Cluster | Proxy, name: str, topic: str, settings: dict[str, Any]) -> None:
        self.consumer = Consumer(
            {
                "bootstrap.servers": broker.bootstrap,
                "group.id": GROUP,
                "client.id": name,
                **RETRIES,
                "auto.offset.reset": "earliest",
                "fetch.wait.max.ms": 50,
                **settings,
            }
        )
        self.topic, self.values, self.losses = topic, [], []
        self.subscribe()

    def subscribe(self) -> None:
        self.consumer.subscribe([self.topic], on_lost=lambda _, partitions: self.losses.append(partitions))

    def poll(self) -> set[tuple[str, int]]:
        """Reads records, and returns the assigned partitions."""
        messages = self.consumer.consume(1_000, 0.01)
        self.values += [message.value().decode() for message in messages if not message.error()]
        # librdkafka does not repeat a failed OffsetFetch, and never reads that partition (its issue 5586).
        if any("Failed to fetch committed offsets" in message.error().str() for message in messages if message.error()):
            self.consumer.unsubscribe()
            self.subscribe()
        return {(partition.topic, partition.partition) for partition in self.consumer.assignment()}

    def close(self) -> None:
        self.consumer.close()


class Java:
    """Kafka's verifiable consumer."""

    def __init__(self, broker: Broker | Cluster) -> None:
        command = java(
            [
                "org.apache.kafka.tools.VerifiableConsumer",
                "--bootstrap-server",
                broker.bootstrap,
                "--topic",
                TOPIC,
                "--verbose",
                "--group-id",
                GROUP,
                "--group-protocol",
                "consumer",
                "--reset-policy",
                "earliest",
            ],
            log_level="OFF",
        )
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        self.values, self.partitions = [], set()
        self.reader = threading.Thread(target=self.read, daemon=True)
        self.reader.start()

    def read(self) -> None:
        """Notes each event of the output, until the process ends."""
        for event in (json.loads(line) for line in self.process.stdout if line.startswith("{")):
            partitions = {(one["topic"], one["partition"]) for one in event.get("partitions", [])}
            if event["name"] == "record_data":
                self.values.append(event["value"])
            elif event["name"] == "partitions_assigned":
                self.partitions = self.partitions | partitions
            elif event["name"] == "partitions_revoked":
                self.partitions = self.partitions - partitions

    def poll(self) -> set[tuple[str, int]]:
        return self.partitions

    def close(self) -> None:
        self.process.terminate()
        self.process.wait(SECONDS_MAX)
        self.reader.join(SECONDS_MAX)


class Group:
    """The members by name, and a producer that writes while they change."""

    def __init__(self, broker: Broker | Cluster) -> None:
        self.broker = broker
        self.create_first_topic()
        self.producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True, **RETRIES})
        self.members, self.former, self.sent = {}, [], 0

    def create_first_topic(self) -> None:
        Observer(self.broker.port).create(TOPIC, PARTITIONS, {})

    def settle(self, sizes: list[int]) -> list[set[tuple[str, int]]]:
        """Waits until the members have these numbers of partitions, and all records. Returns their partitions."""

        def has_shares():
            for partition in range(PARTITIONS):
                self.sent += 1
                self.producer.produce(TOPIC, str(self.sent), partition=partition)
            shares = [member.poll() for member in self.members.values()]
            return sorted(map(len, shares)) == sizes and len(set().union(*shares)) == sum(sizes) and shares

        def has_all():
            for member in self.members.values():
                member.poll()
            return len(set(self.values())) == self.sent

        shares = wait_until(has_shares, SECONDS_MAX, f"the members have {sizes} partitions")
        try:
            wait_until(has_all, SECONDS_MAX, "the members have read all records")
        except AssertionError as failure:
            missing = sorted(set(range(1, self.sent + 1)) - set(map(int, self.values())))
            raise Failure(
                f"{failure}; {len(missing)} are missing, first {missing[:20]}, and {self.producer.flush(0)} are unsent"
            ) from None
        return shares

    def remove(self, name: str) -> None:
        """Closes a member. Its records still count."""
        self.former.append(self.members.pop(name))
        self.former[-1].close()

    def values(self) -> list[str]:
        """All that the present and the former members have read."""
        return [value for member in (*self.members.values(), *self.former) for value in member.values]

    def close(self) -> None:
        for member in self.members.values():
            member.close()
        del self.producer
