"""Puts on several nodes: failovers, a witness, a reassignment, Apache Kafka and MirrorMaker."""

import contextlib
import itertools
import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.clusters import BROKER, COMBINED, WITH_WITNESS, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import add_console, wait_for_console
from tests.harness.program import Program, write_properties
from tests.harness.puts import Stock, delivery, order
from tests.harness.witnesses import recover

pytestmark = pytest.mark.yeoul_only


@contextlib.contextmanager
def with_consoles(home, roles=(COMBINED,) * 3):
    cluster = Cluster(home, roles)
    for node in cluster.brokers:
        add_console(node)
    with cluster:
        for node in cluster.brokers:
            wait_for_console(node)
        yield cluster


def sell_on_each_broker(stock, numbers):
    """Sells a pen through each running broker, with the next order numbers."""
    for node in stock.cluster.running_brokers():
        # After a 503, `exists` means that an earlier attempt was written.
        assert stock.decide(order(next(numbers), pen=1), node).get("reason") in (None, "exists")


def check_each_order_took_one_pen(stock, delivered, sold):
    records = stock.records()
    assert [key for key, _ in records if key != "pen"] == [f"order/{number}" for number in range(sold)]
    assert [int(value) for key, value in records if key == "pen"] == [delivered - it for it in range(sold + 1)]


def test_each_broker_sells_before_and_after_a_kill_of_the_leader_and_a_lone_broker_gives_503(tmp_path):
    with with_consoles(tmp_path) as cluster:
        stock = Stock(cluster, "stock", replicas=[1, 2, 3])
        stock.put(delivery(pen=5))
        numbers = itertools.count()

        sell_on_each_broker(stock, numbers)
        cluster[1].kill()
        sell_on_each_broker(stock, numbers)

        assert stock.decide(order(5, pen=1))["reason"] == "insufficient"
        assert stock.decide(order(0, pen=1))["reason"] == "exists"
        check_each_order_took_one_pen(stock, 5, 5)

        # The last broker cannot know whether the others have accepted a delivery.
        cluster[3].kill()
        stock.put(order(5, pen=1), 503)


@pytest.mark.nightly
def test_a_put_to_a_silent_leader_may_be_written_and_its_id_settles_it(tmp_path):
    # The long session keeps the paused broker as the leader.
    with Cluster(tmp_path, [COMBINED, BROKER], properties={"broker.session.timeout.ms": 60_000}) as cluster:
        stock = Stock(cluster, "stock", replicas=[2])
        command = ["put", "--bootstrap-server", cluster[1].bootstrap, stock.name, "pen", "--add", 1]
        yeoul(*command)

        cluster[2].pause()
        said = yeoul(*command, "--timeout-seconds", 1, code=1).stderr
        cluster[2].resume()

        assert "may be written" in said
        assert yeoul(*command, *re.search(r"`(--id) (\S+)`", said).groups()).stdout == "pen\t2\n"


@pytest.mark.nightly
def test_a_put_and_an_import_count_once_through_a_failover(tmp_path):
    rows = "key,add\n" + "".join(f"item-{number},1\n" for number in range(3000))
    with with_consoles(tmp_path) as cluster, ThreadPoolExecutor() as pool:
        stock = Stock(cluster, "stock", replicas=[1, 2, 3])
        stock.decide(delivery(pen=1))

        imported = pool.submit(stock.run, "put", "--import", "-", "--id", "first", stdin=rows)
        cluster.until(lambda: stock.browser().api("/topics/stock/value?key=item-0")["found"], "the import has begun")
        cluster[1].kill()

        assert stock.run("put", "pen", "--add", 1).stdout == "pen\t2\n"
        assert imported.result().stdout.startswith("Imported 3000 of 3000 rows.")
        assert Counter(stock.values().values()) == {"1": 3000, "2": 1}


@pytest.mark.nightly
def test_two_brokers_and_a_witness_sell_while_either_broker_is_away(tmp_path):
    with with_consoles(tmp_path, WITH_WITNESS) as cluster:
        stock = Stock(cluster, "stock", replicas=[1, 2])
        stock.put(delivery(pen=100))
        numbers = itertools.count()

        cluster[2].kill()
        sell_on_each_broker(stock, numbers)
        # Broker 2 must get that order from the witness before it decides anything.
        cluster[1].kill()
        cluster.start(2)
        assert stock.decide(order(0, pen=1))["reason"] == "exists"
        sell_on_each_broker(stock, numbers)

        recover(cluster)
        sell_on_each_broker(stock, numbers)
        check_each_order_took_one_pen(stock, 100, next(numbers))


@pytest.mark.nightly
def test_each_order_is_sold_once_while_the_partition_moves(tmp_path):
    with with_consoles(tmp_path) as cluster:
        stock = Stock(cluster, "stock", {"min.insync.replicas": 1})
        stock.put(delivery(pen=100_000))
        numbers = itertools.count()

        def has_moved():
            sell_on_each_broker(stock, numbers)
            return not cluster.reassignments()

        for replicas in ([2], [3, 1], [2]):
            assert cluster.reassign(stock.name, {0: replicas}) == {0: "NONE"}
            cluster.until(has_moved, f"the partition is on {replicas}")
            cluster.partition(stock.name, replicas=replicas)

        sell_on_each_broker(stock, numbers)
        check_each_order_took_one_pen(stock, 100_000, next(numbers))


@pytest.mark.nightly
def test_a_node_of_apache_kafka_prevents_a_topic_with_puts_until_yeoul_replaces_it(tmp_path):
    with Cluster(tmp_path, [COMBINED, BROKER], ["yeoul", "apache-kafka"]) as cluster:
        with pytest.raises(AssertionError, match="Node 2 runs Apache Kafka"):
            Stock(cluster, "stock")

        cluster.replace(2, "yeoul")

        assert Stock(cluster, "stock", replicas=[2, 1]).run("put", "pen", "--add", 1).stdout == "pen\t1\n"


@pytest.mark.nightly
def test_mirror_maker_copies_the_records_to_an_ordinary_topic(cluster, own_cluster, tmp_path):
    stock = Stock(cluster, "mirrored")
    stock.put(delivery(pen=3))
    stock.put(order(1, pen=2))
    topics = ["", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic."]
    topics += ["offset.storage.", "status.storage.", "config.storage."]
    settings = {
        "clusters": "shop,copy",
        "shop.bootstrap.servers": cluster.bootstrap,
        "copy.bootstrap.servers": own_cluster.bootstrap,
        "shop->copy.enabled": "true",
        "shop->copy.topics": stock.name,
        **{f"{name}replication.factor": 1 for name in topics},
    }
    arguments = ["org.apache.kafka.connect.mirror.MirrorMaker", write_properties(tmp_path / "mm.properties", settings)]

    with Program(tmp_path, "mirror", arguments) as maker:

        def has_copied():
            maker.check_running()
            listed = yeoul("get", "--bootstrap-server", own_cluster.bootstrap, "shop.mirrored", code=None).stdout
            return listed == stock.run("get").stdout

        own_cluster.until(has_copied, "the copy has the same values", 180)

    assert "yeoul.put.enable" in own_cluster.yeoul("put", "shop.mirrored", "pen", "--add", 1, code=1).stderr
