"""`consumer-groups --skip`, and the start of groups in new and empty partitions."""

import json
import re
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

from tests.harness.bad_disks import frozen, on_own_disks
from tests.harness.broker import Broker, java, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.clients.builds import built
from tests.harness.clients.go_client import FOLDER as GO_FOLDER
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.commands import yeoul
from tests.harness.logs import spawn_logged

SECONDS_MAX = 60
PROPERTIES = {
    "group.consumer.heartbeat.interval.ms": "500",
    "group.consumer.min.heartbeat.interval.ms": "500",
    "transaction.state.log.num.partitions": "1",
}
CLASSIC = {"heartbeat.interval.ms": 200}
PROTOCOLS = {
    "eager": CLASSIC,
    "cooperative": {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
}
BAD = b"bad"


class Member:
    """Commits each record. It retries a bad record for ever, or hangs in it until `close`."""

    def __init__(self, settings, topics, hangs):
        self.values, self.partitions, self.has_failed, self.stopping = [], [], False, threading.Event()
        self.consumer, self.hangs = Consumer(settings), hangs
        self.consumer.subscribe(topics)
        self.thread = threading.Thread(target=self.consume, daemon=True)
        self.thread.start()

    def consume(self):
        with closing(self.consumer):
            while not self.stopping.is_set():
                record = self.consumer.poll(0.05)
                self.partitions = self.consumer.assignment()
                # A rebalance can have taken the partition.
                with suppress(KafkaException):
                    if record is not None and not record.error():
                        self.process(record)

    def process(self, record):
        if record.value() != BAD:
            self.values.append(record.value())
            self.consumer.commit(record, asynchronous=False)
            return
        self.has_failed = True
        self.stopping.wait(None if self.hangs else 0.1)
        self.consumer.seek(TopicPartition(record.topic(), record.partition(), record.offset()))

    def close(self):
        self.stopping.set()
        self.thread.join(SECONDS_MAX)


class Case(ExitStack):
    """A group, and a topic with the same name. The members end with it."""

    def __init__(self, broker, name, partitions=1):
        super().__init__()
        self.broker, self.name, self.saved = broker, name, f"{name}.skipped"
        self.servers = {"bootstrap.servers": broker.bootstrap, "log_level": 2}
        self.settings = {**self.servers, "group.id": name, "enable.auto.commit": False, "fetch.wait.max.ms": 100}
        self.admin, self.producer = AdminClient(self.servers), Producer(self.servers)
        self.outsider = self.enter_context(closing(Consumer({**self.settings, "enable.partition.eof": True})))
        self.create(name, partitions)

    def create(self, topic, partitions=1, config=None):
        self.admin.create_topics([NewTopic(topic, partitions, config=config or {})])[topic].result(SECONDS_MAX)

    def write(self, *values, partition=0, **fields):
        for value in values:
            self.producer.produce(self.name, value, partition=partition, **fields)
        assert self.producer.flush(SECONDS_MAX) == 0

    def member(self, settings, topics=None, hangs=False):
        member = Member({**self.settings, "auto.offset.reset": "earliest", **settings}, topics or [self.name], hangs)
        return self.enter_context(closing(member))

    def commit(self, offset):
        self.outsider.commit(offsets=[TopicPartition(self.name, 0, offset)], asynchronous=False)

    def committed(self):
        return self.outsider.committed([TopicPartition(self.name, 0)], SECONDS_MAX)[0].offset

    def command(self, words):
        return [
            yeoul_binary(),
            "consumer-groups",
            "--bootstrap-server",
            self.broker.bootstrap,
            "--group",
            self.name,
            *words.split(),
        ]

    def run(self, words):
        return subprocess.run(self.command(words), capture_output=True, text=True, timeout=SECONDS_MAX)

    def json(self, words):
        done = self.run(f"{words} --output json")
        assert done.returncode == 0, f"{words} failed: {done.stderr}"
        return json.loads(done.stdout)

    def skip(self, words):
        """Returns the new offset and the number of records of each partition."""
        return [(row["newOffset"], row["records"]) for row in self.json(f"--skip --save-to {self.saved} {words}")]

    def refused(self, words, reason):
        done = self.run(f"--skip --execute {words}")
        assert done.returncode == 1, f"{words}: {done}"
        assert reason in done.stderr
        assert "Nothing was skipped" in done.stderr
        return done.stderr

    def paste(self, text):
        """Runs the command in a message."""
        line = next(line for line in text.splitlines() if line.startswith("  yeoul "))
        subprocess.run(
            ["bash", "-c", f'yeoul() {{ "$0" "$@"; }}; {line}', yeoul_binary()],
            capture_output=True,
            timeout=SECONDS_MAX,
            check=True,
        )

    def saved_records(self):
        partitions = self.admin.list_topics(self.saved, SECONDS_MAX).topics[self.saved].partitions
        self.outsider.assign([TopicPartition(self.saved, number, OFFSET_BEGINNING) for number in partitions])
        records, open_count = [], len(partitions)
        while open_count:
            record = self.outsider.poll(SECONDS_MAX)
            if record.error():
                open_count -= 1
            else:
                records.append(record)
        return records

    def is_stable(self, member_count):
        done = self.run("--describe --state --output json")
        return done.returncode == 0 and [(row["state"], row["members"]) for row in json.loads(done.stdout)] == [
            ("Stable", member_count)
        ]


def until(condition, sentence):
    wait_until(condition, SECONDS_MAX, sentence, pause=0.1)


side_by_side = pytest.mark.usefixtures("side_by_side")


@pytest.fixture(scope="module")
def broker():
    with tempfile.TemporaryDirectory() as home, Broker(home, properties=PROPERTIES) as broker:
        yield broker


@side_by_side
@pytest.mark.parametrize(
    ("protocol", "is_static"), [*((name, False) for name in PROTOCOLS), ("eager", True)], ids=[*PROTOCOLS, "static"]
)
def test_a_running_group_skips_a_failing_record(broker, protocol, is_static):
    with Case(broker, f"failing-{protocol}-{is_static}", 2) as case:
        case.write(b"first")
        case.write(BAD, key=b"k", headers=[("h", b"v")], timestamp=1_000)
        case.write(b"last")
        members = [
            case.member({**PROTOCOLS[protocol], **({"group.instance.id": name} if is_static else {})}) for name in "ab"
        ]
        until(lambda: case.is_stable(2) and case.committed() == 1, "the group stops at the bad record")
        preview = case.run(f"--skip --topic {case.name}:0 --records 1 --save-to {case.saved}").stdout
        assert case.committed() == 1, "the preview changes nothing"
        assert case.saved not in case.admin.list_topics(timeout=SECONDS_MAX).topics, "the preview changes nothing"

        case.paste(preview)
        until(lambda: any(b"last" in member.values for member in members), "the group continues behind the bad record")
        case.paste(preview)
        assert [(it.key(), it.value(), it.headers(), it.timestamp()[1]) for it in case.saved_records()] == [
            (b"k", BAD, [("h", b"v")], 1_000)
        ]


@side_by_side
def test_the_copy_of_a_backlog_keeps_the_order_of_each_key(broker):
    with Case(broker, "backlog", 2) as case:
        for partition in range(2):
            case.write(BAD, partition=partition)
        for number in range(3_000):
            case.producer.produce(case.name, str(number), key=str(number % 50))
        case.write()
        member = case.member(PROTOCOLS["cooperative"])
        until(lambda: member.has_failed, "the member stops before its first commit")
        assert sum(count for _, count in case.skip("--to-latest --partitions 5 --execute")) == 3_002

        case.write(b"new", partition=1)
        until(lambda: member.values, "the member reads new records")
        assert member.values == [b"new"]

        records = [record for record in case.saved_records() if record.key()]
        assert len({record.partition() for record in records}) == 5

        for key in range(50):
            assert [int(record.value()) for record in records if int(record.key()) == key] == list(
                range(key, 3_000, 50)
            )


@side_by_side
def test_a_skip_saves_only_committed_records_and_stops_at_an_open_transaction(broker):
    """The group is reserved."""
    with Case(broker, "transactions") as case:
        producer = Producer({**case.servers, "transactional.id": case.name})
        producer.init_transactions(SECONDS_MAX)

        for value, end in [
            (b"aborted", producer.abort_transaction),
            (b"committed", producer.commit_transaction),
            (b"open", None),
        ]:
            producer.begin_transaction()
            producer.produce(case.name, value)
            producer.flush(SECONDS_MAX)
            if end:
                end(SECONDS_MAX)

        case.commit(0)
        case.json("--reserve --adopt --owner payments --client-id payments-*")
        case.refused(f"--to-offset 5 --save-to {case.saved}", "open transaction")

        assert case.skip("--records 1 --execute") == [(3, 1)]
        assert case.skip("--to-latest --execute") == [(4, 0)]
        assert [record.value() for record in case.saved_records()] == [b"committed"]


@side_by_side
def test_a_failed_copy_skips_nothing_and_its_message_has_the_remedy(broker):
    with Case(broker, "copies") as case:
        case.write(bytes(range(256)), timestamp=1_000)
        case.commit(0)
        case.create("copies.compacted", config={"cleanup.policy": "compact"})
        case.create(case.saved, config={"max.message.bytes": "200"})
        case.refused("--to-latest --save-to copies", "the group reads this topic")
        case.refused("--to-latest --save-to copies.compacted", "compaction")
        case.paste(case.refused(f"--to-latest --save-to {case.saved}", "retention.ms"))
        case.paste(case.refused(f"--to-latest --save-to {case.saved}", "max.message.bytes"))

        assert case.committed() == 0
        assert case.skip("--to-latest --execute") == [(1, 1)]


@side_by_side
@pytest.mark.parametrize("protocol", ["eager", "consumer"])
def test_a_member_that_had_an_empty_partition_skips_nothing_after_its_restart(broker, protocol):
    with Case(broker, f"restarting-{protocol}", 2) as case:
        case.write(b"old", partition=1)
        settings = {**PROTOCOLS[protocol], "auto.offset.reset": "latest"}
        first = case.member(settings)
        until(lambda: first.partitions, "the member has the partitions")
        first.close()

        case.write(b"waiting")
        second = case.member(settings)
        until(lambda: second.values, "the member reads the record that arrived during its restart")
        assert second.values == [b"waiting"]


@contextmanager
def away_from_the_coordinator(home, name):
    """Provides a case whose clients know only its coordinator, and the other broker. Each node has its own disk."""
    properties = PROPERTIES | {"offsets.topic.num.partitions": 1, "broker.session.timeout.ms": SECONDS_MAX * 1000}
    cluster = Cluster(home, (CONTROLLER, BROKER, BROKER), properties=properties)
    with cluster, on_own_disks(cluster):
        cluster.create_topic("__consumer_offsets", [[2]], {"cleanup.policy": "compact"})
        with Case(cluster[2], name) as case:
            yield case, cluster[3]


def run_briefly(case, topic):
    member = case.member({**CLASSIC, "auto.offset.reset": "latest"}, [topic])
    until(lambda: member.partitions, "the member has the partition")
    member.close()


def has_start_offset(case, topic):
    return case.outsider.committed([TopicPartition(topic, 0)], SECONDS_MAX)[0].offset == 0


@pytest.mark.nightly
def test_a_late_answer_of_the_leader_gives_a_start_offset_to_a_group_that_has_stopped(tmp_path):
    with away_from_the_coordinator(tmp_path, "late") as (case, leader):
        leader.cluster.create_topic("slow", [[leader.id]])
        leader.pause()
        run_briefly(case, "slow")
        leader.resume()
        until(lambda: has_start_offset(case, "slow"), "the group has a start offset")


@pytest.mark.nightly
def test_a_partition_whose_leader_cannot_create_it_yet_gets_a_start_offset(tmp_path):
    with away_from_the_coordinator(tmp_path, "early") as (case, leader), frozen(leader):
        topic = {"name": "new", "num_partitions": -1, "replication_factor": -1}
        topic["assignments"] = [{"partition_index": 0, "broker_ids": [leader.id]}]
        case.broker.ask("CreateTopics", 7, {"topics": [topic]})
        run_briefly(case, "new")
        until(lambda: has_start_offset(case, "new"), "the group has a start offset")


@pytest.mark.nightly
def test_an_explicit_retention_of_offsets_spares_a_group_with_unread_records(tmp_path):
    properties = {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "1000"}
    with Broker(tmp_path, properties=properties) as node, Case(node, "behind") as behind, Case(node, "done") as done:
        for case, offset in ((behind, 1), (done, 2)):
            case.write(b"first", b"second")
            case.commit(offset)

        wait_until(lambda: done.committed() < 0, 2 * SECONDS_MAX, "the offset without unread records expires", pause=1)
        assert behind.committed() == 1


@side_by_side
@pytest.mark.parametrize("protocol", ["eager", "consumer"])
def test_a_running_group_reads_new_partitions_from_offset_0(broker, protocol):
    with Case(broker, f"growing-{protocol}") as case:
        case.write(b"old")
        settings = {**PROTOCOLS[protocol], "auto.offset.reset": "latest", "topic.metadata.refresh.interval.ms": 1_000}
        member = case.member(settings, [f"^{case.name}.*"])
        until(lambda: member.partitions, "the member has the old partition")
        case.admin.create_partitions([NewPartitions(case.name, 2)])[case.name].result(SECONDS_MAX)
        case.producer = Producer(case.servers)
        case.write(*[b"new"] * 20, partition=1)
        until(lambda: len(member.values) >= 20, "the member reads all records of the new partition")
        assert member.values == [b"new"] * 20
        if protocol == "consumer":
            case.refused(f"--to-latest --save-to {case.saved}", "the group reads this topic")


@pytest.mark.nightly
@side_by_side
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_skip_names_a_hanging_member_and_outlives_its_command(broker, protocol):
    with Case(broker, f"hanging-{protocol}") as case:
        case.write(BAD, b"last")
        hanging = case.member({**PROTOCOLS[protocol], "client.id": "hangs"}, hangs=True)
        until(lambda: hanging.has_failed, "the member hangs")
        words = f"--to-offset 1 --save-to {case.saved}"

        with subprocess.Popen(
            case.command(f"--skip --execute {words}"), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
        ) as skip:
            message = next((line for line in skip.stderr if "waits" in line), "")
            skip.kill()

        assert "client hangs" in message
        assert "restart it" in message

        # A cooperative librdkafka rebalances once in the background, so this skip is complete.
        if protocol != "cooperative":
            case.refused(words, "An earlier skip")
        hanging.close()
        restarted = case.member(PROTOCOLS[protocol])
        until(lambda: restarted.values, "the restarted member continues")
        assert not restarted.has_failed, "the restarted member got the bad record"


@side_by_side
def test_the_copy_keeps_the_order_of_a_key_that_has_moved_to_a_new_partition(broker):
    with Case(broker, "grown", 2) as case:
        case.commit(0)
        # The older partition needs several fetches, so a copy of both at once would put the newer record in between.
        case.write(*[bytes(100_000)] * 50, key=b"moved")
        case.write(b"newest", partition=1, key=b"moved")

        assert case.skip("--topic grown --to-latest --execute") == [(50, 50), (1, 1)]
        assert [record.value() == b"newest" for record in case.saved_records()].index(True) == 50


@side_by_side
def test_a_skip_does_not_guess_the_position_of_a_member_without_a_commit(broker):
    with Case(broker, "unknown-position", 3) as case:
        for partition in (0, 1):
            case.write(b"old", partition=partition)
        case.member({**CLASSIC, "auto.offset.reset": "latest"})
        until(lambda: case.is_stable(1), "the member has the partitions")
        first = f"--topic {case.name}:0"
        case.refused(f"{first} --records 1 --save-to {case.saved}", "its next record is unknown")
        case.refused(f"{first} --to-latest --save-to {case.saved}", f"no offset in {case.name}:1. ")

        assert case.skip(f"{first} --to-latest --force --execute") == [(1, 1)]
        # Without an offset, the member would miss the records that the empty partition gets during the rebalances.
        assert case.outsider.committed([TopicPartition(case.name, 2)], SECONDS_MAX)[0].offset == 0


@side_by_side
def test_a_skip_names_the_saved_records_that_the_members_have_processed_meanwhile(broker):
    with Case(broker, "overlap") as case:
        case.write(*[str(number) for number in range(50_000)])
        member = case.member(PROTOCOLS["consumer"])
        until(lambda: case.committed() > 0, "the member reads")
        done = case.run(f"--skip --to-latest --save-to {case.saved} --execute")
        named = re.search(r"processed the offsets (\d+) to (\d+) of overlap:0", done.stderr)
        assert named, done

        both = {int(value) for value in member.values} & {int(record.value()) for record in case.saved_records()}
        assert (min(both), max(both)) == tuple(map(int, named.groups()))


@side_by_side
def test_the_topic_for_the_copy_gets_min_insync_replicas_of_the_source(broker):
    with Case(broker, "durable") as case:
        case.write(b"job")
        case.commit(0)
        change = f"--alter --topic {case.name} --add-config min.insync.replicas=2"
        yeoul("configs", "--bootstrap-server", broker.bootstrap, *change.split())

        case.skip("--to-latest --execute")
        (settings,) = case.admin.describe_configs([ConfigResource("topic", case.saved)]).values()

        assert settings.result(SECONDS_MAX)["min.insync.replicas"].value == "2"


@pytest.mark.nightly
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_restart_of_the_broker_releases_a_withheld_partition(broker, protocol):
    """An open transaction keeps the partition withheld while the broker is killed."""
    with Case(broker, f"restart-{protocol}") as case:
        case.write(BAD)
        member = case.member({**PROTOCOLS[protocol], "reconnect.backoff.max.ms": 200})
        until(lambda: member.has_failed, "the member stops at the bad record")
        producer = Producer({**case.servers, "transactional.id": case.name})
        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        producer.send_offsets_to_transaction(
            [TopicPartition(case.name, 0, 0)], case.outsider.consumer_group_metadata(), SECONDS_MAX
        )

        with subprocess.Popen(
            case.command(f"--skip --to-latest --save-to {case.saved} --execute"), stderr=subprocess.DEVNULL
        ) as skip:
            until(lambda: case.is_stable(1) and not member.partitions, "the coordinator withholds the partition")
            skip.kill()

        broker.kill()
        broker.restart()
        until(lambda: member.partitions, "the member gets the partition again")


def franz_member():
    def build(path):
        subprocess.run(["go", "build", "-o", path, "./slowmember"], cwd=GO_FOLDER, check=True, timeout=600)

    return built("slowmember", [*GO_FOLDER.glob("go.*"), GO_FOLDER / "slowmember/main.go"], build)


@pytest.mark.nightly
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("client", ["java", "franz"])
def test_running_members_skip_their_backlog(broker, client, protocol):
    with Case(broker, f"{client}-{protocol}", 2) as case:
        for partition in range(2):
            case.write(*[b"old"] * 5_000, partition=partition)
        program = java([str(Path(__file__).with_name("SlowMember.java"))]) if client == "java" else [franz_member()]
        output = broker.home / case.name

        for number in range(2):
            command = [*program, broker.bootstrap, case.name, protocol]
            log = broker.home / f"{case.name}-{number}.log"
            member = spawn_logged(command, log, stdout=case.enter_context(output.open("a")))
            case.callback(member.wait)
            case.callback(member.kill)

        until(lambda: case.is_stable(2) and "old" in output.read_text(), "both members read")
        assert (case.json("--describe --state")[0]["groupEpoch"] is not None) == (protocol == "consumer")

        begin = time.monotonic()
        assert [offset for offset, _ in case.skip("--to-latest --execute")] == [5_000, 5_000]

        for partition in range(2):
            case.write(b"new", partition=partition)
        until(lambda: output.read_text().count("new") >= 2 and case.is_stable(2), "the members read the new records")
        print(f"{time.monotonic() - begin:.1f} s from the command to the new records")


@pytest.mark.nightly
def test_the_topic_for_the_copy_gets_the_replication_factor_of_the_source(tmp_path):
    with Cluster(tmp_path) as cluster, Case(cluster, "replicated") as case:
        case.admin.create_topics([NewTopic("twice", 1, 2)])["twice"].result(SECONDS_MAX)
        case.producer.produce("twice", b"job")
        case.write()
        case.outsider.commit(offsets=[TopicPartition("twice", 0, 0)], asynchronous=False)

        assert case.skip("--to-latest --execute") == [(1, 1)]
        assert len(case.admin.list_topics(case.saved, SECONDS_MAX).topics[case.saved].partitions[0].replicas) == 2
