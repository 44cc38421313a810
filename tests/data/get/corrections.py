"""`yeoul produce --key` beside other producers. Of six partitions, librdkafka chooses 4 for `sku-1`, and Java chooses 1."""

import json
import time
import urllib.request
from pathlib import Path

import pytest

from tests.data.get.areas import in_areas
from tests.data.get.stock import KEYS, LOOKUPS, SECONDS_MAX, Stock, text_of
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.security.acls import Client, acl


def correct(stock, key, *flags):
    """The partition of the new record, and whether the command has warned."""
    value = f"correction {len(stock.records())}"
    said = stock.run("produce", stock.name, "--key", key, *flags, lines=value).stderr
    return partition_of(stock, value), "Warning" in said


def partition_of(stock, value):
    (partition,) = [it["partition"] for it in stock.records() if it["value"] == value]
    return partition


@in_areas("basics")
@pytest.mark.parametrize(("name", "settings"), [("corrected", LOOKUPS), ("plain", {})], ids=["lookups", "plain"])
def test_a_correction_follows_its_key_and_a_new_key_follows_the_other_keys_also_without_the_setting(
    cluster, name, settings
):
    stock = Stock(cluster, name, settings)
    stock.write(dict.fromkeys(KEYS[2:], "11"))

    assert correct(stock, "sku-1") == (4, False)

    stock.write({"sku-0": "11"}, partition=5)
    assert correct(stock, "sku-0") == (5, False)


@in_areas("basics")
def test_keys_in_the_input_lines_follow_the_hash_of_the_topic(cluster):
    stock = Stock(cluster, "lines", {})
    stock.write(dict.fromkeys(KEYS, "11"))

    stock.run("produce", stock.name, "--reader-property", "parse.key=true", lines="sku-1\tfrom a line")

    assert partition_of(stock, "from a line") == 4


@in_areas("corrections")
def test_an_unknown_partitioner_and_a_split_key_get_a_warning(cluster):
    """An unknown partitioner and a split key get a warning; a flag and Kafka's script keep their partitions."""
    assert correct(Stock(cluster, "empty"), "sku-1") == (1, False)

    stock = Stock(cluster, "sarama", {})
    stock.connect(partitioner="fnv1a")
    stock.write(dict.fromkeys(KEYS[2:], "11"))
    assert correct(stock, "sku-1")[1], "no warning"
    assert [correct(stock, "sku-1", "--partitioner", "2"), correct(stock, "sku-1")] == [(2, False), (2, True)]

    script = Path(cluster.home, "kafka-console-producer.sh")
    script.symlink_to(yeoul_binary())
    said = stock.run("--topic", stock.name, "--key", "sku-1", lines="script", program=script).stderr
    assert partition_of(stock, "script") == 1
    assert said == ""


@in_areas("corrections")
def test_a_key_that_is_older_than_the_sample_follows_the_other_keys(cluster):
    stock = Stock(cluster, "long", {})
    stock.write({f"sku-{number}": "11" for number in range(30_000)})

    assert correct(stock, "sku-1") == (4, False)


@in_areas("corrections")
def test_a_correction_follows_no_aborted_record_and_an_open_transaction_hides_no_key_from_it(cluster):
    stock = Stock(cluster, "aborted", {})
    till = cluster.transactional_producer("aborting")
    stock.write({"pen": "1"}, partition=2)
    till.begin_transaction()
    stock.write({"pen": "aborted"}, till, partition=3)
    till.abort_transaction(SECONDS_MAX)
    # The next transaction can write only after the markers of this one.
    till.begin_transaction()
    stock.write({"cap": "open"}, till, partition=5)
    stock.write({"sku-1": "1"}, partition=5)
    for key in ("pen", "sku-1"):
        stock.run("produce", stock.name, "--key", key, lines=f"new {key}")
    till.commit_transaction(SECONDS_MAX)
    cluster.until(lambda: any(it["value"] == "new sku-1" for it in stock.records()), "the correction is readable")

    assert [partition_of(stock, "new pen"), partition_of(stock, "new sku-1")] == [2, 5]


@in_areas("corrections")
def test_a_correction_warns_if_an_open_transaction_has_given_its_key_another_partition_or_other_bytes(cluster):
    stock = Stock(cluster, "undecided", {})
    till = cluster.transactional_producer("undecided")
    stock.write({"pen": "1", '{"id":7}': "1"}, partition=2)
    till.begin_transaction()
    stock.write({"pen": "open"}, till, partition=3)
    stock.write({'{"id": 7}': "open"}, till, partition=2)

    for key in ("pen", '{"id":7}'):
        said = stock.run("produce", stock.name, "--key", key, lines="new").stderr
        assert "Warning" in said, f"{key}: {said}"

    till.abort_transaction(SECONDS_MAX)


@in_areas("corrections")
@pytest.mark.parametrize("has_lookups", [False, True], ids=["plain", "lookups"])
def test_after_a_growth_that_keeps_the_order_a_correction_goes_to_the_keys_new_partition(cluster, has_lookups):
    stock = Stock(cluster, f"ordered-{has_lookups}", {}, partitions=2)
    stock.write(dict.fromkeys(KEYS, "11"))
    stock.grow(6, "--keep-key-order")
    if has_lookups:
        stock.run(
            "configs",
            "--alter",
            "--topic",
            stock.name,
            "--add-config",
            "cleanup.policy=compact,yeoul.get.enable=true",
        )

    assert correct(stock, "sku-1")[0] == 4


@in_areas("corrections")
def test_a_plain_value_replaces_a_value_with_an_unknown_schema_only_with_a_flag(cluster):
    stock = Stock(cluster, "forgotten", partitions=1)
    stock.write({"pen": b"\0\0\0\0\1\2"})

    said = stock.run("produce", stock.name, "--key", "pen", lines="1", code=1).stderr
    assert "--value-schema none" in said
    assert "--schema-registry" in said

    stock.run("produce", stock.name, "--key", "pen", "--value-schema", "none", lines="1")
    stock.expect({"pen": "1"})


@in_areas("corrections")
def test_a_correction_brings_no_older_value_back_if_the_producers_clocks_are_ahead(cluster):
    """A correction and a tombstone of the console bring no older value back if the producers' clocks are ahead."""
    stock = Stock(cluster, "ahead")
    ahead_ms = int(time.time() * 1000) + 600_000
    stock.write({"pen": "old", "cap": "old", "ink": "old"}, partition=3, timestamp=ahead_ms)
    stock.write({"pen": "new", "cap": "new"}, partition=1, timestamp=ahead_ms + 1)
    stock.run("produce", stock.name, "--key", "pen", lines="corrected")
    stock.run("produce", stock.name, "--key", "ink", "--key-schema", "none", "--partitioner", "0", lines="corrected")
    url = f"http://127.0.0.1:{cluster[1].http_port}/api/v1/topics/{stock.name}/messages"
    tombstone = urllib.request.Request(url, json.dumps({"key": "cap"}).encode(), {"Content-Type": "application/json"})
    urllib.request.urlopen(tombstone, timeout=SECONDS_MAX).close()
    stock.expect({"pen": "corrected", "cap": None, "ink": "corrected"})


@in_areas("kafka")
def test_apache_kafka_has_no_lookups_but_a_correction_still_finds_its_key(cluster):
    """Apache Kafka has no lookups, and the command in the error works; a correction still finds its key."""
    stock = Stock(cluster, "foreign")
    with Broker(Path(cluster.home, "kafka"), "apache-kafka", {"num.partitions": 6}) as kafka:
        stock.flags = ["--bootstrap-server", kafka.bootstrap]
        stock.connect(**{"bootstrap.servers": kafka.bootstrap})
        stock.write(dict.fromkeys(KEYS, "11"))

        assert correct(stock, "sku-1") == (4, False)

        reason, command = stock.get("sku-1", code=1).stderr.splitlines()
        stock.flags = []
        assert "Apache Kafka" in reason
        assert "sku-1" in stock.run(*command.split()[1:]).stdout, reason


@in_areas("permissions")
def test_a_lookup_needs_read_and_a_user_with_only_write_gets_a_warning_with_a_correction(cluster):
    stock, node = Stock(cluster, "stock"), cluster[1]
    stock.write({"sku-1": "11"})

    with Client(node.port) as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "stock"), acl("bob", "WRITE", "TOPIC", "stock"))
        assert stock.ask("sku-1")[0] == 401

        stock.log_in("bob")
        said = stock.expect_failure(
            "sku-1", 403, "--add --allow-principal User:bob --operation Read --topic stock", user="bob"
        )
        assert f":{node.login_port} --command-config ADMIN.properties --add" in said, said

        said = stock.run("produce", "stock", "--key", "sku-1", lines="0").stderr
        assert "may not read" in said
        assert "--partitioner crc32" in said
        assert "--key-format" in said

        stock.log_in("alice")
        assert stock.get("sku-1").stdout == "0\n"
        assert text_of(stock.answer("sku-1", user="alice")) == "0"

        admin.set_acls()
        for name in ("stock", "missing"):
            stock.name = name
            stock.expect_failure("sku-1", 403, name, user="alice")
