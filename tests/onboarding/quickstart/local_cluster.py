"""`yeoul local-cluster`, and Yeoul's tools on several brokers while some of them fail."""

import contextlib
import json
import re
import shutil
import signal
import socket
import subprocess

import pytest

from tests.harness import commands
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_local_cluster_port
from tests.harness.processes import has_ended

pytestmark = pytest.mark.yeoul_only

SECONDS_MAX = 90
NODES = [1, 2, 3, 4]
CONSOLE_OFFSET = 3
OVERRIDES = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=300", "auto.leader.rebalance.enable=false"]


def yeoul(*words, stdin="", code=0):
    """Runs a command. Returns its standard output, or its standard error if it must fail."""
    done = commands.yeoul(*words, stdin=stdin, code=code, seconds=SECONDS_MAX)
    return done.stderr if code else done.stdout


def contains(text, part):
    assert part in text, f"expected {part!r} in {text!r}"


class LocalCluster:
    """Three combined nodes and a broker. The path has a blank, and is too long for the address of a socket."""

    def __init__(self, home, nodes=NODES):
        self.nodes = nodes
        self.data, self.output = home / (f"여울 {len(nodes)} cluster" + "s" * 100), home / "cluster.out"
        self.port = reserve_local_cluster_port()
        self.brokers = ",".join(f"127.0.0.1:{self.port + 2 * (node - 1)}" for node in nodes)
        self.process, self.mark = None, 0

    def start(self):
        flags = [
            f"--data={self.data}",
            f"--port={self.port}",
            f"--nodes={len(self.nodes)}",
            *(f"--override={pair}" for pair in OVERRIDES),
        ]
        self.output.unlink(missing_ok=True)
        self.process = spawn_logged([yeoul_binary(), "local-cluster", "start", *flags], self.output)
        self.mark = 0
        self.wait_for_line("is the active controller")
        contains(self.output.read_text(), f"can connect to {self.brokers}")
        contains(self.output.read_text(), f"Console: http://127.0.0.1:{self.port + CONSOLE_OFFSET} or ")

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()

    def wait_for_line(self, pattern):
        """Waits for a line of the `start` command since the last change."""

        def is_printed():
            assert self.process.poll() is None, f"the cluster exited with {self.process.returncode}"
            return re.search(pattern, self.output.read_text()[self.mark :])

        wait_until(is_printed, SECONDS_MAX, f"the cluster prints {pattern!r}")

    def command(self, *words, code=0):
        return yeoul("local-cluster", "--data", self.data, *words, code=code)

    def change(self, action, node):
        self.mark = len(self.output.read_text())
        return self.command(action, node)

    def status(self):
        return json.loads(self.command("status", "--output=json"))

    def wait_until_in_sync(self):
        wait_until(
            lambda: all(node["inSync"] == node["replicas"] for node in self.status()),
            SECONDS_MAX,
            "all replicas are in sync",
            0.1,
        )

    def words(self, line):
        """The arguments of a tool with the addresses of all brokers."""
        name, *flags = line.split()
        return [name, "--bootstrap-server", self.brokers, *flags]

    def tool(self, line, stdin=""):
        return yeoul(*self.words(line), stdin=stdin)

    def json(self, line):
        return json.loads(self.tool(f"{line} --output=json"))

    @contextlib.contextmanager
    def background(self, line):
        with subprocess.Popen(
            [yeoul_binary(), *self.words(line)], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def create(self, topic, assignment):
        self.tool(f"topics --create --topic {topic} --replica-assignment {assignment}")
        self.wait_for_line(f"created .*{topic}-0")

    def described(self, flags, field):
        """A field of each partition that `topics --describe` selects."""
        return [row[field] for topic in self.json(f"topics --describe {flags}") for row in topic["partitions"]]

    def wait_for_described(self, flags, field, expected):
        wait_until(
            lambda: self.described(flags, field) == expected, SECONDS_MAX, f"{field} is {expected} for {flags}", 0.1
        )

    def consume(self, topic, count, flags=""):
        return sorted(self.tool(f"consume --topic {topic} --from-beginning --max-messages {count} {flags}").split())


def starts_and_prints_commands_that_work(cluster):
    cluster.start()
    script = "\n".join(line for line in cluster.output.read_text().splitlines() if line.startswith("  "))
    contains(
        subprocess.check_output(["bash", "-ec", script], text=True, stderr=subprocess.STDOUT, timeout=SECONDS_MAX),
        "\nhello\n",
    )
    contains(cluster.command("start", code=1), "a cluster already runs")
    contains(cluster.command("kill", 7, code=1), "there is no node 7")
    cluster.wait_until_in_sync()


def with_logs(cluster, has_failed):
    """The nodes are children of `local-cluster`, so pytest does not know their logs."""
    yield cluster
    if has_failed():
        for log in sorted(cluster.data.glob("*/server.log")):
            print(f"-- last lines of {log.parent.name}/{log.name}:\n{log.read_text()[-2500:]}")


@pytest.fixture(scope="module")
def four_nodes(tmp_path_factory, request):
    cluster = LocalCluster(tmp_path_factory.mktemp("local-cluster"))
    request.addfinalizer(cluster.stop)
    starts_and_prints_commands_that_work(cluster)
    cluster.create("placed", "1:2:3,2:3:4,3:4:1")
    return cluster


@pytest.fixture
def cluster(four_nodes, has_failed):
    yield from with_logs(four_nodes, has_failed)


@pytest.fixture
def with_witness(tmp_path, request, has_failed):
    cluster = LocalCluster(tmp_path, [1, 2])
    request.addfinalizer(cluster.stop)
    cluster.start()
    cluster.create("pair", "1:2")
    yield from with_logs(cluster, has_failed)


def test_it_rejects_mistakes_before_it_writes_files(tmp_path):
    cluster = LocalCluster(tmp_path)

    with socket.create_server(("127.0.0.1", cluster.port + 23)):
        contains(
            cluster.command("start", "--port", cluster.port, code=1), f"another program uses port {cluster.port + 23}"
        )
    contains(cluster.command("start", "--override=num.partitions=many", code=1), "num.partitions")
    assert list(cluster.data.iterdir()) == []

    contains(cluster.command("kill", 1, code=1), "no cluster runs")
    contains(yeoul("local-cluster", "start", "--data", cluster.data.parent, code=1), "not empty")
    contains(yeoul("cluster", "start", code=1), "yeoul local-cluster")


def test_tools_describe_all_nodes(cluster):
    cluster.wait_for_described("--topic placed", "replicas", [[1, 2, 3], [2, 3, 4], [3, 4, 1]])
    assert [node["id"] for node in cluster.json("cluster list-endpoints")] == NODES

    described = cluster.json("log-dirs --describe --topic-list placed")
    assert sorted(node["broker"] for node in described) == NODES
    assert {directory["logDir"][0] for node in described for directory in node["logDirs"]} == {"/"}
    assert [node["status"] for node in cluster.json("metadata-quorum describe --replication")] == [
        "Leader",
        "Follower",
        "Follower",
        "Observer",
    ]


def test_tools_find_the_active_controller_from_each_controller(cluster):
    (active,) = [node["node"] for node in cluster.status() if node["controller"] == "active"]
    for offset in (21, 23, 25):
        flag = f"--bootstrap-controller=127.0.0.1:{cluster.port + offset}"
        assert json.loads(yeoul("metadata-quorum", flag, "describe", "--status", "--output=json"))["leaderId"] == active
        yeoul("configs", flag, "--alter", "--topic=placed", f"--add-config=retention.bytes={offset << 30}")


def test_add_controller_finds_the_relative_log_directory_of_a_node(cluster):
    file = cluster.data / "node-3" / "server.properties"
    contains(
        yeoul(*cluster.words("metadata-quorum"), f"--command-config={file}", "add-controller", "--dry-run"),
        "adding controller 3",
    )


def tools_continue_after_a_kill_of_the_first_broker(cluster):
    def written():
        return sum(row["offset"] for row in cluster.json("get-offsets --topic placed"))

    with (
        cluster.background(
            "consumer-perf-test --topic placed --num-records 1000 --group perf --timeout 60000 --output=json"
        ) as consumer,
        cluster.background(
            "producer-perf-test --topic placed --num-records 999 --record-size 1000 --throughput 500"
        ) as producer,
    ):
        wait_until(written, SECONDS_MAX, "the producer has started")
        contains(cluster.change("kill", 1), "node 1 was killed")
        # The metadata still names the dead broker.
        with (
            cluster.background("consumer-groups --list --output=json") as groups,
            cluster.background("get-offsets") as offsets,
        ):
            cluster.tool("produce --topic placed --partitioner 0 --request-timeout-ms 30000", "late\n")
            assert [groups.wait(SECONDS_MAX), offsets.wait(SECONDS_MAX)] == [0, 0]
        assert producer.wait(SECONDS_MAX) == 0
        assert json.loads(consumer.communicate(timeout=SECONDS_MAX)[0])[0]["records"] == 1000
    assert written() == 1000
    assert sum(row["logEndOffset"] for row in cluster.json("consumer-groups --describe --group perf")) == 1000

    for line in (
        "node 1 was killed",
        "node 1 is fenced",
        "node 1 left the in-sync replicas",
        "node 2 replaces node 1 as leader of .*placed-0",
    ):
        cluster.wait_for_line(line)
    for selection, expected in (
        ("under-replicated", [0, 2]),
        ("at-min-isr", [0, 2]),
        ("under-min-isr", []),
        ("unavailable", []),
    ):
        cluster.wait_for_described(f"--topic placed --{selection}-partitions", "partition", expected)


def a_node_with_an_empty_disk_catches_up_and_leads_again(cluster):
    shutil.rmtree(cluster.data / "node-1" / "data")
    cluster.change("restart", 1)
    cluster.wait_for_line("node 1 joined the in-sync replicas")
    cluster.wait_until_in_sync()
    cluster.tool("leader-election --election-type preferred --all-topic-partitions")
    cluster.wait_for_described("--topic placed", "leader", [1, 2, 3])
    assert len(cluster.consume("placed", 1000)) == 1000


def tools_skip_a_paused_bootstrap_server(cluster):
    contains(cluster.change("pause", 1), "node 1 is paused")
    with cluster.background("topics --list") as listing:
        # A tool that waits for the paused broker needs its request timeout of 30 s.
        assert listing.wait(20) == 0
    cluster.wait_for_line("node 1 is fenced")
    cluster.change("resume", 1)
    cluster.wait_for_line("node 1 is unfenced")
    cluster.wait_until_in_sync()


def a_broker_joins_and_leaves_only_without_replicas(cluster):
    contains(cluster.command("add"), f"serves 127.0.0.1:{cluster.port + 8}")
    cluster.create("added", "5")
    contains(cluster.command("remove", 5, code=1), "--drain 5")
    contains(cluster.command("remove", 1, code=1), "also a controller")
    yeoul(*cluster.words("rebalance --drain 5 --execute --sample-seconds 0"), "--state-dir", cluster.data.parent)
    cluster.command("remove", 5)
    assert [node["node"] for node in cluster.status()] == NODES
    assert (cluster.data / "node-5").exists() == False
    # Its only replica would appear in the lines that later steps expect.
    cluster.tool("topics --delete --topic added")


def tools_use_the_other_partitions_while_a_partition_has_no_leader(cluster):
    cluster.create("halves", "4,1")
    contains(cluster.change("stop", 4), "node 4 has stopped")
    cluster.wait_for_line("no node leads halves-0")
    cluster.wait_for_described("--topic halves --unavailable-partitions", "elr", [[4]])
    cluster.tool("produce --topic halves --partitioner round-robin --request-timeout-ms 30000", "a\nb\n")
    assert cluster.consume("halves", 2, "--group halves") == ["a", "b"]


def a_stopped_broker_can_be_unregistered(cluster):
    def states():
        return [node["state"] for node in cluster.json("cluster list-endpoints --include-fenced-brokers")]

    assert states() == ["unfenced"] * 3 + ["fenced"]
    cluster.tool("cluster unregister --id 4")
    wait_until(lambda: states() == ["unfenced"] * 3, SECONDS_MAX, "the cluster no longer lists broker 4", 0.1)


def a_failed_restart_prints_the_error_of_the_node(cluster):
    with socket.create_server(("127.0.0.1", cluster.port + 6)):
        contains(cluster.command("restart", 4, code=1), str(cluster.port + 6))


def no_node_survives_a_kill_of_the_command(cluster):
    cluster.change("pause", 2)
    processes = [node["process"] for node in cluster.status() if node["process"]]
    assert len(processes) == 3
    cluster.process.kill()
    cluster.process.wait()
    wait_until(lambda: all(map(has_ended, processes)), SECONDS_MAX, "all nodes have ended")


def starts_again_on_the_same_data(cluster):
    contains(cluster.command("start", "--nodes=5", code=1), f"contains a cluster with --nodes 4 --port {cluster.port}")
    cluster.start()
    assert len(cluster.consume("placed", 1000)) == 1000


def ctrl_c_stops_all_nodes_cleanly_even_if_paused(cluster):
    for node in (2, 3):
        cluster.change("pause", node)
    cluster.wait_for_line("no majority")
    cluster.process.send_signal(signal.SIGINT)
    assert cluster.process.wait(SECONDS_MAX) == 0
    assert list(cluster.data.glob("*/data/yeoul.journal")) == []


def test_nodes_fail_return_join_and_leave(cluster):
    """Each step needs the state of the previous one. The last one ends the cluster, so no later test uses it."""
    tools_continue_after_a_kill_of_the_first_broker(cluster)
    a_node_with_an_empty_disk_catches_up_and_leads_again(cluster)
    tools_skip_a_paused_bootstrap_server(cluster)
    a_broker_joins_and_leaves_only_without_replicas(cluster)
    tools_use_the_other_partitions_while_a_partition_has_no_leader(cluster)
    a_stopped_broker_can_be_unregistered(cluster)
    a_failed_restart_prints_the_error_of_the_node(cluster)
    no_node_survives_a_kill_of_the_command(cluster)
    starts_again_on_the_same_data(cluster)
    ctrl_c_stops_all_nodes_cleanly_even_if_paused(cluster)


def test_it_narrates_the_work_of_the_witness(with_witness):
    cluster = with_witness
    assert [node["role"] for node in cluster.status()] == ["broker", "broker", "witness"]

    cluster.change("kill", 2)
    cluster.wait_for_line("the witness stores .* of pair-0")
    cluster.change("restart", 2)
    cluster.wait_for_line("discarded its records of pair-0")


@pytest.mark.nightly
def test_all_subcommands_work_with_a_witness(with_witness):
    cluster = with_witness
    cluster.wait_until_in_sync()

    for leave, come_back in (("pause", "resume"), ("stop", "restart"), ("kill", "restart")):
        cluster.change(leave, 3)
        cluster.wait_for_line("the witness is away")
        contains(cluster.change(come_back, 3), "node 3 runs")
    contains(cluster.command("add"), f"{cluster.brokers},127.0.0.1:{cluster.port + 6} --execute")
    cluster.command("remove", 4)
    contains(cluster.command("remove", 3, code=1), "also a controller")
    cluster.command("stop")
    assert cluster.process.wait(SECONDS_MAX) == 0
    cluster.start()
