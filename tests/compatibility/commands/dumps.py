"""Compares `dump-log` on the files of a stopped broker."""

import pytest

from tests.compatibility.commands import internal_topics
from tests.compatibility.commands.cases import Case, each

DECODERS = {
    "__cluster_metadata": ("--cluster-metadata-decoder", "--cluster-metadata-decoder --skip-record-metadata"),
    "__consumer_offsets": ("--offsets-decoder", "--print-data-log"),
    "lines": (
        "",
        "--deep-iteration",
        "--print-data-log",
        "--print-data-log --skip-record-metadata",
        "--print-data-log --max-bytes 300",
        "--value-decoder-class org.apache.kafka.tools.api.StringDecoder",
        "--key-decoder-class --deep-iteration",
        "--value-decoder-class",
    ),
    "many": ("--max-bytes 40000",),
}
INDEX = ("", "--verify-index-only", "--index-sanity-check")
OPTIONS = {".index": INDEX, ".timeindex": INDEX, ".snapshot": ("",), ".checkpoint": ("", "--cluster-metadata-decoder")}


def cases(data):
    """Cases for every file with content in the partitions, with every set of flags."""
    for file in sorted([*data.glob("*/*"), *data.glob("bootstrap.checkpoint")]):
        of = [options for begin, options in DECODERS.items() if file.parent.name.startswith(begin)]
        options = (
            of[0] if of and file.suffix == ".log" else OPTIONS.get(file.suffix, ()) if of or file.parent == data else ()
        )
        for words in options if file.stat().st_size else ():
            yield Case(
                f"dump-log: {file.parent.name}/{file.name} {words}", "dump-log", f"--files {file} {words}", exact=True
            )
    yield Case("dump-log: a file of another type", "dump-log", f"--files {data}/meta.properties", says=True)
    yield Case("dump-log: a missing file", "dump-log", f"--files {data}/nothing/00000000000000000000.log")
    metadata = sorted((data / "__cluster_metadata-0").glob("*.log"))[0]
    yield Case("dump-log: several files", "dump-log", f"--files {metadata},{data}/bootstrap.checkpoint", exact=True)
    yield Case("dump-log: no file", "dump-log", "")


def generated(topic, words):
    """A case for a topic of `internal_topics.py`."""
    return Case(
        f"dump-log: {topic} {words}", "dump-log", f"--files {{home}}/broker/data/internal-{topic}-0/{0:020}.log {words}"
    )


# With the correct decoder, and with a wrong one.
GENERATED = [
    generated(topic, words)
    for topic, decoder in internal_topics.DECODERS.items()
    for words in (decoder, f"{decoder} --skip-record-metadata", "--transaction-log-decoder --deep-iteration")
]


@pytest.fixture(scope="module")
def data(commands, lines, many_lines, internal_records):
    """The log directory of the shared broker, which is down meanwhile."""
    commands.broker.stop()
    yield commands.broker.data
    commands.broker.start()


def test_every_file_of_the_broker(commands, data, subtests):
    for case in cases(data):
        with subtests.test(case.title):
            commands.compare(case)


@each(GENERATED)
def test_generated_records_in_files(commands, data, case):
    commands.compare(case)
