"""The registry and Java's Avro library agree on random pairs of schemas: validity, stored text and compatibility."""

import collections
import json
import os
import random
import subprocess
from pathlib import Path

import pytest

ARTIFACTS = [
    "org.apache.avro:avro:1.12.2",
    "org.slf4j:slf4j-api:2.0.20",
    *(f"com.fasterxml.jackson.core:jackson-{part}:2.19.2" for part in ("core", "databind", "annotations")),
]
WRITERS, READERS = 600, 10
# Types with a valid default.
LEAVES = [
    ("null", None),
    ("boolean", True),
    ("int", 1),
    ("long", 2**40),
    ("float", 1.5),
    ("double", 0.5),
    ("bytes", ""),
    ("string", "x"),
    ({"type": "int"}, 0),
    ({"logicalType": "date", "type": "int"}, 0),
    ({"type": "long", "logicalType": "timestamp-micros"}, 0),
    *(({"type": "bytes", "scale": scale, "logicalType": "decimal", "precision": 9}, "a") for scale in (0, 2)),
]


class Generator:
    """Each decision depends on the seed and on its place in the schema. `change` alters some decisions, so that schemas stay similar."""

    def __init__(self, seed, change):
        self.seed, self.change, self.names = seed, change, []

    def pick(self, place, choices):
        is_changed = self.change and random.Random(f"{self.seed} {self.change} {place}").random() < 0.06
        return random.Random(f"{self.seed} {place} {is_changed and self.change or 0}").choice(choices)

    def some(self, place, **choices):
        picked = {key: self.pick(place + key, [None, None, *values]) for key, values in choices.items()}
        return {key: value for key, value in picked.items() if value is not None}

    def union(self, place):
        branches = [
            self.kind(place + branch) for branch in self.pick(place + "union", ["u", "u", "u", "uv", "vu", "uvw"])
        ]
        kinds, default = [kind for kind, _ in branches], branches[-1][1]
        # Java rejects a valid `{}` after the name of an unfinished record. The registry accepts it.
        default = ... if default == {} and any(kind in self.names for kind in kinds) else default
        return branches[0] if len(branches) == 1 else (kinds, default)

    def kind(self, place):
        """Returns a type, and a default that usually fits."""
        nested = ["record", "record", "array", "map"] * max(0, 3 - len(place) // 2 * 2)
        kind = self.pick(place + "kind", ["leaf", "leaf", "leaf", "enum", "fixed", "name", *nested])
        if kind == "name" and self.names:
            return self.pick(place + "used", self.names), ...
        if kind in ("leaf", "name"):
            return self.pick(place + "leaf", LEAVES)
        if kind in ("array", "map"):
            return {
                "type": kind,
                "items" if kind == "array" else "values": self.union(place + "i")[0],
            }, [] if kind == "array" else {}
        return self.named(place, kind)

    def named(self, place, kind):
        name = self.pick(place + "name", ["p.A", "p.B", "q.A", "A"]) + place
        # Inside a namespace, Java cannot find an unfinished record that has none. The registry can.
        self.names += [name] if "." in name or kind != "record" else []
        schema = {
            **self.some(
                place, aliases=[["A" + place], ["p.B" + place, "q.A" + place]], doc=["d"], own=[{"b": 1, "a": [2]}]
            ),
            "name": name,
            "type": kind,
        }
        if kind == "fixed":
            return {**schema, "size": self.pick(place + "size", [1, 2])}, "a"
        if kind == "enum":
            return {
                **schema,
                **self.some(place, default=["X"]),
                "symbols": list(self.pick(place + "symbols", ["X", "YX", "XYZ"])),
            }, "X"
        return {
            **schema,
            "fields": [self.field(place + field) for field in "abc" if self.pick(place + field + "has", [0, 1, 1])],
        }, ...

    def field(self, place):
        kind, default = self.union(place)
        default = self.pick(place + "default", [default, ...] * 20 + [None, 1])
        return {
            "type": kind,
            "name": self.pick(place + "name", [place[-1]] * 8 + ["old" + place]),
            **self.some(place, aliases=[["old" + place]], order=["ascending", "ignore"], own=[1]),
            **({} if default is ... else {"default": default}),
        }


def java_verdicts(pairs):
    folder = Path(os.environ.get("YEOUL_CACHE", Path.home() / ".cache" / "yeoul")) / "avro"
    folder.mkdir(exist_ok=True)
    for artifact in ARTIFACTS:
        if not (folder / f"{'-'.join(artifact.split(':')[1:])}.jar").exists():
            subprocess.run(
                ["mvn", "-q", "-B", "dependency:copy", f"-Dartifact={artifact}", f"-DoutputDirectory={folder}"],
                check=True,
                cwd=folder,
            )
    done = subprocess.run(
        ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{folder}/*", Path(__file__).with_name("AvroVerdicts.java")],
        input="".join(f"{reader}\t{writer}\n" for reader, writer in pairs),
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stderr

    return [line.split("\t") for line in done.stdout.splitlines()]


def random_pairs(seed):
    schemas = (
        [json.dumps(Generator(f"{seed} {number}", change).union("")[0]) for change in range(READERS + 1)]
        for number in range(WRITERS)
    )
    return list(dict.fromkeys((reader, writer) for writer, *readers in schemas for reader in readers))


@pytest.mark.nightly
def test_random_pairs_of_avro_schemas_get_javas_verdicts(registry):
    seed = os.environ.get("SEED", "1")
    print(f"SEED={seed}")
    pairs, subjects, counts = random_pairs(seed), {}, collections.Counter()
    for (reader, writer), (verdict, text) in zip(pairs, java_verdicts(pairs), strict=True):
        if writer not in subjects:
            subjects[writer] = f"/subjects/s{len(subjects)}/versions"
            status, response = registry.call("POST", subjects[writer], {"schema": writer})
            assert status == (422 if text == "null" else 200), f"{writer}: {status} {response}"
            if status == 200:
                assert registry.get(subjects[writer] + "/1")["schema"] == text
        if text != "null":
            status, response = registry.call("POST", f"/compatibility{subjects[writer]}/1", {"schema": reader})
            ours = "INVALID" if status == 422 else "COMPATIBLE" if response["is_compatible"] else "INCOMPATIBLE"
            assert ours == verdict, f"Java says {verdict}, the registry {response}\nreader: {reader}\nwriter: {writer}"
            counts[verdict] += 1
    print(dict(counts))

    assert min(counts["COMPATIBLE"], counts["INCOMPATIBLE"]) > WRITERS / 2, "the pairs have too few of one verdict"
