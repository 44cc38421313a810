"""The results in README.md. `bench/run publish` measures them into results.json, and `python3 -m bench.page` only draws them again."""

import json
import re
import shutil
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from bench import charts, figures, peers
from bench.figures import FLUSHING, KAFKA, MINIMAL, YEOUL

FOLDER = Path(__file__).parent


@dataclass(frozen=True)
class Plan:
    """The number of rounds for each variant, and the scale of a row. `section` names the marker in README.md and the chart."""

    rounds: dict
    section: str = ""
    scale: float = 1


# A round of Apache Kafka takes several times as long, because a JVM has to start and warm up.
THRICE = {KAFKA: 1, YEOUL: 3, MINIMAL: 3}
ONCE = {KAFKA: 1, YEOUL: 1}
ALL_THRICE = dict.fromkeys((KAFKA, *peers.COMMANDS, YEOUL), 3)
# At this scale, a round has one fault for each role.
ONE_FAULT = 0.2
PLANS = {
    "standard": Plan(ONCE | {FLUSHING: 1}, "loads"),
    "keys": Plan(ONCE, "loads"),
    "keys-cloud": Plan(ONCE, "loads"),
    "flushes": Plan(ONCE, "loads"),
    "late-readers": Plan(ONCE, "loads"),
    "limit-fast": Plan(ALL_THRICE, "write-limit"),
    "limit-slow": Plan(ALL_THRICE, "write-limit"),
    "ceilings": Plan(ALL_THRICE, "write-limit"),
    "idle-consumers": Plan(THRICE, "many-clients"),
    "commits": Plan(THRICE, "many-clients"),
    "serial": Plan(THRICE, "one-record"),
    # Three JVMs on few cores would still compile during this short row.
    "cluster-serial": Plan(THRICE | {KAFKA: 0}, "one-record"),
    "trickle": Plan(THRICE, "one-record"),
    "start": Plan(THRICE, "start"),
    "restart": Plan(ONCE, "start"),
    "idle": Plan(ONCE, "idle"),
    "produce": Plan(THRICE | {KAFKA: 2}, "producers"),
    "produce-long": Plan(ONCE, "producers"),
    "produce-slow": Plan(ONCE, "producers"),
    "produce-prepared": Plan(ONCE | {MINIMAL: 1}, "prepared"),
    "late-groups": Plan(ONCE, "cloud-disk"),
    "produce-java-1": Plan(ONCE, "cloud-disk"),
    "behind": Plan(ONCE, "replay"),
    "smallest": Plan(ONCE, "smallest"),
    "cluster-kill": Plan({KAFKA: 1, YEOUL: 3}, "three-nodes", ONE_FAULT),
    "cluster-pause": Plan({KAFKA: 1, YEOUL: 3}, "three-nodes", ONE_FAULT),
    "cluster-cut": Plan({YEOUL: 3}, "three-nodes", ONE_FAULT),
    "cluster-memory": Plan({YEOUL: 1}, "three-nodes"),
    "cluster-produce": Plan(ONCE, "three-nodes"),
    "groups": Plan(ONCE, "groups"),
}
# The range of the rounds already shows the longest failover.
FIGURES = [figure for figure in figures.FIGURES if figure.variant == YEOUL and not figure.key.endswith("_max_s")]
# The figures with a panel in the chart of their section.
PANELS = {
    "serial_p50_ms": "One node: median time for a record",
    "serial_cpu_us": "One node: CPU for a record",
    "cluster-serial_p50_ms": "Three nodes: median time for a record",
    "cluster-serial_cpu_us": "Three nodes: CPU for a record",
    "trickle_cpu_us": "2,000 records/s: CPU for a record",
    "start_s": "Start, until the first record",
    "restart_killed_s": "Restart after kill -9",
    "produce_mb_s": "Produce 2 GB",
    "produce_cpu_s_gb": "Produce 2 GB: broker CPU",
    "consume_mb_s": "Catch-up read of 2 GB",
    "loaded_resident_mb": "Memory after that",
    "produce-long_mb_s": "Produce 12 GB",
    "produce-slow_mb_s": "Produce 0.8 GB to a slow disk",
    "late_mb_s": "Four late groups read 1 GB",
    "late_disk_gb": "… read from the disk",
    "evicted_mb_s": "The same after an eviction",
    "evicted_disk_gb": "… read from the disk",
    "kill_broker_s": "Failover: killed leader",
    "kill_controller_s": "Failover: killed controller",
    "pause_broker_s": "Failover: silent leader",
    "pause_controller_s": "Failover: silent controller",
    "cluster-memory_mb": "Memory a minute after 3 GB",
    "cluster-produce_mb_s": "Produce 12 GB with 3 replicas",
}


def folder_for(scale):
    """Returns where to publish. The titles are true only at scale 1, so any other scale changes a copy of the page."""
    if scale == 1:
        return FOLDER
    folder = Path(tempfile.mkdtemp(prefix="yeoul-results-"))
    shutil.copy(FOLDER / "README.md", folder)
    print(f"SCALE is not 1, so the results go to {folder}", file=sys.stderr)
    return folder


def publish(folder, new_rows):
    """Saves the rows, which replace their earlier results. Then writes each section that has results."""
    saved, readme = folder / "results.json", folder / "README.md"
    report = (json.loads(saved.read_text()) if saved.exists() else {}) | new_rows
    saved.write_text(json.dumps(report, indent=1) + "\n")

    def replaced(match):
        rows = [report[name] for name, plan in PLANS.items() if plan.section == match[1] and name in report]
        return (
            f"<!-- results: {match[1]} -->\n\n{section(folder, match[1], rows)}\n\n<!-- end -->" if rows else match[0]
        )

    readme.write_text(re.sub(r"<!-- results: (\S+) -->.*?<!-- end -->", replaced, readme.read_text(), flags=re.DOTALL))


def section(folder, name, rows):
    """Writes the chart of a section, and returns its Markdown."""
    samples = figures.samples_of(row["results"] for row in rows)
    parts = [figures.table(samples, FIGURES), figures.ceilings_table(figures.medians_of(samples)), conditions(rows)]
    text = "\n\n".join(filter(None, parts))
    panels = [
        (PANELS[figure.key], figure, columns)
        for figure in FIGURES
        if figure.key in PANELS and (columns := figures.columns_of(figure, samples))
    ]
    if not panels:
        return text
    (folder / "images").mkdir(exist_ok=True)
    (folder / "images" / f"{name}.svg").write_text(charts.chart(panels))
    return f"![Bar charts of the main figures in the next table](images/{name}.svg)\n\n{text}"


def conditions(rows):
    """Describes when and where these rows ran."""

    def span(key):
        values = [row["disk"][key] for row in rows]
        return " to ".join(dict.fromkeys(f"{value:,.0f}" for value in (min(values), max(values))))

    places = dict.fromkeys(
        "{0:.10}, {cpus} × {model}, {memory_gb} GB, Linux {kernel}, {file_system}".format(
            row["date"], **row["machine"], **row["disk"]
        )
        for row in rows
    )
    return (
        f"{'; '.join(places)}. The disk wrote {span('flushed_mb_s')} MB/s, or {span('small_writes_s')} synchronous blocks of 4 KiB per second.\n"
        f"The kernel and other programs used up to {max(0, *(row['others_cpus'] for row in rows)):.2f} cores."
    )


if __name__ == "__main__":
    publish(FOLDER, {})
