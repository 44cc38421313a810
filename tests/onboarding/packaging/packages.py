"""The systemd units and the release archive."""

import filecmp
import os
import re
import socket
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY, START_SECONDS_MAX, STOP_SECONDS_MAX, lists_a_broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.images import run
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_server_port

pytestmark = pytest.mark.yeoul_only

UNITS = [REPOSITORY / "packaging" / name for name in ("yeoul.service", "yeoul-lake.service", "yeoul-views@.service")]
# `systemd-analyze security` rates a service from 0 (best) to 100.
EXPOSURE_MAX = 20


def test_the_systemd_unit(tmp_path):
    """systemd must accept each unit without a warning, and rate its isolation as good."""
    for source in UNITS:
        unit = tmp_path / source.name
        unit.write_text(source.read_text().replace("/usr/local/bin/yeoul", str(Path(yeoul_binary()).resolve())))
        done = subprocess.run(
            ["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, timeout=60
        )
        assert done.returncode == 0, f"systemd-analyze verify printed {done.stderr}"
        assert not done.stderr, f"systemd-analyze verify printed {done.stderr}"
        run("systemd-analyze", "security", "--offline=yes", f"--threshold={EXPOSURE_MAX}", "--no-pager", unit)


def test_the_unit_does_not_start_without_the_data_of_a_dynamic_user(tmp_path):
    """systemd cannot move a mount point. At the second attempt, it would start the broker on an empty directory."""
    unit = UNITS[0].read_text().replace("\\\n", " ")
    assert not re.search("^DynamicUser=", unit, re.MULTILINE), "no disk can be mounted at /var/lib/yeoul"
    command = re.search(r"^ExecStartPre=\+(.*)", unit, re.MULTILINE)[1]
    command = command.replace("$$", "$").replace("/var/lib", str(tmp_path))

    def starts():
        return subprocess.run(command, shell=True, capture_output=True, timeout=60).returncode == 0

    old = tmp_path / "private/yeoul"
    assert starts(), "a new installation"
    old.mkdir(parents=True)
    assert starts(), "the disk was mounted elsewhere"
    (old / "meta.properties").touch()
    assert not starts()
    (tmp_path / "yeoul").symlink_to(old)
    assert starts(), "a drop-in keeps DynamicUser=yes"


@pytest.mark.parametrize("kind", ["a file", "an abstract socket"])
def test_messages_to_systemd(tmp_path, kind):
    """The broker reports to systemd when it serves clients, and when it stops. An address with `@` is abstract."""
    address = f"{tmp_path}/systemd" if kind == "a file" else f"@{tmp_path}"
    port = reserve_server_port()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(re.sub("^@", "\0", address))
        systemd.settimeout(START_SECONDS_MAX)
        command = [yeoul_binary(), "server", "--port", str(port), "--data", tmp_path / "data"]
        environment = {**os.environ, "NOTIFY_SOCKET": address, "WATCHDOG_USEC": "200000"}
        with spawn_logged(command, tmp_path / "broker.log", env=environment) as broker:
            try:
                assert systemd.recv(100).split() == [b"READY=1"], "the first message is not READY=1"
                assert lists_a_broker(port), "the broker reported that it is ready, but does not respond"
                # systemd kills the broker after 0.2 s without such a message.
                assert [systemd.recv(100).strip() for _ in range(3)] == [b"WATCHDOG=1"] * 3, (
                    "the broker sends no keep-alive messages"
                )
            finally:
                broker.terminate()
            wait_until(
                lambda: systemd.recv(100).strip() == b"STOPPING=1",
                STOP_SECONDS_MAX,
                "the broker reports that it stops",
            )


def build_archive(folder):
    """Builds an archive with packaging/archive, and returns its path."""
    run(REPOSITORY / "packaging" / "archive", yeoul_binary(), folder)
    (path,) = folder.glob("*.tar.gz")
    return path


@pytest.fixture(scope="module")
def archive():
    with tempfile.TemporaryDirectory(prefix="yeoul-packaging-") as home:
        yield build_archive(Path(home) / "first")


def test_the_release_archive(archive, tmp_path):
    """The archive must contain the expected files and match its checksum."""
    run("sha256sum", "--check", f"{archive.name}.sha256", cwd=archive.parent)
    with tarfile.open(archive) as files:
        files.extractall(tmp_path)
    (program,) = tmp_path.glob("yeoul-*/yeoul")
    there = sorted(file.name for file in program.parent.iterdir())
    expected = [
        "LICENSE",
        "README.md",
        "docs",
        "examples",
        "yeoul",
        "yeoul-lake",
        "yeoul-lake.service",
        "yeoul-views@.service",
        "yeoul.service",
    ]
    assert there == expected, f"the archive contains {there}"

    for page in program.parent.rglob("*.md"):
        for target in re.findall(r"\]\(([^)#:\s]+)[^):\s]*\)", page.read_text()):
            assert (page.parent / target).exists(), (
                f"{page.relative_to(program.parent)} links to {target}, which the archive lacks"
            )
    assert run(program, "--version").startswith("yeoul "), "the program in the archive does not run"
    print(f"{archive.stat().st_size / 1e6:.0f} MB")


@pytest.mark.nightly
def test_a_second_archive_has_the_same_bytes(archive, tmp_path):
    second = build_archive(tmp_path / "second")

    assert filecmp.cmp(archive, second, shallow=False), "a second archive differs from the first"
