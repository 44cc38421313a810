"""The lake in a cluster of three brokers, whose leaders change while it reads."""

import shutil

import pytest

from tests.harness.clusters import BROKER, COMBINED, Cluster
from tests.harness.lakes import Lake, producer_for, send
from tests.harness.sql_shell import Shell

pytestmark = pytest.mark.nightly

RECORDS = 500
TABLE = {"yeoul.table.enable": "true"}
SETTINGS = {"broker.session.timeout.ms": "4000", "broker.heartbeat.interval.ms": "500"}


def extend(lake, node, topic, numbers):
    """Sends the next numbers. The table must then have each number once, from 0 on."""
    send(producer_for(node), topic, *({"n": n} for n in numbers))
    lake.complete(topic)
    assert sorted(lake.pyiceberg(topic).scan().to_arrow()["n"].to_pylist()) == list(range(numbers.stop))


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("failover"), properties=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared_cluster, has_failed):
    """After a failure, nodes can be down or paused, so all of them start again."""
    yield shared_cluster
    if has_failed():
        shared_cluster.kill()
        shared_cluster.start()


@pytest.fixture
def single_node(tmp_path):
    with Cluster(tmp_path, (COMBINED,)) as cluster:
        yield cluster


def test_a_table_has_each_record_once_after_a_kill_a_stop_and_a_pause_of_its_leaders(cluster):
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
            counts = (
                lake.duckdb().execute('select count(*), count(distinct n) from lake.topics."t-failover"').fetchone()
            )
            assert counts == (sent, sent)

        send_and_query()
        for node, end in zip(cluster.nodes, ["kill", "stop", "pause"], strict=True):
            getattr(node, end)()
            send_and_query()
            node.resume() if end == "pause" else cluster.start(node.id)
            send_and_query()
            cluster.wait_until_in_sync()
        assert "truncated" not in lake.log.read_text()

    print(f"{sent:,} records")


@pytest.mark.yeoul_only
def test_the_lake_and_yeoul_sql_believe_no_former_leader_even_if_no_other_node_runs(cluster):
    """Node 1 misses an election and a new topic id. Then only this node answers, first to the running lake and then to a new one."""
    topics = ["t-elected", "t-recreated"]
    for topic in topics:
        cluster.create_topic(topic, [[1, 2, 3]], TABLE)
    with Lake(cluster[1], bootstrap=cluster.bootstrap) as lake:
        for topic in topics:
            extend(lake, cluster[1], topic, range(10))
        cluster[1].pause()
        cluster.partition("t-elected", leader=2)
        deletion = cluster[2].ask("DeleteTopics", 5, {"topic_names": ["t-recreated"], "timeout_ms": 30_000})
        assert deletion["responses"][0]["error_code"] == 0

        cluster.create_topic("t-recreated", [[2, 3]], TABLE)
        lake.accept_recreation("t-recreated")
        for topic in topics:
            extend(lake, cluster[2], topic, range(10, 30))
        cluster[2].kill()
        cluster[3].kill()
        cluster[1].resume()
        for _ in range(2):
            assert [lake.metadata(topic)["properties"]["yeoul.complete"] for topic in topics] == ["false", "false"]
            lake.kill()
            lake.start()
        Shell(cluster[1]).output("from t-elected", "--partial", notice="can lack the newest records")
        cluster.start(2, 3)
        for topic in topics:
            extend(lake, cluster[2], topic, range(30, 31))


@pytest.mark.yeoul_only
def test_a_running_lake_follows_a_node_that_returns_from_a_snapshot_with_older_leader_epochs(single_node):
    cluster = single_node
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
        assert cluster.partition(topic).epoch < lost_epoch, "the leader epoch has not gone back"

        lake.accept_lost_rows(topic)
        extend(lake, node, topic, range(20, 21))
