"""SASL logins: each mechanism with real clients, wrong and replayed credentials, re-authentication, and the limits before the login."""

import base64
import contextlib
import os
import re
import socket
import ssl
import struct
import subprocess
import threading
import time
import urllib.request
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

import confluent_kafka
import kafka
import pytest
from kafka.net.sasl.oauth import AbstractTokenProvider

from tests.harness.broker import Broker, java
from tests.harness.checks import Failure, wait_until
from tests.harness.open_files import raised_file_limit
from tests.harness.ports import reserve_ports
from tests.harness.scale import NIGHTLY
from tests.harness.security.certificates import openssl
from tests.harness.security.oauth import SigningKey, encoded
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
        modules = dict(zip(WITH_PASSWORD, [users] + [f"{PACKAGE}.scram.ScramLoginModule required;"] * 2, strict=True))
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
        assert failed.args[0] == SASL_AUTHENTICATION_FAILED, failed
        assert is_closed(connection), "the connection stays open"
        return failed.args[1]
    raise Failure("the broker accepted the login")


def rejected_login(port, *login):
    return rejection(Connection(port), lambda connection: connection.log_in(*login))


def accepts(port, *login):
    with contextlib.suppress(LoginFailed):
        return is_served(Connection(port).log_in(*login))


def after_handshake(port, mechanism, version=1):
    connection = Connection(port)
    assert connection.ask("SaslHandshake", version, {"mechanism": mechanism})["error_code"] == 0, (
        f"{mechanism} is enabled"
    )
    return connection


def invalid_credentials(mechanism):
    if mechanism == "PLAIN":
        return "Authentication failed: Invalid username or password"
    return f"Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}"


def assert_reveals_no_secret(broker):
    """Each password and key contains `Zq7`, and each OAuth token starts with `eyJ`."""
    log = broker.log.read_text()
    found = [text for text in ("TRACE", "Zq7", "eyJ") if text in log]
    assert found == ["TRACE"], "the log at trace level contains a secret"

    resources = [{"resource_type": 4, "resource_name": "1", "configuration_keys": None}]
    described = str(
        Connection(broker.port).ask("DescribeConfigs", 4, {"resources": resources, "include_synonyms": True})
    )
    assert "sasl.jaas.config" in described
    assert "Zq7" not in described, "DescribeConfigs reveals a secret"


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """A broker with the topic `logins`. After all tests, it must not have revealed a secret."""
    with contextlib.ExitStack() as stack:
        with mock.patch.dict(os.environ, YEOUL_LOG="trace"):
            broker = stack.enter_context(SaslBroker(tmp_path_factory.mktemp("logins")))

        topic = {"name": "logins", "num_partitions": 3, "replication_factor": 1}
        created = Connection(broker.out).log_in("ann", PASSWORD).ask("CreateTopics", 7, {"topics": [topic]})
        assert created["topics"][0]["error_code"] == 0, created

        yield broker

        if broker.kind == "yeoul":
            assert_reveals_no_secret(broker)


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_each_mechanism_logs_in(broker, mechanism):
    assert accepts(broker.out, "ann", broker.secret(mechanism), mechanism)


@pytest.mark.parametrize("mechanism", WITH_PASSWORD)
def test_a_wrong_password_fails_after_a_delay(broker, mechanism):
    begin = time.monotonic()
    message = rejected_login(broker.out, "ann", "wrong-Zq7", mechanism)

    assert message == invalid_credentials(mechanism)
    assert time.monotonic() - begin >= 0.09, "the broker did not delay the failure"


@pytest.mark.parametrize("mechanism", ["PLAIN", "SCRAM-SHA-256"])
def test_a_client_cannot_act_as_another_user(broker, mechanism):
    token = f"bob\0ann\0{PASSWORD}" if mechanism == "PLAIN" else "n,a=bob,n=ann,r=abc"

    message = rejection(after_handshake(broker.out, mechanism), lambda client: client.authenticate(token.encode()))

    assert "authorization id that is different" in message


def test_a_recorded_scram_exchange_fails(broker):
    first, messages = after_handshake(broker.out, "SCRAM-SHA-256"), scram_messages("SCRAM-SHA-256", "ann", PASSWORD)
    recorded = [next(messages)]
    recorded.append(messages.send(first.authenticate(recorded[0])))
    first.authenticate(recorded[1])

    assert is_served(first), "the original login failed"
    rejection(
        after_handshake(broker.out, "SCRAM-SHA-256"), lambda second: [second.authenticate(token) for token in recorded]
    )


@pytest.mark.yeoul_only
def test_scram_does_not_reveal_unknown_users(broker):
    challenges = [after_handshake(broker.out, "SCRAM-SHA-512").authenticate(b"n,,n=eve,r=abc") for _ in range(2)]
    assert len({challenge.split(b",", 1)[1] for challenge in challenges}) == 1, f"the salt changes: {challenges}"

    message = rejected_login(broker.out, "eve", PASSWORD, "SCRAM-SHA-512")
    assert message == invalid_credentials("SCRAM-SHA-512")


INVALID_TOKENS = {
    "unsigned": lambda key: key.token({"alg": "none"}).rsplit(".", 1)[0] + ".",
    "forged": lambda key: SigningKey(key.path.parent, "forger").token({"kid": key.name}),
    "another issuer": lambda key: key.token(iss="other"),
    "another audience": lambda key: key.token(aud="elsewhere"),
    "expired": lambda key: key.token(exp=int(time.time()) - 60),
    "expiry as a text": lambda key: key.token(exp=str(int(time.time()) + 600)),
    "not yet valid": lambda key: key.token(nbf=int(time.time()) + 600),
    "no subject": lambda key: key.token(sub=""),
}


@pytest.mark.parametrize("flaw", INVALID_TOKENS)
def test_unsigned_forged_foreign_and_expired_oauth_tokens_fail(broker, flaw):
    token = INVALID_TOKENS[flaw](broker.key)

    assert rejected_login(broker.out, "", token, "OAUTHBEARER") == INVALID_TOKEN


def test_only_three_apis_work_before_the_login(broker):
    assert not is_served(Connection(broker.out)), "the broker answered Metadata before the login"

    connection = Connection(broker.out)
    answer = connection.ask("ApiVersions", 5, {**SOFTWARE, "cluster_id": "guessed", "node_id": 1})
    assert answer["error_code"] == 0, "the broker tells a wrong cluster id from the right one before the login"

    connection.send("ApiVersions", 3, SOFTWARE)
    assert is_closed(connection), "the broker answered a second ApiVersions"

    connection = Connection(broker.brief)
    answer = connection.ask("SaslHandshake", 1, {"mechanism": "OAUTHBEARER"})
    assert answer["error_code"] == UNSUPPORTED_SASL_MECHANISM
    assert sorted(answer["mechanisms"]) == WITH_PASSWORD
    assert is_closed(connection), "the connection stays open after an unsupported mechanism"

    connection = Connection(broker.out)
    connection.send_bytes(struct.pack(">i", 524289))
    assert is_closed(connection), "the broker waits for a request above sasl.server.max.receive.size"


def test_the_sasl_apis_fail_outside_a_login(broker):
    for connection in (
        Connection(broker.port),
        Connection(broker.controller_port),
        Connection(broker.out).log_in("ann", PASSWORD),
    ):
        answers = [
            connection.ask("SaslHandshake", 1, {"mechanism": "PLAIN"}),
            connection.ask("SaslAuthenticate", 2, {}),
        ]
        assert [answer["error_code"] for answer in answers] == [ILLEGAL_SASL_STATE] * 2, answers


def test_saslhandshake_version_0_uses_raw_tokens(broker):
    connection = after_handshake(broker.out, "PLAIN", version=0)
    connection.send_bytes(framed(f"\0ann\0{PASSWORD}".encode()))
    assert connection.receive_frame() == b"", "the login with a raw token failed"
    assert is_served(connection), "the login with a raw token failed"

    connection = after_handshake(broker.out, "PLAIN", version=0)
    connection.send_bytes(framed(b"\0ann\0wrong"))
    assert is_closed(connection), "the broker answered a wrong raw token"


def assert_pipelined_requests_need_the_login(broker, connect):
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
        assert len(received) == answers, f"{len(received)} responses with the password {password}"


def test_requests_behind_the_login_are_served_only_after_its_success(broker):
    assert_pipelined_requests_need_the_login(broker, Connection)


def test_a_session_ends_unless_the_same_user_authenticates_again(broker):
    idle, renewed, changed = (Connection(broker.brief).log_in("ann", PASSWORD) for _ in range(3))
    assert idle.session_lifetime_ms == SESSION_MS

    bearer = Connection(broker.out).log_in("", broker.key.token(exp=int(time.time()) + 2), "OAUTHBEARER")
    message = rejection(changed, lambda connection: connection.log_in("bob", PASSWORD))
    assert message == "Cannot change principals during re-authentication from User.ann: User.bob"

    last = Connection(broker.brief).log_in("ann", PASSWORD)
    wait_until(lambda: not is_served(last) and not is_served(bearer), 30, "the sessions end", pause=0.1)
    assert not is_served(idle), "the broker served a request after the end of the session"
    assert is_served(renewed.log_in("ann", PASSWORD)), "the re-authentication after the end of the session failed"


def test_a_delegation_token_logs_in_until_it_expires(broker):
    owner = Connection(broker.out).log_in("ann", PASSWORD)
    token = owner.ask("CreateDelegationToken", 2, {"renewers": [], "max_lifetime_ms": -1})
    login = (token["token_id"], base64.b64encode(token["hmac"]).decode())
    for mechanism in WITH_PASSWORD[1:]:
        wait_until(partial(accepts, broker.out, *login, mechanism, True), 30, f"the token logs in with {mechanism}")

    holder = Connection(broker.out).log_in(*login, "SCRAM-SHA-256", True)
    assert holder.session_lifetime_ms > 0, "the session does not end with the token"
    assert holder.ask("CreateDelegationToken", 2, {"renewers": []})["error_code"] == 64, "a token can create tokens"

    rejected_login(broker.out, login[0], "wrong", "SCRAM-SHA-256", True)
    rejected_login(broker.out, *login, "SCRAM-SHA-256")

    owner.ask("ExpireDelegationToken", 2, {"hmac": token["hmac"], "expiry_time_period_ms": -1})
    wait_until(lambda: not accepts(broker.out, *login, "SCRAM-SHA-256", True), 30, "the expired token fails")


def test_java_logs_in_with_each_mechanism_and_authenticates_again(broker):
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
    assert done.stdout.splitlines()[:-1] == expected, done.stdout + done.stderr

    # On a busy machine, a request can arrive just after the end of such a short session.
    closed = int(done.stdout.split()[-1])
    assert closed < times, f"{closed} connections were closed during {times} re-authentications"
    print(f"{times} re-authentications, {closed} closed connections")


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
    assert errors == [None]


@pytest.mark.yeoul_only
def test_librdkafka_and_kcat_log_in_with_each_mechanism(broker):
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
        assert 'topic "logins"' in done.stdout, f"{mechanism}: {done.stderr}"


@pytest.mark.yeoul_only
def test_librdkafka_authenticates_again(broker):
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

    assert all(error.name() != "_AUTHENTICATION" for error in errors), errors


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_kafka_python_logs_in_with_each_mechanism(broker, mechanism):
    class Tokens(AbstractTokenProvider):
        def token(self):
            return broker.key.token()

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
        assert accepts(broker.out, "", large, "OAUTHBEARER"), "the flood keeps a client out"
        assert is_served(logged_in), "the flood keeps a client out"
        return broker.memory_bytes() - before


@pytest.mark.yeoul_only
def test_silent_connections_keep_no_client_out(broker):
    with raised_file_limit() as files_max:
        count = min(10_000, files_max // 2)
        bytes_each = flood(broker, count, b"") / count

    print(f"{count} connections, {bytes_each:.0f} bytes each")
    assert bytes_each < 8192


@pytest.mark.yeoul_only
def test_unfinished_requests_keep_no_client_out(broker):
    grown = flood(broker, 400, struct.pack(">i", 524288) + bytes(500_000)) >> 20

    print(f"the memory grew by {grown} MiB")
    assert grown < 64


@pytest.mark.yeoul_only
def test_a_slow_login_is_closed(tmp_path):
    def drips_in_vain():
        try:
            slow.send_bytes(b"\0")
        except Closed:
            return True

    with SaslBroker(tmp_path / "slow", {"yeoul.login.timeout.ms": 1000}) as broker:
        logged_in, silent = Connection(broker.out).log_in("ann", PASSWORD), Connection(broker.out)
        slow = after_handshake(broker.out, "PLAIN")
        slow.send_bytes(struct.pack(">i", 100_000))
        wait_until(drips_in_vain, 8, "the broker closes a connection that never completes its login", 0.1)

        assert is_closed(silent), "the deadline applies to the wrong connections"
        assert is_served(logged_in), "the deadline applies to the wrong connections"
        assert "yeoul.login.timeout.ms" in broker.log.read_text(), broker.last_words()


@pytest.mark.yeoul_only
def test_millions_of_announced_tags_cost_no_memory(broker):
    """CVE-2026-111115: the header announces 20 million tagged fields, and contains as many as the size limit allows."""
    before, connection = broker.memory_bytes(), Connection(broker.out)
    connection.send_bytes(framed(struct.pack(">hhih", 18, 3, 1, -1) + b"\x80\xda\xc4\x09" + bytes(500_000)))

    assert is_closed(connection), "the broker answered"
    assert broker.memory_bytes() - before < 6 << 20, "the tags cost memory"


@pytest.mark.yeoul_only
def test_log_and_metrics_report_logins_and_no_secret(tmp_path, monkeypatch):
    """It has its own broker, because the log limits the number of lines about failures."""
    monkeypatch.setenv("YEOUL_LOG", "trace")
    with SaslBroker(tmp_path) as broker:
        rejected_login(broker.out, "ann", "wrong-Zq7", "PLAIN")
        for mechanism in MECHANISMS:
            assert accepts(broker.out, "ann", broker.secret(mechanism), mechanism)

        changed, expiring = (Connection(broker.brief).log_in("ann", PASSWORD) for _ in range(2))
        rejection(changed, lambda connection: connection.log_in("bob", PASSWORD))
        wait_until(lambda: not is_served(expiring), 30, "the session ends", pause=0.1)

        line = next(line for line in broker.log.read_text().splitlines() if "failed authentication" in line)
        for part in ("ann", "PLAIN", "127.0.0.1", "wrong password"):
            assert part in line

        assert broker.metric("successful_authentication", "OUT") > 0
        assert broker.metric("failed_authentication", "OUT") > 0
        assert broker.metric("failed_reauthentication", "BRIEF") > 0
        assert broker.metric("expired_connections_killed_count", "BRIEF") > 0

        assert_reveals_no_secret(broker)
        assert re.search(r"Max core file size\s+[01]\s", Path(f"/proc/{broker.pid()}/limits").read_text())


@pytest.mark.yeoul_only
def test_a_dynamic_sasl_setting_is_rejected(broker):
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
        assert result["error_code"] == 42, f"setting {name} gives {result}"
        assert "properties file" in result["error_message"], f"setting {name} gives {result}"
        assert alter(name, 1)["error_code"] == 0, f"{name} cannot be deleted"


@pytest.mark.yeoul_only
def test_a_changed_jwks_file_takes_effect(broker):
    def accepts_key(key):
        return accepts(broker.out, "", key.token(), "OAUTHBEARER")

    second = CurveKey(broker.home, "second")
    broker.jwks.write_text(second.jwks)

    try:
        wait_until(lambda: not accepts_key(broker.key), 30, "the removed key fails")
        assert accepts_key(second), "the new key fails"
    finally:
        broker.jwks.write_text(broker.key.jwks)
        wait_until(lambda: accepts_key(broker.key), 30, "the first key works again")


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


@pytest.mark.yeoul_only
def test_with_sasl_ssl_the_login_decides_the_principal(tmp_path):
    self_signed(tmp_path, "node")
    (tmp_path / "node.pem").write_text((tmp_path / "node.key").read_text() + (tmp_path / "node.crt").read_text())
    settings = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OUT:SASL_SSL,BRIEF:SASL_PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": tmp_path / "node.pem",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": tmp_path / "node.crt",
        "listener.name.out.ssl.client.auth": "required",
    }
    context = ssl.create_default_context(cafile=tmp_path / "node.crt")
    context.load_cert_chain(tmp_path / "node.pem")

    def connect(port):
        connection = Connection(port)
        connection.socket = context.wrap_socket(connection.socket, server_hostname="127.0.0.1")
        return connection

    with SaslBroker(tmp_path / "tls", settings) as broker:
        assert not is_served(connect(broker.out)), "a client certificate replaces the login"
        assert_pipelined_requests_need_the_login(broker, connect)
        rejection(connect(broker.out), lambda connection: connection.log_in("ann", "wrong"))

        for mechanism in MECHANISMS:
            connection = connect(broker.out).log_in("ann", broker.secret(mechanism), mechanism)
            owner = connection.ask("CreateDelegationToken", 2, {"renewers": []})["principal_name"]
            assert owner == "ann", f"the principal after {mechanism} is {owner}"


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
        try:
            yield server
        finally:
            server.shutdown()


@pytest.mark.yeoul_only
def test_the_keys_of_an_oauth_provider_arrive_over_https(tmp_path):
    trust = f'{PACKAGE}.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type="PEM" ssl.truststore.location="{tmp_path}/provider.crt";'
    with provider(tmp_path) as server:
        settings = {
            **oauth_settings("out", f"https://127.0.0.1:{server.server_port}/keys"),
            "listener.name.out.oauthbearer.sasl.jaas.config": trust,
        }

        with SaslBroker(tmp_path / "https", {**settings, "connection.failed.authentication.delay.ms": 0}) as broker:
            second = CurveKey(tmp_path, "second")
            tokens = {key: key.token() for key in (broker.key, second)}
            assert not accepts(broker.out, "", tokens[broker.key], "OAUTHBEARER"), "a login succeeded without keys"

            for key, token in tokens.items():
                server.jwks = key.jwks
                wait_until(
                    partial(accepts, broker.out, "", token, "OAUTHBEARER"), 30, f"the broker fetches the {key.name} key"
                )

            server.jwks, before = "", server.requests
            assert not any(accepts(broker.out, "", tokens[broker.key], "OAUTHBEARER") for _ in range(100)), (
                "the removed key works"
            )
            assert server.requests - before < 10, f"100 unknown keys caused {server.requests - before} requests"
            assert accepts(broker.out, "", tokens[second], "OAUTHBEARER"), "the outage of the provider removed the keys"


@pytest.mark.yeoul_only
def test_passwords_can_be_in_a_jaas_file_or_come_from_a_provider(tmp_path):
    (tmp_path / "jaas.conf").write_text(
        f'KafkaServer {{\n {PACKAGE}.plain.PlainLoginModule required\n user_carl="from-jaas";\n}};\n'
    )
    (tmp_path / "secrets").write_text("dora=from-provider\n")
    reference = f"${{file:{tmp_path}/secrets:dora}}"
    settings = {
        "config.providers": "file",
        "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
        "listener.name.out.plain.sasl.jaas.config": None,
        "listener.name.brief.plain.sasl.jaas.config": f'{PACKAGE}.plain.PlainLoginModule required user_dora="{reference}";',
    }

    with (
        mock.patch.dict(os.environ, KAFKA_OPTS=f"-Djava.security.auth.login.config={tmp_path}/jaas.conf"),
        SaslBroker(tmp_path / "files", settings) as broker,
    ):
        assert accepts(broker.out, "carl", "from-jaas"), broker.last_words()
        assert accepts(broker.brief, "dora", "from-provider"), broker.last_words()
        assert "KAFKA_OPTS" not in broker.log.read_text(), "the broker claims to ignore KAFKA_OPTS"

        # CVE-2026-112375: a dynamic setting must not read a file.
        resource_id, admin = {"resource_type": 4, "resource_name": "1"}, Connection(broker.port)
        change = {"name": "log.retention.bytes", "config_operation": 0, "value": reference}
        response = admin.ask("IncrementalAlterConfigs", 1, {"resources": [{**resource_id, "configs": [change]}]})
        [answer] = response["responses"]
        assert answer["error_code"] != 0, answer
        assert "from-provider" not in answer["error_message"], answer


@pytest.mark.parametrize(
    ("key", "value", "advice"),
    [
        ("sasl.enabled.mechanisms", None, "GSSAPI"),
        ("listener.name.out.oauthbearer.sasl.oauthbearer.jwks.endpoint.url", None, "no unsigned tokens"),
        ("listener.name.out.oauthbearer.sasl.server.callback.handler.class", "io.example.Handler", "SCRAM-SHA-512"),
    ],
    ids=["Kerberos", "unsigned tokens", "a Java class"],
)
@pytest.mark.yeoul_only
def test_settings_that_yeoul_cannot_honour_prevent_the_start(tmp_path, key, value, advice):
    broker = SaslBroker(tmp_path, {key: value})
    broker.format()

    broker.spawn()

    assert broker.ended("its start") != 0
    assert advice in broker.last_words()
