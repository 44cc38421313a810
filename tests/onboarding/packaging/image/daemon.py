"""A Docker daemon for one run. Its network, its disk and its processes have no names on the machine, so they end with the test."""

import contextlib
import ctypes
import os
import shutil
import subprocess
import tempfile
import uuid
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX
from tests.harness.checks import Failure, check, wait_until
from tests.onboarding.packaging.image.build import run
from tests.replication.faults.network import enter_new_namespace

CLONE_NEWNS = 0x20000
DISK_BYTES = 40 << 30
# The disk hides the sockets of the machine's own Docker.
DISK = Path("/run")


class NoDocker(Exception):
    """This machine cannot run the daemon."""


def require_privileges():
    done = subprocess.run(
        ["unshare", "--net", "--pid", "--mount-proc", "--fork", "true"], capture_output=True, text=True
    )
    if done.returncode != 0:
        raise NoDocker(done.stderr.strip())


@contextlib.contextmanager
def docker_daemon():
    """This process becomes the host of the containers, and never returns to the machine's network. Raises `NoDocker`."""
    with contextlib.ExitStack() as stack:
        try:
            enter_new_namespace()
            mount_disk()
            configure_clients()
            start(stack)
        except (Failure, OSError) as reason:
            raise NoDocker(reason) from reason
        yield


def mount_disk():
    """A tmpfs would not do, because the broker warns about such volumes."""
    check(ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) == 0, f"unshare: {os.strerror(ctypes.get_errno())}")
    run("mount", "--make-rslave", "/")
    with tempfile.NamedTemporaryFile(prefix="yeoul-docker-") as file:
        file.truncate(DISK_BYTES)
        run("mkfs.ext4", "-q", "-O", "^has_journal", file.name)
        run("mount", "--no-mtab", "-o", "loop,nobarrier,noinit_itable", file.name, DISK)


def configure_clients():
    for name in list(os.environ):
        if name.startswith(("DOCKER_", "COMPOSE_", "TESTCONTAINERS_")):
            del os.environ[name]
    plugins = DISK / "client" / "cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(shutil.which("docker-compose"))
    for plugin in Path(os.environ["YEOUL_CACHE"]).glob("docker/usr/libexec/docker/cli-plugins/*"):
        (plugins / plugin.name).symlink_to(plugin)
    os.environ.update(DOCKER_HOST=f"unix://{DISK}/docker.sock", DOCKER_CONFIG=str(plugins.parent), DOCKER_BUILDKIT="1")
    # Ryuk needs an image from a registry. If the test itself runs in a container, the libraries would look for the ports on its gateway.
    os.environ.update(
        TESTCONTAINERS_RYUK_DISABLED="true",
        TESTCONTAINERS_HOST_OVERRIDE="localhost",
        TESTCONTAINERS_CONNECTION_MODE="docker_host",
    )


def start(stack):
    log = DISK / "daemon.log"
    command = [Path(__file__).with_name("daemon"), f"yeoul-docker-{uuid.uuid4().hex}"]
    with log.open("w") as file:
        # In its own session, the script survives a signal to the test's process group, and can clean up.
        daemon = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file, start_new_session=True)
        )

    def answers():
        check(daemon.poll() is None, f"dockerd has ended: {log.read_text()[-2000:]}")
        return (DISK / "docker.sock").exists() and subprocess.run(
            ["docker", "ps"], capture_output=True, timeout=START_SECONDS_MAX
        ).returncode == 0

    wait_until(answers, START_SECONDS_MAX, "dockerd answers", pause=0.1)
