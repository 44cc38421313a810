"""Apache Kafka cannot erase records, but it can take over a directory after an erasure."""

from contextlib import closing

import pytest

from tests.harness.clusters import BROKER, COMBINED
from tests.harness.erasures import CODECS
from tests.harness.layouts import on
from tests.harness.topics import expect
from tests.harness.transactions import RawProducer, check_committed
from tests.harness.voters import expect_exit, yeoul
from tests.storage.erasure.command import check_refused, position
from tests.storage.erasure.layouts import SINGLE, Layout
from tests.storage.erasure.leaks import FEATURE, SMALL_SEGMENTS, Leak, feature_level

pytestmark = pytest.mark.nightly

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


@on(Layout("way back", SINGLE))
def test_after_the_feature_is_lowered_apache_kafka_serves_the_same_records(cluster):
    """After the feature is lowered, Apache Kafka serves the same records, also after its own recovery."""
    topic = Leak(cluster, "back", configs=SMALL_SEGMENTS)
    atomic = Leak(cluster, "atomic")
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
    assert topic.copies() == []


@on(Layout("rolling", [COMBINED] * 3))
def test_apache_kafka_replaces_one_node_after_the_other(cluster):
    """Apache Kafka replaces one node after the other, also a node that was down while the feature was lowered."""

    def is_blocked():
        return FEATURE in str(yeoul("migrate", "check", "--bootstrap-server", cluster[1].bootstrap, "--to", KAFKA))

    topic = Leak(cluster, "rolling").add(".x.")
    topic.erase().check_erased()
    assert is_blocked()

    cluster[3].stop()
    expect_exit(lower_feature(cluster[1]), 0, FEATURE)
    cluster.start().wait_until_in_sync()
    register_table(cluster[1], topic)
    assert not is_blocked()

    for node_id in (3, 2, 1):
        cluster.replace(node_id, KAFKA)
        cluster.wait_until_in_sync()
    topic.add(".").check_records()


@on(Layout("mixed", SINGLE))
def test_a_registered_apache_kafka_node_prevents_an_erasure_also_while_it_is_down(cluster):
    """A registered Apache Kafka node prevents an erasure, also while it is down, and a pending erasure prevents the
    way back.
    """
    topic, guest = Leak(cluster, "mixed").add(".x."), cluster.add(kind=KAFKA)

    for change in (cluster.start, guest.stop):
        change()
        check_refused(cluster[1], "apache kafka", *position(topic.name, 1))
    assert topic.read() == topic.expected
    assert feature_level(cluster[1]) == 0

    cluster.replace(guest.id, "yeoul")
    guest.stop()
    topic.erase().check_pending(guest.id)
    expect_exit(lower_feature(cluster[1]), 1, "pending")

    cluster.start()
    topic.check_erased()


@on(Layout("foreign controller", [BROKER, COMBINED]))
def test_a_skip_can_save_its_records_while_apache_kafka_is_the_controller(cluster):
    source, target = Leak(cluster, "source"), Leak(cluster, "target")
    cluster.replace(2, KAFKA)
    cluster.wait_until_in_sync()

    register_copy(cluster[1], source, target)
