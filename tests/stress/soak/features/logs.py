"""The clients of the suite `faults`, with logins, on tiered and backed-up topics."""

from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from tests.harness.clusters import SECONDS_MAX
from tests.harness.faults.history import Polled, events
from tests.harness.faults.transactional import TransactionalWorkload
from tests.harness.faults.workload import Workload
from tests.harness.topics import NOT_LEADER_YET, TIMEOUT_MS, expect, retried
from tests.harness.workloads.load import GROUP, KEPT, PARTITIONS, SHORT, TOPICS, value_of
from tests.stress.soak.features.cluster import TIERED

LEDGER = "soak-ledger"
SHORT_RECORDS = 40


def words_of(settings):
    return [f"{key}={value}" for key, value in settings.items()]


def delete_records(cluster, topic, index, offset):
    def request():
        fields = {
            "topics": [{"name": topic, "partitions": [{"partition_index": index, "offset": offset}]}],
            "timeout_ms": TIMEOUT_MS,
        }
        return cluster[cluster.wait_until_in_sync()[topic, index].leader].ask("DeleteRecords", 2, fields)["topics"][0][
            "partitions"
        ][0]

    expect(retried(cluster, request, NOT_LEADER_YET))


def check_log(cluster, topic, history, encode, starts=(0,) * PARTITIONS):
    """A new consumer must read the records that the clients have received during the faults, byte for byte."""
    messages = cluster.read(topic)
    for index, start in enumerate(starts):
        noted = {
            (it.offset, encode(*it.value))
            for it in events(history, Polled)
            if it.partition == f"{topic}-{index}" and it.offset >= start
        }
        found = [(it.offset(), it.value()) for it in messages if it.partition() == index]
        # pytest would need very long to print the difference of such lists.
        matches_notes = found == sorted(noted)
        assert matches_notes, (
            f"{topic}-{index} differs from the notes at the offsets {sorted(at for at, _ in noted ^ set(found))}"
        )
    return len(messages)


class Idempotent(Workload):
    """The first topic keeps all records in the tier. The second has a backup, and loses the records that the group has handled."""

    writers, records_per_second, topic_configs = ["confluent"], 2, [TIERED, {}]

    def __init__(self, cluster):
        super().__init__(
            cluster,
            [("confluent", GROUP)],
            {(role, "confluent"): words_of(cluster.librdkafka()) for role in ("write", "read")},
        )
        self.starts = [0] * PARTITIONS

    def trim(self):
        for index in range(PARTITIONS):
            self.starts[index] = max(0, self.ends[GROUP, f"{SHORT}-{index}"] - SHORT_RECORDS)
            delete_records(self.cluster, SHORT, index, self.starts[index])

    def check_logs(self, cluster):
        count = check_log(cluster, KEPT, self.history, value_of) + check_log(
            cluster, SHORT, self.history, value_of, self.starts
        )
        return f"{count:,} records, {sum(self.starts):,} deleted"

    def check_group(self, cluster):
        places = [TopicPartition(topic, index) for topic in TOPICS for index in range(PARTITIONS)]
        with closing(
            Consumer(cluster.librdkafka() | {"bootstrap.servers": cluster.bootstrap, "group.id": GROUP})
        ) as consumer:
            for place in consumer.committed(places, SECONDS_MAX):
                assert place.offset == self.ends[GROUP, f"{place.topic}-{place.partition}"]


class Transactional(TransactionalWorkload):
    topics, topic_configs = [LEDGER], [TIERED]
    names, pause_ms = {"java": ["java-1"], "confluent": ["confluent-1"]}, 1_500

    def __init__(self, cluster):
        java = Path(cluster.flags()[-1]).read_text().splitlines()
        super().__init__(cluster, {("mix", "java"): java, ("mix", "confluent"): words_of(cluster.librdkafka())})

    def check_logs(self, cluster):
        count = check_log(cluster, LEDGER, self.history, lambda producer, number: f"{producer} {number}".encode())
        return f"{count:,} records"
