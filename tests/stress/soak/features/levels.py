"""Samples memory, descriptors and objects while no process restarts, because a restart would hide a leak."""

import base64
import contextlib
import re
import statistics
import uuid
from collections import Counter, defaultdict
from pathlib import Path

from tests.harness.erasures import files_below

UNITS = ["megabytes", "descriptors", "objects"]
# By default, glibc keeps about 10 MB of freed memory, which would hide a leak: a broker's large buffers, and the lake's arenas.
# These settings return most of it. One broker runs without them, as it does for users, and has a wider limit.
NODE_ALLOCATOR = "MALLOC_MMAP_THRESHOLD_=131072"
LAKE_ALLOCATOR = {"MALLOC_ARENA_MAX": "1"}
DEFAULT_NODE = 1
# A segment can stay open until compaction merges it. The shop's schemas add segments until this log has doubled.
SCHEMA_SEGMENTS = "_schemas"
# Their files pile up until the next erasure, which comes later on a busy machine. Only a leak raises their minimum.
TABLES = "tables"


def megabytes(pid):
    """The resident memory, without the pages of the program and of other files."""
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024 / 1e6


def descriptors(pid):
    """Counts the descriptors by kind. Only the first descriptor of an existing segment has its topic as the kind."""
    targets = Counter()
    for link in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets[str(link.readlink())] += 1
    kinds = Counter()
    for target, count in targets.items():
        if segment := re.search(r"/([^/]+)-\d+/\d{20}\.log$", target):
            kinds.update({segment[1]: 1, "other": count - 1})
        else:
            kinds["sockets" if target.startswith("socket:") else "other"] += count
    return kinds


def quarters(name, values):
    """The median of each quarter, or the minimum for the tables."""
    level = min if name == TABLES else statistics.median
    return [round(level(values[len(values) * at // 4 : len(values) * (at + 1) // 4]), 1) for at in range(4)]


def describe(name, values):
    return f"{name} [{', '.join(f'{it:g}' for it in quarters(name, values))}]"


class Levels:
    """The `growing_topics` keep all records, so their segments in the bucket do not count. `Bucket.garbage` covers those."""

    def __init__(self, cluster, bucket, lake, growing_topics):
        self.cluster, self.bucket, self.lake = cluster, bucket, lake
        topics = cluster[1].ask("Metadata", 12, {"topics": [{"name": name} for name in growing_topics]})["topics"]
        self.growing = {base64.urlsafe_b64encode(uuid.UUID(it["topic_id"]).bytes).decode().rstrip("=") for it in topics}
        self.samples = {unit: defaultdict(list) for unit in UNITS}
        self.kinds = []

    def sample(self):
        for node in self.cluster.nodes:
            self.samples["megabytes"][f"node {node.id}"].append(megabytes(node.pid()))
        self.samples["megabytes"]["lake"].append(megabytes(self.lake.process.pid))
        # Connections follow the leaders from node to node, so only their sum is steady.
        kinds = sum((descriptors(node.pid()) for node in self.cluster.nodes), Counter())
        self.kinds.append(kinds)
        self.samples["descriptors"]["sockets of the nodes"].append(kinds["sockets"])
        self.samples["descriptors"]["files of the nodes"].append(
            kinds.total() - kinds["sockets"] - kinds[SCHEMA_SEGMENTS]
        )
        self.samples["descriptors"]["lake"].append(descriptors(self.lake.process.pid).total())
        paths = [
            it for it in self.bucket.paths() if it.suffix not in (".log", ".index") or self.growing.isdisjoint(it.parts)
        ]
        self.samples["objects"]["bucket"].append(len(paths))
        self.samples["objects"][TABLES].append(len(files_below(self.lake.location)))

    def rise_max(self, unit, name):
        if unit == "megabytes":
            return 14 if name == f"node {DEFAULT_NODE}" else 4
        if unit == "descriptors":
            brokers = len(self.cluster.brokers)
            return {"sockets of the nodes": 20 * brokers, "files of the nodes": 10 * brokers, "lake": 10}[name]
        return 40

    def rises(self, unit, name):
        """Compares the last quarter with the second. In the first, the caches fill."""
        _, second, _, last = quarters(name, self.samples[unit][name])
        return last - second > self.rise_max(unit, name)

    def describe_files(self):
        kinds = sorted(set().union(*self.kinds) - {"sockets"})
        return ", ".join(describe(kind, [it[kind] for it in self.kinds]) for kind in kinds)

    def check(self, unit):
        levels = self.samples[unit]
        assert levels, f"the run has no samples of the {unit}"
        parts = [f"{describe(name, values)} may rise by {self.rise_max(unit, name)}" for name, values in levels.items()]
        said = f"{unit} in each quarter: {', '.join(parts)}"
        if unit == "descriptors":
            said += f"; files by topic, of which {SCHEMA_SEGMENTS} has no limit: {self.describe_files()}"
        rising = [name for name in levels if self.rises(unit, name)]
        assert not rising, f"a level rises: {rising}; {said}"
        return said
