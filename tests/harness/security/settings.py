"""Kafka's settings for TLS and SASL, of brokers and of clients."""

from collections.abc import Mapping
from pathlib import Path

SCRAM = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
PACKAGE = "org.apache.kafka.common.security"
MODULES = {
    "PLAIN": "plain.PlainLoginModule",
    "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule",
    **dict.fromkeys(SCRAM, "scram.ScramLoginModule"),
}


def jaas(mechanism: str, **options: object) -> str:
    """A value of `sasl.jaas.config`."""
    return (
        f"{PACKAGE}.{MODULES[mechanism]} required "
        + " ".join(f'{key}="{value}"' for key, value in options.items())
        + ";"
    )


def key_store(path: Path | str) -> dict[str, object]:
    """The settings for a PEM file with a key and its certificate."""
    return {"ssl.keystore.type": "PEM", "ssl.keystore.location": path}


def trust_store(path: Path | str) -> dict[str, object]:
    """The settings for a PEM file with trusted certificates."""
    return {"ssl.truststore.type": "PEM", "ssl.truststore.location": path}


def of_listener(name: str, settings: Mapping[str, object]) -> dict[str, object]:
    """The same settings for one listener only."""
    return {f"listener.name.{name.lower()}.{key}": value for key, value in settings.items()}


def write_settings(path: Path | str, settings: Mapping[str, object]) -> str:
    """Writes a properties file, and returns its path."""
    Path(path).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)
