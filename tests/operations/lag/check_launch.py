"""An operator follows the printed fixes of `yeoul status --production`, until all checks pass."""

import json
import re
import shlex
import tempfile
from pathlib import Path

import pytest

from tests.harness.clusters import BROKER, COMBINED, CONTROLLER, WITH_WITNESS, Cluster
from tests.harness.lag import shell
from tests.harness.ports import reserve_ports

pytestmark = pytest.mark.nightly


def succeed(line):
    done = shell(line)
    assert done.returncode == 0, f"{line} failed: {done.stdout}{done.stderr}"
    return done.stdout


class Operator:
    def __init__(self, cluster):
        self.cluster = cluster
        self.status = f"yeoul status --production --bootstrap-server {cluster.bootstrap}"
        self.node_ports = reserve_ports(len(cluster.nodes))
        self.values = {
            "DIR": f"{cluster.home}/secure",
            "HOST": "127.0.0.1",
            "NAME": "shop",
            "TOPIC": "orders",
            "GROUP": "billing",
            "s3://BUCKET/PREFIX": f"file://{cluster.home}/store",
        }

    def checks(self):
        """Waits until the cluster is healthy, and returns the checks by name."""

        def healthy():
            report = json.loads(shell(f"{self.status} --output json").stdout or "{}")
            return (
                report.get("canStopNode")
                and all(node["state"] == "running" for node in report["nodes"])
                and report["checks"]
            )

        return {found["name"]: found for found in self.cluster.until(healthy, "the cluster is healthy")}

    def filled(self, line, more=None):
        values = self.values | (more or {})
        return re.sub(rf"\b({'|'.join(values)})\b", lambda found: str(values[found[0]]), line)

    def follow(self, fix):
        for instruction, block in re.findall(r"^(\S.*)((?:\n  .*)+)", "\n".join(fix), re.MULTILINE):
            lines = block.split("\n  ")[1:]
            if lines[0].startswith("yeoul "):
                for line in lines:
                    self.run(self.filled(line))
            else:
                self.restart(self.cluster.brokers if "each broker" in instruction else self.cluster.nodes, lines)

    def run(self, command):
        if command.startswith("yeoul status"):
            self.status = command
        elif command.startswith("yeoul users add"):
            path = Path(self.values["DIR"]) / "client.properties"
            password = re.search('password="(.*)"', path.read_text())[1]
            succeed(f"echo {shlex.quote(password)} | {command} --password-file -")
            path.write_text(path.read_text().replace("127.0.0.1:9092", self.cluster.bootstrap))
        else:
            succeed(command)

    def restart(self, nodes, lines):
        for node in nodes:
            own = {
                "9092": node.port,
                "9093": node.controller_port,
                "9094": self.node_ports[node.id - 1],
                "ZONE": f"zone-{node.id}",
            }
            for line in lines:
                key, value = self.filled(line, own).split("=", 1)
                node.extra[key] = value if node in self.cluster.brokers else re.sub("CLIENTS://.*?,", "", value)
        self.cluster.stop()
        for node in self.cluster.nodes:
            node.spawn()
        # The fix for logins changes the command only after its restart.
        if not any(line.startswith("listeners=") for line in lines):
            self.checks()

    def check_korean(self, found):
        text = shell(f"LC_ALL=ko_KR.UTF-8 {self.status}").stdout
        for line in [found["finding"], *found["fix"]]:
            assert (line in text) == line.startswith("  "), f"only commands and settings stay English: {line}\n{text}"


@pytest.fixture
def cluster(roles):
    # The machine's own disk can be too full for the checklist.
    with tempfile.TemporaryDirectory(prefix="yeoul-launch-", dir="/dev/shm") as home, Cluster(home, roles) as cluster:
        yield cluster


@pytest.mark.parametrize("roles", [[COMBINED] * 3, WITH_WITNESS], ids=["three-brokers", "witness"])
def test_all_checks_pass_after_the_printed_fixes(cluster):
    cluster.create_topic("orders", [[1]], {"min.insync.replicas": 1})
    operator = Operator(cluster)
    succeed(f"echo first | yeoul produce orders --bootstrap-server {cluster.bootstrap}")
    assert operator.checks()["logins"]["finding"].endswith("(node 1, 2, 3)"), "the check omits a node"

    followed = []
    while found := next((it for it in operator.checks().values() if it["passes"] is False), None):
        assert found["finding"] not in followed, f"the fix has not helped: {found}"
        followed.append(found["finding"])
        operator.check_korean(found)
        operator.follow(found["fix"])

    cluster.until(lambda: shell(operator.status).returncode == 0, "all checks pass")

    consume = "yeoul consume orders --from-beginning --exit-at-end --command-config DIR/client.properties"
    assert succeed(operator.filled(consume)) == "first\n"


@pytest.mark.parametrize("roles", [[CONTROLLER, BROKER]], ids=["controller-and-broker"])
def test_a_separate_controller_makes_a_check_unknown(cluster):
    operator = Operator(cluster)
    found = operator.checks()["disk space"]
    assert found["passes"] is None
    assert found["finding"].endswith("(node 1)"), found
    operator.check_korean(found)
