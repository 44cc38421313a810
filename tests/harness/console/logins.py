"""SCRAM passwords for the console's login."""

import hashlib

from tests.harness.security.acls import Client

# The settings that add SCRAM to a broker with logins.
SETTINGS = {
    "listener.name.users.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.users.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
}


def set_password(client: Client, user: str, password: str) -> None:
    """Creates or replaces a user's password for SCRAM-SHA-256."""
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), b"salt", 4096)
    credential = {"name": user, "mechanism": 1, "iterations": 4096, "salt": b"salt", "salted_password": salted}
    client.succeed("AlterUserScramCredentials", 0, {"upsertions": [credential]})
