"""`yeoul acls`. With BROKER=apache-kafka or NIGHTLY=1, Apache Kafka's tool must print the same lines."""

import json

import pytest

from tests.harness.broker import default_kind
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.security.acls import SECONDS_MAX, Client, acl, guarded_broker

pytestmark = pytest.mark.area("permissions")

KAFKA_TOOL = "org.apache.kafka.tools.AclCommand"
ORDERS = "ResourcePattern(resourceType=TOPIC, name=orders, patternType=LITERAL)"
PREFIX = "ResourcePattern(resourceType=TOPIC, name=ord, patternType=PREFIXED)"
GROUP = "ResourcePattern(resourceType=GROUP, name=billing, patternType=LITERAL)"
CLUSTER = "ResourcePattern(resourceType=CLUSTER, name=kafka-cluster, patternType=LITERAL)"
TRANSACTION = "ResourcePattern(resourceType=TRANSACTIONAL_ID, name=shop, patternType=LITERAL)"


def entries(user, operations, host="*", permission="ALLOW"):
    return [
        f"(principal=User:{user}, host={host}, operation={operation}, permissionType={permission})"
        for operation in operations.split()
    ]


def adding(pattern, lines):
    return f"Adding ACLs for resource `{pattern}`: \n " + "".join(f"\t{line}\n" for line in lines) + "\n"


def current(pattern, lines):
    return f"Current ACLs for resource `{pattern}`:\n" + "".join(f"\t{line}\n" for line in lines) + "\n"


ALICE, BOB, DENIED = (
    entries("alice", "WRITE CREATE DESCRIBE"),
    entries("bob", "READ DESCRIBE"),
    entries("*", "ALL", "10.9.0.0/16", "DENY"),
)
# The arguments, the number of ACLs afterwards, and the output.
STEPS = [
    (
        "--add --allow-principal User:alice --producer --topic orders --transactional-id shop --idempotent",
        6,
        adding(ORDERS, ALICE)
        + adding(CLUSTER, entries("alice", "IDEMPOTENT_WRITE"))
        + adding(TRANSACTION, entries("alice", "WRITE DESCRIBE")),
    ),
    (
        "--add --allow-principal User:bob --consumer --topic orders --group billing",
        9,
        adding(ORDERS, BOB) + adding(GROUP, BOB[:1]),
    ),
    (
        "--add --allow-principal User:bob --operation read --group billing",
        9,
        f"Acl (pattern={GROUP}, entry={BOB[0]}) already exists.\n",
    ),
    (
        "--add --deny-principal User:* --deny-host 10.9.0.0/16 --topic ord --resource-pattern-type PREFIXED",
        10,
        adding(PREFIX, DENIED),
    ),
    ("--list --topic orders", 10, current(ORDERS, ALICE + BOB)),
    ("--list --topic orders --resource-pattern-type match", 10, current(PREFIX, DENIED) + current(ORDERS, ALICE + BOB)),
    (
        "--list --principal User:bob",
        10,
        "ACLs for principal `User:bob`\n" + current(ORDERS, BOB) + current(GROUP, BOB[:1]),
    ),
    ("--remove --force --allow-principal User:alice --producer --topic orders", 7, ""),
    ("--remove --force --topic orders --resource-pattern-type match --transactional-id shop", 2, ""),
    ("--list", 2, current(GROUP, BOB[:1]) + current(CLUSTER, entries("alice", "IDEMPOTENT_WRITE"))),
]
# The arguments, and a part of the message.
MISTAKES = [
    ("--add --list", "Command must include exactly one action: --list, --add, --remove."),
    ("--add --topic orders", "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs."),
    ("--add --allow-principal User:bob", "You must provide at least one resource"),
    ("--add --allow-principal bob --cluster", "expected a string in format principalType:principalName but got bob"),
    ("--add --allow-principal User:bob --group g --operation Write", "ResourceType GROUP only supports operations"),
    (
        "--add --allow-principal User:bob --topic t --resource-pattern-type match",
        "value of 'MATCH' is not valid when adding acls.",
    ),
    ("--add --allow-principal User:bob --topic t --allow-host 10.0.0.0/33", "Invalid CIDR notation '10.0.0.0/33'"),
    ("--add --producer --topic t --operation Read", """Option "[producer]" can't be used with option "[operation]\""""),
    ("--add --consumer --topic t", "With --consumer you must specify a --topic and a --group"),
    ("--remove --topic t --principal User:bob", "The --principal option is only available if --list is set"),
]


def yeoul_acls(words, stdin=""):
    """Returns the exit code, standard output and standard error."""
    done = yeoul("acls", *words, stdin=stdin, code=None, seconds=SECONDS_MAX)
    return done.returncode, done.stdout, done.stderr


def unordered(text):
    """Kafka's order differs between runs. A blank precedes the first entry of a list."""
    return text.count("\n \t"), sorted(text.replace("\n \t", "\n\t").splitlines())


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with guarded_broker(tmp_path_factory.mktemp("acls")) as broker:
        yield broker


@pytest.fixture(
    params=[
        "yeoul acls",
        pytest.param("kafka-acls.sh", marks=[pytest.mark.nightly] if default_kind() == "yeoul" else []),
    ]
)
def tool(request):
    """`yeoul_acls`, or such a function for Apache Kafka's tool."""
    if request.param == "yeoul acls":
        return yeoul_acls

    kafka_tools = request.getfixturevalue("kafka_tools")
    return lambda words: kafka_tools.call(KAFKA_TOOL, words, "")


def test_the_tool_adds_lists_and_removes(broker, tool):
    with Client(broker.port) as admin:
        admin.set_acls()

        for line, count, expected in STEPS:
            code, output, error = tool(["--bootstrap-server", broker.bootstrap, *line.split()])

            assert code == 0, f"{line}: {output} {error}"
            if tool is yeoul_acls:
                assert output == expected, line
            else:
                assert unordered(output) == unordered(expected), line
            wait_until(lambda count=count: admin.acl_count() == count, SECONDS_MAX, f"{count} ACLs after {line}")


@pytest.mark.parametrize(("line", "message"), MISTAKES, ids=[line for line, _ in MISTAKES])
def test_the_tool_names_a_mistake(broker, tool, line, message):
    code, output, error = tool(["--bootstrap-server", broker.bootstrap, *line.split()])

    assert code == 1, output + error
    assert message in output + error


def test_yeoul_acls_asks_before_it_removes_and_writes_json(broker):
    """The commands use the controller listener."""
    with Client(broker.port) as admin:
        admin.set_acls(acl("bob", "READ", "GROUP", "billing"), acl("alice", "IDEMPOTENT_WRITE", "CLUSTER"))
    controller = ["--bootstrap-controller", f"127.0.0.1:{broker.controller_port}"]
    row = {
        "resourceType": "GROUP",
        "name": "billing",
        "patternType": "LITERAL",
        "principal": "User:bob",
        "host": "*",
        "operation": "READ",
        "permissionType": "ALLOW",
    }

    for answer, expected_code, rows in (("", 1, [row]), ("n\n", 0, [row]), ("y\n", 0, [])):
        code, output, _ = yeoul_acls([*controller, "--remove", "--group", "billing"], answer)
        assert code == expected_code, output
        assert output == f"Are you sure you want to delete all ACLs for resource filter `{GROUP}`? (y/n)\n"

        listed = yeoul_acls([*controller, "--list", "--principal", "User:bob", "--output", "json"])
        assert json.loads(listed[1]) == rows, f"after {answer!r}: {listed}"
