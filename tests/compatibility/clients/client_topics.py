"""The records and the topics of a client. tests/harness/clients/__init__.py describes the methods of the clients."""

from collections import Counter
from dataclasses import replace
from functools import cached_property

from tests.harness.checks import wait_until
from tests.harness.clients.records import PARTITIONS, Record

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
RECORDS_A_CODEC = 20
FIRST_TIMESTAMP = 1_700_000_000_000
STEP_MS = 1_000
FIRST_READ = 25
TOPIC_CONFIGS = {"retention.ms": "-1", "max.message.bytes": "600000"}


def value_of(client, codec, index):
    """Distinct values, including a tombstone, a long value, and one that does not compress."""
    if index == 3:
        return None
    text = f"{client} {codec} {index} "
    if index == 4:
        return (text + "a long and repetitive line; " * 4000).encode()
    if index == 5:
        return (text + "".join(chr(97 + (i * i * 7919 + i // 7) % 26) for i in range(5000))).encode()
    return text.encode()


def records_of(client, codec, plain=False):
    """The records that a client sends with one codec."""
    first = CODECS.index(codec) * RECORDS_A_CODEC
    return [record_of(client, codec, first, index, plain) for index in range(RECORDS_A_CODEC)]


def record_of(client, codec, first, index, plain):
    """One record. Timestamps increase by STEP_MS over all codecs."""
    key = f"key-{first + index}".encode()
    value = value_of(client, codec, index)
    if plain:
        return Record(index % PARTITIONS, None, key, value, (("codec", codec.encode()),))
    headers = (("codec", codec.encode()), ("index", str(index).encode()), ("empty", b""))
    return Record(index % PARTITIONS, FIRST_TIMESTAMP + (first + index) * STEP_MS, key, value, headers)


def all_records(client):
    """All records that a client sends, in order."""
    return [record for codec in codecs_of(client) for record in records_of(client.name, codec, is_plain(client))]


def is_plain(client):
    """Whether the client cannot set timestamps and headers for each record."""
    return getattr(client, "plain", False)


def codecs_of(client):
    """The codecs that the client supports."""
    return [codec for codec in CODECS if codec not in client.lacks]


def is_as_sent(sent, read):
    """Whether a read record equals the sent one, except for a timestamp that the client set itself."""
    expected = replace(sent, timestamp=read.timestamp) if sent.timestamp is None else sent
    return expected == read


def check_read(sent, read):
    """Checks that every record was read once, unchanged, and in the order of its partition."""
    assert len(read) == len(sent), f"{len(sent)} records were sent, but {len(read)} were read"
    for partition in range(PARTITIONS):
        expected = [record for record in sent if record.partition == partition]
        received = sorted((r for r in read if r.record.partition == partition), key=lambda r: r.offset)
        offsets = [one.offset for one in received]
        assert offsets == list(range(len(expected))), f"offsets of {partition} are not 0..{len(expected)}"
        for wanted, found in zip(expected, received, strict=True):
            assert is_as_sent(wanted, found.record), f"sent {brief(wanted)}, read {brief(found.record)}"


def brief(record):
    """A record with shortened values."""
    value = record.value if record.value is None else record.value[:40]
    return replace(record, value=value)


class Scenario:
    """A client with its main topic and its group. They come into being when a check first needs them."""

    def __init__(self, client, proxy, observer):
        self.client, self.proxy, self.observer = client, proxy, observer
        self.codecs = codecs_of(client)
        self.unwritten_codecs = list(self.codecs)
        self.sent = all_records(client)
        self.group_reads = None

    @cached_property
    def topic(self):
        """The admin client creates it. Without one, the first request for its metadata does."""
        topic = f"t.{self.client.name}"
        if hasattr(self.client, "create"):
            self.client.create(topic, PARTITIONS, TOPIC_CONFIGS)
        else:
            self.client.touch(topic)
        wait_until(lambda: self.client.topics().get(topic) == PARTITIONS, 30, f"{topic} has {PARTITIONS} partitions")
        self.observer.wait_for(topic, PARTITIONS)
        return topic

    def write_up_to(self, codec):
        """Writes the records of a codec to the main topic, after those of the earlier codecs."""
        while codec in self.unwritten_codecs:
            due = self.unwritten_codecs.pop(0)
            self.send(self.topic, self.records(due), due)

    @property
    def full_topic(self):
        """The main topic with all records of `sent`."""
        self.write_up_to(self.codecs[-1])
        return self.topic

    def finished_group(self):
        """A group whose two members have read the full topic, one after the other."""
        group = f"g.{self.client.name}"
        if not self.group_reads:
            first = self.client.group_read(self.full_topic, group, FIRST_READ)
            rest = self.client.group_read(self.full_topic, group, len(self.sent) - len(first))
            self.group_reads = first, rest
        return group

    def new_topic(self, prefix, partitions=PARTITIONS, configs=None):
        """Creates a further topic, without the client."""
        topic = f"{prefix}.{self.client.name}"
        self.observer.create(topic, partitions, configs or {})
        return topic

    def records(self, codec="none"):
        return records_of(self.client.name, codec, is_plain(self.client))

    def send(self, topic, records, codec="none"):
        error = self.client.produce(topic, codec, records)
        assert error is None, f"refused: {error}"

    def end_offsets(self):
        """Those of the full topic, by partition."""
        return dict(Counter(record.partition for record in self.sent))
