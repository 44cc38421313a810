"""The catalog with TLS, and with the logins and ACLs of the broker. Also its metrics and health checks."""

import base64
import contextlib
import re
import resource
import ssl
import subprocess
from pathlib import Path

import pytest
import requests
from confluent_kafka.admin import AdminClient
from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.harness.broker import REPOSITORY
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.iceberg_servlet import class_path
from tests.harness.lake_engines import install_extensions
from tests.harness.lakes import (
    PATIENCE_SECONDS,
    Lake,
    create_topic,
    duckdb_with_iceberg,
    producer_for,
    send,
)
from tests.harness.ports import reserve_port
from tests.harness.security.acls import AUTHORIZER, DENY, GROUPS_CLAIM, PREFIXED, Client, acl, group_acl
from tests.harness.security.listeners import PASSWORD, USER, SecuredBroker
from tests.harness.security.settings import jaas, key_store, of_listener, trust_store, write_settings
from tests.harness.sql_shell import Shell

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
        self.broker, self.authority = broker, str(broker.authority.certificate)
        self.monitoring = f"127.0.0.1:{reserve_port()}"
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
        assert self.process.poll() is None, f"the lake exited: {self.last_words()}"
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
        assert {name: self.ask(f"{TABLES}/{name}").status_code for name in statuses} == statuses


def bearer(grant):
    return {"Authorization": f"Bearer {grant['access_token']}"}


def allow(broker, *acls):
    with Client(broker.port) as client:
        client.set_acls(*acls)


def delete_topics(broker, *topics):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    for deletion in admin.delete_topics(list(topics)).values():
        deletion.result(PATIENCE_SECONDS)


def broker_with_reader(home):
    properties = {
        **AUTHORIZER,
        "super.users": f"User:ANONYMOUS;User:{USER}",
        **of_listener("EXPIRING", {"ssl.client.auth": "required"}),
    }
    broker = SecuredBroker(home, properties=properties)
    broker.format_flags.append(f'--add-scram=SCRAM-SHA-512=[name={READER[0]},password="{READER[1]}"]')
    return broker


def lake_with_tables(broker):
    """Each topic has a row, and a value for its error table."""
    for topic in TOPICS:
        create_topic(broker, topic)
        send(producer_for(broker), topic, {"n": 1}, b"no JSON")
    return SecuredLake(broker)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with broker_with_reader(tmp_path_factory.mktemp("logins")) as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with lake_with_tables(broker) as lake:
        yield lake


@pytest.fixture
def acls(broker):
    """Some tests remove the permissions of the reader, so each test sets them."""
    allow(
        broker,
        acl("mina", "READ", "TOPIC", "t-open"),
        acl("mina", "DESCRIBE", "TOPIC", "t-listed"),
        acl("mina", "READ", "TOPIC", "t-hidden.", PREFIXED),
        acl("mina", "READ", "TOPIC", "T-HIDDEN"),
    )


@pytest.fixture
def no_ca_bundles(monkeypatch):
    """These variables would replace the authority of PyIceberg."""
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", "")
    monkeypatch.setenv("CURL_CA_BUNDLE", "")


@pytest.fixture
def lake_with_one_topic(tmp_path):
    """A lake with its own broker. Of its three tables, only `t-hidden` still has a topic."""
    with broker_with_reader(tmp_path) as broker, lake_with_tables(broker) as lake:
        for topic in TOPICS:
            lake.ask(f"{TABLES}/{topic}", (USER, PASSWORD)).raise_for_status()
        delete_topics(broker, "t-open", "t-listed")
        # A listing makes the lake read the topics at once.
        lake.ask(TABLES, (USER, PASSWORD)).raise_for_status()
        yield lake


@pytest.mark.nightly
def test_a_table_whose_topic_loses_its_acls_is_incomplete_and_a_problem_unlike_a_deleted_topic(broker):
    """A table whose topic loses its ACLs is incomplete and a problem, also after a restart, unlike a deleted topic."""
    topic = "t-revoked"

    def expect(problems, complete):
        line = f"yeoul_lake_discovery_problems {problems}"
        wait_until(
            lambda: lake.get(TABLES) and line in requests.get(f"{lake.url}/metrics", timeout=PATIENCE_SECONDS).text,
            PATIENCE_SECONDS,
            line,
            pause=0.2,
        )
        is_complete = (lake.complete if complete else lake.metadata)(topic)["properties"]["yeoul.complete"] == "true"
        assert is_complete == complete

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
        assert lake.metadata(topic)["properties"]["yeoul.complete"] == "false"

        expect(1, False)
        assert f"topic {topic}: ACLs hide it" in lake.last_words()

        lake.stop()
        lake.start()
        expect(1, False)
        allow(broker, *grants)
        expect(0, True)
        delete_topics(broker, topic)
        expect(0, True)


@pytest.mark.nightly
@pytest.mark.usefixtures("acls")
def test_the_lakes_client_certificate_opens_no_listener_for_a_caller(broker):
    with SecuredLake(broker, "EXPIRING") as lake:
        assert lake.ask("config").status_code == 503


@pytest.mark.nightly
@pytest.mark.usefixtures("acls", "no_ca_bundles")
def test_pyiceberg_duckdb_and_yeoul_sql_log_in_with_a_password_client_credentials_or_a_token(lake):
    broker, (name, password) = lake.broker, READER
    token, query = broker.issuer.token(sub=name), 'select n from lake.topics."t-open"'

    for way in [
        {"credential": f"{name}:{password}", "oauth2-server-uri": f"{lake.url}/v1/oauth/tokens"},
        {"token": token},
        {"auth": {"type": "basic", "basic": {"username": name, "password": password}}},
    ]:
        numbers = lake.pyiceberg("t-open", ssl={"cabundle": lake.authority}, **way).scan().to_arrow()["n"].to_pylist()
        assert numbers == [1]

    engine = duckdb_with_iceberg()
    engine.execute(f"set ca_cert_file = '{lake.authority}'")
    engine.execute(
        f"attach 'yeoul' as lake (type iceberg, endpoint '{lake.url}', client_id '{name}', client_secret '{password}')"
    )
    assert engine.execute(query).fetchall() == [(1,)]

    shell = Shell(broker)
    install_extensions(shell)
    flags = [f"--catalog={lake.url}", shell.settings(login(broker, *READER))]
    assert shell.values(query, *flags, address=broker.address["BOTH"], notice="lacks 1") == [[1]]

    shell.fails('from lake.topics."t-hidden"', *flags, address=broker.address["BOTH"], says="You need Read")


@pytest.mark.nightly
def test_the_groups_of_an_oauth_token_decide_also_after_its_exchange_for_a_token_of_the_catalog(tmp_path):
    broker = broker_with_reader(tmp_path)
    broker.extra[GROUPS_CLAIM] = "groups"

    with broker, lake_with_tables(broker) as lake:
        allow(
            broker,
            group_acl("shop", "READ", "TOPIC", "t-", PREFIXED),
            group_acl("guests", "ALL", "TOPIC", "t-hidden", permission=DENY),
        )
        for groups, expected in ((["shop"], [200, 200]), (["shop", "guests"], [200, 403]), ([], [403, 403])):
            direct = {"Authorization": f"Bearer {broker.issuer.token(sub='mina', groups=groups)}"}
            grant = lake.ask("oauth/tokens", None, "POST", headers=direct, data={"grant_type": "client_credentials"})
            for headers in (direct, bearer(grant.json())):
                responses = [lake.ask(f"{TABLES}/{name}", None, headers=headers) for name in ("t-open", "t-hidden")]
                assert [response.status_code for response in responses] == expected, groups


@pytest.mark.nightly
def test_two_processes_with_one_certificate_accept_each_others_tables_and_tokens(lake):
    """Two processes with one certificate serve each other's tables, and accept each other's tokens."""
    token = bearer(lake.grant((USER, PASSWORD)))
    with SecuredLake(lake.broker, settings=lake.settings) as other:
        wait_until(lambda: other.metrics()["yeoul_lake_tables"], PATIENCE_SECONDS, "the second process has a table")
        for topic in TOPICS:
            metadata = other.ask(f"{TABLES}/{topic}", None, headers=token).json()["metadata"]
            assert metadata["properties"]["yeoul.complete"] == "true"

        other.stop()


@pytest.mark.nightly
@pytest.mark.usefixtures("acls", "no_ca_bundles")
def test_a_token_expires_and_pyiceberg_duckdb_and_icebergs_java_library_renew_theirs(shared_lake):
    name, password = READER
    trusted = shared_lake.broker.home / "engines.p12"
    subprocess.run(
        [
            "keytool",
            "-importcert",
            "-noprompt",
            "-file",
            shared_lake.authority,
            "-keystore",
            trusted,
            "-storepass",
            "public",
        ],
        check=True,
        capture_output=True,
    )
    with (
        SecuredLake(shared_lake.broker, settings=shared_lake.settings | {"token.lifetime.seconds": "40"}) as lake,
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
            class_path(),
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
            assert table.refresh().scan().to_arrow()["n"].to_pylist() == [1]
            assert engine.execute('select n from lake.topics."t-open"').fetchall() == [(1,)]
            for lister in listers:
                print(file=lister.stdin, flush=True)
                assert lister.stdout.readline().strip().isdigit(), f"Java fails with {lister.args[-1]}"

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


@pytest.mark.usefixtures("acls")
def test_a_token_hides_the_password_has_a_deadline_and_gives_only_the_permissions_of_its_user(lake):
    grant = lake.grant()
    content = base64.urlsafe_b64decode(grant["access_token"].partition("~")[2] + "==")
    assert READER[1].encode() not in content, "the token shows the password"
    assert b"password~" not in content, "the token shows the password"
    assert grant["expires_in"] == 3600
    statuses = [
        lake.ask(f"{TABLES}/{name}", None, headers=bearer(grant)).status_code for name in ("t-open", "t-hidden")
    ]
    assert statuses == [200, 403]


@pytest.mark.usefixtures("acls")
def test_a_table_and_its_error_table_need_read_on_their_topic_under_each_name_and_after_its_deletion(lake):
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
            lambda topic=topic: lake.ask(f"{TABLES}/{topic}.errors", (USER, PASSWORD)).ok,
            PATIENCE_SECONDS,
            "the error table exists",
        )
    lake.expect(expected)

    assert [lake.ask(TABLES, user).status_code for user in (None, (READER[0], "wrong"))] == [401, 401]

    delete_topics(lake.broker, "t-open", "t-listed")
    listed = [it["name"] for it in lake.ask(TABLES).json()["identifiers"]]
    assert listed == ["t-listed", "t-listed.errors", "t-open", "t-open.errors"]

    lake.expect(expected)
    allow(lake.broker)
    lake.expect({"t-open": 403})

    # The tables keep their rows, so the other tests need only the topics.
    create_topic(lake.broker, "t-open")
    create_topic(lake.broker, "t-listed")


def test_connections_cannot_take_all_descriptors_and_no_core_dump_has_the_callers_passwords(lake):
    soft, hard = resource.prlimit(lake.process.pid, resource.RLIMIT_NOFILE)
    assert soft == hard

    soft, hard = resource.prlimit(lake.process.pid, resource.RLIMIT_CORE)
    assert soft == (1 if hard else 0)


def test_the_lake_serves_other_machines_only_if_a_broker_checks_their_logins(lake):
    for flags, reason in [
        ([], "only on loopback"),
        (["--listener-config", lake.listener], "only a listener with SASL"),
    ]:
        words = ["--bootstrap-server", lake.broker.bootstrap, "--location", lake.location, "--listen", "0.0.0.0:0"]
        done = yeoul("lake", *words, *flags, code=None)
        assert done.returncode != 0, done.stderr
        assert reason in done.stderr


@pytest.mark.nightly
def test_a_stranger_gets_metrics_without_names_no_table_and_few_guesses(lake):
    expired = {"Authorization": f"Bearer {lake.broker.issuer.token(exp=1)}"}
    assert lake.ask(TABLES, None, headers=expired).status_code == 401
    assert lake.ask("oauth/tokens", None, "POST", data=b"x" * 66_000).status_code == 413

    wait_until(
        lambda: all(lake.ask("config", (USER, guess)).status_code == 429 for guess in ("wrong", PASSWORD)),
        PATIENCE_SECONDS,
        "even a right guess gets no verdict",
    )
    assert lake.ask("config").status_code == 200
    assert lake.probe("v1/config").status_code == 404
    assert "t-hidden" not in lake.probe("metrics").text, "the metrics have a name"

    alerts = set(re.findall(r"yeoul_lake_\w+", (REPOSITORY / "examples/monitoring/alerts.yml").read_text()))
    assert alerts - set(lake.metrics()) == set()


@pytest.mark.nightly
def test_the_catalog_loads_a_renewed_certificate(lake):
    new = lake.broker.authority.issue("lake").read_text()
    address = ("127.0.0.1", int(lake.url.rsplit(":", 1)[1]))
    wait_until(lambda: ssl.get_server_certificate(address) in new, PATIENCE_SECONDS, "the certificate changes", pause=2)


@pytest.mark.nightly
def test_without_a_broker_the_catalog_refuses_and_the_metrics_and_the_health_check_show_the_failure(
    lake_with_one_topic,
):
    lake = lake_with_one_topic
    assert lake.ask("config").status_code == 200

    lake.broker.kill()
    lake.expect({"t-hidden": 503})
    wait_until(
        lambda: lake.probe("health/ready").status_code == 503, PATIENCE_SECONDS, "the lake is not ready", pause=1
    )
    assert lake.metrics()["yeoul_lake_failing_tables"] == 1
    assert lake.probe("health/live").status_code == 200
