"""A cluster with a store, and a tiered topic that remembers its records."""

import base64
import contextlib
import json
import re
import subprocess
import time
import uuid
from pathlib import Path

from confluent_kafka import Producer

from tests.harness.batch import WRITTEN_MS
from tests.harness.broker import yeoul_binary
from tests.harness.checks import Failure, check, same
from tests.harness.clusters import SECONDS_MAX, Cluster
from tests.harness.erasures import files_below
from tests.harness.isolation import read_committed
from tests.harness.object_stores import Link
from tests.operations.console.web import Browser, add_console
from tests.replication.cluster.topics import LATEST, Topic, expect

EARLIEST_LOCAL, LATEST_TIERED = -4, -5
TOPIC_RESOURCE = 2
# A segment is full after about five batches.
SMALL_SEGMENTS = {"segment.index.bytes": 60, "index.interval.bytes": 1}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": 1}
PROPERTIES = {
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 6_000,
    "leader.imbalance.check.interval.seconds": 86_400,
    "log.retention.ms": -1,
    "yeoul.journal.bytes.max": 16 << 20,
    "auto.create.topics.enable": "false",
    "group.share.assignment.interval.ms": 0,
    **{
        f"{name}.num.partitions": 1
        for name in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
    },
}
SHORT_INTERVALS = {
    "remote.log.manager.task.interval.ms": 200,
    "remote.log.manager.task.retry.backoff.max.ms": 1_000,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 200,
    "log.segment.delete.delay.ms": 0,
    "log.cleaner.backoff.ms": 200,
    "yeoul.tier.backup.interval.ms": 1_000,
    "yeoul.tier.heartbeat.interval.ms": 400,
}


class Directory(contextlib.nullcontext):
    """A store in the folder `path`, with the interface of the servers in `object_stores`."""

    def __init__(self, home, bucket):
        super().__init__(self)
        self.path = Path(home, bucket)
        self.path.mkdir(parents=True)
        self.url = f"file://{self.path}"

    def keys(self):
        return [str(path.relative_to(self.path)) for path in files_below(self.path)]

    def read(self, key):
        with contextlib.suppress(FileNotFoundError):
            return (self.path / key).read_bytes()
        return b""


class TieredCluster(Cluster):
    """Each node has a console. If the store is a server, each node reaches it through its own `link`."""

    def __init__(self, home, roles, store, properties=SHORT_INTERVALS):
        super().__init__(
            home,
            roles,
            properties={
                **PROPERTIES,
                "remote.log.storage.system.enable": "true",
                "rsm.config.url": store.url,
                **properties,
            },
        )
        self.store = store
        for node in map(add_console, self.nodes):
            if not isinstance(store, Directory):
                node.link = Link(store)
                node.extra |= {f"rsm.config.{key}": value for key, value in store.options(node.link.address).items()}

    def restart(self):
        """Kills and starts all nodes, which empties their caches."""
        self.kill()
        self.start().wait_until_in_sync()

    def is_barred(self):
        return json.loads(self.yeoul("storage", "claim", "--output", "json").stdout)["wasBarred"]

    def lift_bar(self):
        """Waits until the cluster is barred from its store, and then claims the store."""
        self.wait_until_in_sync()
        self.until(self.is_barred, "the cluster is barred")
        self.yeoul("storage", "claim", "--execute")
        return self

    def metrics(self, name):
        """The values of a metric on the running brokers that have it."""
        lines = [
            line for node in self.running_brokers() for line in Browser(node).get("/metrics").body.decode().splitlines()
        ]
        return [float(line.split()[-1]) for line in lines if line.startswith(name)]

    def wait_for_point(self):
        """Waits for a round that begins after this call. The restore point of an idle cluster stays the same from then on."""
        begin = time.monotonic()

        def is_younger():
            waited = time.monotonic() - begin
            return any(age < waited for age in self.metrics("yeoul_backup_point_age_seconds"))

        self.until(is_younger, "a new round for a restore point succeeds")

    def lose_all_disks(self):
        """Kills all nodes, and starts an empty cluster with the same id, addresses and settings."""
        self.kill()
        for node in self.nodes:
            node.replace_disk()
        self.start()

    def yeoul(self, *words, code=0, **options):
        """Runs a command on this cluster, checks its exit code, and returns the finished process."""
        command = [yeoul_binary(), *map(str, words), "--bootstrap-server", self.bootstrap]
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX, **options
        )
        check(done.returncode == code, f"{words} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done

    def producer(self, **settings):
        return Producer(
            {
                "bootstrap.servers": self.bootstrap,
                "enable.idempotence": True,
                "log_level": 0,
                "reconnect.backoff.max.ms": 200,
                **settings,
            }
        )

    def transactional_producer(self, name):
        producer = self.producer(**{"transactional.id": name})
        producer.init_transactions(SECONDS_MAX)
        return producer


class History(Topic):
    """A tiered topic with one partition. `expected` is {offset: value} of its committed records.

    Record `n` has the key `k<n>`, the value `{"n": <n>, "padding": "…"}` and the timestamp `WRITTEN_MS + n`, which is long ago.
    """

    def __init__(self, cluster, name, replicas=None, configs=None):
        super().__init__(
            cluster, name, replicas or [node.id for node in cluster.brokers], TIERED | SMALL_SEGMENTS | (configs or {})
        )
        self.expected, self.count = {}, 0
        (topic,) = self.leader().ask("Metadata", 12, {"topics": [{"name": name}]})["topics"]
        self.topic_id = topic["topic_id"]

    def send(self, producer, count, padding_bytes=0, **fields):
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

    def add(self, count=200, padding_bytes=0, codec="none", **fields):
        """Writes records in batches of up to ten."""
        self.expected |= self.send(
            self.cluster.producer(**{"batch.num.messages": 10, "compression.type": codec}),
            count,
            padding_bytes,
            **fields,
        )
        return self

    def offset(self, timestamp):
        fields = {"replica_id": -1, "topics": [{"name": self.name, "partitions": [{"timestamp": timestamp}]}]}
        return expect(self.at_leader(lambda node: node.ask("ListOffsets", 9, fields)["topics"][0]["partitions"][0]))[
            "offset"
        ]

    def configure(self, configs, error="NONE"):
        """Changes settings, and returns the error message."""
        changes = [{"name": key, "value": str(value)} for key, value in configs.items()]
        fields = {"resources": [{"resource_type": TOPIC_RESOURCE, "resource_name": self.name, "configs": changes}]}
        return expect(self.leader().ask("IncrementalAlterConfigs", 1, fields)["responses"][0], error)["error_message"]

    def keep_local(self):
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
                lambda: node.ask("DescribeConfigs", 4, fields)["results"][0]["configs"][0]["value"] == "-2",
                "the setting applies",
            )
        return self

    def segments(self, node):
        """The base offsets of a broker's segment files."""
        return sorted(int(path.stem) for path in node.data.glob(f"{self.name}-0/*.log"))

    def objects(self, suffix=""):
        """The sorted keys of this topic in the store, of all generations."""
        folder = base64.urlsafe_b64encode(uuid.UUID(self.topic_id).bytes).decode().rstrip("=")
        return sorted(key for key in self.cluster.store.keys() if f"/{folder}" in key and key.endswith(suffix))

    def wait_until_only_in_tier(self):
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

    def wait_until_no_garbage(self):
        """Waits until the store has one manifest, and exactly the objects that it names."""

        def is_clean():
            keys = self.objects()
            manifest = max(key for key in keys if key.endswith(".manifest"))
            names = re.findall(rb"\d{20}\.\d+\.[0-9a-f]{16}", self.cluster.store.read(manifest))
            return {Path(key).name for key in keys if key != manifest} == {
                f"{it.decode()}.{kind}" for it in names for kind in ("log", "index")
            }

        try:
            self.cluster.until(is_clean, "the listing equals the manifest")
        except Failure as failure:
            raise Failure(f"{failure}; the store has {self.objects()}") from None
        return self

    def check_records(self, start=0, **settings):
        """librdkafka reads exactly the expected records from `start` on, each once and in order."""
        settings = {"check.crcs": True, "auto.offset.reset": "error", **settings}
        found = [
            (it.offset(), it.value()) for it in read_committed(self.leader().bootstrap, self.name, settings=settings)
        ]
        same(found, sorted(it for it in self.expected.items() if it[0] >= start))
        return self
