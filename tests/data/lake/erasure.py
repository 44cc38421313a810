"""Erased records vanish from each file of a table, and `yeoul lake drop` deletes a table."""

import json
import os
import shutil
import tempfile

import pytest
from pyarrow import fs

from tests.harness.broker import REPOSITORY, Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import DISABLE, NO_GRACE, erase, receipt_of, wait_for_table
from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.table_files import decoded

# It is the highest value of its columns, and short enough for their bounds.
SECRET = "zz-secret"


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
        """A disabled table has no newer rows than its last commit."""
        space = "snapshots" if "not fill" in (self.lake.refusal(topic) or "") else "topics"
        query = f'select to_json(t) from lake.{space}."{{}}" t'
        return sorted(
            row
            for table in (topic, f"{topic}.errors")
            for (row,) in self.duckdb.execute(query.format(table)).fetchall()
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
        assert self.copies(topic) == {"parquet", "avro"}
        kept = [row for row in self.rows(topic) if SECRET not in row]
        assert len(kept) == 8
        return kept

    def erase(self, topic):
        return erase(self.broker, topic, "--key", "erased")

    def verify(self, topic, erasure, kept):
        wait_for_table(self.broker, self.lake, erasure)
        assert self.copies(topic) == set()
        assert self.rows(topic) == kept
        scan = self.lake.pyiceberg(topic, "snapshots", **self.properties).scan(row_filter="text = 'last' and price > 2")
        assert scan.to_arrow()["_offset"].to_pylist() == [10]

    def grace(self, topic):
        """An erasure spares a running query, and leaves no copy. The lake has no grace afterwards."""
        kept = self.fill(topic)
        running = self.lake.pyiceberg(topic, **self.properties).scan()
        send(self.producer, topic, {"text": SECRET}, key="erased")
        erasure = self.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "old files stay")
        assert self.rows(topic) == kept
        assert len(running.to_arrow()) == 6
        self.lake.kill()
        self.lake.command += NO_GRACE
        self.lake.start()
        self.verify(topic, erasure, kept)

    def drop(self, topic, *flags, code=0):
        table = ["--location", self.lake.location, "--topic", topic]
        return yeoul("lake", "drop", *table, *flags, code=code, environment=self.lake.environment).stdout

    def dropping(self, topic):
        """A drop beside the lake deletes one table, and completes its erasure. The lake must have no grace."""
        self.fill(topic)
        self.fill(f"{topic}2")
        files, rows, neighbor = self.files(topic), self.rows(topic), self.files(f"{topic}2")
        for name in ("", ".", "..", f"../topics/{topic}", f"{topic}/data", topic[:-1]):
            self.drop(name, "--execute", code=1)
        preview = json.loads(self.drop(topic, "--output", "json"))
        assert preview["files"] == len(files)
        assert preview["dropped"] is False
        assert self.files(topic) == files

        reference = (REPOSITORY / "docs/reference/commands.md").read_text()
        (row,) = (line for line in reference.splitlines() if line.startswith("| `lake drop`"))
        assert all(f"`{field}`" in row for field in preview), f"docs/reference/commands.md lacks a field of {preview}"

        assert "yeoul.table.enable" in self.drop(topic, "--execute"), "the command does not say that the table returns"

        self.lake.complete(topic)
        assert self.rows(topic) == rows

        for path in (path for path in self.files(topic) if path.endswith(".parquet")):
            assert path not in files, f"{path} has survived the drop"
            self.storage.delete_file(path)
        erasure = self.erase(topic)
        wait_for_table(self.broker, self.lake, erasure, "is missing")
        self.admin(*DISABLE, topic)
        self.drop(topic, "--execute")
        wait_for_table(self.broker, self.lake, erasure)
        assert self.files(topic) == []
        assert self.files(f"{topic}2") == neighbor


@pytest.fixture(scope="module")
def broker():
    with new_broker("yeoul") as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker, *NO_GRACE) as lake:
        yield lake


@pytest.fixture(scope="module")
def erasures(broker, shared_lake):
    return Erasures(broker, shared_lake)


def test_an_erasure_spares_a_running_query_survives_a_kill_and_leaves_no_copy(tmp_path):
    with Broker(tmp_path, "yeoul") as broker, Lake(broker) as lake:
        Erasures(broker, lake).grace("t-erased")


@pytest.mark.usefixtures("lake")
def test_a_search_of_all_topics_fails_until_the_table_of_a_deleted_topic_is_forgotten(tmp_path):
    with Broker(tmp_path, "yeoul") as broker, Lake(broker, *NO_GRACE) as lake:
        erasures = Erasures(broker, lake)
        erasures.fill("gone")
        create_topic(broker, "other")
        erasures.admin("topics", "--delete", "--topic", "gone")
        search = ["erase", "--all-topics", "--key", "erased", "--bootstrap-server", broker.bootstrap]

        assert "table of the deleted topic `gone`" in yeoul(*search, code=1).stderr

        erasures.drop("gone", "--execute")
        erasures.admin("erase", "--topic", "gone", "--drop-receipts", "--forget-tables", "--execute")
        yeoul(*search, code=3)


def test_a_key_is_erased_in_rows_that_only_the_table_has(broker, erasures):
    """The table has the key without its envelope."""
    topic = "t-expired"
    key = json.dumps({"schema": {"type": "string", "optional": False}, "payload": "erased"})
    kept, file = erasures.fill(topic, key), broker.home / "offsets.json"
    file.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "offset": 11}]}))
    erasures.admin("delete-records", "--offset-json-file", file)
    erasures.verify(topic, erase(broker, topic, "--key", key, code=3), kept)


def test_a_lake_that_was_down_erases_for_new_disabled_deleted_and_recreated_topics(broker, lake, erasures):
    kept = {topic: erasures.fill(topic) for topic in ("t-disabled-before", "t-disabled", "t-deleted", "t-again")}
    lake.kill()
    create_topic(broker, "t-new")
    send(erasures.producer, "t-new", {"text": SECRET}, key="erased")
    erasures.admin(*DISABLE, "t-disabled-before")
    ids = {topic: erasures.erase(topic) for topic in (*kept, "t-new")}
    erasures.admin(*DISABLE, "t-disabled")
    erasures.admin("topics", "--delete", "--topic", "t-deleted|t-again")
    create_topic(broker, "t-again")
    send(producer_for(broker), "t-again", *[{"text": "reused"}] * 3, key="erased")
    lake.start()
    lake.accept_recreation("t-again")
    lake.complete("t-again")

    reused = [row for row in erasures.rows("t-again") if "reused" in row]
    assert len(reused) == 3

    kept["t-again"] = sorted(kept["t-again"] + reused)
    for topic, rows in kept.items():
        erasures.verify(topic, ids[topic], rows)
    wait_for_table(broker, lake, ids["t-new"])
    progress = json.loads(lake.complete("t-new")["snapshots"][-1]["summary"]["yeoul.progress"])
    assert progress["partitions"]["0"]["offset"] == 1
    assert progress["skipped-offsets"] == 0
    assert erasures.copies("t-new") == set()


def test_an_erasure_waits_for_a_stopped_lake_whose_table_has_no_setting(broker, lake, erasures):
    """Neither a setting nor the group `yeoul-lake` shows these tables."""
    lake.kill()
    with Lake(broker, "--topics", "t-pattern.*", "--group", "other") as other_lake:
        other = Erasures(broker, other_lake)
        kept = {topic: other.fill(topic, enable="false") for topic in ("t-pattern", "t-pattern-again")}
    erasures.admin("topics", "--delete", "--topic", "t-pattern-again")
    create_topic(broker, "t-pattern-again", enable="false")
    send(producer_for(broker), "t-pattern-again", "new", key="erased")
    broker.kill()
    broker.restart()
    ids = {topic: erasures.erase(topic) for topic in kept}
    places = [receipt_of(broker, erasure)[1].get("state") for erasure in ids.values()]
    lake.start()

    assert places == ["pending"] * 2

    erasures.verify("t-pattern", ids["t-pattern"], kept["t-pattern"])
    wait_for_table(broker, lake, ids["t-pattern-again"])


def test_an_erasure_waits_for_each_location_of_a_table_unless_it_is_forgotten(broker, lake, erasures):
    topic = "t-elsewhere"
    kept = erasures.fill(topic)
    lake.kill()
    erasure = erasures.erase(topic)
    with Lake(broker, "--topics", topic, *NO_GRACE, location=f"{lake.location} stray") as stray:
        stray.complete(topic)
        wait_until(
            lambda: stray.get("namespaces/topics/tables") and f"records of erasure {erasure}" in stray.last_words(),
            PATIENCE_SECONDS,
            "the stray lake confirms",
            pause=0.2,
        )
        table = receipt_of(broker, erasure)[1]
    lake.start()

    assert table["state"] == "pending", table
    assert f"for `{lake.location}`." in table["obstacle"], table

    erasures.verify(topic, erasure, kept)

    skipped, other = (erase(broker, topic, "--key", key) for key in "ab")
    for erasure in (skipped, other):
        wait_for_table(broker, lake, erasure, f"for `{stray.location}`.")
    moved = shutil.move(stray.location, f"{stray.location} moved")
    yeoul("lake", "drop", "--location", moved, "--topic", topic, "--execute")
    erasures.admin("erase", "--status", skipped, "--skip-table", "--forget-location", stray.location, "--wait")
    wait_for_table(broker, lake, other)
    assert receipt_of(broker, skipped)[1]["state"] == "disk not checked"


@pytest.mark.nightly
def test_a_lake_without_its_volume_neither_fills_a_table_nor_confirms_an_erasure(broker, lake, erasures):
    topic = "t-unmounted"
    kept, location = erasures.fill(topic), lake.location
    lake.kill()
    volume = shutil.move(location, f"{location} volume")
    os.mkdir(location)
    erasure = erasures.erase(topic)
    lake.start()
    wait_for_table(broker, lake, erasure, "Mount its volume")
    # This fails unless the mount point has stayed empty.
    os.rename(volume, location)
    erasures.verify(topic, erasure, kept)


@pytest.mark.nightly
def test_a_lake_fills_a_deleted_directory_again_and_confirms_erasures_after_the_operators_word(broker, lake, erasures):
    topic = "t-deleted-directory"
    kept = erasures.fill(topic)
    lake.kill()
    shutil.rmtree(lake.location)
    lake.start()
    lake.complete(topic)
    erasure = erasures.erase(topic)
    wait_for_table(broker, lake, erasure, "earlier-tables-are-missing")
    os.remove(f"{lake.location}/earlier-tables-are-missing")
    erasures.verify(topic, erasure, kept)


@pytest.mark.usefixtures("lake")
def test_a_drop_beside_the_lake_deletes_one_table_and_completes_its_erasure(erasures):
    erasures.dropping("t-dropped")


@pytest.mark.nightly
def test_a_disabled_table_loses_the_rows_that_a_start_from_old_files_has_lost(broker, lake, erasures):
    topic = "t-lost"
    create_topic(broker, topic)
    send(erasures.producer, topic, {"text": "first"}, key="a")
    lake.complete(topic)
    broker.stop()
    data = next(broker.home.rglob(f"{topic}-0")).parent
    with tempfile.TemporaryDirectory() as backup:
        shutil.copytree(data, backup, dirs_exist_ok=True)
        # The lost record gets a later epoch than the erasure.
        for _ in range(2):
            broker.restart()
            send(producer_for(broker), topic, {"text": SECRET}, key="erased")
            lake.complete(topic)
            broker.stop()
        lake.kill()
        shutil.rmtree(data)
        shutil.copytree(backup, data)
    broker.restart()
    erasures.admin(*DISABLE, topic)
    erasure = erase(broker, topic, "--key", "erased", code=3)
    lake.start()
    wait_for_table(broker, lake, erasure)

    assert erasures.copies(topic) == set()
    assert lake.pyiceberg(topic, "snapshots").scan().to_arrow()["text"].to_pylist() == ["first"]
