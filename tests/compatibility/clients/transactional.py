"""The checks of transactions. librdkafka reads the transactions of each client, and writes transactions for it.

An adapter's `transactional(transactional_id)` returns a producer. Its methods wait for the broker and raise its errors:

    begin()    send(topic, partition, text)    commit()    abort()    close()
    consume(topic) reads the only record of a topic, and adds its offset to the transaction. The group's name is the transactional id
"""

import re
from contextlib import closing

from tests.compatibility.clients import with_confluent
from tests.compatibility.clients.scenario import PARTITIONS, Check, Record
from tests.harness.checks import Failure, check, wait_until


def write(producer, topic, text):
    """Begins a transaction with a record in each partition."""
    producer.begin()
    for partition in range(PARTITIONS):
        producer.send(topic, partition, text)


def check_texts(reads, *expected):
    for partition in range(PARTITIONS):
        found = tuple(read.record.value.decode() for read in reads if read.record.partition == partition)
        check(found == expected, f"partition {partition} contains {found}, expected {expected}")


def check_fenced(action):
    try:
        action()
    except Exception as error:  # each client has its own classes
        check(re.search("fenced|epoch", repr(error), re.IGNORECASE), f"the old producer failed with {error!r}")
    else:
        raise Failure("the old producer is not fenced")


class Peer(with_confluent.Client):
    """Its client id keeps its requests out of the report."""

    name = "peer"


class Transactions:
    """In each check, the topic, the group and the transactional id have the same name."""

    def __init__(self, client, observer):
        self.client, self.observer = client, observer
        self.peer = Peer(client.bootstrap, client.cluster_id)

    def checks(self):
        return [
            Check("transactions: commit and abort", ("transactional",), self.commit_and_abort),
            Check("transactions: a new producer fences the old producer", ("transactional",), self.fence),
            Check("transactions: offsets of a group", ("transactional",), self.offsets),
            Check("transactions: read_committed", ("read_committed",), self.read_committed),
        ]

    def create(self, prefix):
        name = f"{prefix}.{self.client.name}"
        self.observer.create(name, PARTITIONS, {})
        return name

    def check_committed(self, name, *texts):
        """The coordinator writes the markers after it has answered the producer."""
        wait_until(
            lambda: self.observer.transaction_state(name).startswith("Complete"),
            30,
            f"the transaction of {name} is complete",
        )
        check_texts(self.peer.read_all(name), *texts)

    def commit_and_abort(self):
        name = self.create("outcomes")
        with closing(self.client.transactional(name)) as producer:
            write(producer, name, "first")
            check_texts(self.peer.read_all(name))
            producer.commit()
            write(producer, name, "aborted")
            producer.abort()
            write(producer, name, "last")
            producer.commit()
        self.check_committed(name, "first", "last")

    def fence(self):
        name = self.create("fenced")
        with closing(self.client.transactional(name)) as old:
            write(old, name, "old")
            with closing(self.client.transactional(name)) as new:
                write(new, name, "new")
                check_fenced(old.commit)
                new.commit()
        self.check_committed(name, "new")

    def offsets(self):
        """After the abort, the second member must receive the record again."""
        name, source = self.create("offsets"), self.create("source")
        self.peer.produce(source, "none", [Record(0, None, None, b"input")])
        for outcome, texts, expected in [("abort", [], -1), ("commit", ["output"], 1)]:
            with closing(self.client.transactional(name)) as producer:
                write(producer, name, "output")
                producer.consume(source)
                getattr(producer, outcome)()
            self.check_committed(name, *texts)
            found = self.observer.committed_offset(name, source)
            check(found == expected, f"the offset after the {outcome} is {found}, expected {expected}")

    def read_committed(self):
        """An aborted transaction surrounds a committed transaction."""
        name = self.create("isolated")
        outer, inner = self.peer.transactional(name), self.peer.transactional(f"inner.{name}")
        write(outer, name, "aborted")
        write(inner, name, "first")
        inner.commit()
        outer.abort()
        write(outer, name, "last")
        outer.commit()
        self.check_committed(name, "first", "last")
        check_texts(self.client.group_read(name, name, 2 * PARTITIONS), "first", "last")
