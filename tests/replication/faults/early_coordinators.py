"""A race in the coordinators of Apache Kafka 4.3.1 and 4.4.0, which ends Java's consumers with GroupIdNotFoundException.

A broker loses and regains the leadership of a partition while it loads the groups. The end of the first load then activates the second
coordinator, which is still empty. A broker that starts after a crash can see such changes in quick succession.
"""

import pytest

from tests.harness.broker import TEST_JVM
from tests.harness.clusters import BROKER, COMBINED, Cluster, error_of
from tests.harness.coordinators import Member
from tests.harness.topics import PREFERRED, Topic, expect
from tests.replication.faults.kafka_bugs import logs_of

VERBOSE_JVM = [*TEST_JVM, "-Dyeoul.coordinators.log=INFO"]
# Apache Kafka logs this at the end of the second load.
TRACE = "because context is in ACTIVE state"
OFFSETS = "__consumer_offsets"
COMMITS, PARTITIONS = 300, 100


def traces(cluster):
    return logs_of(cluster).count(TRACE)


def has_lost_its_group(process, log):
    return process.poll() and "GroupIdNotFoundException" in log.read_text(errors="replace")


class Restarts:
    """Counts how often the consumers of a workload have lost their group."""

    def __init__(self, cluster):
        self.cluster, self.count = cluster, 0

    def explain(self, consumer):
        """Counts an exit. Fails unless Apache Kafka has logged the race at least as often. An earlier race can excuse a later exit."""
        self.count += 1
        self.cluster.until(
            lambda: traces(self.cluster) >= self.count,
            f"Apache Kafka logs the race that explains why {consumer} has lost its group",
        )
        print(f"      {consumer} starts again, because a coordinator of Apache Kafka was active too early", flush=True)


def elect(cluster, *replicas):
    assert cluster.reassign(OFFSETS, {0: list(replicas)}) == {0: "NONE"}, "the order of the replicas cannot change"
    expect(
        cluster[1].ask(
            "ElectLeaders", 2, {"election_type": PREFERRED, "topic_partitions": [{"topic": OFFSETS, "partitions": [0]}]}
        )
    )


def lengthen_the_log(cluster, member):
    cluster.create_topic("wide", [[1]] * PARTITIONS)
    topics = [
        {
            "name": "wide",
            "partitions": [{"partition_index": index, "committed_offset": 1} for index in range(PARTITIONS)],
        }
    ]
    for _ in range(COMMITS):
        member.ask(
            "OffsetCommit",
            8,
            {"generation_id_or_member_epoch": 1, "topics": topics},
            lambda response: response["topics"][0]["partitions"][0],
        )


@pytest.mark.on_request
@pytest.mark.area("early-coordinator")
def test_apache_kafka_alone_serves_a_group_before_it_has_loaded_it(tmp_path):
    """Node 2 has no compiler, so that its loads take seconds. The group that the test requests is at the end of a long log."""
    cluster = Cluster(
        tmp_path, [COMBINED, BROKER], ["apache-kafka"] * 2, {"offsets.topic.num.partitions": 1}, VERBOSE_JVM
    )
    cluster[2].jvm = [*VERBOSE_JVM, "-Xint"]

    with cluster:
        first = Member(Topic(cluster, "first", [1]))
        elect(cluster, 1, 2)
        lengthen_the_log(cluster, first)
        last = Member(Topic(cluster, "last", [1]))

        for replicas in [(2, 1), (1, 2), (2, 1)]:
            elect(cluster, *replicas)
            cluster.partition(OFFSETS, leader=replicas[0])

        cluster.until(
            lambda: error_of(cluster[2].ask("Heartbeat", 3, last.identity)) == "UNKNOWN_MEMBER_ID",
            "node 2 denies the member",
        )
        cluster.until(lambda: traces(cluster), "node 2 logs the race")
        last.ask("Heartbeat", 3, {})
