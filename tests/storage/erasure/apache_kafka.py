"""Apache Kafka cannot erase records, but it can take over a directory after an erasure."""

from contextlib import closing

from tests.harness.checks import same
from tests.harness.erasures import CODECS
from tests.replication.cluster.topics import expect
from tests.replication.cluster.transactions import RawProducer, check_committed
from tests.replication.cluster.voters import expect_exit, yeoul
from tests.storage.erasure.command import check_refused, position
from tests.storage.erasure.leaks import FEATURE, SMALL_SEGMENTS, Leak, feature_level

KAFKA = "apache-kafka"


def lower_feature(node):
    return yeoul("features", "--bootstrap-server", node.bootstrap, "disable", "--feature", FEATURE)


def register_table(node, topic):
    """Does what the lake does. Apache Kafka must ignore the record: in a snapshot if the feature is lowered later, and otherwise in the log."""
    with closing(node.connect()) as connection:
        connection.send(
            "ConfirmErasure", 0, {"node_id": -1, "new_table": topic.name, "location": "/lake"}, client_id="yeoul-report"
        )
        expect(connection.receive())


def register_copy(node, source, target):
    """Does what `--skip --save-to` does. Apache Kafka must ignore this record too."""
    with closing(node.connect()) as connection:
        connection.send(
            "ConfirmErasure",
            0,
            {"node_id": -1, "copy_source": source.name, "copy_target": target.name},
            client_id="yeoul-report",
        )
        expect(connection.receive())


def way_back(cluster):
    """after the feature is lowered, Apache Kafka serves the same records, also after its own recovery"""
    topic, atomic = Leak(cluster, "back", configs=SMALL_SEGMENTS), Leak(cluster, "atomic")
    for codec in CODECS:
        topic.add("x", "x..", ".x.", "..x", "xx", codec=codec)
    producer = RawProducer(atomic)
    expect(producer.produce(atomic.secret.decode()))
    expect(producer.produce("aborted", 1))
    producer.end(committed=False)
    atomic.write("plain")
    atomic.erase(offsets=[0]).check_complete()
    topic.erase().check_erased()
    register_table(cluster[1], topic)
    register_copy(cluster[1], topic, atomic)
    expect_exit(lower_feature(cluster[1]), 0, FEATURE)
    register_table(cluster[1], atomic)
    register_copy(cluster[1], atomic, topic)
    for kind in (KAFKA, KAFKA, "yeoul"):
        cluster.replace(1, kind)
        topic.check_records()
        check_committed(atomic, "plain")
        topic.add(".")
        cluster.kill()
        # Without its indexes, a broker reads each batch of a segment.
        for path in (cluster[1].data / f"{topic.name}-0").glob("*index"):
            path.unlink()
    same(topic.copies(), [])


def rolling_way_back(cluster):
    """Apache Kafka replaces one node after the other, also a node that was down while the feature was lowered"""

    def is_blocked():
        return FEATURE in str(yeoul("migrate", "check", "--bootstrap-server", cluster[1].bootstrap, "--to", KAFKA))

    topic = Leak(cluster, "rolling").add(".x.")
    topic.erase().check_erased()
    same(is_blocked(), True)
    cluster[3].stop()
    expect_exit(lower_feature(cluster[1]), 0, FEATURE)
    cluster.start().wait_until_in_sync()
    register_table(cluster[1], topic)
    same(is_blocked(), False)
    for node_id in (3, 2, 1):
        cluster.replace(node_id, KAFKA)
        cluster.wait_until_in_sync()
    topic.add(".").check_records()


def registered_node(cluster):
    """a registered Apache Kafka node prevents an erasure, also while it is down, and a pending erasure prevents the way back"""
    topic, guest = Leak(cluster, "mixed").add(".x."), cluster.add(kind=KAFKA)
    for change in (cluster.start, guest.stop):
        change()
        check_refused(cluster[1], "apache kafka", *position(topic.name, 1))
    same((topic.read(), feature_level(cluster[1])), (topic.expected, 0))
    cluster.replace(guest.id, "yeoul")
    guest.stop()
    topic.erase().check_pending(guest.id)
    expect_exit(lower_feature(cluster[1]), 1, "pending")
    cluster.start()
    topic.check_erased()


def foreign_controller(cluster):
    """a skip can save its records while Apache Kafka is the controller"""
    source, target = Leak(cluster, "source"), Leak(cluster, "target")
    cluster.replace(2, KAFKA)
    cluster.wait_until_in_sync()
    register_copy(cluster[1], source, target)
