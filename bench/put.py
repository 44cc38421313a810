"""Puts beside PostgreSQL and etcd: python -m bench.put [PART ...]

Each basket has an order and three of 10,000 items. All programs flush before they answer.
`rate` measures holds with ids on one node and on PostgreSQL. `popular` has one item in every basket, and `slow` also
adds 2.6 ms to each flush.
`restart` times the first put after a start with 10 million keys and 40 million records.
`lists` times a list of 150,000 keys before and after their history has grown tenfold, and `imports` times their import.
`due` lets 100,000 holds expire at once, beside a buyer. `memory` sells 20 million baskets, whose orders and ids expire.
`three` measures three nodes and three members of etcd, and `follower` compares a follower with the leader.
`caller` compares one put with a lookup and a produce.
`unused` compares a topic without puts on two brokers: one has a topic with puts, and one has none or is OLD_YEOUL.
It needs wrk, PostgreSQL, etcd, Go and a C compiler. As root on Debian, it installs the first two, and etcd with micromamba.
SCALE multiplies the sizes, and BENCH_DIR selects the disk. Exits with 1 if a target is missed.
"""

import contextlib
import json
import os
import random
import re
import shutil
import statistics
import tempfile
import time
from collections import namedtuple
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from confluent_kafka import Producer

from bench import get, measure
from bench.bad_machines import SCALE, report, run_tool
from bench.delays import flush_environment
from bench.disk import require_space
from bench.erasure import cpu_seconds_of
from bench.get import CONNECTIONS, LOGIN, ROUND_SECONDS, ROUNDS, THREADS, output_of, report_limit, require
from bench.parts import by_name, run_parts
from bench.schemas import in_turns, report_ratio
from tests.harness.checks import check, same, wait_until
from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.logs import spawn_logged
from tests.harness.ports import reserve_port, reserve_ports
from tests.harness.postgres import database
from tests.harness.puts import JSON, Stock
from tests.harness.security.acls import Client, acl, add_logins
from tests.runner.build_folder import CACHE

FOLDER = Path(__file__).parent
ITEMS = 10_000
UNITS = 10**9
THIRD = ITEMS // 3
# The first and the last number for each item of a basket. The ranges ascend, so PostgreSQL has no deadlocks.
SPREAD = [(0, THIRD - 1), (THIRD, 2 * THIRD - 1), (2 * THIRD, 3 * THIRD - 1)]
# The popular item is last, so PostgreSQL holds its lock as briefly as possible.
POPULAR = [*SPREAD[:2], (ITEMS - 1, ITEMS - 1)]
FLUSH_MS = 2.6
ETCD = "etcd=3.4.16"

# No hold expires during a measurement of rates.
HOLD_MS = 3_600_000
LISTED_KEYS = max(300, int(150_000 * SCALE))

# The index finds the holds that are due. Like a topic's history, the ledger has no index.
SCHEMA = f"""
create table stock (id int primary key, units bigint not null check (units >= 0)) with (fillfactor = 70);
create table orders (id bigint primary key, state text, items int[], expires timestamptz);
create index on orders (expires) where state = 'held';
create table ledger (at timestamptz, item int, change bigint, units bigint, reason text, who text, put bigint);
insert into stock select id, {UNITS} from generate_series(0, {ITEMS - 1}) id;
create function buy(order_id bigint, a int, b int, c int) returns void language plpgsql as $$
declare left_a bigint; left_b bigint; left_c bigint;
begin
  insert into orders values (order_id, 'held', array[a, b, c], now() + interval '{HOLD_MS} milliseconds');
  update stock set units = units - 1 where id = a returning units into left_a;
  update stock set units = units - 1 where id = b returning units into left_b;
  update stock set units = units - 1 where id = c returning units into left_c;
  insert into ledger values (now(), a, -1, left_a, 'sale', session_user, order_id),
    (now(), b, -1, left_b, 'sale', session_user, order_id), (now(), c, -1, left_c, 'sale', session_user, order_id);
end $$
"""

Sales = namedtuple("Sales", "baskets per_second median_ms")


@contextlib.contextmanager
def new_folder() -> Iterator[Path]:
    """A folder on the measured disk. PostgreSQL's user can enter it."""
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as folder:
        require_space(Path(folder), 4 * SCALE, "put")
        os.chmod(folder, 0o755)
        yield Path(folder).absolute()


@contextlib.contextmanager
def running(nodes=1, wrapper=(), program=None, properties=None):
    """Alice is no super user, so each put checks her login and her ACLs."""
    with new_folder() as home:
        cluster = Cluster(home, [COMBINED] * nodes, properties=properties)
        for node in cluster.nodes:
            add_console(add_logins(node))
            node.program = program
            node.wrapper = list(wrapper)
        with cluster:
            with Client(cluster[1].port) as admin:
                admin.set_acls(*(acl("alice", operation, "TOPIC", "*") for operation in ("READ", "WRITE")))
            for node in cluster.nodes:
                wait_for_console(node)
            yield cluster


def filled(cluster, settings=None):
    """Node 1 leads the topic."""
    stock = Stock(cluster, "stock", settings, [node.id for node in cluster.nodes], "alice")
    for first in range(0, ITEMS, 100):
        stock.put([{"key": f"item-{number}", "add": UNITS} for number in range(first, first + 100)])
    return stock


def wrk(stock, ranges, connections=CONNECTIONS, node_id=1, kind="hold", after_ms=HOLD_MS):
    """put.lua lists the kinds of baskets."""
    require("wrk", "wrk")
    load = ["-t", min(THREADS, connections), "-c", connections, "-d", ROUND_SECONDS, "--timeout", 10]
    request = ["-s", FOLDER / "put.lua", "-H", f"Authorization: {LOGIN['Authorization']}"]
    url = f"http://127.0.0.1:{stock.cluster[node_id].http_port}{stock.path}"
    arguments = [time.time_ns() // 1_000_000, *(end for ends in ranges for end in ends), kind, after_ms]
    said = output_of("wrk", *load, *request, url, "--", *arguments)

    baskets, seconds, median_ms, failures = map(float, said.splitlines()[-1].split())
    check(baskets and not failures, f"{failures:.0f} baskets are not sold: {said}")
    return Sales(baskets, baskets / seconds, median_ms)


def check_conservation(stock):
    """Each order in the topic has taken three units."""
    rows = dict(line.split() for line in stock.run("get", seconds=600).stdout.splitlines()[1:])
    units = sum(int(value) for key, value in rows.items() if key.startswith("item-"))
    same(ITEMS * UNITS - units, 3 * (len(rows) - ITEMS))


@contextlib.contextmanager
def postgres(wrapper=()):
    """Provides the port of a filled database with the default settings, so each commit waits for its flush."""
    require("pgbench", "postgresql")
    port = reserve_port()
    with new_folder() as parent, database(port, [], wrapper, parent) as sql:
        same(sql("select current_setting('fsync'), current_setting('synchronous_commit')"), "on|on\n")
        sql(SCHEMA)
        sql("vacuum analyze stock")
        yield port


def pgbench(port, ranges, connections=CONNECTIONS):
    """Returns the baskets a second. Each is one prepared call."""
    variables = {"id": (1, 2**62), **dict(zip("abc", ranges, strict=True))}
    script = "".join(f"\\set {name} random({first}, {last})\n" for name, (first, last) in variables.items())
    load = ["-n", "-M", "prepared", "-c", connections, "-j", min(THREADS, connections), "-T", ROUND_SECONDS]
    address = ["-h", "127.0.0.1", "-p", port, "-U", "test", "postgres"]
    said = output_of("pgbench", *load, "-f", "-", *address, lines=script + "select buy(:id, :a, :b, :c)\n")
    return float(re.search(r"tps = ([\d.]+)", said)[1])


def etcd_program():
    folder = CACHE / "etcd"
    if not shutil.which("etcd") and not (folder / "bin/etcd").exists():
        check(shutil.which("micromamba"), "install first: etcd, or micromamba")
        output_of("micromamba", "create", "-qy", "-p", folder, "--override-channels", "-c", "conda-forge", ETCD)
    return shutil.which("etcd") or folder / "bin/etcd"


def etcd_leader(addresses):
    """The address of the leading member, or None."""
    for address in addresses:
        with contextlib.suppress(OSError), contextlib.closing(HTTPConnection(address, timeout=SECONDS_MAX)) as member:
            member.request("POST", "/v3/maintenance/status", "{}")
            status = json.load(member.getresponse())
            if "leader" in status and status["leader"] == status["header"]["member_id"]:
                return address
    return None


@contextlib.contextmanager
def etcd():
    """Starts three filled members. Provides a function that measures the baskets a second at their leader."""
    program = etcd_program()
    addresses = [f"127.0.0.1:{port}" for port in reserve_ports(3)]
    peers = {f"member-{port}": f"http://127.0.0.1:{port}" for port in reserve_ports(3)}
    with new_folder() as home, contextlib.ExitStack() as members:
        output_of("go", "build", "-C", FOLDER / "etcd", "-o", home / "buyers")
        for address, (name, peer) in zip(addresses, peers.items(), strict=True):
            flags = {
                "name": name,
                "data-dir": home / name,
                "listen-client-urls": f"http://{address}",
                "advertise-client-urls": f"http://{address}",
                "listen-peer-urls": peer,
                "initial-advertise-peer-urls": peer,
                "initial-cluster": ",".join(map("=".join, peers.items())),
            }
            command = [program, *(f"--{flag}={value}" for flag, value in flags.items())]
            member = members.enter_context(spawn_logged(command, home / f"{name}.log"))
            members.callback(member.kill)

        def run_buyers(*flags):
            leader = wait_until(lambda: etcd_leader(addresses), SECONDS_MAX, "etcd has a leader", pause=0.2)
            return output_of(home / "buyers", "-endpoints", leader, "-items", ITEMS, *flags)

        run_buyers("-fill", UNITS)
        yield lambda: float(run_buyers("-buyers", CONNECTIONS, "-duration", f"{ROUND_SECONDS}s"))


def medians(*loads):
    """The median result of each load. They take turns after a warm-up, and every second round has the opposite order."""
    results = {load: [] for load in loads}
    for number in range(ROUNDS + 1):
        for load in loads[:: -1 if number % 2 else 1]:
            results[load].append(load())
    return [statistics.median(found[1:]) for found in results.values()]


def report_rates(figure, base, own, ratio_min):
    result = f"{base:,.0f} and {own:,.0f} ({own / base:.2f}×)"
    return report(f"baskets a second: {figure}", result, f"≥ {ratio_min}×", own >= ratio_min * base)


def rate():
    with running() as cluster, postgres() as port:
        stock = filled(cluster)
        base, own = medians(lambda: pgbench(port, SPREAD), lambda: wrk(stock, SPREAD).per_second)
        check_conservation(stock)
    yield report_rates("PostgreSQL and one node, with an id and a hold", base, own, 2)


def popular():
    with running() as cluster, postgres() as port:
        stock = filled(cluster)
        base, own, own_spread = medians(
            lambda: pgbench(port, POPULAR),
            lambda: wrk(stock, POPULAR).per_second,
            lambda: wrk(stock, SPREAD).per_second,
        )
        check_conservation(stock)
    yield report_rates("PostgreSQL and one node, one item in every basket", base, own, 1)
    yield report_rates("one node, without and with that item", own_spread, own, 0.8)


def slow():
    with new_folder() as folder:
        wrapper = ["env", *map("=".join, flush_environment(folder, FLUSH_MS).items())]

        with running(wrapper=wrapper) as cluster, postgres(wrapper) as port:
            stock = filled(cluster)
            alone_ms = [1000 / pgbench(port, POPULAR, 1), wrk(stock, POPULAR, 1).median_ms]
            check(min(alone_ms) >= FLUSH_MS, f"a flush escapes the delay: PostgreSQL and Yeoul take {alone_ms} ms")

            base, own = medians(lambda: pgbench(port, POPULAR), lambda: wrk(stock, POPULAR).per_second)
            check_conservation(stock)
    yield report_rates(
        f"PostgreSQL and one node, one item in every basket, {FLUSH_MS} ms for each flush", base, own, 20
    )


def timed(work, *arguments, **options):
    """Returns the seconds of a call."""
    began = time.monotonic()
    work(*arguments, **options)
    return time.monotonic() - began


def import_items(stock, numbers, name):
    """Adds to these items. Returns the seconds of the whole command."""
    with tempfile.NamedTemporaryFile("w", suffix=".csv") as sheet:
        sheet.write("key,add\n" + "".join(f"item-{number},{UNITS}\n" for number in numbers))
        sheet.flush()
        return timed(stock.run, "put", "--import", sheet.name, "--id", name, seconds=3600)


def imports():
    with running() as cluster:
        topics = [Stock(cluster, f"stock-{number}") for number in range(ROUNDS)]
        seconds = statistics.median(import_items(stock, range(LISTED_KEYS), "first") for stock in topics)
        same(len(topics[0].run("get").stdout.splitlines()) - 1, LISTED_KEYS)
    yield report_limit(f"an import of {LISTED_KEYS:,} rows", seconds, 3, "s")


def lists():
    """After imports, the current values are neighbors in the log. After baskets, they are spread over many batches."""
    third = LISTED_KEYS // 3
    ranges = [(first, first + third - 1) for first in (0, third, 2 * third)]
    with running() as cluster:
        new, imported, sold = topics = [Stock(cluster, name, user="alice") for name in ("new", "imported", "sold")]
        for stock in topics:
            import_items(stock, range(LISTED_KEYS), "0")
        for number in range(1, 10):
            import_items(imported, range(LISTED_KEYS), number)
        records = LISTED_KEYS
        while records < 10 * LISTED_KEYS:
            records += 3 * wrk(sold, ranges, kind="items").baskets

        base, *grown = medians(*(partial(timed, stock.run, "get", seconds=600) for stock in (new, imported, sold)))
    histories = ["10 times the history, from imports", f"{records / LISTED_KEYS:.0f} times the history, from baskets"]
    for history, seconds in zip(histories, grown, strict=True):
        result = f"{base:.2f} and {seconds:.2f} s ({seconds / base:.2f}×)"
        yield report(f"a list of {LISTED_KEYS:,} keys, new and at {history}", result, "≤ 2×", seconds <= 2 * base)


def restart():
    keys = max(1000, int(10_000_000 * SCALE))
    with running() as cluster:
        require_space(cluster.home, 8 * SCALE, "put restart")
        stock = Stock(cluster, "stock", user="alice")
        for number in range(4):
            for first in range(0, keys, 1_000_000):
                import_items(stock, range(first, min(keys, first + 1_000_000)), f"{number}-{first}")

        def has_sold(number):
            sale = json.dumps({"id": f"sale-{number}", "writes": [{"key": f"item-{keys - 1}", "add": -1}]})
            with contextlib.suppress(OSError):
                return stock.browser(cluster[1]).request("POST", stock.path, sale, JSON).status == 200
            return False

        seconds = []
        for number in range(ROUNDS):
            cluster[1].stop()
            began = time.monotonic()
            cluster[1].spawn()
            wait_until(partial(has_sold, number), 600, "a put succeeds", pause=0.01)
            seconds.append(time.monotonic() - began)
        same(int(stock.run("get", f"item-{keys - 1}").stdout), 4 * UNITS - ROUNDS)
    figure = f"the first put after a clean restart, with {keys:,} keys and {4 * keys:,} records"
    yield report_limit(figure, statistics.median(seconds), 2, "s")


def hold_until(stock, number, deadline):
    """Sends 50 holds in one put. Each has a unit of `popular`, and of two other items."""
    items = ["popular", f"item-{number % THIRD}", f"item-{THIRD + number % THIRD}"]
    after_ms = round(1000 * (deadline - time.time()))
    check(after_ms > 0, "the first holds are due before the last one is placed")

    writes = [{"key": item, "add": -50} for item in items]
    for key in (f"hold/{number}-{index}" for index in range(50)):
        stored = [{"key": key, "value": "expired"}, *({"key": item, "add": 1} for item in items)]
        writes.append({"key": key, "value": "held", "expires": {"after_ms": after_ms, "writes": stored}})
    stock.put(writes)


def buy_while(stock, goes_on):
    """Returns the p99 of a single buyer in ms."""
    seconds = []
    with contextlib.closing(HTTPConnection("127.0.0.1", stock.cluster[1].http_port, timeout=SECONDS_MAX)) as broker:
        while len(seconds) < 2 or goes_on():
            name = f"order/{time.time_ns()}"
            items = [{"key": f"item-{random.randint(*ends)}", "add": -1} for ends in SPREAD]
            body = json.dumps({"id": name, "writes": [{"key": name, "value": "sold"}, *items]})
            began = time.monotonic()
            broker.request("POST", stock.path, body, LOGIN | JSON)
            answer = broker.getresponse()
            text = answer.read()
            seconds.append(time.monotonic() - began)
            check(answer.status == 200, f"a basket is not sold: {text}")
    return 1000 * statistics.quantiles(seconds, n=100, method="inclusive")[-1]


def due():
    puts = max(2, int(2000 * SCALE))
    with running() as cluster, ThreadPoolExecutor(4) as pool:
        stock = filled(cluster)
        stock.put([{"key": "popular", "add": 50 * puts}])
        deadline = time.time() + 2 * ROUND_SECONDS + 2 + puts / 50
        list(pool.map(partial(hold_until, stock, deadline=deadline), range(puts)))

        def returned():
            return int(stock.browser().api("/topics/stock/value?key=popular")["value"]["text"])

        def end_of_holds():
            wait_until(lambda: returned() == 50 * puts, 600, "all holds have ended", pause=0.05)
            return time.time()

        time.sleep(max(0, deadline - ROUND_SECONDS - 0.5 - time.time()))
        ended = pool.submit(end_of_holds)
        quiet_ms = buy_while(stock, lambda: time.time() < deadline - 0.5)
        same(returned(), 0)
        time.sleep(max(0, deadline - time.time()))
        busy_ms = buy_while(stock, lambda: not ended.done())
    yield report_limit(f"the end of {50 * puts:,} holds that are due at once", ended.result() - deadline, 5, "s")
    result = f"{quiet_ms:.1f} and {busy_ms:.1f} ms ({busy_ms / quiet_ms:.1f}×)"
    yield report("a buyer's p99, before and meanwhile", result, "≤ 3×", busy_ms <= 3 * quiet_ms)


def three():
    with running(3) as cluster, etcd() as etcd_rate:
        stock = filled(cluster)
        base, own = medians(etcd_rate, lambda: wrk(stock, SPREAD, kind="plain").per_second)
        cluster.partition(stock.name, leader=1)
        check_conservation(stock)
    yield report_rates("etcd and three nodes, at the leader", base, own, 1)


def follower():
    with running(3) as cluster:
        stock = filled(cluster)
        direct, forwarded = medians(
            lambda: wrk(stock, SPREAD, kind="plain").per_second,
            lambda: wrk(stock, SPREAD, node_id=2, kind="plain").per_second,
        )
        cluster.partition(stock.name, leader=1)
        check_conservation(stock)
    yield report_rates("three nodes, at the leader and at a follower", direct, forwarded, 0.85)


def produce_ms(producer, topic):
    """The median time until librdkafka has the acknowledgement of a single record."""
    seconds = []

    def note(error, message):
        check(not error, f"the produce has failed: {error}")
        seconds.append(message.latency())

    deadline = time.monotonic() + ROUND_SECONDS
    while time.monotonic() < deadline:
        producer.produce(topic, "sold", "order", on_delivery=note)
        producer.flush(SECONDS_MAX)
    return 1000 * statistics.median(seconds)


def caller():
    with running() as cluster:
        stock = filled(cluster)
        get.fill(cluster, "few", get.FEW_KEYS)
        cluster.create_topic("plain", partitions=1)
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": "all", "linger.ms": 0})
        lookup, produce, put = medians(
            lambda: get.wrk(cluster[1], "few", get.FEW_KEYS, 1)[1],
            lambda: produce_ms(producer, "plain"),
            lambda: wrk(stock, SPREAD, 1, kind="plain").median_ms,
        )
    result = f"{lookup:.2f} + {produce:.2f} and {put:.2f} ms ({put / (lookup + produce):.2f}×)"
    yield report(
        "median of one caller: a lookup + a produce, and a put", result, "≤ 1.5×", put <= 1.5 * (lookup + produce)
    )


def unused():
    records = max(1000, int(500_000 * SCALE))
    load = ["--num-records", str(records), "--record-size", "100", "--throughput", "-1"]

    def produce(cluster):
        os.sync()
        return cpu_seconds_of(cluster, run_tool, "producer-perf-test", cluster, "plain", *load) / (records * 100 / 1e9)

    with running(program=os.environ.get("OLD_YEOUL")) as without, running() as with_puts:
        filled(with_puts)
        for cluster in (without, with_puts):
            cluster.create_topic("plain", partitions=6)
        pairs = in_turns(produce, without, with_puts, 5 * ROUNDS)
    yield report_ratio("produce to another topic, alone and beside a topic with puts: CPU seconds per GB", pairs, 1.05)


def memory():
    """The first half fills the tail and the other buffers. An order or an id that stayed in the index would cost about 24 bytes."""
    baskets_min = int(20_000_000 * SCALE)
    life_ms = max(1000, int(60_000 * SCALE))
    # Compaction keeps the disk small.
    settings = {
        "yeoul.put.id.retention.ms": life_ms,
        "min.compaction.lag.ms": 0,
        "delete.retention.ms": 1000,
        "segment.ms": life_ms,
    }

    with running(properties={"log.cleaner.backoff.ms": 500}) as cluster:
        stock = filled(cluster, settings)
        sold, allocated, indexed = [], [], []
        while len(sold) < 8 or sold[-1] < baskets_min:
            sold.append((sold[-1] if sold else 0) + wrk(stock, SPREAD, kind="deleted", after_ms=life_ms).baskets)
            allocated.append(measure.allocated_bytes(cluster[1].pid()))
            metrics = Browser(cluster[1], basic("admin")).get("/metrics").body.decode()
            indexed.append(float(re.search(r'^yeoul_get_index_bytes\{.*"stock".*} (\S+)', metrics, re.MULTILINE)[1]))

    half = len(sold) // 2
    for name, sizes in {"allocated memory": allocated, "the index": indexed}.items():
        slope = statistics.linear_regression(sold[half:], sizes[half:]).slope
        result = f"{sizes[half] / 1e6:.1f} to {sizes[-1] / 1e6:.1f} MB, {slope:.1f} bytes for each basket"
        yield report(f"{name} from {sold[half]:,.0f} to {sold[-1]:,.0f} baskets", result, "≤ 8 bytes", slope <= 8)


if __name__ == "__main__":
    run_parts(
        __doc__, by_name(rate, popular, slow, restart, lists, due, imports, memory, three, follower, caller, unused)
    )
