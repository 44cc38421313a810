"""A login ends with its credential, and with a denial for a group that its listener would ignore."""

import base64
import json

import pytest

from tests.harness.broker import Broker
from tests.harness.commands import yeoul
from tests.harness.console import logins
from tests.harness.console.logins import set_password
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.security.acls import (
    ALL_ACLS,
    DENY,
    GROUPS_CLAIM,
    PREFIXED,
    Client,
    accept_groups,
    acl,
    add_logins,
    expect,
    group_acl,
    member,
)
from tests.harness.security.oauth import SigningKey
from tests.harness.security.settings import jaas
from tests.harness.wire import Closed, LoginFailed
from tests.operations.security.permissions import TOPIC_DENIED, fetch, produce
from tests.operations.security.tokens import KEY, create, described, expire

pytestmark = pytest.mark.yeoul_only

SCRAM = "SCRAM-SHA-256"
OPT_OUT = "yeoul.sasl.oauthbearer.allow.unverified.groups"


@pytest.fixture(scope="module")
def issuer(tmp_path_factory):
    return SigningKey(tmp_path_factory.mktemp("issuer"), "issuer")


def without_claim(home, issuer, settings):
    """A broker with a console. It accepts PLAIN, SCRAM and OAuth tokens, but reads no groups."""
    broker = accept_groups(add_logins(Broker(home)), issuer)
    del broker.extra[GROUPS_CLAIM]
    broker.extra |= {
        **logins.SETTINGS,
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.sasl.enabled.mechanisms": f"PLAIN,{SCRAM},SCRAM-SHA-512,OAUTHBEARER",
        "delegation.token.secret.key": KEY,
        **settings,
    }
    return add_console(broker)


@pytest.fixture(scope="module")
def broker(tmp_path_factory, issuer):
    with without_claim(tmp_path_factory.mktemp("revocation"), issuer, {}) as broker:
        wait_for_console(broker)
        yield broker


@pytest.fixture(scope="module")
def open_broker(tmp_path_factory, issuer):
    """Resources without ACLs are open, and the listener has opted out of the denials for groups."""
    settings = {"allow.everyone.if.no.acl.found": "true", f"listener.name.users.{OPT_OUT}": "true"}
    with without_claim(tmp_path_factory.mktemp("open"), issuer, settings) as broker:
        wait_for_console(broker)
        yield broker


@pytest.fixture
def admin(broker):
    with Client(broker.login_port, "admin") as admin:
        admin.set_acls()
        yield admin


def with_password(broker, user):
    return Client(broker.login_port).log_in(user, "secret", SCRAM)


def with_token(broker, token):
    password = base64.b64encode(token["hmac"]).decode()
    return Client(broker.login_port).log_in(token["token_id"], password, SCRAM, is_token=True)


def delete_password(admin, user, mechanism=1):
    admin.succeed("AlterUserScramCredentials", 0, {"deletions": [{"name": user, "mechanism": mechanism}]})


def is_served(client):
    try:
        client.succeed("Metadata", 12, {"topics": []})
    except Closed:
        return False
    return True


def run(broker, line, code=0):
    return yeoul(*line.split(), "--bootstrap-server", broker.bootstrap, code=code).stdout


def stored_acls(admin):
    resources = admin.succeed("DescribeAcls", 3, ALL_ACLS)["resources"]
    return sorted((it["resource_name"], entry["principal"]) for it in resources for entry in it["acls"])


def delete_by_command(broker, user):
    """Returns the preview."""
    preview = run(broker, f"users delete {user}")
    run(broker, f"users delete {user} --execute")
    return preview


def delete_in_console(broker, user):
    browser = Browser(broker, basic("admin", "admin-secret"))
    preview = json.dumps(browser.api(f"/users/{user}?dry_run=true", "DELETE"))
    browser.api(f"/users/{user}", "DELETE")
    return preview


def test_a_session_survives_a_new_password_but_not_a_new_user_with_the_same_password(broker, admin):
    set_password(admin, "mina", "secret")
    with with_password(broker, "mina") as mina:
        set_password(admin, "mina", "another")
        assert is_served(mina)

        delete_password(admin, "mina")
        set_password(admin, "mina", "secret")

        assert not is_served(mina)

    with with_password(broker, "mina") as successor:
        assert is_served(successor)


def test_a_waiting_fetch_of_a_deleted_user_gets_no_later_record(broker, admin):
    admin.create_topic("salaries")
    admin.set_acls(acl("juno", "READ", "TOPIC", "salaries"))
    set_password(admin, "juno", "secret")

    with with_password(broker, "juno") as juno:
        juno.send("Fetch", 12, fetch("salaries", min_bytes=1, max_wait_ms=30_000))
        delete_password(admin, "juno")
        admin.succeed("Produce", 9, produce("salaries"))

        with pytest.raises(Closed):
            juno.receive()


def test_tokens_and_their_sessions_end_with_the_last_credential_of_their_owner(broker, admin):
    yeoul("users", "add", "sora", "--password-file=-", "--bootstrap-server", broker.bootstrap, stdin="secret")
    of_admin = create(admin)
    with with_password(broker, "sora") as sora:
        token = create(sora)

        with with_token(broker, token) as worker:
            delete_password(admin, "sora")
            assert [is_served(sora), is_served(worker)] == [False, True]

            delete_password(admin, "sora", mechanism=2)
            assert not is_served(worker)

    assert {token["token_id"], of_admin["token_id"]} & set(described(admin)) == {of_admin["token_id"]}


@pytest.mark.parametrize("period_ms", [-1, 0])
def test_a_super_user_revokes_a_token_with_its_sessions(broker, admin, period_ms):
    with Client(broker.login_port, "bob") as bob:
        token = create(bob)

    with with_token(broker, token) as worker:
        expect(expire(admin, token, period_ms))

        assert not is_served(worker)


@pytest.mark.parametrize("delete", [delete_by_command, delete_in_console])
def test_a_deletion_removes_only_the_permissions_of_its_user(broker, admin, delete):
    set_password(admin, "hana", "secret")
    admin.set_acls(
        acl("hana", "READ", "TOPIC", "wages"),
        acl("hana", "READ", "GROUP", "payroll-", PREFIXED),
        acl("hana", "READ", "TOPIC", "cards", permission=DENY),
        acl("hanabi", "READ", "TOPIC", "fireworks"),
    )

    preview = delete(broker, "hana")

    assert [name in preview for name in ("wages", "payroll-", "cards", "fireworks")] == [True, True, False, False]
    assert stored_acls(admin) == [("cards", "User:hana"), ("fireworks", "User:hanabi")]


def test_a_user_named_like_the_wildcard_takes_no_acl_along(broker, admin):
    set_password(admin, "*", "secret")
    admin.set_acls(acl("*", "READ", "TOPIC", "news"))

    delete_by_command(broker, "*")

    assert stored_acls(admin) == [("news", "User:*")]


def test_the_command_does_not_delete_its_own_login(broker, admin, tmp_path):
    set_password(admin, "boss", "secret")
    admin.set_acls(acl("boss", "ALL", "CLUSTER"))
    login = jaas(SCRAM, username="boss", password="secret")
    settings = tmp_path / "boss.properties"
    settings.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism={SCRAM}\nsasl.jaas.config={login}\n")
    flags = ["--bootstrap-server", f"127.0.0.1:{broker.login_port}", "--command-config", settings]

    assert "another administrator" in yeoul("users", "delete", "boss", "--execute", *flags, code=1).stderr
    assert admin.acl_count() == 1


@pytest.mark.parametrize("delete", [delete_by_command, delete_in_console])
def test_a_deletion_opens_no_resource_to_everyone(open_broker, delete):
    topic = delete.__name__
    with Client(open_broker.port) as admin, Client(open_broker.login_port, "bob") as bob:
        admin.create_topic(topic)
        set_password(admin, "hana", "secret")
        shared = [acl(user, "READ", "TOPIC", "shared") for user in ("hana", "alice")]
        admin.set_acls(acl("hana", "READ", "TOPIC", topic), *shared)

        delete(open_broker, "hana")

        assert stored_acls(admin) == [(topic, "Nobody:deleted-user"), ("shared", "User:alice")]
        expect(bob.ask("Fetch", 12, fetch(topic)), TOPIC_DENIED)


def test_a_denial_for_a_group_ends_the_oauth_logins_of_a_listener_without_the_claim(broker, admin, issuer):
    def log_in(user):
        return Client(broker.login_port).log_in("", issuer.token(sub=user), "OAUTHBEARER")

    def http_status():
        browser = Browser(broker, {"Authorization": f"Bearer {issuer.token(sub='ann')}"})
        return browser.request("GET", "/api/v1/topics").status

    with log_in("ann") as ann, Client(broker.login_port, "bob") as bob:
        of_ann, of_bob = create(ann), create(bob)
        assert http_status() == 200
        assert GROUPS_CLAIM not in run(broker, "status", code=None)

        admin.set_acls(group_acl("guests", "READ", "TOPIC", "cards", permission=DENY))

        assert not is_served(ann)

    for attempt in (lambda: log_in("ann"), lambda: with_token(broker, of_ann)):
        with pytest.raises(LoginFailed, match=GROUPS_CLAIM):
            attempt()
    assert http_status() == 401
    assert GROUPS_CLAIM in run(broker, "status", code=None)
    with log_in("admin") as super_user, with_token(broker, of_bob) as worker:
        assert [is_served(super_user), is_served(worker)] == [True, True]

    admin.set_acls()
    with log_in("ann") as ann:
        assert is_served(ann)


def test_a_denial_for_a_group_needs_the_claim_or_an_opt_out(broker, open_broker, admin, issuer):
    line = "acls --add --deny-principal Group:guests --allow-principal User:bob --topic cards"
    fields = {"principal": "Group:guests", "permission": "DENY", "operation": "READ", "resource_type": "TOPIC"}

    assert GROUPS_CLAIM in run(broker, line, code=1)
    browser = Browser(broker, basic("admin", "admin-secret"))
    assert GROUPS_CLAIM in str(browser.api("/acls", "POST", {**fields, "name": "cards"}, 400))
    assert admin.acl_count() == 0

    run(open_broker, line)
    with member(open_broker, issuer, "guests") as alice:
        assert is_served(alice)
