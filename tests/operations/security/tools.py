"""Yeoul's tools over each security protocol and mechanism, and their errors for wrong settings. NIGHTLY repeats this with Apache Kafka."""

import base64
import http.server
import itertools
import json
import os
import ssl
import tempfile
import threading

from tests.harness.broker import Broker, default_kind
from tests.harness.checks import check, wait_until
from tests.operations.security.secured import (
    MECHANISMS,
    PASSWORD,
    SECONDS_MAX,
    SESSION_MS,
    USER,
    Authority,
    SecuredBroker,
    jaas,
    key_store,
    of_listener,
    trust_store,
    write_settings,
    yeoul,
)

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
        return yeoul(command, target, address, flag, write_settings(self.file(""), settings), *words, **how)

    def succeeds(self, *arguments, **how):
        done = self.run(*arguments, **how)
        check(
            done.returncode == 0 and not any(word in done.stderr for word in ("ignored", "was lost", "ERROR")),
            f"{arguments[:2]}: {done.stdout}{done.stderr}",
        )
        return done.stdout

    def fails(self, listener, settings, *phrases, line="topics --list"):
        """A retry would last ten minutes, so the command ends only if it does not retry."""
        patient = {"default.api.timeout.ms": 600_000, "max.block.ms": 600_000}
        done = self.run(line, listener, {**settings, **patient}, stdin="record\n")
        check(
            done.returncode == 1 and all(phrase in done.stderr for phrase in phrases),
            f"{line} exited with {done.returncode}: {done.stderr}",
        )
        check(PASSWORD not in done.stderr and "Retrying" not in done.stderr, done.stderr)

    def round_trip(self, listener, settings):
        topic = f"topic-{next(self.numbers)}"
        self.succeeds(f"topics --create --topic {topic} --partitions 1", listener, settings)
        self.succeeds(f"produce --topic {topic}", listener, settings, stdin="a\nb\n")
        read = self.succeeds(
            f"consume --topic {topic} --partition 0 --from-beginning --max-messages 2", listener, settings
        )
        check(read == "a\nb\n", f"the consumer printed {read!r}")

    def protocols(self):
        self.round_trip("TLS", self.tls)
        self.round_trip("TLS", {**self.tls, "ssl.enabled.protocols": "TLSv1.2"})
        self.round_trip("MUTUAL", {**self.tls, **key_store(self.broker.client_store)})
        for mechanism in MECHANISMS:
            self.round_trip("LOGIN", self.login(mechanism, "SASL_PLAINTEXT"))
            self.round_trip("BOTH", self.login(mechanism))

    def all_commands(self):
        for line in COMMANDS:
            self.succeeds(line, "BOTH", self.login("PLAIN"))
        for line in ("metadata-quorum describe --status", "features describe", "cluster cluster-id"):
            self.succeeds(line, "CONTROLLER", self.login("PLAIN"))

    def other_sources(self):
        settings = self.login("SCRAM-SHA-256")
        pairs = [word for key, value in settings.items() for word in ("--producer-property", f"{key}={value}")]
        done = yeoul(
            "produce", "--bootstrap-server", self.broker.address["BOTH"], "--topic", "sources", *pairs, stdin="a\n"
        )
        check(done.returncode == 0, done.stderr)
        read = self.run(
            "consume --topic sources --from-beginning --max-messages 1", "BOTH", settings, "--consumer.config"
        )
        check(read.stdout.endswith("a\n"), f"{read.stdout}{read.stderr}")
        provider = {
            "config.providers": "env",
            "config.providers.env.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        }
        referring = {**self.login("PLAIN", password="${env:SECRET}"), **provider}
        self.succeeds("topics --list", "BOTH", referring, environment={**os.environ, "SECRET": PASSWORD})
        file = self.file(f"KafkaClient {{ {settings.pop('sasl.jaas.config')} }};")
        self.succeeds(
            "topics --list",
            "BOTH",
            settings,
            environment={**os.environ, "KAFKA_OPTS": f"-Djava.security.auth.login.config={file}"},
        )

    def token_endpoint(self):
        with Provider(self.broker) as provider:

            def settings(secret, **options):
                line = jaas("OAUTHBEARER", clientId="tool", clientSecret=secret, scope="read all", **options)
                return {**self.login("OAUTHBEARER"), TOKEN_URL: provider.url, "sasl.jaas.config": line}

            trust = trust_store(self.broker.authority.certificate)
            self.succeeds("consume --topic all --from-beginning --max-messages 1", "BOTH", settings("open", **trust))
            check(
                provider.forms == ["grant_type=client_credentials&scope=read+all"] * 2,
                f"one token serves all connections: {provider.forms}",
            )
            self.fails("BOTH", settings("wrong", **trust), "rejected the client", "401")
            self.fails("BOTH", settings("open"), "TLS with the token endpoint")

    def reauthentication(self):
        """Without retries, a closed connection would fail a record."""
        settings = {**self.login("SCRAM-SHA-256"), "retries": 0, "enable.idempotence": "false"}
        count = 3 * SESSION_MS // 10
        output = self.succeeds(
            f"verifiable-producer --topic all --throughput 100 --max-messages {count}", "EXPIRING", settings
        )
        check(output.count("producer_send_success") == count, output[-1000:])

    def wrong_credentials(self):
        for mechanism in MECHANISMS[:3]:
            self.fails(
                "BOTH",
                self.login(mechanism, password="wrong"),
                f"the {mechanism} login",
                "Check the username and the password",
            )
        self.fails("BOTH", self.login("OAUTHBEARER", aud="others"), "invalid_token", "audience")
        wrong = self.login("PLAIN", password="wrong")
        for line in ("produce --topic all", "consume --topic all", "verifiable-consumer --topic all --group-id g"):
            self.fails("BOTH", wrong, "the PLAIN login", line=line)
        self.fails(f"{self.broker.address['BOTH']},{self.broker.address['EXPIRING']}", wrong, "the PLAIN login")
        self.fails("CONTROLLER", self.login("SCRAM-SHA-256"), "Set sasl.mechanism to PLAIN", line="features describe")

    def wrong_certificates(self):
        foreign = Authority(self.broker.home, "foreign")
        self.fails("TLS", {**self.tls, **trust_store(foreign.certificate)}, "not signed by a trusted authority")
        self.fails("MUTUAL", self.tls, "TLS with", "certificate")
        self.fails("MUTUAL", {**self.tls, **key_store(foreign.issue(USER))}, "TLS with", "certificate")
        self.fails("ELSEWHERE", self.tls, "other.example", "not for `127.0.0.1`")
        self.succeeds("topics --list", "ELSEWHERE", {**self.tls, "ssl.endpoint.identification.algorithm": ""})

    def wrong_protocols(self):
        self.fails("TLS", {}, "security.protocol=SSL or SASL_SSL")
        check(
            "does not speak TLS" not in self.broker.log.read_text(),
            "the broker logs the probe of the tool as a failed handshake",
        )
        self.fails("LOGIN", {}, "security.protocol=SASL_PLAINTEXT", "SCRAM-SHA-512")
        self.fails("LOGIN", {}, "security.protocol=SASL_PLAINTEXT", line="consume --topic all")
        self.fails("BOTH", self.tls, "security.protocol=SASL_SSL")
        self.fails(self.broker.bootstrap, self.tls, "security.protocol=PLAINTEXT")
        self.fails("LOGIN", self.login("PLAIN"), "security.protocol=SASL_PLAINTEXT")
        self.fails(self.broker.bootstrap, self.login("PLAIN", "SASL_PLAINTEXT"), "security.protocol=PLAINTEXT")
        self.fails("TLS", self.login("PLAIN"), "security.protocol=SSL")


def only_secured_listeners(tools):
    """The node has no credentials of its own, and no other node could accept its certificate."""
    home = tools.broker.home / "alone"
    broker = Broker(home, "yeoul")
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
        without_permission(tools, broker)
        broker.stop()
    log = broker.log.read_text()
    check("no authentication" not in log and "cannot connect" not in log, log)


def without_permission(tools, broker):
    allow = "acls --add --allow-principal User:guest --operation Describe --topic all --topic missing"
    tools.succeeds(allow, broker.bootstrap, tools.login("SCRAM-SHA-512"))
    guest = {
        **tools.login("SCRAM-SHA-512"),
        "sasl.jaas.config": jaas("SCRAM-SHA-512", username="guest", password=PASSWORD),
    }
    tools.fails(broker.bootstrap, guest, "Not authorized to access topics: [hidden]", line="produce --topic hidden")
    tools.fails(broker.bootstrap, guest, "not authorized to create it", line="produce --topic missing")
    tools.fails(broker.bootstrap, guest, "Not authorized to access group: g", line="consume --topic all --group g")


def run(suite):
    for kind in ["yeoul", "apache-kafka"] if suite.nightly("tools: all checks on Apache Kafka") else [default_kind()]:
        with tempfile.TemporaryDirectory(prefix="yeoul-security-") as home, SecuredBroker(home, kind) as broker:
            tools = Tools(broker)
            wait_until(
                lambda: tools.run("topics --list", "BOTH", tools.login("SCRAM-SHA-256")).returncode == 0,
                SECONDS_MAX,
                "a login",
            )
            for title, action in [
                ("produce and consume over each protocol and mechanism", tools.protocols),
                ("each command works over SASL_SSL", tools.all_commands),
                ("settings come from flags, old flags, references and a JAAS file", tools.other_sources),
                ("a token comes from an HTTPS endpoint", tools.token_endpoint),
                ("a producer outlives three sessions without a retry", tools.reauthentication),
                ("wrong credentials end a command with the remedy", tools.wrong_credentials),
                ("foreign certificates and those of another host are rejected", tools.wrong_certificates),
                ("a wrong security protocol names the right one", tools.wrong_protocols),
            ]:
                suite.step(f"tools, {kind}: {title}", action)
            suite.last_words_of(broker)
            if kind == "yeoul":
                suite.step(
                    "tools: a single node with only secured listeners serves each command",
                    only_secured_listeners,
                    tools,
                )
