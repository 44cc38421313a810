"""`yeoul acls`. With BROKER=apache-kafka or NIGHTLY=1, Apache Kafka's tool must print the same lines."""

import json
import subprocess

from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, wait_until
from tests.operations.security.guarded import SECONDS_MAX, Client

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
    done = subprocess.run(
        [yeoul_binary(), "acls", *words], input=stdin, capture_output=True, text=True, timeout=SECONDS_MAX
    )
    return done.returncode, done.stdout, done.stderr


def unordered(text):
    """Kafka's order differs between runs. A blank precedes the first entry of a list."""
    return text.count("\n \t"), sorted(text.replace("\n \t", "\n\t").splitlines())


def manages_acls(broker, tool=yeoul_acls):
    with Client(broker.port) as admin:
        admin.set_acls()
        for line, count, expected in STEPS:
            code, output, error = tool(["--bootstrap-server", broker.bootstrap, *line.split()])
            is_expected = output == expected if tool is yeoul_acls else unordered(output) == unordered(expected)
            check(code == 0 and is_expected, f"{line} exited with {code}: {output!r} {error}, expected {expected!r}")
            wait_until(lambda count=count: admin.acl_count() == count, SECONDS_MAX, f"{count} ACLs after {line}")
    for line, message in MISTAKES:
        code, output, error = tool(["--bootstrap-server", broker.bootstrap, *line.split()])
        check(code == 1 and message in output + error, f"{line} exited with {code}: {output[:500]} {error[:500]}")


def asks_and_writes_json(broker):
    """Continues with the ACLs of `manages_acls`, on the controller listener."""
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
        check(
            code == expected_code
            and output == f"Are you sure you want to delete all ACLs for resource filter `{GROUP}`? (y/n)\n",
            output,
        )
        listed = yeoul_acls([*controller, "--list", "--principal", "User:bob", "--output", "json"])
        check(json.loads(listed[1]) == rows, f"after {answer!r}: {listed}")
