"""Brokers without logs and without an image. Each has its own connection, sends heartbeats, and fetches the metadata log."""

import contextlib
import itertools
import struct
import threading
import time
import uuid

from bench.replication import HEARTBEAT_SECONDS
from tests.harness import wire
from tests.harness.broker import CLUSTER_ID
from tests.harness.checks import check
from tests.harness.clusters import CONTROLLER, error_of

# The defaults of a real broker.
FETCH_WAIT_MS, FETCH_BYTES, RETRY_SECONDS = 500, 1 << 20, 0.05
FEATURES = ["metadata", "kraft", "eligible.leader.replicas", "group", "share", "streams", "transaction"]
METADATA_TOPIC_ID = str(uuid.UUID(int=1))
# Base offset, length, leader epoch and last offset delta. The length excludes the first 12 bytes.
BATCH_HEADER = struct.Struct(">qii7xi")


class SimulatedBroker(threading.Thread):
    """As a context, the broker runs in a thread. It discards the records that it fetches."""

    def __init__(self, cluster, broker_id):
        super().__init__(daemon=True)
        self.cluster, self.id = cluster, broker_id
        self.epoch = register(cluster.active_controller(), broker_id)
        self.offset, self.last_epoch, self.leader_epoch = 0, 0, 0
        self.is_fenced, self.stopped = True, threading.Event()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopped.set()

    def run(self):
        for node in itertools.cycle(self.cluster.controllers):
            with contextlib.suppress(OSError, wire.Closed), contextlib.closing(node.connect(CONTROLLER)) as connection:
                self.follow(connection)
            if self.stopped.wait(RETRY_SECONDS):
                return

    def follow(self, connection):
        """Returns when the controller is not active, or when the broker stops."""
        while not self.stopped.is_set() and self.heartbeat(connection):
            due = time.monotonic() + HEARTBEAT_SECONDS
            while time.monotonic() < due:
                self.fetch(connection)

    def heartbeat(self, connection, want_fence=False):
        response = connection.ask(
            "BrokerHeartbeat",
            2,
            {
                "broker_id": self.id,
                "broker_epoch": self.epoch,
                "current_metadata_offset": self.offset - 1,
                "want_fence": want_fence,
                "cordoned_log_dirs": [],
            },
        )
        self.is_fenced = response["is_fenced"]
        return response["error_code"] == 0

    def fetch(self, connection):
        position = {
            "current_leader_epoch": self.leader_epoch,
            "fetch_offset": self.offset,
            "last_fetched_epoch": self.last_epoch,
            "partition_max_bytes": FETCH_BYTES,
        }
        response = connection.ask(
            "Fetch",
            17,
            {
                "replica_state": {"replica_id": self.id},
                "max_wait_ms": FETCH_WAIT_MS,
                "max_bytes": FETCH_BYTES,
                "topics": [{"topic_id": METADATA_TOPIC_ID, "partitions": [position]}],
            },
        )
        (data,) = response["responses"][0]["partitions"]
        self.leader_epoch = max(self.leader_epoch, data["current_leader"]["leader_epoch"])
        self.advance(data)
        if data["error_code"]:
            time.sleep(RETRY_SECONDS)

    def advance(self, data):
        """Continues after the fetched batches. The broker skips a snapshot without fetching it."""
        for end in (data["diverging_epoch"], data["snapshot_id"]):
            if end["end_offset"] >= 0:
                self.offset, self.last_epoch = end["end_offset"], end["epoch"]
        records = memoryview(data["records"] or b"")
        while records:
            base_offset, length, self.last_epoch, last_delta = BATCH_HEADER.unpack_from(records)
            self.offset, records = base_offset + last_delta + 1, records[12 + length :]


def register(controller, broker_id):
    """Registers a broker that supports all levels of all features. Returns its epoch."""
    features = [
        {"name": f"{name}.version", "min_supported_version": 0, "max_supported_version": 2**15 - 1} for name in FEATURES
    ]
    response = controller.ask(
        "BrokerRegistration",
        4,
        {
            "broker_id": broker_id,
            "cluster_id": CLUSTER_ID,
            "incarnation_id": str(uuid.uuid4()),
            "features": features,
            "rack": None,
            "listeners": [{"name": "PLAINTEXT", "host": f"broker-{broker_id}.invalid", "port": 9092}],
            "log_dirs": [str(uuid.uuid4())],
        },
        CONTROLLER,
    )
    check(response["error_code"] == 0, f"the registration of broker {broker_id} failed with {error_of(response)}")
    return response["broker_epoch"]
