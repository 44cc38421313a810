"""Yeoul starts with the unchanged `server.properties` of typical installations, and `yeoul migrate check` predicts it.

With NIGHTLY=1, Apache Kafka formats the directories and runs first. Otherwise only Yeoul runs.
"""

import re
import subprocess
from pathlib import Path

import pytest

from tests.harness.broker import START_SECONDS_MAX, Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.migration_verdicts import SECONDS_MAX, Verdict
from tests.harness.ports import reserve_port
from tests.harness.scale import NIGHTLY

FILES = Path(__file__).parent / "properties"
PACKAGE = "org.apache.kafka.common.security"
JAAS_FILE = f"""
/* The first module is also the login of the broker. */
KafkaServer {{
    {PACKAGE}.plain.PlainLoginModule required
    username="admin"
    password="admin-secret"
    user_admin="admin-secret";
    {PACKAGE}.scram.ScramLoginModule required;
}};
"""


class Installation(Broker):
    """A node with a file of `properties/`, and with all secrets that these files name."""

    def __init__(self, home, name):
        super().__init__(home, "apache-kafka" if NIGHTLY else "yeoul")
        internal_port = reserve_port()
        self.bootstrap, self.file, self.is_secured = (
            f"localhost:{self.port}",
            self.home / "server.properties",
            name != "plain",
        )
        values = {"HOME": self.home, "CLIENT": self.port, "CONTROLLER": self.controller_port, "INTERNAL": internal_port}
        self.file.write_text(
            re.sub("@([A-Z]+)@", lambda found: str(values[found[1]]), (FILES / f"{name}.properties").read_text())
        )
        self.environment = {"HOST_NAME": "localhost", "STORE_PASSWORD": "store-secret"}
        self.format_flags = [
            "--standalone",
            *(f"--add-scram=SCRAM-SHA-512=[name={user},password={user}-secret]" for user in ("admin", "ann")),
        ]
        self.write_secrets()
        if name == "chart":
            self.write_java_files()

    def run(self, line):
        subprocess.run(line.split(), cwd=self.home, check=True, capture_output=True, timeout=SECONDS_MAX)

    def write_secrets(self):
        (self.home / "rack.id").write_text("zone-a\n")
        (self.home / "secrets.properties").write_text("store=store-secret\n")
        self.run(
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /O=example/CN=localhost -keyout node.key "
            "-out node.crt -addext subjectAltName=DNS:localhost"
        )
        self.run(
            "openssl pkcs12 -export -name node -inkey node.key -in node.crt -out node.p12 -passout pass:store-secret"
        )

    def write_java_files(self):
        self.run(
            "keytool -J-XX:TieredStopAtLevel=1 -importkeystore -srckeystore node.p12 -srcstorepass store-secret -srcalias node "
            "-destkeystore node.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret"
        )
        (self.home / "jaas.conf").write_text(JAAS_FILE)
        self.environment["KAFKA_OPTS"] = f"-Djava.security.auth.login.config={self.home}/jaas.conf"

    def write_properties(self):
        return str(self.file)

    def commands(self):
        variables = [f"{key}={value}" for key, value in self.environment.items()]
        options = self.environment.get("KAFKA_OPTS", "").split() if self.kind != "yeoul" else []
        return [["env", *variables, program, *options, *words] for program, *words in super().commands()]

    def login(self, user="admin"):
        path = self.home / f"{user}.properties"
        path.write_text(
            f"security.protocol=SASL_SSL\nssl.truststore.location={self.home}/node.crt\nsasl.mechanism=SCRAM-SHA-512\n"
            f'sasl.jaas.config={PACKAGE}.scram.ScramLoginModule required username="{user}" password="{user}-secret";\n'
        )
        return ["--command-config", path] if self.is_secured else []

    def tool(self, command, *words, **options):
        return yeoul(command, "--bootstrap-server", self.bootstrap, *self.login(), *words, **options).stdout

    def answers(self):
        assert self.process.poll() is None, f"{self.kind} exited: {self.last_words()}"
        done = yeoul("cluster", "list-endpoints", "--bootstrap-server", self.bootstrap, *self.login(), code=None)
        return "unfenced" in done.stdout

    def verdict(self, *flags, user="admin"):
        return Verdict(self.bootstrap, *self.login(user), *flags, environment=self.environment)


def missing_permissions(node):
    """Each round grants the ACLs that the report names. Only the last report may be complete."""
    node.verdict(user="ann").has(
        "blocker", "not checked: the settings of the broker", "not checked: the metadata quorum"
    )
    granted = set()

    def grant():
        verdict = node.verdict(user="ann")
        gaps = [line for line in verdict.findings("blocker") + verdict.findings("warning") if "User:NAME" in line]
        for words in {re.search("User:NAME (.*)`", line)[1].replace("'", "") for line in gaps} - granted:
            node.tool("acls", "--add", "--allow-principal", "User:ann", *words.split())
            granted.add(words)
        return not gaps and verdict

    wait_until(grant, START_SECONDS_MAX, "the named ACLs suffice").has_only("blocker")
    assert len(granted) == 4, f"the reports name {granted}"


@pytest.mark.parametrize("name", sorted(file.stem for file in FILES.iterdir()))
def test_yeoul_starts_with_the_file_as_the_check_says(tmp_path, name):
    with Installation(tmp_path, name) as node:
        node.tool("topics", "--create", "--topic", "orders")
        node.tool("produce", "--topic", "orders", stdin="first")
        node.verdict().has_only("blocker")
        verdict = node.verdict("--config", node.file).has_only("blocker")
        assert not re.search("not checked|running node|-secret", verdict.text), verdict.text

        if name == "chart":
            missing_permissions(node)
            wrong = node.home / "wrong.properties"
            for password in ("store-secret", "key-secret"):
                wrong.write_text(node.file.read_text().replace(password, "wrong"))
                node.verdict("--config", wrong).has_only("blocker", "node.jks.*another password")

        node.stop()
        node.kind = "yeoul"
        node.spawn()
        wait_until(node.answers, START_SECONDS_MAX, f"Yeoul starts; see {node.log}")
        read = node.tool("consume", "--topic", "orders", "--partition", 0, "--offset", "earliest", "--max-messages", 1)
        assert read == "first\n"
        assert node.verdict("--to", "apache-kafka").has_only("blocker").programs == {1: "Yeoul"}
