"""A topic in which some records contain a secret. It knows what consumers must read after the erasure."""

import os

from kafka.record import MemoryRecords

from tests.harness.batch import WRITTEN_MS, batch, record
from tests.harness.checks import Failure
from tests.harness.erasures import CODECS, compressed, copies, erase_offsets, receipt
from tests.harness.topics import EARLIEST, LATEST, TOO_FEW, Topic, expect, retried

# A full index ends a segment after a few batches.
SMALL_SEGMENTS = {"segment.index.bytes": 60, "index.interval.bytes": 1}
COMPACTED = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0}
# Python needs too long for the checksum of a larger batch.
CHECKSUM_BYTES_MAX = 100_000
FEATURE = "yeoul.erasure.version"


def feature_level(node):
    features = node.ask("ApiVersions", 3, {"client_software_name": "tests", "client_software_version": "1"})[
        "finalized_features"
    ]
    return next((feature["max_version_level"] for feature in features if feature["name"] == FEATURE), 0)


class Leak(Topic):
    """A shape describes a batch: `x` is a record with the secret in its key, value and header, and `.` is another record."""

    def __init__(self, cluster, name, replicas=(1,), configs=None):
        super().__init__(cluster, name, list(replicas), configs)
        # Each codec replaces the repetitions, so a plain search cannot find the secret in a compressed batch.
        self.secret = os.urandom(6).hex().encode() * 4
        # {offset: (timestamp, key, value, headers)} of the records that are not erased.
        self.expected = {}
        self.end, self.erasure_id, self.last_request = 0, None, None

    def id(self):
        return self.leader().ask("Metadata", 12, {"topics": [{"name": self.name}]})["topics"][0]["topic_id"]

    def add(self, *shapes, codec="none", key=None, producer=(-1, -1, -1), padding=b""):
        """Writes a batch for each shape. The timestamp of a record depends only on its offset."""
        for shape in shapes:
            first, records = self.end, b""
            for delta, sign in enumerate(shape):
                text = self.secret if sign == "x" else f"kept-{self.name}-{first + delta}.".encode()
                self.expected[first + delta] = (
                    WRITTEN_MS + first + delta,
                    key or text,
                    text + padding,
                    [("note", text)],
                )
                records += record(
                    text + padding, delta, key=key or text, timestamp_delta=delta, headers=[(b"note", text)]
                )
            self.end += len(shape)
            times = (WRITTEN_MS + first, WRITTEN_MS + self.end - 1)
            data = batch(
                compressed(codec, records), len(shape), attributes=CODECS.index(codec), producer=producer, times=times
            )
            self.last_request = {
                "acks": -1,
                "timeout_ms": 60_000,
                "topic_data": [{"name": self.name, "partition_data": [{"records": data}]}],
            }
            assert self.send_last_batch() == first
        return self

    def send_last_batch(self):
        def request(node):
            return node.ask("Produce", 11, self.last_request)["responses"][0]["partition_responses"][0]

        return expect(retried(self.cluster, lambda: self.at_leader(request), TOO_FEW))["base_offset"]

    def read(self, node=None):
        """What a consumer with read_uncommitted receives, in the form of `expected`."""
        found, offset, end = {}, self.offset(EARLIEST), self.offset(LATEST)
        while offset < end:
            start = offset
            response = self.at_leader(lambda leader, at=offset: self.fetch(node or leader, at))
            for one in MemoryRecords(expect(response)["records"] or b""):
                assert one.size_in_bytes > CHECKSUM_BYTES_MAX or one.validate_crc(), (
                    f"the batch at {one.base_offset} has a wrong checksum"
                )
                found |= {
                    it.offset: (it.timestamp, it.key, it.value, it.headers) for it in one if not one.is_control_batch
                }
                offset = one.base_offset + one.last_offset_delta + 1
            assert offset > start, f"a consumer of {self.name} stays at offset {start}, before the end {end}"
        return found

    def check_records(self):
        self.cluster.until(
            lambda: self.offset(LATEST) >= self.end, f"the high watermark of {self.name} reaches {self.end}"
        )
        assert self.read() == self.expected

    def copies(self, *nodes):
        return copies(self.secret, *(nodes or self.cluster.nodes))

    def check_stored(self, *nodes, place=""):
        """Proves that the search finds the secret on each node, in a path that contains `place`."""
        for node in nodes:
            self.cluster.until(
                lambda node=node: any(place in str(path) for path in self.copies(node)),
                f"node {node.id} has the secret {place}",
            )

    def forget_secrets(self):
        """Removes the records with the secret from `expected`, and returns their offsets."""
        offsets = [offset for offset, (_, _, value, _) in self.expected.items() if self.secret in value]
        for offset in offsets:
            del self.expected[offset]
        return offsets

    def erase(self, *flags, offsets=None):
        """Requests the erasure, by default of all records with the secret. Afterwards, no record with the secret is expected."""
        self.check_stored(self.leader())
        secrets = self.forget_secrets()
        (self.erasure_id,) = erase_offsets(self.leader(), self.name, offsets or secrets, *flags)
        return self

    def receipt(self):
        return self.cluster.until(
            lambda: receipt(self.cluster.running_brokers()[0], self.erasure_id), "the broker knows the erasure"
        )

    def wait_for_receipt(self, condition, sentence):
        try:
            self.cluster.until(lambda: condition(self.receipt()), sentence)
        except AssertionError as failure:
            raise Failure(f"{failure}; the receipt is {self.receipt()}") from None

    def check_pending(self, *node_ids):
        """Waits until all other nodes have confirmed."""

        def pending(found):
            return [place["nodeId"] for place in found["places"] if place["state"] == "pending"]

        self.wait_for_receipt(
            lambda found: set(pending(found)) <= set(node_ids), f"only the nodes {node_ids} are pending"
        )
        found = self.receipt()
        assert found["state"] == "pending"
        assert pending(found) == list(node_ids)

    def check_complete(self, *nodes):
        """No copy may exist as soon as the receipt says `complete`."""
        self.wait_for_receipt(lambda found: found["state"] == "complete", f"the erasure in {self.name} is complete")
        assert self.copies(*nodes) == []

    def check_erased(self):
        self.check_complete()
        self.check_records()
