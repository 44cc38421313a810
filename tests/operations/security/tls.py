"""TLS on listeners: the stores of `keytool` and `openssl`, client certificates, hostile clients, renewals, and `yeoul security init`."""

import contextlib
import json
import os
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import urllib.request
import warnings
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from kafka import KafkaProducer

from tests.harness.bad_disks import evict_segments
from tests.harness.batch import batch, record
from tests.harness.broker import Broker, frame, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_ports
from tests.harness.scale import NIGHTLY
from tests.harness.wire import Closed, Connection

SECONDS_MAX = 60
PASSWORD = "changeit"
TOPICS = "org.apache.kafka.tools.TopicCommand"
LOCAL = "subjectAltName=IP:127.0.0.1,DNS:localhost"
BROKER_RESOURCE, INVALID_REQUEST = 4, 42
VERSIONS = (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
# A subject with an escape, two values in one part, and an attribute that Java prints in hexadecimal; and Java's text for it.
ODD_SUBJECT = "/DC=example/O=Shop, Inc./OU=여울+UID=7/CN=ann/emailAddress=a@b"
ODD_NAME = r"1.2.840.113549.1.9.1=#1603614062,CN=ann,OU=여울+UID=7,O=Shop\, Inc.,DC=example"


def call(*words, cwd=None):
    done = subprocess.run(
        list(map(str, words)), cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX
    )
    return done.returncode, done.stdout + done.stderr


class Files:
    """Keys and certificates, made with the commands of common guides. Each has the files NAME.key, NAME.crt, and both in NAME.pem."""

    def __init__(self, home):
        self.home = Path(home)
        for authority in ("ca", "foreign-ca"):
            self.issue(authority, f"/CN={authority}", issuer=None)
        self.issue("middle", "/CN=middle", "basicConstraints=critical,CA:TRUE")
        for name, issuer in {
            "node": "ca",
            "renewed": "ca",
            "third": "ca",
            "chained": "middle",
            "foreign": "foreign-ca",
        }.items():
            self.issue(name, "/CN=node", LOCAL, issuer)
        self.issue("other", "/CN=other", LOCAL)
        self.issue("expired", "/CN=node", LOCAL, days=-1)
        self.issue("odd", ODD_SUBJECT, "extendedKeyUsage=clientAuth")
        # Without extensions, OpenSSL 3.0 writes version 1.
        self.issue("v1", "/OU=Apps/CN=localhost", key=["rsa:2048"])
        self.issue("foreign-v1", "/CN=localhost", issuer="foreign-ca")
        self.issue("ca-true", "/OU=Apps/CN=Billing", "basicConstraints=CA:TRUE")
        self.export("openssl.jks", "chained", "-certfile", "middle.crt")
        self.export("legacy.p12", "v1", "-legacy")
        for name, scheme in {"aes": ["-v2", "aes256"], "3des": ["-v1", "PBE-SHA1-3DES"]}.items():
            self.run(
                "openssl",
                "pkcs8",
                "-topk8",
                *scheme,
                "-in",
                "node.key",
                "-out",
                f"{name}.key",
                "-passout",
                f"pass:{PASSWORD}",
            )
        self.join("encrypted.pem", "node.crt", "aes.key")
        self.keytool("-genkeypair", "keytool.jks", "self", "-keyalg", "RSA", "-dname", "CN=localhost, OU=Self")
        self.run("openssl", "pkcs12", "-in", "keytool.jks", "-passin", f"pass:{PASSWORD}", "-nodes", "-out", "self.pem")
        self.run("openssl", "x509", "-in", "self.pem", "-out", "self.crt")
        self.keytool("-importcert", "trust.jks", "ca", "-file", "ca.crt")
        self.join("trust.pem", "ca.crt", "self.crt")

    def __call__(self, name):
        return str(self.home / name)

    def run(self, *words):
        code, said = call(*words, cwd=self.home)
        assert code == 0, f"{words} failed: {said}"

    def keytool(self, command, store, alias, *words):
        self.run(
            "keytool",
            "-J-XX:TieredStopAtLevel=1",
            command,
            "-noprompt",
            "-keystore",
            store,
            "-storepass",
            PASSWORD,
            "-alias",
            alias,
            *words,
        )

    def issue(
        self, name, subject, extensions=None, issuer="ca", days=2, key=("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
    ):
        request = ["openssl", "req", "-utf8", "-newkey", *key, "-nodes", "-subj", subject, "-keyout", f"{name}.key"]
        if issuer:
            self.run(*request, "-out", "request")
            (self.home / "extensions").write_text(extensions or "")
            self.run(
                "openssl",
                "x509",
                "-req",
                "-in",
                "request",
                "-CA",
                f"{issuer}.crt",
                "-CAkey",
                f"{issuer}.key",
                "-days",
                days,
                "-out",
                f"{name}.crt",
                *(["-extfile", "extensions"] if extensions else []),
            )
        else:
            self.run(*request, "-x509", "-days", days, "-out", f"{name}.crt")
        self.join(f"{name}.pem", f"{name}.key", f"{name}.crt", *(["middle.crt"] if issuer == "middle" else []))

    def export(self, store, name, *words):
        self.run(
            "openssl",
            "pkcs12",
            "-export",
            "-inkey",
            f"{name}.key",
            "-in",
            f"{name}.crt",
            "-out",
            store,
            "-passout",
            f"pass:{PASSWORD}",
            *words,
        )

    def join(self, name, *parts):
        (self.home / name).write_text("".join((self.home / part).read_text() for part in parts))

    def inline(self, name):
        """A PEM file as a value with continued lines."""
        return " \\\n    ".join((self.home / name).read_text().splitlines())

    def der(self, name):
        return ssl.PEM_cert_to_DER_cert((self.home / f"{name}.crt").read_text())

    def context(self, client=None, version=None):
        """The settings of a Python client that trusts `ca` and the certificate of `keytool`."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self("trust.pem"))
        if client:
            context.load_cert_chain(self(f"{client}.pem"))
        if version:
            context.minimum_version = context.maximum_version = version
        return context


def pem(path, kind="keystore"):
    return {f"ssl.{kind}.type": "PEM", f"ssl.{kind}.location": path}


def pkcs12(path, kind="keystore"):
    return {f"ssl.{kind}.location": path, f"ssl.{kind}.password": PASSWORD}


class TlsBroker(Broker):
    """A broker with a PLAINTEXT listener, and an SSL listener for each entry of `listeners`, which has its settings."""

    def __init__(self, home, listeners, properties=None):
        super().__init__(home, properties=properties)
        self.listeners = listeners
        self.http_port, *ports = reserve_ports(1 + len(listeners))
        self.ports = dict(zip(listeners, ports, strict=True))

    def properties(self):
        served = ",".join(
            [f"PLAINTEXT://{self.bootstrap}", *(f"{name}://localhost:{port}" for name, port in self.ports.items())]
        )
        return {
            **super().properties(),
            "listeners": f"{served.replace('localhost', '127.0.0.1')},CONTROLLER://127.0.0.1:{self.controller_port}",
            "advertised.listeners": served,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,"
            + ",".join(f"{name}:SSL" for name in self.ports),
            "yeoul.http.listener": f"127.0.0.1:{self.http_port}",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "super.users": "User:ANONYMOUS",
            "log.retention.ms": "-1",
            **{
                f"listener.name.{name.lower()}.{key}": value
                for name, settings in self.listeners.items()
                for key, value in settings.items()
            },
        }

    def connect(self, listener, context, session=None):
        """Returns a connection on which the broker has answered a request."""
        connection = Connection(self.ports[listener])
        connection.socket = context.wrap_socket(connection.socket, server_hostname="localhost", session=session)
        connection.ask("ApiVersions", 0, {})
        return connection

    def accepts(self, listener, context):
        try:
            self.connect(listener, context).close()
        except ssl.SSLError, ConnectionError, Closed:
            return False
        return True

    def metrics(self):
        return urllib.request.urlopen(f"http://127.0.0.1:{self.http_port}/metrics", timeout=SECONDS_MAX).read().decode()

    def logged(self, words):
        wait_until(lambda: words in self.log.read_text(), SECONDS_MAX, f"the log contains `{words}`")


def listeners_of(files):
    shutil.copy(files("node.pem"), files("current.pem"))
    node, required = pem(files("node.pem")), {"ssl.client.auth": "required"}
    return {
        "PEM": node,
        "ENCRYPTED": {**pem(files("encrypted.pem")), "ssl.key.password": PASSWORD},
        "INLINE": {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.key": files.inline("3des.key"),
            "ssl.key.password": PASSWORD,
            "ssl.keystore.certificate.chain": files.inline("node.crt"),
            "ssl.client.auth": "requested",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.certificates": files.inline("ca.crt"),
        },
        "OPENSSL": pkcs12(files("openssl.jks")),
        "LEGACY": pkcs12(files("legacy.p12")),
        "KEYTOOL": {**pkcs12(files("keytool.jks")), "ssl.key.password": PASSWORD},
        "MUTUAL": {**node, **required, **pem(files("trust.pem"), "truststore")},
        "MAPPED": {
            **node,
            **required,
            **pkcs12(files("trust.jks"), "truststore"),
            "ssl.principal.mapping.rules": "RULE:^CN=(.*?),OU=Apps$/$1/L",
        },
        "NARROW": {
            **node,
            "ssl.enabled.protocols": "TLSv1.2",
            "ssl.cipher.suites": "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        },
        "RENEWED": pem(files("current.pem")),
    }


def write_settings(files, settings):
    Path(files("client.properties")).write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return files("client.properties")


def create_topics(admin, names):
    """Creates those topics that are missing."""
    topics = [{"name": name, "num_partitions": 1, "replication_factor": 1} for name in names]
    admin.ask("CreateTopics", 7, {"topics": topics, "timeout_ms": 10_000})

    def served():
        return {topic["name"] for topic in admin.ask("Metadata", 9, {"topics": None})["topics"]}

    wait_until(lambda: served() >= set(names), SECONDS_MAX, "the topics exist")


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return Files(tmp_path_factory.mktemp("tls-files"))


@pytest.fixture(scope="module")
def broker(tmp_path_factory, files):
    with TlsBroker(tmp_path_factory.mktemp("tls"), listeners_of(files)) as broker:
        yield broker


@pytest.mark.parametrize("listener", ("PEM", "ENCRYPTED", "INLINE", "OPENSSL", "LEGACY", "KEYTOOL"))
def test_listeners_use_the_stores_of_keytool_and_openssl(broker, files, listener):
    for version in VERSIONS:
        broker.connect(listener, files.context(version=version)).close()

    if broker.kind == "yeoul":
        settings = write_settings(files, {"security.protocol": "SSL", **pem(files("trust.pem"), "truststore")})
        code, said = call(
            yeoul_binary(),
            "topics",
            "--bootstrap-server",
            f"localhost:{broker.ports[listener]}",
            "--command-config",
            settings,
            "--list",
        )
        assert code == 0, f"Yeoul's client rejects {listener}: {said}"


def test_a_client_certificate_gives_javas_principal(broker, files):
    """Each topic has an ACL for one principal, so the topics that a client sees show its principal."""
    names = {
        "odd": ODD_NAME,
        "v1": "CN=localhost,OU=Apps",
        "ca-true": "CN=Billing,OU=Apps",
        "self": "CN=localhost,OU=Self",
        "chained": "CN=node",
    }
    expected = {("MUTUAL", client): name for client, name in names.items()} | {
        ("MAPPED", "ca-true"): "billing",
        ("INLINE", "other"): "CN=other",
    }
    topics = {name: f"of-{index}" for index, name in enumerate(expected.values())}
    admin = Connection(broker.port)
    creations = [
        {
            "resource_type": 2,
            "resource_name": topic,
            "resource_pattern_type": 3,
            "principal": f"User:{name}",
            "host": "*",
            "operation": 8,
            "permission_type": 3,
        }
        for name, topic in topics.items()
    ]
    results = admin.ask("CreateAcls", 2, {"creations": creations})["results"]
    assert not any(result["error_code"] for result in results), "CreateAcls failed"

    create_topics(admin, topics.values())

    for (listener, client), name in expected.items():
        for version in VERSIONS:
            connection = broker.connect(listener, files.context(client, version))
            listed = connection.ask("Metadata", 9, {"topics": None})["topics"]
            seen = [topic["name"] for topic in listed if topic["name"].startswith("of-")]
            assert seen == [topics[name]], f"{client} on {listener} is not {name}: it sees {seen} of {topics}"


def test_missing_expired_and_foreign_certificates_are_rejected(broker, files):
    for version in VERSIONS:
        for client in (None, "expired", "foreign", "foreign-v1"):
            assert not broker.accepts("MUTUAL", files.context(client, version)), (
                f"{version.name} accepts the client {client}"
            )

    assert not broker.accepts("MAPPED", files.context("other")), "a name that matches no rule is accepted"
    assert not broker.accepts("INLINE", files.context("foreign")), "`requested` accepts a foreign certificate"


def test_old_versions_and_disabled_algorithms_are_rejected(broker, files):
    def limited(version, ciphers):
        with warnings.catch_warnings(action="ignore"):
            context = files.context(version=version)
        context.set_ciphers(f"{ciphers}:@SECLEVEL=0")
        return context

    for version in (ssl.TLSVersion.TLSv1, ssl.TLSVersion.TLSv1_1):
        assert not broker.accepts("LEGACY", limited(version, "ALL")), f"{version.name} is accepted"
    assert not broker.accepts("LEGACY", limited(ssl.TLSVersion.TLSv1_2, "eNULL:aNULL")), (
        "a suite without encryption or certificate is accepted"
    )

    algorithms = broker.connect("NARROW", files.context()).socket.cipher()[:2]
    assert algorithms == ("ECDHE-ECDSA-AES256-GCM-SHA384", "TLSv1.2"), "NARROW has other algorithms"
    assert not broker.accepts("NARROW", files.context(version=ssl.TLSVersion.TLSv1_3)), (
        "ssl.enabled.protocols is ignored"
    )
    assert not broker.accepts("NARROW", limited(ssl.TLSVersion.TLSv1_2, "AES128")), "ssl.cipher.suites is ignored"


@pytest.mark.parametrize("version", VERSIONS, ids=lambda version: version.name)
@pytest.mark.yeoul_only
def test_a_ticket_is_valid_only_on_its_listener(broker, files, version):
    """CVE-2025-23419 of nginx: the ticket of an open listener must not skip the client certificate of another."""
    context = files.context("node", version)

    def resumes(first, second):
        session = broker.connect(first, context).socket.session
        return broker.connect(second, context, session).socket.session_reused

    assert resumes("PEM", "PEM")
    assert not resumes("PEM", "ENCRYPTED")
    assert not resumes("PEM", "MUTUAL")
    assert not resumes("MUTUAL", "MUTUAL")


@pytest.mark.yeoul_only
def test_a_clienthello_can_arrive_byte_by_byte(broker, files):
    """CVE-2024-11738 of rustls: each byte of the ClientHello arrives in its own record, and each byte of a record in its own packet."""
    received, sent = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = files.context().wrap_bio(received, sent, server_hostname="localhost")
    connection = Connection(broker.ports["PEM"]).socket

    def complete(action, split=lambda data: data):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return action()
            for byte in split(sent.read()):
                connection.sendall(bytes([byte]))
            data = connection.recv(65536)
            assert data, "the broker closed the connection"
            received.write(data)

    complete(
        session.do_handshake,
        lambda data: b"".join(data[:3] + b"\0\1" + bytes([byte]) for byte in data[5:]) if data[:1] == b"\x16" else data,
    )
    session.write(frame(18, 0, b"", correlation=77))

    assert complete(lambda: session.read(8))[4:] == (77).to_bytes(4), "the response is wrong"


@pytest.mark.yeoul_only
def test_a_client_with_the_wrong_protocol_is_named_in_the_log(tmp_path, files):
    """It has its own broker, because the log limits the number of such lines."""
    with TlsBroker(tmp_path, {"PEM": pem(files("node.pem"))}) as broker:
        for _ in range(20):
            with pytest.raises(Closed):
                Connection(broker.ports["PEM"]).ask("ApiVersions", 0, {})
        broker.logged("the client does not use TLS")
        assert broker.log.read_text().count("the client does not use TLS") == 1, (
            "the same reason was logged several times"
        )

        with contextlib.suppress(OSError):
            files.context().wrap_socket(Connection(broker.port).socket, server_hostname="localhost")
        broker.logged("the client uses TLS, but this listener does not")

        failed = re.search(r'yeoul_tls_handshakes_total\{listener="PEM",result="failed"\} (\d+)', broker.metrics())
        assert failed, "the failures were not counted"
        assert int(failed[1]) >= 20


def test_librdkafka_and_kafka_python_exchange_records(broker, files):
    values = [os.urandom(size) for size in (1, 16_384, 900_000, 5) * 3]
    address = f"localhost:{broker.ports['MUTUAL']}"
    settings = {
        "bootstrap.servers": address,
        "security.protocol": "SSL",
        "ssl.ca.location": files("ca.crt"),
        "log_level": 2,
        "ssl.key.location": files("node.key"),
        "ssl.certificate.location": files("node.crt"),
    }
    create_topics(Connection(broker.port), ["records"])
    producer = Producer(settings)
    for value in values[:6]:
        producer.produce("records", value)
    assert producer.flush(SECONDS_MAX) == 0, "librdkafka did not deliver its records"

    producer = KafkaProducer(bootstrap_servers=address, security_protocol="SSL", ssl_context=files.context("v1"))
    for value in values[6:]:
        producer.send("records", value).get(SECONDS_MAX)
    producer.close()

    consumer = Consumer(
        {**settings, "group.id": "readers", "check.crcs": True, "fetch.wait.max.ms": 10, "enable.auto.commit": False}
    )
    consumer.assign([TopicPartition("records", 0, 0)])
    read = [message.value() for message in consumer.consume(len(values), SECONDS_MAX)]
    consumer.close()
    assert read == values, "librdkafka read other records"


def test_java_connects_with_and_without_a_certificate(broker, files, kafka_tools):
    def listed(listener, settings):
        path = write_settings(
            files,
            {"security.protocol": "SSL", "default.api.timeout.ms": 20_000, "request.timeout.ms": 20_000, **settings},
        )
        code, out, error = kafka_tools.call(
            TOPICS,
            ["--bootstrap-server", f"localhost:{broker.ports[listener]}", "--command-config", path, "--list"],
            "",
        )
        return code == 0 and "records" in out, out + error

    create_topics(Connection(broker.port), ["records"])
    trust = pkcs12(files("trust.jks"), "truststore")

    for listener, settings in {
        "MUTUAL": pkcs12(files("keytool.jks")),
        "OPENSSL": {},
        "NARROW": {},
        "MAPPED": pkcs12(files("legacy.p12")),
    }.items():
        works, said = listed(listener, {**trust, **settings})
        assert works, f"Java fails on {listener}: {said}"

    works, said = listed("MUTUAL", trust)
    assert not works, f"Java does not report the missing certificate: {said}"
    assert "handshake" in said, f"Java does not report the missing certificate: {said}"


@pytest.mark.yeoul_only
def test_a_slow_reader_receives_whole_responses(broker, files):
    """The end of a response that met a full socket must arrive without another request. After the restart, the records come from files."""
    data = batch(record(os.urandom(999_983)))
    admin = Connection(broker.port)
    create_topics(admin, ["large"])

    for _ in range(7):
        admin.ask(
            "Produce",
            9,
            {
                "acks": -1,
                "timeout_ms": 10_000,
                "topic_data": [{"name": "large", "partition_data": [{"index": 0, "records": data}]}],
            },
        )

    partitions = [{"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1 << 25}]
    fetch = {"replica_id": -1, "max_bytes": 1 << 25, "topics": [{"topic": "large", "partitions": partitions}]}
    expected = admin.ask("Fetch", 11, fetch)
    assert len(expected["responses"][0]["partitions"][0]["records"]) == 7 * len(data), "the records are missing"

    for source in ("tail", "page cache", "disk"):
        if source == "page cache":
            broker.stop()
            broker.spawn()
            wait_until(broker.answers, SECONDS_MAX, "the broker responds")
        if source == "disk":
            evict_segments(broker.data)
        connection = broker.connect("PEM", files.context())
        connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
        for _ in range(2):
            connection.send("Fetch", 11, fetch)
        for number in (1, 2):
            response = connection.receive()
            partition = response["responses"][0]["partitions"][0]
            summary = partition | {"records": len(partition["records"] or b"")}
            assert response == expected, f"response {number} from the {source} differs: {summary}"


def wait_for_a_handshake_thread_of_each_listener(broker):
    """On a shared thread, a flood of clients blocks the election of a controller. A thread ends unless a listener holds it."""

    def count():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # Another thread has just ended.
            return sum(
                path.read_text() == "tls-handshakes\n"
                for path in Path(f"/proc/{broker.process.pid}/task").glob("*/comm")
            )

    wait_until(
        lambda: count() == len(broker.listeners),
        SECONDS_MAX,
        f"{len(broker.listeners)} threads perform handshakes, not {count()}",
    )


@pytest.mark.yeoul_only
def test_each_listener_has_its_own_thread_for_handshakes(broker):
    wait_for_a_handshake_thread_of_each_listener(broker)


@pytest.mark.yeoul_only
def test_a_renewal_is_checked_first_and_interrupts_no_client(broker, files):
    key = "listener.name.renewed.ssl.keystore.location"
    before = broker.connect("RENEWED", files.context())

    def alter(path, validate_only=False, more=()):
        configs = [{"name": name, "config_operation": 0, "value": value} for name, value in [(key, path), *more]]
        resource = {"resource_type": BROKER_RESOURCE, "resource_name": "1", "configs": configs}
        response = before.ask("IncrementalAlterConfigs", 1, {"resources": [resource], "validate_only": validate_only})
        return response["responses"][0]

    def serves(name):
        return broker.connect("RENEWED", files.context()).socket.getpeercert(binary_form=True) == files.der(name)

    for name, words in {
        "missing.pem": "cannot read",
        "other.pem": "instead of",
        "expired.pem": "valid only",
        "node.key": "matching certificate",
    }.items():
        result = alter(files(name))
        assert result["error_code"] == INVALID_REQUEST, f"{name} was not rejected: {result}"
        assert words in result["error_message"], f"{name} was not rejected: {result}"

    assert alter(files("renewed.pem"), validate_only=True)["error_code"] == 0
    assert serves("node"), "a validation changed the certificate"

    assert alter(files("current.pem"))["error_code"] == 0, "the same path was rejected"
    shutil.copy(files("renewed.pem"), files("current.pem"))
    assert alter(files("current.pem"))["error_code"] == 0
    assert serves("renewed"), "a new file under the same path is not in use"

    if NIGHTLY:
        Path(files("current.pem")).write_text("half a file")
        broker.logged("the previous ones stay in use")
        assert serves("renewed"), "a damaged file replaced the certificate"

        shutil.copy(files("third.pem"), files("current.pem"))
        wait_until(lambda: serves("third"), SECONDS_MAX, "the broker notices the new file", pause=0.5)

    shutil.copy(files("openssl.jks"), files("dynamic.jks"))
    result = alter(files("dynamic.jks"), more=[("listener.name.renewed.ssl.keystore.password", PASSWORD)])
    assert result["error_code"] == 0, f"the new store is not in use: {result}"
    assert serves("chained"), f"the new store is not in use: {result}"

    resources = [{"resource_type": BROKER_RESOURCE, "resource_name": "1", "configuration_keys": None}]
    described = str(before.ask("DescribeConfigs", 4, {"resources": resources, "include_synonyms": True}))
    assert "dynamic.jks" in described
    assert PASSWORD not in described, "DescribeConfigs shows a secret"
    assert "BEGIN" not in described, "DescribeConfigs shows a secret"

    expiry = ssl.cert_time_to_seconds(broker.connect("RENEWED", files.context()).socket.getpeercert()["notAfter"])
    assert f'expiry_timestamp_seconds{{listener="RENEWED"}} {expiry}' in broker.metrics(), (
        "the metric has another expiry"
    )
    wait_for_a_handshake_thread_of_each_listener(broker)

    broker.stop()
    files.export("dynamic.jks", "other")
    broker.start()
    assert serves("other"), "a restart does not accept another name in the store of the dynamic settings"
    assert PASSWORD not in broker.log.read_text(), "the log contains a password"


@pytest.mark.nightly
@pytest.mark.yeoul_only
def test_testssl_sh_finds_no_weakness(broker):
    assert shutil.which("testssl"), "install the package testssl.sh"

    report = broker.home / "scan.json"
    checks = ["--protocols", "--std", "--vulnerable", "--fs" if "--fs" in call("testssl", "--help")[1] else "--pfs"]
    subprocess.run(
        [
            "testssl",
            "--quiet",
            "--warnings",
            "off",
            "--nodns",
            "none",
            *checks,
            "--jsonfile",
            report,
            f"127.0.0.1:{broker.ports['PEM']}",
        ],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=600,
    )
    findings = json.loads(report.read_text())
    serious = [finding for finding in findings if finding["severity"] in ("LOW", "MEDIUM", "HIGH", "CRITICAL", "FATAL")]
    assert len(findings) > 20, f"testssl reports: {findings}"
    assert not serious, f"testssl reports: {serious}"
    print(f"{len(findings)} results")


@pytest.mark.yeoul_only
def test_an_unusable_store_stops_the_start_with_a_remedy(tmp_path, files):
    files.keytool("-importcert", "old.jks", "ca", "-file", "ca.crt", "-storetype", "JCEKS")
    old = {**pem(files("node.pem")), "ssl.client.auth": "required", **pkcs12(files("old.jks"), "truststore")}

    def error(settings):
        broker = TlsBroker(tmp_path / "errors", {"TLS": settings})
        broker.format()
        code, said = call(yeoul_binary(), "server", broker.write_properties())
        assert code == 1, f"exit code {code}: {said}"
        assert "listener TLS" in said, f"exit code {code}: {said}"
        assert "wrong-one" not in said, f"exit code {code}: {said}"
        return said

    for settings, words in [
        ({}, "yeoul security init"),
        (pem(files("absent")), files("absent")),
        (pem(files("encrypted.pem")), "`ssl.key.password`"),
        ({**pem(files("encrypted.pem")), "ssl.key.password": "wrong-one"}, "does not decrypt"),
        ({**pkcs12(files("keytool.jks")), "ssl.keystore.password": "wrong-one"}, "`ssl.keystore.password`"),
    ]:
        said = error(settings)
        assert words in said, f"the error lacks {words}: {said}"

    command = re.search("`(keytool .*?)`", error(old))[1]
    files.run(*command.split(), "-srcstorepass", PASSWORD, "-deststorepass", PASSWORD)
    with TlsBroker(tmp_path / "errors", {"TLS": {**old, "ssl.truststore.location": files("old.jks.p12")}}) as broker:
        broker.connect("TLS", files.context("node"))


@pytest.mark.yeoul_only
def test_a_trust_store_does_not_trust_the_issuers_of_its_key(tmp_path, files):
    """The authority in the chain of a key can be a public authority, whose other customers must stay outside."""
    files.issue("sibling", "/CN=sibling", LOCAL, "middle")
    files.export("both.p12", "chained", "-certfile", "middle.crt", "-name", "node")
    files.keytool(
        "-importkeystore",
        "both.jks",
        "node",
        "-srckeystore",
        "both.p12",
        "-srcstorepass",
        PASSWORD,
        "-deststoretype",
        "JKS",
    )
    listeners = {
        name.upper(): {
            **pem(files("node.pem")),
            "ssl.client.auth": "required",
            **pkcs12(files(f"both.{name}"), "truststore"),
        }
        for name in ("p12", "jks")
    }

    with TlsBroker(tmp_path / "both", listeners) as broker:
        served = {
            (listener, client)
            for listener in listeners
            for client in ("chained", "sibling")
            if broker.accepts(listener, files.context(client))
        }

    assert served == {("P12", "chained"), ("JKS", "chained")}, f"the broker serves {served}"


@pytest.mark.yeoul_only
def test_each_authority_of_security_init_has_its_own_name(tmp_path):
    def subject(name):
        subprocess.run([yeoul_binary(), "security", "init", tmp_path / name], check=True, capture_output=True)
        return ssl.create_default_context(cafile=tmp_path / name / "ca.crt").get_ca_certs()[0]["subject"]

    assert subject("first-authority") != subject("second-authority"), "two authorities have the same name"


@pytest.mark.yeoul_only
@pytest.mark.parametrize(
    ("brokers", "witnesses"),
    [
        pytest.param(1, 0, id="a working broker"),
        pytest.param(3, 0, id="a working cluster"),
        pytest.param(2, 1, id="two brokers and a witness that survive a kill", marks=pytest.mark.nightly),
    ],
)
def test_security_init_gives(tmp_path, kafka_tools, brokers, witnesses):
    """Runs the commands that `yeoul security init` prints, and then other clients with its files."""
    nodes = brokers + witnesses
    home, port = tmp_path / f"init {brokers}", reserve_ports(10 * nodes)[0]
    words = [
        yeoul_binary(),
        "security",
        "init",
        home,
        "--port",
        port,
        *(["--nodes", ",".join(["127.0.0.1"] * brokers)] if brokers > 1 else []),
    ]
    words += ["--witness", "127.0.0.1"] * witnesses
    code, said = call(*words)
    assert code == 0, f"init exited with {code}: {said}"

    def contents():
        paths = [path for path in home.rglob("*") if path.is_file() and "data" not in path.relative_to(home).parts]
        return {path: path.read_bytes() for path in paths}

    created = contents()
    assert all(path.stat().st_mode & 0o777 == 0o600 for path in created), "others may read a file"
    assert call(*words)[0] == 1, "a second call did not fail"
    assert contents() == created, "a second call changed the files"

    commands = [
        shlex.split(line, comments=True) for line in said.splitlines() if line.startswith(f"  {yeoul_binary()} ")
    ]

    with contextlib.ExitStack() as stack:
        servers = []
        for command in commands[:nodes]:
            server = stack.enter_context(spawn_logged(command, home / "log"))
            stack.callback(server.kill)
            servers.append(server)

        wait_until(
            lambda: (home / "log").read_text().count("serving clients listener=CLIENTS") == brokers,
            SECONDS_MAX,
            "all brokers serve clients",
        )
        wait_until(
            lambda: (home / "log").read_text().count("the witness is ready") == witnesses,
            SECONDS_MAX,
            "the witness is ready",
        )

        for command in commands[nodes:]:
            code, said = call(*command)
            assert code == 0, f"{command} failed: {said}"
            if "users" in command:
                password = said.splitlines()[0].split()[-1]

        for name, offset in (("client", 0), ("certificate", 2)):
            code, out, error = kafka_tools.call(
                TOPICS,
                [
                    "--bootstrap-server",
                    f"localhost:{port + offset}",
                    "--command-config",
                    f"{home}/{name}.properties",
                    "--list",
                ],
                "",
            )
            assert code == 0, f"Kafka's tool fails with {name}.properties: {out}{error}"
            assert "orders" in out, f"Kafka's tool fails with {name}.properties: {out}{error}"

        if witnesses:
            servers[1].kill()
        (home / "record").write_text("hello")
        kcat = ["kcat", "-F", home / "librdkafka.properties", "-q"]
        as_shop = ["-X", "sasl.username=shop", "-X", f"sasl.password={password}"]
        wait_until(
            lambda: call(*kcat, *as_shop, "-P", "-t", "orders", home / "record")[0] == 0,
            SECONDS_MAX,
            "the new user produces",
        )
        assert call(*kcat, *as_shop, "-C", "-e", "-t", "orders")[0] != 0, "the new user reads without a permission"
        assert "hello" in call(*kcat, "-C", "-c", 1, "-t", "orders")[1], "the first user does not read the record"

        warnings_about_settings = [
            line
            for line in (home / "log").read_text().splitlines()
            if "not supported" in line or "unknown setting" in line
        ]
        assert not warnings_about_settings, f"the broker warns: {warnings_about_settings}"
