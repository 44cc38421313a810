"""The checks of transactions. librdkafka reads the transactions of each client, and writes transactions for it.

In each check, the topic, the group and the transactional id have the same name.
"""

import re
from contextlib import closing

from tests.compatibility.clients.lab import for_each_client
from tests.harness.checks import Failure, wait_until
from tests.harness.clients import with_confluent
from tests.harness.clients.records import PARTITIONS, Record


class Peer(with_confluent.Client):
    """Its client id keeps its requests out of the report."""

    name = "peer"


def peer_of(scenario):
    return Peer(scenario.client.bootstrap, scenario.client.cluster_id)


def write(producer, topic, text):
    """Begins a transaction with a record in each partition."""
    producer.begin()
    for partition in range(PARTITIONS):
        producer.send(topic, partition, text)


def check_texts(reads, *expected):
    for partition in range(PARTITIONS):
        found = tuple(read.record.value.decode() for read in reads if read.record.partition == partition)
        assert found == expected, f"in partition {partition}"


def check_fenced(action):
    try:
        action()
    except Exception as error:  # each client has its own classes
        assert re.search("fenced|epoch", repr(error), re.IGNORECASE), f"the old producer failed with {error!r}"
    else:
        raise Failure("the old producer is not fenced")


def check_committed(scenario, name, *texts):
    """The coordinator writes the markers after it has answered the producer."""
    wait_until(
        lambda: scenario.observer.transaction_state(name).startswith("Complete"),
        30,
        f"the transaction of {name} is complete",
    )
    check_texts(peer_of(scenario).read_all(name), *texts)


@for_each_client("transactions: commit and abort", needs=["transactional"])
def test_transactions_commit_and_abort(scenario):
    name = scenario.new_topic("outcomes")

    with closing(scenario.client.transactional(name)) as producer:
        write(producer, name, "first")
        check_texts(peer_of(scenario).read_all(name))
        producer.commit()
        write(producer, name, "aborted")
        producer.abort()
        write(producer, name, "last")
        producer.commit()

    check_committed(scenario, name, "first", "last")


@for_each_client("transactions: a new producer fences the old producer", needs=["transactional"])
def test_transactions_a_new_producer_fences_the_old_producer(scenario):
    name = scenario.new_topic("fenced")

    with closing(scenario.client.transactional(name)) as old:
        write(old, name, "old")
        with closing(scenario.client.transactional(name)) as new:
            write(new, name, "new")
            check_fenced(old.commit)
            new.commit()

    check_committed(scenario, name, "new")


@for_each_client("transactions: offsets of a group", needs=["transactional"])
def test_transactions_offsets_of_a_group(scenario):
    """After the abort, the second member must receive the record again."""
    name, source = scenario.new_topic("offsets"), scenario.new_topic("source")
    peer_of(scenario).produce(source, "none", [Record(0, None, None, b"input")])

    for outcome, texts, expected in [("abort", [], -1), ("commit", ["output"], 1)]:
        with closing(scenario.client.transactional(name)) as producer:
            write(producer, name, "output")
            producer.consume(source)
            getattr(producer, outcome)()

        check_committed(scenario, name, *texts)
        assert scenario.observer.committed_offset(name, source) == expected, f"after the {outcome}"


@for_each_client("transactions: read_committed", needs=["read_committed"])
def test_transactions_read_committed(scenario):
    """An aborted transaction surrounds a committed transaction."""
    name, peer = scenario.new_topic("isolated"), peer_of(scenario)
    outer, inner = peer.transactional(name), peer.transactional(f"inner.{name}")
    write(outer, name, "aborted")
    write(inner, name, "first")
    inner.commit()
    outer.abort()
    write(outer, name, "last")
    outer.commit()
    check_committed(scenario, name, "first", "last")

    reads = scenario.client.group_read(name, name, 2 * PARTITIONS)

    check_texts(reads, "first", "last")
