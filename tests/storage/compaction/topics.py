"""Creates, reads and dumps compacted topics with one partition."""

import re

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.harness.checks import wait_until

TOPIC = "compacted"
KEYS = 200
TROUBLE = re.compile(r"mismatch|corrupt|Exception|invalid|unable|isvalid: false", re.IGNORECASE)
EAGER = {
    "log.cleaner.backoff.ms": "100",
    "log.cleaner.min.cleanable.ratio": "0.01",
    "log.initial.task.delay.ms": "100",
    "log.segment.bytes": "1048576",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": "1048576",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "file.delete.delay.ms": "100",
}
LAZY = {**EAGER, "log.cleaner.enable": "false"}


def create(broker, topic, **config):
    """Creates a compacted topic with one partition."""
    new = NewTopic(topic, 1, 1, config={"cleanup.policy": "compact", "segment.bytes": "1048576", **config})
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    admin.create_topics([new])[topic].result(30)


def read(broker, topic, isolation="read_uncommitted"):
    """Returns (offset, key, value) of every record."""
    reader = Consumer(
        {
            "bootstrap.servers": broker.bootstrap,
            "group.id": "unused",
            "enable.partition.eof": True,
            "fetch.wait.max.ms": 10,
            "check.crcs": True,
            "isolation.level": isolation,
            "enable.auto.commit": False,
        }
    )
    reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    rows = []
    while True:
        message = reader.poll(30)
        assert message is not None, f"no record of {topic} for 30 s"
        if message.error() is None:
            rows.append((message.offset(), message.key(), message.value()))
        else:
            assert message.error().code() == KafkaError._PARTITION_EOF, str(message.error())
            break
    reader.close()
    return rows


def cleaned_offset(broker, topic):
    """The offset up to which the topic was compacted, from the checkpoint."""
    path = broker.data / "cleaner-offset-checkpoint"
    text = path.read_text() if path.exists() else ""
    found = re.search(rf"^{re.escape(topic)} 0 (\d+)$", text, re.MULTILINE)
    return int(found[1]) if found else 0


def segments(broker, topic):
    """The log files of the topic, by base offset."""
    return sorted((broker.data / f"{topic}-0").glob("*.log"))


def wait_cleaned(broker, topic):
    """Waits until all segments except the active one are compacted."""

    def is_clean():
        files = segments(broker, topic)
        return len(files) > 1 and cleaned_offset(broker, topic) >= int(files[-1].stem)

    wait_until(is_clean, 60, f"{topic} is compacted; see {broker.log}")
    print(f"{topic} is compacted up to {cleaned_offset(broker, topic):,}")


def dump(jvm, broker, topic):
    """Runs the dump tool on every log and index."""
    files = [*segments(broker, topic), *(broker.data / f"{topic}-0").glob("*.index")]
    files += [*(broker.data / f"{topic}-0").glob("*.timeindex"), *(broker.data / f"{topic}-0").glob("*.txnindex")]
    code, out, error = jvm.call(
        "org.apache.kafka.tools.DumpLogSegments", ["--deep-iteration", "--files", ",".join(map(str, files))], ""
    )
    assert code == 0, f"the dump tool exited with {code}: {error[-500:]}"
    complaints = [line for line in (out + error).splitlines() if TROUBLE.search(line)]
    assert not complaints, f"the dump tool printed: {complaints[:3]}"
