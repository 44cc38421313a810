"""Compares `dump-log` on damaged log files that Apache Kafka wrote: both tools must print the same and exit with the same code."""

import shutil
import struct

import pytest

from tests.compatibility.commands.tools import Commands

pytestmark = pytest.mark.nightly

OFFSET_ENTRY, TIME_ENTRY = ">ii", ">qi"
ABORTED = [
    struct.pack(">hqqqq", version, *numbers)
    for version, *numbers in ((0, 1, 2, 5, 2), (0, 1, 9, 3, 2), (5, 1, 2, 5, 2))
]


def put(at, form, *values):
    """Overwrites numbers at a position."""
    return lambda whole: whole[:at] + struct.pack(form, *values) + whole[at + struct.calcsize(form) :]


def cut(count):
    """Removes bytes at the end."""
    return lambda whole: whole[:-count]


def more(tail):
    """Appends bytes."""
    return lambda whole: whole + tail


def instead(whole):
    """Replaces all bytes."""
    return lambda _: whole


# Damage of the first batch, or of the end of the file.
LOG = {
    "whole": more(b""),
    "empty": instead(b""),
    "cut": cut(7),
    "few zeros behind": more(bytes(10)),
    "a length that is too small": put(8, ">i", 3),
    "too large": put(8, ">i", 2**31 - 1),
    "below zero": put(8, ">i", -5),
    "another checksum": put(17, ">I", 0),
    "a format to come": put(16, ">b", 9),
    "an invalid codec": put(21, ">h", 7),
    "another codec": put(21, ">h", 1),
    "control records without keys": put(21, ">h", 0x20),
    "too many records": put(57, ">i", 2**31 - 1),
    "fewer than no records": put(57, ">i", -1),
    "a record of no length": put(61, ">5B", 255, 255, 255, 255, 15),
}
INDEX = {
    "whole": more(b""),
    "empty": instead(b""),
    "cut": cut(3),
    "zeros": instead(bytes(16)),
    "zeros behind": more(bytes(16)),
    "a place between batches": put(4, ">i", 7),
    "a place behind the end": put(4, ">i", 10**6),
    "another offset": put(0, ">i", 3),
    "an offset below zero": put(0, ">i", -1),
    "an older entry behind": more(struct.pack(OFFSET_ENTRY, 0, 5)),
}
TIME_INDEX = {
    "whole": more(b""),
    "empty": instead(b""),
    "cut": cut(3),
    "zeros": instead(bytes(24)),
    "another time": put(0, ">q", 5),
    "a time before all": put(0, ">q", -5),
    "another offset": put(8, ">i", 3),
    "an older entry behind": more(struct.pack(TIME_ENTRY, 5, 5)),
}
SNAPSHOT = {
    "whole": more(b""),
    "empty": instead(b""),
    "cut": cut(3),
    "another checksum": put(2, ">I", 0),
    "another version": put(0, ">h", 7),
}
TRANSACTIONS = {
    "two": instead(b"".join(ABORTED[:2])),
    "cut": instead(ABORTED[0] + ABORTED[1][:20]),
    "of a version to come": instead(ABORTED[2]),
    "an unknown one": instead(b"\5" + ABORTED[0][1:]),
    "empty": instead(b""),
}
WAYS = {
    ".log": (LOG, ((), ("--print-data-log",))),
    ".index": (INDEX, ((), ("--verify-index-only",), ("--index-sanity-check",))),
    ".timeindex": (TIME_INDEX, ((), ("--verify-index-only",), ("--index-sanity-check",))),
    ".snapshot": (SNAPSHOT, ((),)),
    ".txnindex": (TRANSACTIONS, ((),)),
}
NAMES = [
    "x.log",
    "12.log",
    "12.34.log",
    "a.checkpoint",
    "none",
    "x.index",
    "x.timeindex",
    "x.txnindex",
    f"{0:020}.log.deleted",
]


@pytest.fixture
def commands(apache_kafka):
    return apache_kafka


@pytest.fixture
def segment(apache_kafkas_files):
    return apache_kafkas_files / "__consumer_offsets-0" / f"{0:020}.log"


@pytest.mark.parametrize("damaged", WAYS)
def test_dump_log_damaged(commands, segment, tmp_path, damaged):
    """Compares every kind of damage with every set of flags."""
    file = next(segment.parent.glob("*.snapshot")) if damaged == ".snapshot" else segment.with_suffix(damaged)
    kinds, ways = WAYS[damaged]

    for number, (kind, change) in enumerate(kinds.items()):
        place = tmp_path / str(number)
        place.mkdir(parents=True)
        for suffix in (".log", ".index", ".timeindex"):
            shutil.copy(segment.with_suffix(suffix), place)
        broken = place / file.name
        broken.write_bytes(change(file.read_bytes() if file.exists() else b""))
        for words in ways:
            compare(commands, kind, ["--files", str(broken), *words])


def test_dump_log_reserved_space(commands, segment, tmp_path):
    """Zeros behind the last batch, as in the active segments of a running broker: Kafka's tool fails, and Yeoul's prints only the batches."""
    file = tmp_path / segment.name
    words = ["--files", str(file), "--print-data-log"]
    file.write_bytes(segment.read_bytes())
    whole = commands.call("dump-log", words)[:2]
    file.write_bytes(segment.read_bytes() + bytes(100_000))
    found, kafkas = commands.call("dump-log", words)[:2], commands.kafka.call("dump-log", words, "")
    assert whole[0] == 0, f"it printed {found}"
    assert found == whole, f"it printed {found}"
    assert kafkas[0] == 1, f"Kafka's tool does not fail any more: {kafkas}"


def test_dump_log_empty_files(kafka, tmp_path):
    """Compares empty files with every known name."""
    commands = Commands(None, tmp_path, kafka)
    for name in NAMES:
        (tmp_path / name).touch()
        compare(commands, name, ["--files", str(tmp_path / name)])


def compare(commands, what, words):
    """Compares the output and the exit code."""
    from_kafka, from_yeoul = commands.kafka.call("dump-log", words, "")[:2], commands.call("dump-log", words)[:2]
    assert from_kafka == from_yeoul, f"{what}, {words[2:]}: Kafka: {from_kafka}, Yeoul: {from_yeoul}"
