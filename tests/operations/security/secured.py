"""Certificates, and a broker with a listener for each security protocol. Apache Kafka accepts the same settings."""

import subprocess
from pathlib import Path

from tests.harness.broker import TEST_JVM, Broker, yeoul_binary
from tests.harness.ports import reserve_ports
from tests.operations.security.logins import SigningKey

USER, PASSWORD = "ann", "ann's secret=1"
SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
MECHANISMS = ["PLAIN", *SCRAM, "OAUTHBEARER"]
PACKAGE = "org.apache.kafka.common.security"
MODULES = {
    "PLAIN": "plain.PlainLoginModule",
    "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule",
    **dict.fromkeys(SCRAM, "scram.ScramLoginModule"),
}
SESSION_MS = 1500
SECONDS_MAX = 60


def openssl(*words):
    return subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True).stdout


def jaas(mechanism, **options):
    """A value of `sasl.jaas.config`."""
    return (
        f"{PACKAGE}.{MODULES[mechanism]} required "
        + " ".join(f'{key}="{value}"' for key, value in options.items())
        + ";"
    )


def key_store(path):
    return {"ssl.keystore.type": "PEM", "ssl.keystore.location": path}


def trust_store(path):
    return {"ssl.truststore.type": "PEM", "ssl.truststore.location": path}


def of_listener(name, settings):
    return {f"listener.name.{name.lower()}.{key}": value for key, value in settings.items()}


def write_settings(path, settings):
    Path(path).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)


def yeoul(*words, stdin="", environment=None):
    """Runs the program until it ends."""
    return subprocess.run(
        [yeoul_binary(), *map(str, words)],
        input=stdin,
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
        env=environment,
    )


class Authority:
    """A certificate authority in the files `home/NAME.*`."""

    NEW_KEY = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]

    def __init__(self, home, name):
        self.home, self.name = Path(home), name
        self.certificate, self.key = self.home / f"{name}.pem", self.home / f"{name}.key"
        openssl(*self.NEW_KEY, "-subj", f"/CN={name}", "-keyout", self.key, "-out", self.certificate)

    def issue(self, name, host="IP:127.0.0.1"):
        """Returns the path of a file with a new key and its certificate for `CN=name`."""
        path = self.home / f"{self.name}-{name}.pem"
        path.write_bytes(
            openssl(
                *self.NEW_KEY,
                "-subj",
                f"/CN={name}",
                "-CA",
                self.certificate,
                "-CAkey",
                self.key,
                "-keyout",
                "-",
                "-addext",
                f"subjectAltName={host}",
                "-addext",
                "basicConstraints=critical,CA:FALSE",
            )
        )
        return path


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

    def __init__(self, home, kind=None, properties=None):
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

    def properties(self):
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
