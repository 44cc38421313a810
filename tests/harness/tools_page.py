"""Writes docs/reference/reports/tools.md: the calls of Apache Kafka's command lines, with a section for each suite.

A suite fails if its section contains a call that the suite does not make. It only reports calls that are missing on the page.
"""

import contextlib
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check

# The class of a tool, and its arguments.
Call = tuple[str, Sequence[str]]

PAGE = REPOSITORY / "docs/reference/reports/tools.md"
HEAD = """# Tested command lines of Apache Kafka

The test suites run Apache Kafka 4.4.0's own tools with these flags. The tables omit values and the address of the broker. Some calls are
intentionally invalid.

`tests/run SUITE --page` generates the section of a suite if all its checks pass. The suite fails if its section contains a call that the suite
does not make.
"""
ABOUT = {
    "clients": "With Yeoul. The suite checks the output and the changes.",
    "settings": "With Yeoul. The suite checks the output and the exit code.",
    "commands": "With Yeoul. The suite also runs the same command with `yeoul`, and compares the output and the exit codes.",
}
SCRIPTS = {
    "BrokerApiVersionsCommand": "broker-api-versions",
    "ClientMetricsCommand": "client-metrics",
    "ClusterTool": "cluster",
    "ConfigCommand": "configs",
    "ConsoleConsumer": "console-consumer",
    "ConsoleProducer": "console-producer",
    "ConsumerGroupCommand": "consumer-groups",
    "ConsumerPerformance": "consumer-perf-test",
    "DeleteRecordsCommand": "delete-records",
    "DumpLogSegments": "dump-log",
    "EndToEndLatency": "e2e-latency",
    "FeatureCommand": "features",
    "GetOffsetShell": "get-offsets",
    "GroupsCommand": "groups",
    "LeaderElectionCommand": "leader-election",
    "LogDirsCommand": "log-dirs",
    "MetadataQuorumCommand": "metadata-quorum",
    "ProducerPerformance": "producer-perf-test",
    "ReassignPartitionsCommand": "reassign-partitions",
    "StorageTool": "storage",
    "TopicCommand": "topics",
    "ShareGroupCommand": "share-groups",
    "StreamsGroupCommand": "streams-groups",
    "StreamsResetter": "streams-application-reset",
    "TransactionsCommand": "transactions",
    "VerifiableConsumer": "verifiable-consumer",
    "VerifiableProducer": "verifiable-producer",
    "ConsoleShareConsumer": "console-share-consumer",
    "ShareConsumerPerformance": "share-consumer-perf-test",
}
PLACES = {"--bootstrap-server", "--bootstrap-controller"}
# This tool has no subcommands. Its arguments without a flag are values, which differ in each run.
WITHOUT_SUBCOMMANDS = "EndToEndLatency"


def row(call: Call) -> str:
    """The table row of a call: the script, the arguments before the first flag, and the names of the flags."""
    name, words = call[0].rsplit(".", 1)[-1], without_places(call[1])
    first = next((at for at, word in enumerate(words) if word.startswith("-")), len(words))
    subcommands = [] if name == WITHOUT_SUBCOMMANDS else words[:first]
    kept = [*subcommands, *[word for word in words[first:] if word.startswith("-") and not word[1:].isdigit()]]
    script = f"kafka-{SCRIPTS[name]}" if name in SCRIPTS else name
    return f"| {script} | `{' '.join(dict.fromkeys(kept)) or ('(values)' if words else '(none)')}` |\n"


def without_places(words: Sequence[str]) -> list[str]:
    """The arguments without the address of the broker."""
    return [
        word for before, word in zip(["", *words], words, strict=False) if word not in PLACES and before not in PLACES
    ]


def rows(calls: Sequence[Call]) -> list[str]:
    """The sorted rows of all different calls."""
    return sorted({row(call) for call in calls})


def title(suite: str) -> str:
    """The title of the section of a suite."""
    return f"\n## tests/run {suite}\n\n"


def section(suite: str, calls: Sequence[Call]) -> str:
    """The section of a suite."""
    return f"{title(suite)}{ABOUT[suite]}\n\n| tool | arguments |\n|---|---|\n{''.join(rows(calls))}"


def told(suite: str) -> str:
    """The current section of a suite on the page, or an empty string."""
    _, _, after = (PAGE.read_text() if PAGE.exists() else "").partition(title(suite))
    return after.partition("\n## ")[0]


def write(suite: str, calls: Sequence[Call]) -> None:
    """Replaces the section of a suite."""
    sections = [
        section(one, calls) if one == suite else title(one) + told(one) for one in ABOUT if one == suite or told(one)
    ]
    PAGE.write_text(HEAD + "".join(one.rstrip("\n") + "\n" for one in sections))


def stale(suite: str, calls: Sequence[Call]) -> list[str]:
    """The rows on the page that the suite did not call."""
    return [
        line for line in told(suite).splitlines(keepends=True) if line.startswith("| kafka") and line not in rows(calls)
    ]


def compare(suite: str, calls: Sequence[Call]) -> str:
    """Fails if the page contains other calls. Returns the number of calls that are missing on the page."""
    untrue = stale(suite, calls)
    check(
        told(suite) and not untrue,
        f"docs/reference/reports/tools.md is out of date. Update it with: tests/run {suite} --page. Calls that do not exist: {untrue[:3]}",
    )
    new = [line for line in rows(calls) if line not in told(suite)]
    return f"{len(rows(calls))} different calls" + (f", {len(new)} of them not on the page" if new else "")


@contextlib.contextmanager
def checked_at_the_end(request: pytest.FixtureRequest, calls: Sequence[Call]) -> Iterator[None]:
    """For a package fixture whose tests add to `calls`. Compares the suite's section if all its tests have run and passed.

    With `--page`, it first writes the section.
    """
    folder, session = request.node.path, request.session
    suite = folder.name
    writes, is_whole = request.config.getoption("page"), selects_all_of(folder, request.config)
    check(is_whole or not writes, f"--page needs all tests of the suite: tests/run {suite} --page")
    failures = session.testsfailed

    yield

    was_interrupted = session.exitstatus == pytest.ExitCode.INTERRUPTED
    if is_whole and session.testsfailed == failures and not was_interrupted:
        if writes:
            write(suite, calls)
        print(compare(suite, calls))


def selects_all_of(folder: Path, config: pytest.Config) -> bool:
    """Whether the command line asks for all tests in a folder."""
    has_filter = any(config.getoption(name, None) for name in ("only", "keyword", "markexpr", "deselect", "lf"))
    paths = [(config.invocation_params.dir / argument).resolve() for argument in config.args]
    return not has_filter and any(folder.resolve().is_relative_to(path) for path in paths)
