"""Records expire by their age, or by the size of their log."""

import re

import pytest

from tests.harness.checks import wait_until
from tests.storage.retention.life import HOUR_MS, PATIENCE, SEGMENT_BYTES, now_ms


def test_retention_ms_deletes_old_segments_and_the_active_segment(life, old, tools):
    """Later offsets continue after the deleted ones."""
    assert life.bounds("old") == (old, old + 1)
    assert tools.run("GetOffsetShell", "--topic", "old", "--time", "earliest").strip() == f"old:0:{old}"


def test_file_delete_delay_ms_delays_the_deletion_of_files(life):
    """`file.delete.delay.ms`: the broker first renames the files, and deletes them after the delay."""
    life.create("slow", retention_ms=24 * HOUR_MS, segment_bytes=SEGMENT_BYTES, file_delete_delay_ms=HOUR_MS)
    life.fill("slow", 1, now_ms() - 48 * HOUR_MS)

    life.starts("slow", life.bounds("slow")[1])
    wait_until(
        lambda: f"{0:020}.log.deleted" in life.files("slow", ".deleted"),
        PATIENCE,
        "the log file has the ending `.deleted`",
    )
    assert f"{0:020}.log" not in life.files("slow", ".log"), "the log file also exists under its old name"


def test_records_with_future_timestamps_do_not_expire(life):
    """A record with a future timestamp keeps its segment from expiring, and the broker logs this. The broker still deletes other
    segments."""
    life.create("future", retention_ms=1, segment_bytes=SEGMENT_BYTES)
    life.fill("future", 1, now_ms() + HOUR_MS // 2)
    life.create("past", retention_ms=1, segment_bytes=SEGMENT_BYTES)
    life.fill("past", 1, now_ms() - HOUR_MS)

    life.starts("past", life.bounds("past")[1])
    assert life.bounds("future")[0] == 0, f"the log has the offsets {life.bounds('future')}"
    said = re.compile("timestamp in the future|contains future timestamp")
    wait_until(
        lambda: said.search(life.broker.log.read_text(errors="replace")),
        PATIENCE,
        "the broker logs the future timestamp",
    )


@pytest.mark.usefixtures("large")
def test_retention_bytes_deletes_the_oldest_segments(life):
    assert len(life.read("large")) == 33, "the log does not contain the expected 33 records"


@pytest.mark.usefixtures("timed")
def test_segment_ms_rolls_segments_by_record_timestamps(life):
    wait_until(
        lambda: life.files("timed", ".log") == [f"{base:020}.log" for base in (0, 2, 4)],
        PATIENCE,
        "segments start at 0, 2 and 4",
    )
