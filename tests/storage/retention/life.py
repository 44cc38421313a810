"""The clients of the tests."""

import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from tests.harness.checks import wait_until

SEGMENT_BYTES = 1 << 20
HOUR_MS = 3_600_000
PATIENCE = 30
CODECS = ["gzip", "lz4", "zstd", "snappy", "uncompressed"]
VALUES = [b"%d " % number * 300 for number in range(200)]


def now_ms():
    """Returns the current time in milliseconds since the epoch."""
    return int(time.time() * 1000)


class Life:
    """A broker with its clients."""

    def __init__(self, broker):
        self.broker = broker
        self.connect()

    def connect(self):
        """Creates an admin client, without metadata from before a restart."""
        self.admin = AdminClient({"bootstrap.servers": self.broker.bootstrap})

    def restart(self, *topics):
        """Restarts the broker, and waits until it leads these topics again."""
        self.broker.restart()
        self.connect()
        wait_until(lambda: all(map(self.is_led, topics)), PATIENCE, "the broker leads its partitions again", 0.1)

    def is_led(self, topic):
        """Returns whether the broker answers ListOffsets for the topic. Just after a start it may return an error."""
        try:
            return self.bounds(topic) is not None
        except KafkaException:
            return False

    def create(self, topic, **config):
        """Creates a topic with one partition."""
        settings = {name.replace("_", "."): str(value) for name, value in config.items()}
        self.admin.create_topics([NewTopic(topic, 1, 1, config=settings)])[topic].result(PATIENCE)

    def produce(self, topic, values, timestamp=0, key=b"key", **settings):
        """Appends each record in its own batch, and returns the errors."""
        producer = Producer(
            {"bootstrap.servers": self.broker.bootstrap, "linger.ms": 0, "batch.num.messages": 1, **settings}
        )
        errors = []
        for value in values:
            producer.produce(
                topic, value, key, 0, timestamp=timestamp, on_delivery=lambda error, _: errors.append(error)
            )
        assert producer.flush(PATIENCE) == 0, "the producer did not send all records"
        return [error for error in errors if error]

    def fill(self, topic, segments, timestamp):
        """Fills this number of segments with batches of 100 kB, and starts another segment."""
        errors = self.produce(topic, [bytes(100_000)] * (segments * 10 + segments // 2 + 1), timestamp)
        assert not errors, f"refused: {errors[:1]}"

    def offset(self, topic, spec):
        """Returns the offset from ListOffsets."""
        partition = TopicPartition(topic, 0)
        return self.admin.list_offsets({partition: spec})[partition].result(PATIENCE).offset

    def bounds(self, topic):
        """Returns the log start offset and the log end offset."""
        return self.offset(topic, OffsetSpec.earliest()), self.offset(topic, OffsetSpec.latest())

    def files(self, topic, ending):
        """Returns the names of the partition's files with this ending."""
        return sorted(path.name for path in (self.broker.data / f"{topic}-0").glob(f"*{ending}"))

    def starts(self, topic, offset):
        """Waits for this log start offset."""
        wait_until(
            lambda: self.bounds(topic)[0] == offset, PATIENCE, f"the log start offset of {topic} becomes {offset}", 0.1
        )

    def delete(self, topic, offset):
        """Calls DeleteRecords. Returns the low watermark or the error code."""
        place = TopicPartition(topic, 0, offset)
        try:
            return self.admin.delete_records([place])[place].result(PATIENCE).low_watermark
        except KafkaException as error:
            return error.args[0].code()

    def read(self, topic):
        """Reads all messages of the partition."""
        reader = Consumer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "group.id": "unused",
                "enable.partition.eof": True,
                "fetch.wait.max.ms": 10,
                "check.crcs": True,
            }
        )
        reader.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        messages = []
        while True:
            message = reader.poll(PATIENCE)
            assert message is not None, f"no record of {topic} arrived for {PATIENCE} s"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, str(message.error())
                reader.close()
                return messages
            messages.append(message)
