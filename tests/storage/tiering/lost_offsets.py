"""New records take the offsets of lost ones, which the tier or a lake's table still has."""

import json
import shutil
from pathlib import Path

import pytest

from tests.harness.lakes import Lake, summary
from tests.harness.layouts import on
from tests.harness.tier.clusters import Directory
from tests.harness.tier.histories import History
from tests.harness.tier.restores import restore, wait_for_backup
from tests.storage.tiering.layouts import SINGLE, THREE, Layout

pytestmark = pytest.mark.nightly


@on(Layout("lost offsets, early records", SINGLE), Layout("lost offsets, early replicas", THREE))
def test_records_that_an_old_directory_accepts_are_saved_when_newer_objects_replace_them(cluster):
    """Records that an old directory accepts without its store are saved when the newer objects replace them."""
    store = cluster.store.path
    counts = {
        History(cluster, name).add(10).wait_until_only_in_tier(): count
        for name, count in [("short", 20), ("long", 50), ("deleted", 20)]
    }
    cluster.stop()
    copies = {node.data: shutil.copytree(node.data, Path(cluster.home, f"copy-{node.id}")) for node in cluster.nodes}

    cluster.start().wait_until_in_sync()
    for topic in counts:
        topic.add(45).wait_until_only_in_tier()
    topic.delete_records(55)
    cluster.until(lambda: not topic.objects(".log"), "the objects are deleted")
    cluster.stop()

    for data, copy in copies.items():
        shutil.rmtree(data)
        copy.rename(data)
    hidden = store.rename(store.with_name("hidden"))
    store.touch()
    cluster.start().wait_until_in_sync()
    # The uploads stop if the tier ends inside a batch.
    early = {topic: topic.send(cluster.producer(**{"batch.num.messages": 1}), count) for topic, count in counts.items()}

    cluster.kill()
    store.unlink()
    hidden.rename(store)
    cluster.start().lift_bar()
    for topic, records in early.items():

        def is_saved(topic=topic, records=records):
            # The broker saves them in a directory that it renames afterwards.
            saved = b"".join(
                path.read_bytes() for data in copies for path in data.glob(f"{topic.name}-0.*stray/*.saved")
            )
            return all(value in saved for value in records.values())

        assert min(records) == 10
        cluster.until(is_saved, f"the early records of {topic.name} are saved")

    for line in ("for each .saved file", "the store was ahead"):
        cluster.until(
            lambda line=line: sum(node.log.read_text().count(line) for node in cluster.nodes) >= len(early),
            f"each leader logs: {line}",
        )

    for topic, records in early.items():
        topic.expected = records | topic.expected
        topic.add(10).wait_until_only_in_tier().check_records(55 if topic.name == "deleted" else 0)


def truncated_offsets(lake, topic):
    return json.loads(summary(lake.complete(topic.name))["yeoul.progress"]).get("truncated-offsets")


@on(Layout("lost offsets, lake", SINGLE))
def test_a_table_that_is_ahead_of_its_restored_topic_gets_each_new_record(cluster):
    """A table that is ahead of its restored topic gets each new record, and counts the lost offsets."""
    counts = {
        History(cluster, f"{place}{count}", configs={"yeoul.table.enable": "true"}).add(20): count
        for place in ("local", "tiered")
        for count in (10, 30, 50)
    }
    for topic in counts:
        topic.wait_until_only_in_tier()
    wait_for_backup(cluster, ends={topic.name: 20 for topic in counts})
    cluster.stop()
    backup = Directory(cluster.home, "backup")
    shutil.copytree(cluster.store.path, backup.path, dirs_exist_ok=True)

    cluster.start().wait_until_in_sync()
    with Lake(cluster[1]) as lake:
        for topic in counts:
            lake.complete(topic.add(30).name)

    cluster.lose_all_disks()
    restore(cluster, backup)
    for topic, count in counts.items():
        if topic.name.startswith("local"):
            topic.keep_local().add(count)
        else:
            topic.add(count).wait_until_only_in_tier()

    with Lake(cluster[1]) as lake:
        found = {}
        for topic in counts:
            lake.accept_lost_rows(topic.name)
            lake.complete(topic.name)
            rows = lake.duckdb().execute(f"select count(*), count(distinct n) from lake.topics.{topic.name}").fetchone()
            found[topic.name] = (*rows, truncated_offsets(lake, topic))
        assert found == {topic.name: (topic.count, topic.count, 30) for topic in counts}
        assert "keeps the rows of the 30 lost offsets" in lake.log.read_text(), lake.last_words()
