"""Delegation tokens: their rules, forwarding, the removal of expired tokens, and the tool."""

import base64
import hmac
import json
import re
import subprocess
import tempfile
import time

from tests.harness.broker import Broker, default_kind, yeoul_binary
from tests.harness.checks import check, wait_until
from tests.harness.clusters import BROKER, CONTROLLER, Cluster
from tests.harness.kafka_tools import KafkaTools
from tests.operations.security.guarded import DENY, SECONDS_MAX, Client, acl, add_logins, errors_in, expect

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


def settings_limit_the_times(node):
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
            check(found == hours, f"a lifetime of {lifetime_ms} ms gives {found} hours")
        check(
            token["hmac"] == hmac.digest(KEY.encode(), token["token_id"].encode(), "sha512"),
            "the HMAC is not that of the id",
        )
        found = [hours_left(renew(alice, token, period_ms)) for period_ms in (HOUR_MS // 2, 3 * HOUR_MS, -1)]
        found += [hours_left(expire(alice, token, period_ms)) for period_ms in (2 * HOUR_MS, 2**63 - 1, -1)]
        check(found == [0.5, 1, 1, 2, 5, 0], f"the token expires after {found} hours")
        wait_until(
            lambda: errors_in(renew(alice, token, -1)) == {"DELEGATION_TOKEN_NOT_FOUND"},
            SECONDS_MAX,
            "the token is removed",
        )


def only_owner_and_renewers_change_a_token(node):
    with (
        Client(node.login_port, "alice") as alice,
        Client(node.login_port, "bob") as bob,
        Client(node.login_port, "admin") as admin,
    ):
        token = create(alice, renewers=principals("bob"))
        expect(renew(bob, token, -1))
        for change in (renew, expire):
            expect(change(admin, token, -1), "DELEGATION_TOKEN_OWNER_MISMATCH")
            expect(change(alice, {"hmac": token["hmac"][:-1]}, -1), "DELEGATION_TOKEN_NOT_FOUND")
        expect(
            alice.ask("CreateDelegationToken", 2, {"renewers": principals("bob", kind="Group")}),
            "INVALID_PRINCIPAL_TYPE",
        )
        expect(expire(bob, token, -1))


def anonymous_clients_have_no_tokens(node):
    with Client(node.port) as anonymous:
        for api in ("Create", "Renew", "Expire", "Describe"):
            expect(anonymous.ask(f"{api}DelegationToken", 2, {}), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED")


def tokens_of_others_need_acls(node):
    with (
        Client(node.login_port, "alice") as alice,
        Client(node.login_port, "bob") as bob,
        Client(node.login_port, "admin") as admin,
    ):
        for_carol = {"owner_principal_type": "User", "owner_principal_name": "carol"}
        expect(alice.ask("CreateDelegationToken", 3, for_carol), "DELEGATION_TOKEN_AUTHORIZATION_FAILED")
        admin.set_acls(acl("alice", "CREATE_TOKENS", "USER", "User:carol"))
        token = create(alice, **for_carol)
        check((token["principal_name"], token["token_requester_principal_name"]) == ("carol", "alice"), f"{token}")
        check(token["token_id"] not in described(bob), "bob sees the token without an ACL")
        admin.set_acls(acl("bob", "DESCRIBE", "DELEGATION_TOKEN", token["token_id"]))
        check(described(bob)[token["token_id"]]["hmac"] == token["hmac"], "the described HMAC differs")
        found = [list(described(admin, owners)) for owners in (principals("carol"), principals("nobody"), [])]
        check(found == [[token["token_id"]], [], []], f"the filters select {found}")


def another_owner_type_evades_no_denial(node):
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


def renewers_cannot_fill_the_metadata(node):
    with Client(node.login_port, "bob") as bob:
        expect(bob.ask("CreateDelegationToken", 2, {"renewers": principals(*["x" * 1_000] * 100)}), "INVALID_REQUEST")


def controller_removes_expired_tokens(node):
    with Client(node.login_port, "alice") as alice:
        expired, valid = create(alice), create(alice)
        expect(expire(alice, expired, 0))
        wait_until(lambda: expired["token_id"] not in described(alice), SECONDS_MAX, "the expired token is removed")
        check(valid["token_id"] in described(alice), "a valid token is removed")


def yeoul_tool(words):
    done = subprocess.run(
        [yeoul_binary(), "delegation-tokens", *words], capture_output=True, text=True, timeout=SECONDS_MAX
    )
    return done.returncode, done.stdout, done.stderr


def tool_flags(node):
    settings = node.home / "bob.properties"
    login = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="bob-secret";'
    settings.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    return ["--bootstrap-server", f"127.0.0.1:{node.login_port}", "--command-config", str(settings)]


def tool_prints_kafkas_text(node, tool):
    def output(line):
        code, out, error = tool([*tool_flags(node), *line.split()])
        check(code == 0, f"{line} exited with {code}: {error[:500]}")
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
    texts = {
        created: "Calling create token operation with renewers :[User:dora] , max-life-time-period :-1\n"
        f"Created delegation token with tokenId : {token_id}\n{table}",
        output(
            "--describe --owner-principal User:dora"
        ): f"Calling describe token operation for owners: [User:dora]\nTotal number of tokens : 1{table}",
        **{
            output(
                f"--{action} --{flag}-time-period -1 --hmac {secret}"
            ): f"Calling {action} token operation with hmac :{secret} , {action}-time-period :-1\nCompleted {action} operation. New expiry date : DATE"
            for action, flag in (("renew", "renew"), ("expire", "expiry"))
        },
    }
    for found, expected in texts.items():
        check(found == expected, f"the tool printed\n{found}\ninstead of\n{expected}")
    for line, message in (
        ("--create", 'Missing required argument "[max-life-time-period]"'),
        ("--renew --describe", "exactly one action"),
        ("--describe --hmac a", 'Option "[describe]" can\'t be used with option "[hmac]"'),
        ("--expire --expiry-time-period -1 --hmac AAAA", ""),
    ):
        code, _, error = tool([*tool_flags(node), *line.split()])
        check(code == 1 and message in error, f"{line} exited with {code}: {error[:500]}")


def tool_prints_json(node):
    [token] = json.loads(
        yeoul_tool([*tool_flags(node), "--create", "--max-life-time-period", "60000", "--output", "json"])[1]
    )
    check(
        set(token) == set("tokenId hmac owner requester renewers issueTimestamp expiryTimestamp maxTimestamp".split()),
        f"{token}",
    )
    check(base64.b64decode(token["hmac"]) == hmac.digest(KEY.encode(), token["tokenId"].encode(), "sha512"), f"{token}")
    wait_until(
        lambda: token["tokenId"] in yeoul_tool([*tool_flags(node), "--describe", "--output", "json"])[1],
        SECONDS_MAX,
        "without an owner, the tool lists all visible tokens",
    )
    _, out, error = yeoul_tool(
        [*tool_flags(node), "--renew", "--renew-time-period", "-1", "--hmac", token["hmac"], "--output", "json"]
    )
    check(
        json.loads(out) == [{"expiryTimestamp": token["maxTimestamp"]}] and token["hmac"] not in error, f"{out} {error}"
    )


def tokens_need_a_secret_key(home):
    with add_logins(Broker(home)) as broker, Client(broker.login_port, "alice") as alice:
        for api in ("Create", "Renew", "Expire", "Describe"):
            expect(alice.ask(f"{api}DelegationToken", 2, {}), "DELEGATION_TOKEN_AUTH_DISABLED")


def an_owner_fills_only_its_share_of_the_memory(home):
    settings = {
        **SETTINGS,
        "yeoul.state.delegation.tokens.bytes.max": 10_000,
        "delegation.token.expiry.check.interval.ms": HOUR_MS,
    }
    with (
        add_logins(Broker(home, properties=settings)) as broker,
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
        for token, period_ms in zip(tokens, (-1, 0)):
            expect(expire(alice, token, period_ms))
            alice.retry("CreateDelegationToken", 2, {})
            expect(alice.ask("CreateDelegationToken", 2, {}), "POLICY_VIOLATION")
        create(bob)


CHECKS = [
    settings_limit_the_times,
    only_owner_and_renewers_change_a_token,
    anonymous_clients_have_no_tokens,
    tokens_of_others_need_acls,
    another_owner_type_evades_no_denial,
    renewers_cannot_fill_the_metadata,
    controller_removes_expired_tokens,
]


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-tokens-") as home:
        cluster = Cluster(f"{home}/cluster", (CONTROLLER, BROKER), properties=SETTINGS)
        for node in cluster.nodes:
            add_logins(node, node.roles)
        with cluster:
            for action in CHECKS:
                suite.step(f"tokens in a cluster: {action.__name__.replace('_', ' ')}", action, cluster.brokers[0])
        with add_logins(Broker(f"{home}/single", properties=SETTINGS)) as broker:
            for action in CHECKS:
                suite.step(f"tokens: {action.__name__.replace('_', ' ')}", action, broker)
            suite.step("yeoul delegation-tokens: prints Kafka's text", tool_prints_kafkas_text, broker, yeoul_tool)
            suite.step("yeoul delegation-tokens: prints JSON", tool_prints_json, broker)
            if default_kind() != "yeoul" or suite.nightly("kafka-delegation-tokens.sh: prints the same text"):
                with KafkaTools() as tools:
                    suite.step(
                        "kafka-delegation-tokens.sh: prints the same text",
                        tool_prints_kafkas_text,
                        broker,
                        lambda words: tools.call(KAFKA_TOOL, words, ""),
                    )
        suite.step("tokens: without a secret key, tokens are disabled", tokens_need_a_secret_key, f"{home}/disabled")
        if default_kind() == "yeoul":
            suite.step(
                "tokens: an owner fills only its share of the memory",
                an_owner_fills_only_its_share_of_the_memory,
                f"{home}/limited",
            )
