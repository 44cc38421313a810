"""What the broker knows about a view: its age, its progress record and its inputs. A producer plays the runner."""

import contextlib
import json
import time

import pytest
from confluent_kafka import Consumer, TopicPartition

from tests.harness.clusters import SECONDS_MAX, Cluster
from tests.harness.commands import yeoul
from tests.harness.console.web import Browser
from tests.harness.erasures import ask, erase_json, receipt
from tests.harness.isolation import read_committed
from tests.harness.tier.clusters import Directory, TieredCluster
from tests.harness.tier.restores import BACKUP, restore, wait_for_backup
from tests.harness.views import ENVIRONMENT, PROGRESS_KEY, produce, query

pytestmark = pytest.mark.yeoul_only

HOUR_MS = 3_600_000
QUERY = "select item, units from stock where item <> '<b>'"
VIEW = {
    "cleanup.policy": "compact,delete",
    "retention.ms": -1,
    "yeoul.get.enable": "true",
    "yeoul.view.query": QUERY,
    "yeoul.view.file": "shop",
    "yeoul.view.age.max.ms": HOUR_MS,
}
COMPACTING = {"segment.ms": 1, "min.cleanable.dirty.ratio": 0, "delete.retention.ms": 0}


def now_ms():
    return int(time.time() * 1000)


class View:
    """A new view, and the producer that writes its steps."""

    def __init__(self, cluster, name, settings=None, replicas=(1,)):
        self.cluster, self.name = cluster, name
        cluster.create_topic(name, [list(replicas)], VIEW | (settings or {}))
        self.producer = cluster.transactional_producer(name)

    def begin(self, as_of_ms, cause=None, **units):
        """Writes a step without its end. `None` as units deletes a row."""
        self.producer.begin_transaction()
        for item, count in units.items():
            self.producer.produce(self.name, None if count is None else json.dumps({"units": count}), item)
        headers = {"yeoul.view.as_of_ms": as_of_ms, "yeoul.view.cause": cause}
        self.producer.produce(self.name, None, PROGRESS_KEY, headers={k: str(v) for k, v in headers.items() if v})
        assert self.producer.flush(SECONDS_MAX) == 0

    def step(self, as_of_ms, cause=None, **units):
        self.begin(as_of_ms, cause, **units)
        self.producer.commit_transaction(SECONDS_MAX)
        self.wait_for(as_of_ms)

    def wait_for(self, as_of_ms):
        def has_arrived():
            answer = self.http("value?key=pen&stale=true")
            return answer.status == 200 and answer.json().get("as_of_ms") == as_of_ms

        self.cluster.until(has_arrived, "the view has the step")

    def http(self, path):
        return Browser(self.cluster.running_brokers()[0]).request("GET", f"/api/v1/topics/{self.name}/{path}")

    def get(self, *words, code=0):
        return self.cluster.yeoul("get", self.name, *words, code=code)

    def refusals(self):
        """The errors of all ways to the rows."""
        answers = [self.http(path).expect(503) for path in ("value?key=pen", "values", "values?key=pen&key=ink")]
        words = ["sql", "--bootstrap-server", self.cluster.bootstrap, f"from {self.name}"]
        commands = [self.get("pen", code=1), self.get(code=1), yeoul(*words, code=1, environment=ENVIRONMENT)]
        return [it.body.decode() for it in answers] + [it.stderr for it in commands]


def status(cluster: Cluster):
    return " ".join(yeoul("status", "--bootstrap-server", cluster.bootstrap, code=None).stdout.split())


def keys(cluster, topic):
    return [message.key() for message in read_committed(cluster.bootstrap, topic)]


def close_segments(cluster, *topics):
    """Lets the cleaner reach all records so far. The restart moves them from the journal to their segments."""
    producer = cluster.transactional_producer("filler")
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, "0", "filler")
    producer.commit_transaction(SECONDS_MAX)
    cluster.stop()
    cluster.start()


def test_each_answer_has_the_time_of_the_last_committed_step_and_no_progress_record(cluster):
    view = View(cluster, "timed")
    as_of_ms = now_ms()
    view.step(as_of_ms, pen=2, ink=1)
    view.begin(as_of_ms + 1, pen=3)
    view.producer.abort_transaction(SECONDS_MAX)
    view.begin(as_of_ms + 2, pen=4)

    listed = view.http("values").json()
    answers = [
        listed,
        *listed["values"],
        view.http("values?key=pen&key=cap").json(),
        view.http("values?prefix=x").json(),
    ]
    answers += [view.http("value?key=cap").json(), json.loads(view.get("pen", "--output=json").stdout)]
    answers += json.loads(view.get("--output=json").stdout)
    assert {(it["as_of_ms"], it["pending"]) for it in answers} == {(as_of_ms, False)}
    assert [json.loads(it["value"]["text"])["units"] for it in listed["values"]] == [1, 2]

    view.producer.commit_transaction(SECONDS_MAX)
    view.wait_for(as_of_ms + 2)
    assert query(cluster, "select _key from history.timed") == [{"_key": it} for it in ("ink", "pen", "pen")]
    assert not view.http(f"value?key_hex={PROGRESS_KEY.hex()}").json()["found"]


def test_an_old_view_fails_with_its_cause_unless_the_reader_accepts_it(cluster):
    view = View(cluster, "aged", {"yeoul.view.inputs": "stock"})
    assert all("no complete rows yet: no runner renews it" in it for it in view.refusals())

    as_of_ms = now_ms() - 2 * HOUR_MS
    view.step(as_of_ms, "The input <i>stock</i> is gone.", pen=2)

    assert all("ms old" in it and "is gone" in it and "--stale" in it for it in view.refusals())
    for done in (view.get("pen", "--stale"), view.get("--stale")):
        assert '{"units": 2}' in done.stdout
        assert "Warning: in `aged`, the view is" in done.stderr
    assert view.http("values?stale=true").json()["as_of_ms"] == as_of_ms
    assert query(cluster, "select units from aged", "--stale") == [{"units": "2"}]
    cluster.until(lambda: "The view aged is too old" in (it := status(cluster)) and "is gone" in it, "it is reported")
    assert "rows are 2 h old" in (it := status(cluster))
    assert "Remove that cause. If the runner has ended, start `yeoul views run` with the file shop." in it
    Browser(cluster[1]).get("/topics/aged?start=newest").says("notes the progress of the view")
    page = Browser(cluster[1]).get("/topics/aged")
    page.says(QUERY, "It reads stock", "Its rows are 2 h old", "outdated", "<i>stock</i> is gone", '"units"')
    assert not any(it in page.text for it in ("Produce message", "ms old", "notes the progress"))

    view.step(now_ms())
    assert view.get("pen").stderr == ""
    cluster.until(lambda: "The view aged" not in status(cluster), "the status forgets it")


def test_compaction_drops_the_tombstones_of_a_view_but_not_its_progress(own_cluster):
    view = View(own_cluster, "compacted", COMPACTING)
    as_of_ms = now_ms()
    view.step(as_of_ms - 1, pen=2, ink=1)
    view.step(as_of_ms, ink=None)

    def is_compacted():
        close_segments(own_cluster, view.name)
        return [key for key in keys(own_cluster, view.name) if key != b"filler"] == [b"pen", PROGRESS_KEY]

    own_cluster.until(is_compacted, "only the row and the newest progress record remain")
    view.wait_for(as_of_ms)
    assert view.http("values").json()["as_of_ms"] == as_of_ms


def test_only_a_new_topic_with_one_partition_is_a_view(cluster):
    View(cluster, "fixed")
    cluster.create_topic("plain", [[1]], {"cleanup.policy": "compact", "yeoul.get.enable": "true"})

    def refusal(topic, *words):
        return cluster.yeoul("topics", "--alter", "--topic", topic, *words, code=1)

    def change(topic, *words):
        return cluster.yeoul("configs", "--alter", "--topic", topic, *words, code=1).stderr

    grown = refusal("fixed", "--partitions", 2)
    assert "keeps its one partition" in grown.stdout + grown.stderr
    assert "Only a new topic" in change("plain", "--add-config", "yeoul.view.query=from x")
    assert "keeps its yeoul.view.query" in change("fixed", "--delete-config", "yeoul.view.query")
    assert "retention.ms=-1" in change("fixed", "--add-config", "retention.ms=1000")
    with pytest.raises(AssertionError, match="exactly one partition"):
        cluster.create_topic("wide", [[1], [1]], VIEW)


def test_a_view_accepts_no_plain_producer(cluster):
    view = View(cluster, "guarded")
    view.step(now_ms(), pen=2)

    words = ["produce", "--bootstrap-server", cluster.bootstrap, "guarded", "--key", "pen"]
    assert "only `yeoul views run` writes" in yeoul(*words, stdin="999\n", code=1).stderr
    refusal = Browser(cluster[1]).api("/topics/guarded/messages", "POST", {"key": "pen", "value": "9"}, status=409)
    assert "Only its runner" in refusal["message"]
    assert view.get("pen").stdout == '{"units": 2}\n'


def register(cluster, source, view):
    with contextlib.closing(cluster[1].connect()) as connection:
        assert ask(connection, "ConfirmErasure", node_id=-1, copy_source=source, copy_target=view)["error_code"] == 0


def test_compaction_waits_only_for_registered_totals_until_they_have_read_or_are_deleted(own_cluster):
    cluster = own_cluster
    forms = {"counted": "totals", "dropped": "totals", "selected": "select", "claimed": "totals"}
    for name, form in forms.items():
        cluster.create_topic(name, [[1]], {"cleanup.policy": "compact", **COMPACTING})
        cluster.create_topic(f"of-{name}", [[1]], VIEW | {"yeoul.view.inputs": name, "yeoul.view.form": form})
        if name != "claimed":
            register(cluster, name, f"of-{name}")
        produce(cluster, name, 1, 2, 3, key="pen")
    close_segments(cluster, *forms)

    def versions(*topics):
        return [keys(cluster, topic).count(b"pen") for topic in topics]

    cluster.until(lambda: versions("selected", "claimed") == [1, 1], "the other topics are compacted")
    assert versions("counted", "dropped") == [3, 3]

    with contextlib.closing(
        Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "yeoul-views-shop"})
    ) as runner:
        runner.commit(offsets=[TopicPartition("counted", 0, 3)], asynchronous=False)
    cluster.yeoul("topics", "--delete", "--topic", "of-dropped")
    cluster.until(lambda: versions("counted", "dropped") == [1, 1], "compaction continues")


@pytest.mark.nightly
def test_a_restore_keeps_a_view_with_its_age_and_its_inputs(own_cluster):
    own_cluster.create_topic("stock", [[1]], BACKUP)
    produce(own_cluster, "stock", 1, key="pen")
    view = View(own_cluster, "restored", BACKUP | {"yeoul.view.inputs": "stock"})
    register(own_cluster, "stock", view.name)
    as_of_ms = now_ms() - 2 * HOUR_MS
    view.step(as_of_ms, pen=2)
    wait_for_backup(own_cluster, ends={"stock": 1, view.name: 3})

    own_cluster.lose_all_disks()
    restore(own_cluster, own_cluster.store)

    view.wait_for(as_of_ms)
    assert all("ms old" in it for it in view.refusals())
    assert "computed again: restored" in own_cluster.yeoul("erase", "--topic", "stock", "--key", "pen").stdout


@pytest.mark.nightly
def test_an_erasure_names_the_kept_copy_of_a_deleted_view(own_cluster):
    own_cluster.create_topic("stock", [[1]], BACKUP)
    produce(own_cluster, "stock", 1, key="pen")
    view = View(own_cluster, "retired", BACKUP | {"yeoul.view.inputs": "stock"})
    register(own_cluster, "stock", view.name)
    view.step(now_ms(), pen=2)
    wait_for_backup(own_cluster, ends={"stock": 1, view.name: 3})
    own_cluster.yeoul("views", "delete", view.name, "--execute")

    erasure = erase_json(own_cluster, "--topic", "stock", "--key", "pen", "--execute")["erasures"][0]["id"]

    own_cluster.until(lambda: "the deleted topic retired" in str(receipt(own_cluster, erasure)), "it is named")


@pytest.mark.nightly
def test_each_broker_knows_the_age_after_a_failover(tmp_path):
    with TieredCluster(tmp_path, ["broker,controller"] * 3, Directory(tmp_path, "store")) as cluster:
        view = View(cluster, "moved", replicas=(2, 3, 1))
        as_of_ms = now_ms() - 2 * HOUR_MS
        view.step(as_of_ms, "A cause.", pen=2)

        cluster[2].kill()
        cluster.partition(view.name, leader=3)

        view.wait_for(as_of_ms)
        assert all("A cause" in it for it in view.refusals())
