"""The lake in a cluster of three brokers, whose leaders change while it reads."""

import tempfile

from tests.data.lake.lakes import Lake, producer_for, send
from tests.harness.checks import check, same
from tests.harness.clusters import Cluster

RECORDS = 500
SETTINGS = {"broker.session.timeout.ms": "4000", "broker.heartbeat.interval.ms": "500"}


def leaders_change(cluster):
    """Each round ends a broker in another way while records arrive. A table that is called complete must have them all."""
    cluster.create_topic("t-failover", partitions=6, configs={"yeoul.table.enable": "true"} if cluster[1].kind == "yeoul" else {})
    producer, sent = producer_for(cluster), 0
    with Lake(cluster[1], "--commit-interval-ms", "100", bootstrap=cluster.bootstrap) as lake:
        def send_and_query():
            nonlocal sent
            for key in "abcdefghij":
                send(producer, "t-failover", *({"n": n} for n in range(sent, sent + RECORDS)), key=key)
                sent += RECORDS
            lake.complete("t-failover")
            same(lake.duckdb().execute('select count(*), count(distinct n) from lake.topics."t-failover"').fetchone(), (sent, sent))

        send_and_query()
        for node, end in zip(cluster.nodes, ["kill", "stop", "pause"], strict=True):
            getattr(node, end)()
            send_and_query()
            node.resume() if end == "pause" else cluster.start(node.id)
            send_and_query()
            cluster.wait_until_in_sync()
        check("truncated" not in lake.log.read_text(), lake.last_words())
    return f"{sent:,} records"


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home, Cluster(home, properties=SETTINGS) as cluster:
        suite.step("a table has each record once after a kill, a stop and a pause of its leaders", leaders_change, cluster)
