"""The list of the current values: `yeoul get`, the HTTP API, the console's tab, and `current.TOPIC` in SQL."""

import json
import random
import resource
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.clusters import BROKER, CONTROLLER, SECONDS_MAX, Cluster
from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.puts import COMPACTING, Stock, delivery
from tests.harness.registries import avro, record
from tests.harness.scale import NIGHTLY
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.yeoul_only

COMPACT = {"cleanup.policy": "compact"}


def produce(cluster, topic, records, producer=None):
    """Writes (key, value) in order, and waits for the acknowledgements."""
    producer = cluster.producer() if producer is None else producer
    errors = []
    for key, value in records:
        producer.produce(topic, value, key, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS_MAX) == 0
    assert not any(errors), errors


def rows_of(done):
    """The rows of the table that `yeoul get` has printed."""
    return [line.split(maxsplit=1) for line in done.stdout.splitlines()[1:]]


def test_the_command_the_route_and_the_tab_list_the_same_sorted_values_without_any_setting(cluster):
    cluster.create_topic("plain", [[1]] * 3)
    records = [("pen", "12"), ("pad", "7"), ("ink", "3"), ("cap", "1"), ("pen", "11"), ("cap", None)]
    produce(cluster, "plain", records)
    browser = Browser(cluster[1])
    expected = [["ink", "3"], ["pad", "7"], ["pen", "11"]]

    assert rows_of(cluster.yeoul("get", "plain")) == expected
    shown = browser.get("/topics/plain/values").page.one("tbody").all("tr")
    assert [[row.one("td").text, row.one("summary").text] for row in shown] == expected
    listed = browser.api("/topics/plain/values")["values"]
    assert [[it["key"]["text"], it["value"]["text"]] for it in listed] == expected
    assert json.loads(cluster.yeoul("get", "plain", "--output", "json").stdout) == listed

    assert rows_of(cluster.yeoul("get", "plain", "--prefix", "p")) == expected[1:]
    assert browser.api("/topics/plain/values?prefix=p")["values"] == listed[1:]
    assert rows_of(cluster.yeoul("get", "plain", "--prefix", "z")) == []
    assert browser.api("/topics/plain/values?prefix=z") == {"values": [], "pending": False}


def test_an_unknown_topic_is_no_empty_list(cluster):
    assert cluster.yeoul("get", "unknown", code=1).stdout == ""
    Browser(cluster[1]).api("/topics/unknown/values", status=404)


def test_a_prefix_in_another_encoding_is_no_empty_list(cluster):
    stock = Stock(cluster, "encodings")

    assert stock.browser().get(f"{stock.path}?prefix=%C6%E6", 400).json()["field"] == "prefix"


def test_several_keys_give_a_table_and_exit_with_3_if_one_is_absent(cluster):
    stock = Stock(cluster, "several")
    stock.put(delivery(pen=11, ink=3, pad=7))

    assert rows_of(stock.run("get", "pen", "ink")) == [["pen", "11"], ["ink", "3"]]
    assert rows_of(stock.run("get", "pen", "cap", code=3)) == [["pen", "11"]]

    answers = json.loads(stock.run("get", "pen", "cap", "--output", "json", code=3).stdout)
    assert [it["found"] for it in answers] == [True, False]


def test_a_list_has_the_values_behind_an_open_transaction_and_never_an_aborted_value(cluster):
    cluster.create_topic("transactional", [[1]], COMPACT)
    produce(cluster, "transactional", [("pen", "11")])
    till = cluster.transactional_producer("till")
    till.begin_transaction()
    produce(cluster, "transactional", [("pen", "0"), ("ink", "0")], till)
    produce(cluster, "transactional", [("pad", "7")])

    def is_pending():
        return Browser(cluster[1]).api("/topics/transactional/values")["pending"]

    done = cluster.yeoul("get", "transactional")
    assert rows_of(done) == [["pad", "7"], ["pen", "11"]]
    assert "open transaction" in done.stderr
    assert is_pending()

    till.abort_transaction(SECONDS_MAX)
    cluster.until(lambda: not is_pending(), "the transaction has ended")
    done = cluster.yeoul("get", "transactional")
    assert (rows_of(done), done.stderr) == ([["pad", "7"], ["pen", "11"]], "")


def test_a_key_in_avro_and_in_json_is_one_key(cluster):
    schema = record("Item", sku="string")
    number = cluster[1].registry.register("avro-keys-key", schema)
    cluster.create_topic("avro-keys", [[1]], COMPACT)
    pen, ink = (avro(number, schema, {"sku": sku}) for sku in ("pen", "ink"))
    produce(cluster, "avro-keys", [(pen, "12"), (ink, "3"), ('{"sku": "pen"}', "11")])

    by_route = Browser(cluster[1]).api("/topics/avro-keys/values")["values"]
    by_command = json.loads(cluster.yeoul("get", "avro-keys", "--output", "json").stdout)

    for listed in (by_route, by_command):
        assert [(json.loads(it["key"]["text"])["sku"], it["value"]["text"]) for it in listed] == [
            ("ink", "3"),
            ("pen", "11"),
        ]

    by_route = Browser(cluster[1]).api("/topics/avro-keys/value/history?key=%7B%22sku%22:%22pen%22%7D")
    by_command = cluster.yeoul("get", "avro-keys", '{"sku":"pen"}', "--history", "--output", "json")
    for history in (by_route, json.loads(by_command.stdout)):
        assert [it["value"]["text"] for it in history["changes"]] == ["12", "11"]


def test_during_puts_and_compaction_each_list_has_all_keys_and_only_whole_baskets(cluster):
    stock = Stock(cluster, "compacting", COMPACTING)
    items = [f"item-{number:02}" for number in range(100)]
    stock.put(delivery(**dict.fromkeys(items, 1_000_000)))
    # The cleaner waits for a checkpoint. Large puts bring one sooner than its timer.
    note = {"key": "note", "value": "x" * 50_000}
    stock.put([note])
    has_enough = threading.Event()
    first_offsets = set()

    def move_units():
        while not has_enough.is_set():
            source, *targets = random.sample(items, 10)
            stock.put([*delivery(**{source: -9}, **dict.fromkeys(targets, 1)), note])

    def has_seen_compactions():
        assert not moving.done(), moving.result()
        for values in (stock.values(), dict(rows_of(stock.run("get")))):
            assert list(values) == [*items, "note"]
            assert sum(int(values[item]) for item in items) == 100_000_000

        first = cluster.yeoul("consume", stock.name, "--from-beginning", "--max-messages", 1, "--output", "json")
        first_offsets.add(json.loads(first.stdout)["offset"])
        return len(first_offsets) > (30 if NIGHTLY else 3)

    with ThreadPoolExecutor(1) as pool:
        moving = pool.submit(move_units)
        try:
            cluster.until(has_seen_compactions, "compaction removes the oldest records several times", 180)
        finally:
            has_enough.set()
        moving.result()


def test_beyond_8_mib_the_route_names_the_command_and_the_command_lists_all_values(cluster):
    cluster.create_topic("large", [[1]], COMPACT)
    produce(cluster, "large", [(f"key-{number:02}", "x" * 500_000) for number in range(20)])
    browser = Browser(cluster[1])

    failure = browser.api("/topics/large/values", status=503)
    assert "yeoul get" in failure["command"]
    assert "values" not in failure

    assert len(browser.api("/topics/large/values?prefix=key-0")["values"]) == 10
    assert len(json.loads(cluster.yeoul("get", "large", "--output", "json").stdout)) == 20


def test_values_beyond_the_memory_need_a_temporary_file(cluster):
    cluster.create_topic("beyond", [[1]], COMPACT)
    producer = cluster.producer(**{"compression.type": "lz4"})
    produce(cluster, "beyond", [(str(number), "x" * 500_000) for number in range(140)], producer)

    def limit_memory():
        resource.setrlimit(resource.RLIMIT_DATA, (256 << 20, 256 << 20))

    shell = Shell(cluster[1])

    def list_values(temporary):
        command, environment = shell.command("get", "beyond"), shell.environment | {"TMPDIR": str(temporary)}
        return subprocess.run(command, capture_output=True, text=True, env=environment, preexec_fn=limit_memory)

    expected = [[key, "x" * 500_000] for key in sorted(map(str, range(140)))]
    assert rows_of(list_values(shell.temporary)) == expected
    assert not list(shell.temporary.iterdir())

    refused = list_values(shell.temporary / "missing")
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "of memory. Select fewer with --prefix" in refused.stderr
    assert "Set TMPDIR" in refused.stderr


@pytest.mark.nightly
def test_without_the_controllers_an_answer_needs_partial(tmp_path):
    cluster = Cluster(tmp_path, [CONTROLLER, BROKER])
    add_console(cluster[2])
    with cluster:
        wait_for_console(cluster[2])
        cluster.create_topic("stock", [[2]], COMPACT)
        shell = Shell(cluster[2])
        produce(cluster, "stock", [("pen", "11")], shell.producer())
        cluster[1].pause()

        shell.fails("from stock", says="--partial")
        assert shell.values("select _value from stock", "--partial", notice="former leader") == [["11"]]
        assert b"--partial" in shell.yeoul("get", "stock").stderr
        assert shell.yeoul("get", "stock", "--partial").stdout.split()[2:] == [b"pen", b"11"]
        assert "former leader" in Browser(cluster[2]).api("/topics/stock/values", status=503)["message"]
        cluster[1].resume()


@pytest.mark.nightly
def test_the_search_for_a_key_fails_with_the_producer_of_a_transaction_that_stays_open(cluster):
    cluster.create_topic("awaited", [[1]], COMPACT)
    till = cluster.transactional_producer("awaited")
    till.begin_transaction()
    produce(cluster, "awaited", [("pen", "0")], till)

    assert "transaction of producer" in cluster.yeoul("erase", "awaited", "--key", "pen", code=1).stderr
    assert "Selected 1 record" in cluster.yeoul("erase", "awaited", "--key", "pen", "--partial").stdout
    till.abort_transaction(SECONDS_MAX)


def test_sql_sums_only_the_current_values_of_a_compacted_topic(cluster):
    shell = Shell(cluster[1])
    cluster.create_topic("units", [[1]] * 3, COMPACT | {"min.compaction.lag.ms": 3_600_000})
    units = [("pen", 5), ("ink", 2), ("pad", 30), ("pen", 4)]
    produce(cluster, "units", [*((key, json.dumps({"n": count})) for key, count in units), ("ink", None)])

    assert shell.values("select sum(n)::int from current.units") == [[34]]
    assert shell.values("--newest", "1", "select sum(n)::int from current.units") == [[34]]
    assert shell.values("select sum(n)::int from units") == [[34]]
    assert shell.values("select sum(n)::int from history.units") == [[41]]

    cluster.create_topic("current.units", [[1]])
    produce(cluster, "current.units", [("own", '{"n": 7}')])
    assert shell.values("select sum(n)::int from current.units") == [[7]]


def test_sql_has_the_sums_of_puts_in_the_column_value(cluster):
    stock = Stock(cluster, "sums")
    stock.put(delivery(pen=12, ink=3))
    stock.put(delivery(pen=-2))

    assert Shell(cluster[1]).values("select sum(_value::int)::int from current.sums") == [[13]]
