"""Samples memory, descriptors and objects while no process restarts, because a restart would hide a leak."""

import base64
import os
import re
import statistics
import uuid
from collections import defaultdict
from pathlib import Path

from tests.harness.checks import check
from tests.harness.erasures import files_below

# A level may rise by a tenth, and by this amount.
NOISE = {"megabytes": 6, "descriptors": 12, "objects": 40}


def megabytes(pid):
    """The resident memory, without the pages of the program and of other files."""
    return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024 / 1e6


def descriptors(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))


def quarters(values):
    """The median of each quarter."""
    return [round(statistics.median(values[len(values) * at // 4:len(values) * (at + 1) // 4])) for at in range(4)]


class Levels:
    """The `growing_topics` keep all records, so their segments in the bucket do not count. `Bucket.garbage` covers those."""

    def __init__(self, cluster, bucket, lake, growing_topics):
        self.cluster, self.bucket, self.lake = cluster, bucket, lake
        topics = cluster[1].ask("Metadata", 12, {"topics": [{"name": name} for name in growing_topics]})["topics"]
        self.growing = {base64.urlsafe_b64encode(uuid.UUID(it["topic_id"]).bytes).decode().rstrip("=") for it in topics}
        self.samples = {unit: defaultdict(list) for unit in NOISE}

    def sample(self):
        for node in self.cluster.nodes:
            self.samples["megabytes"][f"node {node.id}"].append(megabytes(node.pid()))
        self.samples["megabytes"]["lake"].append(megabytes(self.lake.process.pid))
        # Connections follow the leaders from node to node, so only their sum is steady.
        self.samples["descriptors"]["all nodes"].append(sum(descriptors(node.pid()) for node in self.cluster.nodes))
        self.samples["descriptors"]["lake"].append(descriptors(self.lake.process.pid))
        paths = [it for it in self.bucket.paths() if it.suffix not in (".log", ".index") or self.growing.isdisjoint(it.parts)]
        self.samples["objects"]["bucket"].append(len(paths))
        self.samples["objects"]["tables"].append(len(files_below(self.lake.location)))

    def check(self, unit):
        """Compares the last quarter with the second. In the first, the caches fill."""
        levels = {name: quarters(values) for name, values in self.samples[unit].items()}
        said = f"{unit} in each quarter: " + ", ".join(f"{name} {found}" for name, found in levels.items())
        check(levels and all(last <= 1.1 * second + NOISE[unit] for _, second, _, last in levels.values()), f"a level rises; {said}")
        return said
