"""Four brokers in two zones, and two witnesses in a third: docs/how-to/operate/two-zones.md."""

import json

from tests.harness.clusters import BROKER, COMBINED, WITNESS
from tests.harness.status import status
from tests.harness.voters import format_dynamic, wait_for_voters
from tests.harness.witnesses import recover, stored_logs
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on
from tests.replication.cluster.shapes import create_internal_topics, join_automatically, run, use_defaults
from tests.replication.cluster.witness import PROPERTIES, Topic

ZONES = {"a": [1, 4], "b": [2, 5], "c": [3, 6]}


def in_zone(node):
    use_defaults(node)
    format_dynamic(node)
    node.extra["broker.rack"] = zone_of(node.id)


def zone_of(node_id):
    return next(zone for zone, ids in ZONES.items() if node_id in ids)


def add_second_witness(cluster):
    node = cluster.add(WITNESS, extra={"broker.rack": "c"})
    cluster.controllers.remove(node)
    join_automatically(node)
    cluster.start(node.id)


def kill_zone(cluster, zone):
    for node_id in ZONES[zone]:
        cluster[node_id].kill()


LAYOUT = Layout("zones", [COMBINED, COMBINED, WITNESS, BROKER, BROKER], PROPERTIES, YEOUL, in_zone, is_nightly=True)


@runs_on(LAYOUT)
def test_two_witnesses_carry_the_outage_of_a_zone_and_a_drain_keeps_both_zones(cluster):
    add_second_witness(cluster)
    create_internal_topics(cluster)
    cluster.create_topic("default", partitions=8)
    check_one_replica_in_each_zone(cluster)
    run(cluster, "status --bootstrap-server $BROKERS --wait --timeout-seconds 70", "Witness 6 is idle")
    wait_for_voters(cluster, 1, 2, 3)
    checks = json.loads(status(cluster[1], "--production", "--output", "json").stdout)["checks"]
    assert next(check for check in checks if check["name"] == "racks")["passes"], checks

    topics = [Topic(cluster, "three", [1, 4, 2]), Topic(cluster, "two", [2, 4])]
    for topic in topics:
        topic.write("before")
    assert cluster.reassign("two", {0: [2, 5]}) == {0: "INVALID_REPLICA_ASSIGNMENT"}

    kill_zone(cluster, "b")
    for topic in topics:
        topic.write("without b")
    stored = [stored_logs(cluster[node_id]) & {"three-0", "two-0"} for node_id in ZONES["c"]]
    assert stored == [{"three-0"}, {"two-0"}]

    kill_zone(cluster, "a")
    cluster.start(*ZONES["b"])
    for topic in topics:
        topic.write("without a")
        topic.check_values(topic.written)
        topic.delete()

    recover(cluster)
    run(cluster, "rebalance --bootstrap-server $BROKERS --drain 5 --execute")
    check_one_replica_in_each_zone(cluster)


def check_one_replica_in_each_zone(cluster):
    for name, partition in cluster.wait_until_in_sync().items():
        assert sorted(map(zone_of, partition.replicas)) == ["a", "b"], f"{name}: {partition}"
