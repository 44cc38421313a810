"""Controllers lose their metadata logs, or form two quorums. Each scenario follows the advice that the program prints."""

import itertools
import json
import shutil

from tests.harness.bad_disks import flip_middle_byte
from tests.harness.checks import check
from tests.harness.replica_logs import directory_of
from tests.replication.cluster.topics import Topic
from tests.replication.cluster.voters import (
    PROPERTIES,
    controller_address,
    expect_exit,
    run_replacement,
    wait_for_line,
    wait_for_voters,
    yeoul,
)


def recover_quorum(node, *flags):
    return yeoul("storage", "recover-quorum", "--config", node.write_properties(), *flags)


def position(node):
    (row,) = json.loads(recover_quorum(node, "--output", "json")[1])
    return row["lastEpoch"], row["endOffset"]


def start_without_waiting(*nodes):
    for node in nodes:
        node.format()
        node.spawn()


def empty_voter(cluster):
    """a voter that was formatted again and an outdated voter wait for the third, and no record is lost"""

    def lose_disk(node):
        node.kill()
        node.replace_disk()

    check_waits_for_third(cluster, lose_disk)


def deleted_log(cluster):
    """a voter that has lost only its metadata log and an outdated voter wait for the third, and no record is lost"""

    def lose_log(node):
        node.stop()  # After a crash, the journal would restore the records.
        shutil.rmtree(directory_of(node, "__cluster_metadata", 0))

    check_waits_for_third(cluster, lose_log)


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
    check(not cluster[2].quorum() and not cluster[3].quorum(), "the voters have elected a leader without the third")
    cluster.start(1).wait_until_in_sync()
    for topic in (old, new):
        topic.check_values("ab")


def damaged_log(cluster):
    """a node with a damaged metadata log names --replace, and returns with it"""
    topic, node = Topic(cluster, "undamaged", [3, 1, 2]), cluster[3]
    topic.write("a")
    node.stop()
    flip_middle_byte(max(directory_of(node, "__cluster_metadata", 0).glob("*.log")))
    expect_exit(yeoul("server", node.write_properties()), 1, "--replace")
    topic.write("b")
    run_replacement(node)
    topic.restore_preferred_leader()
    topic.check_values("ab")


def lost_majority(cluster):
    """recover-quorum rebuilds the quorum from one of three nodes, and the others return with --replace"""
    topic, survivor = Topic(cluster, "survivor", [2, 1, 3]), cluster[2]
    topic.write(*"ab")
    expect_exit(recover_quorum(survivor), 1, "lock")
    cluster.kill()
    for node in (cluster[1], cluster[3]):
        node.replace_disk()
    before = position(survivor)
    expect_exit(recover_quorum(survivor), 0, "The quorum is unchanged")
    check(position(survivor) == before, "the preview has changed the metadata log")
    expect_exit(recover_quorum(survivor, "--execute"), 0, "Node 2 is now the only voter")
    cluster.start(2)
    for node in (cluster[1], cluster[3]):
        run_replacement(node)
    wait_for_voters(cluster, 1, 2, 3)
    survivor.kill()
    topic.write("c")
    topic.check_values("abc")


def outdated_survivor(cluster):
    """after a recovery from an outdated log, a node with a newer log stops, and --replace keeps its partitions"""
    topic, survivor, newer = Topic(cluster, "outlived", [1, 2]), cluster[3], cluster[1]
    survivor.stop()
    cluster.create_topic("forgotten", [[1, 2]])
    topic.write(*"ab")
    cluster.stop()
    check(position(newer) > position(survivor), "the preview does not show the newer log")
    expect_exit(recover_quorum(survivor, "--execute"), 0, "only voter")
    cluster.start(3)
    expect_exit(yeoul("server", newer.write_properties()), 1, "start this node with --replace")
    for node in (newer, cluster[2]):
        run_replacement(node)
    wait_for_voters(cluster, 1, 2, 3)
    topic.write("c")
    topic.check_values("abc")


def broker_survives(cluster):
    """recover-quorum uses the log of a broker after the loss of the only controller"""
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


def foreign_snapshot(cluster):
    """a paused broker keeps the files of its partitions when a controller that was formatted again sends a snapshot"""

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
        return (
            min(
                (int(file.stem) for file in directory_of(controller, "__cluster_metadata", 0).glob("0*.log")), default=0
            )
            > offset
        )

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
    check(
        any(b"only copy" in file.read_bytes() for file in broker.data.glob("forgotten-0*-stray/*.log")),
        "the record is gone",
    )


def second_quorum(cluster):
    """--standalone beside other bootstrap servers warns, and so does the second quorum"""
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
