"""Yeoul's tools over each security protocol and mechanism, and their errors for wrong settings. NIGHTLY repeats this with Apache Kafka."""

import base64
import http.server
import itertools
import json
import os
import ssl
import threading

import pytest

from tests.harness.broker import Broker, default_kind
from tests.harness.checks import check, wait_until
from tests.harness.commands import yeoul
from tests.harness.security.certificates import Authority
from tests.harness.security.listeners import MECHANISMS, PASSWORD, SESSION_MS, USER, SecuredBroker
from tests.harness.security.settings import jaas, key_store, of_listener, trust_store, write_settings

SECONDS_MAX = 60
# By day, the tools connect only to the kind that `BROKER` names.
KINDS = [
    default_kind(),
    *(pytest.param(kind, marks=pytest.mark.nightly) for kind in ("yeoul", "apache-kafka") if kind != default_kind()),
]
TOKEN_URL = "sasl.oauthbearer.token.endpoint.url"
# Each command with `--command-config`, in an order in which each succeeds.
COMMANDS = """
topics --create --topic all --partitions 1
configs --describe --topic all
producer-perf-test --topic all --num-records 300 --record-size 10000 --throughput -1
producer-perf-test --topic all --num-records 10 --record-size 10 --throughput -1 --transactional-id perf
consumer-perf-test --topic all --num-records 300
verifiable-producer --topic all --max-messages 3
verifiable-consumer --topic all --group-id checkers --max-messages 3
e2e-latency --topic all --num-records 3 --producer-acks all --record-size 10
consumer-groups --describe --group checkers
groups --list
get-offsets --topic all
delete-records --topic all --partition 0 --before-offset 1
client-metrics --list
broker-api-versions
cluster cluster-id
features describe
leader-election --election-type preferred --all-topic-partitions
reassign-partitions --list
transactions list
log-dirs --describe
metadata-quorum describe --status
rebalance
""".strip().splitlines()


class Provider(http.server.ThreadingHTTPServer):
    """A token endpoint over HTTPS for the client `tool` with the secret `open`. Its first response is 503."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.server.forms.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
            is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(b"tool:open").decode()
            self.send_response(503 if len(self.server.forms) == 1 else 200 if is_known else 401)
            body = json.dumps({"access_token": self.server.token} if is_known else {}).encode()
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    def __init__(self, broker):
        super().__init__(("127.0.0.1", 0), self.Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(broker.stores["node"])
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.token, self.forms, self.url = broker.issuer.token(), [], f"https://127.0.0.1:{self.server_port}/token"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Tools:
    """Runs Yeoul's commands against the listeners of a `SecuredBroker`."""

    def __init__(self, broker):
        self.broker, self.numbers = broker, itertools.count()
        self.tls = {"security.protocol": "SSL", **trust_store(broker.authority.certificate)}

    def file(self, content):
        path = self.broker.home / f"file-{next(self.numbers)}"
        path.write_text(content)
        return path

    def login(self, mechanism, protocol="SASL_SSL", password=PASSWORD, **claims):
        settings = {**self.tls, "security.protocol": protocol, "sasl.mechanism": mechanism}
        if mechanism == "OAUTHBEARER":
            return {
                **settings,
                "sasl.jaas.config": jaas(mechanism),
                TOKEN_URL: f"file:{self.file(self.broker.issuer.token(**claims))}",
            }
        return {**settings, "sasl.jaas.config": jaas(mechanism, username=USER, password=password)}

    def run(self, line, listener, settings, flag="--command-config", **how):
        address = self.broker.address.get(listener, listener)
        target = "--bootstrap-controller" if listener == "CONTROLLER" else "--bootstrap-server"
        command, *words = line.split()
        path = write_settings(self.file(""), settings)
        return yeoul(command, target, address, flag, path, *words, code=None, seconds=SECONDS_MAX, **how)

    def succeeds(self, *arguments, **how):
        done = self.run(*arguments, **how)
        assert done.returncode == 0, f"{arguments[:2]}: {done.stdout}{done.stderr}"
        for word in ("ignored", "was lost", "ERROR"):
            assert word not in done.stderr, arguments[:2]
        return done.stdout

    def fails(self, listener, settings, *phrases, line="topics --list"):
        """A retry would last ten minutes, so the command ends only if it does not retry."""
        patient = {"default.api.timeout.ms": 600_000, "max.block.ms": 600_000}
        done = self.run(line, listener, {**settings, **patient}, stdin="record\n")
        assert done.returncode == 1, f"{line} exited with {done.returncode}: {done.stderr}"
        for phrase in phrases:
            assert phrase in done.stderr, line
        assert PASSWORD not in done.stderr
        assert "Retrying" not in done.stderr

    def round_trip(self, listener, settings):
        """Writes records to a new topic, reads them, and returns its name."""
        topic = f"topic-{next(self.numbers)}"
        self.succeeds(f"topics --create --topic {topic} --partitions 1", listener, settings)
        self.succeeds(f"produce --topic {topic}", listener, settings, stdin="a\nb\n")
        read = self.succeeds(
            f"consume --topic {topic} --partition 0 --from-beginning --max-messages 2", listener, settings
        )
        assert read == "a\nb\n", f"the consumer printed {read!r}"
        return topic


@pytest.fixture(scope="module", params=KINDS)
def tools(request, tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("tools"), request.param) as broker:
        tools = Tools(broker)
        login = tools.login("SCRAM-SHA-256")
        wait_until(lambda: tools.run("topics --list", "BOTH", login).returncode == 0, SECONDS_MAX, "a login")
        yield tools


def test_produce_and_consume_over_each_protocol_and_mechanism(tools):
    tools.round_trip("TLS", tools.tls)
    tools.round_trip("TLS", {**tools.tls, "ssl.enabled.protocols": "TLSv1.2"})
    tools.round_trip("MUTUAL", {**tools.tls, **key_store(tools.broker.client_store)})
    for mechanism in MECHANISMS:
        tools.round_trip("LOGIN", tools.login(mechanism, "SASL_PLAINTEXT"))
        tools.round_trip("BOTH", tools.login(mechanism))


def test_each_command_works_over_sasl_ssl(tools):
    for line in COMMANDS:
        tools.succeeds(line, "BOTH", tools.login("PLAIN"))
    for line in ("metadata-quorum describe --status", "features describe", "cluster cluster-id"):
        tools.succeeds(line, "CONTROLLER", tools.login("PLAIN"))


def test_settings_come_from_flags_old_flags_references_and_a_jaas_file(tools):
    settings = tools.login("SCRAM-SHA-256")
    pairs = [word for key, value in settings.items() for word in ("--producer-property", f"{key}={value}")]
    yeoul("produce", "--bootstrap-server", tools.broker.address["BOTH"], "--topic", "sources", *pairs, stdin="a\n")
    read = tools.run("consume --topic sources --from-beginning --max-messages 1", "BOTH", settings, "--consumer.config")
    assert read.stdout.endswith("a\n"), f"{read.stdout}{read.stderr}"

    provider = {
        "config.providers": "env",
        "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
    }
    referring = {**tools.login("PLAIN", password="${env:SECRET}"), **provider}
    tools.succeeds("topics --list", "BOTH", referring, environment={**os.environ, "SECRET": PASSWORD})

    file = tools.file(f"KafkaClient {{ {settings.pop('sasl.jaas.config')} }};")
    tools.succeeds(
        "topics --list",
        "BOTH",
        settings,
        environment={**os.environ, "KAFKA_OPTS": f"-Djava.security.auth.login.config={file}"},
    )


def test_a_token_comes_from_an_https_endpoint(tools):
    topic = tools.round_trip("TLS", tools.tls)

    with Provider(tools.broker) as provider:

        def settings(secret, **options):
            line = jaas("OAUTHBEARER", clientId="tool", clientSecret=secret, scope="read all", **options)
            return {**tools.login("OAUTHBEARER"), TOKEN_URL: provider.url, "sasl.jaas.config": line}

        trust = trust_store(tools.broker.authority.certificate)
        tools.succeeds(f"consume --topic {topic} --from-beginning --max-messages 1", "BOTH", settings("open", **trust))

        assert provider.forms == ["grant_type=client_credentials&scope=read+all"] * 2, (
            f"one token serves all connections: {provider.forms}"
        )
        tools.fails("BOTH", settings("wrong", **trust), "rejected the client", "401")
        tools.fails("BOTH", settings("open"), "TLS with the token endpoint")


def test_a_producer_outlives_three_sessions_without_a_retry(tools):
    """Without retries, a closed connection would fail a record."""
    settings = {**tools.login("SCRAM-SHA-256"), "retries": 0, "enable.idempotence": "false"}
    # Apache Kafka can reject the first record of a new topic, and this producer does not retry.
    topic = tools.round_trip("TLS", tools.tls)
    count = 3 * SESSION_MS // 10
    output = tools.succeeds(
        f"verifiable-producer --topic {topic} --throughput 100 --max-messages {count}", "EXPIRING", settings
    )

    assert output.count("producer_send_success") == count, output[-1000:]


def test_wrong_credentials_end_a_command_with_the_remedy(tools):
    for mechanism in MECHANISMS[:3]:
        tools.fails(
            "BOTH",
            tools.login(mechanism, password="wrong"),
            f"the {mechanism} login",
            "Check the username and the password",
        )

    tools.fails("BOTH", tools.login("OAUTHBEARER", aud="others"), "invalid_token", "audience")

    wrong = tools.login("PLAIN", password="wrong")
    for line in ("produce --topic all", "consume --topic all", "verifiable-consumer --topic all --group-id g"):
        tools.fails("BOTH", wrong, "the PLAIN login", line=line)
    tools.fails(f"{tools.broker.address['BOTH']},{tools.broker.address['EXPIRING']}", wrong, "the PLAIN login")
    tools.fails("CONTROLLER", tools.login("SCRAM-SHA-256"), "Set sasl.mechanism to PLAIN", line="features describe")


def test_foreign_certificates_and_those_of_another_host_are_rejected(tools):
    foreign = Authority(tools.broker.home, "foreign")
    tools.fails("TLS", {**tools.tls, **trust_store(foreign.certificate)}, "not signed by a trusted authority")
    tools.fails("MUTUAL", tools.tls, "TLS with", "certificate")
    tools.fails("MUTUAL", {**tools.tls, **key_store(foreign.issue(USER))}, "TLS with", "certificate")
    tools.fails("ELSEWHERE", tools.tls, "other.example", "not for `127.0.0.1`")
    tools.succeeds("topics --list", "ELSEWHERE", {**tools.tls, "ssl.endpoint.identification.algorithm": ""})


def test_a_wrong_security_protocol_names_the_right_one(tools):
    tools.fails("TLS", {}, "security.protocol=SSL or SASL_SSL")
    assert "does not speak TLS" not in tools.broker.log.read_text(), (
        "the broker logs the probe of the tool as a failed handshake"
    )

    tools.fails("LOGIN", {}, "security.protocol=SASL_PLAINTEXT", "SCRAM-SHA-512")
    tools.fails("LOGIN", {}, "security.protocol=SASL_PLAINTEXT", line="consume --topic all")
    tools.fails("BOTH", tools.tls, "security.protocol=SASL_SSL")
    tools.fails(tools.broker.bootstrap, tools.tls, "security.protocol=PLAINTEXT")
    tools.fails("LOGIN", tools.login("PLAIN"), "security.protocol=SASL_PLAINTEXT")
    tools.fails(tools.broker.bootstrap, tools.login("PLAIN", "SASL_PLAINTEXT"), "security.protocol=PLAINTEXT")
    tools.fails("TLS", tools.login("PLAIN"), "security.protocol=SSL")


@pytest.mark.yeoul_only
def test_a_single_node_with_only_secured_listeners_serves_each_command(tmp_path):
    """The node has no credentials of its own, and no other node could accept its certificate."""
    # The `SecuredBroker` only lends its certificates and users, and never starts.
    tools = Tools(SecuredBroker(tmp_path, "yeoul"))
    broker = Broker(tmp_path / "alone", "yeoul")
    broker.format_flags = [*tools.broker.format_flags, f'--add-scram=SCRAM-SHA-512=[name=guest,password="{PASSWORD}"]']
    broker.extra = {
        "listeners": f"SASL_SSL://0.0.0.0:{broker.port},CONTROLLER://0.0.0.0:{broker.controller_port}",
        "advertised.listeners": f"SASL_SSL://{broker.bootstrap}",
        "inter.broker.listener.name": "SASL_SSL",
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:SSL",
        "sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{USER}",
        **key_store(tools.broker.stores["node"]),
        **trust_store(tools.broker.authority.certificate),
        **of_listener("SASL_SSL", {"scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512")}),
        **of_listener("CONTROLLER", {"ssl.client.auth": "required"}),
    }
    broker.answers = lambda: (
        "serving clients" in broker.log.read_text() or check(broker.process.poll() is None, broker.last_words())
    )

    with broker:
        for line in COMMANDS:
            tools.succeeds(line, broker.bootstrap, tools.login("SCRAM-SHA-512"))
        assert_denials_are_explained(tools, broker)
        broker.stop()

    log = broker.log.read_text()
    assert "no authentication" not in log
    assert "cannot connect" not in log


def assert_denials_are_explained(tools, broker):
    allow = "acls --add --allow-principal User:guest --operation Describe --topic all --topic missing"
    tools.succeeds(allow, broker.bootstrap, tools.login("SCRAM-SHA-512"))
    guest = {
        **tools.login("SCRAM-SHA-512"),
        "sasl.jaas.config": jaas("SCRAM-SHA-512", username="guest", password=PASSWORD),
    }

    tools.fails(broker.bootstrap, guest, "Not authorized to access topics: [hidden]", line="produce --topic hidden")
    tools.fails(broker.bootstrap, guest, "not authorized to create it", line="produce --topic missing")
    tools.fails(broker.bootstrap, guest, "Not authorized to access group: g", line="consume --topic all --group g")
