"""Three groups copy records from topic to topic in transactions, while members and brokers fail. Each record must arrive once, in order."""

import contextlib
import itertools
import random
import signal
from collections import Counter
from functools import partial

import pytest
from confluent_kafka import Producer

from tests.harness.checks import Failure
from tests.harness.clusters import Cluster
from tests.harness.faults.transactional import PROPERTIES, transactor
from tests.harness.faults.workload import PROGRESS_SECONDS_MAX
from tests.harness.isolation import check_none_hangs, open_transactions, read_committed
from tests.harness.scale import NIGHTLY
from tests.replication.faults.injection import SEED

RECORDS, ROUNDS = (500_000, 6) if NIGHTLY else (25_000, 1)
KEYS, PARTITIONS = 1_000, 6
# Each JVM needs seconds of CPU time to start.
JOINING_CLIENTS = ["java", "confluent"] if NIGHTLY else ["confluent"]
TOPICS = [f"chain-{stage}" for stage in range(4)]
STAGES = range(len(TOPICS) - 1)


class Chain:
    """Record N has the key N % KEYS and the value N. Each fault takes a stage and a member of its group."""

    def __init__(self, cluster, seed):
        self.cluster, self.dice = cluster, random.Random(seed)
        # For each stage, the transactional id of each running member.
        self.members = [{} for _ in STAGES]
        self.started = []

    def start(self):
        self.cluster.start()
        for topic in TOPICS:
            self.cluster.create_topic(topic, partitions=PARTITIONS)
        for stage, client in itertools.product(STAGES, ["java", "confluent"]):
            self.join(stage, client)

    def join(self, stage, client=None, transactional_id=None):
        client = client or self.dice.choice(JOINING_CLIENTS)
        name = f"member-{len(self.started)}-{client}"
        self.started.append(
            transactor(self.cluster, client, name, "relay", *TOPICS[stage : stage + 2], transactional_id or name)
        )
        self.members[stage][self.started[-1]] = transactional_id or name

    def leave(self, stage, member):
        member.end()
        del self.members[stage][member]
        self.join(stage)

    def die(self, stage, member):
        """Only the timeout ends the member's transaction."""
        member.kill()
        del self.members[stage][member]
        self.join(stage)

    def restart(self, stage, member):
        member.kill()
        self.join(stage, transactional_id=self.members[stage].pop(member))

    def pause(self, stage, member):
        """The member continues its transaction after the group has removed it."""
        before = self.cluster.until(lambda: self.member_ids(stage), "the group has members")
        member.process.send_signal(signal.SIGSTOP)
        self.cluster.until(lambda: before - (self.member_ids(stage) or before), "the group removes the paused member")
        member.process.send_signal(signal.SIGCONT)

    def member_ids(self, stage):
        groups = [
            node.ask("DescribeGroups", 5, {"groups": [TOPICS[stage]]})["groups"][0] for node in self.cluster.nodes
        ]
        return {member["member_id"] for group in groups for member in group["members"]}

    def kill_broker(self, *_):
        self.dice.choice(self.cluster.nodes).kill()
        self.cluster.start().wait_until_in_sync()

    def run(self):
        """Writes a part of the records before each fault, so that the fault meets a busy member."""
        faults = [self.leave, self.die, self.restart, self.pause, self.kill_broker] * ROUNDS
        self.dice.shuffle(faults)
        producer = Producer(
            {
                "bootstrap.servers": self.cluster.bootstrap,
                "enable.idempotence": True,
                "partitioner": "murmur2",
                "queue.buffering.max.messages": RECORDS,
            }
        )
        for index, (fault, stage) in enumerate(zip(faults, itertools.cycle(STAGES), strict=False)):
            self.busy_members(stage)
            for number in range(RECORDS * index // len(faults), RECORDS * (index + 1) // len(faults)):
                producer.produce(TOPICS[0], str(number), str(number % KEYS))
            busy = self.cluster.until(
                partial(self.busy_members, stage), f"a member of {TOPICS[stage]} commits", PROGRESS_SECONDS_MAX
            )
            fault(stage, self.dice.choice(busy))
        assert producer.flush(PROGRESS_SECONDS_MAX) == 0, "the producer did not send all records"
        return f"{len(faults)} faults, {len(self.started)} members"

    def busy_members(self, stage):
        """The members that have committed since the last call."""
        for member in itertools.chain(*self.members):
            member.check_running()
        return [member for member in self.members[stage] if member.new_lines()]

    def finish(self):
        """A group stops when it has committed the last record of its source. A late duplicate then cannot escape the check."""
        for stage in STAGES:
            ends = self.check_topic(TOPICS[stage])
            self.wait_for_commits(TOPICS[stage], ends)
            for member in self.members[stage]:
                member.kill()
            check_none_hangs(self.cluster, TOPICS[stage + 1])
        check_none_hangs(self.cluster)
        self.check_topic(TOPICS[-1])
        return f"{RECORDS:,} records"

    def wait_for_commits(self, topic, ends):
        """The time limit applies to each step of progress."""
        lag = sum(ends.values())
        while lag := min(lag, self.lag(topic, ends)):
            self.cluster.until(
                lambda lag=lag: self.lag(topic, ends) < lag,
                f"the group {topic} reduces its lag of {lag}",
                PROGRESS_SECONDS_MAX,
            )

    def lag(self, topic, ends):
        fields = {"group_id": topic, "topics": [{"name": topic, "partition_indexes": list(ends)}]}
        rows = [
            row
            for node in self.cluster.nodes
            for found in node.ask("OffsetFetch", 7, fields)["topics"]
            for row in found["partitions"]
        ]
        offsets = Counter(
            {row["partition_index"]: row["committed_offset"] for row in rows if row["committed_offset"] > 0}
        )
        return (Counter(ends) - offsets).total()

    def check_topic(self, topic):
        """Returns the offset after the last record of each partition."""
        expected, ends = list(range(KEYS)), {}
        for message in read_committed(self.cluster.bootstrap, topic, PARTITIONS):
            key, number = int(message.key()), int(message.value())
            if number != expected[key]:
                raise Failure(
                    f"{topic}-{message.partition()} has record {number} at offset {message.offset()}, expected {expected[key]}"
                )
            expected[key] += KEYS
            ends[message.partition()] = message.offset() + 1
        assert min(expected) >= RECORDS, f"{topic} lacks record {min(expected)}"
        return ends

    def print_state(self):
        """Prints the transactions, members and offsets that can block a group."""
        for node in self.cluster.running_brokers():
            print(*open_transactions(node, ()), node.probe("DescribeGroups", 5, {"groups": TOPICS[:-1]}), sep="\n")
            for group in TOPICS[:-1]:
                print(node.probe("OffsetFetch", 7, {"group_id": group, "topics": None, "require_stable": True}))

    def kill(self):
        for member in self.started:
            member.kill()


@pytest.fixture
def chain(tmp_path, has_failed):
    chain = Chain(Cluster(tmp_path, properties=PROPERTIES), SEED)
    with contextlib.ExitStack() as at_end:
        at_end.callback(chain.cluster.kill)
        at_end.callback(chain.kill)
        chain.start()
        yield chain
        if has_failed():
            chain.print_state()


def test_each_topic_has_each_record_once_in_the_order_of_its_key(chain):
    """Members join, leave, pause and die."""
    print(f"SEED={SEED}")

    print(chain.run())

    print(chain.finish())
