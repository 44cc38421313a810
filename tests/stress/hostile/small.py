"""A broker with little memory that several users share, and the check of its peak memory."""

import base64
import re
import urllib.request
from pathlib import Path

from tests.harness.ports import reserve_port
from tests.harness.security.acls import PREFIXED, Client, acl, add_logins
from tests.harness.security.settings import jaas
from tests.harness.small_machines import Small

ANSWER_SECONDS = 20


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
        assert values, f"there is no metric {series}"
        return sum(values)


def peak(pid):
    """Returns the peak resident memory of the process in MB."""
    return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) / 1000


def assert_peak_fits(broker):
    """Since its start, the broker must have needed less memory than the machine has."""
    peak_mb = peak(broker.pid())
    print(f"the broker's peak memory is {peak_mb:.0f} MB")

    assert peak_mb < broker.memory_mb
