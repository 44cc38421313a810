"""SASL logins: each mechanism with real clients, wrong and replayed credentials, re-authentication, and the limits before the login."""

import base64
import contextlib
import json
import os
import re
import resource
import socket
import ssl
import struct
import subprocess
import tempfile
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider

from tests.harness.broker import Broker, default_kind, java
from tests.harness.checks import Failure, check, wait_until
from tests.harness.ports import reserve_ports
from tests.harness.suite import NIGHTLY
from tests.harness.wire import Closed, Connection, LoginFailed, framed, scram_messages, whole_request

PACKAGE = "org.apache.kafka.common.security"
PASSWORD = "pencil-Zq7"
TOKEN_KEY = "token-key-Zq7"
WITH_PASSWORD = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]
MECHANISMS = [*WITH_PASSWORD, "OAUTHBEARER"]
SESSION_MS = 1500
LOGIN_TIMEOUT_MS = 10_000
UNSUPPORTED_SASL_MECHANISM, ILLEGAL_SASL_STATE, SASL_AUTHENTICATION_FAILED = 33, 34, 58
METADATA = ("Metadata", 1, {"topics": []})
SOFTWARE = {"client_software_name": "logins", "client_software_version": "1"}
INVALID_TOKEN = '{"status":"invalid_token"}'


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def openssl(*words, given=None):
    return subprocess.run(["openssl", *words], input=given, capture_output=True, check=True).stdout


class SigningKey:
    """An RSA key of an OAuth provider."""

    algorithm = "RS256"

    def __init__(self, home, name):
        self.name, self.path = name, home / f"{name}.pem"
        self.jwks = json.dumps({"keys": [{"use": "sig", "kid": name, **self.generate()}]})

    def generate(self):
        openssl("genrsa", "-out", self.path, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", self.path, "-noout", "-modulus").decode().split("=")[1])
        return {"kty": "RSA", "n": encoded(modulus), "e": "AQAB"}

    def sign(self, data):
        return openssl("dgst", "-sha256", "-sign", self.path, given=data)

    def token(self, header=None, **changes):
        now = int(time.time())
        claims = {"sub": "ann", "iss": "provider", "aud": "kafka", "iat": now, "exp": now + 600, **changes}
        parts = ({"alg": self.algorithm, "kid": self.name, **(header or {})}, claims)
        signed = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encoded(self.sign(signed.encode()))}"


class CurveKey(SigningKey):
    """A P-256 key of an OAuth provider."""

    algorithm = "ES256"

    def generate(self):
        openssl("ecparam", "-genkey", "-name", "prime256v1", "-out", self.path)
        point = openssl("ec", "-in", self.path, "-pubout", "-outform", "DER")[-64:]
        return {"kty": "EC", "crv": "P-256", "x": encoded(point[:32]), "y": encoded(point[32:])}

    def sign(self, data):
        listed = openssl("asn1parse", "-inform", "DER", given=super().sign(data)).decode()
        return b"".join(int(number, 16).to_bytes(32) for number in re.findall(r"INTEGER +:(\w+)", listed))


def oauth_settings(listener, url):
    prefix = f"listener.name.{listener}.oauthbearer."
    return {
        f"{prefix}sasl.jaas.config": f"{PACKAGE}.oauthbearer.OAuthBearerLoginModule required;",
        f"{prefix}sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        f"{prefix}sasl.login.callback.handler.class": f"{PACKAGE}.oauthbearer.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        f"{prefix}sasl.oauthbearer.jwks.endpoint.url": url,
        "sasl.oauthbearer.expected.audience": "other,kafka",
        "sasl.oauthbearer.expected.issuer": "provider",
    }


class SaslBroker(Broker):
    """A broker with two more listeners: OUT with all mechanisms, and BRIEF with short sessions."""

    def __init__(self, home, properties=None):
        super().__init__(home, properties=properties)
        self.out, self.brief, self.http = reserve_ports(3)
        self.home.mkdir(exist_ok=True)
        self.key, self.jwks = SigningKey(self.home, "first"), self.home / "jwks.json"
        self.jwks.write_text(self.key.jwks)
        self.jvm = [*self.jvm, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{self.jwks}"]
        self.format_flags = [
            word for name in WITH_PASSWORD[1:] for word in ("--add-scram", f"{name}=[name=ann,password={PASSWORD}]")
        ]

    def properties(self):
        plain = super().properties()
        more = f",OUT://127.0.0.1:{self.out},BRIEF://127.0.0.1:{self.brief}"
        users = f'{PACKAGE}.plain.PlainLoginModule required user_ann="{PASSWORD}" user_bob="{PASSWORD}";'
        modules = dict(zip(WITH_PASSWORD, [users] + [f"{PACKAGE}.scram.ScramLoginModule required;"] * 2))
        settings = {
            **plain,
            **{key: plain[key] + more for key in ("listeners", "advertised.listeners")},
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_PLAINTEXT,BRIEF:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": ",".join(WITH_PASSWORD),
            "listener.name.out.sasl.enabled.mechanisms": ",".join(MECHANISMS),
            **{
                f"listener.name.{listener}.{name.lower()}.sasl.jaas.config": module
                for listener in ("out", "brief")
                for name, module in modules.items()
            },
            **{f"listener.name.brief.{name.lower()}.connections.max.reauth.ms": SESSION_MS for name in WITH_PASSWORD},
            **oauth_settings("out", f"file:{self.jwks}"),
            "delegation.token.secret.key": TOKEN_KEY,
            "yeoul.http.listener": f"127.0.0.1:{self.http}",
            **self.extra,
        }
        return {key: value for key, value in settings.items() if value is not None}

    def secret(self, mechanism):
        return self.key.token() if mechanism == "OAUTHBEARER" else PASSWORD

    def metric(self, name, listener="OUT"):
        login = {"Authorization": "Basic " + base64.b64encode(f"ann:{PASSWORD}".encode()).decode()}
        text = (
            urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{self.http}/metrics", headers=login))
            .read()
            .decode()
        )
        return int(
            re.search(rf'^kafka_server_socket_server_metrics_{name}_total{{listener="{listener}"}} (\d+)', text, re.M)[
                1
            ]
        )

    def memory_bytes(self):
        return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid()}/status").read_text())[1]) * 1024


def is_served(connection):
    try:
        return bool(connection.ask(*METADATA)["brokers"])
    except Closed:
        return False


def is_closed(connection):
    """Whether the broker closes the connection without another response, before the deadline of the login would."""
    connection.socket.settimeout(LOGIN_TIMEOUT_MS / 1000 - 1)
    with contextlib.suppress(Closed):
        connection.receive_frame()
        return False
    return True


def rejection(connection, action):
    """Returns the message of a failed login, after which the broker must close the connection."""
    try:
        action(connection)
    except LoginFailed as failed:
        check(
            failed.args[0] == SASL_AUTHENTICATION_FAILED and is_closed(connection),
            f"{failed}, or the connection stays open",
        )
        return failed.args[1]
    raise Failure("the broker accepted the login")


def rejected_login(port, *login):
    return rejection(Connection(port), lambda connection: connection.log_in(*login))


def accepts(port, *login):
    with contextlib.suppress(LoginFailed):
        return is_served(Connection(port).log_in(*login))


def after_handshake(port, mechanism, version=1):
    connection = Connection(port)
    check(
        connection.ask("SaslHandshake", version, {"mechanism": mechanism})["error_code"] == 0, f"{mechanism} is enabled"
    )
    return connection


def invalid_credentials(mechanism):
    if mechanism == "PLAIN":
        return "Authentication failed: Invalid username or password"
    return f"Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"


def each_mechanism(broker):
    for mechanism in MECHANISMS:
        check(accepts(broker.out, "ann", broker.secret(mechanism), mechanism), f"{mechanism} failed")
    created = (
        Connection(broker.out)
        .log_in("ann", PASSWORD)
        .ask("CreateTopics", 7, {"topics": [{"name": "logins", "num_partitions": 3, "replication_factor": 1}]})
    )
    check(created["topics"][0]["error_code"] == 0, created)


def wrong_passwords(broker):
    for mechanism in WITH_PASSWORD:
        begin = time.monotonic()
        message = rejected_login(broker.out, "ann", "wrong-Zq7", mechanism)
        check(message == invalid_credentials(mechanism), message)
        check(time.monotonic() - begin >= 0.09, "the broker did not delay the failure")


def other_authorization_id(broker):
    for mechanism, token in [("PLAIN", f"bob\0ann\0{PASSWORD}"), ("SCRAM-SHA-256", "n,a=bob,n=ann,r=abc")]:
        message = rejection(
            after_handshake(broker.out, mechanism), lambda connection: connection.authenticate(token.encode())
        )
        check("authorization id that is different" in message, message)


def replayed_scram(broker):
    first, messages = after_handshake(broker.out, "SCRAM-SHA-256"), scram_messages("SCRAM-SHA-256", "ann", PASSWORD)
    recorded = [next(messages)]
    recorded.append(messages.send(first.authenticate(recorded[0])))
    first.authenticate(recorded[1])
    check(is_served(first), "the original login failed")
    rejection(
        after_handshake(broker.out, "SCRAM-SHA-256"), lambda second: [second.authenticate(token) for token in recorded]
    )


def unknown_scram_user(broker):
    challenges = [after_handshake(broker.out, "SCRAM-SHA-512").authenticate(b"n,,n=eve,r=abc") for _ in range(2)]
    check(len({challenge.split(b",", 1)[1] for challenge in challenges}) == 1, f"the salt changes: {challenges}")
    message = rejected_login(broker.out, "eve", PASSWORD, "SCRAM-SHA-512")
    check(message == invalid_credentials("SCRAM-SHA-512"), message)


def invalid_tokens(broker):
    key, now = broker.key, int(time.time())
    unsigned = key.token({"alg": "none"}).rsplit(".", 1)[0] + "."
    forged = SigningKey(broker.home, "forger").token({"kid": key.name})
    changes = [
        {"iss": "other"},
        {"aud": "elsewhere"},
        {"exp": now - 60},
        {"exp": str(now + 600)},
        {"nbf": now + 600},
        {"sub": ""},
    ]
    for token in [unsigned, forged, *(key.token(**change) for change in changes)]:
        message = rejected_login(broker.out, "", token, "OAUTHBEARER")
        check(message == INVALID_TOKEN, message)


def requests_before_login(broker):
    check(not is_served(Connection(broker.out)), "the broker answered Metadata before the login")
    connection = Connection(broker.out)
    answer = connection.ask("ApiVersions", 5, {**SOFTWARE, "cluster_id": "guessed", "node_id": 1})
    check(answer["error_code"] == 0, "the broker tells a wrong cluster id from the right one before the login")
    connection.send("ApiVersions", 3, SOFTWARE)
    check(is_closed(connection), "the broker answered a second ApiVersions")
    connection = Connection(broker.brief)
    answer = connection.ask("SaslHandshake", 1, {"mechanism": "OAUTHBEARER"})
    check((answer["error_code"], sorted(answer["mechanisms"])) == (UNSUPPORTED_SASL_MECHANISM, WITH_PASSWORD), answer)
    check(is_closed(connection), "the connection stays open after an unsupported mechanism")
    connection = Connection(broker.out)
    connection.send_bytes(struct.pack(">i", 524289))
    check(is_closed(connection), "the broker waits for a request above sasl.server.max.receive.size")


def outside_a_login(broker):
    for connection in (
        Connection(broker.port),
        Connection(broker.controller_port),
        Connection(broker.out).log_in("ann", PASSWORD),
    ):
        answers = [
            connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"}),
            connection.ask("SaslAuthenticate", 2, {}),
        ]
        check([answer["error_code"] for answer in answers] == [ILLEGAL_SASL_STATE] * 2, answers)


def raw_tokens(broker):
    connection = after_handshake(broker.out, "PLAIN", version=0)
    connection.send_bytes(framed(f"\0ann\0{PASSWORD}".encode()))
    check(connection.receive_frame() == b"" and is_served(connection), "the login with a raw token failed")
    connection = after_handshake(broker.out, "PLAIN", version=0)
    connection.send_bytes(framed(b"\0ann\0wrong"))
    check(is_closed(connection), "the broker answered a wrong raw token")


def pipelined(broker, connect=Connection):
    for password, answers in ((PASSWORD, 3), ("wrong", 2)):
        requests = [
            ("SaslHandshake", 1, {"mechanism": "PLAIN"}),
            ("SaslAuthenticate", 2, {"auth_bytes": f"\0ann\0{password}".encode()}),
            METADATA,
        ]
        connection, received = connect(broker.out), []
        connection.send_bytes(b"".join(whole_request(*request, 1) for request in requests))
        with contextlib.suppress(Closed):
            received.extend(connection.receive_frame() for _ in requests)
        check(len(received) == answers, f"{len(received)} responses with the password {password}")


def sessions(broker):
    idle, renewed, changed = (Connection(broker.brief).log_in("ann", PASSWORD) for _ in range(3))
    check(idle.session_lifetime_ms == SESSION_MS, idle.session_lifetime_ms)
    bearer = Connection(broker.out).log_in("", broker.key.token(exp=int(time.time()) + 2), "OAUTHBEARER")
    message = rejection(changed, lambda connection: connection.log_in("bob", PASSWORD))
    check(message == "Cannot change principals during re-authentication from User.ann: User.bob", message)
    last = Connection(broker.brief).log_in("ann", PASSWORD)
    wait_until(lambda: not is_served(last) and not is_served(bearer), 30, "the sessions end", pause=0.1)
    check(not is_served(idle), "the broker served a request after the end of the session")
    check(is_served(renewed.log_in("ann", PASSWORD)), "the re-authentication after the end of the session failed")


def delegation_tokens(broker):
    owner = Connection(broker.out).log_in("ann", PASSWORD)
    token = owner.ask("CreateDelegationToken", 2, {"renewers": [], "max_lifetime_ms": -1})
    login = (token["token_id"], base64.b64encode(token["hmac"]).decode())
    for mechanism in WITH_PASSWORD[1:]:
        wait_until(lambda: accepts(broker.out, *login, mechanism, True), 30, f"the token logs in with {mechanism}")
    holder = Connection(broker.out).log_in(*login, "SCRAM-SHA-256", True)
    check(holder.session_lifetime_ms > 0, "the session does not end with the token")
    check(holder.ask("CreateDelegationToken", 2, {"renewers": []})["error_code"] == 64, "a token can create tokens")
    rejected_login(broker.out, login[0], "wrong", "SCRAM-SHA-256", True)
    rejected_login(broker.out, *login, "SCRAM-SHA-256")
    owner.ask("ExpireDelegationToken", 2, {"hmac": token["hmac"], "expiry_time_period_ms": -1})
    wait_until(lambda: not accepts(broker.out, *login, "SCRAM-SHA-256", True), 30, "the expired token fails")


def with_java(broker):
    (broker.home / "token").write_text(broker.key.token())
    times = 10 if NIGHTLY else 3
    words = [f"127.0.0.1:{broker.out}", f"127.0.0.1:{broker.brief}", str(broker.home / "token"), PASSWORD, str(times)]
    done = subprocess.run(
        java([str(Path(__file__).with_name("Logins.java")), *words], log_level="OFF"),
        capture_output=True,
        text=True,
        timeout=180,
    )
    outcomes = lambda name: [f"{name} delivered", f"{name} SaslAuthenticationException: {invalid_credentials(name)}"]
    expected = [line for name in WITH_PASSWORD for line in outcomes(name)] + ["OAUTHBEARER delivered"]
    check(done.stdout.splitlines()[:-1] == expected, done.stdout + done.stderr)
    # On a busy machine, a request can arrive just after the end of such a short session.
    closed = int(done.stdout.split()[-1])
    check(closed < times, f"{closed} connections were closed during {times} re-authentications")
    return f"{times} re-authentications, {closed} closed connections"


def librdkafka_settings(port, mechanism, secret):
    common = {
        "bootstrap.servers": f"127.0.0.1:{port}",
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
    }
    if mechanism == "OAUTHBEARER":
        return {**common, "oauth_cb": lambda _: (secret, time.time() + 600)}
    return {**common, "sasl.username": "ann", "sasl.password": secret}


def deliver(producer):
    errors = []
    producer.produce("logins", b"value", partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(30)
    check(errors == [None], errors)


def with_librdkafka(broker):
    for mechanism in MECHANISMS:
        deliver(confluent_kafka.Producer(librdkafka_settings(broker.out, mechanism, broker.secret(mechanism))))
    # Debian's kcat has a version of librdkafka that repeats its nonce.
    for mechanism in WITH_PASSWORD:
        options = [
            word
            for pair in librdkafka_settings(broker.out, mechanism, PASSWORD).items()
            for word in ("-X", "=".join(pair))
        ]
        done = subprocess.run(["kcat", "-L", "-m", "20", *options], capture_output=True, text=True, timeout=60)
        check('topic "logins"' in done.stdout, f"{mechanism}: {done.stderr}")


def librdkafka_renews(broker):
    before, errors = broker.metric("successful_reauthentication", "BRIEF"), []
    producer = confluent_kafka.Producer(
        {**librdkafka_settings(broker.brief, "PLAIN", PASSWORD), "error_cb": errors.append}
    )
    wait_until(
        lambda: deliver(producer) or broker.metric("successful_reauthentication", "BRIEF") > before,
        30,
        "a re-authentication",
        0.1,
    )
    deliver(producer)
    check(all(error.name() != "_AUTHENTICATION" for error in errors), errors)


def with_kafka_python(broker):
    class Tokens(AbstractTokenProvider):
        def token(self):
            return broker.key.token()

    for mechanism in MECHANISMS:
        producer = kafka.KafkaProducer(
            bootstrap_servers=f"127.0.0.1:{broker.out}",
            security_protocol="SASL_PLAINTEXT",
            sasl_mechanism=mechanism,
            sasl_plain_username="ann",
            sasl_plain_password=PASSWORD,
            sasl_oauth_token_provider=Tokens(),
        )
        producer.send("logins", b"value").get(30)
        producer.close()


def flood(broker, count, data):
    """Opens connections that send the data and then nothing. Returns the growth of the broker's memory while real clients log in."""
    before, logged_in = broker.memory_bytes(), Connection(broker.out, seconds=30).log_in("ann", PASSWORD)
    with contextlib.ExitStack() as stack:
        for number in range(count):
            silent = stack.enter_context(socket.create_connection(("127.0.0.1", broker.out)))
            silent.setblocking(False)
            with contextlib.suppress(OSError):
                silent.send(data)
            # A round trip keeps the listen backlog from overflowing, which would cost a second each time.
            if number % 40 == 0:
                Connection(broker.out, seconds=30).ask("ApiVersions", 0, {})
        large = broker.key.token(groups="g" * 20_000)
        check(accepts(broker.out, "", large, "OAUTHBEARER") and is_served(logged_in), "the flood keeps a client out")
        return broker.memory_bytes() - before


def silent_connections(broker):
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count = min(10_000, files_max // 2)
    each = flood(broker, count, b"") / count
    check(each < 8192, f"{each:.0f} bytes for each connection")
    return f"{count} connections, {each:.0f} bytes each"


def unfinished_requests(broker):
    grown = flood(broker, 400, struct.pack(">i", 524288) + bytes(500_000)) >> 20
    check(grown < 64, f"the memory grew by {grown} MiB")
    return f"{grown} MiB"


def slow_login(home):
    def drips_in_vain():
        try:
            slow.send_bytes(b"\0")
        except Closed:
            return True

    with SaslBroker(home / "slow", {"yeoul.login.timeout.ms": 1000}) as broker:
        logged_in, silent = Connection(broker.out).log_in("ann", PASSWORD), Connection(broker.out)
        slow = after_handshake(broker.out, "PLAIN")
        slow.send_bytes(struct.pack(">i", 100_000))
        wait_until(drips_in_vain, 8, "the broker closes a connection that never completes its login", 0.1)
        check(is_closed(silent) and is_served(logged_in), "the deadline applies to the wrong connections")
        check("yeoul.login.timeout.ms" in broker.log.read_text(), broker.last_words())


def many_tags(broker):
    """CVE-2026-111115: the header announces 20 million tagged fields, and contains as many as the size limit allows."""
    before, connection = broker.memory_bytes(), Connection(broker.out)
    connection.send_bytes(framed(struct.pack(">hhih", 18, 3, 1, -1) + b"\x80\xda\xc4\x09" + bytes(500_000)))
    check(is_closed(connection), "the broker answered")
    check(broker.memory_bytes() - before < 6 << 20, "the tags cost memory")


def reports(broker):
    log = broker.log.read_text()
    line = next(line for line in log.splitlines() if "failed authentication" in line)
    check(all(part in line for part in ("ann", "PLAIN", "127.0.0.1", "wrong password")), line)
    check("TRACE" in log and "Zq7" not in log and "eyJ" not in log, "the log at trace level contains a secret")
    for name, listener in [
        ("successful_authentication", "OUT"),
        ("failed_authentication", "OUT"),
        ("failed_reauthentication", "BRIEF"),
        ("expired_connections_killed_count", "BRIEF"),
    ]:
        check(broker.metric(name, listener) > 0, f"{name} is 0")
    described = Connection(broker.port).ask(
        "DescribeConfigs",
        4,
        {
            "resources": [{"resource_type": 4, "resource_name": "1", "configuration_keys": None}],
            "include_synonyms": True,
        },
    )
    check("sasl.jaas.config" in str(described) and "Zq7" not in str(described), "DescribeConfigs reveals a secret")
    limits = Path(f"/proc/{broker.pid()}/limits").read_text()
    check(re.search(r"Max core file size\s+[01]\s", limits), limits)


def dynamic_settings(broker):
    def alter(name, operation, value=None):
        resource = {
            "resource_type": 4,
            "resource_name": "1",
            "configs": [{"name": name, "config_operation": operation, "value": value}],
        }
        return Connection(broker.port).ask("IncrementalAlterConfigs", 1, {"resources": [resource]})["responses"][0]

    users = f'{PACKAGE}.plain.PlainLoginModule required user_ann="{PASSWORD}";'
    for name, value in (("listener.name.out.plain.sasl.jaas.config", users), ("sasl.enabled.mechanisms", "PLAIN")):
        result = alter(name, 0, value)
        check(
            result["error_code"] == 42 and "properties file" in result["error_message"],
            f"setting {name} gives {result}",
        )
        check(alter(name, 1)["error_code"] == 0, f"{name} cannot be deleted")


def changed_key_file(broker):
    second = CurveKey(broker.home, "second")
    broker.jwks.write_text(second.jwks)
    wait_until(lambda: not accepts(broker.out, "", broker.key.token(), "OAUTHBEARER"), 30, "the removed key fails")
    check(accepts(broker.out, "", second.token(), "OAUTHBEARER"), "the new key fails")


def self_signed(home, name):
    openssl(
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-subj",
        f"/CN={name}",
        "-addext",
        "subjectAltName=IP:127.0.0.1",
        "-addext",
        "basicConstraints=CA:FALSE",
        "-keyout",
        home / f"{name}.key",
        "-out",
        home / f"{name}.crt",
    )


def over_tls(home):
    self_signed(home, "node")
    (home / "node.pem").write_text((home / "node.key").read_text() + (home / "node.crt").read_text())
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_SSL,BRIEF:SASL_PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": home / "node.pem",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": home / "node.crt",
        "listener.name.out.ssl.client.auth": "required",
    }
    context = ssl.create_default_context(cafile=home / "node.crt")
    context.load_cert_chain(home / "node.pem")

    def connect(port):
        connection = Connection(port)
        connection.socket = context.wrap_socket(connection.socket, server_hostname="127.0.0.1")
        return connection

    with SaslBroker(home / "tls", settings) as broker:
        check(not is_served(connect(broker.out)), "a client certificate replaces the login")
        pipelined(broker, connect)
        rejection(connect(broker.out), lambda connection: connection.log_in("ann", "wrong"))
        for mechanism in MECHANISMS:
            connection = connect(broker.out).log_in("ann", broker.secret(mechanism), mechanism)
            owner = connection.ask("CreateDelegationToken", 2, {"renewers": []})["principal_name"]
            check(owner == "ann", f"the principal after {mechanism} is {owner}")


@contextlib.contextmanager
def provider(home):
    """Serves `server.jwks` over HTTPS with the certificate `home/provider.crt`, and counts the requests."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            server.requests += 1
            self.send_response(200 if server.jwks else 503)
            self.send_header("Content-Length", len(server.jwks))
            self.end_headers()
            self.wfile.write(server.jwks.encode())

        def log_message(self, *_):
            pass

    self_signed(home, "provider")
    context, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    context.load_cert_chain(home / "provider.crt", home / "provider.key")
    server.socket, server.jwks, server.requests = context.wrap_socket(server.socket, server_side=True), "", 0
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    with server:
        yield server
        server.shutdown()


def keys_over_https(home):
    trust = f'{PACKAGE}.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type="PEM" ssl.truststore.location="{home}/provider.crt";'
    with provider(home) as server:
        settings = {
            **oauth_settings("out", f"https://127.0.0.1:{server.server_port}/keys"),
            "listener.name.out.oauthbearer.sasl.jaas.config": trust,
        }
        with SaslBroker(home / "https", {**settings, "connection.failed.authentication.delay.ms": 0}) as broker:
            second = CurveKey(home, "second")
            tokens = {key: key.token() for key in (broker.key, second)}
            check(not accepts(broker.out, "", tokens[broker.key], "OAUTHBEARER"), "a login succeeded without keys")
            for key, token in tokens.items():
                server.jwks = key.jwks
                wait_until(
                    lambda: accepts(broker.out, "", token, "OAUTHBEARER"), 30, f"the broker fetches the {key.name} key"
                )
            server.jwks, before = "", server.requests
            check(
                not any(accepts(broker.out, "", tokens[broker.key], "OAUTHBEARER") for _ in range(100)),
                "the removed key works",
            )
            check(server.requests - before < 10, f"100 unknown keys caused {server.requests - before} requests")
            check(accepts(broker.out, "", tokens[second], "OAUTHBEARER"), "the outage of the provider removed the keys")


def passwords_from_other_files(home):
    (home / "jaas.conf").write_text(
        f'KafkaServer {{\n {PACKAGE}.plain.PlainLoginModule required\n user_carl="from-jaas";\n}};\n'
    )
    (home / "secrets").write_text("dora=from-provider\n")
    reference = f"${{file:{home}/secrets:dora}}"
    settings = {
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        "listener.name.out.plain.sasl.jaas.config": None,
        "listener.name.brief.plain.sasl.jaas.config": f'{PACKAGE}.plain.PlainLoginModule required user_dora="{reference}";',
    }
    with (
        mock.patch.dict(os.environ, KAFKA_OPTS=f"-Djava.security.auth.login.config={home}/jaas.conf"),
        SaslBroker(home / "files", settings) as broker,
    ):
        check(
            accepts(broker.out, "carl", "from-jaas") and accepts(broker.brief, "dora", "from-provider"),
            broker.last_words(),
        )
        check("KAFKA_OPTS" not in broker.log.read_text(), "the broker claims to ignore KAFKA_OPTS")
        # CVE-2026-112375: a dynamic setting must not read a file.
        resource_id, admin = {"resource_type": 4, "resource_name": "1"}, Connection(broker.port)
        change = {"name": "log.retention.bytes", "config_operation": 0, "value": reference}
        answer = admin.ask("IncrementalAlterConfigs", 1, {"resources": [{**resource_id, "configs": [change]}]})[
            "responses"
        ][0]
        check(answer["error_code"] != 0 and "from-provider" not in answer["error_message"], answer)


def refused_settings(home):
    prefix = "listener.name.out.oauthbearer.sasl"
    for settings, advice in [
        ({"sasl.enabled.mechanisms": None}, "GSSAPI"),
        ({f"{prefix}.oauthbearer.jwks.endpoint.url": None}, "no unsigned tokens"),
        ({f"{prefix}.server.callback.handler.class": "io.example.Handler"}, "SCRAM-SHA-512"),
    ]:
        broker = SaslBroker(home / "refused", settings)
        broker.format()
        broker.spawn()
        check(broker.ended("its start") != 0 and advice in broker.last_words(), broker.last_words())


AS_IN_KAFKA = [
    ("each mechanism logs in", each_mechanism),
    ("a wrong password fails after a delay", wrong_passwords),
    ("a client cannot act as another user", other_authorization_id),
    ("a recorded SCRAM exchange fails", replayed_scram),
    ("unsigned, forged, foreign and expired OAuth tokens fail", invalid_tokens),
    ("only three APIs work before the login", requests_before_login),
    ("the SASL APIs fail outside a login", outside_a_login),
    ("SaslHandshake version 0 uses raw tokens", raw_tokens),
    ("requests behind the login are served only after its success", pipelined),
    ("a session ends unless the same user authenticates again", sessions),
    ("a delegation token logs in until it expires", delegation_tokens),
    ("Java logs in with each mechanism, and authenticates again", with_java),
    ("kafka-python logs in with each mechanism", with_kafka_python),
]
ONLY_IN_YEOUL = [
    ("librdkafka and kcat log in with each mechanism", with_librdkafka),
    ("librdkafka authenticates again", librdkafka_renews),
    ("SCRAM does not reveal unknown users", unknown_scram_user),
    ("millions of announced tags cost no memory", many_tags),
    ("silent connections keep no client out", silent_connections),
    ("unfinished requests keep no client out", unfinished_requests),
    ("a changed JWKS file takes effect", changed_key_file),
    ("a dynamic SASL setting is rejected", dynamic_settings),
    ("log and metrics report logins, and no secret", reports),
]


def run(suite):
    is_yeoul = default_kind() == "yeoul"
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        with mock.patch.dict(os.environ, YEOUL_LOG="trace"), SaslBroker(home / "main") as broker:
            for title, action in AS_IN_KAFKA + (ONLY_IN_YEOUL if is_yeoul else []):
                suite.step(title, action, broker)
            suite.last_words_of(broker)
        if is_yeoul:
            suite.step("with SASL_SSL, the login decides the principal", over_tls, home)
            suite.step("a slow login is closed", slow_login, home)
            suite.step("the keys of an OAuth provider arrive over HTTPS", keys_over_https, home)
            suite.step("passwords can be in a JAAS file or come from a provider", passwords_from_other_files, home)
            suite.step("settings that Yeoul cannot honour prevent the start", refused_settings, home)
