"""Logins, permissions and the produce quota."""

import itertools

import pytest

from tests.harness.clusters import COMBINED, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import add_console, wait_for_console
from tests.harness.program import write_properties
from tests.harness.puts import Stock, delivery
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.yeoul_only


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    cluster = Cluster(tmp_path_factory.mktemp("put-access"), [COMBINED])
    add_console(add_logins(cluster[1]))
    with cluster:
        wait_for_console(cluster[1])
        yield cluster


def allow(stock, *operations):
    """Gives the topic's user exactly these permissions."""
    with Client(stock.cluster[1].port) as admin:
        admin.set_acls(*(acl(stock.user, operation, "TOPIC", stock.name) for operation in operations))


def login_flags(stock):
    """The flags with which a command logs in as the topic's user."""
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    settings = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{module} required username="{stock.user}" password="{stock.user}-secret";',
    }
    path = write_properties(stock.cluster.home / "client.properties", settings)
    return ["--bootstrap-server", f"127.0.0.1:{stock.cluster[1].login_port}", "--command-config", path]


def test_a_put_and_a_list_need_a_login(guarded):
    stock = Stock(guarded, "anonymous")

    stock.put(delivery(pen=1), 401)
    stock.browser().request("GET", stock.path).expect(401)

    assert stock.records() == []


def test_a_put_needs_read_and_write_and_a_denial_shows_no_value(guarded):
    stock = Stock(guarded, "permissions", user="alice")
    stock.run("put", "order/1", "confidential")
    repetition = [{"key": "order/1", "value": "other", "if_absent": True}]
    command = ["put", *login_flags(stock), stock.name, "order/1", "other", "--if-absent"]

    for operation in ("READ", "WRITE"):
        allow(stock, operation)
        assert "confidential" not in str(stock.put(repetition, 403))

        said = yeoul(*command, code=1).stderr
        assert "--allow-principal User:alice --operation Read --operation Write --topic permissions" in said
        assert "confidential" not in said

    allow(stock, "READ", "WRITE")
    assert stock.put(repetition, 412)["value"] == "confidential"
    yeoul(*command, code=3)
    assert stock.values() == {"order/1": "confidential"}


def test_a_list_needs_only_read(guarded):
    stock = Stock(guarded, "listed", user="alice")
    stock.run("put", "pen", "--add", 3)
    command = ["get", *login_flags(stock), stock.name]

    allow(stock, "WRITE")
    stock.browser().request("GET", stock.path).expect(403)
    denied = yeoul(*command, code=1)
    assert denied.stdout == ""
    assert "lacks Read" in denied.stderr

    allow(stock, "READ")
    assert stock.values() == {"pen": "3"}
    assert yeoul(*command).stdout.split() == ["KEY", "VALUE", "pen", "3"]


def test_the_columns_of_the_ledger_need_only_read(guarded):
    stock = Stock(guarded, "queried", user="alice")
    stock.run("put", "pen", "--add", 3, "--reason", "delivery")
    allow(stock, "READ")
    _, address, *login = login_flags(stock)

    rows = Shell(guarded[1]).values(*login, "select _reason, _change::int from history.queried", address=address)

    assert rows == [["delivery", 3]]


def test_above_the_quota_a_put_gets_429_and_only_the_puts_with_200_are_written(guarded):
    stock = Stock(guarded, "quota", user="bob")
    allow(stock, "READ", "WRITE")
    bob = ["--entity-type", "users", "--entity-name", "bob"]
    yeoul("configs", "--bootstrap-server", guarded.bootstrap, "--alter", *bob, "--add-config", "producer_byte_rate=100")
    keys = map(str, itertools.count())
    statuses = {}

    def is_over_quota():
        key = next(keys)
        statuses[key] = stock.send([{"key": key, "value": "x" * 60_000}]).status
        return statuses[key] == 429

    guarded.until(is_over_quota, "the quota refuses a put")

    assert set(statuses.values()) == {200, 429}
    assert [key for key, _ in stock.records()] == [key for key, status in statuses.items() if status == 200]

    stock.user = "admin"
    stock.put(delivery(pen=1))
