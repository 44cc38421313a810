"""The pages for users, ACLs and quotas. Kafka's requests and tools verify their changes."""

import json
import os
import shlex
import subprocess
from urllib.parse import quote, urlencode

import pytest
from confluent_kafka.admin import AdminClient

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.console.web import SECONDS_MAX, Browser, basic, console_broker
from tests.harness.kafka_tools import KafkaTools
from tests.harness.security.acls import ALL_ACLS, AUTHORIZER, DENY, PREFIXED, Client, acl

MECHANISMS = ["SCRAM-SHA-256", "SCRAM-SHA-512"]
SETTINGS = {
    "allow.everyone.if.no.acl.found": "true",
    "listener.name.users.sasl.enabled.mechanisms": ",".join(["PLAIN", *MECHANISMS]),
    **{
        f"listener.name.users.{name.lower()}.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        for name in MECHANISMS
    },
}
ODD = "<b>'주문\" $(id)/+&"
RULE = {"principal": "User:shop", "operation": "READ", "resource_type": "TOPIC", "name": "orders"}
FORMS = {
    "/users/new": {"name": "eve", "password": "x", "repeated": "x"},
    "/users/shop/password": {"password": "x", "repeated": "x"},
    "/users/shop/delete": {},
    f"/acls/new?{urlencode(RULE)}": {},
    f"/acls/delete?{urlencode(RULE)}": {},
    "/quotas/change?user=shop": {"producer_byte_rate": 1},
    "/quotas/delete?user=shop": {"producer_byte_rate": ""},
}
CALLS = [
    ("/users", "POST", {"name": "eve", "password": "x"}),
    ("/users/shop/password", "PUT", {"password": "x"}),
    ("/users/shop", "DELETE", None),
    ("/acls", "POST", RULE),
    (f"/acls?{urlencode(RULE)}", "DELETE", None),
    ("/quotas", "POST", {"entity": {"user": "shop"}, "values": {"producer_byte_rate": 1}}),
]


def quota_entries(client):
    return client.succeed("DescribeClientQuotas", 1, {"components": []})["entries"]


def scram_users(client):
    return client.succeed("DescribeUserScramCredentials", 0, {"users": None})["results"]


def open_link(browser, path, text):
    return browser.get(next(link["href"] for link in browser.get(path).page.all("a") if link.text == text))


def run_command(broker, page, **variables):
    """Runs the command of a page in a shell, as the user admin."""
    (broker.home / "client.properties").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
        'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin-secret";\n'
    )
    script = (
        f'yeoul() {{ {shlex.quote(str(yeoul_binary()))} "$@"; }}\n'
        + page.page.one("div", **{"class": "code"}).one("code").characters()
    )
    done = subprocess.run(
        ["bash", "-ec", script],
        cwd=broker.home,
        env=os.environ | variables,
        input="y\n",
        capture_output=True,
        text=True,
        timeout=SECONDS_MAX,
    )
    assert done.returncode == 0, script + done.stdout + done.stderr


@pytest.fixture(scope="module")
def audit(tmp_path_factory):
    """The file of the audit trail."""
    return tmp_path_factory.mktemp("audit") / "audit.jsonl"


@pytest.fixture(scope="module")
def broker(audit):
    with console_broker({**SETTINGS, "yeoul.audit.file": audit}, has_logins=True) as broker:
        yield broker

        assert "hush" not in audit.read_text() + broker.log.read_text(), "a log has a password"


@pytest.fixture(scope="module")
def admin(broker):
    return Browser(broker).sign_in("admin")


@pytest.fixture
def client(broker):
    """A Kafka client of a super user. After the test, it removes all ACLs, quotas and users."""
    with Client(broker.port) as client:
        yield client

        client.set_acls()
        for entry in quota_entries(client):
            removals = [{"key": it["key"], "remove": True} for it in entry["values"]]
            client.succeed("AlterClientQuotas", 1, {"entries": [{"entity": entry["entity"], "ops": removals}]})
        for user in scram_users(client):
            for credential in user["credential_infos"]:
                deletion = {"name": user["user"], "mechanism": credential["mechanism"]}
                client.succeed("AlterUserScramCredentials", 0, {"deletions": [deletion]})
        wait_until(
            lambda: not quota_entries(client) + scram_users(client), SECONDS_MAX, "the quotas and users are gone"
        )


@pytest.fixture
def shop(admin, client):
    """The user shop, its ACL, a deleted ACL and the quota of an address, all made with the pages."""
    form = open_link(admin, "/users", "Create user")
    admin.submit(form, "Create user", name="shop", password="hush-1", repeated="hush-1")

    wide = RULE | {"name": "*", "principal": "User:*", "operation": "ALL"}
    for rule in (RULE, wide):
        admin.submit(admin.get(f"/acls/new?{urlencode(rule)}"), "Create ACL")
    admin.submit(admin.get(f"/acls/delete?{urlencode(wide)}"), "Delete ACL")

    form = admin.get("/quotas/change?ip=10.0.0.7")
    admin.submit(admin.submit(form, "Preview change", connection_creation_rate=5), "Set quotas")


def test_a_new_user_can_sign_in_with_its_newest_password_until_it_is_deleted(broker, admin, client):
    form = open_link(admin, "/users", "Create user")
    failed = admin.submit(form, "Create user", 400, name="shop", password="hush-1", repeated="hush-2").says(
        "passwords differ"
    )
    admin.submit(failed, "Create user", password="hush-1", repeated="hush-1").says("shop SCRAM-SHA-256 SCRAM-SHA-512")
    taken = admin.submit(form, "Create user", 409, name="shop", password="hush-2", repeated="hush-2").says(
        "exists already"
    )
    change = open_link(admin, "/users", "Change password")
    changed = admin.submit(change, "Change password", password="hush,비밀] ", repeated="hush,비밀] ").says(
        "was changed"
    )
    assert all(b"hush" not in page.body for page in (failed, taken, changed)), "a page has a password"

    Browser(broker, basic("shop", "hush-1")).api("/users", status=401)
    for mechanism in MECHANISMS:
        login = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.username": "shop",
            "sasl.password": "hush,비밀] ",
        }
        AdminClient({"bootstrap.servers": f"127.0.0.1:{broker.login_port}", **login}).list_topics(timeout=SECONDS_MAX)

    run_command(broker, change, PASSWORD="hush-3")
    Browser(broker, basic("shop", "hush-3")).api("/users")
    admin.api("/users", "POST", {"name": ODD, "password": "hush-4"}, 201)
    own = Browser(broker).sign_in(ODD, "hush-4")
    own.get(f"/users/{quote(ODD, safe='')}/delete", 409).says("Sign in as another administrator")
    admin.submit(open_link(admin, "/users", "Delete user").says(ODD), "Delete user")
    assert [found["user"] for found in scram_users(client)] == ["shop"]


def test_a_page_and_its_command_create_and_delete_exactly_the_previewed_acl(broker, admin, client):
    form = open_link(admin, "/acls", "Create ACL")
    for field, wrong in {
        "principal": "shop",
        "name": "orders*",
        "host": "localhost",
        "operation": "CLUSTER_ACTION",
        "resource_type": "ANY",
    }.items():
        assert admin.api("/acls", "POST", RULE | {field: wrong}, 400)["field"] == field

    odd = RULE | {
        "name": ODD,
        "resource_type": "GROUP",
        "pattern_type": "PREFIXED",
        "permission": "DENY",
        "host": "10.0.0.7",
    }
    preview = admin.submit(form, "Preview change", **odd).says("The first ACL closes a resource")
    assert admin.api("/acls", "POST", odd | {"dry_run": True})["applied"] is False
    assert client.acl_count() == 0

    admin.submit(preview, "Create ACL").says(f"User:shop from host 10.0.0.7 Deny Read Group {ODD} prefix")
    run_command(broker, preview)
    (found,) = client.succeed("DescribeAcls", 3, ALL_ACLS)["resources"]
    assert found["resource_name"] == ODD
    assert found["pattern_type"] == PREFIXED
    assert [(it["host"], it["permission_type"]) for it in found["acls"]] == [("10.0.0.7", DENY)]

    run_command(broker, open_link(admin, "/acls", "Delete ACL").says("open to each client"))
    for rule in (RULE, RULE | {"name": "*", "principal": "User:*", "operation": "ALL"}):
        admin.api("/acls", "POST", rule)
    totals = [admin.api(f"/acls?q={text}")["paging"]["total"] for text in ("User:shop", "User:eve", "orders", "stock")]
    assert totals == [2, 1, 2, 1]

    deletion = open_link(admin, "/acls", "Delete ACL").says("User:*")
    other_tab = admin.get(deletion.path)
    admin.submit(deletion, "Delete ACL")
    admin.submit(other_tab, "Delete ACL", 404)
    assert admin.api("/acls")["acls"] == [RULE | {"host": "*", "pattern_type": "LITERAL", "permission": "ALLOW"}]


def test_a_page_and_its_command_change_only_the_previewed_quotas(broker, admin, client):
    def stored():
        return [
            (
                {it["entity_type"]: it["entity_name"] for it in entry["entity"]},
                {it["key"]: it["value"] for it in entry["values"]},
            )
            for entry in quota_entries(client)
        ]

    start, entity = open_link(admin, "/quotas", "Set quotas"), {"user": ODD, "client-id": None}
    admin.submit(start, "Choose limits", 400, user="shop", ip="10.0.0.7")
    form = admin.submit(start, "Choose limits", user=ODD, **{"default-client-id": "true"})
    for wrong in ("0", "NaN", "1 MB", "1.5"):
        admin.submit(form, "Preview change", 400, producer_byte_rate=wrong).says("producer_byte_rate")
    preview = admin.submit(form, "Preview change", producer_byte_rate="1,048,577", consumer_byte_rate=1000).says(
        "cannot pass a batch"
    )
    assert stored() == []

    admin.api("/quotas", "POST", {"entity": entity, "values": {"request_percentage": 12.5}})
    admin.submit(preview, "Set quotas").says(ODD, "12.5 %")
    run_command(
        broker,
        admin.submit(
            open_link(admin, "/quotas", "Change quotas"), "Preview change", consumer_byte_rate="", request_percentage=20
        ),
    )
    assert stored() == [(entity, {"producer_byte_rate": 1048577, "request_percentage": 20})]

    admin.submit(open_link(admin, "/quotas", "Delete quotas"), "Delete quotas").says("no quotas yet")
    form = admin.submit(start, "Choose limits", ip="10.0.0.7")
    admin.submit(admin.submit(form, "Preview change", connection_creation_rate=5), "Set quotas")
    assert stored() == [({"ip": "10.0.0.7"}, {"connection_creation_rate": 5})]


@pytest.mark.nightly
@pytest.mark.usefixtures("shop")
def test_kafkas_tools_see_the_users_acls_and_quotas_of_the_pages(broker):
    with KafkaTools() as tools:

        def call(tool, words):
            arguments = ["--bootstrap-server", broker.bootstrap, *words.split()]
            _, output, errors = tools.call(f"org.apache.kafka.tools.{tool}", arguments, "")
            print(errors)
            return output

        assert "SCRAM-SHA-512=iterations=4096" in call("ConfigCommand", "--describe --entity-type users")
        assert "connection_creation_rate=5.0" in call("ConfigCommand", "--describe --entity-type ips")

        listed = call("AclCommand", "--list --topic orders")
        assert "principal=User:shop, host=*, operation=READ, permissionType=ALLOW" in listed


@pytest.mark.usefixtures("shop")
def test_changes_and_the_audit_trail_name_the_author_and_no_log_has_a_password(broker, admin, audit):
    expected = [
        "SCRAM-SHA-512 password of shop set",
        "ACL of User:* deleted: ALLOW ALL TOPIC:LITERAL:* host=*",
        "Quota connection_creation_rate of ip=10.0.0.7 changed to 5",
    ]
    wait_until(
        lambda: all(f"{text} admin" in admin.get("/changes").text for text in expected),
        SECONDS_MAX,
        f"Changes has {expected}",
        0.2,
    )
    entries = [json.loads(line) for line in audit.read_text().splitlines()]
    actions = {
        entry["change"]["action"]
        for entry in entries
        if (entry["principal"], entry["client_id"]) == ("User:admin", "yeoul-console")
    }

    assert actions >= {"set_credential", "create_acl", "delete_acl", "alter_quotas"}
    assert "hush" not in audit.read_text() + broker.log.read_text(), "a log has a password"


def test_a_lockout_needs_consent_also_if_it_arises_after_the_preview(broker, client):
    alice = Browser(broker).sign_in("alice")
    alice.get("/acls/new?principal=User:bob&operation=ALTER&resource_type=CLUSTER").says(
        "closes a resource", "You lock yourself out"
    )
    client.set_acls(acl("alice", "ALL", "CLUSTER"), acl("alice", "ALTER", "CLUSTER"))
    harmless = open_link(alice, "/acls", "Delete ACL")
    assert "lock yourself" not in harmless.text, harmless.text

    client.set_acls(acl("alice", "ALL", "CLUSTER"), acl("bob", "DESCRIBE", "CLUSTER"))
    alice.submit(harmless, "Delete ACL", 409).says("you would lock yourself out")
    alice.submit(alice.get(harmless.path).says("You lock yourself out"), "Delete ACL", 403, accept_lockout="true")
    assert client.acl_count() == 1


def test_neither_a_page_nor_its_command_deletes_the_acl_of_a_similar_name(broker, admin, client):
    for name in ("billing ", "billing\0x"):
        client.set_acls(acl("shop", "READ", "GROUP", "billing"), acl("shop", "READ", "GROUP", name))
        preview = admin.get("/acls/delete?" + urlencode(RULE | {"resource_type": "GROUP", "name": name}))
        if "from a terminal" in preview.text:
            run_command(broker, preview)
        admin.submit(preview, "Delete ACL")
        assert [found["name"] for found in admin.api("/acls")["acls"]] == ["billing"]


def test_a_name_that_would_match_too_much_or_nothing_gets_an_error_or_a_warning(admin):
    for name in ("*", "admin\u200b"):
        admin.api("/users", "POST", {"name": name, "password": "x"}, 400)
    for wrong in ({"name": "orders,payments"}, {"resource_type": "USER", "operation": "CREATE_TOKENS", "name": "bob"}):
        assert admin.api("/acls", "POST", RULE | wrong, 400)["field"] == "name"
    for entity in ("user=*", "user=%3Cdefault%3E", "client-id=shop+", "user=User:shop"):
        admin.get(f"/quotas/change?{entity}&producer_byte_rate=5&preview=true").says("matches no client")
    admin.api("/quotas", "POST", {"entity": {"user": "shop"}, "values": {"producer_rate": None}}, 400)


@pytest.mark.usefixtures("client")
def test_the_filter_for_a_user_keeps_the_default_quotas_that_can_apply_to_it(admin):
    entity = {"user": None, "client-id": "reports"}
    admin.api("/quotas", "POST", {"entity": entity, "values": {"producer_byte_rate": 5}})

    assert [found["entity"] for found in admin.api("/quotas?q=shop")["quotas"]] == [entity]


@pytest.mark.usefixtures("shop")
def test_an_acl_or_a_quota_for_a_mistyped_user_gets_a_hint_on_a_page_and_from_a_command(broker, admin):
    def pages(user):
        rule = urlencode(RULE | {"principal": f"User:{user}"})
        quota = f"user={user}&producer_byte_rate=5&preview=true"
        return [admin.get(f"/acls/new?{rule}").text, admin.get(f"/quotas/change?{quota}").text]

    def commands(user):
        lines = [
            f"configs --alter --user {user} --add-config producer_byte_rate=5",
            f"acls --add --allow-principal User:{user} --operation Read --topic orders",
        ]
        return [yeoul(*line.split(), "--bootstrap-server", broker.bootstrap).stderr for line in lines]

    for outputs in (pages, commands):
        assert all("Did you mean" in text for text in outputs("shpo"))
        assert all("Check its spelling" in text for text in outputs("warehouse"))
        assert not any("no SCRAM password" in text for text in outputs("shop"))


@pytest.mark.usefixtures("shop")
def test_a_confirmation_refuses_effects_that_its_preview_has_not_shown(admin, client):
    deletion = admin.get("/users/shop/delete")
    quota = admin.get("/quotas/change?ip=10.0.0.7&connection_creation_rate=9&preview=true")
    rule = admin.get("/acls/new?" + urlencode(RULE | {"principal": "User:eve"}))
    assert "closes a resource" not in rule.text

    client.set_acls(acl("shop", "READ", "TOPIC", "wages"), acl("shop", "READ", "GROUP", "payroll"))
    admin.api("/quotas", "POST", {"entity": {"ip": "10.0.0.7"}, "values": {"connection_creation_rate": 70}})

    for page, button in ((deletion, "Delete user and 1 ACL"), (quota, "Set quotas"), (rule, "Create ACL")):
        admin.submit(page, button, 409).says("changed since the preview")
    assert client.acl_count() == 2
    admin.submit(admin.get(deletion.path), "Delete user and 2 ACLs").says("no users yet")


def test_the_command_refuses_the_same_names_of_users_as_the_page(broker):
    for name in ("*", "User:shop", "admin\u200b"):
        assert "A name has" in yeoul("users", "add", name, "--bootstrap-server", broker.bootstrap, code=1).stderr


def changes_nothing(browser, token):
    for path, fields in FORMS.items():
        browser.post(path, {**fields, "token": token}).expect(403)
    for call in CALLS:
        browser.api(*call, status=403)


@pytest.mark.usefixtures("shop")
def test_users_acls_and_quotas_need_the_viewers_permissions_and_the_forms_token(broker, admin, client):
    client.set_acls(acl("bob", "DESCRIBE", "CLUSTER"), acl("shop", "READ", "TOPIC", "orders"))
    alice, bob = (Browser(broker).sign_in(user) for user in ("alice", "bob"))

    for path in (
        "/users",
        "/acls",
        "/quotas",
        "/users/shop/delete",
        "/users/absent/delete",
        "/quotas/change?ip=10.0.0.7",
        "/quotas/delete?ip=10.0.0.7",
    ):
        alice.get(path, 403).says("You need the permission")

    for path in ("/users", "/acls"):
        alice.api(path, status=403)
        assert "Delete" not in bob.get(path).says("shop", "needs the permission Alter").text, f"{path} offers a change"

    bob.api("/quotas", status=403)
    assert [alice.api("/changes?q=shop")["changes"], bob.api("/changes?q=Quota")["changes"]] == [[], []]

    changes_nothing(bob, bob.get("/users").page.one("input", name="token")["value"])
    for path, fields in FORMS.items():
        admin.post(path, fields).expect(403).says("form has expired")


def test_a_read_only_console_without_security_explains_the_settings_and_changes_nothing():
    with console_broker({"yeoul.console.readonly": "true"}) as broker:
        browser = Browser(broker)
        browser.get("/users").says("No listener of this broker accepts SCRAM", "no users yet", "Read-only console")
        browser.get("/acls").says("no authorizer", "authorizer.class.name=")
        changes_nothing(browser, browser.get("/preferences").page.one("input", name="token")["value"])


def test_a_console_without_a_login_has_only_the_permissions_of_user_anonymous():
    nodes = {"allow.everyone.if.no.acl.found": "true", "super.users": "User:admin"}
    with console_broker(AUTHORIZER | nodes) as broker, Client(broker.port) as client:
        client.succeed("CreateAcls", 3, {"creations": [acl("ANONYMOUS", "CLUSTER_ACTION", "CLUSTER")]})
        browser = Browser(broker)
        wait_until(lambda: browser.request("GET", "/users").status == 403, SECONDS_MAX, "the ACL applies")
        changes_nothing(browser, browser.get("/preferences").page.one("input", name="token")["value"])
