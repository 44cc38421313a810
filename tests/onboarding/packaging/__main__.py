"""Tests the systemd unit, the release archive and the container image. Each must run a broker without root privileges."""

import os
import re
import socket
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from tests.harness.broker import (
    REPOSITORY,
    START_SECONDS_MAX,
    STOP_SECONDS_MAX,
    default_kind,
    lists_a_broker,
    yeoul_binary,
)
from tests.harness.checks import check, wait_until
from tests.harness.ports import reserve_server_port
from tests.harness.suite import Suite, selected
from tests.onboarding.packaging.image.build import run
from tests.onboarding.packaging.image.checks import AREAS, check_images
from tests.onboarding.packaging.image.daemon import NoDocker
from tests.onboarding.packaging.release import check_release

UNITS = [REPOSITORY / "packaging" / name for name in ("yeoul.service", "yeoul-lake.service")]
# `systemd-analyze security` rates a service from 0 (best) to 100.
EXPOSURE_MAX = 20


class Packages:
    """The packages of the tested program, in a directory."""

    def __init__(self, home):
        self.home = Path(home)

    def unit(self):
        """systemd must accept each unit without a warning, and rate its isolation as good."""
        for source in UNITS:
            unit = self.home / source.name
            unit.write_text(source.read_text().replace("/usr/local/bin/yeoul", str(Path(yeoul_binary()).resolve())))
            done = subprocess.run(
                ["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, timeout=60
            )
            check(done.returncode == 0 and not done.stderr, f"systemd-analyze verify printed {done.stderr}")
            run("systemd-analyze", "security", "--offline=yes", f"--threshold={EXPOSURE_MAX}", "--no-pager", unit)

    def notify(self, address):
        """The broker reports to systemd when it serves clients, and when it stops. An address with `@` is abstract."""
        port = reserve_server_port()
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(re.sub("^@", "\0", address))
            systemd.settimeout(START_SECONDS_MAX)
            command = [yeoul_binary(), "server", "--port", str(port), "--data", self.home / f"data-{port}"]
            environment = {**os.environ, "NOTIFY_SOCKET": address, "WATCHDOG_USEC": "200000"}
            with subprocess.Popen(
                command, env=environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            ) as broker:
                try:
                    check(systemd.recv(100).split() == [b"READY=1"], "the first message is not READY=1")
                    check(lists_a_broker(port), "the broker reported that it is ready, but does not respond")
                    # systemd kills the broker after 0.2 s without such a message.
                    check(
                        [systemd.recv(100).strip() for _ in range(3)] == [b"WATCHDOG=1"] * 3,
                        "the broker sends no keep-alive messages",
                    )
                finally:
                    broker.terminate()
                wait_until(
                    lambda: systemd.recv(100).strip() == b"STOPPING=1",
                    STOP_SECONDS_MAX,
                    "the broker reports that it stops",
                )

    def archive(self, folder):
        """Builds an archive with packaging/archive, and returns its path."""
        run(REPOSITORY / "packaging" / "archive", yeoul_binary(), self.home / folder)
        (path,) = (self.home / folder).glob("*.tar.gz")
        return path

    def release(self):
        """The archive must contain the expected files and match its checksum."""
        path = self.archive("first")
        run("sha256sum", "--check", f"{path.name}.sha256", cwd=path.parent)
        with tarfile.open(path) as archive:
            archive.extractall(self.home)
        (program,) = self.home.glob("yeoul-*/yeoul")
        there = sorted(file.name for file in program.parent.iterdir())
        expected = [
            "LICENSE",
            "README.md",
            "docs",
            "examples",
            "yeoul",
            "yeoul-lake",
            "yeoul-lake.service",
            "yeoul.service",
        ]
        check(there == expected, f"the archive contains {there}")
        for page in program.parent.rglob("*.md"):
            for target in re.findall(r"\]\(([^)#:\s]+)[^):\s]*\)", page.read_text()):
                check(
                    (page.parent / target).exists(),
                    f"{page.relative_to(program.parent)} links to {target}, which the archive lacks",
                )
        check(run(program, "--version").startswith("yeoul "), "the program in the archive does not run")
        return f"{path.stat().st_size / 1e6:.0f} MB"

    def reproduce(self):
        (first,) = (self.home / "first").glob("*.tar.gz")
        check(first.read_bytes() == self.archive("second").read_bytes(), "a second archive differs from the first")


def check_packages(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-packaging-") as home:
        packages = Packages(home)
        suite.step("the systemd unit", packages.unit)
        suite.step("messages to systemd", packages.notify, f"{home}/systemd")
        suite.step("messages to an abstract socket", packages.notify, f"@{home}")
        suite.step("the release archive", packages.release)
        suite.nightly_step("a second archive has the same bytes", packages.reproduce)
        check_release(suite, packages.home / "release")


def main():
    suite = Suite("packaging")
    if default_kind() != "yeoul":
        print("-     the packages exist only for Yeoul", flush=True)
        return suite.end()
    areas = selected(suite, ["packages", *AREAS, "minimal"], by_name=["sources", "clone"])
    if "packages" in areas:
        check_packages(suite)
    try:
        if areas != ["packages"]:
            check_images(suite, areas)  # last, because it leaves the network
    except NoDocker as reason:
        print(
            f"NOT RUN: all checks of the image, because this machine cannot run Docker: {reason}\n"
            "They need root, namespaces, cgroups and a loop device. For the other checks: tests/run packaging --only=packages"
        )
        return suite.end() or 3
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
