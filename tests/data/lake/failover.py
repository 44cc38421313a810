"""The lake in a cluster of three brokers, whose leaders change while it reads."""

import shutil
import tempfile

from tests.data.lake.lakes import Lake, producer_for, send
from tests.data.sql.shell import Shell
from tests.harness.checks import check, same
from tests.harness.clusters import BROKER, COMBINED, Cluster

RECORDS = 500
TABLE = {"yeoul.table.enable": "true"}
SETTINGS = {"broker.session.timeout.ms": "4000", "broker.heartbeat.interval.ms": "500"}


def leaders_change(cluster):
    """Each round ends a broker in another way while records arrive. A table that is called complete must have them all."""
    cluster.create_topic("t-failover", partitions=6, configs=TABLE if cluster[1].kind == "yeoul" else {})
    producer, sent = producer_for(cluster), 0
    with Lake(cluster[1], "--commit-interval-ms", "100", bootstrap=cluster.bootstrap) as lake:

        def send_and_query():
            nonlocal sent
            for key in "abcdefghij":
                send(producer, "t-failover", *({"n": n} for n in range(sent, sent + RECORDS)), key=key)
                sent += RECORDS
            lake.complete("t-failover")
            same(
                lake.duckdb().execute('select count(*), count(distinct n) from lake.topics."t-failover"').fetchone(),
                (sent, sent),
            )

        send_and_query()
        for node, end in zip(cluster.nodes, ["kill", "stop", "pause"], strict=True):
            getattr(node, end)()
            send_and_query()
            node.resume() if end == "pause" else cluster.start(node.id)
            send_and_query()
            cluster.wait_until_in_sync()
        check("truncated" not in lake.log.read_text(), lake.last_words())
    return f"{sent:,} records"


def extend(lake, node, topic, numbers):
    """Sends the next numbers. The table must then have each number once, from 0 on."""
    send(producer_for(node), topic, *({"n": n} for n in numbers))
    lake.complete(topic)
    same(sorted(lake.pyiceberg(topic).scan().to_arrow()["n"].to_pylist()), list(range(numbers.stop)))


def former_leader_survives(cluster):
    """Node 1 misses an election and a new topic id. Then only this node answers, first to the running lake and then to a new one."""
    topics = ["t-elected", "t-recreated"]
    for topic in topics:
        cluster.create_topic(topic, [[1, 2, 3]], TABLE)
    with Lake(cluster[1], bootstrap=cluster.bootstrap) as lake:
        for topic in topics:
            extend(lake, cluster[1], topic, range(10))
        cluster[1].pause()
        cluster.partition("t-elected", leader=2)
        same(
            cluster[2].ask("DeleteTopics", 5, {"topic_names": ["t-recreated"], "timeout_ms": 30_000})["responses"][0][
                "error_code"
            ],
            0,
        )
        cluster.create_topic("t-recreated", [[2, 3]], TABLE)
        for topic in topics:
            extend(lake, cluster[2], topic, range(10, 30))
        cluster[2].kill()
        cluster[3].kill()
        cluster[1].resume()
        for _ in range(2):
            same([lake.metadata(topic)["properties"]["yeoul.complete"] for topic in topics], ["false", "false"])
            lake.kill()
            lake.start()
        Shell(cluster[1]).output("from t-elected", notice="can lack the newest records")
        cluster.start(2, 3)
        for topic in topics:
            extend(lake, cluster[2], topic, range(30, 31))


def epochs_go_back(cluster):
    node, topic = cluster[1], "t-restored"
    cluster.create_topic(topic, [[1]], TABLE)
    with Lake(node) as lake:
        extend(lake, node, topic, range(10))
        node.stop()
        shutil.copytree(node.data, node.home / "snapshot")
        cluster.start(1)
        other = cluster.add(BROKER)
        cluster.start(other.id)
        for leader in (other.id, node.id):
            cluster.reassign(topic, {0: [leader]})
            cluster.partition(topic, leader=leader, replicas=[leader])
        other.stop()
        extend(lake, node, topic, range(10, 20))
        lost_epoch = cluster.partition(topic).epoch
        node.stop()
        shutil.rmtree(node.data)
        shutil.move(node.home / "snapshot", node.data)
        cluster.start(1)
        check(cluster.partition(topic).epoch < lost_epoch, "the leader epoch has not gone back")
        lake.complete(topic)
        extend(lake, node, topic, range(20, 21))


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Cluster(home, properties=SETTINGS) as cluster:
        suite.step(
            "a table has each record once after a kill, a stop and a pause of its leaders", leaders_change, cluster
        )
        if cluster[1].kind != "yeoul":
            return
        suite.step(
            "the lake and `yeoul sql` believe no former leader, even if no other node runs",
            former_leader_survives,
            cluster,
        )
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Cluster(home, (COMBINED,)) as cluster:
        suite.step(
            "a running lake follows a node that returns from a snapshot with older leader epochs",
            epochs_go_back,
            cluster,
        )
