"""Erased records vanish from each file of a table, and `yeoul lake drop` deletes a table."""

import json
import os
import shutil
import subprocess
import tempfile
import zlib

import pyarrow
from pyarrow import fs, parquet
from pyiceberg.avro.decoder import StreamingBinaryDecoder

from tests.data.lake.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.broker import REPOSITORY, Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until

# It is the highest value of its columns, and short enough for their bounds.
SECRET = "zz-secret"
NO_GRACE = ("--erasure-grace-ms", "0")
DISABLE = ("configs", "--alter", "--delete-config", "yeoul.table.enable", "--topic")


def yeoul(*words, codes=(0,), environment=None):
    done = subprocess.run(
        [yeoul_binary(), *words], capture_output=True, text=True, timeout=PATIENCE_SECONDS, env=environment
    )
    check(done.returncode in codes, f"{words} exited with {done.returncode}: {done.stderr}")
    return done.stdout


def erase(broker, topic, *selection, code=0):
    """Returns the id of the new erasure, which follows the earlier ones."""
    printed = yeoul(
        "erase",
        "--bootstrap-server",
        broker.bootstrap,
        "--topic",
        topic,
        *selection,
        "--execute",
        "--output",
        "json",
        codes=(code,),
    )
    return json.loads(printed)["erasures"][-1]["id"]


def receipt_of(broker, erasure):
    """Returns the receipt, and its place for the table."""
    receipt = json.loads(yeoul("erase", "--bootstrap-server", broker.bootstrap, "--status", erasure, codes=(0, 1)))
    return receipt, next((place for place in receipt["places"] if place["kind"] == "table"), {})


def wait_for_table(broker, lake, erasure, obstacle=None):
    """Waits until the receipt has this obstacle for the table, or else until the table is erased and the erasure is complete."""

    def reached():
        # A listing makes the lake read the erasures at once.
        lake.get("namespaces/topics/tables")
        receipt, table = receipt_of(broker, erasure)
        if obstacle:
            return receipt["state"] == "pending" and obstacle in (table.get("obstacle") or "")
        return receipt["state"] == "complete" and table.get("state") == "erased"

    wait_until(reached, PATIENCE_SECONDS, f"the receipt says of the table: {obstacle or 'erased'}", pause=0.2)


def decoded(path, content):
    """All pages and statistics of Parquet, or all blocks of Avro."""
    if ".parquet" in path:
        file = parquet.ParquetFile(pyarrow.BufferReader(content))
        return repr((file.read().drop_columns("_timestamp").to_pylist(), file.metadata.to_dict())).encode()
    # The last 16 bytes of Avro also end its header and each block.
    blocks = map(StreamingBinaryDecoder, content.split(content[-16:])[1:-1] if ".avro" in path else [])
    return b"".join(zlib.decompress(block.read_bytes(), -15) for block in blocks if block.read_int())


class Erasures:
    """Each topic has the key `erased` in a merged file, in a small file and in the error table."""

    def __init__(self, broker, lake, storage=None, secret="select 1", properties=None):
        self.broker, self.lake, self.producer = broker, lake, producer_for(broker)
        self.storage, self.properties = storage or fs.LocalFileSystem(), properties or {}
        self.duckdb = lake.duckdb().execute(secret)

    def admin(self, *words):
        yeoul(*words, "--bootstrap-server", self.broker.bootstrap)

    def files(self, topic):
        folders = (f"{self.lake.location.rpartition('://')[2]}/{kind}/{topic}" for kind in ("topics", "errors"))
        listings = (
            self.storage.get_file_info(fs.FileSelector(folder, allow_not_found=True, recursive=True))
            for folder in folders
        )
        return [info.path for listing in listings for info in listing if info.is_file]

    def copies(self, topic):
        """The extensions of the files that contain the secret."""
        try:
            contents = [(path, self.storage.open_input_file(path).read()) for path in self.files(topic)]
        except FileNotFoundError:
            # The lake renamed or deleted a listed file. Skipping it could hide a copy under the new name.
            return self.copies(topic)
        return {
            path.rpartition(".")[2] for path, content in contents if SECRET.encode() in content + decoded(path, content)
        }

    def rows(self, topic):
        query = 'select to_json(t) from lake.topics."{}" t'
        return sorted(
            row for table in (topic, f"{topic}.errors") for (row,) in self.duckdb.sql(query.format(table)).fetchall()
        )

    def fill(self, topic, erased="erased", **settings):
        """Returns the rows that must stay."""
        create_topic(self.broker, topic, **settings)
        # The second price widens its column, which rewrites the first file.
        for price in (1, 2.5):
            for key, text in (("a", "first"), (erased, SECRET), ("b", "last")):
                value = {"text": text, "price": price, "items": [{"tags": [text, None]}, {}]}
                send(self.producer, topic, value, f"broken {text}", key=key, headers={"h": text})
            self.lake.complete(topic)
        same(self.copies(topic), {"parquet", "avro"})
        kept = [row for row in self.rows(topic) if SECRET not in row]
        same(len(kept), 8)
        return kept

    def erase(self, topic):
        return erase(self.broker, topic, "--key", "erased")

    def verify(self, topic, erasure, kept):
        wait_for_table(self.broker, self.lake, erasure)
        same(self.copies(topic), set())
        same(self.rows(topic), kept)
        scan = self.lake.pyiceberg(topic, **self.properties).scan(row_filter="text = 'last' and price > 2")
        same(scan.to_arrow()["_offset"].to_pylist(), [10])

    def grace(self, topic):
        """The lake has no grace afterwards."""
        kept = self.fill(topic)
        running = self.lake.pyiceberg(topic, **self.properties).scan()
        send(self.producer, topic, {"text": SECRET}, key="erased")
        erasure = self.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "old files stay")
        same(self.rows(topic), kept)
        same(len(running.to_arrow()), 6)
        self.lake.kill()
        self.lake.command += NO_GRACE
        self.lake.start()
        self.verify(topic, erasure, kept)

    def only_in_table(self, topic="t-expired"):
        """The table has the key without its envelope."""
        key = json.dumps({"schema": {"type": "string", "optional": False}, "payload": "erased"})
        kept, file = self.fill(topic, key), self.broker.home / "offsets.json"
        file.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": 11}]}))
        self.admin("delete-records", "--offset-json-file", file)
        self.verify(topic, erase(self.broker, topic, "--key", key, code=3), kept)

    def lake_was_down(self):
        kept = {topic: self.fill(topic) for topic in ("t-disabled-before", "t-disabled", "t-deleted", "t-again")}
        self.lake.kill()
        create_topic(self.broker, "t-new")
        send(self.producer, "t-new", {"text": SECRET}, key="erased")
        self.admin(*DISABLE, "t-disabled-before")
        erasures = {topic: self.erase(topic) for topic in (*kept, "t-new")}
        self.admin(*DISABLE, "t-disabled")
        self.admin("topics", "--delete", "--topic", "t-deleted|t-again")
        create_topic(self.broker, "t-again")
        send(producer_for(self.broker), "t-again", *[{"text": "reused"}] * 3, key="erased")
        self.lake.start()
        self.lake.complete("t-again")
        reused = [row for row in self.rows("t-again") if "reused" in row]
        same(len(reused), 3)
        kept["t-again"] = sorted(kept["t-again"] + reused)
        for topic, rows in kept.items():
            self.verify(topic, erasures[topic], rows)
        wait_for_table(self.broker, self.lake, erasures["t-new"])
        progress = json.loads(self.lake.complete("t-new")["snapshots"][-1]["summary"]["yeoul.progress"])
        same((progress["partitions"]["0"]["offset"], progress["skipped-offsets"], self.copies("t-new")), (1, 0, set()))

    def lost_rows(self, topic="t-lost"):
        create_topic(self.broker, topic)
        send(self.producer, topic, {"text": "first"}, key="a")
        self.lake.complete(topic)
        self.broker.stop()
        data = next(self.broker.home.rglob(f"{topic}-0")).parent
        with tempfile.TemporaryDirectory() as backup:
            shutil.copytree(data, backup, dirs_exist_ok=True)
            # The lost record gets a later epoch than the erasure.
            for _ in range(2):
                self.broker.restart()
                send(producer_for(self.broker), topic, {"text": SECRET}, key="erased")
                self.lake.complete(topic)
                self.broker.stop()
            self.lake.kill()
            shutil.rmtree(data)
            shutil.copytree(backup, data)
        self.broker.restart()
        self.admin(*DISABLE, topic)
        erasure = erase(self.broker, topic, "--key", "erased", code=3)
        self.lake.start()
        wait_for_table(self.broker, self.lake, erasure)
        same((self.copies(topic), self.lake.pyiceberg(topic).scan().to_arrow()["text"].to_pylist()), (set(), ["first"]))

    def without_setting(self):
        """Neither a setting nor the group `yeoul-lake` shows these tables."""
        self.lake.kill()
        with Lake(self.broker, "--topics", "t-pattern.*", "--group", "other") as lake:
            other = Erasures(self.broker, lake)
            kept = {topic: other.fill(topic, enable="false") for topic in ("t-pattern", "t-pattern-again")}
        self.admin("topics", "--delete", "--topic", "t-pattern-again")
        create_topic(self.broker, "t-pattern-again", enable="false")
        send(producer_for(self.broker), "t-pattern-again", "new", key="erased")
        self.broker.kill()
        self.broker.restart()
        erasures = {topic: self.erase(topic) for topic in kept}
        places = [receipt_of(self.broker, erasure)[1].get("state") for erasure in erasures.values()]
        self.lake.start()
        same(places, ["pending"] * 2)
        self.verify("t-pattern", erasures["t-pattern"], kept["t-pattern"])
        wait_for_table(self.broker, self.lake, erasures["t-pattern-again"])

    def other_location(self, topic="t-elsewhere"):
        kept = self.fill(topic)
        self.lake.kill()
        erasure = self.erase(topic)
        with Lake(self.broker, "--topics", topic, *NO_GRACE, location=f"{self.lake.location} stray") as stray:
            stray.complete(topic)
            wait_until(
                lambda: stray.get("namespaces/topics/tables") and f"records of erasure {erasure}" in stray.last_words(),
                PATIENCE_SECONDS,
                "the stray lake confirms",
                pause=0.2,
            )
            table = receipt_of(self.broker, erasure)[1]
        self.lake.start()
        check(table["state"] == "pending" and f"for `{self.lake.location}`." in table["obstacle"], table)
        self.verify(topic, erasure, kept)

        skipped, other = (erase(self.broker, topic, "--key", key) for key in "ab")
        for erasure in (skipped, other):
            wait_for_table(self.broker, self.lake, erasure, f"for `{stray.location}`.")
        moved = shutil.move(stray.location, f"{stray.location} moved")
        yeoul("lake", "drop", "--location", moved, "--topic", topic, "--execute")
        self.admin("erase", "--status", skipped, "--skip-table", "--forget-location", stray.location, "--wait")
        wait_for_table(self.broker, self.lake, other)
        same(receipt_of(self.broker, skipped)[1]["state"], "disk not checked")

    def unmounted(self, topic="t-unmounted"):
        kept, location = self.fill(topic), self.lake.location
        self.lake.kill()
        volume = shutil.move(location, f"{location} volume")
        os.mkdir(location)
        erasure = self.erase(topic)
        self.lake.start()
        wait_for_table(self.broker, self.lake, erasure, "Mount its volume")
        # This fails unless the mount point has stayed empty.
        os.rename(volume, location)
        self.verify(topic, erasure, kept)

    def deleted_directory(self, topic="t-deleted-directory"):
        kept = self.fill(topic)
        self.lake.kill()
        shutil.rmtree(self.lake.location)
        self.lake.start()
        self.lake.complete(topic)
        erasure = self.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "earlier-tables-are-missing")
        os.remove(f"{self.lake.location}/earlier-tables-are-missing")
        self.verify(topic, erasure, kept)

    def drop(self, topic, *flags, code=0):
        return yeoul(
            "lake",
            "drop",
            "--location",
            self.lake.location,
            "--topic",
            topic,
            *flags,
            codes=(code,),
            environment=self.lake.environment,
        )

    def dropping(self, topic):
        self.fill(topic)
        self.fill(f"{topic}2")
        files, rows, neighbor = self.files(topic), self.rows(topic), self.files(f"{topic}2")
        for name in ("", ".", "..", f"../topics/{topic}", f"{topic}/data", topic[:-1]):
            self.drop(name, "--execute", code=1)
        preview = json.loads(self.drop(topic, "--output", "json"))
        same((preview["files"], preview["dropped"], self.files(topic)), (len(files), False, files))
        (row,) = (
            line
            for line in (REPOSITORY / "docs/reference/commands.md").read_text().splitlines()
            if line.startswith("| `lake drop`")
        )
        check(all(f"`{field}`" in row for field in preview), f"docs/reference/commands.md lacks a field of {preview}")

        check("yeoul.table.enable" in self.drop(topic, "--execute"), "the command does not say that the table returns")
        self.lake.complete(topic)
        same(self.rows(topic), rows)
        for path in (path for path in self.files(topic) if path.endswith(".parquet")):
            check(path not in files, f"{path} has survived the drop")
            self.storage.delete_file(path)
        erasure = self.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "is missing")
        self.admin(*DISABLE, topic)
        self.drop(topic, "--execute")
        wait_for_table(self.broker, self.lake, erasure)
        same((self.files(topic), self.files(f"{topic}2")), ([], neighbor))


def run(suite):
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-lake-") as home,
        Broker(home, "yeoul") as broker,
        Lake(broker) as lake,
    ):
        erasures = Erasures(broker, lake)
        if suite.step(
            "an erasure spares a running query, survives a kill, and leaves no copy", erasures.grace, "t-erased"
        ):
            suite.step("a key is erased in rows that only the table has", erasures.only_in_table)
            suite.step(
                "a lake that was down erases for new, disabled, deleted and recreated topics", erasures.lake_was_down
            )
            suite.step("an erasure waits for a stopped lake whose table has no setting", erasures.without_setting)
            suite.step("an erasure waits for each location of a table, unless it is forgotten", erasures.other_location)
            suite.nightly_step(
                "a lake without its volume neither fills a table nor confirms an erasure", erasures.unmounted
            )
            suite.nightly_step(
                "a lake fills a deleted directory again, and confirms erasures after the operator's word",
                erasures.deleted_directory,
            )
            suite.step(
                "a drop beside the lake deletes one table, and completes its erasure", erasures.dropping, "t-dropped"
            )
            suite.nightly_step(
                "a disabled table loses the rows that a start from old files has lost", erasures.lost_rows
            )
        if suite.failed:
            print(f"-- last lines of the lake's log:\n{lake.last_words()}", flush=True)
