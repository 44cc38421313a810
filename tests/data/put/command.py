"""`yeoul put`: its output, and its exit codes."""

import json

import pytest

from tests.harness.broker import Broker
from tests.harness.clusters import COMBINED, Cluster
from tests.harness.commands import yeoul
from tests.harness.puts import Stock, delivery, order

pytestmark = pytest.mark.yeoul_only


@pytest.fixture(scope="module")
def empty(cluster):
    return Stock(cluster, "stays-empty")


def values_written(stock):
    """The command's ids have records of their own."""
    return [(key, value) for key, value in stock.records() if key.isprintable()]


def test_each_action_and_each_condition_works_without_an_http_listener(tmp_path):
    with Cluster(tmp_path, [COMBINED]) as cluster:
        stock = Stock(cluster, "stock")

        assert stock.run("put", "pen", "--add", 12).stdout == "pen\t12\n"
        assert stock.run("put", "pen", "--add", -2).stdout == "pen\t10\n"
        assert stock.run("put", "주문/1", "held", "--if-absent").stdout == ""
        assert "It has no value" in stock.run("put", "주문/2", "", "--if-value", "held", code=3).stderr
        stock.run("put", "pne", "--add", 1, "--if-present", code=3)
        stock.run("put", "주문/1", "", "--if-value", "held")
        stock.run("put", "주문/1", "--delete", "--if-value", "")

        assert values_written(stock) == [
            ("pen", "12"),
            ("pen", "10"),
            ("주문/1", "held"),
            ("주문/1", ""),
            ("주문/1", None),
        ]


def test_a_file_writes_a_basket_and_the_json_is_that_of_the_route(cluster, tmp_path):
    stock = Stock(cluster, "files")
    path = tmp_path / "delivery.json"
    path.write_text(json.dumps({"writes": delivery(pen=2, ink=1)}))
    basket = json.dumps({"writes": order(1, pen=2, ink=1)})

    assert stock.run("put", "--file", path).stdout == "pen\t2\nink\t1\n"

    written = stock.run("put", "--file", "-", "--output", "json", stdin=basket)
    assert json.loads(written.stdout) == {"offset": 3, "sums": {"pen": "0", "ink": "0"}}

    refused = stock.run("put", "--file", "-", "--output", "json", stdin=basket, code=3)
    assert json.loads(refused.stdout) == stock.put(order(1, pen=2, ink=1), 412)


def test_a_refusal_exits_with_3_and_names_the_key_and_its_value(cluster):
    stock = Stock(cluster, "refusals")
    stock.put(delivery(pen=1))

    for words in (["--add", -2], ["5", "--if-absent"], ["--delete", "--if-value", "2"]):
        done = stock.run("put", "pen", *words, code=3)
        assert done.stdout == ""
        assert "`pen`" in done.stderr
        assert "Its value is `1`" in done.stderr

    assert values_written(stock) == [("pen", "1")]


def test_a_negative_value_follows_two_hyphens_and_a_delivery_never_fails_for_it(cluster):
    stock = Stock(cluster, "debts")

    yeoul("put", "--bootstrap-server", cluster.bootstrap, stock.name, "pen", "--", "-5")

    assert stock.run("put", "pen", "--add", 3).stdout == "pen\t-2\n"


def test_an_id_is_decided_once_and_other_writes_under_it_fail(cluster):
    stock = Stock(cluster, "named")
    sale = ["put", "pen", "--add", -1, "--id", "sale-1", "--reason", "sale"]
    stock.run(*sale, code=3)

    assert stock.run("put", "pen", "--add", 5, "--id", "delivery-1").stderr == ""
    again = stock.run("put", "--file", "-", "--id", "delivery-1", stdin=json.dumps({"writes": delivery(pen=5)}))
    assert again.stdout == "pen\t5\n"
    assert "An earlier put had this id" in again.stderr

    assert "no value" not in stock.run(*sale, code=3).stderr
    assert "Nothing was written" in stock.run("put", "pen", "--add", 6, "--id", "delivery-1", code=1).stderr
    stock.run("put", "--file", "-", "--id", "a", stdin=json.dumps({"id": "b", "writes": delivery(pen=5)}), code=2)
    assert stock.values() == {"pen": "5"}


def test_a_value_with_an_expiry_deletes_itself(cluster):
    stock = Stock(cluster, "expiring")

    stock.run("put", "stays", "1", "--expires-after-ms", 3_600_000)
    stock.run("put", "goes", "1", "--expires-after-ms", 1)

    cluster.until(lambda: stock.values() == {"stays": "1"}, "the value expires")


@pytest.mark.parametrize(
    "words",
    [
        pytest.param([], id="no key"),
        pytest.param(["pen"], id="no action"),
        pytest.param(["pen", "1", "--add", "1"], id="two actions"),
        pytest.param(["pen", "1", "--if-absent", "--if-value", "1"], id="two conditions"),
        pytest.param(["pen", "1", "--if-absent", "--if-present"], id="opposite conditions"),
        pytest.param(["pen", "--add", "1", "--expires-after-ms", "1"], id="an expiry without a value"),
        pytest.param(["pen", "1", "--id", "x" * 101], id="a long id"),
        pytest.param(["--import", "-"], id="an import without an id"),
        pytest.param(["pen", "--add", "1.5"], id="a fraction"),
        pytest.param(["pen", "-2"], id="a subtraction without --add"),
        pytest.param(["pen", "+2"], id="an addition without --add"),
        pytest.param(["", "1"], id="an empty key"),
        pytest.param(["pen", "--file", "-"], id="a key beside a file"),
        pytest.param(["--file", "-"], id="an unknown field"),
    ],
)
def test_invalid_arguments_exit_with_2(empty, words):
    empty.run("put", *words, stdin='{"writes": [{"key": "pen", "qty": 1}]}', code=2)

    assert empty.values() == {}


def test_the_usage_has_the_arguments_in_their_order(empty):
    assert "<TOPIC> <KEY> <VALUE|" in empty.run("put", "--help").stdout


def test_other_failures_exit_with_1_and_say_that_nothing_was_written(cluster, empty, tmp_path):
    cluster.create_topic("without-puts", [[1]])
    large = json.dumps({"writes": [{"key": "note", "value": "x" * 70_000}]})

    failures = {
        "does not exist": cluster.yeoul("put", "unknown", "pen", "1", code=1),
        "topics create NAME --puts": cluster.yeoul("put", "without-puts", "pen", "1", code=1),
        "cannot read": empty.run("put", "--file", tmp_path / "missing.json", code=1),
        "64 KiB": empty.run("put", "--file", "-", stdin=large, code=1),
    }

    for reason, done in failures.items():
        assert "Nothing was written" in done.stderr
        assert reason in done.stderr
    assert "`yeoul topics list --bootstrap-server " in failures["does not exist"].stderr


@pytest.mark.nightly
def test_apache_kafka_refuses_a_put_but_its_values_can_be_listed(tmp_path):
    with Broker(tmp_path, "apache-kafka") as kafka:
        flags = ["--bootstrap-server", kafka.bootstrap]
        yeoul("topics", *flags, "--create", "--topic", "stock", "--config", "cleanup.policy=compact")
        lines = "pen\t12\nink\t3\npen\t11\n"
        yeoul("produce", *flags, "--topic", "stock", "--reader-property", "parse.key=true", stdin=lines)

        said = yeoul("put", *flags, "stock", "pen", "--add", 1, code=1).stderr
        assert "Nothing was written" in said
        assert "Apache Kafka" in said

        assert yeoul("get", *flags, "stock").stdout.split() == ["KEY", "VALUE", "ink", "3", "pen", "11"]
