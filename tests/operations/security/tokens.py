"""Delegation tokens: their rules, forwarding, the removal of expired tokens, and the tool."""

import base64
import hmac
import json
import re
import time

import pytest

from tests.harness.broker import Broker, default_kind
from tests.harness.checks import wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.commands import yeoul
from tests.harness.security.acls import DENY, SECONDS_MAX, Client, acl, add_logins, errors_in, expect

KEY = "key-of-the-tokens"
HOUR_MS = 3_600_000
SETTINGS = {
    "delegation.token.secret.key": KEY,
    "delegation.token.expiry.time.ms": HOUR_MS,
    "delegation.token.max.lifetime.ms": 5 * HOUR_MS,
    "delegation.token.expiry.check.interval.ms": 200,
}
KAFKA_TOOL = "org.apache.kafka.tools.DelegationTokenCommand"


def principals(*names, kind="User"):
    return [{"principal_type": kind, "principal_name": name} for name in names]


def create(client, version=3, **fields):
    """Creates a token, and waits until the broker knows it."""
    token = client.succeed(
        "CreateDelegationToken", version, {"owner_principal_type": None, "owner_principal_name": None, **fields}
    )
    wait_until(lambda: token["token_id"] in described(client), SECONDS_MAX, "the broker knows the token")
    return token


def described(client, owners=None):
    return {
        token["token_id"]: token for token in client.succeed("DescribeDelegationToken", 3, {"owners": owners})["tokens"]
    }


def renew(client, token, period_ms):
    return client.ask("RenewDelegationToken", 2, {"hmac": token["hmac"], "renew_period_ms": period_ms})


def expire(client, token, period_ms):
    return client.ask("ExpireDelegationToken", 2, {"hmac": token["hmac"], "expiry_time_period_ms": period_ms})


def hours_left(response):
    return round((expect(response)["expiry_timestamp_ms"] - time.time() * 1000) / HOUR_MS, 1)


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with add_logins(Broker(tmp_path_factory.mktemp("tokens"), properties=SETTINGS)) as broker:
        yield broker


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("tokens-cluster"), (CONTROLLER, BROKER), properties=SETTINGS)
    for node in cluster.nodes:
        add_logins(node, node.roles)
    with cluster:
        yield cluster


@pytest.fixture(params=["in a cluster", "alone"])
def node(request):
    """A broker that forwards the requests to a controller, or a combined node."""
    if request.param == "alone":
        return request.getfixturevalue("broker")
    return request.getfixturevalue("cluster").brokers[0]


def test_settings_limit_the_times(node):
    with Client(node.login_port, "alice") as alice:
        for version, lifetime_ms, hours in (
            (1, -1, (1, 5)),
            (2, 9 * HOUR_MS, (1, 5)),
            (3, HOUR_MS // 2, (0.5, 0.5)),
            (3, 2**63 - 1, (1, 5)),
        ):
            token = create(alice, version, max_lifetime_ms=lifetime_ms)
            found = tuple(
                (token[f"{name}_timestamp_ms"] - token["issue_timestamp_ms"]) / HOUR_MS for name in ("expiry", "max")
            )
            assert found == hours, f"a lifetime of {lifetime_ms} ms gives {found} hours"

        assert token["hmac"] == hmac.digest(KEY.encode(), token["token_id"].encode(), "sha512"), (
            "the HMAC is not that of the id"
        )

        found = [hours_left(renew(alice, token, period_ms)) for period_ms in (HOUR_MS // 2, 3 * HOUR_MS, -1)]
        found += [hours_left(expire(alice, token, period_ms)) for period_ms in (2 * HOUR_MS, 2**63 - 1, -1)]
        assert found == [0.5, 1, 1, 2, 5, 0], f"the token expires after {found} hours"
        wait_until(
            lambda: errors_in(renew(alice, token, -1)) == {"DELEGATION_TOKEN_NOT_FOUND"},
            SECONDS_MAX,
            "the token is removed",
        )


def test_only_owner_and_renewers_change_a_token(node):
    with (
        Client(node.login_port, "alice") as alice,
        Client(node.login_port, "bob") as bob,
        Client(node.login_port, "admin") as admin,
    ):
        token = create(alice, renewers=principals("bob"))
        of_admin = create(admin)
        expect(renew(admin, token, -1), "DELEGATION_TOKEN_OWNER_MISMATCH")
        expect(renew(bob, token, -1))
        for change in (renew, expire):
            expect(change(bob, of_admin, -1), "DELEGATION_TOKEN_OWNER_MISMATCH")
            expect(change(alice, {"hmac": token["hmac"][:-1]}, -1), "DELEGATION_TOKEN_NOT_FOUND")
        expect(
            alice.ask("CreateDelegationToken", 2, {"renewers": principals("bob", kind="Group")}),
            "INVALID_PRINCIPAL_TYPE",
        )
        expect(expire(bob, token, -1))


def test_anonymous_clients_have_no_tokens(node):
    with Client(node.port) as anonymous:
        for api in ("Create", "Renew", "Expire", "Describe"):
            expect(anonymous.ask(f"{api}DelegationToken", 2, {}), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED")


def test_tokens_of_others_need_acls(node):
    with (
        Client(node.login_port, "alice") as alice,
        Client(node.login_port, "bob") as bob,
        Client(node.login_port, "admin") as admin,
    ):
        admin.set_acls()
        for_carol = {"owner_principal_type": "User", "owner_principal_name": "carol"}
        expect(alice.ask("CreateDelegationToken", 3, for_carol), "DELEGATION_TOKEN_AUTHORIZATION_FAILED")

        admin.set_acls(acl("alice", "CREATE_TOKENS", "USER", "User:carol"))
        token = create(alice, **for_carol)
        assert token["principal_name"] == "carol"
        assert token["token_requester_principal_name"] == "alice"
        assert token["token_id"] not in described(bob), "bob sees the token without an ACL"

        admin.set_acls(acl("bob", "DESCRIBE", "DELEGATION_TOKEN", token["token_id"]))
        assert described(bob)[token["token_id"]]["hmac"] == token["hmac"], "the described HMAC differs"

        found = [list(described(admin, owners)) for owners in (principals("carol"), principals("nobody"), [])]
        assert found == [[token["token_id"]], [], []], f"the filters select {found}"


def test_another_owner_type_evades_no_denial(node):
    """A login uses only the name of the owner, so a token of `Group:admin` would log in as `User:admin`."""
    with Client(node.login_port, "alice") as alice, Client(node.login_port, "admin") as admin:
        admin.set_acls(
            acl("alice", "CREATE_TOKENS", "USER", "*"),
            acl("alice", "CREATE_TOKENS", "USER", "User:admin", permission=DENY),
        )

        for kind, error in (
            ("User", "DELEGATION_TOKEN_AUTHORIZATION_FAILED"),
            ("Group", "INVALID_PRINCIPAL_TYPE"),
            (None, "INVALID_PRINCIPAL_TYPE"),
        ):
            expect(
                alice.ask("CreateDelegationToken", 3, {"owner_principal_type": kind, "owner_principal_name": "admin"}),
                error,
            )


def test_renewers_cannot_fill_the_metadata(node):
    with Client(node.login_port, "bob") as bob:
        expect(bob.ask("CreateDelegationToken", 2, {"renewers": principals(*["x" * 1_000] * 100)}), "INVALID_REQUEST")


def test_controller_removes_expired_tokens(node):
    with Client(node.login_port, "alice") as alice:
        expired, valid = create(alice), create(alice)
        expect(expire(alice, expired, 0))

        wait_until(lambda: expired["token_id"] not in described(alice), SECONDS_MAX, "the expired token is removed")
        assert valid["token_id"] in described(alice), "a valid token is removed"


def yeoul_tool(words):
    """Returns the exit code, standard output and standard error."""
    done = yeoul("delegation-tokens", *words, code=None, seconds=SECONDS_MAX)
    return done.returncode, done.stdout, done.stderr


@pytest.fixture(
    params=[
        "yeoul delegation-tokens",
        pytest.param("kafka-delegation-tokens.sh", marks=[pytest.mark.nightly] if default_kind() == "yeoul" else []),
    ]
)
def tool(request):
    """`yeoul_tool`, or such a function for Apache Kafka's tool."""
    if request.param == "yeoul delegation-tokens":
        return yeoul_tool

    kafka_tools = request.getfixturevalue("kafka_tools")
    return lambda words: kafka_tools.call(KAFKA_TOOL, words, "")


def tool_flags(node):
    settings = node.home / "bob.properties"
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="bob-secret";'
    settings.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    return ["--bootstrap-server", f"127.0.0.1:{node.login_port}", "--command-config", str(settings)]


def test_the_tool_prints_kafkas_text(broker, tool):
    def output(line):
        code, out, error = tool([*tool_flags(broker), *line.split()])
        assert code == 0, f"{line} exited with {code}: {error[:500]}"
        return re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d", "DATE", out).rstrip("\n")

    created = output("--create --max-life-time-period -1 --renewer-principal User:dora")
    token_id, secret = created.splitlines()[-1].split()[:2]
    table = (
        "\nTOKENID         HMAC                           OWNER           REQUESTER       RENEWERS                  ISSUEDATE       "
        f"EXPIRYDATE      MAXDATE        \n\n{token_id} {secret} User:bob        User:bob        [User:dora]               DATE DATE DATE"
    )
    wait_until(
        lambda: token_id in output("--describe --owner-principal User:bob"), SECONDS_MAX, "the broker knows the token"
    )
    assert created == (
        "Calling create token operation with renewers :[User:dora] , max-life-time-period :-1\n"
        f"Created delegation token with tokenId : {token_id}\n{table}"
    )

    listed = output("--describe --owner-principal User:dora")
    assert listed == f"Calling describe token operation for owners: [User:dora]\nTotal number of tokens : 1{table}"

    for action, flag in (("renew", "renew"), ("expire", "expiry")):
        assert output(f"--{action} --{flag}-time-period -1 --hmac {secret}") == (
            f"Calling {action} token operation with hmac :{secret} , {action}-time-period :-1\n"
            f"Completed {action} operation. New expiry date : DATE"
        )

    for line, message in (
        ("--create", 'Missing required argument "[max-life-time-period]"'),
        ("--renew --describe", "exactly one action"),
        ("--describe --hmac a", 'Option "[describe]" can\'t be used with option "[hmac]"'),
        ("--expire --expiry-time-period -1 --hmac AAAA", ""),
    ):
        code, _, error = tool([*tool_flags(broker), *line.split()])
        assert code == 1, f"{line} exited with {code}: {error[:500]}"
        assert message in error, f"{line} exited with {code}: {error[:500]}"


def test_yeoul_delegation_tokens_prints_json(broker):
    [token] = json.loads(
        yeoul_tool([*tool_flags(broker), "--create", "--max-life-time-period", "60000", "--output", "json"])[1]
    )
    fields = "tokenId hmac owner requester renewers issueTimestamp expiryTimestamp maxTimestamp".split()
    assert set(token) == set(fields)
    assert base64.b64decode(token["hmac"]) == hmac.digest(KEY.encode(), token["tokenId"].encode(), "sha512"), token

    wait_until(
        lambda: token["tokenId"] in yeoul_tool([*tool_flags(broker), "--describe", "--output", "json"])[1],
        SECONDS_MAX,
        "without an owner, the tool lists all visible tokens",
    )
    _, out, error = yeoul_tool(
        [*tool_flags(broker), "--renew", "--renew-time-period", "-1", "--hmac", token["hmac"], "--output", "json"]
    )
    assert json.loads(out) == [{"expiryTimestamp": token["maxTimestamp"]}], f"{out} {error}"
    assert token["hmac"] not in error, f"{out} {error}"


def test_without_a_secret_key_tokens_are_disabled(tmp_path):
    with add_logins(Broker(tmp_path)) as broker, Client(broker.login_port, "alice") as alice:
        for api in ("Create", "Renew", "Expire", "Describe"):
            expect(alice.ask(f"{api}DelegationToken", 2, {}), "DELEGATION_TOKEN_AUTH_DISABLED")


@pytest.mark.yeoul_only
def test_an_owner_fills_only_its_share_of_the_memory(tmp_path):
    settings = {
        **SETTINGS,
        "yeoul.state.delegation.tokens.bytes.max": 10_000,
        "delegation.token.expiry.check.interval.ms": HOUR_MS,
    }

    with (
        add_logins(Broker(tmp_path, properties=settings)) as broker,
        Client(broker.login_port, "alice") as alice,
        Client(broker.login_port, "bob") as bob,
    ):
        # Alice's share is 7,440 bytes, and each of her tokens needs 500.
        tokens = [create(alice) for _ in range(14)]
        expect(alice.ask("CreateDelegationToken", 2, {}), "POLICY_VIOLATION")

        wait_until(
            lambda: "principal_bytes=7000" in broker.log.read_text(),
            SECONDS_MAX,
            "the log names the size of her tokens",
        )
        for token in tokens:
            expect(renew(alice, token, -1))

        # A deleted token and an expired token both make room.
        for token, period_ms in zip(tokens, (-1, 0), strict=False):
            expect(expire(alice, token, period_ms))

            alice.retry("CreateDelegationToken", 2, {})
            expect(alice.ask("CreateDelegationToken", 2, {}), "POLICY_VIOLATION")

        create(bob)
