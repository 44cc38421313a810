"""The hosts of docs/how-to/operate/migration.md: a secured cluster whose nodes run the commands of that page.

Each host has its own `/etc` and `/usr` below its home. The host itself plays systemd, because a test cannot create system services.
It reads the unit with its drop-in files, runs `ExecStart=`, and waits for the notification of a service with `Type=notify`.
"""

import contextlib
import os
import re
import select
import shlex
import shutil
import socket
import subprocess
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX, yeoul_binary
from tests.harness.checks import check
from tests.harness.clusters import BROKER, COMBINED
from tests.harness.logs import spawn_logged
from tests.harness.security.certificates import openssl
from tests.harness.security.clusters import NODE_PASSWORD, SETTINGS, SecuredCluster, SecuredNode
from tests.harness.security.settings import jaas, key_store, of_listener, trust_store, write_settings

PAGE = REPOSITORY / "docs/how-to/operate/migration.md"
BLOCK = re.compile(r"^ *```sh\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
COMMAND_SECONDS_MAX = 240


def commands_of(heading: str) -> list[str]:
    """The commands in the `sh` blocks between a heading of the page and the next heading."""
    section = re.search(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    check(section and BLOCK.search(section[1]), f"{PAGE.name} has no commands under {heading!r}")
    return [
        line for block in BLOCK.findall(section[1]) for line in textwrap.dedent(block).replace("\\\n", "").splitlines()
    ]


class Host(SecuredNode):
    """A node with the files of an installation, and the unit `kafka.service`."""

    def install_apache_kafka(self) -> None:
        """Creates the files that the page expects. Nothing writes `server.properties` afterwards."""
        self.release, self.variables = self.kind, []
        self.settings, self.unit = (
            self.home / "etc/kafka/server.properties",
            self.home / "etc/systemd/system/kafka.service",
        )
        for folder in (self.settings.parent, self.unit.parent, self.home / "usr/local/bin"):
            folder.mkdir(parents=True)
        self.settings.write_text(Path(self.write_properties()).read_text())
        self.settings.chmod(0o444)
        (self.settings.parent / "admin.properties").symlink_to(self.cluster.admin_settings())
        (self.settings.parent / "controller-admin.properties").symlink_to(self.cluster.admin_settings("PLAIN"))
        self.unit.write_text(
            f"[Service]\nType=simple\nExecStart={shlex.join([*self.commands()[1], str(self.settings)])}\n"
        )
        self.reload_unit()

    def follow(
        self,
        heading: str,
        around: Callable[[str], contextlib.AbstractContextManager] = lambda command: contextlib.nullcontext(),
    ) -> str:
        """Runs the commands of a section, each in the context `around(command)`. Returns their output."""
        output = ""
        for command in commands_of(heading):
            with around(command):
                output += self.execute(command) or ""
        return output

    def execute(self, command: str) -> str | None:
        """Runs a command of the page. Returns its output, unless it calls systemd or sets a variable."""
        if command.startswith("systemctl "):
            actions = {"stop kafka": self.stop_unit, "start kafka": self.start_unit, "daemon-reload": self.reload_unit}
            return actions[command.removeprefix("systemctl ")]()
        if re.match(r"\w+=", command):
            return self.variables.append(self.adapted(command))
        script = "\n".join([*self.variables, self.adapted(command)])
        environment = {**os.environ, "PATH": f"{self.home}/usr/local/bin:{os.environ['PATH']}"}
        done = subprocess.run(
            ["bash", "-euc", script],
            cwd=self.home,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
        )
        check(
            done.returncode == 0,
            f"node {self.id}: `{command}` exited with {done.returncode}: {done.stdout}{done.stderr}",
        )
        return done.stdout

    def adapted(self, command: str) -> str:
        """The command with the addresses and paths of the test, for a user other than root."""
        command = re.sub(
            r"^install yeoul (\S+)",
            rf"ln -s {Path(yeoul_binary()).resolve()} \1/yeoul",
            command.removeprefix("runuser -u kafka -- "),
        )
        return re.sub(r"(?<=[ =])/(etc|usr/local/bin)/", rf"{self.home}/\1/", command).replace(
            "host1:9092,host2:9092,host3:9092", self.cluster.bootstrap
        )

    def reload_unit(self) -> None:
        """As in systemd, a second `ExecStart=` is an error unless an empty value precedes it."""
        self.service = {}
        for path in [self.unit, *sorted(self.unit.parent.glob("kafka.service.d/*.conf"))]:
            for key, value in re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE):
                check(not (key == "ExecStart" and value and self.service.get(key)), f"{path} adds a second ExecStart=")
                self.service[key] = value

    def stop_unit(self) -> None:
        if self.process:
            self.stop()

    def start_unit(self) -> None:
        path = self.home / "notify"
        path.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
            notifications.bind(str(path))
            self.spawn(NOTIFY_SOCKET=str(path))
            if self.service["Type"] == "notify":

                def is_ready() -> bool:
                    readable, _, _ = select.select([notifications], [], [], 0)
                    return bool(readable) and b"READY=1" in notifications.recv(4096)

                self.cluster.until(is_ready, f"node {self.id} notifies systemd", START_SECONDS_MAX)

    def spawn(self, **variables: str) -> None:
        """Starts the command of the unit without waiting for it."""
        check(not self.process, f"node {self.id} still runs")
        command = shlex.split(self.service["ExecStart"])
        self.kind = "yeoul" if command[0].endswith("/yeoul") else self.release
        # Nodes on the same machine would compete for the default port.
        flags = ["--override", "yeoul.http.listener="] if self.kind == "yeoul" else []
        self.process = spawn_logged([*command, *flags], self.log, env={**os.environ, **variables})

    def renew_certificate(self, name: str) -> None:
        """Sets a new key store whose password exists only in the metadata. Waits until the broker presents its certificate."""
        before, path, password = self.certificate(), self.home / f"{name}.p12", f"{name}-{self.id}-secret"
        openssl(
            "pkcs12",
            "-export",
            "-in",
            self.cluster.authority.issue("node"),
            "-out",
            path,
            "-passout",
            f"pass:{password}",
        )
        store = {
            "ssl.keystore.type": "PKCS12",
            "ssl.keystore.location": path,
            "ssl.keystore.password": password,
            "ssl.key.password": password,
        }
        settings = ",".join(f"{key}={value}" for key, value in of_listener("BROKER", store).items())
        self.cluster.administer(f"configs --alter --broker {self.id} --add-config {settings}")
        self.cluster.until(lambda: self.certificate() != before, f"node {self.id} presents its new certificate")

    def certificate(self) -> str:
        """The serial number of the certificate that the broker presents."""
        with self.connect().socket as connection:
            return connection.getpeercert()["serialNumber"]


class Hosts(SecuredCluster):
    """A cluster of an Apache Kafka release, with TLS, SCRAM, ACLs and delegation tokens."""

    node_class = Host

    def __init__(
        self,
        home: Path | str,
        release: str,
        jvm: Sequence[str],
        roles: Sequence[str] = (COMBINED,) * 3,
        properties: dict | None = None,
    ) -> None:
        super().__init__(home, "SASL_SSL", roles, [release] * len(roles))
        # A renewal overwrites the file that the authority has issued.
        self.identity = shutil.copy(self.identity, f"{home}/client.pem")
        self.properties = {
            **SETTINGS,
            "connections.max.reauth.ms": 0,
            "listener.name.broker.ssl.client.auth": "none",
            "delegation.token.secret.key": "the key of all tokens",
            **(properties or {}),
        }
        for node in self.nodes:
            node.jvm = jvm
            node.install_apache_kafka()

    def admin_settings(self, mechanism: str = "SCRAM-SHA-512") -> str:
        """The path of a file with the client settings of a super user."""
        return write_settings(
            f"{self.home}/admin-{mechanism}.properties",
            {
                "bootstrap.servers": self.bootstrap,
                "security.protocol": "SASL_SSL",
                **key_store(self.identity),
                **trust_store(self.trusted),
                "sasl.mechanism": mechanism,
                "sasl.jaas.config": jaas(mechanism, username="node", password=NODE_PASSWORD),
            },
        )

    def administer(self, line: str) -> str:
        """Runs a command of Yeoul as a super user."""
        return self.tool(line, "node", NODE_PASSWORD)

    def in_order(self) -> list[Host]:
        """The nodes in the order of the page: brokers, standby controllers, and the active controller."""
        active = self.active_controller()
        return sorted(self.nodes, key=lambda node: (node is active, node.roles != BROKER))
