"""The catalog with TLS, and with the logins and ACLs of the broker. Also its metrics and health checks."""

import base64
import contextlib
import os
import re
import resource
import ssl
import subprocess
import tempfile
from pathlib import Path
from unittest.mock import patch

import requests
from confluent_kafka.admin import AdminClient
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.data.lake import servlet
from tests.data.lake.lakes import (
    PATIENCE_SECONDS,
    Lake,
    create_topic,
    duckdb_with_iceberg,
    load_extension,
    producer_for,
    send,
)
from tests.data.sql.shell import DUCKDB, Shell
from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same, wait_until
from tests.harness.ports import reserve_port
from tests.harness.suite import NIGHTLY
from tests.operations.security.guarded import AUTHORIZER, PREFIXED, Client, acl
from tests.operations.security.secured import (
    PASSWORD,
    USER,
    SecuredBroker,
    jaas,
    key_store,
    of_listener,
    trust_store,
    write_settings,
    yeoul,
)

TABLES = "namespaces/topics/tables"
TOPICS = ("t-open", "t-listed", "t-hidden")
READER = ("mina", "a+b &c")


def login(broker, user, password):
    return {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-512",
        **trust_store(broker.authority.certificate),
        "sasl.jaas.config": jaas("SCRAM-SHA-512", username=user, password=password),
    }


class SecuredLake(Lake):
    """It is a super user, and has a client certificate."""

    def __init__(self, broker, listener="BOTH", settings=None):
        self.broker, self.authority, self.monitoring = (
            broker,
            str(broker.authority.certificate),
            f"127.0.0.1:{reserve_port()}",
        )
        own = write_settings(
            broker.home / "lake.properties", login(broker, USER, PASSWORD) | key_store(broker.client_store)
        )
        self.settings = settings or key_store(broker.authority.issue("lake"))
        self.listener = write_settings(broker.home / "listener.properties", self.settings)
        super().__init__(
            broker,
            "--command-config",
            own,
            "--listener-config",
            self.listener,
            "--metrics-listen",
            self.monitoring,
            bootstrap=broker.address[listener],
        )
        self.url = self.url.replace("http:", "https:")

    def answers(self):
        check(self.process.poll() is None, f"the lake exited: {self.last_words()}")
        try:
            return self.probe("health/ready").ok
        except OSError:
            return False

    def probe(self, path):
        return requests.get(f"http://{self.monitoring}/{path}", timeout=PATIENCE_SECONDS)

    def metrics(self):
        return {
            family.name: family.samples[0].value
            for family in text_string_to_metric_families(self.probe("metrics").text)
        }

    def ask(self, path, auth=READER, method="GET", **options):
        return requests.request(
            method, f"{self.url}/v1/{path}", auth=auth, verify=self.authority, timeout=PATIENCE_SECONDS, **options
        )

    def grant(self, auth=READER):
        return self.ask("oauth/tokens", auth, "POST", data={"grant_type": "client_credentials"}).json()

    def expect(self, statuses):
        same({name: self.ask(f"{TABLES}/{name}").status_code for name in statuses}, statuses)


def bearer(grant):
    return {"Authorization": f"Bearer {grant['access_token']}"}


def allow(broker, *acls):
    with Client(broker.port) as client:
        client.set_acls(*acls)


# These variables would replace the authority of PyIceberg.
@patch.dict(os.environ, REQUESTS_CA_BUNDLE="", CURL_CA_BUNDLE="")
def engines(lake):
    """PyIceberg, DuckDB and `yeoul sql` log in with a password, client credentials or a token"""
    broker, (name, password) = lake.broker, READER
    token, query = broker.issuer.token(sub=name), 'select n from lake.topics."t-open"'
    for way in [
        {"credential": f"{name}:{password}", "oauth2-server-uri": f"{lake.url}/v1/oauth/tokens"},
        {"token": token},
        {"auth": {"type": "basic", "basic": {"username": name, "password": password}}},
    ]:
        same(lake.pyiceberg("t-open", ssl={"cabundle": lake.authority}, **way).scan().to_arrow()["n"].to_pylist(), [1])
    engine = duckdb_with_iceberg()
    engine.execute(f"set ca_cert_file = '{lake.authority}'")
    engine.execute(
        f"attach 'yeoul' as lake (type iceberg, endpoint '{lake.url}', client_id '{name}', client_secret '{password}')"
    )
    same(engine.execute(query).fetchall(), [(1,)])
    shell = Shell(broker)
    installs = ";".join(load_extension(it).replace("load", "install", 1) for it in ("httpfs", "avro", "iceberg"))
    subprocess.run([DUCKDB, "-c", installs], env=shell.environment, check=True)
    flags = [f"--catalog={lake.url}", shell.settings(login(broker, *READER))]
    same(shell.values(query, *flags, address=broker.address["BOTH"], notice="lacks 1"), [[1]])
    shell.fails('from lake.topics."t-hidden"', *flags, address=broker.address["BOTH"], says="You need Read")


def second_process(lake):
    """two processes with one certificate serve each other's tables, and accept each other's tokens"""
    token = bearer(lake.grant((USER, PASSWORD)))
    with SecuredLake(lake.broker, settings=lake.settings) as other:
        wait_until(lambda: other.metrics()["yeoul_lake_tables"], PATIENCE_SECONDS, "the second process has a table")
        for topic in TOPICS:
            same(
                other.ask(f"{TABLES}/{topic}", None, headers=token).json()["metadata"]["properties"]["yeoul.complete"],
                "true",
            )
        other.stop()


def tokens(lake):
    """a token hides the password, has a deadline, and gives only the permissions of its user"""
    grant = lake.grant()
    content = base64.urlsafe_b64decode(grant["access_token"].partition("~")[2] + "==")
    check(READER[1].encode() not in content and b"password~" not in content, "the token shows the password")
    same(grant["expires_in"], 3600)
    same(
        [lake.ask(f"{TABLES}/{name}", None, headers=bearer(grant)).status_code for name in ("t-open", "t-hidden")],
        [200, 403],
    )


@patch.dict(os.environ, REQUESTS_CA_BUNDLE="", CURL_CA_BUNDLE="")
def expiry(first):
    """a token expires, and PyIceberg, DuckDB and Iceberg's Java library renew theirs"""
    name, password = READER
    trusted = first.broker.home / "engines.p12"
    subprocess.run(
        ["keytool", "-importcert", "-noprompt", "-file", first.authority, "-keystore", trusted, "-storepass", "public"],
        check=True,
        capture_output=True,
    )
    with (
        SecuredLake(first.broker, settings=first.settings | {"token.lifetime.seconds": "40"}) as lake,
        contextlib.ExitStack() as stack,
    ):
        table = lake.pyiceberg("t-open", ssl={"cabundle": lake.authority}, credential=f"{name}:{password}")
        engine = duckdb_with_iceberg().execute(f"set ca_cert_file = '{lake.authority}'")
        engine.execute(
            f"attach 'yeoul' as lake (type iceberg, endpoint '{lake.url}', client_id '{name}', client_secret '{password}', "
            f"oauth2_server_uri '{lake.url}/v1/oauth/tokens')"
        )
        java = [
            "java",
            "-XX:TieredStopAtLevel=1",
            f"-Djavax.net.ssl.trustStore={trusted}",
            "-Djavax.net.ssl.trustStorePassword=public",
            "-cp",
            servlet.class_path(),
            Path(__file__).with_name("ListTables.java"),
            f"uri={lake.url}",
        ]
        ways = [
            [f"credential={name}:{password}"],
            [f"credential={name}:{password}", "token-exchange-enabled=true"],
            ["rest.auth.type=basic", f"rest.auth.basic.username={name}", f"rest.auth.basic.password={password}"],
        ]
        listers = [
            stack.enter_context(subprocess.Popen(java + way, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
            for way in ways
        ]

        def read():
            same(table.refresh().scan().to_arrow()["n"].to_pylist(), [1])
            same(engine.execute('select n from lake.topics."t-open"').fetchall(), [(1,)])
            for lister in listers:
                print(file=lister.stdin, flush=True)
                check(lister.stdout.readline().strip().isdigit(), f"Java fails with {lister.args[-1]}")

        read()
        newest = bearer(lake.grant())
        wait_until(
            lambda: lake.ask("config", None, headers=newest).status_code == 401,
            PATIENCE_SECONDS,
            "the token expires",
            pause=1,
        )
        read()
        lake.stop()


def permissions(lake):
    """a table and its error table need Read on their topic, under each name, and after its deletion"""
    expected = {
        "t-open": 200,
        "T-Open": 200,
        "t-open.errors": 200,
        "t-listed": 403,
        "t-listed.errors": 403,
        "t-absent": 403,
        "t-hidden": 403,
        "t-hidden?commit=false": 403,
        "t-hidden.errors": 403,
        "T-HIDDEN": 404,
    }
    for topic in ("t-listed", "t-hidden"):
        wait_until(
            lambda: lake.ask(f"{TABLES}/{topic}.errors", (USER, PASSWORD)).ok,
            PATIENCE_SECONDS,
            "the error table exists",
        )
    lake.expect(expected)
    same([lake.ask(TABLES, user).status_code for user in (None, (READER[0], "wrong"))], [401, 401])
    admin = AdminClient({"bootstrap.servers": lake.broker.bootstrap})
    for deletion in admin.delete_topics(["t-open", "t-listed"]).values():
        deletion.result(PATIENCE_SECONDS)
    same(
        [it["name"] for it in lake.ask(TABLES).json()["identifiers"]],
        ["t-listed", "t-listed.errors", "t-open", "t-open.errors"],
    )
    lake.expect(expected)
    allow(lake.broker)
    lake.expect({"t-open": 403})


def strangers(lake):
    """a stranger gets metrics without names, no table, and few guesses"""
    expired = {"Authorization": f"Bearer {lake.broker.issuer.token(exp=1)}"}
    same(lake.ask(TABLES, None, headers=expired).status_code, 401)
    same(lake.ask("oauth/tokens", None, "POST", data=b"x" * 66_000).status_code, 413)
    wait_until(
        lambda: all(lake.ask("config", (USER, guess)).status_code == 429 for guess in ("wrong", PASSWORD)),
        PATIENCE_SECONDS,
        "even a right guess gets no verdict",
    )
    same(lake.ask("config").status_code, 200)
    same(lake.probe("v1/config").status_code, 404)
    check("t-hidden" not in lake.probe("metrics").text, "the metrics have a name")
    alerts = set(re.findall(r"yeoul_lake_\w+", (REPOSITORY / "examples/monitoring/alerts.yml").read_text()))
    same(alerts - set(lake.metrics()), set())


def refusals(lake):
    """the lake serves other machines only if a broker checks their logins"""
    for flags, reason in [
        ([], "only on loopback"),
        (["--listener-config", lake.listener], "only a listener with SASL"),
    ]:
        done = yeoul(
            "lake",
            "--bootstrap-server",
            lake.broker.bootstrap,
            "--location",
            lake.location,
            "--listen",
            "0.0.0.0:0",
            *flags,
        )
        check(done.returncode != 0 and reason in done.stderr, done.stderr)


def limits(lake):
    """connections cannot take all descriptors, and no core dump has the callers' passwords"""
    same(*resource.prlimit(lake.process.pid, resource.RLIMIT_NOFILE))
    soft, hard = resource.prlimit(lake.process.pid, resource.RLIMIT_CORE)
    same(soft, 1 if hard else 0)


def renewal(lake):
    """the catalog loads a renewed certificate"""
    new = lake.broker.authority.issue("lake").read_text()
    address = ("127.0.0.1", int(lake.url.rsplit(":", 1)[1]))
    wait_until(lambda: ssl.get_server_certificate(address) in new, PATIENCE_SECONDS, "the certificate changes", pause=2)


def outage(lake):
    """without a broker, the catalog refuses, and the metrics and the health check show the failure"""
    same(lake.ask("config").status_code, 200)
    lake.broker.kill()
    lake.expect({"t-hidden": 503})
    wait_until(
        lambda: lake.probe("health/ready").status_code == 503, PATIENCE_SECONDS, "the lake is not ready", pause=1
    )
    same((lake.metrics()["yeoul_lake_failing_tables"], lake.probe("health/live").status_code), (1, 200))


def own_certificate(broker):
    """the lake's client certificate opens no listener for a caller"""
    with SecuredLake(broker, "EXPIRING") as lake:
        same(lake.ask("config").status_code, 503)


def lost_acls(broker, topic="t-revoked"):
    """a table whose topic loses its ACLs is incomplete and a problem, also after a restart, unlike a deleted topic"""

    def expect(problems, complete):
        line = f"yeoul_lake_discovery_problems {problems}"
        wait_until(
            lambda: lake.get(TABLES) and line in requests.get(f"{lake.url}/metrics", timeout=PATIENCE_SECONDS).text,
            PATIENCE_SECONDS,
            line,
            pause=0.2,
        )
        same((lake.complete if complete else lake.metadata)(topic)["properties"]["yeoul.complete"] == "true", complete)

    grants = [acl(READER[0], operation, "TOPIC", topic) for operation in ("READ", "DESCRIBE_CONFIGS")]
    create_topic(broker, topic)
    send(producer_for(broker), topic, {"n": 1})
    allow(broker, *grants)
    settings = write_settings(broker.home / "revoked.properties", login(broker, *READER))
    with Lake(
        broker, "--command-config", settings, bootstrap=broker.address["BOTH"], location=str(broker.home / "revoked")
    ) as lake:
        expect(0, True)
        allow(broker)
        same(lake.metadata(topic)["properties"]["yeoul.complete"], "false")
        expect(1, False)
        check(f"topic {topic}: ACLs hide it" in lake.last_words(), lake.last_words())
        lake.stop()
        lake.start()
        expect(1, False)
        allow(broker, *grants)
        expect(0, True)
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        admin.delete_topics([topic])[topic].result(PATIENCE_SECONDS)
        expect(0, False)


def run(suite):
    properties = {
        **AUTHORIZER,
        "super.users": f"User:ANONYMOUS;User:{USER}",
        **of_listener("EXPIRING", {"ssl.client.auth": "required"}),
    }
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home:
        broker = SecuredBroker(home, properties=properties)
        broker.format_flags.append(f'--add-scram=SCRAM-SHA-512=[name={READER[0]},password="{READER[1]}"]')
        with broker:
            suite.nightly_step(lost_acls.__doc__, lost_acls, broker)
            allow(
                broker,
                acl("mina", "READ", "TOPIC", "t-open"),
                acl("mina", "DESCRIBE", "TOPIC", "t-listed"),
                acl("mina", "READ", "TOPIC", "t-hidden.", PREFIXED),
                acl("mina", "READ", "TOPIC", "T-HIDDEN"),
            )
            if NIGHTLY:
                suite.step(own_certificate.__doc__, own_certificate, broker)
            for topic in TOPICS:
                create_topic(broker, topic)
                send(producer_for(broker), topic, {"n": 1}, b"no JSON")
            with SecuredLake(broker) as lake:
                short = [tokens, permissions, limits, refusals]
                for case in [engines, second_process, expiry, *short, strangers, renewal, outage] if NIGHTLY else short:
                    suite.step(case.__doc__, case, lake)
