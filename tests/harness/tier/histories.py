"""A tiered topic that remembers its records."""

import base64
import re
import uuid
from pathlib import Path
from typing import Any, Self

from confluent_kafka import Producer

from tests.harness.batch import WRITTEN_MS
from tests.harness.checks import Failure, same
from tests.harness.clusters import SECONDS_MAX, Node
from tests.harness.isolation import read_committed
from tests.harness.tier.clusters import TieredCluster
from tests.harness.topics import LATEST, Topic, expect

# Special timestamps of ListOffsets.
EARLIEST_LOCAL, LATEST_TIERED = -4, -5
TOPIC_RESOURCE = 2
# A segment is full after about five batches.
SMALL_SEGMENTS = {"segment.index.bytes": 60, "index.interval.bytes": 1}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": 1}
UNTIERED = {"remote.storage.enable": "false", "local.retention.ms": -2}


class History(Topic):
    """A tiered topic with one partition. `expected` is {offset: value} of its committed records.

    Record `n` has the key `k<n>`, the value `{"n": <n>, "padding": "…"}` and the timestamp `WRITTEN_MS + n`, which is long ago.
    """

    cluster: TieredCluster

    def __init__(
        self, cluster: TieredCluster, name: str, replicas: list[int] | None = None, configs: dict | None = None
    ) -> None:
        super().__init__(
            cluster, name, replicas or [node.id for node in cluster.brokers], TIERED | SMALL_SEGMENTS | (configs or {})
        )
        self.expected, self.count = {}, 0
        (topic,) = self.leader().ask("Metadata", 12, {"topics": [{"name": name}]})["topics"]
        self.topic_id = topic["topic_id"]

    def send(self, producer: Producer, count: int, padding_bytes: int = 0, **fields: Any) -> dict[int, bytes]:
        """Returns {offset: value} of new records, without adding them to `expected`."""
        reports = []
        producer.list_topics(self.name, SECONDS_MAX)
        for n in range(self.count, self.count + count):
            producer.produce(
                self.name,
                f'{{"n": {n}, "padding": "{"." * padding_bytes}"}}',
                on_delivery=lambda *report: reports.append(report),
                **{"key": f"k{n}", "timestamp": WRITTEN_MS + n, **fields},
            )
        self.count += count
        same((producer.flush(SECONDS_MAX), [error for error, _ in reports if error]), (0, []))
        return {message.offset(): message.value() for _, message in reports}

    def add(self, count: int = 200, padding_bytes: int = 0, codec: str = "none", **fields: Any) -> Self:
        """Writes records in batches of up to ten."""
        self.expected |= self.send(
            self.cluster.producer(**{"batch.num.messages": 10, "compression.type": codec}),
            count,
            padding_bytes,
            **fields,
        )
        return self

    def offset(self, timestamp: int) -> int:
        """The leader's answer to ListOffsets."""
        fields = {"replica_id": -1, "topics": [{"name": self.name, "partitions": [{"timestamp": timestamp}]}]}
        return expect(self.at_leader(lambda node: node.ask("ListOffsets", 9, fields)["topics"][0]["partitions"][0]))[
            "offset"
        ]

    def configure(self, configs: dict[str, Any], error: str = "NONE") -> str | None:
        """Changes settings, and returns the error message."""
        changes = [{"name": key, "value": str(value)} for key, value in configs.items()]
        fields = {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": self.name, "configs": changes}]}
        return expect(self.leader().ask("IncrementalAlterConfigs", 1, fields)["responses"][0], error)["error_message"]

    def keep_local(self) -> Self:
        """Ends the local retention, so that new records stay on the brokers' disks."""
        self.configure({"local.retention.ms": -2})
        fields = {
            "resources": [
                {
                    "resource_type": TOPIC_RESOURCE,
                    "resource_name": self.name,
                    "configuration_keys": ["local.retention.ms"],
                }
            ]
        }
        for node in self.cluster.running_brokers():
            self.cluster.until(
                lambda node=node: node.ask("DescribeConfigs", 4, fields)["results"][0]["configs"][0]["value"] == "-2",
                "the setting applies",
            )
        return self

    def segments(self, node: Node) -> list[int]:
        """The base offsets of a broker's segment files."""
        return sorted(int(path.stem) for path in node.data.glob(f"{self.name}-0/*.log"))

    def objects(self, suffix: str = "") -> list[str]:
        """The sorted keys of this topic in the store, of all generations."""
        folder = base64.urlsafe_b64encode(uuid.UUID(self.topic_id).bytes).decode().rstrip("=")
        return sorted(key for key in self.cluster.store.keys() if f"/{folder}" in key and key.endswith(suffix))

    def wait_until_only_in_tier(self) -> Self:
        """Waits until no running broker has a segment with a record."""
        end = self.offset(LATEST)
        self.cluster.until(
            lambda: self.offset(LATEST_TIERED) >= end - 1, f"the tier of {self.name} reaches offset {end}"
        )
        self.cluster.until(
            lambda: self.offset(EARLIEST_LOCAL) >= end, f"the local log of {self.name} starts at offset {end}"
        )
        self.cluster.until(
            lambda: all(base >= end for node in self.cluster.running_brokers() for base in self.segments(node)),
            f"all replicas of {self.name} delete their segments",
        )
        return self

    def wait_until_no_garbage(self) -> Self:
        """Waits until the store has one manifest, and exactly the objects that it names."""

        def is_clean() -> bool:
            keys = self.objects()
            manifest = max(key for key in keys if key.endswith(".manifest"))
            names = re.findall(rb"\d{20}\.\d+\.[0-9a-f]{16}", self.cluster.store.read(manifest))
            return {Path(key).name for key in keys if key != manifest} == {
                f"{it.decode()}.{kind}" for it in names for kind in ("log", "index")
            }

        try:
            self.cluster.until(is_clean, "the listing equals the manifest")
        except AssertionError as failure:
            raise Failure(f"{failure}; the store has {self.objects()}") from None
        return self

    def check_records(self, start: int = 0, **settings: Any) -> Self:
        """librdkafka reads exactly the expected records from `start` on, each once and in order."""
        settings = {"check.crcs": True, "auto.offset.reset": "error", **settings}
        found = [
            (it.offset(), it.value()) for it in read_committed(self.leader().bootstrap, self.name, settings=settings)
        ]
        same(found, sorted(it for it in self.expected.items() if it[0] >= start))
        return self
