"""kcat, command line, based on librdkafka."""

import json
import re
import subprocess
from collections.abc import Sequence
from itertools import groupby
from typing import Any

from tests.harness.checks import check, wait_until
from tests.harness.clients.records import Read, Record

DELIMITER = "\x01"
ENDING = "\x02"
NO_ADMIN = "the client has no admin functions"
LACKS = [
    "committed",
    "groups",
    "describe_group",
    "delete_group",
    "describe_topic_configs",
    "alter_topic_config",
    "add_partitions",
    "delete_records",
    "describe_cluster",
    "delete",
]


class Client:
    """Runs a kcat process for each call."""

    name = "kcat"
    plain = True
    lacks = {
        **dict.fromkeys(LACKS, NO_ADMIN),
        "two_members": "the client does not show its partitions",
        "transactional": "the client cannot control the steps of a transaction",
        "neither": "the client skips empty lines",
        "empties": "the client reads all empty fields either as null or as empty",
    }

    def __init__(self, bootstrap: str, cluster_id: str) -> None:
        self.bootstrap, self.cluster_id = bootstrap, cluster_id
        said = self.asked("-V").decode()
        self.version = "{}, librdkafka {}".format(*re.search(r"Version (\S+) .*librdkafka (\S+)", said).groups())

    def close(self) -> None:
        """Nothing outlasts a call."""

    def kcat(self, *arguments: str, stdin=b"", seconds=60) -> tuple[int, bytes, str]:
        """(exit code, stdout, stderr)"""
        done = subprocess.run(
            ["kcat", "-b", self.bootstrap, "-X", f"client.id={self.name}", *arguments],
            input=stdin,
            capture_output=True,
            timeout=seconds,
        )
        return done.returncode, done.stdout, done.stderr.decode(errors="replace")

    def asked(self, *arguments: str) -> bytes:
        """The standard output of a call that must succeed."""
        code, out, err = self.kcat(*arguments)
        check(code == 0, f"kcat {' '.join(arguments)} exited with {code}: {err}")
        return out

    def touch(self, topic: str) -> None:
        """Requests metadata of an unknown topic, which makes the broker create it."""
        self.asked("-L", "-t", topic, "-X", "allow.auto.create.topics=true")
        wait_until(lambda: topic in self.topics(), 30, f"{topic} is created")

    def topics(self) -> dict[str, int]:
        listed = json.loads(self.asked("-L", "-J"))
        return {topic["topic"]: len(topic["partitions"]) for topic in listed["topics"]}

    def produce(self, topic: str, codec: str, records: Sequence[Record]) -> str | None:
        in_partitions = sorted(records, key=lambda record: record.partition)
        for (partition, headers), some in groupby(in_partitions, lambda record: (record.partition, record.headers)):
            error = self.produce_to(topic, codec, partition, headers, list(some))
            if error:
                return error
        return None

    def produce_to(
        self,
        topic: str,
        codec: str,
        partition: int,
        headers: Sequence[tuple[str, bytes | None]],
        records: Sequence[Record],
    ) -> str | None:
        """One call for each partition and set of headers, because both are arguments."""
        lines = [(r.key or b"") + DELIMITER.encode() + (r.value or b"") for r in records]
        named = [word for header in headers for word in ("-H", written(*header))]
        code, _, err = self.kcat(
            "-P",
            "-E",
            "-t",
            topic,
            "-p",
            str(partition),
            "-K",
            DELIMITER,
            "-D",
            ENDING,
            "-Z",
            "-z",
            codec,
            *named,
            "-X",
            "enable.idempotence=true",
            "-X",
            "message.max.bytes=10000000",
            stdin=ENDING.encode().join(lines),
        )
        return err if code else None

    def read_all(self, topic: str) -> list[Read]:
        return self.read_from(topic, "beginning")

    def read_since(self, topic: str, when: int) -> list[Read]:
        return self.read_from(topic, f"s@{when}")

    def read_from(self, topic: str, place: str) -> list[Read]:
        """Reads from the given offsets to the ends of the partitions."""
        out = self.asked("-C", "-t", topic, "-o", place, "-e", "-q", "-J", "-X", "check.crcs=true")
        return [read(json.loads(line)) for line in out.splitlines()]

    def static_read(self, topic: str, group: str, count: int, instance: str) -> list[Read]:
        return self.group_read(topic, group, count, "-X", f"group.instance.id={instance}")

    def group_read(self, topic: str, group: str, count: int, *more: str) -> list[Read]:
        """Reads with a group. kcat commits the offsets when it leaves."""
        out = self.asked(
            "-G",
            group,
            "-c",
            str(count),
            "-q",
            "-J",
            "-X",
            "auto.offset.reset=earliest",
            "-X",
            "check.crcs=true",
            *more,
            topic,
        )
        return [read(json.loads(line)) for line in out.splitlines()]

    def offsets_at(self, topic: str, when: int | str) -> dict[int, int | None]:
        code = {"earliest": -2, "latest": -1}.get(when, when)
        found = {}
        for partition in range(self.topics()[topic]):
            out = self.asked("-Q", "-t", f"{topic}:{partition}:{code}").decode()
            found[partition] = int(out.rsplit("offset", 1)[1])
        return found


def read(line: dict[str, Any]) -> Read:
    """Parses a line of kcat's JSON, in which headers are a flat list of names and values."""
    flat = line.get("headers") or []
    headers = tuple((name, encoded(value)) for name, value in zip(flat[::2], flat[1::2], strict=True))
    record = Record(line["partition"], line["ts"], encoded(line["key"]), encoded(line["payload"]), headers)
    return Read(line["offset"], record)


def written(name: str, value: bytes | None) -> str:
    """A header as an argument."""
    return name if value is None else f"{name}={value.decode()}"


def encoded(text: str | None) -> bytes | None:
    """Encodes an optional text."""
    return None if text is None else text.encode()
