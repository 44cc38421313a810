"""Runs services of a Compose file as Docker does: each with its own layer, processes, host name and network. It needs root."""

import contextlib
import itertools
import os
import shlex
import signal
import socket
import subprocess
import tempfile
import threading
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX
from tests.harness.checks import check, same, wait_until
from tests.onboarding.packaging.image.build import run
from tests.replication.faults.network import Network

SUBNETS = itertools.count(1)


class Project(contextlib.ExitStack):
    """Containers that share volumes, and find each other by name. They end with the block."""

    def __init__(self, image, home):
        super().__init__()
        self.image, self.networks = image, {}
        self.home = Path(self.enter_context(tempfile.TemporaryDirectory(dir=home)))
        self.hosts = self.home / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")

    def start(self, name="broker", **service):
        """Starts a new container. `service` has keys of Compose. A name keeps its address and its ports."""
        if name not in self.networks:
            number = next(SUBNETS)
            self.networks[name] = Network.add_namespace(number, self)
            with self.hosts.open("a") as hosts:
                hosts.write(f"10.0.{number}.2 {name}\n")
            for ports in service.get("ports", []):
                self.publish(f"10.0.{number}.2", *map(int, ports.split(":")[-2:]))
        container = Container(self, name, service)
        self.callback(container.kill)
        return container

    def volume(self, name, path="/data"):
        """Returns the directory of a volume. A new one is a copy of the image's directory."""
        volume = self.home / "volumes" / name / "_data"
        if not volume.exists():
            volume.parent.mkdir(parents=True)
            run("cp", "-a", self.image.root / path[1:], volume)
        return volume

    def publish(self, address, host_port, port):
        listener = self.enter_context(socket.create_server(("127.0.0.1", host_port)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)
        threading.Thread(target=forward, args=(listener, (address, port)), daemon=True).start()


def forward(listener, target):
    with contextlib.suppress(OSError):
        while client := listener.accept()[0]:
            server = socket.socket()
            server.connect_ex(target)
            for pair in ((client, server), (server, client)):
                threading.Thread(target=copy, args=pair, daemon=True).start()


def copy(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Container:
    """A container whose entry point is process 1."""

    def __init__(self, project, name, service):
        self.config, self.home = project.image.config, Path(tempfile.mkdtemp(dir=project.home))
        self.variables = dict(pair.split("=", 1) for pair in self.config["Env"])
        self.variables |= {key: str(value) for key, value in service.get("environment", {}).items() if value is not None}
        user, group, *_ = f"{service.get('user', self.config['User'])}:0".split(":")
        self.enter = ["unshare", f"--root={self.home}/root", f"--setuid={user}", f"--setgid={group}", "--"]
        words = service.get("entrypoint", self.config["Entrypoint"]) + service.get("command", self.config["Cmd"])
        steps = [["hostname", name], *self.mounts(project, service), ["exec", *self.enter, *words]]
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        command = [*project.networks[name], "unshare", "--mount", "--uts", "--pid", "--kill-child", "bash", "-ec", script]
        with open(self.home / "log", "w") as log:
            self.process = subprocess.Popen(command, env=self.variables, cwd=self.home, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_until(lambda: (self.home / "mounted").exists() or self.check_running(), START_SECONDS_MAX, "the container starts")

    def mounts(self, project, service):
        yield ["mkdir", "-p", "root", "work", "layer/proc", "layer/dev"]
        yield ["mount", "-t", "overlay", "-o", f"lowerdir={project.image.root},upperdir=layer,workdir=work", "overlay", "root"]
        yield ["touch", "root/etc/hosts"]
        yield ["mount", "--bind", project.hosts, "root/etc/hosts"]
        yield ["mount", "--bind", "/dev", "root/dev"]
        yield ["mount", "-t", "proc", "proc", "root/proc"]
        for name, path in (volume.split(":") for volume in service.get("volumes", [])):
            yield ["mount", "--bind", project.volume(name, path), f"root{path}"]
        if service.get("read_only"):
            yield ["mount", "-o", "remount,bind,ro", "root"]
        yield ["touch", "mounted"]

    def log(self):
        return (self.home / "log").read_text()

    def check_running(self):
        check(self.process.poll() is None, f"the container has ended: {self.log()}")

    def pid(self):
        self.check_running()
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def execute(self, *words, text=""):
        """Like `docker exec`. Returns the completed process."""
        command = ["nsenter", f"--target={self.pid()}", "--mount", "--uts", "--pid", "--net", *self.enter, *words]
        return subprocess.run(command, env=self.variables, input=text, capture_output=True, text=True, timeout=START_SECONDS_MAX)

    def call(self, line, text=""):
        """Returns the output of a command in the container, which must succeed."""
        done = self.execute(*shlex.split(line), text=text)
        check(done.returncode == 0, f"{line} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def add_file(self, path, text, mode):
        """Like `docker cp`."""
        file = Path(f"/proc/{self.pid()}/cwd/{path}.new")
        wait_until(Path(f"/proc/{self.pid()}/cwd/usr").exists, START_SECONDS_MAX, "the container is in its root directory")
        file.write_text(text)
        file.chmod(mode)
        file.rename(file.with_suffix(""))

    def is_healthy(self):
        return self.execute(*self.config["Healthcheck"]["Test"][1:]).returncode == 0

    def healthy(self):
        """Waits for the image's health check."""
        wait_until(self.is_healthy, START_SECONDS_MAX, "the container is healthy", pause=0.1)
        return self

    def said(self, text):
        wait_until(lambda: text in self.log() or self.check_running(), START_SECONDS_MAX, f"the container prints {text}")

    def ends(self, code, text=""):
        """Waits for the end, with this exit code and this text in the log."""
        check(self.process.wait(START_SECONDS_MAX) == code and text in self.log(), f"the container exited with {self.process.poll()}: {self.log()}")

    def stop(self):
        """Like `docker stop`. The node must stop cleanly."""
        os.kill(self.pid(), signal.SIGTERM)
        same(self.process.wait(START_SECONDS_MAX), 0)

    def kill(self):
        if self.process.poll() is None:
            os.kill(self.pid(), signal.SIGKILL)
            self.process.wait()
