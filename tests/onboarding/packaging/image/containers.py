"""Starts containers with Docker's library for Python, and waits for their states."""

import shlex
import subprocess
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX
from tests.harness.checks import wait_until

NETWORK = "test"


class Project:
    """The containers and volumes of one test. The end of the block removes everything but the images from the daemon."""

    def __init__(self):
        # tests/run installs the library only for this suite.
        import docker

        self.docker = docker.from_env(timeout=START_SECONDS_MAX)

    def __enter__(self):
        if not self.docker.networks.list(names=[NETWORK]):
            self.docker.networks.create(NETWORK)
        return self

    def __exit__(self, *_):
        for container in self.docker.containers.list(all=True):
            container.remove(force=True)
        for volume in self.docker.volumes.list():
            volume.remove()
        self.docker.close()

    def start(self, name="broker", image="yeoul", ports=(), network=NETWORK, **options):
        """Replaces the container of this name. `ports` are `HOST:CONTAINER`, and `options` are those of `containers.run`."""
        for old in self.docker.containers.list(all=True, filters={"name": f"^/{name}$"}):
            old.remove(force=True)
        published = {inside: outside for outside, inside in (pair.split(":") for pair in ports)}
        return Container(
            self.docker.containers.run(
                image, name=name, hostname=name, network=network, ports=published, detach=True, **options
            )
        )

    def running(self, **filters):
        """Waits for a container that another program starts."""
        (found,) = wait_until(
            lambda: self.docker.containers.list(filters=filters),
            START_SECONDS_MAX,
            f"a container runs: {filters}",
            pause=0.1,
        )
        return Container(found)

    def volume(self, name):
        """Returns the directory of a volume. A new one gets the owner and the mode of the image's /data."""
        if name not in [volume.name for volume in self.docker.volumes.list()]:
            self.docker.containers.create("yeoul", volumes=[f"{name}:/data"]).remove()
        return Path(self.docker.volumes.get(name).attrs["Mountpoint"])


class Container:
    """A started container."""

    def __init__(self, handle):
        self.handle = handle

    def state(self):
        self.handle.reload()
        return self.handle.attrs["State"]

    def log(self):
        return self.handle.logs().decode()

    def until(self, condition, sentence):
        """Fails at once if the container ends."""
        wait_until(lambda: condition() or not self.state()["Running"], START_SECONDS_MAX, sentence, pause=0.2)
        assert condition(), f"expected: {sentence}. The container has ended: {self.log()}"
        return self

    def execute(self, *words, text=""):
        """Returns the completed `docker exec`."""
        return subprocess.run(
            ["docker", "exec", "-i", self.handle.id, *words],
            input=text,
            capture_output=True,
            text=True,
            timeout=START_SECONDS_MAX,
        )

    def call(self, line, text=""):
        """Returns the output of a command in the container, which must succeed."""
        done = self.execute(*shlex.split(line), text=text)
        assert done.returncode == 0, f"{line} exited with {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def healthy(self):
        return self.until(lambda: self.state()["Health"]["Status"] == "healthy", "the container is healthy")

    def fails_its_health_check(self, reason):
        def failed():
            return any(probe["ExitCode"] == 1 and reason in probe["Output"] for probe in self.state()["Health"]["Log"])

        self.until(failed, f"the health check says: {reason}")

    def said(self, text):
        self.until(lambda: text in self.log(), f"the container prints {text}")

    def ends(self, code, text=""):
        """Waits for the end, with this exit code and this text in the log."""
        found = self.handle.wait(timeout=START_SECONDS_MAX)["StatusCode"]
        assert found == code, f"the container exited with {found}: {self.log()}"
        assert text in self.log(), f"the container exited with {found}: {self.log()}"

    def stop(self):
        """The node must stop cleanly."""
        self.handle.stop(timeout=START_SECONDS_MAX)
        self.ends(0)

    def kill(self, signal="KILL"):
        self.handle.kill(signal)
