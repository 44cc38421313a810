"""During a fault, a lookup has the newest acknowledged value, or fails."""

from concurrent.futures import ThreadPoolExecutor

from tests.data.get.areas import in_areas
from tests.data.get.stock import KEYS, LOOKUPS, Stock, receive, send_lookup, text_of
from tests.harness.tier.restores import restore, wait_for_backup


@in_areas("losses")
def test_values_and_tombstones_return_from_the_backup_but_not_to_a_new_topic_of_the_same_name(cluster):
    """Values and tombstones return from the backup, and a new topic of the same name has none of them."""
    stock = Stock(cluster, "restored", LOOKUPS | {"yeoul.backup.enable": "true"}, partitions=1)
    values = dict.fromkeys(KEYS, "new") | {"sku-1": None}
    stock.write(dict.fromkeys(KEYS, "old"))
    stock.write(values)
    wait_for_backup(cluster, ends={stock.name: 2 * len(KEYS)})
    cluster.lose_all_disks()
    stock.get("sku-2", code=1)
    restore(cluster, cluster.store)
    stock.expect(values)
    stock.write({"sku-2": "newer"})
    stock.expect({"sku-2": "newer"})
    cluster.yeoul("topics", "--delete", "--topic", stock.name)
    Stock(cluster, stock.name, partitions=1).expect(dict.fromkeys(KEYS))


@in_areas("losses")
def test_the_largest_index_fails_with_the_name_of_the_setting_writes_continue_and_a_higher_limit_helps(cluster):
    large, small = Stock(cluster, "large", partitions=1), Stock(cluster, "small", partitions=1)

    def limit(size):
        cluster.yeoul(
            "configs",
            "--alter",
            "--entity-type",
            "brokers",
            "--entity-default",
            "--add-config",
            f"yeoul.get.bytes.max={size}",
        )

    limit(500_000)
    small.write({"pen": "1"})
    large.write({str(number): "1" for number in range(60_000)})
    cluster.until(lambda: large.ask("7")[0] == 503, "the index is over the limit")
    large.write({"7": "2"})
    large.expect_failure("7", 503, "yeoul.get.bytes.max")
    small.expect({"pen": "1"})
    cluster.until(lambda: "partition 0 of large" in large.run("status").stdout, "the status names the topic")
    limit(64 << 20)

    assert text_of(large.first_answer("7")) == "2"


@in_areas("cluster")
def test_each_broker_has_the_newest_value_after_a_kill_of_the_leader(cluster):
    """Each broker has the newest value after a kill of the leader, and the command finds a running broker."""
    stock = Stock(cluster, "failover", assignment=[[1, 2, 3]])
    for value in "ab":
        stock.write({"pen": value})
        cluster[cluster.partition(stock.name).leader].kill()
        assert [text_of(stock.first_answer("pen", node)) for node in cluster.running_brokers()] == [value] * 2
        stock.write({"pen": value * 2})
        assert stock.get("pen").stdout == value * 2 + "\n"
        cluster.start()
        assert [text_of(stock.first_answer("pen", node)) for node in cluster.brokers] == [value * 2] * 3
        cluster.wait_until_in_sync()


@in_areas("cluster")
def test_if_its_broker_stops_during_a_lookup_the_command_asks_another_one(cluster):
    stock = Stock(cluster, "stopping", LOOKUPS | {"min.insync.replicas": 1}, assignment=[[2, 3]])
    stock.write({"pen": "1"})
    stock.flags = ["--bootstrap-server", f"{cluster[1].bootstrap},{cluster[2].bootstrap}"]
    with ThreadPoolExecutor(1) as pool:
        stopped = pool.submit(cluster[1].stop)
        while not stopped.done():
            assert stock.get("pen").stdout == "1\n"
        stopped.result()


@in_areas("cluster")
def test_an_offline_partition_or_too_few_replicas_in_sync_make_a_value_unknown_and_not_absent(cluster):
    stock = Stock(cluster, "offline", LOOKUPS | {"min.insync.replicas": 1}, assignment=[[1], [3]])
    thin = Stock(cluster, "thin", assignment=[[1, 3]])
    healthy = Stock(cluster, "healthy", assignment=[[1, 2]])
    for topic in (stock, thin, healthy):
        topic.write({"pen": "1"}, partition=0)
    cluster[3].stop()
    cluster.partition(stock.name, 1, leader=-1)
    stock.expect_failure("pen", 503, "leader")
    thin.expect_failure("absent", 503, "min.insync.replicas")
    healthy.expect({"pen": "1"})
    cluster.start()

    assert [text_of(it.first_answer("pen")) for it in (stock, thin)] == ["1"] * 2


@in_areas("cluster")
def test_a_leader_that_wakes_up_after_its_successors_write_never_returns_the_old_value(cluster):
    stock = Stock(cluster, "paused", assignment=[[1, 2, 3]])
    stock.write({"pen": "old"})

    for value in "abc":
        former = cluster[cluster.wait_until_in_sync()[stock.name, 0].leader]
        stock.first_answer("pen", former)
        former.pause()
        cluster.partition(stock.name, isr={1, 2, 3} - {former.id})
        stock.connect(**{"bootstrap.servers": cluster.running_brokers()[0].bootstrap})
        stock.write({"pen": value})
        assert stock.get("pen").stdout == value + "\n"
        waiting = [send_lookup(former, stock.name, key="pen") for _ in range(8)]
        former.resume()
        for status, answer in map(receive, waiting):
            assert status == 503 or (status == 200 and text_of(answer) == value), f"{status} {answer}"
        assert text_of(stock.first_answer("pen", former)) == value
