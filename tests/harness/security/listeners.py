"""A broker with a listener for each security protocol. Apache Kafka accepts the same settings."""

from pathlib import Path

from tests.harness.broker import TEST_JVM, Broker
from tests.harness.ports import reserve_ports
from tests.harness.security.certificates import Authority
from tests.harness.security.oauth import SigningKey
from tests.harness.security.settings import PACKAGE, SCRAM, jaas, key_store, of_listener, trust_store

USER, PASSWORD = "ann", "ann's secret=1"
MECHANISMS = ["PLAIN", *SCRAM, "OAUTHBEARER"]
SESSION_MS = 1500


class SecuredBroker(Broker):
    """A broker with a PLAINTEXT listener and the listeners of `PROTOCOLS`. `address[name]` is the address of each."""

    PROTOCOLS = {
        "TLS": "SSL",
        "MUTUAL": "SSL",
        "ELSEWHERE": "SSL",
        "LOGIN": "SASL_PLAINTEXT",
        "BOTH": "SASL_SSL",
        "EXPIRING": "SASL_SSL",
        "CONTROLLER": "SASL_SSL",
    }

    def __init__(self, home: Path | str, kind: str | None = None, properties: dict[str, object] | None = None) -> None:
        self.authority, self.issuer = Authority(home, "authority"), SigningKey(Path(home), "issuer")
        self.keys = Path(home) / "jwks.json"
        self.keys.write_text(self.issuer.jwks)
        super().__init__(
            home, kind, properties, [*TEST_JVM, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{self.keys}"]
        )
        ports = reserve_ports(len(self.PROTOCOLS))
        self.address = {name: f"127.0.0.1:{port}" for name, port in zip(self.PROTOCOLS, ports, strict=True)}
        self.controller_port = ports[-1]
        self.stores = {
            "node": self.authority.issue("node"),
            "elsewhere": self.authority.issue("elsewhere", "DNS:other.example"),
        }
        self.client_store = self.authority.issue(USER)
        self.format_flags = [f'--add-scram={mechanism}=[name={USER},password="{PASSWORD}"]' for mechanism in SCRAM]

    def properties(self) -> dict[str, object]:
        listeners = [
            f"PLAINTEXT://{self.bootstrap}",
            *(f"{name}://{address}" for name, address in self.address.items()),
        ]
        plain = {
            "plain.sasl.jaas.config": jaas("PLAIN", username=USER, password=PASSWORD, **{f"user_{USER}": PASSWORD})
        }
        logins = {
            **plain,
            **{f"{mechanism.lower()}.sasl.jaas.config": jaas(mechanism) for mechanism in MECHANISMS[1:]},
            "oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        }
        return {
            **super().properties(),
            "listeners": ",".join(listeners),
            "advertised.listeners": ",".join(listeners[:-1]),
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,"
            + ",".join(f"{name}:{protocol}" for name, protocol in self.PROTOCOLS.items()),
            **key_store(self.stores["node"]),
            **trust_store(self.authority.certificate),
            "sasl.enabled.mechanisms": ",".join(MECHANISMS),
            "sasl.mechanism.controller.protocol": "PLAIN",
            "sasl.oauthbearer.jwks.endpoint.url": f"file:{self.keys}",
            "sasl.oauthbearer.expected.issuer": "provider",
            "sasl.oauthbearer.expected.audience": "kafka",
            **of_listener("MUTUAL", {"ssl.client.auth": "required"}),
            **of_listener("ELSEWHERE", key_store(self.stores["elsewhere"])),
            **of_listener("LOGIN", logins),
            **of_listener("BOTH", logins),
            **of_listener(
                "EXPIRING",
                {**logins, **{f"{name.lower()}.connections.max.reauth.ms": SESSION_MS for name in MECHANISMS}},
            ),
            **of_listener("CONTROLLER", {**plain, "sasl.enabled.mechanisms": "PLAIN"}),
            **self.extra,
        }
