"""A cluster with TLS, SASL and the authorizer on each listener."""

import shutil
import ssl
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.harness import wire
from tests.harness.checks import check
from tests.harness.clusters import BROKER, COMBINED, Cluster, Node, error_of
from tests.harness.commands import yeoul
from tests.harness.security.acls import SECONDS_MAX
from tests.harness.security.certificates import Authority
from tests.harness.security.listeners import PASSWORD, SESSION_MS, USER
from tests.harness.security.settings import jaas, key_store, of_listener, trust_store, write_settings

NODE_PASSWORD = "between nodes"
PLAIN = jaas("PLAIN", username="node", password=NODE_PASSWORD, user_node=NODE_PASSWORD)
# Each listener requires a client certificate, so that a renewal fails if outgoing connections keep the old certificate.
SETTINGS = {
    "inter.broker.listener.name": "BROKER",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
    "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "connections.max.reauth.ms": SESSION_MS,
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:node;User:CN=node",
    **of_listener(
        "BROKER",
        {
            "ssl.client.auth": "required",
            "plain.sasl.jaas.config": PLAIN,
            "scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512", username="node", password=NODE_PASSWORD),
        },
    ),
    **of_listener(
        "CONTROLLER",
        {"ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN", "plain.sasl.jaas.config": PLAIN},
    ),
}


class SecuredNode(Node):
    """A node with its own copies of the stores. The requests of the test log in as a node."""

    def stores(self) -> dict[str, object]:
        """The settings of the key store and the trust store."""
        return {**key_store(self.home / "node.pem"), **trust_store(self.home / "trusted.pem")}

    def properties(self) -> dict[str, object]:
        usual = super().properties()
        protocols = f"BROKER:SASL_SSL,CONTROLLER:{self.cluster.controller_protocol}"
        return {
            **usual,
            "listeners": usual["listeners"].replace("PLAINTEXT", "BROKER"),
            "listener.security.protocol.map": protocols,
            **self.stores(),
        }

    def connect(self, role: str = BROKER, seconds: float = SECONDS_MAX) -> wire.Connection:
        connection = super().connect(role, seconds)
        context = ssl.create_default_context(cafile=self.cluster.trusted)
        context.load_cert_chain(self.cluster.identity)
        connection.socket = context.wrap_socket(connection.socket, server_hostname=self.host)
        if role == BROKER or self.cluster.controller_protocol == "SASL_SSL":
            connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"})
            connection.ask("SaslAuthenticate", 1, {"auth_bytes": f"\0node\0{NODE_PASSWORD}".encode()})
        return connection

    def reload(self) -> None:
        """Sets the stores of both listeners to their current paths, which makes the node read the files again."""
        settings = {**of_listener("BROKER", self.stores()), **of_listener("CONTROLLER", self.stores())}
        configs = [{"name": key, "value": str(value)} for key, value in settings.items() if key.endswith("location")]
        resource = {"resource_type": 4, "resource_name": str(self.id), "configs": configs}
        (result,) = self.ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"]
        check(
            result["error_code"] == 0, f"node {self.id} did not reload: {error_of(result)}: {result['error_message']}"
        )


class SecuredCluster(Cluster):
    """Nodes with the super user `node` and the user `USER`. `controller_protocol` is SSL or SASL_SSL."""

    node_class = SecuredNode

    def __init__(
        self,
        home: Path | str,
        controller_protocol: str,
        roles: Sequence[str] = (COMBINED,) * 3,
        kinds: Sequence[str] | None = None,
    ) -> None:
        super().__init__(home, roles, kinds, SETTINGS)
        self.controller_protocol = controller_protocol
        self.authority = Authority(home, "old")
        # The stores of the test and of the tools.
        self.trusted, self.identity = (
            shutil.copy(self.authority.certificate, f"{home}/trusted.pem"),
            self.authority.issue("node"),
        )
        users = {"node": NODE_PASSWORD, USER: PASSWORD}
        for node in self.nodes:
            node.home.mkdir()
            node.format_flags = [
                *node.format_flags,
                *(f'--add-scram=SCRAM-SHA-512=[name={name},password="{word}"]' for name, word in users.items()),
            ]
        self.distribute({"node.pem": self.identity, "trusted.pem": self.trusted})

    def distribute(self, files: Mapping[str, Path | str]) -> None:
        """Copies {name: source} into the folder of each node, and lets the running nodes reload their stores."""
        for node in self.nodes:
            for name, source in files.items():
                shutil.copy(source, node.home / "next").replace(node.home / name)
            if node.process:
                node.reload()

    def flags(self, user: str = USER, password: str = PASSWORD) -> list[str]:
        """The connection flags of a tool."""
        settings = {
            "security.protocol": "SASL_SSL",
            **key_store(self.identity),
            **trust_store(self.trusted),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": jaas("SCRAM-SHA-512", username=user, password=password),
            "retries": 1000,
        }
        return [
            "--bootstrap-server",
            self.bootstrap,
            "--command-config",
            write_settings(f"{self.home}/{user}.properties", settings),
        ]

    def tool(self, line: str, *login: str) -> str:
        """The output of a command of Yeoul, which must succeed. `login` is a user and a password."""
        command, *words = line.split()
        return yeoul(command, *self.flags(*login), *words, seconds=SECONDS_MAX).stdout

    def restart_in_turn(self) -> None:
        for node in self.nodes:
            node.stop()
            self.start(node.id)
            self.wait_until_in_sync()
