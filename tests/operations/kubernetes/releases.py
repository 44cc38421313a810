"""An installed chart, and a client outside of Kubernetes that remembers each acknowledged record."""

import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from confluent_kafka import Producer

from tests.harness.checks import wait_until
from tests.harness.isolation import read_committed
from tests.operations.kubernetes.control_plane import MACHINE, api, http
from tests.operations.kubernetes.machines import Machines
from tests.operations.kubernetes.programs import SECONDS_MAX, helm, output
from tests.operations.kubernetes.records import check_records

TOPIC, PARTITIONS = "orders", 6
BALANCERS = ["127.0.0.10", "127.0.0.11", "127.0.0.12"]
PASSWORDS = {"admin": "a+/=$1 ;'#${env:HOME}여울", "node": "of-node", "shop": "of-shop"}


class Release:
    """The release `yeoul` in a new namespace, which admits only pods of the level `restricted`."""

    def __init__(self, namespace, folder, values):
        self.namespace, self.folder, self.values = namespace, folder / namespace, {"readyDelaySeconds": 1} | values
        self.domain = f"{namespace}.svc.cluster.local"
        self.acknowledged, self.numbers = set(), itertools.count()
        self.folder.mkdir()
        api(
            "/api/v1/namespaces",
            "POST",
            {"metadata": {"name": namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}},
        )
        self.machines = Machines(namespace, self.folder)
        self.issue("ca")
        for name, files in {"logins": PASSWORDS, "tls": self.new_certificate()}.items():
            api(f"{self.machines.path}/secrets", "POST", {"metadata": {"name": name}, "stringData": files})

    def issue(self, name, *options):
        command = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt"
        output(*command.split(), *options, cwd=self.folder)

    def new_certificate(self):
        """The files of a TLS secret."""
        names = ",".join(
            [
                f"DNS:yeoul.{self.domain}",
                f"DNS:*.yeoul-nodes.{self.domain}",
                *(f"IP:{ip}" for ip in [MACHINE, *BALANCERS]),
            ]
        )
        self.issue(
            "tls",
            "-CA",
            "ca.crt",
            "-CAkey",
            "ca.key",
            "-addext",
            "basicConstraints=CA:FALSE",
            "-addext",
            f"subjectAltName={names}",
        )
        return {name: (self.folder / name).read_text() for name in ("tls.key", "tls.crt", "ca.crt")}

    def upgrade(self, **values):
        """Installs or changes the release, and returns its notes."""
        notes = helm("upgrade", "--install", "yeoul", "-n", self.namespace, values=self.values | values)
        self.values |= values
        return notes

    def kubectl(self, *words, text=""):
        return output("kubectl", "-n", self.namespace, *words, text=text)

    def pod(self, number):
        return self.until(lambda: self.machines.pods.get(f"yeoul-{number}"), f"pod {number} runs")

    def yeoul(self, line, host="yeoul", text=""):
        """Runs a command in pod 0, as the page does."""
        options = f"--bootstrap-server {host}.{self.domain}:9092 --command-config /etc/yeoul/settings/admin.properties"
        return self.pod(0).execute("yeoul", *line.split(), *options.split(), text=text)

    def get(self, number, path, port=9095, **request):
        return http(f"{'https' if 'tls' in self.values else 'http'}://{self.pod(number).ip}:{port}{path}", **request)

    def until(self, condition, sentence):
        loop = self.machines.loop
        return wait_until(lambda: loop.result() if loop.done() else condition(), SECONDS_MAX, sentence, 0.3)

    def is_rolled_out(self):
        found = api(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/yeoul")
        counts = {found["status"].get(name) for name in ("replicas", "updatedReplicas", "readyReplicas")}
        counts |= {
            sum(pod.is_ready for pod in self.machines.pods.values()),
            len(self.machines.endpoints.get("yeoul", [])),
        }
        return found["status"].get("observedGeneration") == found["metadata"]["generation"] and counts == {
            found["spec"]["replicas"]
        }

    def wait(self):
        self.until(self.is_rolled_out, "all pods are up to date and ready")

    def needs_login(self):
        return not self.values["auth"].get("allowAnonymous")

    def client(self):
        """The settings of librdkafka. It cannot resolve the names of the pods."""
        protocol = ("SASL_" if self.needs_login() else "") + ("SSL" if "tls" in self.values else "PLAINTEXT")
        return {
            "bootstrap.servers": self.machines.expose(),
            "security.protocol": protocol,
            "ssl.ca.location": str(self.folder / "ca.crt"),
            "sasl.mechanism": "PLAIN",
            "sasl.username": "shop",
            "sasl.password": PASSWORDS["shop"],
            "log_level": 0,
            "reconnect.backoff.max.ms": 500,
        }

    @contextmanager
    def load(self):
        """Writes before, during and after the block, and then reads all records."""
        stopping = threading.Event()
        writing = ThreadPoolExecutor(1).submit(self.write, stopping)
        try:
            self.wait_for_writes()
            yield
            self.wait_for_writes()
        finally:
            stopping.set()
        writing.result()
        self.verify()

    def wait_for_writes(self):
        count = len(self.acknowledged)
        self.until(lambda: len(self.acknowledged) > count + 100, "the brokers acknowledge records")

    def write(self, stopping):
        producer, errors = Producer(self.client() | {"enable.idempotence": True, "linger.ms": 100}), []

        def note(error, message):
            errors.append(error) if error else self.acknowledged.add(identity(message))

        while not stopping.wait(0.005):
            number = next(self.numbers)
            producer.produce(TOPIC, b"%0200d" % number, partition=number % PARTITIONS, on_delivery=note)
            producer.poll(0)
        assert producer.flush(SECONDS_MAX) == 0
        assert errors == []

    def verify(self):
        check_records(self.acknowledged, list(map(identity, read_committed("", TOPIC, PARTITIONS, self.client()))))

    def summary(self):
        return f"{len(self.acknowledged)} records, {sum(offset is None for _, offset, _ in self.acknowledged)} acknowledged without an offset"

    def close(self):
        self.machines.close()
        self.kubectl("delete", "service", "--all")  # the next release needs the node ports


def identity(message):
    return message.partition(), message.offset(), int(message.value())
