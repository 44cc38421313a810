"""The controller chooses leaders and replicas. Nodes 1 to 3 are brokers, and node 4 is the only controller."""

import contextlib

from tests.harness.topics import NO_LEADER, PREFERRED, UNCLEAN, Topic, expect
from tests.replication.cluster.layouts import RACKS, SEPARATE, Layout, runs_on

pytestmark = runs_on(*Layout("elections", SEPARATE).with_kafka())


def registrations(node):
    """Whether each registered broker is fenced."""
    return {
        row["broker_id"]: row["is_fenced"]
        for row in node.ask("DescribeCluster", 2, {"include_fenced_brokers": True})["brokers"]
    }


def test_each_new_partition_has_replicas_in_both_racks(cluster):
    found = {broker["node_id"]: broker["rack"] for broker in cluster[1].ask("Metadata", 12, {"topics": []})["brokers"]}
    assert found == RACKS, f"Metadata lists the brokers {found}"

    cluster.create_topic("spread", partitions=6, replicas=2)
    assignment = [partition.replicas for partition in cluster[1].partitions("spread").values()]
    assert [len({RACKS[node_id] for node_id in ids}) for ids in assignment] == [2] * 6, f"the replicas are {assignment}"


def test_a_controlled_shutdown_moves_the_leader_and_elect_leaders_moves_it_back(cluster):
    """A controlled shutdown moves the leader, ElectLeaders moves it back, and the former leader rejects records."""
    topic = Topic(cluster, "preferred", [1, 2, 3])
    topic.write("a")
    expect(topic.elect(PREFERRED), "ELECTION_NOT_NEEDED")

    cluster[1].stop()
    old_epoch = topic.wait_for(leader=2, isr={2, 3}).epoch
    expect(topic.elect(PREFERRED), "PREFERRED_LEADER_NOT_AVAILABLE")

    topic.write("b")
    topic.restore_preferred_leader()
    topic.write("c")
    hint = expect(topic.produce(cluster[2], "rejected"), "NOT_LEADER_OR_FOLLOWER")["current_leader"]
    assert hint["leader_id"] == 1
    assert hint["leader_epoch"] > old_epoch
    expect(topic.fetch(cluster[1], 0, current_leader_epoch=old_epoch), "FENCED_LEADER_EPOCH")
    expect(topic.fetch(cluster[1], 0, current_leader_epoch=old_epoch + 99), "UNKNOWN_LEADER_EPOCH")
    topic.check_values("abc")


def test_a_paused_leader_is_fenced_and_acknowledges_no_record_when_it_resumes(cluster):
    topic = Topic(cluster, "paused", [1, 2, 3])
    topic.write("a")

    with contextlib.closing(cluster[1].connect()) as connection:
        connection.ask("ApiVersions", 0, {})

        cluster[1].pause()
        topic.write("b")
        cluster.until(lambda: cluster[2].broker_ids() == {2, 3}, "Metadata omits the fenced broker")

        connection.send(*topic.produce_request("stale"))
        cluster[1].resume()
        expect(connection.receive()["responses"][0]["partition_responses"][0], "NOT_LEADER_OR_FOLLOWER")

    topic.restore_preferred_leader()
    topic.check_values("ab")


def test_an_eligible_replica_leads_but_not_an_outdated_one_or_one_with_a_replaced_disk(cluster):
    """An eligible leader replica leads, but neither an outdated replica nor a replica with a replaced disk."""
    topic = Topic(cluster, "eligible", [1, 2, 3])
    topic.write("a")

    cluster[3].stop()
    topic.write("b")

    cluster[2].stop()
    topic.wait_for(leader=1, isr={1}, elr={2})

    cluster[1].stop()
    cluster.start(3)
    topic.wait_for(leader=NO_LEADER, isr=set(), elr={1, 2})

    cluster[1].replace_disk()
    cluster.start(1)
    topic.wait_for(leader=NO_LEADER, isr=set(), elr={2})

    cluster.start(2)
    topic.wait_for(leader=2, isr={1, 2, 3}, elr=set())
    topic.check_values("ab")


def test_an_outdated_replica_leads_only_after_an_unclean_election(cluster):
    """An outdated replica leads only with unclean.leader.election.enable or after an unclean ElectLeaders."""
    topics = clean, by_request, by_setting = [
        Topic(cluster, name, [1, 2], {"min.insync.replicas": 1, **configs})
        for name, configs in [
            ("clean", {}),
            ("unclean-by-request", {}),
            ("unclean-by-setting", {"unclean.leader.election.enable": "true"}),
        ]
    ]

    for value, node_id in [("a", 2), ("b", 1)]:
        for topic in topics:
            topic.write(value)
        cluster[node_id].stop()

    expect(by_request.elect(UNCLEAN), "ELIGIBLE_LEADERS_NOT_AVAILABLE")
    cluster.start(2)
    by_setting.write("c")
    by_request.wait_for(leader=NO_LEADER)
    expect(by_request.elect(UNCLEAN))

    by_request.write("c")
    clean.wait_for(leader=NO_LEADER)

    for topic in (by_setting, by_request):
        topic.restore_preferred_leader()
        topic.check_values("ac")

    clean.check_values("ab")


def test_a_stopped_broker_stays_registered_until_unregister_broker_and_can_register_again(cluster):
    cluster[3].stop()
    cluster.until(lambda: registrations(cluster[1]) == {1: False, 2: False, 3: True}, "broker 3 is fenced")

    expect(cluster[2].ask("UnregisterBroker", 0, {"broker_id": 3}))
    cluster.until(lambda: registrations(cluster[1]) == {1: False, 2: False}, "broker 3 is not registered")
    wide = {"name": "wide", "num_partitions": 1, "replication_factor": 3}
    (result,) = cluster[1].ask("CreateTopics", 7, {"topics": [wide]})["topics"]
    expect(result, "INVALID_REPLICATION_FACTOR")

    cluster.start(3)
    cluster.create_topic("wide", partitions=1, replicas=3)


def test_brokers_replicate_while_the_controller_is_down_and_it_elects_leaders_after_its_restart(cluster):
    topic = Topic(cluster, "uncontrolled", [1, 2, 3])
    topic.write("a")

    cluster[4].kill()
    topic.write("b")
    topic.check_values("ab")

    cluster[1].kill()
    cluster.start(4)
    topic.write("c")
    topic.check_values("abc")
