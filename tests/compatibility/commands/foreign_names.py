"""A name that another client has chosen neither controls the operator's terminal nor forges a line."""

import json
import os
import pty
import subprocess

import pytest
from confluent_kafka import Consumer, Producer

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul

pytestmark = pytest.mark.yeoul_only

SECONDS_MAX = 60
TITLE = "\x1b]0;title\x07"
FORGED = "\n  yeoul topics delete orders"
NAME = f"x{TITLE}\u202e{FORGED}"
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "group.initial.rebalance.delay.ms": 0,
}


@pytest.fixture(scope="module")
def address(tmp_path_factory):
    """The flags for a broker on which NAME is a group, a client, a transaction, a user, a resource and a value."""
    with Broker(tmp_path_factory.mktemp("names"), properties=AUTHORIZER) as broker:
        address = ["--bootstrap-server", broker.bootstrap]
        yeoul("topics", "create", "orders", *address)
        yeoul("acls", "--add", "--allow-principal", f"User:{NAME}", "--operation", "Read", "--group", NAME, *address)
        yeoul("configs", "--alter", "--client", NAME, "--add-config", "producer_byte_rate=1000000", *address)
        yeoul("configs", "--alter", "--group", NAME, "--add-config", "consumer.session.timeout.ms=50000", *address)
        yeoul("configs", "--alter", "--user", NAME, "--add-config", "SCRAM-SHA-256=[password=secret]", *address)

        settings = {"bootstrap.servers": broker.bootstrap, "client.id": NAME}
        producer = Producer(settings | {"transactional.id": NAME})
        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        producer.produce("orders", TITLE)
        producer.commit_transaction(SECONDS_MAX)

        consumer = Consumer(settings | {"group.id": NAME, "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.1) is not None, SECONDS_MAX, "the member reads the record")
        consumer.commit(asynchronous=False)
        yield address
        consumer.close()


def on_a_terminal(*words):
    """Returns all that a command shows."""
    terminal, replica = pty.openpty()
    process = subprocess.Popen([yeoul_binary(), *words], stdin=subprocess.DEVNULL, stdout=replica, stderr=replica)
    os.close(replica)
    shown = b""
    with open(terminal, "rb", buffering=0) as screen:
        try:
            while chunk := screen.read(65536):
                shown += chunk
        except OSError:  # the command has closed the terminal
            pass
    process.wait(SECONDS_MAX)
    return shown.decode()


@pytest.mark.parametrize(
    "command",
    [
        "groups list",
        "consumer-groups --list",
        "consumer-groups --list --state",
        "consumer-groups --describe --all-groups",
        "consumer-groups --describe --all-groups --members --verbose",
        "consumer-groups --describe --all-groups --state",
        "consumer-groups --reset-offsets --all-groups --all-topics --to-earliest --dry-run",
        "consumer-groups --delete --all-groups",
        "transactions list",
        "acls --list",
        "configs --describe --entity-type clients",
        "configs --describe --entity-type users",
        "configs --describe --entity-type groups",
        "users",
        "consume orders --exit-at-end",
    ],
)
def test_a_terminal_shows_foreign_text_with_escapes(address, command):
    shown = on_a_terminal(*command.split(), *address)

    assert "]0;title" in shown
    assert not [raw for raw in (TITLE, "\u202e", FORGED) if raw in shown]


def test_json_has_the_exact_name(address):
    printed = yeoul("groups", "list", "--output", "json", *address).stdout

    assert "\u202e" not in printed
    assert NAME in json.loads(printed)[0].values()


def test_a_pipe_gets_the_bytes_of_a_record(address):
    assert yeoul("consume", "orders", "--exit-at-end", *address).stdout == TITLE + "\n"
