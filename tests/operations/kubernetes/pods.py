"""Runs the container of a pod: with its command, variables, volumes, user and probes, a new address, and a read-only root.

The root has the tested program and the `/usr` of this machine, instead of the image.
"""

import base64
import itertools
import os
import re
import signal
import subprocess
import time
from datetime import UTC, datetime

from tests.harness.broker import REPOSITORY, yeoul_binary
from tests.harness.logs import spawn_logged
from tests.operations.kubernetes.control_plane import BRIDGE, MACHINE, api, http
from tests.operations.kubernetes.programs import output

NUMBERS = itertools.count(2)
PATH = "/program:/usr/sbin:/usr/bin:/sbin:/bin"
IMAGE_VARIABLES = dict(re.findall(r"^(?:ENV)? +(YEOUL_\w+)=(\S+)", (REPOSITORY / "Dockerfile").read_text(), re.M))


class Pod:
    """`folder` has the volumes and the file `hosts` of the pod's namespace."""

    def __init__(self, manifest, folder):
        self.metadata, self.spec, self.shared = manifest["metadata"], manifest["spec"], folder
        (self.container,) = self.spec["containers"]
        self.name, self.number = self.metadata["name"], next(NUMBERS)
        self.path = f"/api/v1/namespaces/{self.metadata['namespace']}"
        self.ip, self.folder = f"10.1.0.{self.number}", folder / f"pod-{self.number}"
        self.log = folder / f"{self.name}.log"
        self.process = self.started_at = self.stopped_at = None
        self.stop_signal = signal.SIGTERM
        self.is_ready, self.crashes, self.failures, self.probed_at = False, 0, {}, {}
        self.sandbox = subprocess.Popen(
            ["unshare", "--net", "--mount", "sh", "-ec", f"{self.mounts()}\necho; exec cat"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self.sandbox.stdout.readline(), "the mounts failed"
        output(
            *f"ip link add name pod{self.number} up master {BRIDGE} type veth peer name eth0 netns {self.sandbox.pid}".split()
        )
        self.configure_network(f"link set lo up\nlink set eth0 up\naddr add {self.ip}/24 dev eth0")
        self.variables = self.environment()

    def configure_network(self, lines):
        output("nsenter", "-t", self.sandbox.pid, "--net", "ip", "-batch", "-", text=lines + "\n")

    def mounts(self):
        """The shell commands that build the root."""
        root, volumes = self.folder / "root", self.volumes()
        binds = [
            (path, path, True) for path in ("/usr", "/bin", "/lib", "/lib64", "/dev", "/proc") if os.path.exists(path)
        ]
        binds += [(yeoul_binary(), "/program/yeoul", True), (self.shared / "hosts", "/etc/hosts", True)]
        binds += [
            (volumes[mount["name"]], mount["mountPath"], mount.get("readOnly"))
            for mount in self.container["volumeMounts"]
        ]
        for source, path, _ in binds:
            target = root / path[1:]
            target.parent.mkdir(parents=True, exist_ok=True)
            target.mkdir() if os.path.isdir(source) else target.touch()
        binds.insert(0, (root, "", self.container["securityContext"]["readOnlyRootFilesystem"]))
        return "\n".join(
            f"mount --bind -o {'ro' if is_read_only else 'rw'} '{source}' '{root}{path}'"
            for source, path, is_read_only in binds
        )

    def volumes(self):
        """Creates or refreshes the volumes. Returns their folders by name."""
        return {volume["name"]: self.volume(volume) for volume in self.spec["volumes"]}

    def volume(self, volume):
        folder = self.folder / volume["name"]
        if claim := volume.get("persistentVolumeClaim"):
            folder = self.shared / api(f"{self.path}/persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            (folder / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, self.spec["securityContext"]["fsGroup"])
        folder.chmod(0o2775)
        for name, text in self.files(volume).items():
            (folder / name).write_text(text)
        return folder

    def files(self, volume):
        if secret := volume.get("secret"):
            return {
                name: base64.b64decode(value).decode()
                for name, value in api(f"{self.path}/secrets/{secret['secretName']}")["data"].items()
            }
        return api(f"{self.path}/configmaps/{volume['configMap']['name']}")["data"] if "configMap" in volume else {}

    def environment(self):
        fields = {"metadata.name": self.name, "status.hostIP": MACHINE}
        fields |= {f"metadata.labels['{name}']": value for name, value in self.metadata["labels"].items()}
        variables = {"PATH": PATH} | IMAGE_VARIABLES
        for source in self.container["envFrom"]:
            variables |= self.files({"configMap": source["configMapRef"]})
        return variables | {
            one["name"]: one.get("value") or fields.get(one["valueFrom"]["fieldRef"]["fieldPath"], "")
            for one in self.container["env"]
        }

    def inside(self):
        user = self.spec["securityContext"]
        return [
            "nsenter",
            "-t",
            str(self.sandbox.pid),
            "--net",
            "--mount",
            "chroot",
            self.folder / "root",
            "setpriv",
            "--no-new-privs",
            f"--reuid={user['runAsUser']}",
            f"--regid={user['runAsGroup']}",
            f"--groups={user['fsGroup']}",
        ]

    def execute(self, *command, text=""):
        """Like `kubectl exec`."""
        return output(*self.inside(), *command, text=text, env=self.variables)

    def start(self):
        words = [
            re.sub(r"\$\((\w+)\)", lambda found: self.variables[found[1]], word)
            for word in self.container["command"] + self.container.get("args", [])
        ]
        self.process = spawn_logged([*self.inside(), *words], self.log, env=self.variables)
        self.started_at = time.monotonic()
        self.failures.clear()
        self.report(False)

    def supervise(self):
        """Restarts a container that has ended, and runs the probes that are due."""
        if self.process.poll() is not None:
            self.crashes += 1
            self.start()
        if self.probe("livenessProbe") is False:
            self.process.kill()
        if (is_ready := self.probe("readinessProbe")) not in (None, self.is_ready):
            self.report(is_ready)

    def probe(self, kind):
        """The new result, or None if the previous result still applies."""
        if not (probe := self.container.get(kind)):
            return True
        if time.monotonic() < max(
            self.started_at + probe.get("initialDelaySeconds", 0), self.probed_at.get(kind, 0) + probe["periodSeconds"]
        ):
            return None
        request = probe["httpGet"]
        (port,) = [port["containerPort"] for port in self.container["ports"] if port["name"] == request["port"]]
        status, _ = http(f"{request['scheme']}://{self.ip}:{port}{request['path']}", probe["timeoutSeconds"])
        self.probed_at[kind], self.failures[kind] = (
            time.monotonic(),
            0 if status == 200 else self.failures.get(kind, 0) + 1,
        )
        return None if 0 < self.failures[kind] < probe["failureThreshold"] else status == 200

    def report(self, is_ready):
        self.is_ready = is_ready
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": f"{datetime.now(UTC):%FT%TZ}"}
        status = {"phase": "Running", "podIP": self.ip, "podIPs": [{"ip": self.ip}], "conditions": [condition]}
        api(f"{self.path}/pods/{self.name}/status", "PATCH", {"status": status})

    def terminate(self):
        """Sends `stop_signal` once. Returns whether the container has ended."""
        if self.stopped_at is None:
            self.stopped_at, self.is_ready = time.monotonic(), False
            self.process.send_signal(self.stop_signal)
        if self.process.poll() is not None:
            return True
        assert time.monotonic() < self.stopped_at + self.spec["terminationGracePeriodSeconds"], (
            f"{self.name} has exceeded its grace period"
        )
        return False

    def remove(self):
        for process in (self.process, self.sandbox):
            process.kill()
            process.communicate()
