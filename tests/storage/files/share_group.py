"""Share groups continue while Yeoul and Apache Kafka take turns on a log directory."""

import pytest

from tests.harness.broker import default_kind
from tests.harness.clusters import COMBINED, Cluster
from tests.harness.dead_letters import ACCEPT, EXCEEDED, PROPERTIES, REJECT, RELEASE, Source


def begin(cluster, name):
    """Leaves a group with a member, and with a released record between finished records."""
    source = Source(cluster, name, f"dlq.{name}")
    source.produce([b"a", b"b", b"c", b"d"])
    source.settle({0: ACCEPT, 1: RELEASE, 2: ACCEPT, 3: ACCEPT})
    return source


def finish(source):
    """The letter shows that the delivery count has survived."""
    source.session_epochs.clear()
    source.cluster.until(source.is_assigned, "the member keeps its epoch and its partition")
    source.cluster.until(lambda: source.finished_count() == 3, "three records are finished")
    source.settle({1: RELEASE})
    source.expect([source.letter(1, 2, EXCEEDED)], 4)
    source.produce([b"e"])
    source.settle({4: REJECT})
    source.await_finished(5)


@pytest.mark.nightly
def test_each_broker_continues_the_share_group_of_the_other(tmp_path):
    with Cluster(str(tmp_path), (COMBINED,), properties=PROPERTIES) as cluster:
        for number, kind in enumerate(["apache-kafka", default_kind()]):
            source = begin(cluster, f"turn{number}")

            cluster.stop()
            cluster[1].kind = kind
            cluster.start()

            finish(source)
