"""`yeoul lake --catalog` commits each offset once. The engines read from the servlet, and not through the lake."""

import json
import shutil
import urllib.error
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

import pytest
from pyiceberg.types import LongType

from tests.data.lake.crashes import TOTALS, WATCHED_COMMITS, Crashes
from tests.data.lake.erasure import Erasures
from tests.data.lake.servlet.proxy import CREDENTIAL, Proxy
from tests.data.lake.widening import PRICES, Prices
from tests.harness.checks import same, wait_until
from tests.harness.commands import yeoul
from tests.harness.iceberg_servlet import Servlet
from tests.harness.lake_engines import install_extensions
from tests.harness.lake_erasures import DISABLE, NO_GRACE, erase, receipt_of, wait_for_table
from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import (
    PATIENCE_SECONDS,
    Lake,
    create_topic,
    declare,
    producer_for,
    send,
    summary,
)
from tests.harness.sql_shell import Shell

pytestmark = [pytest.mark.area("external"), pytest.mark.usefixtures("lake")]


def reason(lake, topic):
    """Why the table is incomplete. A listing makes the lake read the settings at once."""
    try:
        lake.get("namespaces/topics/tables")
        return lake.metadata(topic)["properties"].get("yeoul.incomplete-reason", "")
    except urllib.error.HTTPError as error:
        return error.read().decode()


def paused(lake, topic, text):
    wait_until(lambda: text in reason(lake, topic), PATIENCE_SECONDS, f"{topic} is paused: {text}", pause=0.2)


class Commits:
    """A lake that commits through the proxy. Each topic has the numbers from 0 on."""

    def __init__(self, broker, servlet, proxy):
        self.broker, self.servlet, self.proxy, self.producer = broker, servlet, proxy, producer_for(broker)
        self.config, self.counts, self.duckdb = broker.home / "catalog.properties", Counter(), servlet.duckdb()
        self.flags = ["--catalog", proxy.url, "--catalog-config", self.config]
        self.configure()
        self.lake = self.new_lake()

    def new_lake(self, *flags):
        return Lake(self.broker, *self.flags, *NO_GRACE, *flags)

    def configure(self, login=f"credential={CREDENTIAL}", trusts=True):
        trust = f"ssl.truststore.type=PEM\nssl.truststore.location={self.proxy.certificate}" if trusts else ""
        self.config.write_text(f"{login}\nwarehouse=our house\n{trust}")
        self.proxy.tokens.clear()

    def admin(self, *words):
        yeoul(*words, "--bootstrap-server", self.broker.bootstrap)

    def set(self, topic, setting):
        self.admin("configs", "--alter", "--topic", topic, "--add-config", f"yeoul.table.{setting}")

    def drop(self, topic, code=0):
        yeoul("lake", "drop", "--topic", topic, "--location", self.lake.location, *self.flags, "--execute", code=code)

    def select(self, columns, table):
        return self.duckdb.execute(f'select {columns} from lake.topics."{table}" order by _offset').fetchall()

    def add(self, topic, **fields):
        send(self.producer, topic, {"n": self.counts[topic], **fields}, key=str(self.counts[topic]))
        self.counts[topic] += 1

    def settle(self, topic):
        wait_until(lambda: not reason(self.lake, topic), PATIENCE_SECONDS, f"{topic} is complete", pause=0.1)

    def grow(self, topic, **fields):
        self.add(topic, **fields)
        self.settle(topic)
        assert self.select("_kafka_partition, _offset, n", topic) == [(0, n, n) for n in range(self.counts[topic])]

    def start(self, topic, **settings):
        create_topic(self.broker, topic, **settings)
        self.grow(topic)

    def expire(self, topic):
        table = self.servlet.pyiceberg(topic)
        table.maintenance.expire_snapshots().by_ids(
            [it.snapshot_id for it in table.snapshots() if it != table.current_snapshot()]
        ).commit()

    def replace(self, topic):
        """Adds a snapshot like that of a compaction, but with the same files."""
        head = summary(metadata := self.servlet.metadata(topic))
        parent = metadata["snapshots"][-1]
        number = parent["sequence-number"] + 1
        snapshot = {
            **parent,
            "snapshot-id": number,
            "sequence-number": number,
            "parent-snapshot-id": parent["snapshot-id"],
            "summary": {"operation": "replace", "total-records": head["total-records"]},
        }
        updates = [
            {"action": "add-snapshot", "snapshot": snapshot},
            {"action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": number},
        ]
        commit = json.dumps({"requirements": [], "updates": updates})
        status, _ = self.servlet.send("POST", f"/v1/namespaces/topics/tables/{topic}", commit)
        assert status == 200


@pytest.fixture(scope="module")
def broker():
    with new_broker("yeoul") as broker:
        yield broker


@pytest.fixture(scope="module")
def servlet(broker):
    with Servlet(broker.home) as servlet:
        yield servlet


@pytest.fixture(scope="module")
def proxy(broker, servlet):
    with Proxy(servlet, broker.home) as proxy:
        yield proxy


@pytest.fixture(scope="module")
def commits(broker, servlet, proxy):
    commits = Commits(broker, servlet, proxy)
    with commits.lake:
        yield commits


@pytest.fixture(scope="module")
def shared_lake(commits):
    return commits.lake


def test_an_expired_token_and_a_lost_response_leave_each_offset_once(proxy, commits):
    topic = "lost"
    commits.start(topic)
    proxy.tokens.clear()
    proxy.faults[topic] = [lambda forward: same(forward()[0], 200)]
    commits.grow(topic, new="column")

    assert proxy.faults[topic] == []
    assert commits.select("new", topic) == [(None,), ("column",)]


@pytest.mark.nightly
def test_a_commit_that_arrives_late_or_twice_doubles_no_row_also_in_the_error_table(proxy, commits):
    topic = "late"
    commits.start(topic)
    held = []
    proxy.faults[topic] = [
        held.append,
        lambda forward: forward() if held.pop()()[0] == 409 else held.append("applied"),
    ]
    commits.grow(topic)

    assert held == []
    assert proxy.faults[topic] == []

    proxy.faults[topic] = [lambda forward: forward() and forward(), lambda forward: forward() and (504, b"")]
    commits.grow(topic)
    commits.grow(topic)
    proxy.faults[f"{topic}.errors"] = [lambda forward: forward() and None]
    send(commits.producer, topic, "broken")
    commits.settle(topic)
    assert commits.select("_value", f"{topic}.errors") == [(b"broken",)]
    assert not any(proxy.faults.values())


@pytest.mark.nightly
def test_an_absent_catalog_a_wrong_login_and_an_unknown_certificate_pause_a_table(lake, proxy, commits):
    """An absent catalog, a wrong login and an unknown certificate pause a table, and the log has no secret."""
    topic = "logins"
    commits.start(topic)
    proxy.is_down = True
    paused(lake, topic, "cannot use the catalog")
    proxy.is_down = False
    for login, trusts, text in (
        ("credential=a:secret-of-nobody", True, "gave no token"),
        ("token=a", False, "certificate"),
        ("token=secret-of-yesterday", True, "*** has expired"),
    ):
        commits.configure(login, trusts)
        commits.add(topic)
        paused(lake, topic, text)
    commits.configure("token=secret-of-today")
    proxy.tokens.add("secret-of-today")
    commits.grow(topic)
    commits.configure()

    assert "secret-of" not in lake.log.read_text(), "the log has a secret"


@pytest.mark.nightly
def test_columns_widen_and_an_earlier_schema_returns(broker, lake, servlet, commits):
    def totals(topic, column):
        values = servlet.pyiceberg(topic).scan().to_arrow()[column].to_pylist()
        assert [(value,) for value in sorted(values)] == sorted(commits.select(column, topic))
        return commits.duckdb.execute(f"select count(*), sum({column}) from lake.topics.{topic}").fetchone()

    prices = Prices(broker, lake, "prices", {"both": totals})
    for price in PRICES:
        prices.send(price)
        prices.read_complete()
    for columns in ("absent:long", ""):
        declare(broker, lake, "prices", columns)
        prices.read_complete()


@pytest.mark.nightly
def test_upserts_and_tombstones_survive_a_kill_and_yeoul_sql_reads_them(broker, lake, commits):
    topic = "stock"
    create_topic(broker, topic, mode="upsert")
    for key, value in (("a", {"n": 1}), ("b", {"n": 2}), ("c", {"n": 3}), ("a", {"n": 4})):
        send(commits.producer, topic, value, key=key)
        commits.settle(topic)
    lake.kill()
    lake.start()
    send(commits.producer, topic, None, key="b")
    commits.settle(topic)

    assert commits.select("_key, n", topic) == [("c", 3), ("a", 4)]

    shell = Shell(broker)
    install_extensions(shell)
    rows = shell.values(f"select n, _partition from lake.topics.{topic} order by n", f"--catalog={lake.url}")
    assert rows == [[3, 0], [4, 0]]


@pytest.mark.nightly
def test_the_catalog_gets_each_partition_spec(servlet, commits):
    topic = "days"
    commits.start(topic, partition_by="day(_timestamp)")

    for period in ("hour", "day"):
        commits.set(topic, f"partition.by={period}(_timestamp)")
        commits.settle(topic)
        commits.grow(topic)
        assert [str(field.transform) for field in servlet.pyiceberg(topic).spec().fields] == [period]


@pytest.mark.nightly
def test_an_erasure_waits_for_foreign_files_leaves_no_copy_and_names_the_catalog_in_its_receipt(broker, lake, servlet):
    topic = "erased"
    engines = SimpleNamespace(
        location=lake.location,
        get=lake.get,
        complete=lake.complete,
        duckdb=servlet.duckdb,
        refusal=lake.refusal,
        pyiceberg=lambda table, _namespace: servlet.pyiceberg(table),
    )
    # The default statement has a result, which would keep a transaction of DuckDB open.
    erasures = Erasures(broker, engines, secret="set threads = 1")
    kept = erasures.fill(topic)
    file = next(Path(lake.location, "topics", topic).glob("data/*.parquet"))
    copy = shutil.copy(file, file.with_name("foreign.parquet"))
    erasure = erasures.erase(topic)
    wait_for_table(broker, lake, erasure, "foreign.parquet")
    copy.unlink()
    erasures.verify(topic, erasure, kept)

    assert all(Path(it["manifest-list"]).exists() for it in servlet.metadata(topic)["snapshots"]), (
        "the catalog has an erased snapshot"
    )
    assert "external Iceberg catalog" in str(receipt_of(broker, erasure)), "the receipt omits the catalog"


@pytest.mark.nightly
def test_a_foreign_append_rollback_tag_branch_or_column_pauses_only_its_table_until_it_is_undone(
    lake, servlet, commits
):
    topic = "foreign"

    def table():
        return servlet.pyiceberg(topic)

    def move(snapshot):
        table().manage_snapshots().set_current_snapshot(snapshot).commit()

    commits.start(topic)
    commits.start("neighbor")

    # `own` is the snapshot of the lake before a change.
    changes = (
        (lambda: table().append(table().scan().to_arrow()), "changed its rows", lambda: move(own.snapshot_id)),
        (lambda: move(own.parent_snapshot_id), "changed its rows", lambda: move(own.snapshot_id)),
        (
            lambda: table().manage_snapshots().create_tag(own.snapshot_id, "t").commit(),
            "branch `t`",
            lambda: table().manage_snapshots().remove_tag("t").commit(),
        ),
        (
            lambda: table().append(table().scan().to_arrow(), branch="b"),
            "branch `b`",
            lambda: table().manage_snapshots().remove_branch("b").commit(),
        ),
        (
            lambda: table().update_schema().add_column("x", LongType()).commit(),
            "changed its columns",
            lambda: table().update_schema().delete_column("x").commit(),
        ),
    )
    for change, text, undo in changes:
        own = table().current_snapshot()
        change()
        commits.add(topic)
        paused(lake, topic, text)
        commits.grow("neighbor")
        undo()
        commits.grow(topic)
    table().update_schema().update_column("n", doc="a comment").commit()
    commits.expire(topic)
    commits.grow(topic)

    assert table().schema().find_field("n").doc == "a comment"


@pytest.mark.nightly
def test_with_external_maintenance_the_offsets_outlive_all_snapshots_of_the_lake(broker, lake, servlet, proxy, commits):
    """With external maintenance, the offsets outlive all snapshots of the lake, and widenings and erasures are refused."""
    topic = "shared"
    commits.start(topic)
    commits.replace(topic)
    paused(lake, topic, "Set yeoul.table.maintenance=external")
    commits.set(topic, "maintenance=external")
    commits.grow(topic, price=1)
    proxy.faults[topic] = [
        lambda forward: commits.replace(topic) or commits.replace(topic) or commits.expire(topic) or forward()
    ]
    for _ in range(9):
        commits.grow(topic)

    assert summary(servlet.metadata(topic))["total-data-files"] == "11"

    commits.add(topic, price=0.5)
    paused(lake, topic, "`price` must widen")
    commits.set(topic, "columns=price:long")
    commits.grow(topic)
    erasure = erase(broker, topic, "--key", "0")
    wait_for_table(broker, lake, erasure, "cannot erase rows")
    commits.grow(topic)
    commits.drop(topic)
    commits.settle(topic)
    wait_for_table(broker, lake, erasure)
    assert commits.select("n", topic) == [(n,) for n in range(1, commits.counts[topic])]


@pytest.mark.nightly
def test_the_lake_neither_writes_nor_drops_a_foreign_table_and_a_drop_removes_its_own_table(
    broker, lake, servlet, commits
):
    topic = "owned"
    commits.start(topic)
    catalog = servlet.catalog()
    catalog.create_table("topics.theirs", servlet.pyiceberg(topic).schema(), f"{lake.location}/topics/theirs")
    before = servlet.metadata("theirs")
    create_topic(broker, "theirs")
    paused(lake, "theirs", "another table with this name")
    commits.drop("theirs", code=1)

    assert servlet.metadata("theirs") == before

    catalog.rename_table(f"topics.{topic}", "topics.renamed")
    paused(lake, topic, "the catalog lacks the table")
    catalog.rename_table("topics.renamed", f"topics.{topic}")
    commits.grow(topic)
    commits.admin(*DISABLE, topic)
    paused(lake, topic, "does not fill")
    commits.drop(topic)
    assert servlet.metadata(topic) is None
    assert not Path(lake.location, "topics", topic).exists()


@pytest.mark.nightly
def test_a_table_stays_with_its_catalog_and_its_namespace(broker, lake, commits):
    topic = "switched"
    commits.start(topic)
    lake.stop()
    create_topic(broker, "built-in")
    with Lake(broker, "--topics", f"{topic}|built-in") as other:
        other.complete("built-in")
        paused(other, topic, "belongs to an external catalog")
        other.stop()
    yeoul("lake", "drop", "--topic", topic, "--location", lake.location, "--execute", code=1)
    with commits.new_lake("--topics", topic, "--namespace", "other") as other:
        paused(other, topic, "the catalog lacks the table")
        other.stop()
    lake.start()
    paused(lake, "built-in", "belongs to the built-in catalog")
    commits.drop("built-in", code=1)
    commits.grow(topic)


@pytest.mark.nightly
def test_the_lake_follows_the_catalogs_path_and_separator_and_creates_each_level_of_a_namespace(
    broker, lake, servlet, proxy, commits
):
    topic = "db.public.Orders"
    create_topic(broker, topic)
    commits.add(topic)
    with Lake(
        broker,
        "--catalog",
        f"{proxy.url}/branch",
        "--catalog-config",
        commits.config,
        "--topics",
        topic,
        "--namespace",
        "our_firm.kafka",
        location=f"{lake.location}-nested",
    ) as nested:
        nested.complete(topic)

    _, body = servlet.send("GET", f"/v1/namespaces/our_firm%2Ekafka/tables/{topic}")
    assert summary(json.loads(body)["metadata"])["total-records"] == "1"

    created = [
        json.loads(body)["namespace"]
        for _, path, body in proxy.requests
        if path.endswith("/namespaces") and b"our_firm" in body
    ]
    assert created == [["our_firm"], ["our_firm", "kafka"]]


@pytest.mark.nightly
def test_a_drop_does_not_trust_a_gateways_404_and_forbids_the_catalog_to_purge(lake, proxy, commits):
    """A drop does not trust a gateway's 404, and forbids the catalog to purge the folder of the next table."""
    topic = "dropped"
    commits.start(topic)
    proxy.has_route = False
    try:
        commits.drop(topic, code=1)
        paused(lake, topic, "no Iceberg catalog answers")
    finally:
        proxy.has_route = True
    commits.drop(topic)

    queries = {path.partition("?")[2] for method, path, _ in proxy.requests if method == "DELETE"}
    assert queries == {"purgeRequested=false"}

    commits.grow(topic)


@pytest.mark.nightly
def test_a_drop_with_a_wrong_namespace_warns_and_the_right_one_removes_the_entry(lake, servlet, commits):
    topic = "misplaced"
    commits.start(topic)
    commits.admin(*DISABLE, topic)
    paused(lake, topic, "does not fill")

    for flags in (
        [],
        ["--namespace=other"],
        ["--namespace=other", "--output=json"],
        ["--namespace=other", "--execute"],
    ):
        printed = yeoul("lake", "drop", "--topic", topic, "--location", lake.location, *commits.flags, *flags).stdout
        assert ("catalog lacks the table" in printed and "--namespace" in printed) == bool(flags)

    commits.drop(topic)
    assert servlet.metadata(topic) is None


@pytest.mark.nightly
def test_two_writers_without_a_common_group_leave_each_offset_once(proxy, commits):
    topic = "rivals"
    commits.start(topic)

    with commits.new_lake("--topics", topic, "--group", "rival") as rival:
        for _ in range(4):
            # The rival commits the same row while the first commit is under way.
            proxy.faults[topic] = [lambda forward: rival.complete(topic) and forward()]
            commits.grow(topic)
            assert proxy.faults[topic] == []


@pytest.mark.nightly
def test_killed_writers_leave_each_flight_and_each_error_once(broker, lake, commits):
    lake.stop()
    with commits.new_lake("--topics", "flights", *WATCHED_COMMITS) as writer:
        crashes = Crashes(broker, writer, kills=5, count=24_000)
        crashes.produce()

    assert commits.duckdb.execute(TOTALS.format("_kafka_partition", "lake.topics.flights")).fetchone() == crashes.totals
    assert len(commits.select("_value", "flights.errors")) == crashes.broken
