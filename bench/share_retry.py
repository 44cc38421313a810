"""The rate of a share group while one job waits a minute, against the rates without a failure.

One partition has a million records of 100 bytes, in transactions of 100. Further transactions are aborted. Java's share consumer reads all
committed records in each case, and the cases take turns. `SCALE` multiplies the records. Exits with 1 if the target is missed.
"""

import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

from bench.share import CLIENT_JVM, PROPERTIES
from tests.harness.broker import java
from tests.harness.clusters import COMBINED, Cluster
from tests.harness.dead_letters import configure_group
from tests.harness.share_sessions import BACKOFF

RECORDS = round(1_000_000 * float(os.environ.get("SCALE", "1")))
TOPIC, ROUNDS, TARGET, SECONDS_MAX = "jobs", 3, 0.8, 600
SETTINGS = {"share.auto.offset.reset": "earliest", "share.isolation.level": "read_committed"}
# The title and the further settings of each case. ShareRetry.java knows the name "failure".
CASES = {
    "usual": ("no back-off", {BACKOFF: ""}),
    "backoff": ("a back-off, and no failure", {BACKOFF: 60_000}),
    "failure": ("one job waits a minute", {BACKOFF: 60_000}),
}


def measure(cluster):
    """Returns the records per second of each case and round. Round 0 only warms the client."""
    cluster.create_topic(TOPIC, [[1]])

    # Every second round has the opposite order, so that no case always has the warmest client.
    groups = {}
    for number in range(ROUNDS + 1):
        groups |= {f"{case}-{number}": case for case in (reversed(CASES) if number % 2 else CASES)}
    for group, case in groups.items():
        configure_group(cluster[1], group, SETTINGS | CASES[case][1])

    arguments = [str(Path(__file__).with_name("ShareRetry.java")), cluster.bootstrap, TOPIC, str(RECORDS), *groups]
    command = java(arguments, CLIENT_JVM, log_level="ERROR")
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=SECONDS_MAX).stdout

    rates = dict(map(str.split, output.splitlines()))
    return {case: [float(rates[f"{case}-{number}"]) for number in range(1, ROUNDS + 1)] for case in CASES}


def main():
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-bench-") as home,
        Cluster(home, (COMBINED,), properties=PROPERTIES) as cluster,
    ):
        rates = measure(cluster)

    medians = {case: statistics.median(rounds) for case, rounds in rates.items()}
    print("| case | records/s | slowest and fastest round |\n|---|--:|--:|")
    for case, (title, _) in CASES.items():
        print(f"| {title} | {medians[case]:,.0f} | {min(rates[case]):,.0f} to {max(rates[case]):,.0f} |")

    ratio = medians["failure"] / max(medians["usual"], medians["backoff"])
    print(
        f"\nWhile a job waited, the group had {ratio:.0%} of the best rate without a failure. The target is {TARGET:.0%}."
    )
    return ratio < TARGET


if __name__ == "__main__":
    sys.exit(main())
