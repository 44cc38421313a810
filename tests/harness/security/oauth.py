"""Signs tokens as an OAuth provider does."""

import base64
import json
import time
from pathlib import Path

from tests.harness.security.certificates import openssl


def encoded(data: bytes) -> str:
    """Base64 as in a JSON Web Token."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class SigningKey:
    """An RSA key of an OAuth provider."""

    algorithm = "RS256"

    def __init__(self, home: Path, name: str) -> None:
        self.name, self.path = name, home / f"{name}.pem"
        self.jwks = json.dumps({"keys": [{"use": "sig", "kid": name, **self.generate()}]})

    def generate(self) -> dict[str, str]:
        """Writes a new key to `path`, and returns the fields of its public part."""
        openssl("genrsa", "-out", self.path, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", self.path, "-noout", "-modulus").decode().split("=")[1])
        return {"kty": "RSA", "n": encoded(modulus), "e": "AQAB"}

    def sign(self, data: bytes) -> bytes:
        return openssl("dgst", "-sha256", "-sign", self.path, given=data)

    def token(self, header: dict[str, object] | None = None, **changes: object) -> str:
        """A signed token of the user `ann`. `header` and `changes` replace fields of its header and its claims."""
        now = int(time.time())
        claims = {"sub": "ann", "iss": "provider", "aud": "kafka", "iat": now, "exp": now + 600, **changes}
        parts = ({"alg": self.algorithm, "kid": self.name, **(header or {})}, claims)
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encoded(self.sign(signed.encode()))}"
