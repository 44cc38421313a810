"""Puts beside producers, compaction, erasures, restores, and the limit for the indexes."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaError

from tests.harness.clusters import SECONDS_MAX
from tests.harness.commands import yeoul
from tests.harness.console.web import wait_for_console
from tests.harness.erasures import copies
from tests.harness.puts import COMPACTING, PUTS, Stock, delivery, order
from tests.harness.security.acls import errors_in
from tests.harness.tier.restores import BACKUP, restore, wait_for_backup

pytestmark = pytest.mark.yeoul_only

FEATURE = "yeoul.put.version"


def produce(stock, producer=None):
    """Sends a record with librdkafka. Returns its error code, or None."""
    if producer is None:
        producer = stock.cluster.producer(**{"enable.idempotence": False})
    errors = []
    producer.produce(stock.name, "500", "pen", on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(SECONDS_MAX) == 0
    return errors[0].code() if errors[0] else None


def failure_of(cluster, *words):
    """The output of a command that must fail. Kafka's tools print some errors on standard output."""
    done = cluster.yeoul(*words, code=1)
    return done.stdout + done.stderr


@pytest.mark.parametrize(
    ("partitions", "settings", "reason"),
    [
        (2, {}, "one partition"),
        (1, {"cleanup.policy": "compact,delete"}, "cleanup.policy=compact"),
        (1, {"yeoul.get.enable": "false"}, "yeoul.get.enable=true"),
        (1, {"errors.deadletterqueue.group.enable": "true"}, "errors.deadletterqueue.group.enable"),
    ],
)
def test_a_topic_that_could_lose_values_is_not_created(cluster, partitions, settings, reason):
    configs = [f"--config={name}={value}" for name, value in (PUTS | settings).items()]

    assert reason in failure_of(cluster, "topics", "--create", "--topic", "unfit", "--partitions", partitions, *configs)


def test_producers_and_their_transactions_change_nothing(cluster):
    stock = Stock(cluster, "only-puts")
    stock.put(delivery(pen=2))

    assert produce(stock) == KafkaError.INVALID_RECORD

    till = cluster.transactional_producer("refused")
    till.begin_transaction()
    assert produce(stock, till) == KafkaError.INVALID_RECORD
    stock.put(order(1, pen=1))
    till.abort_transaction(SECONDS_MAX)

    assert stock.put(order(2, pen=1))["sums"] == {"pen": "0"}


def test_the_topic_keeps_its_one_partition_and_its_records(cluster):
    stock = Stock(cluster, "kept")
    stock.put(delivery(pen=1))
    deletion = {"topics": [{"name": stock.name, "partitions": [{"offset": 1}]}], "timeout_ms": 30_000}

    assert "one partition" in failure_of(cluster, "topics", "--alter", "--topic", stock.name, "--partitions", 2)
    assert errors_in(cluster[1].ask("DeleteRecords", 2, deletion)) == {"POLICY_VIOLATION"}


def test_the_way_back_ends_the_puts_for_good_and_then_lowers_the_feature(own_cluster):
    stock = Stock(own_cluster, "stock")
    stock.put(delivery(pen=1))
    alter = ["configs", "--alter", "--topic", stock.name, "--add-config"]
    disable = ["features", "--bootstrap-server", own_cluster.bootstrap, "disable", "--feature", FEATURE]

    steps = failure_of(own_cluster, "migrate", "check", "--to", "apache-kafka")
    assert "yeoul.put.enable=false --execute" in steps
    assert f"disable --feature {FEATURE}" in steps
    yeoul(*disable, code=1)

    own_cluster.yeoul(*alter, "yeoul.put.enable=false", "--execute")
    own_cluster.until(lambda: produce(stock) is None, "the topic accepts producers")
    stock.put(delivery(pen=1), 409)
    assert "Only a new topic" in failure_of(own_cluster, *alter, "yeoul.put.enable=true")

    yeoul(*disable)


def test_a_deleted_order_leaves_the_log_with_its_tombstone_and_stays_absent(cluster):
    stock = Stock(cluster, "tombstones", COMPACTING | {"delete.retention.ms": 0})
    stock.put(delivery(pen=2))
    stock.put(order(1, pen=1))
    stock.put([{"key": "order/1", "delete": True}])

    def has_left():
        # Only a new record closes the segment.
        stock.put(delivery(ink=1))
        return "order/1" not in dict(stock.records())

    cluster.until(has_left, "compaction removes the tombstone")

    assert stock.put(order(1, pen=1))["sums"] == {"pen": "0"}


def test_no_refusal_shows_an_erased_order_and_an_erased_stock_counts_as_0(own_cluster):
    stock = Stock(own_cluster, "stock")
    stock.put([{"key": "order/1", "value": "for Hong Gildong"}, *delivery(pen=5)])

    for key in ("order/1", "pen"):
        own_cluster.yeoul("erase", "--topic", stock.name, "--key", key, "--execute", "--wait")

    refusal = stock.decide([{"key": "order/1", "delete": True, "if_value": "other"}])
    assert (refusal["reason"], refusal["value"]) == ("differs", None)
    assert stock.decide(order(1, pen=1))["reason"] == "insufficient"
    assert copies(b"Hong Gildong", own_cluster[1]) == []


def test_a_restore_has_whole_baskets_and_the_topic_still_accepts_only_puts(own_cluster):
    stock = Stock(own_cluster, "stock", BACKUP)
    stock.put(delivery(pen=200, ink=100))
    stock.put(order(0, pen=2, ink=1))
    wait_for_backup(own_cluster, ends={stock.name: 5})
    # The backup can have any number of these.
    for number in range(1, 50):
        stock.put(order(number, pen=2, ink=1))

    own_cluster.lose_all_disks()
    restore(own_cluster, own_cluster.store)

    assert stock.decide(order(0, pen=2, ink=1))["reason"] == "exists"
    values = stock.values()
    sold = len(values) - 2
    orders = {f"order/{number}": json.dumps({"pen": 2, "ink": 1}) for number in range(sold)}
    assert values == orders | {"pen": str(200 - 2 * sold), "ink": str(100 - sold)}

    assert produce(stock) == KafkaError.INVALID_RECORD
    assert stock.put(order(50, ink=1))["sums"] == {"ink": str(99 - sold)}


def test_a_shop_that_deletes_its_old_orders_stays_within_its_budget(own_cluster):
    def orders(hundred, **action):
        return [{"key": f"order/{hundred * 100 + it}", **action} for it in range(100)]

    # It has room for 8,000 keys.
    own_cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "yeoul.get.bytes.max=200000")
    stock = Stock(own_cluster, "stock")
    for hundred in range(150):
        stock.put(orders(hundred, value="paid", if_absent=True))
        if hundred >= 50:
            stock.put(orders(hundred - 50, delete=True))

    assert stock.decide(order(10_000))["reason"] == "exists"
    stock.put(order(7))


def test_without_memory_for_the_index_a_put_gets_503_and_no_key_counts_as_absent(own_cluster):
    def limit(size):
        own_cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", f"yeoul.get.bytes.max={size}")

    stock = Stock(own_cluster, "stock")
    for hundred in range(400):
        stock.put([{"key": f"order/{hundred * 100 + it}", "value": "paid"} for it in range(100)])

    limit(500_000)

    def failure():
        answer = stock.send(order(7))
        assert answer.status in (412, 503), answer.body
        return answer.status == 503 and answer.json()["message"]

    assert "yeoul.get.bytes.max" in own_cluster.until(failure, "the index is over the limit")
    own_cluster.until(lambda: "puts fail" in own_cluster.yeoul("status").stdout, "the status says that puts stop")

    limit(64 << 20)
    assert stock.decide(order(7))["reason"] == "exists"


@pytest.mark.nightly
def test_an_evicted_topic_sells_again_when_the_ids_of_its_snapshot_have_expired(own_cluster):
    def restart():
        own_cluster.stop()
        own_cluster.start()
        wait_for_console(own_cluster[1])

    stock = Stock(own_cluster, "stock")
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda number: stock.decide(delivery(pen=1), id=str(number)), range(3200)))
    last_put = time.time()
    restart()
    own_cluster.yeoul("configs", "--alter", "--broker-defaults", "--add-config", "yeoul.get.bytes.max=50000")
    own_cluster.until(lambda: "puts fail" in own_cluster.yeoul("status").stdout, "the topic loses its index")

    own_cluster.yeoul("topics", "alter", stock.name, "--config", "yeoul.put.id.retention.ms=1000", "--execute")
    own_cluster.until(lambda: time.time() > last_put + 1, "all ids have expired")
    restart()

    assert stock.decide(delivery(pen=1))["sums"] == {"pen": "3201"}
