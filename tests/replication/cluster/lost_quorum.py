"""Controllers lose their metadata logs, or form two quorums. Each scenario follows the advice that the program prints."""

import itertools
import json
import shutil

import pytest

from tests.harness.bad_disks import flip_middle_byte
from tests.harness.clusters import BROKER, COMBINED, CONTROLLER
from tests.harness.replica_logs import directory_of
from tests.harness.topics import Topic
from tests.harness.voters import (
    controller_address,
    expect_exit,
    format_dynamic,
    run_replacement,
    wait_for_line,
    wait_for_voters,
    yeoul,
)
from tests.replication.cluster.layouts import YEOUL, Layout, runs_on
from tests.replication.cluster.voters import PROPERTIES

STATIC = Layout("lost quorum, static", [COMBINED] * 3, kinds=YEOUL, is_nightly=True)
DYNAMIC = STATIC.at_night("lost quorum, dynamic", properties=PROPERTIES, configure=format_dynamic)
FILES = STATIC.at_night("lost quorum, files", configure=format_dynamic)
OUTDATED = STATIC.at_night("lost quorum, outdated")
ONLY_BROKERS = STATIC.at_night("lost quorum, only brokers", roles=[CONTROLLER, BROKER, BROKER])
FORMATTED = STATIC.at_night("lost quorum, formatted", roles=[CONTROLLER, BROKER])
SPLIT = STATIC.at_night("lost quorum, split", roles=[COMBINED])


def recover_quorum(node, *flags):
    return yeoul("storage", "recover-quorum", "--config", node.write_properties(), *flags)


def position(node):
    (row,) = json.loads(recover_quorum(node, "--output", "json")[1])
    return row["lastEpoch"], row["endOffset"]


def start_without_waiting(*nodes):
    for node in nodes:
        node.format()
        node.spawn()


def check_waits_for_third(cluster, erase):
    old = Topic(cluster, "old", [1, 2, 3])
    cluster[3].stop()
    new = Topic(cluster, "new", [1, 2])
    for topic in (old, new):
        topic.write(*"ab")
    cluster[1].kill()
    erase(cluster[2])
    start_without_waiting(cluster[2], cluster[3])
    wait_for_line(cluster[2], "recover-quorum")
    for node in (cluster[2], cluster[3]):
        assert not node.quorum(), "the voters have elected a leader without the third"
    cluster.start(1).wait_until_in_sync()
    for topic in (old, new):
        topic.check_values("ab")


@runs_on(STATIC, DYNAMIC)
def test_a_voter_that_was_formatted_again_and_an_outdated_voter_wait_for_the_third(cluster):
    """A voter that was formatted again and an outdated voter wait for the third, and no record is lost."""

    def lose_disk(node):
        node.kill()
        node.replace_disk()

    check_waits_for_third(cluster, lose_disk)


@runs_on(STATIC, DYNAMIC)
@pytest.mark.usefixtures("ends_cluster")
def test_recover_quorum_rebuilds_the_quorum_from_one_of_three_nodes(cluster):
    """recover-quorum rebuilds the quorum from one of three nodes, and the others return with --replace."""
    topic, survivor = Topic(cluster, "survivor", [2, 1, 3]), cluster[2]
    topic.write(*"ab")
    expect_exit(recover_quorum(survivor), 1, "lock")

    cluster.kill()
    for node in (cluster[1], cluster[3]):
        node.replace_disk()
    before = position(survivor)
    expect_exit(recover_quorum(survivor), 0, "The quorum is unchanged")
    assert position(survivor) == before, "the preview has changed the metadata log"
    expect_exit(recover_quorum(survivor, "--execute"), 0, "Node 2 is now the only voter")

    cluster.start(2)
    for node in (cluster[1], cluster[3]):
        run_replacement(node)
    wait_for_voters(cluster, 1, 2, 3)

    survivor.kill()
    topic.write("c")
    topic.check_values("abc")


@runs_on(FILES)
def test_a_node_with_a_damaged_metadata_log_names_replace_and_returns_with_it(cluster):
    topic, node = Topic(cluster, "undamaged", [3, 1, 2]), cluster[3]
    topic.write("a")

    node.stop()
    flip_middle_byte(max(directory_of(node, "__cluster_metadata", 0).glob("*.log")))
    expect_exit(yeoul("server", node.write_properties()), 1, "--replace")

    topic.write("b")
    run_replacement(node)
    topic.restore_preferred_leader()
    topic.check_values("ab")


@runs_on(FILES)
def test_a_voter_without_its_metadata_log_and_an_outdated_voter_wait_for_the_third(cluster):
    """A voter that has lost only its metadata log and an outdated voter wait for the third, and no record is lost."""

    def lose_log(node):
        node.stop()  # After a crash, the journal would restore the records.
        shutil.rmtree(directory_of(node, "__cluster_metadata", 0))

    check_waits_for_third(cluster, lose_log)


@runs_on(OUTDATED)
def test_after_a_recovery_from_an_outdated_log_a_node_with_a_newer_log_stops(cluster):
    """After a recovery from an outdated log, a node with a newer log stops, and --replace keeps its partitions."""
    topic, survivor, newer = Topic(cluster, "outlived", [1, 2]), cluster[3], cluster[1]

    survivor.stop()
    cluster.create_topic("forgotten", [[1, 2]])
    topic.write(*"ab")

    cluster.stop()
    assert position(newer) > position(survivor), "the preview does not show the newer log"
    expect_exit(recover_quorum(survivor, "--execute"), 0, "only voter")

    cluster.start(3)
    expect_exit(yeoul("server", newer.write_properties()), 1, "start this node with --replace")
    for node in (newer, cluster[2]):
        run_replacement(node)
    wait_for_voters(cluster, 1, 2, 3)
    topic.write("c")

    topic.check_values("abc")


@runs_on(ONLY_BROKERS)
def test_recover_quorum_uses_the_log_of_a_broker_after_the_loss_of_the_only_controller(cluster):
    topic, controller, broker = Topic(cluster, "orphan", [2, 3]), cluster[1], cluster[2]
    topic.write(*"ab")

    cluster.stop()
    controller.replace_disk()
    expect_exit(recover_quorum(broker, "--execute"), 1, "Add `controller` to its process.roles")
    broker = max(cluster.brokers, key=position)
    broker.roles = "broker,controller"
    cluster.controllers.append(broker)
    for node in cluster.nodes:
        node.extra |= {
            "controller.quorum.voters": "",
            "controller.quorum.bootstrap.servers": controller_address(broker),
        }
    expect_exit(recover_quorum(broker, "--execute"), 0, "only voter")

    cluster.start(2, 3)
    run_replacement(controller)
    wait_for_voters(cluster, 1, broker.id)
    topic.write("c")

    topic.check_values("abc")


@runs_on(FORMATTED)
def test_a_broker_keeps_its_files_when_a_controller_that_was_formatted_again_sends_a_snapshot(cluster):
    """A paused broker keeps the files of its partitions when a controller that was formatted again sends a snapshot."""

    def grows_past(offset):
        yeoul(
            "configs",
            "--bootstrap-controller",
            controller_address(controller),
            "--alter",
            "--broker-defaults",
            "--add-config",
            f"log.roll.ms={next(values)}",
        )
        segments = directory_of(controller, "__cluster_metadata", 0).glob("0*.log")
        return min((int(file.stem) for file in segments), default=0) > offset

    values = itertools.count(10**9)
    controller, broker = cluster.nodes
    Topic(cluster, "forgotten", [2]).write("only copy")

    broker.pause()
    controller.stop()
    _, end_offset = position(controller)
    controller.replace_disk()
    controller.extra |= PROPERTIES | {"metadata.log.segment.ms": 100}
    start_without_waiting(controller)
    cluster.until(lambda: controller.quorum() and grows_past(end_offset), "the new log starts behind the old one", 180)

    broker.resume()
    wait_for_line(broker, "renamed a stray")

    broker.kill()
    strays = broker.data.glob("forgotten-0*-stray/*.log")
    assert any(b"only copy" in file.read_bytes() for file in strays), "the record is gone"


@runs_on(SPLIT)
def test_standalone_beside_other_bootstrap_servers_warns_and_so_does_the_second_quorum(cluster):
    first, second = cluster[1], cluster.add(cluster[1].roles)
    second.extra = {
        "controller.quorum.voters": "",
        "controller.quorum.bootstrap.servers": ",".join(map(controller_address, cluster.controllers)),
    }
    formatted = yeoul(
        "storage",
        "format",
        "-t",
        first.ask("Metadata", 12, {"topics": []})["cluster_id"],
        "-c",
        second.write_properties(),
        "--standalone",
    )
    expect_exit(formatted, 0, "starts a quorum of its own")

    second.spawn()
    wait_for_line(second, f"the controller at {controller_address(first)} follows node 1")

    second.stop()
    for nodes in (cluster.nodes, cluster.brokers, cluster.controllers):
        nodes.remove(second)
