"""`yeoul lake --catalog` commits each offset once. The engines read from the servlet, and not through the lake."""

import json
import shutil
import subprocess
import tempfile
import urllib.error
from collections import Counter
from pathlib import Path
from types import SimpleNamespace

from pyiceberg.types import LongType

from tests.data.lake.crashes import TOTALS, Crashes
from tests.data.lake.erasure import DISABLE, NO_GRACE, Erasures, erase, receipt_of, wait_for_table, yeoul
from tests.data.lake.lakes import (
    PATIENCE_SECONDS,
    Lake,
    create_topic,
    declare,
    load_extension,
    producer_for,
    send,
    summary,
)
from tests.data.lake.servlet import Servlet
from tests.data.lake.servlet.proxy import CREDENTIAL, Proxy
from tests.data.lake.widening import PRICES, Prices
from tests.data.sql.shell import DUCKDB, Shell
from tests.harness.broker import Broker
from tests.harness.checks import check, same, wait_until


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
        return yeoul(*words, "--bootstrap-server", self.broker.bootstrap)

    def set(self, topic, setting):
        self.admin("configs", "--alter", "--topic", topic, "--add-config", f"yeoul.table.{setting}")

    def drop(self, topic, code=0):
        yeoul(
            "lake", "drop", "--topic", topic, "--location", self.lake.location, *self.flags, "--execute", codes=(code,)
        )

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
        same(self.select("_kafka_partition, _offset, n", topic), [(0, n, n) for n in range(self.counts[topic])])

    def start(self, topic, **settings):
        create_topic(self.broker, topic, **settings)
        self.grow(topic)

    def lost_response(self, topic="lost"):
        """an expired token and a lost response leave each offset once"""
        self.start(topic)
        self.proxy.tokens.clear()
        self.proxy.faults[topic] = [lambda forward: same(forward()[0], 200)]
        self.grow(topic, new="column")
        same((self.proxy.faults[topic], self.select("new", topic)), ([], [(None,), ("column",)]))

    def late_commits(self, topic="late"):
        """a commit that arrives late or twice doubles no row, also in the error table"""
        self.start(topic)
        held = []
        self.proxy.faults[topic] = [
            held.append,
            lambda forward: forward() if held.pop()()[0] == 409 else held.append("applied"),
        ]
        self.grow(topic)
        same((held, self.proxy.faults[topic]), ([], []))
        self.proxy.faults[topic] = [lambda forward: forward() and forward(), lambda forward: forward() and (504, b"")]
        self.grow(topic)
        self.grow(topic)
        self.proxy.faults[f"{topic}.errors"] = [lambda forward: forward() and None]
        send(self.producer, topic, "broken")
        self.settle(topic)
        same((self.select("_value", f"{topic}.errors"), any(self.proxy.faults.values())), ([(b"broken",)], False))

    def logins(self, topic="logins"):
        """an absent catalog, a wrong login and an unknown certificate pause a table, and the log has no secret"""
        self.start(topic)
        self.proxy.is_down = True
        paused(self.lake, topic, "cannot use the catalog")
        self.proxy.is_down = False
        for login, trusts, text in (
            ("credential=a:secret-of-nobody", True, "gave no token"),
            ("token=a", False, "certificate"),
            ("token=secret-of-yesterday", True, "*** has expired"),
        ):
            self.configure(login, trusts)
            self.add(topic)
            paused(self.lake, topic, text)
        self.configure("token=secret-of-today")
        self.proxy.tokens.add("secret-of-today")
        self.grow(topic)
        self.configure()
        check("secret-of" not in self.lake.log.read_text(), "the log has a secret")

    def widening(self):
        """columns widen, and an earlier schema returns"""

        def totals(topic, column):
            values = self.servlet.pyiceberg(topic).scan().to_arrow()[column].to_pylist()
            same([(value,) for value in sorted(values)], sorted(self.select(column, topic)))
            return self.duckdb.execute(f"select count(*), sum({column}) from lake.topics.{topic}").fetchone()

        prices = Prices(self.broker, self.lake, "prices", {"both": totals})
        for price in PRICES:
            prices.send(price)
            prices.read_complete()
        for columns in ("absent:long", ""):
            declare(self.broker, self.lake, "prices", columns)
            prices.read_complete()

    def upserts(self, topic="stock"):
        """upserts and tombstones survive a kill, and `yeoul sql` reads them"""
        create_topic(self.broker, topic, mode="upsert")
        for key, value in (("a", {"n": 1}), ("b", {"n": 2}), ("c", {"n": 3}), ("a", {"n": 4})):
            send(self.producer, topic, value, key=key)
            self.settle(topic)
        self.lake.kill()
        self.lake.start()
        send(self.producer, topic, None, key="b")
        self.settle(topic)
        same(self.select("_key, n", topic), [("c", 3), ("a", 4)])
        shell = Shell(self.broker)
        installs = ";".join(
            load_extension(name).replace("load", "install", 1) for name in ("httpfs", "avro", "iceberg")
        )
        subprocess.run([DUCKDB, "-c", installs], env=shell.environment, check=True)
        same(
            shell.values(f"select n, _partition from lake.topics.{topic} order by n", f"--catalog={self.lake.url}"),
            [[3, 0], [4, 0]],
        )

    def partitions(self, topic="days"):
        """the catalog gets each partition spec"""
        self.start(topic, partition_by="day(_timestamp)")
        for period in ("hour", "day"):
            self.set(topic, f"partition.by={period}(_timestamp)")
            self.settle(topic)
            self.grow(topic)
            same([str(field.transform) for field in self.servlet.pyiceberg(topic).spec().fields], [period])

    def erasure(self, topic="erased"):
        """an erasure waits for foreign files, leaves no copy, and names the catalog in its receipt"""
        engines = SimpleNamespace(
            location=self.lake.location,
            get=self.lake.get,
            complete=self.lake.complete,
            duckdb=self.servlet.duckdb,
            pyiceberg=self.servlet.pyiceberg,
        )
        # The default statement has a result, which would keep a transaction of DuckDB open.
        erasures = Erasures(self.broker, engines, secret="set threads = 1")
        kept = erasures.fill(topic)
        file = next(Path(self.lake.location, "topics", topic).glob("data/*.parquet"))
        copy = shutil.copy(file, file.with_name("foreign.parquet"))
        erasure = erasures.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "foreign.parquet")
        copy.unlink()
        erasures.verify(topic, erasure, kept)
        check(
            all(Path(it["manifest-list"]).exists() for it in self.servlet.metadata(topic)["snapshots"]),
            "the catalog has an erased snapshot",
        )
        check("external Iceberg catalog" in str(receipt_of(self.broker, erasure)), "the receipt omits the catalog")

    def foreign_changes(self, topic="foreign"):
        """a foreign append, rollback, tag, branch or column pauses only its table, until it is undone"""

        def table():
            return self.servlet.pyiceberg(topic)

        def move(snapshot):
            table().manage_snapshots().set_current_snapshot(snapshot).commit()

        self.start(topic)
        self.start("neighbor")
        for change, text, undo in (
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
        ):
            own = table().current_snapshot()
            change()
            self.add(topic)
            paused(self.lake, topic, text)
            self.grow("neighbor")
            undo()
            self.grow(topic)
        table().update_schema().update_column("n", doc="a comment").commit()
        self.expire(topic)
        self.grow(topic)
        same(table().schema().find_field("n").doc, "a comment")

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
        same(
            self.servlet.send(
                "POST", f"/v1/namespaces/topics/tables/{topic}", json.dumps({"requirements": [], "updates": updates})
            )[0],
            200,
        )

    def maintenance(self, topic="shared"):
        """with external maintenance, the offsets outlive all snapshots of the lake, and widenings and erasures are refused"""
        self.start(topic)
        self.replace(topic)
        paused(self.lake, topic, "Set yeoul.table.maintenance=external")
        self.set(topic, "maintenance=external")
        self.grow(topic, price=1)
        self.proxy.faults[topic] = [
            lambda forward: self.replace(topic) or self.replace(topic) or self.expire(topic) or forward()
        ]
        for _ in range(9):
            self.grow(topic)
        same(summary(self.servlet.metadata(topic))["total-data-files"], "11")
        self.add(topic, price=0.5)
        paused(self.lake, topic, "`price` must widen")
        self.set(topic, "columns=price:long")
        self.grow(topic)
        erasure = erase(self.broker, topic, "--key", "0")
        wait_for_table(self.broker, self.lake, erasure, "cannot erase rows")
        self.grow(topic)
        self.drop(topic)
        self.settle(topic)
        wait_for_table(self.broker, self.lake, erasure)
        same(self.select("n", topic), [(n,) for n in range(1, self.counts[topic])])

    def ownership(self, topic="owned"):
        """the lake neither writes nor drops a foreign table, and a drop removes its own table"""
        self.start(topic)
        catalog = self.servlet.catalog()
        catalog.create_table(
            "topics.theirs", self.servlet.pyiceberg(topic).schema(), f"{self.lake.location}/topics/theirs"
        )
        before = self.servlet.metadata("theirs")
        create_topic(self.broker, "theirs")
        paused(self.lake, "theirs", "another table with this name")
        self.drop("theirs", code=1)
        same(self.servlet.metadata("theirs"), before)
        catalog.rename_table(f"topics.{topic}", "topics.renamed")
        paused(self.lake, topic, "the catalog lacks the table")
        catalog.rename_table("topics.renamed", f"topics.{topic}")
        self.grow(topic)
        self.admin(*DISABLE, topic)
        paused(self.lake, topic, "does not fill")
        self.drop(topic)
        same((self.servlet.metadata(topic), Path(self.lake.location, "topics", topic).exists()), (None, False))

    def switching(self, topic="switched"):
        """a table stays with its catalog and its namespace"""
        self.start(topic)
        self.lake.stop()
        create_topic(self.broker, "built-in")
        with Lake(self.broker, "--topics", f"{topic}|built-in") as other:
            other.complete("built-in")
            paused(other, topic, "belongs to an external catalog")
            other.stop()
        yeoul("lake", "drop", "--topic", topic, "--location", self.lake.location, "--execute", codes=(1,))
        with self.new_lake("--topics", topic, "--namespace", "other") as other:
            paused(other, topic, "the catalog lacks the table")
            other.stop()
        self.lake.start()
        paused(self.lake, "built-in", "belongs to the built-in catalog")
        self.drop("built-in", code=1)
        self.grow(topic)

    def addresses(self, topic="db.public.Orders"):
        """the lake follows the catalog's path and separator, and creates each level of a namespace"""
        create_topic(self.broker, topic)
        self.add(topic)
        with Lake(
            self.broker,
            "--catalog",
            f"{self.proxy.url}/branch",
            "--catalog-config",
            self.config,
            "--topics",
            topic,
            "--namespace",
            "our_firm.kafka",
            location=f"{self.lake.location}-nested",
        ) as lake:
            lake.complete(topic)
        same(
            summary(
                json.loads(self.servlet.send("GET", f"/v1/namespaces/our_firm%2Ekafka/tables/{topic}")[1])["metadata"]
            )["total-records"],
            "1",
        )
        created = [
            json.loads(body)["namespace"]
            for _, path, body in self.proxy.requests
            if path.endswith("/namespaces") and b"our_firm" in body
        ]
        same(created, [["our_firm"], ["our_firm", "kafka"]])

    def drops(self, topic="dropped"):
        """a drop does not trust a gateway's 404, and forbids the catalog to purge the folder of the next table"""
        self.start(topic)
        self.proxy.has_route = False
        try:
            self.drop(topic, code=1)
            paused(self.lake, topic, "no Iceberg catalog answers")
        finally:
            self.proxy.has_route = True
        self.drop(topic)
        same(
            {path.partition("?")[2] for method, path, _ in self.proxy.requests if method == "DELETE"},
            {"purgeRequested=false"},
        )
        self.grow(topic)

    def wrong_namespace(self, topic="misplaced"):
        """a drop with a wrong namespace warns, and the right one removes the entry"""
        self.start(topic)
        self.admin(*DISABLE, topic)
        paused(self.lake, topic, "does not fill")
        for flags in (
            [],
            ["--namespace=other"],
            ["--namespace=other", "--output=json"],
            ["--namespace=other", "--execute"],
        ):
            printed = yeoul("lake", "drop", "--topic", topic, "--location", self.lake.location, *self.flags, *flags)
            same("catalog lacks the table" in printed and "--namespace" in printed, bool(flags))
        self.drop(topic)
        same(self.servlet.metadata(topic), None)

    def two_writers(self, topic="rivals"):
        """two writers without a common group leave each offset once"""
        self.start(topic)
        with self.new_lake("--topics", topic, "--group", "rival") as rival:
            for _ in range(4):
                # The rival commits the same row while the first commit is under way.
                self.proxy.faults[topic] = [lambda forward: rival.complete(topic) and forward()]
                self.grow(topic)
                same(self.proxy.faults[topic], [])

    def kills(self):
        """killed writers leave each flight and each error once"""
        self.lake.stop()
        with self.new_lake(
            "--topics", "flights", "--commit-interval-ms", "100", "--log-level", "info,yeoul_lake=debug"
        ) as lake:
            crashes = Crashes(self.broker, lake, kills=5, count=24_000)
            crashes.produce()
        same(self.duckdb.execute(TOTALS.format("_kafka_partition", "lake.topics.flights")).fetchone(), crashes.totals)
        same(len(self.select("_value", "flights.errors")), crashes.broken)


LONG_CASES = [
    Commits.late_commits,
    Commits.logins,
    Commits.widening,
    Commits.upserts,
    Commits.partitions,
    Commits.erasure,
    Commits.foreign_changes,
    Commits.maintenance,
    Commits.ownership,
    Commits.switching,
    Commits.addresses,
    Commits.drops,
    Commits.wrong_namespace,
    Commits.two_writers,
    Commits.kills,
]


def run(suite):
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home,
        Broker(home, "yeoul") as broker,
        Servlet(home) as servlet,
        Proxy(servlet, broker.home) as proxy,
    ):
        commits = Commits(broker, servlet, proxy)
        with commits.lake:
            for case in [
                Commits.lost_response,
                *(LONG_CASES if suite.nightly("external catalog: faults and foreign changes") else []),
            ]:
                if not suite.step(f"external catalog: {case.__doc__}", case, commits):
                    print(f"-- last lines of the lake's log:\n{commits.lake.last_words()}", flush=True)
