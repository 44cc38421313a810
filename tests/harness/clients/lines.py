"""Controls clients in other languages. Each client is a process that reads requests and writes responses as lines.

A request is a line of words separated by tabs. For `produce`, a line for each record follows. A response is a number of lines, then a line
with only \".\". A line that starts with \"!\" is an error. Bytes are \"x\" and hexadecimal digits, and \"-\" is null.

    create TOPIC PARTITIONS NAME VALUE ...    topics -> NAME PARTITIONS        delete TOPIC
    configs TOPIC -> NAME VALUE               cluster -> ID, then NODE HOST:PORT
    produce TOPIC CODEC COUNT                 + PARTITION TIMESTAMP KEY VALUE HEADER VALUE ...
    read TOPIC [ISOLATION, only Java], since TOPIC MILLISECONDS, group TOPIC GROUP COUNT, static TOPIC GROUP COUNT INSTANCE
                                              -> PARTITION OFFSET TIMESTAMP KEY VALUE HEADER VALUE ...
    members TOPIC GROUP -> partitions of the first member, of the second, and of the first after the second has left
    offsets TOPIC earliest|latest|MILLISECONDS, committed TOPIC GROUP -> PARTITION OFFSET
    groups -> NAME                            describe GROUP -> STATE MEMBERS          forget GROUP
    alter TOPIC NAME VALUE                    grow TOPIC PARTITIONS                    cut TOPIC PARTITION OFFSET
    transact PRODUCER init TRANSACTIONAL_ID | begin | send TOPIC PARTITION TEXT | consume TOPIC GROUP | commit | abort | close
"""

import json
import os
import subprocess
import uuid
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Self

from tests.harness.checks import Failure
from tests.harness.clients.records import Read, Record


class LineClient:
    """A process that handles all calls. It ends when its input ends, or with the block of its context. A subclass sets name, version and
    command."""

    lacks = {}

    def __init__(self, bootstrap: str, cluster_id: str, security: dict[str, Any] | None = None) -> None:
        """`security` is for the clients in Go and JavaScript: the PEM files `ca`, `certificate` and `key`, and a SASL `mechanism` with
        `username` and `password`, or with `token`."""
        self.bootstrap, self.cluster_id = bootstrap, cluster_id
        environment = {**os.environ, "CLIENT_SECURITY": json.dumps(security or {}, default=str)}
        self.process = subprocess.Popen(
            self.command(), env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.stdin.close()
        self.process.wait()

    def close(self) -> None:
        """Kills the process, also if it still waits for the broker."""
        with self.process:
            self.process.kill()

    def ask(self, *words: object, lines=()) -> list[list[str]]:
        """Returns the lines of the response, each split into words. Raises an exception for an error line."""
        self.process.stdin.write("\t".join(map(str, words)) + "\n" + "".join(line + "\n" for line in lines))
        self.process.stdin.flush()
        answer = []
        while (line := self.process.stdout.readline().rstrip("\n")) != ".":
            if line.startswith("!"):
                answer.append(line)
            elif not line and self.process.poll() is not None:
                raise Failure(f"the {self.name} client exited")
            else:
                answer.append(line.split("\t"))
        errors = [line for line in answer if isinstance(line, str)]
        if errors:
            raise Failure(errors[0][1:])
        return answer

    def create(self, topic: str, partitions: int, configs: dict[str, str]) -> None:
        self.ask("create", topic, partitions, *[word for pair in configs.items() for word in pair])

    def topics(self) -> dict[str, int]:
        return {name: int(partitions) for name, partitions in self.ask("topics")}

    def delete(self, topic: str) -> None:
        self.ask("delete", topic)

    def describe_topic_configs(self, topic: str) -> dict[str, str]:
        return {name: value for name, value in self.ask("configs", topic)}

    def describe_cluster(self) -> tuple[str, dict[int, str]]:
        (cluster_id,), *nodes = self.ask("cluster")
        return cluster_id, {int(node): address for node, address in nodes}

    def produce(self, topic: str, codec: str, records: Sequence[Record]) -> str | None:
        try:
            self.ask("produce", topic, codec, len(records), lines=[line(record) for record in records])
        except AssertionError as error:
            return str(error)
        return None

    def transactional(self, transactional_id: str) -> "TransactionalProducer":
        return TransactionalProducer(self, transactional_id)

    def read_all(self, topic: str, *isolation: str) -> list[Read]:
        return [read(words) for words in self.ask("read", topic, *isolation)]

    def group_read(self, topic: str, group: str, count: int) -> list[Read]:
        return [read(words) for words in self.ask("group", topic, group, count)]

    def read_since(self, topic: str, when: int) -> list[Read]:
        return [read(words) for words in self.ask("since", topic, when)]

    def static_read(self, topic: str, group: str, count: int, instance: str) -> list[Read]:
        return [read(words) for words in self.ask("static", topic, group, count, instance)]

    def two_members(self, topic: str, group: str) -> Sequence[set[int]]:
        return [set(map(int, words)) for words in self.ask("members", topic, group)]

    def offsets_at(self, topic: str, when: int | str) -> dict[int, int | None]:
        return offsets(self.ask("offsets", topic, when))

    def committed(self, topic: str, group: str) -> dict[int, int]:
        return offsets(self.ask("committed", topic, group))

    def groups(self) -> set[str]:
        return {name for (name,) in self.ask("groups")}

    def describe_group(self, group: str) -> tuple[str, int]:
        ((state, members),) = self.ask("describe", group)
        return state, int(members)

    def delete_group(self, group: str) -> None:
        self.ask("forget", group)

    def alter_topic_config(self, topic: str, name: str, value: str) -> None:
        self.ask("alter", topic, name, value)

    def add_partitions(self, topic: str, total: int) -> None:
        self.ask("grow", topic, total)

    def delete_records(self, topic: str, partition: int, before: int) -> None:
        self.ask("cut", topic, partition, before)


class TransactionalProducer:
    """The package's docstring describes the methods."""

    def __init__(self, client: LineClient, transactional_id: str) -> None:
        self.step, self.group = partial(client.ask, "transact", uuid.uuid4()), transactional_id
        self.step("init", transactional_id)

    def consume(self, topic: str) -> None:
        self.step("consume", topic, self.group)

    def __getattr__(self, step: str) -> Callable[..., list[list[str]]]:
        return partial(self.step, step)


def offsets(lines: list[list[str]]) -> dict[int, int]:
    """{partition: offset}"""
    return {int(partition): int(offset) for partition, offset in lines}


def line(record: Record) -> str:
    """A record as a line of the protocol."""
    headers = [word for name, value in record.headers for word in (name, hexadecimal(value))]
    return "\t".join(
        [str(record.partition), str(record.timestamp), hexadecimal(record.key), hexadecimal(record.value), *headers]
    )


def hexadecimal(data: bytes | None) -> str:
    """Encodes bytes as a word."""
    return "-" if data is None else "x" + data.hex()


def parsed(word: str) -> bytes | None:
    """Decodes a word to bytes."""
    return None if word == "-" else bytes.fromhex(word[1:])


def read(words: list[str]) -> Read:
    """Converts a line from the process to a record that the scenario can compare."""
    partition, offset, timestamp, key, value, *headers = words
    pairs = tuple((name, parsed(data)) for name, data in zip(headers[::2], headers[1::2], strict=True))
    return Read(int(offset), Record(int(partition), int(timestamp), parsed(key), parsed(value), pairs))
