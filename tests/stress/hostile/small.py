"""Brokers on a machine with little memory. The test mounts a file over /proc/meminfo to simulate it, and therefore needs root."""

import base64
import re
import struct
import subprocess
import urllib.request
from pathlib import Path

from tests.harness.batch import batch, produce_body, record
from tests.harness.broker import Broker, ask, frame
from tests.harness.checks import check
from tests.harness.ports import reserve_port
from tests.operations.security.guarded import PREFIXED, Client, acl, add_logins
from tests.operations.security.secured import jaas
from tests.stress.hostile.connections import BACKLOG

MEMORY_MB = 256
PRODUCE, FETCH = 0, 1
ANSWER_SECONDS = 20
BATCHES = 300


class Small(Broker):
    """A broker in its own mount namespace, so that no other process sees the file."""

    def __init__(self, home, memory_mb=MEMORY_MB, properties=None):
        super().__init__(home, properties={**BACKLOG, **(properties or {})})
        self.memory_mb = memory_mb
        self.environment = []

    def spawn(self):
        """Starts the broker behind the mount."""
        meminfo = self.home / "meminfo"
        meminfo.write_text(f"MemTotal: {self.memory_mb * 1024} kB\n")
        mount = 'mount --bind "$0" /proc/meminfo && exec "$@"'
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [
                    "env",
                    *self.environment,
                    "unshare",
                    "--mount",
                    "sh",
                    "-c",
                    mount,
                    meminfo,
                    *self.commands()[1],
                    self.write_properties(),
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )


class Shared(Small):
    """A broker for several users. Each of the `owners` may use the topics, groups and transactional ids that start with its name. The user
    `nobody` has no permission, and `admin` has all. Each coordinator has one partition, so all users share it."""

    def __init__(self, home, memory_mb, owners, properties=None):
        passwords = {f"user_{user}": f"{user}-secret" for user in ("admin", "nobody", *owners)}
        super().__init__(
            home,
            memory_mb,
            {
                **{
                    f"listener.name.{name}.plain.sasl.jaas.config": jaas("PLAIN", **passwords)
                    for name in ("users", "operators")
                },
                "auto.create.topics.enable": "false",
                **{
                    f"{log}.num.partitions": 1
                    for log in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
                },
                **(properties or {}),
            },
        )
        add_logins(self)
        self.owners, self.http_port = owners, reserve_port()
        self.extra["yeoul.http.listener"] = f"127.0.0.1:{self.http_port}"

    def __enter__(self):
        try:
            return self.start().prepare()
        except BaseException:
            self.kill()
            raise

    def prepare(self):
        """Grants the permissions, creates a topic with the name of each owner, and waits for the coordinators."""
        with self.client("admin") as admin:
            admin.set_acls(
                *(
                    acl(user, "ALL", kind, user, PREFIXED)
                    for user in self.owners
                    for kind in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")
                )
            )
            self.topic_ids = {user: admin.create_topic(user) for user in self.owners}
        return self.await_coordinators()

    def await_coordinators(self):
        with self.client("admin") as admin:
            for key_type, key in enumerate(("admin", "admin", f"admin:{'A' * 22}:0")):
                admin.retry("FindCoordinator", 6, {"key_type": key_type, "coordinator_keys": [key]})
            admin.retry("OffsetFetch", 8, {"groups": [{"group_id": "admin"}]})
            admin.retry("InitProducerId", 4, {"transactional_id": "admin", "transaction_timeout_ms": 60_000})
        return self

    def client(self, user):
        """Returns a new connection of the user."""
        return Client(self.login_port, user)

    def metric(self, series):
        """Returns the sum of the samples whose line starts with `series`."""
        login = {"Authorization": "Basic " + base64.b64encode(b"admin:admin-secret").decode()}
        with urllib.request.urlopen(
            urllib.request.Request(f"http://127.0.0.1:{self.http_port}/metrics", headers=login), timeout=ANSWER_SECONDS
        ) as page:
            values = [float(line.split()[-1]) for line in page.read().decode().splitlines() if line.startswith(series)]
        check(values, f"there is no metric {series}")
        return sum(values)


def peak(pid):
    """Returns the peak resident memory of the process in MB."""
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1000


def load(broker):
    """Writes and reads more data than the machine has memory."""
    records = frame(PRODUCE, 7, produce_body("hostile", batch(record(bytes(900_000)))))
    for number in range(BATCHES):
        ask(broker.port, records, ANSWER_SECONDS)
        fetch = struct.pack(">iiiibi", -1, 0, 1, 1_000_000, 0, 1) + struct.pack(">h7sii", 7, b"hostile", 1, 0)
        ask(broker.port, frame(FETCH, 4, fetch + struct.pack(">qi", number // 2, 1_000_000)), ANSWER_SECONDS)
    return within(broker)


def within(broker):
    """Checks that the broker's peak memory is below the machine's memory."""
    check(peak(broker.pid()) < broker.memory_mb, f"the broker's peak memory is {peak(broker.pid()):.0f} MB")
    return f"a peak of {peak(broker.pid()):.0f} MB"
