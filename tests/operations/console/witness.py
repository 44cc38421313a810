"""The console, the metrics and `yeoul status` in each state of a witness."""

import shutil
from pathlib import Path

import pytest

from tests.harness.clusters import WITH_WITNESS
from tests.harness.console.web import Browser
from tests.harness.status import report_with, status
from tests.operations.console.dashboards import alerts, scrape, unknown_names
from tests.operations.console.outages import metric, with_consoles, writes

REPLICAS = "kafka_server_replicamanager_"


def shows(node, state, clients_work, *problems):
    """Waits for a state of the witness and for the kinds of problems."""

    def matches():
        report = report_with(node, *problems)
        found = report["witness"]["state"], report["clientsWork"], report["canStopNode"]
        return found == (state, clients_work, not problems)

    node.cluster.until(matches, f"the witness is {state}")
    node.cluster.until(lambda: metric(node, f'yeoul_witness_state{{state="{state}"}}'), f"the metrics show {state}")


def replica_counts(node):
    return [metric(node, REPLICAS + name) for name in ("underreplicated", "atminisr", "underminisr")]


def check_idle(cluster):
    first, _, witness = cluster.nodes
    cluster.until(lambda: writes(first) and report_with(first)["witness"]["lastsMs"], "the write rate is known")
    rules = [rule for rule in alerts().values() if "yeoul_witness_" in rule[0]]
    assert [name for rule in rules for name in unknown_names(*rule, scrape(first))] == []
    shows(first, "idle", True)
    assert replica_counts(first) == [0, 0, 0]
    assert metric(witness, "yeoul_witness_partitions") == 0

    done = status(first, "--wait")
    assert done.returncode == 0, done
    assert "Warning" not in done.stderr
    for path, text in (
        ("/brokers", "2 brokers, all running"),
        ("/", "Witness 3 is idle"),
        ("/changes", "Witness 3 started"),
    ):
        assert text in Browser(first).get(path).body.decode(), f"{path} lacks {text}"
    assert b"This node is the witness" in Browser(witness).get("/", status=503).body, "the witness has a console"
    assert Browser(witness).get("/health/ready").status == 200


@pytest.mark.nightly
def test_each_state_of_a_witness_is_shown(tmp_path):
    with with_consoles(tmp_path, WITH_WITNESS) as cluster:
        first, second, witness = cluster.nodes
        cluster.create_topic("orders", [[1, 2]])
        check_idle(cluster)
        witness.kill()
        shows(first, "away", True, "witness_away")
        assert status(first, "--wait", "--timeout-seconds", "1").returncode == 1

        cluster.start(3)
        cluster.until(lambda: writes(first), "the partition has a history")
        second.stop()
        cluster.until(lambda: writes(first), "writes continue")
        shows(first, "storing", True, "broker_down")
        assert replica_counts(first) == [1, 1, 0]

        # Without the history, broker 2 cannot take the partition from the witness.
        first.kill()
        shutil.rmtree(Path(second.data) / "orders-0")
        cluster.start(2)
        shows(second, "storing", False, "no_leader", "broker_down")
        assert metric(second, "yeoul_witness_led") == 1
        assert metric(second, "kafka_controller_kafkacontroller_offline") == 1

        cluster.start(1)
        shows(first, "idle", True)
        cluster.wait_until_in_sync()
        leader = cluster[cluster.partition("orders").leader]
        for node in set(cluster.nodes) - {leader}:
            node.kill()
        cluster.until(lambda: "nor witness 3 answers" in leader.log.read_text(), "the log names the remedy")
