"""Keys and certificates from the program `openssl`."""

import subprocess
from pathlib import Path


def openssl(*words: object, given: bytes | None = None) -> bytes:
    """Runs the program with the input `given`, and returns its output."""
    return subprocess.run(["openssl", *map(str, words)], input=given, check=True, capture_output=True).stdout


class Authority:
    """A certificate authority in the files `home/NAME.*`."""

    NEW_KEY = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]

    def __init__(self, home: Path | str, name: str) -> None:
        self.home, self.name = Path(home), name
        self.certificate, self.key = self.home / f"{name}.pem", self.home / f"{name}.key"
        usage = ["-addext", "keyUsage=critical,keyCertSign"]  # Python trusts no authority without it
        openssl(*self.NEW_KEY, *usage, "-subj", f"/CN={name}", "-keyout", self.key, "-out", self.certificate)

    def issue(self, name: str, host: str = "IP:127.0.0.1") -> Path:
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
