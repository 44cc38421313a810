"""Dead letters (KIP-1191) and the pruning of share state, with raw requests. Apache Kafka writes the same letters."""

import pytest

from tests.harness.broker import default_kind
from tests.harness.clusters import Cluster
from tests.harness.commands import yeoul
from tests.harness.dead_letters import ACCEPT, ENABLED, EXCEEDED, PROPERTIES, REJECT, RELEASE, Source, configure_group


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("dead-letters"), properties=PROPERTIES) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster):
    """Starts the nodes that a failed test has left down."""
    return shared_cluster.start()


def test_letters_name_their_record_and_its_cause_in_a_topic_that_the_broker_creates(cluster):
    source = Source(cluster, "causes", "dlq.created")
    source.produce([b"a", b"b", b"c", b"d"])

    source.settle({0: ACCEPT, 1: REJECT, 2: RELEASE, 3: REJECT})
    source.settle({2: RELEASE})

    source.expect([source.letter(1), source.letter(2, 2, EXCEEDED), source.letter(3)], 4)


def test_letters_contain_the_records_that_fit(cluster):
    """The letters need several batches, and partition 2 of the source maps to partition 0 on another broker."""
    cluster.create_topic("dlq.copies", [[2, 3], [1, 2]], {**ENABLED, "max.message.bytes": 2_000})
    source = Source(cluster, "copies", "dlq.copies", [[1]] * 3, copy_record_enable="true")
    values = [b"1" * 900, b"2" * 900, None, b"4" * 3_000, b"5" * 900]
    source.produce(values)
    source.produce([b"zipped"], is_compressed=True)

    source.settle(dict.fromkeys(range(6), REJECT))

    letters = [source.letter(offset, key=b"k%d" % offset, value=value) for offset, value in enumerate(values)]
    letters[3] = source.letter(3)
    source.expect([*letters, source.letter(5, key=b"k0", value=b"zipped")], 6)


def give_up_letters(source):
    """Unlike Apache Kafka, Yeoul keeps the record and reports that, until the group has no dead letter topic."""
    node = source.leader()

    def is_reported():
        status = yeoul("status", "--bootstrap-server", node.bootstrap, code=None)
        return f"partition 0 of {source.name}" in status.stdout

    source.cluster.until(is_reported, "yeoul status reports the failing letters")
    assert source.finished_count() == 0, "the group has finished a record without its letter"
    configure_group(node, source.name, {"errors.deadletterqueue.topic.name": ""})


@pytest.mark.parametrize(
    ("name", "letters", "configs"),
    [("disabled", "dlq.disabled", {}), ("prefix", "letters", ENABLED)],
    ids=["setting", "prefix"],
)
def test_a_topic_without_the_setting_or_the_prefix_receives_no_letters(cluster, name, letters, configs):
    cluster.create_topic(letters, [[1]], configs)
    source = Source(cluster, name, letters)
    source.produce([b"a"])

    source.settle({0: REJECT})
    if default_kind() == "yeoul":
        give_up_letters(source)

    source.expect([], 1)


@pytest.mark.yeoul_only
def test_a_topic_that_validates_schemas_also_validates_letters(cluster):
    """One broker leads both partitions. A null value needs no schema."""
    cluster.create_topic("dlq.validated", [[1]], {**ENABLED, "yeoul.value.schema.validation": "true"})

    source = Source(cluster, "validated", "dlq.validated", copy_record_enable="true")
    source.produce([b"no schema"])
    source.settle({0: REJECT})
    give_up_letters(source)
    source.expect([], 1)

    source = Source(cluster, "valid", "dlq.validated")
    source.produce([b"not copied"])
    source.settle({0: REJECT})
    source.expect([source.letter(0)], 1)


# Apache Kafka gives up at once if the dead letter topic has no leader.
@pytest.mark.yeoul_only
def test_the_next_leader_writes_the_outstanding_letters(cluster):
    """KAFKA-20672. The dead letter topic is offline until the source has another leader."""
    cluster.create_topic("dlq.moved", [[3]], ENABLED)
    source = Source(cluster, "moved", "dlq.moved", [[1, 2]])
    source.produce([b"a", b"b"])

    cluster[3].stop()
    source.settle({0: REJECT, 1: ACCEPT})
    cluster.reassign("moved", {0: [2]})
    cluster.partition("moved", leader=2)
    cluster.start(3)
    cluster.partition("dlq.moved", leader=3)

    source.expect([source.letter(0)], 2)


def test_the_pruned_share_state_survives_kill_9(cluster):
    """A restart of all brokers must find each state in the rest of the log."""

    def offset(timestamp):
        wanted = {"name": "__share_group_state", "partitions": [{"timestamp": timestamp}]}
        leader = cluster[cluster.partition("__share_group_state").leader]
        response = leader.ask("ListOffsets", 7, {"replica_id": -1, "topics": [wanted]})
        return response["topics"][0]["partitions"][0]["offset"]

    # The first group creates the topic of the share state.
    Source(cluster, "older", "")
    end_offset = offset(-1)
    source = Source(cluster, "pruned", "")
    source.produce([b"a", b"b", b"c"])
    source.settle({0: ACCEPT, 1: RELEASE, 2: ACCEPT})
    cluster.until(lambda: offset(-2) > end_offset, "the log starts behind the new group's first record")

    cluster.kill()
    cluster.start()
    source.session_epochs.clear()

    source.settle({1: ACCEPT})
    source.await_finished(3)
