"""Runs Apache Kafka's dump tool on every file of a log directory, and checks what the tool ignores: file names and leader epochs."""

import re
from collections.abc import Sequence
from pathlib import Path

from tests.harness.checks import check
from tests.harness.kafka_tools import KafkaTools

FILES_AT_ONCE = 40
TROUBLE = re.compile(
    r"mismatch|corrupt|Exception|Found timestamp|is followed by|invalid|unable|isvalid: false", re.IGNORECASE
)
# The tool prints this for the first record of every segment except the first one of a partition, regardless of the writer.
HARMLESS = "-1 is followed by"
KAFKAS_NAMES = re.compile(
    r"\.lock|\.kafka_cleanshutdown|meta\.properties|bootstrap\.checkpoint|[a-z-]+-checkpoint|leader-epoch-checkpoint\.crc|"
    r"yeoul\.(arrivals|keys)|quorum-state|partition\.metadata|\d{20}(-\d{10})?\.(log|index|timeindex|txnindex|txnproof|unflushed|snapshot|checkpoint)(\.deleted)?"
)


class Dumper:
    """The tool in a JVM that is reused."""

    def __init__(self, tools: KafkaTools) -> None:
        self.tools = tools

    def dump(self, files: Sequence[Path], *options: str) -> str:
        """The output of the tool for some files, which must contain no errors."""
        said = []
        for first in range(0, len(files), FILES_AT_ONCE):
            names = ",".join(map(str, files[first : first + FILES_AT_ONCE]))
            code, out, errors = self.tools.call(
                "org.apache.kafka.tools.DumpLogSegments", [*options, "--files", names], ""
            )
            check(code == 0, f"the dump tool exited with {code}: {out[-500:]}{errors[-500:]}")
            said.append(out)
            complaints = complaints_in(out + errors)
            check(not complaints, f"the dump tool printed: {complaints[:3]}")
        return "".join(said)

    def dump_all(self, data: Path) -> str:
        """Dumps every log, index, snapshot and checkpoint in a directory. Returns the output for the logs of topics."""
        logs = kept(data, "log")
        text = self.dump(
            [log for log in logs if not log.parent.name.startswith("__")], "--deep-iteration", "--print-data-log"
        )
        check_epochs(data, text)
        self.dump([log for log in logs if log.parent.name.startswith("__consumer_offsets")], "--offsets-decoder")
        self.dump(
            [log for log in logs if log.parent.name.startswith("__transaction_state")], "--transaction-log-decoder"
        )
        self.dump_metadata(data / "__cluster_metadata-0")
        indexes = [path for end in ("index", "timeindex") for path in kept(data, end)]
        self.dump([path for path in indexes if not is_preallocated(path)], "--index-sanity-check")
        self.dump([*indexes, *kept(data, "snapshot"), *kept(data, "txnindex")])
        return text

    def dump_metadata(self, log: Path) -> None:
        """Dumps the metadata log and its newest snapshot, which must contain the topics."""
        snapshots = sorted(path for path in log.glob("*.checkpoint") if not path.name.startswith("0" * 20))
        check(snapshots, "the metadata log has no snapshot")
        for files in (sorted(log.glob("*.log")), snapshots[-1:]):
            check("TOPIC_RECORD" in self.dump(files, "--cluster-metadata-decoder"), f"no topic in {files[-1].name}")


def is_preallocated(index: Path) -> bool:
    """Whether the index still has its preallocated size. Apache Kafka 4.4.0 leaves that of its metadata log so, and its own check fails for
    it."""
    return index.parent.name == "__cluster_metadata-0" and index.stat().st_size > 10_000_000


def complaints_in(said: str) -> list[str]:
    """The lines with errors."""
    return [line for line in said.splitlines() if TROUBLE.search(line) and HARMLESS not in line]


def kept(data: Path, end: str) -> list[Path]:
    """The files with this suffix in all partitions that are not being deleted."""
    return [path for path in sorted(data.glob(f"*-*/*.{end}")) if not path.parent.name.endswith("-delete")]


def epochs_of(partition: Path) -> list[tuple[int, ...]]:
    """[(epoch, start offset)] from a partition's leader-epoch-checkpoint."""
    version, count, *lines = (partition / "leader-epoch-checkpoint").read_text().splitlines()
    check(
        version == "0" and int(count) == len(lines),
        f"the checkpoint of {partition.name}: version {version}, {count} lines",
    )
    return [tuple(map(int, line.split())) for line in lines]


def check_epochs(data: Path, text: str) -> None:
    """Checks that the epochs of every partition increase with their offsets, and that each batch is after the start offset of its epoch."""
    for said in text.split("Dumping ")[1:]:
        partition = data / said.splitlines()[0].split("/")[-2]
        epochs = epochs_of(partition)
        check(
            epochs == sorted(set(epochs)) and len(dict(epochs)) == len(epochs),
            f"the epochs of {partition.name} are {epochs}",
        )
        check(
            [offset for _, offset in epochs] == sorted(offset for _, offset in epochs),
            f"the epochs of {partition.name} are {epochs}",
        )
        for last, epoch in re.findall(
            r"^baseOffset: \d+ lastOffset: (\d+) .*partitionLeaderEpoch: (\d+)", said, re.MULTILINE
        ):
            if int(last) < epochs[0][1]:
                continue  # the log starts after it
            at = [offset for known, offset in epochs if known == int(epoch)]
            check(
                at and at[0] <= int(last),
                f"the batch of {partition.name} up to offset {last} has epoch {epoch}, which does not match {epochs}",
            )


def check_names(data: Path) -> None:
    """Checks that the directory contains only files of Apache Kafka, and the checksums of its transaction indexes."""
    strange = [
        str(path.relative_to(data))
        for path in data.rglob("*")
        if path.is_file() and not KAFKAS_NAMES.fullmatch(path.name)
    ]
    check(not strange, f"unknown files: {strange[:5]}")
