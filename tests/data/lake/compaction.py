"""Compaction waits for an append table, so that the table gets each version of a key."""

import itertools

import pytest

from tests.harness.clusters import COMBINED, Cluster
from tests.harness.commands import yeoul
from tests.harness.erasures import copies
from tests.harness.lakes import Lake, producer_for, send

pytestmark = pytest.mark.yeoul_only

SETTINGS = {"log.cleaner.backoff.ms": "100", "offsets.topic.num.partitions": "3"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": 1, "min.cleanable.dirty.ratio": 0, "file.delete.delay.ms": 0}
TABLE = {**COMPACTED, "yeoul.table.enable": "true"}
APPEND = {**TABLE, "yeoul.table.mode": "append"}


class Versions:
    """Writes versions of one key to topics, each in its own segment, and finds them in the files of all replicas."""

    def __init__(self, cluster, **topics):
        self.cluster, self.topics = cluster, {"plain": COMPACTED, **topics}
        self.numbers = itertools.count()
        for name, settings in self.topics.items():
            cluster.create_topic(name, [[node.id for node in cluster.brokers]], settings)

    def write(self):
        """Returns the number of a version that a newer one has replaced. `plain` comes last.

        The restart moves the records from the journal to their segments.
        """
        producer = producer_for(self.cluster)
        numbers = list(itertools.islice(self.numbers, 3))
        for number in numbers:
            for topic in reversed(self.topics):
                send(producer, topic, {"v": f"version-{number}-of-{topic}"}, key="pen", timestamp=1000 + 10 * number)

        self.cluster.stop()
        self.cluster.start()
        return numbers[0]

    def holders(self, topic, number):
        text = f"version-{number}-of-{topic}".encode()
        segments = [[path for path in copies(text, node) if path.suffix == ".log"] for node in self.cluster.brokers]
        return sum(map(bool, segments))

    def await_compaction(self, number, *topics):
        self.cluster.until(lambda: not any(self.holders(it, number) for it in topics), f"{topics} are compacted")

    def await_hold(self, number, topic):
        self.await_compaction(number, "plain")
        self.cluster.until(lambda: f"table of {topic} holds compaction back" in self.status(), "the status names it")
        assert self.holders(topic, number) == len(self.cluster.brokers)

    def status(self):
        return yeoul("status", "--bootstrap-server", self.cluster.bootstrap, code=None).stdout


def start_lake(cluster, *flags):
    return Lake(cluster[1], *flags, location=str(cluster.home / "lake"), bootstrap=cluster.bootstrap)


def test_compaction_waits_for_an_append_table_before_the_lake_has_run_and_after_a_restart(tmp_path):
    with Cluster(tmp_path, [COMBINED], properties=SETTINGS) as cluster:
        late = {**APPEND, "max.compaction.lag.ms": 1}
        versions = Versions(cluster, sales=APPEND, stock={**TABLE, "yeoul.table.mode": "upsert"}, late=late)
        first = versions.write()
        versions.await_hold(first, "sales")
        assert "remove the topic's settings that ask for an append table" in " ".join(versions.status().split())
        versions.await_compaction(first, "stock", "late")

        with start_lake(cluster) as lake:
            lake.complete("sales")
            lake.complete("stock")
            lake.stop()
        versions.await_compaction(first, "sales")

        second = versions.write()
        versions.await_hold(second, "sales")
        versions.await_compaction(second, "stock")

        disable = ("--topic", "sales", "--add-config", "yeoul.table.enable=false")
        yeoul("configs", "--bootstrap-server", cluster.bootstrap, "--alter", *disable)
        versions.await_compaction(second, "sales")


@pytest.mark.nightly
def test_each_replica_waits_for_a_lake_with_a_pattern_and_its_own_group(tmp_path):
    flags = ("--topics", "sales", "--group", "other", "--topic-config", "yeoul.table.mode=append")
    with Cluster(tmp_path, properties={**SETTINGS, "offsets.topic.replication.factor": 1}) as cluster:
        versions = Versions(cluster, sales=COMPACTED)
        send(producer_for(cluster), "sales", {"v": "first"}, key="pen", timestamp=1)
        with start_lake(cluster, *flags) as lake:
            lake.complete("sales")
            lake.stop()

        first = versions.write()
        versions.await_hold(first, "sales")

        with start_lake(cluster, *flags) as lake:
            lake.complete("sales")
            assert sorted(lake.pyiceberg("sales").scan().to_arrow()["_offset"].to_pylist()) == [0, 1, 2, 3]
            versions.await_compaction(first, "sales")
            lake.stop()

        cluster[3].stop()
        cluster.until(
            lambda: "until each group coordinator answers" in cluster[1].log.read_text(), "the log has the cause"
        )
