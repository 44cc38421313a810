"""The content and the upkeep of tables. Each check has its own topic."""

import json
import shutil
import socket
import tempfile
import urllib.error
from contextlib import ExitStack, closing
from pathlib import Path
from unittest.mock import patch

from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, NewTopic

from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, duckdb_with_iceberg, producer_for, send, summary
from tests.data.sql.shell import Shell
from tests.harness.broker import Broker
from tests.harness.checks import Failure, check, same, wait_until
from tests.harness.suite import NIGHTLY
from tests.harness.wire import Connection


class Tables:
    def __init__(self, broker, lake):
        self.broker, self.lake = broker, lake
        self.producer, self.duckdb = producer_for(broker), lake.duckdb()
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})

    def rows(self, topic, columns):
        """Runs a query in a single transaction, as DuckDB's shell does. `sql()` would load the table twice."""
        query = f'select {columns} from lake.topics."{topic}" order by _partition, _offset'
        with self.duckdb.cursor() as cursor:
            return cursor.begin().execute(query).fetchall()

    def fresh_and_merged(self):
        create_topic(self.broker, "t-fresh")
        same(self.rows("t-fresh", "*"), [])
        for number in range(20):
            send(self.producer, "t-fresh", {"n": number})
            same(self.rows("t-fresh", "n"), [(n,) for n in range(number + 1)])
            if number == 5:
                running = self.lake.pyiceberg("t-fresh").scan()
        wait_until(
            lambda: int(summary(self.lake.metadata("t-fresh"))["total-data-files"]) < 8,
            PATIENCE_SECONDS,
            "the files are merged",
        )
        same(self.rows("t-fresh", "n"), [(n,) for n in range(20)])
        same(sorted(running.to_arrow()["n"].to_pylist()), list(range(6)))

    def columns(self):
        create_topic(self.broker, "t-columns")
        send(
            self.producer,
            "t-columns",
            {"n": 1, "legs": [{"to": "ICN"}]},
            key="여울",
            headers=[("a", b"\xff\\"), ("a", None)],
            timestamp=1234,
        )
        same(
            self.rows("t-columns", "_key, _headers, epoch_ms(_timestamp)"),
            [("여울", [{"key": "a", "value": "\\xFF\\x5C"}, {"key": "a", "value": None}], 1234)],
        )
        send(
            self.producer,
            "t-columns",
            {"n": "two", "legs": [{"to": "JFK", "km": 1.5}], "plane": {"is new": True}},
            None,
            b"{broken",
        )
        expected = [
            ({"text": "1"}, [{"to": "ICN", "km": None}], None, None),
            ({"text": "two"}, [{"to": "JFK", "km": 1.5}], {"is new": True}, None),
            (None, None, None, None),
        ]
        same(self.rows("t-columns", "n, legs, plane, _rest"), expected)
        found = (
            self.lake.pyiceberg("t-columns")
            .scan()
            .to_arrow()
            .sort_by("_offset")
            .select(["n", "legs", "plane", "_rest"])
        )
        # PyIceberg turns a null list of structs into an empty list.
        same([tuple(row.values()) for row in found.to_pylist()][:2], expected[:2])
        same(self.rows("t-columns.errors", "_offset, _value, _error"), [(3, b"{broken", "the value is not valid JSON")])
        same(self.lake.metadata("T-Columns")["location"], f"file://{self.lake.location}/topics/t-columns")
        same(self.lake.log.read_text().count("no type holds all values of `n`"), 1)
        same(self.lake.pyiceberg("t-columns").inspect.entries().num_rows > 0, True)

    def raw_values(self):
        create_topic(self.broker, "t-raw")
        send(self.producer, "t-raw", b"1,UA", b"\x00\xff")
        same(self.rows("t-raw", "_value"), [(b"1,UA",), (b"\x00\xff",)])

    def settings(self):
        create_topic(
            self.broker, "t-settings", columns="price:double,at:timestamptz", format="json", retention_ms="86400000"
        )
        send(self.producer, "t-settings", {"price": 1}, timestamp=1000)
        self.lake.complete("t-settings")
        send(self.producer, "t-settings", {"price": 2, "at": "1970-01-01T09:00:01+09:00"})
        wait_until(
            lambda: self.rows("t-settings", 'price, typeof(price), epoch_ms("at")') == [(2, "DOUBLE", 1000)],
            PATIENCE_SECONDS,
            "retention deletes the old row",
        )

    def transactions(self):
        create_topic(self.broker, "t-transactions")
        producer = producer_for(self.broker, **{"transactional.id": "lake"})
        producer.init_transactions(PATIENCE_SECONDS)
        for number, end in enumerate(
            [producer.commit_transaction, producer.abort_transaction, producer.commit_transaction, None]
        ):
            producer.begin_transaction()
            send(producer, "t-transactions", {"n": number})
            end and end(PATIENCE_SECONDS)
        same(self.rows("t-transactions", "n"), [(0,), (2,)])
        same(self.lake.metadata("t-transactions")["properties"]["yeoul.complete"], "true")
        producer.abort_transaction(PATIENCE_SECONDS)

    def changes_of_the_topic(self):
        create_topic(self.broker, "t-changes")
        send(self.producer, "t-changes", {"n": 0})
        self.lake.complete("t-changes")
        self.admin.create_partitions([NewPartitions("t-changes", 2)])["t-changes"].result(30)
        send(producer_for(self.broker), "t-changes", {"n": 1}, partition=1)
        same(self.rows("t-changes", "n, _partition"), [(0, 0), (1, 1)])
        self.admin.delete_topics(["t-changes"])["t-changes"].result(30)
        same(self.rows("t-changes", "n"), [(0,), (1,)])
        create_topic(self.broker, "t-changes")
        send(producer_for(self.broker), "t-changes", {"n": 2})
        same(sorted(self.rows("t-changes", "n, _offset")), [(0, 0), (1, 0), (2, 0)])

    def refill(self):
        create_topic(self.broker, "t-refill")
        send(self.producer, "t-refill", {"n": 0}, {"n": 1})
        self.lake.complete("t-refill")
        deletion = {
            "topics": [{"name": "t-refill", "partitions": [{"partition_index": 0, "offset": 1}]}],
            "timeout_ms": 30_000,
        }
        with closing(Connection(self.broker.port)) as connection:
            same(connection.ask("DeleteRecords", 2, deletion)["topics"][0]["partitions"][0]["low_watermark"], 1)
        shutil.rmtree(Path(self.lake.location, "topics", "t-refill"))
        send(self.producer, "t-refill", {"n": 2})
        same(self.rows("t-refill", "n"), [(1,), (2,)])

    def two_processes(self):
        create_topic(self.broker, "t-two")
        with Lake(self.broker, "--topics", "t-two", "--group", "other") as other:
            for number, lake in enumerate([self.lake, other, self.lake, other]):
                send(self.producer, "t-two", {"n": number})
                same(summary(lake.complete("t-two"))["total-records"], str(number + 1))
            other.stop()
        same(self.rows("t-two", "n"), [(0,), (1,), (2,), (3,)])

    def other_cluster(self):
        before = self.lake.complete("t-raw")
        with (
            patch("tests.harness.broker.CLUSTER_ID", "YW5vdGhlci1jbHVzdGVyIQ"),
            tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home,
            Broker(home, "yeoul") as broker,
        ):
            create_topic(broker, "t-raw")
            send(producer_for(broker), "t-raw", b"foreign")
            with Lake(broker, location=self.lake.location) as other:
                try:
                    other.metadata("t-raw")
                    raise Failure("the catalog served the table of another cluster")
                except urllib.error.HTTPError as error:
                    check("Set another --location" in json.load(error)["error"]["message"], other.last_words())
                shell = Shell(broker)
                shell.fails("from lake.topics.t-raw", f"--catalog={other.url}", says="Set another --location")
                if NIGHTLY:
                    wait_until(
                        lambda: (
                            b"t-raw" in shell.yeoul("consumer-groups", "--describe", "--group", "yeoul-lake").stdout
                        ),
                        PATIENCE_SECONDS,
                        "the group shows the lag of the failed table",
                        pause=1,
                    )
        same(self.lake.complete("t-raw")["snapshots"], before["snapshots"])

    def damaged_file(self):
        create_topic(self.broker, "t-damaged")
        for number in range(9):
            send(self.producer, "t-damaged", {"n": number})
            self.lake.complete("t-damaged")
            if number == 0:
                (file,) = Path(self.lake.location, "topics", "t-damaged", "data").iterdir()
                check(file.stat().st_mode & 0o007 == 0, "other users can read the file")
                file.write_bytes(file.read_bytes().replace(b"PAR1", b"PAR2", 1))
        wait_until(
            lambda: summary(self.lake.metadata("t-damaged"))["total-data-files"] == "2",
            PATIENCE_SECONDS,
            "the other files are merged",
        )
        check(file.name in self.lake.log.read_text(), self.lake.last_words())

    def silent_connections(self):
        with ExitStack() as stack:
            address = ("127.0.0.1", int(self.lake.url.rpartition(":")[2]))
            silent = [stack.enter_context(socket.create_connection(address, 30)) for _ in range(520)]
            self.lake.get("config")
            same(silent[0].recv(1), b"")

    def lag(self):
        def committed():
            request = [ConsumerGroupTopicPartitions("yeoul-lake", [TopicPartition("t-fresh", 0)])]
            return self.admin.list_consumer_group_offsets(request)["yeoul-lake"].result(30).topic_partitions[0].offset

        wait_until(lambda: committed() == 20, PATIENCE_SECONDS, "the group has the table's offset", pause=0.3)
        late = ConsumerGroupTopicPartitions("yeoul-lake", [TopicPartition("t-fresh", 0, 5)])
        same(self.admin.alter_consumer_group_offsets([late])["yeoul-lake"].result(30).topic_partitions[0].error, None)
        wait_until(lambda: committed() == 20, PATIENCE_SECONDS, "the lake corrects a former owner's offset", pause=0.3)

    def refusals(self):
        self.admin.create_topics([NewTopic("plain", 1, 1)])["plain"].result(30)
        tables = "namespaces/topics/tables"
        for status, path, options in [
            (404, f"{tables}/plain", {}),
            (404, f"{tables}/..", {}),
            (404, "namespaces/other", {}),
            (403, f"{tables}/t-raw", {"method": "DELETE"}),
            (403, tables, {"headers": {"Host": "evil.test"}}),
            (403, tables, {"headers": {"Origin": "http://evil.test"}}),
            (403, tables, {"headers": {"Sec-Fetch-Site": "cross-site"}}),
        ]:
            try:
                self.lake.get(path, **options)
                raise Failure(f"the catalog accepted {path} with {options}")
            except urllib.error.HTTPError as error:
                same((error.code, json.load(error)["error"]["code"]), (status, status))
        names = {table["name"] for table in self.lake.get(tables)["identifiers"]}
        check({"t-raw", "t-columns.errors"} <= names and "plain" not in names, f"the catalog lists {names}")

    def without_broker(self):
        self.broker.kill()
        metadata = self.lake.metadata("t-fresh")
        same((metadata["properties"]["yeoul.complete"], summary(metadata)["total-records"]), ("false", "20"))
        check("cannot read the topic" in metadata["properties"]["yeoul.incomplete-reason"], f"{metadata['properties']}")
        self.broker.restart()
        send(self.producer, "t-fresh", {"n": 20})
        same(summary(self.lake.complete("t-fresh"))["total-records"], "21")
        self.lake.stop()
        same(
            duckdb_with_iceberg()
            .sql(f"select count(*) from iceberg_scan('{self.lake.location}/topics/t-fresh')")
            .fetchone(),
            (21,),
        )
