"""Tests two log directories. Kafka's tools describe them and move replicas between them. A failed disk must take its directory offline, a
full one must not.

Needs root to mount small file systems: a tmpfs for the full disk, and ext4 on a loop device for the failed one.
Only Yeoul accepts records again without a restart when a full disk has space. Apache Kafka takes such a directory offline, so these checks
do not run with it.
"""

import functools
import json
import os
import re
import struct
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

from tests.harness.batch import batch, record
from tests.harness.broker import STOP_SECONDS_MAX, Broker, TwoDirectories, ask, default_kind, frame, java
from tests.harness.checks import check, wait_until
from tests.harness.kafka_tools import shared_tools
from tests.harness.mounts import mount, repaired_ext4, small_ext4, small_tmpfs
from tests.harness.suite import Suite
from tests.storage.directories import moves

PRODUCE, FETCH, CREATE_TOPICS, METADATA = 0, 1, 19, 3  # keys of the APIs
STORAGE_ERROR = 56
NOT_LEADER = 6
PARTITIONS = 4
MOVES = int(os.environ.get("ROUNDS", "2"))


def tool(broker, name, *arguments):
    """The standard output of one of Kafka's tools, which must succeed."""
    code, out, error = shared_tools().call(
        f"org.apache.kafka.tools.{name}", ["--bootstrap-server", broker.bootstrap, *arguments], ""
    )
    check(code == 0, f"{name} exited with {code}: {out[-300:]}{error[-600:]}")
    return out


def of_partition(topic, rest):
    """Encodes an array of one topic with an array of one partition."""
    return struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">i", 1) + rest


def create(broker, topic, partitions):
    """Sends CreateTopics, version 2."""
    body = struct.pack(">ih", 1, len(topic)) + topic.encode() + struct.pack(">ihiiib", partitions, 1, 0, 0, 30_000, 0)
    (error,) = struct.unpack_from(">h", ask(broker.port, frame(CREATE_TOPICS, 2, body), 60), 4 + 4 + 2 + len(topic))
    check(error == 0, f"creating {topic}: error {error}")


@functools.cache
def batch_of(value):
    """A batch with one record. Python needs a tenth of a second for the checksum of a large one."""
    # Expired records would be deleted at once on a full disk.
    now_ms = int(time.time() * 1000)
    return batch(record(value), times=(now_ms, now_ms))


def produce(broker, topic, partition, value):
    """Writes one record with Produce version 7 and acks=all. Returns the error code and the offset."""
    data = batch_of(value)
    body = struct.pack(">hhi", -1, -1, 10_000) + of_partition(topic, struct.pack(">ii", partition, len(data)) + data)
    return struct.unpack_from(">hq", ask(broker.port, frame(PRODUCE, 7, body), 30), 4 + 2 + len(topic) + 4 + 4)


def produced(broker, topic, partition, value):
    """Writes a record and returns its offset. Retries temporary errors, as clients do."""

    def taken():
        error, offset = produce(broker, topic, partition, value)
        check(error in (0, STORAGE_ERROR, NOT_LEADER, 5, 3), f"error {error}")
        return [offset] if error == 0 else None

    return wait_until(taken, 30, f"{topic}-{partition} accepts a record")[0]


def fetched(broker, topic, partition, offset):
    """Reads with Fetch version 4. Returns error code, high watermark and bytes."""
    body = struct.pack(">iiiib", -1, 0, 0, 1 << 20, 0) + of_partition(
        topic, struct.pack(">iqi", partition, offset, 1 << 20)
    )
    answer = ask(broker.port, frame(FETCH, 4, body), 30)
    at = 4 + 4 + 2 + len(topic) + 4 + 4
    error, high_watermark, _, aborted = struct.unpack_from(">hqqi", answer, at)
    at += 2 + 8 + 8 + 4 + 16 * max(aborted, 0)
    (size,) = struct.unpack_from(">i", answer, at)
    return error, high_watermark, answer[at + 4 : at + 4 + max(size, 0)]


def count_records(broker, topic, partition):
    """Counts the records of a partition, which has one in each batch. Batches must be complete and consecutive."""
    offset = 0
    while True:
        error, high_watermark, data = wait_until(
            lambda at=offset: served(fetched(broker, topic, partition, at)), 30, f"{topic}-{partition} responds"
        )
        check(error == 0, f"a fetch of {topic}-{partition} at offset {offset} fails with error {error}")
        while len(data) >= 61:
            base, length = struct.unpack_from(">qi", data)
            if len(data) < 12 + length:
                break
            check(base == offset, f"the batch at offset {offset} has base offset {base}")
            offset, data = offset + 1, data[12 + length :]
        if offset >= high_watermark:
            return offset


def served(answer):
    """The response, unless the partition has no leader yet."""
    return None if answer[0] in (3, 5, NOT_LEADER) else answer


def described(broker):
    """{directory: {partition: whether it is a copy}} and {directory: error} from kafka-log-dirs."""
    out = tool(broker, "LogDirsCommand", "--describe")
    dirs = json.loads(out.splitlines()[-1])["brokers"][0]["logDirs"]
    places = {one["logDir"]: {p["partition"]: p["isFuture"] for p in one["partitions"]} for one in dirs}
    return places, {one["logDir"]: one["error"] for one in dirs}


def holder(broker, partition):
    """The log directory of a partition, from kafka-log-dirs."""
    places, _ = described(broker)
    return next(path for path, partitions in places.items() if partitions.get(partition) is False)


def is_in(path, partition):
    """Whether a directory contains the log of a partition."""
    return (Path(path) / partition).is_dir()


def move(broker, partition, path):
    """Requests a move with kafka-reassign-partitions."""
    plan = broker.home / "plan.json"
    topic, number = partition.rsplit("-", 1)
    entry = {"topic": topic, "partition": int(number), "replicas": [1], "log_dirs": [str(path)]}
    plan.write_text(json.dumps({"version": 1, "partitions": [entry]}))
    tool(broker, "reassign.ReassignPartitionsCommand", "--reassignment-json-file", str(plan), "--execute")
    return plan


def verified(broker, plan):
    """The state of a move, from kafka-reassign-partitions."""
    return tool(
        broker,
        "reassign.ReassignPartitionsCommand",
        "--reassignment-json-file",
        str(plan),
        "--verify",
        "--preserve-throttles",
    )


def other_of(broker, path):
    """The other log directory."""
    return next(one for one in (str(broker.data), str(broker.home / "other")) if one != path)


class Writer(threading.Thread):
    """Writes numbered records to a partition until it is stopped."""

    def __init__(self, broker, topic, partition):
        super().__init__()
        self.broker, self.topic, self.partition = broker, topic, partition
        self.acknowledged = 0
        self.errors = set()
        self.ends = threading.Event()

    def run(self):
        """Writes the records one at a time. A record without a response is not counted."""
        while not self.ends.is_set():
            try:
                error, _ = produce(self.broker, self.topic, self.partition, bytes(3000))
            except OSError:
                return
            self.acknowledged += error == 0
            self.errors.add(error)

    def stop(self):
        """The number of acknowledged records. Fails if one was rejected."""
        self.ends.set()
        self.join()
        check(self.errors <= {0}, f"the errors are {self.errors}")
        return self.acknowledged


def spread(broker):
    """New partitions must go to the directory with the fewest, and the tool must show their sizes."""
    create(broker, "t", PARTITIONS)
    for number in range(PARTITIONS):
        produced(broker, "t", number, b"first")
    places, errors = described(broker)
    check(set(errors.values()) == {None}, f"the errors are {errors}")
    counts = sorted(sum(name.startswith("t-") for name in partitions) for partitions in places.values())
    check(counts == [PARTITIONS // 2] * 2, f"the partitions are in {places}")


def move_while_writing(broker):
    """Moves a replica while a producer writes to it. No record must be lost."""
    before = count_records(broker, "t", 0)
    writer = Writer(broker, "t", 0)
    writer.start()
    wait_until(lambda: writer.acknowledged >= 200, 60, "the replica has records to move")
    to = other_of(broker, holder(broker, "t-0"))
    plan = move(broker, "t-0", to)
    wait_until(lambda: is_in(to, "t-0"), 60, "the replica has moved")
    acknowledged = writer.stop()
    wait_until(
        lambda: (lambda out: out if "completed successfully" in out else None)(verified(broker, plan)), 30, "verified"
    )
    check(holder(broker, "t-0") == to, "the tool shows another directory")
    found = count_records(broker, "t", 0)
    check(found == before + acknowledged, f"{found} records, expected {before} and {acknowledged}")
    check(not is_in(other_of(broker, to), "t-0"), "the original replica still exists")
    return f"{acknowledged} records during the move"


def kill_while_moving(broker):
    """Kills the broker during a move. The move must continue after the restart, with all acknowledged records."""
    kept = count_records(broker, "t", 1)
    for number in range(20):
        produced(broker, "t", 1, bytes(500_000))
    kept += 20
    for number in range(MOVES):
        to = other_of(broker, holder(broker, "t-1"))
        writer = Writer(broker, "t", 1)
        writer.start()
        asking = threading.Thread(target=lambda target=to: quietly(move, broker, "t-1", target))
        asking.start()
        wait_until(
            lambda: any(name.endswith("-future") for name in os.listdir(to)) or is_in(to, "t-1"),
            60,
            "the move has started",
        )
        time.sleep(0.02 * number)
        broker.kill()
        kept += writer.stop()
        asking.join()
        broker.restart()
        wait_until(lambda target=to: is_in(target, "t-1"), 60, "the move completes")
        found = count_records(broker, "t", 1)
        check(kept <= found <= kept + 1, f"{found} records, but {kept} were acknowledged")
        kept = found


def quietly(action, *arguments):
    """Runs a tool that may fail because the broker is killed."""
    try:
        action(*arguments)
    except Exception:  # noqa: BLE001
        pass


def survives_a_restart(broker):
    """After a clean restart, every partition must be in its directory with all records."""
    counts = [count_records(broker, "t", number) for number in range(PARTITIONS)]
    broker.stop()
    leftovers = [
        name for path in (broker.data, broker.home / "other") for name in os.listdir(path) if name.endswith("-future")
    ]
    check(not leftovers, f"leftover directories: {leftovers}")
    broker.restart()
    check(counts == [count_records(broker, "t", number) for number in range(PARTITIONS)], "records are missing")


def refuses(broker):
    """Moves to an unknown directory must be rejected."""
    check_refused(broker, "/nowhere", "LogDirNotFoundException")


def check_refused(broker, path, error):
    """Requests an invalid move of `t-0`. The log of Kafka's client must contain the expected error code."""
    plan = broker.home / "plan.json"
    entry = {"topic": "t", "partition": 0, "replicas": [1], "log_dirs": [str(path)]}
    plan.write_text(json.dumps({"version": 1, "partitions": [entry]}))
    command = java(
        [
            "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
            "--bootstrap-server",
            broker.bootstrap,
            "--reassignment-json-file",
            str(plan),
            "--execute",
            "--timeout",
            "3000",
        ],
        log_level="ERROR",
    )
    done = subprocess.run(command, capture_output=True, text=True, timeout=90)
    check(error in done.stdout + done.stderr, f"it printed {done.stdout[-400:]}{done.stderr[-400:]}")


def configure(broker, *arguments):
    """Changes dynamic broker settings with kafka-configs."""
    tool(broker, "ConfigCommand", "--entity-type", "brokers", "--entity-name", "1", "--alter", *arguments)


def holders(broker, topic):
    """The log directories with partitions of a topic."""
    places, _ = described(broker)
    return {path for path, partitions in places.items() if any(name.rsplit("-", 1)[0] == topic for name in partitions)}


def cordons(broker):
    """A cordoned directory must get no new replicas and no moved ones, until it is no longer cordoned."""
    to = other_of(broker, holder(broker, "t-0"))
    configure(broker, "--add-config", f"cordoned.log.dirs={to}")
    create(broker, "spared", PARTITIONS)
    check(
        holders(broker, "spared") == {other_of(broker, to)},
        f"the partitions are in {holders(broker, 'spared')}, but {to} is cordoned",
    )
    check_refused(broker, to, "InvalidReplicaAssignmentException")
    configure(broker, "--add-config", "cordoned.log.dirs=*")
    wait_until(lambda: not works(create, broker, "nowhere", 1), 30, "no directory accepts a partition")
    configure(broker, "--delete-config", "cordoned.log.dirs")
    wait_until(lambda: works(create, broker, "somewhere", 1), 30, "partitions can be created again")
    check(holders(broker, "somewhere") == {to}, "the partition is not in the directory with fewer partitions")
    move(broker, "t-0", to)
    wait_until(lambda: is_in(to, "t-0"), 60, "the replica has moved")


def throttles(broker):
    """A throttled move must be slow, and continue when the throttle is removed."""
    rate = "replica.alter.log.dirs.io.max.bytes.per.second"
    for _ in range(8):
        produced(broker, "t", 2, bytes(700_000))
    kept = count_records(broker, "t", 2)
    to = other_of(broker, holder(broker, "t-2"))
    configure(broker, "--add-config", f"{rate}=1")
    move(broker, "t-2", to)
    wait_until(lambda: any(name.startswith("t-2.") for name in os.listdir(to)), 60, "the move has started")
    # Without the throttle, the move would complete while this JVM starts.
    shared_tools().call_alone(
        "org.apache.kafka.tools.LogDirsCommand", ["--bootstrap-server", broker.bootstrap, "--describe"], ""
    )
    check(holder(broker, "t-2") != to and not is_in(to, "t-2"), "the move exceeds its throttle")
    configure(broker, "--delete-config", rate)
    wait_until(lambda: is_in(to, "t-2"), 60, "the replica has moved")
    check(count_records(broker, "t", 2) == kept, "records are missing")


class MetadataApart(Broker):
    """A broker with its metadata log in `home/metadata`, which is not a log directory."""

    def properties(self):
        return {**super().properties(), "metadata.log.dir": str(self.home / "metadata")}


def metadata_apart(home, second_kind):
    """The metadata log in a separate directory: each broker must continue with the other's files, also after kill -9."""
    broker = MetadataApart(home)
    (home / "metadata").mkdir(parents=True)
    kinds = [broker.kind, second_kind, broker.kind]
    for count, broker.kind in enumerate(kinds):
        with broker:
            create(broker, f"of-{count}", 1)
            for number in range(count + 1):
                produced(broker, f"of-{number}", 0, b"another")
                check(
                    count_records(broker, f"of-{number}", 0) == count - number + 1,
                    f"records of of-{number} are missing",
                )
            places, _ = described(broker)
            check(set(places) == {str(broker.data)}, f"the log directories are {set(places)}")
            if count == 0:
                broker.kill()
                broker.restart()
            broker.stop()
    check(is_in(home / "metadata", "__cluster_metadata-0"), "the metadata log is not in its directory")
    check(not is_in(broker.data, "__cluster_metadata-0"), "the metadata log is also in the log directory")


def unreadable_disk(home):
    """A disk that fails while it is idle. Its directory must go offline at the next read, and the other one must stay online."""
    broker = TwoDirectories(home)
    with small_ext4(home / "other", home / "image") as disk:
        with broker:
            create(broker, "t", PARTITIONS)
            for number in range(PARTITIONS):
                produced(broker, "t", number, b"first")
            broker.stop()
        with broker:
            places, _ = described(broker)
            failing = [int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-")]
            healthy = next(number for number in range(PARTITIONS) if number not in failing)
            disk.fail()
            refusals = (STORAGE_ERROR, NOT_LEADER)
            wait_until(lambda: fetched(broker, "t", failing[0], 0)[0] in refusals, 30, "reads fail")
            wait_until(lambda: leaders(broker, "t", failing) == {-1}, 30, "the partitions have no leader")
            _, errors = described(broker)
            check(
                errors[str(broker.data)] is None and "KafkaStorageException" in errors[str(broker.home / "other")],
                f"{errors}",
            )
            check(count_records(broker, "t", healthy) == 1, "the other directory does not respond")
            broker.process.send_signal(15)
            broker.ended("SIGTERM")


def failing_disk(home):
    """One disk fails. The other directory must stay online, and after a repair and a restart all records must be present."""
    broker = TwoDirectories(home)
    image = home / "image"
    with small_ext4(home / "other", image) as disk:
        with broker:
            create(broker, "t", PARTITIONS)
            for number in range(PARTITIONS):
                check(produced(broker, "t", number, b"first") == 0, "the first record does not have offset 0")
            places, _ = described(broker)
            failing = [int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-")]
            healthy = [number for number in range(PARTITIONS) if number not in failing]
            check(failing and healthy, f"the partitions are in {places}")
            disk.fail()
            wait_until(
                lambda: all(produce(broker, "t", number, bytes(70_000))[0] == STORAGE_ERROR for number in failing),
                60,
                "writes fail",
            )
            for number in healthy:
                produced(broker, "t", number, b"second")
            _, errors = described(broker)
            check(
                errors[str(broker.data)] is None and "KafkaStorageException" in errors[str(broker.home / "other")],
                f"{errors}",
            )
            wait_until(lambda: leaders(broker, "t", failing) == {-1}, 30, "the partitions have no leader")
            create(broker, "later", 2)
            produced(broker, "later", 0, b"first")
            broker.process.send_signal(15)
            broker.ended("SIGTERM")
    with repaired_ext4(home / "other", image), broker:
        for number in range(PARTITIONS):
            count = count_records(broker, "t", number)
            if count < (1 if number in failing else 2):
                answer = fetched(broker, "t", number, 0)[:2]
                check(
                    False,
                    f"t-{number} has only {count} records. The failed disk had {failing}. Error and high watermark now: {answer}",
                )
            produced(broker, "t", number, b"third")
        broker.stop()


def leaders(broker, topic, numbers):
    """The leaders of partitions, from Metadata version 1."""
    body = ask(broker.port, frame(METADATA, 1, struct.pack(">ih", 1, len(topic)) + topic.encode()), 20)
    at = 4
    for _ in range(struct.unpack_from(">i", body)[0]):
        (size,) = struct.unpack_from(">h", body, at + 4)
        at += 4 + 2 + size + 4
        (rack,) = struct.unpack_from(">h", body, at)
        at += 2 + max(rack, 0)
    at += 4 + 4 + 2 + 2 + len(topic) + 1
    (count,) = struct.unpack_from(">i", body, at)
    at += 4
    found = {}
    for _ in range(count):
        _, number, found_leader, replicas = struct.unpack_from(">hiii", body, at)
        at += 14 + 4 * replicas
        (isr,) = struct.unpack_from(">i", body, at)
        at += 4 + 4 * isr
        found[number] = found_leader
    return {found[number] for number in numbers}


def full_disk(home):
    """One directory is full. Its producers must get a retriable error, and reads and the other directory must work. When there is space,
    writes must work again."""
    broker = TwoDirectories(home)
    with small_tmpfs(home / "other", 32) as disk, broker:
        create(broker, "t", PARTITIONS)
        places, _ = described(broker)
        number = next(int(name[2:]) for name in places[str(broker.home / "other")] if name.startswith("t-"))
        elsewhere = next(int(name[2:]) for name in places[str(broker.data)] if name.startswith("t-"))
        taken = 0
        while True:
            error, offset = produce(broker, "t", number, bytes(700_000))
            if error:
                break
            check(offset == taken, f"the record has offset {offset}")
            taken += 1
            check(taken < 200, "the disk is not full")
        check(error == STORAGE_ERROR, f"error {error}")
        check(count_records(broker, "t", number) == taken, "records are missing on the full disk")
        produced(broker, "t", elsewhere, b"first")
        _, errors = described(broker)
        check(set(errors.values()) == {None}, f"the full disk is reported as failed: {errors}")
        mount("-o", "remount,size=128m", str(disk.path))
        check(produced(broker, "t", number, b"again") == taken, "the next record has another offset")
        check(count_records(broker, "t", number) == taken + 1, "records are missing")
        broker.kill()
        broker.restart()
        check(count_records(broker, "t", number) == taken + 1, "records are missing after a kill")
        broker.stop()
    return f"{taken} records until it was full"


def full_metadata_and_offsets(home):
    """The only disk is full. Creating topics and committing offsets must fail, and work again when there is space."""
    from confluent_kafka import Consumer, KafkaException, TopicPartition
    from confluent_kafka.admin import AdminClient, NewTopic

    broker = Broker(home)
    with small_tmpfs(broker.data, 40) as disk, broker:
        create(broker, "t", 1)
        consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "g", "enable.auto.commit": False})
        commit = lambda offset: consumer.commit(offsets=[TopicPartition("t", 0, offset)], asynchronous=False)  # noqa: E731
        wait_until(lambda: works(commit, 1), 30, "an offset is committed")
        while produce(broker, "t", 0, bytes(700_000))[0] == 0:
            pass
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        try:
            admin.create_topics([NewTopic("u", 1, 1)], request_timeout=10)["u"].result(20)
            raise AssertionError("a topic was created on the full disk")
        except KafkaException:
            pass
        check(not works(commit, 2), "an offset was committed on the full disk")
        mount("-o", "remount,size=160m", str(disk.path))
        wait_until(lambda: works(commit, 3), 30, "offsets can be committed again")
        wait_until(lambda: works(create, broker, "v", 1), 30, "topics can be created again")
        committed = consumer.committed([TopicPartition("t", 0)], timeout=20)[0].offset
        check(committed == 3, f"the committed offset is {committed}")
        consumer.close()
        broker.stop()


def works(action, *arguments):
    """Whether a function succeeds."""
    try:
        action(*arguments)
    except Exception:  # noqa: BLE001
        return False
    return True


def make_room(home):
    """Operations that free space must work on a full disk, also after a restart on it. Then records must be accepted again without a
    restart."""
    from confluent_kafka import Producer, TopicPartition
    from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

    shorter = ConfigEntry("retention.bytes", "1000000", incremental_operation=AlterConfigOpType.SET)
    ways = {
        "topic": lambda admin: admin.delete_topics(["old"], operation_timeout=20),
        "records": lambda admin: admin.delete_records([TopicPartition("old", 0, -1)]),
        "retention": lambda admin: admin.incremental_alter_configs(
            [ConfigResource(ResourceType.TOPIC, "old", incremental_configs=[shorter])]
        ),
    }
    for title, way in ways.items():
        broker = Broker(home / title, properties={"log.segment.bytes": "2000000"})
        with small_tmpfs(broker.data, 48) as disk, broker:
            create(broker, "old", 1)
            create(broker, "new", 1)
            producer = Producer({"bootstrap.servers": broker.bootstrap})
            for _ in range(20):
                producer.produce("old", bytes(700_000))
            check(producer.flush(60) == 0, "not all records were sent")
            (disk.path / "filler").write_bytes(bytes(16_000_000))
            taken = 0
            while produce(broker, "new", 0, bytes(700_000))[0] == 0:
                taken += 1
            check(count_records(broker, "new", 0) == taken, f"{title}: records are missing on the full disk")
            broker.kill()
            broker.restart()
            check(
                count_records(broker, "new", 0) == taken,
                f"{title}: records are missing after a restart on the full disk",
            )
            admin = AdminClient({"bootstrap.servers": broker.bootstrap})
            for done in way(admin).values():
                done.result(30)
            wait_until(
                lambda: produce(broker, "new", 0, bytes(700_000))[0] == 0, 30, f"{title}: records are accepted again"
            )
            check(count_records(broker, "new", 0) == taken + 1, f"{title}: records are missing")
            broker.stop()


def start_on_a_full_disk(home):
    """A start on a full disk must fail with advice, and succeed when there is space."""
    broker = Broker(home)
    with small_tmpfs(broker.data, 32) as disk:
        with broker:
            create(broker, "t", 1)
            produced(broker, "t", 0, b"first")
            broker.stop()
        disk.fill()
        broker.spawn()
        code = broker.process.wait(STOP_SECONDS_MAX)
        broker.process = None
        check(code not in (0, None), f"it exited with {code}")
        said = broker.last_words()
        check(str(broker.data) in said and re.search("No space left", said), f"it printed {said}")
        check("free some space" in said, f"it printed {said}")
        (disk.path / "filler").unlink()
        with broker:
            check(count_records(broker, "t", 0) == 1, "the record is missing")
            broker.stop()


def metadata_disk_fails(home):
    """If the disk of the metadata log fails, the broker must exit with an error."""
    broker = TwoDirectories(home)
    with small_ext4(broker.data, home / "image") as disk:
        with broker:
            create(broker, "t", 2)
            disk.fail()
            quietly(create, broker, "u", 1)
            code = broker.process.wait(60)
            broker.process = None
        check(code not in (0, None), f"it exited with {code}")
        said = broker.log.read_text(errors="replace")
        check(str(broker.data) in said, f"it printed {broker.last_words()}")
        if broker.kind == "yeoul":
            check("start the broker again" in said, f"it printed {broker.last_words()}")


def main():
    """Runs all checks. Each mount has its own directory."""
    suite = Suite("directories")
    with tempfile.TemporaryDirectory(prefix="yeoul-directories-") as home:
        home = Path(home)
        broker = TwoDirectories(home / "two")
        with broker:
            for title, action in [
                ("new partitions are distributed over both directories", spread),
                ("a replica moves while it is written to", move_while_writing),
                ("a move survives kill -9", kill_while_moving),
                ("a restart keeps everything", survives_a_restart),
                ("an unknown directory is rejected", refuses),
                ("a cordoned directory gets no partitions", cordons),
                ("a move is throttled", throttles),
            ]:
                suite.step(title, action, broker)
            suite.last_words_of(broker)
        moves.run(suite, home / "moves")
        suite.step("one disk fails, and the other directory stays online", failing_disk, home / "failing")
        suite.step("an idle disk fails", unreadable_disk, home / "unreadable")
        suite.step("the metadata log in a separate directory", metadata_apart, home / "apart", default_kind())
        other_kind = "apache-kafka" if default_kind() == "yeoul" else "yeoul"
        suite.nightly_step(
            "the other broker continues with a separate metadata log", metadata_apart, home / "shared", other_kind
        )
        suite.step("the disk of the metadata log fails", metadata_disk_fails, home / "fatal")
        if default_kind() == "yeoul":
            suite.step("a full disk", full_disk, home / "full")
            suite.step(
                "metadata changes and offset commits on a full disk", full_metadata_and_offsets, home / "offsets"
            )
            suite.step("space is freed on a full disk", make_room, home / "room")
            suite.step("a start on a full disk", start_on_a_full_disk, home / "start")
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
