"""Permissions for the groups in an OAuth token. permissions.py has the short test for each change."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
import requests
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

from tests.harness import wire
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.ports import reserve_port
from tests.harness.puts import PUTS
from tests.harness.security.acls import (
    DENY,
    GROUPS_CLAIM,
    PREFIXED,
    SECONDS_MAX,
    Client,
    accept_groups,
    acl,
    add_logins,
    expect,
    group_acl,
    guarded_broker,
    member,
)
from tests.harness.security.oauth import SigningKey
from tests.operations.security import permission_table
from tests.operations.security.permissions import IDLE_FETCHES, TOPIC_DENIED, creation, fetch

pytestmark = [pytest.mark.nightly, pytest.mark.yeoul_only]


def cluster_with_groups(home, issuer):
    """Node 1 is the controller, and node 2 the broker."""
    cluster = Cluster(home, (CONTROLLER, BROKER), properties=permission_table.PROPERTIES)
    for node in cluster.nodes:
        accept_groups(add_logins(node, node.roles), issuer)
    return cluster


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    return SigningKey(tmp_path_factory.mktemp("issuer"), "issuer")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, issuer):
    cluster = cluster_with_groups(tmp_path_factory.mktemp("user-groups"), issuer)
    for node in cluster.nodes:
        node.extra["yeoul.audit.file"] = cluster.home / f"audit-{node.id}.jsonl"
    with cluster:
        yield cluster


@pytest.fixture
def broker(cluster):
    return cluster[2]


@pytest.fixture
def admin(broker):
    with Client(broker.login_port, "admin") as admin:
        yield admin


def as_member(node, issuer, folder, groups, *words):
    """Runs a command as alice with these groups, expects a failure, and returns its error."""
    (folder / "token").write_text(issuer.token(sub="alice", groups=groups))
    settings = folder / "member.properties"
    settings.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
        f"sasl.oauthbearer.token.endpoint.url=file:{folder / 'token'}\n"
    )
    address = f"127.0.0.1:{node.login_port}"
    return yeoul(*words, "--bootstrap-server", address, "--command-config", settings, code=1).stderr


class GroupTable(permission_table.Table):
    """No ACL names alice. One of her groups has all permissions of a case, and the other one all denials."""

    def __init__(self, cluster, issuer):
        super().__init__(cluster[2])
        self.ports = {BROKER: cluster[2].login_port, CONTROLLER: cluster[1].controller_login_port}
        self.token = issuer.token(sub="alice", groups=["allowed", "denied"], exp=2**32)

    def principal(self, permission):
        return "Group:denied" if permission == DENY else "Group:allowed"

    def connect(self, listener, address):
        return Client(self.ports[listener], address=address).log_in("", self.token, "OAUTHBEARER")


def test_each_line_of_the_table_holds_for_groups_through_a_broker_that_is_no_controller(tmp_path, issuer):
    with cluster_with_groups(tmp_path, issuer) as cluster, closing(GroupTable(cluster, issuer)) as table:
        table.prepare()
        # A login with groups has no delegation tokens.
        table.probes = [probe for probe in table.probes if "DelegationToken" not in probe.api]

        table.check()


def test_other_groups_end_the_reads_of_a_parked_partition(broker, admin, issuer):
    """The groups change on the connection of a session, or the same user continues it on another connection."""
    admin.create_topic("quiet")
    admin.set_acls(acl("*", "READ", "TOPIC", "quiet"), group_acl("guests", "READ", "TOPIC", "quiet", permission=DENY))

    with member(broker, issuer, "shop") as alice, member(broker, issuer, "shop", "guests") as guest:
        sessions = [alice.retry("Fetch", 12, fetch("quiet", session_epoch=0))["session_id"] for _ in range(2)]
        for epoch in range(1, IDLE_FETCHES):
            for session_id in sessions:
                alice.succeed("Fetch", 12, fetch(session_id=session_id, session_epoch=epoch))
            alice.succeed("Fetch", 12, fetch("quiet"))
        alice.log_in("", issuer.token(sub="alice", groups=["guests"]), "OAUTHBEARER")

        expect(alice.ask("Fetch", 12, fetch("quiet")), TOPIC_DENIED)
        for client, session_id in zip((alice, guest), sessions, strict=True):
            expect(client.ask("Fetch", 12, fetch(session_id=session_id, session_epoch=IDLE_FETCHES)), TOPIC_DENIED)


def test_a_regular_expression_omits_the_topics_that_a_group_must_not_see(broker, admin, issuer):
    visible = admin.create_topic("matched-visible")
    admin.create_topic("matched-hidden")
    admin.set_acls(
        group_acl("shop", "READ", "GROUP", "matching"),
        group_acl("shop", "READ", "TOPIC", "matched-", PREFIXED),
        group_acl("guests", "ALL", "TOPIC", "matched-hidden", permission=DENY),
    )
    join = {
        "group_id": "matching",
        "member_id": "m",
        "rebalance_timeout_ms": 1,
        "subscribed_topic_regex": "matched-.*",
        "topic_partitions": [],
    }

    with member(broker, issuer, "shop", "guests") as alice:
        alice.retry("FindCoordinator", 3, {"key": "matching"})
        topics = wait_until(
            lambda: alice.retry("ConsumerGroupHeartbeat", 1, join)["assignment"]["topic_partitions"],
            SECONDS_MAX,
            "an assignment",
        )

    assert [topic["topic_id"] for topic in topics] == [visible]


@pytest.mark.parametrize("groups", [[], ["shop"]])
def test_a_login_with_the_claim_neither_creates_nor_sees_a_delegation_token(broker, admin, issuer, groups):
    admin.set_acls(acl("alice", "ALL", "USER", "*"))
    of_alice, of_bob = ({"owner_principal_type": "User", "owner_principal_name": name} for name in ("alice", "bob"))
    token = admin.succeed("CreateDelegationToken", 3, of_alice)

    with member(broker, issuer, *groups) as alice:
        for action, version, fields in (
            ("Create", 2, {}),
            ("Create", 3, of_bob),
            ("Describe", 3, {"owners": None}),
            ("Renew", 2, {"hmac": token["hmac"]}),
            ("Expire", 2, {"hmac": token["hmac"], "expiry_time_period_ms": 2**40}),
        ):
            expect(alice.ask(f"{action}DelegationToken", version, fields), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED")


def test_a_team_learns_which_permission_the_description_of_its_topic_needs(broker, admin, issuer, tmp_path):
    admin.create_topic("described")
    admin.set_acls(group_acl("shop", "READ", "TOPIC", "described"))

    said = as_member(broker, issuer, tmp_path, ["shop"], "topics", "describe", "described")

    assert "described: that needs DescribeConfigs" in said


def test_a_token_without_the_claim_fails_and_the_log_says_why(broker, issuer):
    with Client(broker.login_port) as client, pytest.raises(wire.LoginFailed):
        client.log_in("", issuer.token(), "OAUTHBEARER")

    cause = f"the claim `groups` of {GROUPS_CLAIM} is missing in the token"
    wait_until(lambda: cause in broker.log.read_text(), SECONDS_MAX, "the cause in the log")


def test_an_acl_of_the_tool_applies_and_the_log_and_both_audit_trails_name_the_groups(cluster, broker, admin, issuer):
    def audited_groups(node):
        lines = node.extra["yeoul.audit.file"].read_text().split("\n")[:-1]
        topic = {"type": "topic", "name": "audited"}
        return [entry.get("groups") for entry in map(json.loads, lines) if entry["resource"] == topic]

    def logs_a_denial():
        expect(alice.ask("CreateTopics", 7, creation("other")), TOPIC_DENIED)
        return 'groups="ops, shop"' in broker.log.read_text()

    admin.set_acls()
    grant = "--add --allow-principal Group:shop --operation Create --topic audited".split()
    assert not yeoul("acls", "--bootstrap-server", broker.bootstrap, *grant).stderr

    with member(broker, issuer, "shop", "ops") as alice:
        alice.succeed("CreateTopics", 7, creation("audited"))
        # The denials of other tests can use up the limit of the log for 10 seconds.
        wait_until(logs_a_denial, SECONDS_MAX, "the groups in the log", pause=1)

    for node in cluster.nodes:
        found = wait_until(lambda node=node: audited_groups(node), SECONDS_MAX, f"a line of node {node.id}")
        assert found == [["Group:ops", "Group:shop"]]


def test_a_broker_without_the_claim_warns_of_denials_for_groups(tmp_path, issuer):
    with cluster_with_groups(tmp_path, issuer) as cluster:
        with Client(cluster[2].port) as admin:
            admin.set_acls(group_acl("guests", "READ", "TOPIC", "*", permission=DENY))

        del cluster[2].extra[GROUPS_CLAIM]
        cluster.replace(2, "yeoul")

        assert "this listener refuses OAuth tokens" in cluster[2].log.read_text()


def test_apache_kafka_gets_no_request_with_groups_and_prevents_a_start_with_the_claim(tmp_path, issuer):
    """The ACL is for all users, so a controller that dropped the groups would create the topic."""
    cluster = Cluster(tmp_path, (CONTROLLER, BROKER))
    for node in cluster.nodes:
        add_logins(node, node.roles)
    broker = accept_groups(cluster[2], issuer)

    with cluster:
        cluster.replace(1, "apache-kafka")
        with Client(broker.port) as admin:
            admin.set_acls(acl("*", "CREATE", "TOPIC", "*"))
        with Client(broker.login_port, "alice") as alice:
            alice.succeed("CreateTopics", 7, creation("by-password"))
        with member(broker, issuer, "shop") as alice:
            [topic] = expect(alice.ask("CreateTopics", 7, creation("by-token")), "UNSUPPORTED_VERSION")["topics"]
        assert "cannot check the groups" in topic["error_message"]

        broker.stop()
        broker.spawn()

        assert broker.ended("its start") != 0
        assert "node 1 runs Apache Kafka" in broker.last_words()


@pytest.fixture(scope="module")
def site(tmp_path_factory, issuer):
    """Broker 2 accepts passwords and tokens, and leads the topic `stock`. Broker 3 accepts only tokens.

    The group `shop` has all permissions for topics, and `guests` a denial for them. No ACL names a user.
    """
    cluster = Cluster(tmp_path_factory.mktemp("site"), (CONTROLLER, BROKER, BROKER))
    for node in cluster.nodes:
        accept_groups(add_logins(node, node.roles), issuer)
    for node in (cluster[2], cluster[3]):
        add_console(node)
        registry_port = reserve_port()
        node.registry_url = f"http://127.0.0.1:{registry_port}"
        node.extra["yeoul.registry.listener"] = f"127.0.0.1:{registry_port}"
    cluster[3].extra["sasl.enabled.mechanisms"] = "OAUTHBEARER"

    with cluster, Client(cluster[2].port) as second, Client(cluster[3].port) as third:
        cluster.create_topic("stock", [[2]], PUTS)
        second.set_acls(
            group_acl("shop", "ALL", "TOPIC", "*"),
            group_acl("shop", "DESCRIBE", "CLUSTER"),
            group_acl("guests", "ALL", "TOPIC", "*", permission=DENY),
            group_acl("guests", "DESCRIBE", "CLUSTER", permission=DENY),
        )
        cluster.until(lambda: third.acl_count() == 4, "broker 3 has the ACLs")
        for node in (cluster[2], cluster[3]):
            wait_for_console(node)
        yield cluster


def bearer(issuer, *groups, **claims):
    """The header of alice, with these groups in her token."""
    return {"Authorization": f"Bearer {issuer.token(**{'sub': 'alice', 'groups': groups, **claims})}"}


@pytest.mark.parametrize("node_id", [2, 3])
def test_the_api_of_the_console_obeys_the_groups_of_a_token(site, issuer, node_id):
    """The controller creates the topic. For broker 3, another broker leads the partition."""
    shop = Browser(site[node_id], bearer(issuer, "shop"))
    guest = Browser(site[node_id], bearer(issuer, "shop", "guests"))
    key = f"pen-{node_id}"
    put = {"writes": [{"key": key, "add": 2}]}

    guest.api("/topics/stock/values", "POST", put, 403)
    assert shop.api("/topics/stock/values", "POST", put)["sums"] == {key: "2"}
    assert shop.api(f"/topics/stock/value?key={key}")["value"]["text"] == "2"
    assert key in json.dumps(shop.api("/topics/stock/messages"))
    for path in (f"/topics/stock/value?key={key}", "/topics/stock/messages"):
        guest.api(path, status=403)

    guest.api("/topics", "POST", {"name": key}, 403)
    shop.api("/topics", "POST", {"name": key}, 201)
    shop.get("/metrics")
    guest.get("/metrics", 403)


@pytest.mark.parametrize(
    ("groups", "advice"),
    [([], "--add --allow-principal User:alice"), (["guests"], "--list --resource-pattern-type match --topic stock")],
)
def test_a_refusal_advises_a_permission_only_if_no_acl_denies_it(site, issuer, tmp_path, groups, advice):
    refusal = Browser(site[2], bearer(issuer, *groups)).api("/topics/stock/messages", status=403)
    assert advice in refusal["command"]

    for words in (("get", "stock", "pen"), ("put", "stock", "pen", "1")):
        assert advice in as_member(site[2], issuer, tmp_path, groups, *words)


@pytest.mark.parametrize("node_id", [2, 3])
def test_the_registry_obeys_the_groups_of_a_token(site, issuer, node_id):
    """One of both brokers is not the writer, and forwards the new schema."""

    def client(*groups):
        settings = {
            "url": site[node_id].registry_url,
            "bearer.auth.credentials.source": "STATIC_TOKEN",
            "bearer.auth.token": issuer.token(sub="alice", groups=groups),
            "bearer.auth.logical.cluster": "unused",
        }
        return SchemaRegistryClient(settings)

    subject = f"orders-{node_id}-value"
    schema = Schema(json.dumps({"type": "fixed", "name": "Id", "size": node_id}), "AVRO")

    with client("shop") as shop, client("shop", "guests") as guest:
        with pytest.raises(SchemaRegistryError) as refusal:
            guest.register_schema(subject, schema)
        assert refusal.value.http_status_code == 403

        schema_id = shop.register_schema(subject, schema)
        assert shop.get_latest_version(subject).schema_id == schema_id
        assert guest.get_subjects() == []
        with pytest.raises(SchemaRegistryError) as refusal:
            guest.get_latest_version(subject)
        assert refusal.value.http_status_code == 403


def test_behind_a_proxy_a_token_wins_over_a_session_and_a_form_needs_the_token_of_its_user(site, issuer):
    browser = Browser(site[2]).sign_in("admin")
    browser.headers = bearer(issuer, "shop", "guests")
    browser.get("/topics/stock", 403)

    alice = Browser(site[3], bearer(issuer, "shop"))
    form = alice.get("/topics/new")
    [footer] = form.page.all("footer")
    assert "Signed in as alice" in footer.text and "Sign out" not in footer.text and not alice.cookies
    Browser(site[3], bearer(issuer, "shop", sub="bob")).submit(form, "Create topic", 403, name="by-form")
    alice.submit(form, "Create topic", 403, name="by-form", token="")
    alice.headers = bearer(issuer, "shop", "renewed")
    alice.submit(form, "Create topic", name="by-form")


def test_behind_a_proxy_with_a_foreign_token_the_page_tells_users_with_a_password_the_remedy(site, issuer):
    browser = Browser(site[2], bearer(issuer, "shop", aud="proxy"))

    assert "the proxy must remove the header" in browser.get("/login", 401).text


def test_each_http_path_refuses_an_invalid_token_and_the_log_has_only_the_cause(site, issuer, tmp_path):
    invalid = [
        bearer(issuer, "shop", aud="others"),
        bearer(issuer, "shop", exp=1),
        bearer(SigningKey(tmp_path, "forger"), "shop"),
        {"Authorization": f"Bearer {issuer.token(sub='admin')}"},
    ]

    for node in (site[2], site[3]):
        console = f"http://127.0.0.1:{node.http_port}"
        for url in (f"{console}/topics", f"{console}/api/v1/topics", f"{console}/metrics", node.registry_url):
            for headers in invalid:
                answer = requests.get(url, headers=headers, timeout=SECONDS_MAX)
                assert answer.status_code == 401 and "Bearer realm" in answer.headers["WWW-Authenticate"], url

        log = node.log.read_text()
        assert "the token has no audience" in log
        assert not any(headers["Authorization"].rpartition(".")[2] in log for headers in invalid)


def test_invalid_tokens_lock_out_neither_tokens_nor_passwords_of_their_address(site, issuer):
    """An address may send 100 wrong passwords."""

    def status(headers):
        return Browser(site[2], headers, address="127.0.0.2").request("GET", "/api/v1/topics").status

    forged = [{"Authorization": f"Bearer forged-{number}"} for number in range(150)]
    with ThreadPoolExecutor(15) as pool:
        assert set(pool.map(status, forged)) == {401}

    assert [status(bearer(issuer, "shop")), status(basic("admin"))] == [200, 200]


def test_a_request_without_a_login_learns_that_a_token_and_a_password_both_work(site):
    console = f"http://127.0.0.1:{site[2].http_port}"

    for url in (f"{console}/api/v1/topics", f"{console}/metrics", f"{site[2].registry_url}/subjects"):
        answer = requests.get(url, timeout=SECONDS_MAX)
        assert answer.status_code == 401 and "Bearer TOKEN" in answer.text and "HTTP Basic" in answer.text, url


def test_without_passwords_a_request_without_a_token_gets_no_data(site):
    for path in ("/", "/login", "/api/v1/topics"):
        answer = Browser(site[3], basic("admin")).get(path, 401)
        assert answer.headers["WWW-Authenticate"] == 'Bearer realm="Yeoul"', path

    answer = requests.get(f"{site[3].registry_url}/subjects", timeout=SECONDS_MAX)
    assert answer.status_code == 401 and "Bearer TOKEN" in answer.text


def test_an_accepted_token_ends_with_its_expiry_and_with_its_key(tmp_path):
    issuer = SigningKey(tmp_path, "issuer")
    broker = add_console(accept_groups(guarded_broker(tmp_path / "broker"), issuer))
    broker.extra["sasl.oauthbearer.clock.skew.seconds"] = 0

    def is_refused(browser):
        return browser.request("GET", "/api/v1/topics").status == 401

    with broker:
        wait_for_console(broker)
        brief = Browser(broker, bearer(issuer, exp=int(time.time()) + 5))
        lasting = Browser(broker, bearer(issuer))
        brief.api("/topics")
        wait_until(lambda: is_refused(brief), SECONDS_MAX, "the token expires")

        lasting.api("/topics")
        issuer.path.with_suffix(".json").write_text(SigningKey(tmp_path, "next").jwks)
        wait_until(lambda: is_refused(lasting), SECONDS_MAX, "the key is revoked")
