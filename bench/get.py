"""Lookups of a key, beside PostgreSQL: python -m bench.get [rate] [large] [three] [unused]

`rate` and `large` measure one node with 100,000 and 10 million keys. `three` measures three nodes, and their failover with 10 million keys.
`unused` compares a topic without the setting on two brokers: one has an index for another topic, and one has none or is OLD_YEOUL.
It needs wrk and PostgreSQL, and installs them as root on Debian. SCALE multiplies the sizes, and BENCH_DIR selects the disk.
Exits with 1 if a target is missed.
"""

import contextlib
import os
import random
import re
import shutil
import statistics
import subprocess
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import measure
from bench.bad_machines import SCALE, report, run_tool
from bench.disk import require_space
from bench.erasure import cpu_seconds_of
from bench.parts import by_name, run_parts
from bench.replication import ASSIGNMENT, PARTITIONS, write_to_all
from bench.schemas import in_turns, report_ratio
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.console.web import Browser, add_console, basic
from tests.harness.ports import reserve_port
from tests.harness.postgres import database
from tests.harness.security.acls import Client, acl, add_logins

FEW_KEYS = max(100, int(100_000 * SCALE))
MANY_KEYS = max(1000, int(10_000_000 * SCALE))
VALUE_BYTES = 100
CONNECTIONS = 32
THREADS = min(8, max(1, len(os.sched_getaffinity(0)) // 2))
ROUNDS = int(os.environ.get("ROUNDS", 3 if SCALE >= 1 else 1))
ROUND_SECONDS = max(1, round(float(os.environ.get("ROUND_SECONDS", 5)) * SCALE))
LOGIN = basic("alice")


def output_of(*command, lines=None):
    done = subprocess.run(list(map(str, command)), input=lines, capture_output=True, text=True)
    check(done.returncode == 0, f"{command[0]} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def require(program: str, package: str) -> None:
    if not shutil.which(program):
        check(os.getuid() == 0 and shutil.which("apt-get"), f"install first: {package}")
        output_of("apt-get", "-qq", "update")
        output_of(
            "env",
            "DEBIAN_FRONTEND=noninteractive",
            "apt-get",
            "-qq",
            "-y",
            "install",
            "--no-install-recommends",
            package,
            lines="",
        )


@contextlib.contextmanager
def running(nodes=1, program=None):
    """Alice is no super user, so each lookup checks her ACL."""
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home:
        require_space(Path(home), 6 * SCALE, "get")
        cluster = Cluster(Path(home), [COMBINED] * nodes)
        for node in cluster.nodes:
            add_console(add_logins(node)).program = program
        with cluster:
            with Client(cluster[1].port) as admin:
                admin.set_acls(acl("alice", "READ", "TOPIC", "*"))
            yield cluster


def value_of(number):
    return str(number).ljust(VALUE_BYTES, ".")


def fill(cluster, topic, keys):
    """Writes full batches of 16 KiB without compression."""
    assignment = ASSIGNMENT if len(cluster.nodes) == 3 else [[1]] * PARTITIONS
    cluster.create_topic(topic, assignment, {"cleanup.policy": "compact", "yeoul.get.enable": "true"})
    for first in range(0, keys, 1_000_000):
        lines = "".join(f"item-{number}:{value_of(number)}\n" for number in range(first, min(keys, first + 1_000_000)))
        output_of(
            "kcat",
            "-P",
            "-b",
            cluster.bootstrap,
            "-t",
            topic,
            "-K:",
            "-Xbatch.size=16384",
            "-Xlinger.ms=100",
            "-Xacks=all",
            lines=lines,
        )
    os.sync()
    for number in random.sample(range(keys), 100):
        answered_at(cluster[1], topic, number)


def answered_at(node, topic, number):
    """Returns the time of the first answer, which must be right."""

    def answer():
        with contextlib.suppress(ConnectionError):
            found = Browser(node, LOGIN).request("GET", f"/api/v1/topics/{topic}/value?key=item-{number}")
            return found.status != 503 and found.expect(200).json()

    found = wait_until(answer, SECONDS_MAX, f"{topic} answers", pause=0.005)
    same(found["found"] and found["value"]["text"], value_of(number))
    return time.monotonic()


def wrk(node, topic, keys, connections=CONNECTIONS):
    """Returns the lookups a second, and their median in milliseconds."""
    require("wrk", "wrk")
    said = output_of(
        "wrk",
        "-t",
        min(THREADS, connections),
        "-c",
        connections,
        "-d",
        ROUND_SECONDS,
        "-s",
        Path(__file__).with_suffix(".lua"),
        "-H",
        f"Authorization: {LOGIN['Authorization']}",
        f"http://127.0.0.1:{node.http_port}/api/v1/topics/{topic}/value",
        "--",
        keys,
    )
    per_second, median_ms, failures = map(float, said.splitlines()[-1].split())
    check(per_second and not failures, f"{failures:.0f} answers are wrong or missing: {said}")
    return per_second, median_ms


def pgbench(port):
    """Returns the lookups a second. `gset` fails unless the query returns one row."""
    script = f"\\set id random(0, {FEW_KEYS - 1})\nselect value from stock where id = :id \\gset\n"
    said = output_of(
        "pgbench",
        "-n",
        "-M",
        "prepared",
        "-c",
        CONNECTIONS,
        "-j",
        THREADS,
        "-T",
        ROUND_SECONDS,
        "-f",
        "-",
        "-h",
        "127.0.0.1",
        "-p",
        port,
        "-U",
        "test",
        "postgres",
        lines=script,
    )
    return float(re.search(r"tps = ([\d.]+)", said)[1])


def report_rates(figure, base, other, ratio_min):
    first, second = map(statistics.median, zip(*in_turns(lambda load: load(), base, other, ROUNDS), strict=True))
    return report(
        f"lookups a second: {figure}",
        f"{first:,.0f} and {second:,.0f} ({second / first:.2f}×)",
        f"≥ {ratio_min}×",
        second >= ratio_min * first,
    )


def report_limit(figure, result, limit, unit):
    return report(figure, f"{result:.2f} {unit}", f"≤ {limit} {unit}", result <= limit)


def rate():
    require("pgbench", "postgresql")
    port = reserve_port()
    with running() as cluster, database(port) as sql:
        sql("create table stock (id int primary key, value text)")
        sql(
            f"insert into stock select id, rpad(id::text, {VALUE_BYTES}, '.') from generate_series(0, {FEW_KEYS - 1}) id"
        )
        sql("vacuum analyze stock")
        fill(cluster, "few", FEW_KEYS)
        yield report_rates(
            "PostgreSQL and Yeoul", lambda: pgbench(port), lambda: wrk(cluster[1], "few", FEW_KEYS)[0], 2
        )
        yield report_limit("median with one connection, one node", wrk(cluster[1], "few", FEW_KEYS, 1)[1], 0.3, "ms")


def large():
    def restart(topic, keys):
        """Returns the seconds until the first answer, and the memory. The page cache stays."""
        node.stop()
        began = time.monotonic()
        node.spawn()
        return answered_at(node, topic, keys - 1) - began, measure.settled_resident_bytes(node.pid(), ROUND_SECONDS)

    with running() as cluster:
        node = cluster[1]
        fill(cluster, "few", FEW_KEYS)
        _, base_bytes = restart("few", FEW_KEYS)
        fill(cluster, "many", MANY_KEYS)
        seconds, all_bytes = restart("many", MANY_KEYS)
        yield report_limit(f"ready after a start with {MANY_KEYS:,} keys", seconds, 10, "s")
        yield report_limit("resident memory for each key", (all_bytes - base_bytes) / MANY_KEYS, 40, "bytes")
        yield report_rates(
            f"{FEW_KEYS:,} and {MANY_KEYS:,} keys",
            lambda: wrk(node, "few", FEW_KEYS)[0],
            lambda: wrk(node, "many", MANY_KEYS)[0],
            0.8,
        )


def three():
    def failover(victim):
        """The probes have no key, so they need a second topic with the same replicas."""

        def is_caught_up(node):
            return Browser(node).request("GET", "/health/caught-up").status == 200

        cluster.until(lambda: all(map(is_caught_up, cluster.nodes)), "all indexes are loaded")
        victim.kill()
        with ThreadPoolExecutor() as pool:
            answered = pool.submit(answered_at, cluster.running_brokers()[0], "many", 7)
            write_to_all(cluster, "probes")
            written_at = time.monotonic()
        cluster.start()
        cluster.wait_until_in_sync()
        answered_at(victim, "many", 7)
        return answered.result() - written_at

    with running(3) as cluster:
        cluster.create_topic("probes", ASSIGNMENT)
        fill(cluster, "few", FEW_KEYS)
        yield report("lookups a second, three nodes", f"{wrk(cluster[1], 'few', FEW_KEYS)[0]:,.0f}")
        yield report_limit("median with one connection, three nodes", wrk(cluster[1], "few", FEW_KEYS, 1)[1], 1, "ms")
        fill(cluster, "many", MANY_KEYS)
        yield report_limit(
            f"ready after writes continue, the worst of {ROUNDS} kills",
            max(map(failover, cluster.nodes[:ROUNDS])),
            0.2,
            "s",
        )


def unused():
    def produce(cluster):
        os.sync()
        load = ["--num-records", str(records), "--record-size", str(VALUE_BYTES), "--throughput", "-1"]
        return cpu_seconds_of(cluster, run_tool, "producer-perf-test", cluster, "plain", *load) / (
            records * VALUE_BYTES / 1e9
        )

    records = max(1000, int(500_000 * SCALE))
    with running(program=os.environ.get("OLD_YEOUL")) as without, running() as indexed:
        fill(indexed, "few", FEW_KEYS)
        for cluster in (without, indexed):
            cluster.create_topic("plain", partitions=PARTITIONS)
        pairs = in_turns(produce, without, indexed, 5 * ROUNDS)
    yield report_ratio(
        "produce to a topic without the setting, alone and beside an index: CPU seconds per GB", pairs, 1.05
    )


if __name__ == "__main__":
    run_parts(__doc__, by_name(rate, large, three, unused))
