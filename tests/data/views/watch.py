"""`yeoul get --watch`, and the same watch as server-sent events."""

import contextlib
import http.client
import json
import queue
import random
import subprocess
import threading
import time
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer

from tests.harness.broker import yeoul_binary
from tests.harness.clusters import COMBINED, SECONDS_MAX, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.puts import COMPACTING, Stock, delivery
from tests.harness.registries import add_registry, avro, record
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.security.settings import jaas, write_settings
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.tier.restores import BACKUP, restore, wait_for_backup
from tests.harness.views import PROGRESS_KEY

pytestmark = pytest.mark.yeoul_only

COMPACT = {"cleanup.policy": "compact"}
VIEW = {
    "cleanup.policy": "compact,delete",
    "retention.ms": -1,
    "yeoul.get.enable": "true",
    "yeoul.view.query": "from x",
}


class Watch(contextlib.AbstractContextManager):
    """The events of a watch. `values` has the state that they have led to."""

    def __init__(self):
        self.values = {}

    def next(self):
        """The name of the next event, and its keys with their values."""
        self.data = self.read()
        assert "values" in self.data, self.data
        rows = [(it["key"]["text"], it["value"]["text"] if it["found"] else None) for it in self.data["values"]]
        kept = {} if self.data["event"] == "reset" else self.values
        self.values = {key: value for key, value in (kept | dict(rows)).items() if value is not None}
        return self.data["event"], rows


class Stream(Watch):
    """One connection of a watch over HTTP."""

    def __init__(self, node, topic, query="", last_id=None, headers=None):
        super().__init__()
        self.id = last_id
        self.connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=SECONDS_MAX)
        headers = (headers or {}) | ({"Last-Event-ID": last_id} if last_id else {})
        self.connection.request("GET", f"/api/v1/topics/{topic}/values?watch=true{query}", headers=headers)
        self.response = self.connection.getresponse()

    def read(self):
        """The data of the next event, or None at the end of the stream."""
        assert self.response.headers["Content-Type"] == "text/event-stream", self.response.read()
        deadline = time.monotonic() + 2 * SECONDS_MAX
        while line := self.response.readline().decode():
            assert time.monotonic() < deadline, "no event has arrived"
            name, _, text = line.rstrip("\n").partition(": ")
            if name == "id":
                self.id = text
            elif name == "data":
                return json.loads(text)
        return None

    def __exit__(self, *_):
        self.connection.close()


class Command(Watch):
    """A running `yeoul get --watch`."""

    def __init__(self, cluster, *words, output="json"):
        super().__init__()
        command = [
            yeoul_binary(),
            "get",
            "--bootstrap-server",
            cluster.bootstrap,
            *words,
            "--watch",
            "--output",
            output,
        ]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.lines = queue.Queue()
        threading.Thread(target=self.copy_lines, daemon=True).start()

    def copy_lines(self):
        for line in self.process.stdout:
            self.lines.put(line)
        self.lines.put(None)

    def line(self):
        line = self.lines.get(timeout=SECONDS_MAX)
        assert line, self.process.stderr.read()
        return line

    def read(self):
        return json.loads(self.line())

    def failure(self):
        assert self.process.wait(SECONDS_MAX) == 1
        return self.process.stderr.read()

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def write(producer, topic, *records, **fields):
    for key, value in records:
        producer.produce(topic, value, key, **fields)
    assert producer.flush(SECONDS_MAX) == 0


def step(producer, view, as_of_ms, *records, cause=None):
    """Commits rows and a progress record, as the runner does."""
    headers = {"yeoul.view.as_of_ms": str(as_of_ms)} | ({"yeoul.view.cause": cause} if cause else {})
    producer.begin_transaction()
    write(producer, view, *records)
    write(producer, view, (PROGRESS_KEY, None), headers=headers)
    producer.commit_transaction(SECONDS_MAX)


def test_both_watches_give_the_values_and_then_each_whole_put_of_their_keys(cluster):
    stock = Stock(cluster, "watched")
    stock.put(delivery(pen=12, pad=7, ink=3), id="first")

    with (
        Stream(cluster[1], "watched", "&prefix=p") as stream,
        Command(cluster, "watched", "--prefix", "p") as command,
        Stream(cluster[1], "watched", "&key=ink&key=cap") as keys,
        Command(cluster, "watched", "pad", output="text") as text,
    ):
        assert stream.next() == command.next() == ("reset", [("pad", "7"), ("pen", "12")])
        assert stream.data["values"] == stock.browser().api("/topics/watched/values?prefix=p")["values"]
        assert keys.next() == ("reset", [("ink", "3")])
        assert [text.line(), text.line()] == ["KEY  VALUE\n", "pad  7\n"]

        stock.put(delivery(ink=1), id="second")
        stock.put(delivery(pen=-2, ink=-1, pad=1), id="third")
        stock.put([{"key": "pad", "delete": True}, {"key": "pin", "value": "a\n\nevent: reset"}])

        assert stream.next() == command.next() == ("change", [("pen", "10"), ("pad", "8")])
        assert stream.next() == command.next() == ("change", [("pad", None), ("pin", "a\n\nevent: reset")])
        assert stream.data == command.data
        assert [keys.next(), keys.next()] == [("change", [("ink", "4")]), ("change", [("ink", "3")])]
        assert [text.line(), text.line()] == ["pad  8\n", "pad  (deleted)\n"]


def test_a_watch_that_begins_during_puts_and_compaction_shows_only_whole_states_without_a_gap(cluster):
    stock = Stock(cluster, "transfers", COMPACTING)
    accounts = [f"account-{number}" for number in range(10)]
    stock.put(delivery(**dict.fromkeys(accounts, 100_000), serial=1))
    has_enough = threading.Event()

    def transfer():
        chance = random.Random(1)
        while not has_enough.is_set():
            source, target = chance.sample(accounts, 2)
            stock.put(delivery(**{source: -3, target: 3}, serial=1))

    with ThreadPoolExecutor(1) as pool:
        transfers = pool.submit(transfer)
        try:
            for number in range(8):
                with Stream(cluster[1], stock.name) if number % 4 else Command(cluster, stock.name) as watch:
                    serial = 0
                    for _ in range(10):
                        event, _ = watch.next()
                        before, serial = serial, int(watch.values["serial"])
                        assert sum(int(watch.values[it]) for it in accounts) == 1_000_000
                        assert serial == before + 1 or (event == "reset" and serial >= before)
        finally:
            has_enough.set()
        transfers.result()


def test_a_transaction_is_one_event_and_an_aborted_one_is_none(cluster):
    cluster.create_topic("tills", [[1]], COMPACT)
    till = cluster.transactional_producer("watched-till")
    till.begin_transaction()
    write(till, "tills", ("pen", "1"))

    with Stream(cluster[1], "tills", "&prefix=p") as stream:
        assert stream.next() == ("reset", [])
        write(till, "tills", ("pin", "2"))
        till.commit_transaction(SECONDS_MAX)
        assert stream.next() == ("change", [("pen", "1"), ("pin", "2")])

        till.begin_transaction()
        write(till, "tills", ("pen", "aborted"))
        till.abort_transaction(SECONDS_MAX)
        # One fetch has at most 1 MiB, and an event at most 4 MiB.
        for count, event in [(5, "change"), (14, "reset")]:
            till.begin_transaction()
            write(till, "tills", ("pad", str(count)), *[("large", "x" * 400_000)] * count, ("pin", str(count)))
            till.commit_transaction(SECONDS_MAX)
            assert stream.next()[0] == event
            assert stream.values == {"pad": str(count), "pen": "1", "pin": str(count)}

        other = cluster.transactional_producer("other-till")
        for producer, key in [(till, "pot"), (other, "pan")]:
            producer.begin_transaction()
            write(producer, "tills", (key, "1"))
        till.commit_transaction(SECONDS_MAX)
        assert stream.next() == ("change", [("pot", "1")])
        other.abort_transaction(SECONDS_MAX)


def test_an_id_continues_a_watch_and_any_other_text_gives_a_reset(cluster):
    stock, other = Stock(cluster, "continued"), Stock(cluster, "continued-other")
    stock.put(delivery(pen=1))
    other.put(delivery(cap=1))
    with Stream(cluster[1], stock.name) as first:
        first.next()

    with Stream(cluster[1], stock.name, last_id=first.id) as idle:
        assert idle.next() == ("change", [])
    stock.put(delivery(ink=2))
    with Stream(cluster[1], stock.name, last_id=first.id) as second:
        assert second.next() == ("change", [("ink", "2")])

    topic_id, epoch, offset, *rest = second.id.split(".")
    later_epoch, later_offset = (".".join([topic_id, *it, *rest]) for it in [("9", offset), (epoch, "99")])
    for last_id in (later_epoch, later_offset, "nonsense"):
        with Stream(cluster[1], stock.name, last_id=last_id) as stream:
            assert stream.next() == ("reset", [("ink", "2"), ("pen", "1")]), last_id
    with Stream(cluster[1], other.name, last_id=first.id) as stream:
        assert stream.next() == ("reset", [("cap", "1")])


def test_an_erasure_resets_running_and_continued_watches(cluster):
    stock = Stock(cluster, "erased-watch")
    stock.put([{"key": "order/1", "value": "Hong Gildong"}])
    stock.put(delivery(pen=1))

    with Stream(cluster[1], stock.name) as stream, Command(cluster, stock.name) as command:
        assert stream.next() == command.next()
        before = stream.id
        stock.run("erase", "--partition", 0, "--offset", 0, "--execute", "--wait")

        assert stream.next() == command.next() == ("reset", [("pen", "1")])
    with Stream(cluster[1], stock.name, last_id=before) as stream:
        assert stream.next() == ("reset", [("pen", "1")])

    stock.run("erase", "--drop-receipts", "--execute")
    with Stream(cluster[1], stock.name, last_id=before) as stream:
        assert stream.next() == ("reset", [("pen", "1")])


def test_an_expired_value_leaves_running_and_continued_watches(cluster):
    hour_ms = 3_600_000
    settings = {"cleanup.policy": "compact,delete", "retention.ms": 2 * hour_ms, "yeoul.get.enable": "true"}
    cluster.create_topic("sessions", [[1]], settings)
    producer = cluster.producer()
    write(producer, "sessions", ("new", "1"))
    write(producer, "sessions", ("old", "1"), timestamp=int(time.time() * 1000) - hour_ms)

    with Stream(cluster[1], "sessions") as stream, Command(cluster, "sessions") as command:
        assert stream.next() == command.next() == ("reset", [("new", "1"), ("old", "1")])
        before = stream.id
        cluster.yeoul("configs", "--alter", "--topic", "sessions", "--add-config", f"retention.ms={hour_ms // 2}")
        assert stream.next() == command.next() == ("reset", [("new", "1")])

        write(producer, "sessions", ("late", "1"), timestamp=int(time.time() * 1000) - hour_ms)
        assert stream.next() == command.next() == ("reset", [("new", "1")])
    with Stream(cluster[1], "sessions", last_id=before) as stream:
        assert stream.next() == ("reset", [("new", "1")])


def test_a_watch_behind_compaction_gets_a_reset(cluster):
    stock = Stock(cluster, "overtaken", COMPACTING)
    stock.put(delivery(pen=1))
    with Stream(cluster[1], stock.name) as first:
        first.next()

    def is_compacted():
        stock.put([{"key": "note", "value": "x" * 50_000}, *delivery(pen=1)])
        return ("pen", "2") not in stock.records()

    cluster.until(is_compacted, "compaction removes the next record of the watch")
    with Stream(cluster[1], stock.name, last_id=first.id) as stream:
        assert (stream.next()[0], stream.values) == ("reset", stock.values())


def test_only_the_command_watches_several_partitions_and_the_later_timestamp_wins(cluster):
    cluster.create_topic("spread", [[1]] * 2, COMPACT)
    producer, now_ms = cluster.producer(), int(time.time() * 1000)
    write(producer, "spread", ("pen", "new"), ("cap", None), partition=0, timestamp=now_ms)
    assert "one partition" in Browser(cluster[1]).api("/topics/spread/values?watch=true", status=409)["message"]

    with Command(cluster, "spread") as command:
        assert command.next() == ("reset", [("pen", "new")])
        write(producer, "spread", ("pen", "old"), ("cap", "old"), ("ink", "1"), partition=1, timestamp=now_ms - 1)
        assert command.next() == ("change", [("ink", "1")])
        write(producer, "spread", ("pen", "late"), partition=0, timestamp=now_ms - 2)
        assert command.next() == ("reset", [("ink", "1"), ("pen", "old")])

        cluster.yeoul("topics", "delete", "spread", "--execute")
        assert "deleted" in command.failure()


def test_a_watch_has_no_past_time_and_no_unknown_topic(cluster):
    stock = Stock(cluster, "timeless")

    stock.run("get", "--watch", "--at", "2027-01-01", code=2)
    assert stock.browser().api("/topics/timeless/values?watch=true&at=2027-01-01", status=400)["field"] == "at"
    stock.browser().api("/topics/absent/values?watch=true", status=404)
    assert "does not exist" in cluster.yeoul("get", "absent", "--watch", code=1).stderr


def test_a_view_has_whole_steps_and_its_age_and_an_old_one_ends_the_watch(cluster):
    cluster.create_topic("aging", [[1]], VIEW)
    runner, now_ms = cluster.transactional_producer("aging"), int(time.time() * 1000)
    step(runner, "aging", now_ms, ("a", "1"))
    cluster.until(lambda: Browser(cluster[1]).request("GET", "/api/v1/topics/aging/values").status == 200, "rows")

    with (
        Stream(cluster[1], "aging") as stream,
        Command(cluster, "aging") as command,
        Stream(cluster[1], "aging", "&stale=true") as tolerant,
    ):
        watches = (stream, command, tolerant)
        assert [it.next() for it in watches] == [("reset", [("a", "1")])] * 3
        step(runner, "aging", now_ms + 1)
        step(runner, "aging", now_ms + 2, ("a", None), ("b", "2"))
        assert [it.next() for it in watches] == [("change", [("a", None), ("b", "2")])] * 3
        assert [it.data["as_of_ms"] for it in watches] == [now_ms + 2] * 3

        step(runner, "aging", now_ms - 61_000, ("b", "3"), cause="a transaction is open")
        assert "a transaction is open" in stream.read()["message"]
        assert stream.read() is None
        assert "a transaction is open" in command.failure()
        assert tolerant.next() == ("change", [("b", "3")])

    Browser(cluster[1]).api("/topics/aging/values?watch=true", status=503)
    with Command(cluster, "aging", "--stale") as command:
        assert command.next() == ("reset", [("b", "3")])


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    home = tmp_path_factory.mktemp("watch-access")
    cluster = TieredCluster(home, [COMBINED], Directory(home, "store"))
    add_logins(cluster[1])
    with cluster:
        wait_for_console(cluster[1])
        yield cluster


def test_a_watch_ends_with_its_session_and_with_its_permission(guarded):
    node = guarded[1]
    stock = Stock(guarded, "private")
    with Client(node.port) as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "private"))
    browser = Browser(node).sign_in("alice")
    cookie = {"Cookie": "; ".join(f"{name}={value}" for name, value in browser.cookies.items())}
    Browser(node).api("/topics/private/values?watch=true", status=401)

    with Stream(node, "private", headers=cookie) as session, Stream(node, "private", headers=basic("alice")) as script:
        assert session.next() == script.next() == ("reset", [])
        browser.submit(browser.get("/"), "Sign out")
        stock.run("put", "pen", "1")
        assert [session.read()["error"], session.read()] == ["UNAUTHORIZED", None]
        assert script.next() == ("change", [("pen", "1")])

        with Client(node.port) as admin:
            admin.set_acls(acl("alice", "DESCRIBE", "TOPIC", "private"))
        assert [script.read()["error"], script.read()] == ["TOPIC_AUTHORIZATION_FAILED", None]

    for last_id in (None, script.id):
        with Stream(node, "private", last_id=last_id, headers=basic("alice")) as refused:
            assert refused.response.status == 403


def test_the_watch_of_a_view_needs_only_read_and_ends_without_it(guarded, tmp_path):
    node = guarded[1]
    guarded.create_topic("totals", [[1]], VIEW | {"yeoul.view.age.max.ms": 3_600_000})
    step(guarded.transactional_producer("totals"), "totals", int(time.time() * 1000), ("a", "1"))
    guarded.until(lambda: yeoul("get", "totals", "--bootstrap-server", guarded.bootstrap, code=None).stdout, "rows")
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", username="alice", password="alice-secret"),
    }
    alice = types.SimpleNamespace(bootstrap=f"127.0.0.1:{node.login_port}")
    words = ("totals", "--command-config", write_settings(tmp_path / "alice.properties", login))

    with Client(node.port) as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "totals"))
        with Command(alice, *words) as command:
            assert command.next() == ("reset", [("a", "1")])
            admin.set_acls(acl("alice", "DESCRIBE", "TOPIC", "totals"))
            assert "Read" in command.failure()
    with Command(alice, *words) as refused:
        assert "Read" in refused.failure()
        assert refused.lines.get(timeout=SECONDS_MAX) is None


def test_a_change_has_decoded_keys_and_values(tmp_path):
    cluster = Cluster(tmp_path, [COMBINED])
    add_registry(add_console(cluster[1]))
    with cluster:
        wait_for_console(cluster[1])
        cluster.create_topic("typed", [[1]], COMPACT)
        key_id = cluster[1].registry.register("typed-key", '"string"')
        schema = record("Stock", units="long")
        cluster[1].registry.register("typed-value", schema)

        with Stream(cluster[1], "typed", "&prefix=p") as stream, Command(cluster, "typed", "--prefix", "p") as command:
            assert stream.next() == command.next() == ("reset", [])
            producer = Producer({"bootstrap.servers": cluster.bootstrap})
            value = avro(key_id + 1, schema, {"units": 3})
            write(producer, "typed", *((avro(key_id, "string", key), value) for key in ("ink", "pen")))
            assert stream.next() == command.next() == ("change", [("pen", '{"units":3}')])


@pytest.mark.nightly
def test_watches_have_a_limit_and_leave_room_for_pages_and_puts(own_cluster):
    stock = Stock(own_cluster, "crowded")
    with contextlib.ExitStack() as stack:
        streams = []
        while (stream := stack.enter_context(Stream(own_cluster[1], "crowded"))).response.status == 200:
            streams.append(stream)
            assert len(streams) <= 315
        assert (stream.response.status, len(streams)) == (503, 315)

        stock.put(delivery(pen=1))
        assert stock.values() == {"pen": "1"}
        assert [streams[-1].next()[0], streams[-1].next()] == ["reset", ("change", [("pen", "1")])]


@pytest.mark.nightly
def test_each_watch_of_a_burst_gets_its_values_or_is_told_to_return(own_cluster):
    own_cluster.create_topic("heavy", [[1]], COMPACT)
    write(own_cluster.producer(), "heavy", *((str(key), json.dumps("x" * 400_000)) for key in range(14)))

    def first_event(_):
        with Stream(own_cluster[1], "heavy") as stream:
            data = json.load(stream.response) if stream.response.status == 503 else stream.read()
            return data.get("event") or data["error"]

    with ThreadPoolExecutor(40) as pool:
        assert set(pool.map(first_event, range(40))) - {"TOO_MANY_REQUESTS", "SERVICE_UNAVAILABLE"} == {"reset"}

    # Open watches keep the room of their largest events.
    with contextlib.ExitStack() as stack:
        while (stream := stack.enter_context(Stream(own_cluster[1], "heavy"))).response.status == 200:
            assert stream.next()[0] == "reset"
        assert stream.response.status == 503
        assert "too many watches" in json.load(stream.response)["message"]

        continued = stack.enter_context(Stream(own_cluster[1], "heavy", last_id="old"))
        assert "too many watches" in continued.read()["message"]
        assert continued.read() is None


@pytest.mark.nightly
def test_a_stream_ends_before_its_connection_and_its_id_continues(cluster):
    stock = Stock(cluster, "lasting")
    with Stream(cluster[1], stock.name) as first:
        assert [first.next(), first.read()] == [("reset", []), None]
    stock.put(delivery(pen=1))

    with Stream(cluster[1], stock.name, last_id=first.id) as second:
        assert second.next() == ("change", [("pen", "1")])


@pytest.mark.nightly
def test_a_restore_resets_a_watch_although_its_offset_exists_again(own_cluster):
    stock = Stock(own_cluster, "stock", BACKUP)
    stock.put(delivery(pen=1))
    wait_for_backup(own_cluster, ends={stock.name: 1})
    for _ in range(20):
        stock.put(delivery(lost=1))
    with Stream(own_cluster[1], stock.name) as first:
        first.next()

    own_cluster.lose_all_disks()
    restore(own_cluster, own_cluster.store)
    for _ in range(30):
        stock.decide(delivery(ink=1))

    with Stream(own_cluster[1], stock.name, last_id=first.id) as second:
        second.values = first.values
        while second.values.get("ink") != "30":
            second.next()
        assert second.values == stock.values()


@pytest.mark.nightly
def test_watches_survive_a_failover_and_continue_on_another_broker(tmp_path):
    cluster = Cluster(tmp_path)
    for node in cluster.brokers:
        add_console(node)
    with cluster:
        for node in cluster.brokers:
            wait_for_console(node)
        stock = Stock(cluster, "stock", replicas=[1, 2, 3])
        stock.decide(delivery(pen=1), id="first")

        with (
            Stream(cluster[1], "stock") as own,
            Stream(cluster[3], "stock") as far,
            Command(cluster, "stock") as command,
        ):
            assert own.next() == far.next() == command.next() == ("reset", [("pen", "1")])
            cluster[1].kill()
            stock.decide(delivery(ink=2), id="second")

            with Stream(cluster[2], "stock", last_id=own.id) as moved:
                assert far.next() == command.next() == ("change", [("ink", "2")])
                assert moved.next() == ("reset", [("ink", "2"), ("pen", "1")])
            with Stream(cluster[2], "stock", last_id=far.id) as moved:
                assert moved.next() == ("change", [])


@pytest.mark.nightly
def test_a_watch_lists_again_if_the_leader_fails_during_its_list(tmp_path):
    cluster = Cluster(tmp_path)
    add_console(cluster[1])
    with cluster:
        wait_for_console(cluster[1])
        stock = Stock(cluster, "stock", replicas=[1, 2, 3])
        stock.decide(delivery(pen=1))
        for number in range(400):
            stock.decide([{"key": f"note/{number}", "value": "x" * 60_000}])

        def quota(*change):
            words = ("--alter", "--entity-type", "clients", "--entity-default", *change)
            yeoul("configs", "--bootstrap-server", cluster[2].bootstrap, *words)

        def sent_bytes():
            lines = Browser(cluster[1]).get("/metrics").body.decode().splitlines()
            return sum(float(line.split()[-1]) for line in lines if 'bytesout_total{topic="stock"' in line)

        quota("--add-config", "consumer_byte_rate=500000")
        with Command(cluster, "stock", "--prefix", "pen") as command:
            cluster.until(sent_bytes, "the list has begun")
            cluster[1].kill()
            quota("--delete-config", "consumer_byte_rate")

            assert command.next() == ("reset", [("pen", "1")])
