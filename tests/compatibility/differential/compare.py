"""Compares the responses of two brokers, except for permitted differences."""

import json
import re
import time
from dataclasses import dataclass

from tests.compatibility.differential.records import described
from tests.harness.schema import errors

UUID = re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}")
NO_UUID = "00000000-0000-0000-0000-000000000000"

# The fields that identify the elements of an array.
IDENTITIES = [
    "name",
    "topic",
    "topic_id",
    "partition_index",
    "partition",
    "index",
    "group_id",
    "key",
    "resource_type",
    "resource_name",
    "api_key",
    "base_offset",
]

# Fields whose values belong to one broker. With None, the value is compared if the mask does not apply.
MASKS = {
    "session_id": lambda value: "SESSION" if value > 0 else None,
    "log_append_time_ms": lambda value: "NOW" if abs(value / 1000 - time.time()) < 3600 else None,
    "transaction_start_time_ms": lambda value: "START" if value > 0 else None,
    # Both brokers count these, but rejected requests do not use one.
    "producer_id": lambda value: "ID" if value >= 0 else None,
    # The free disk space always changes.
    "usable_bytes": lambda value: "FREE" if value > 0 else None,
    # The number of records in the metadata log.
    "finalized_features_epoch": lambda value: "EPOCH" if value > 0 else None,
}


@dataclass
class Allowed:
    """A permitted difference: regular expressions for the API, the case and the path in the response, the reason, and a condition on the
    values."""

    api: str
    title: str
    path: str
    reason: str
    values: object = lambda kafka, yeoul: True
    used: bool = False

    def covers(self, api, title, difference):
        """Whether this entry permits a difference."""
        matches = all(
            re.fullmatch(*pair) for pair in ((self.api, api), (self.title, title), (self.path, difference.path))
        )
        covers = matches and self.values(difference.kafka, difference.yeoul)
        self.used = self.used or covers
        return covers


@dataclass
class Difference:
    """A difference at one path of two outcomes."""

    path: str
    kafka: object
    yeoul: object

    def __str__(self):
        return f"{self.path or 'outcome'}: Kafka: {short(self.kafka)}, Yeoul: {short(self.yeoul)}"


def short(value):
    """The value as a short text in one line."""
    text = json.dumps(value, default=str)
    return text if len(text) < 300 else text[:300] + "…"


class Reader:
    """Normalizes the responses of one broker, so that they can be compared."""

    def __init__(self, broker, common):
        self.broker = broker
        # The versions of each API, by key, that both brokers support.
        self.common = common

    def outcome(self, outcome, variables):
        """The outcome without the values that belong to one broker."""
        return self.value("", outcome, variables)

    def value(self, name, value, variables):
        if isinstance(value, dict):
            return {one: self.value(one, inner, variables) for one, inner in value.items()}
        if name == "api_keys":
            return self.advertised(value)
        if isinstance(value, list):
            return in_order([self.value(name, inner, variables) for inner in value])
        if isinstance(value, bytes):
            return described(value) if name == "records" else self.text(value.decode("latin-1"), variables)
        if isinstance(value, str):
            return self.text(value, variables)
        if name == "port":
            return {self.broker.port: "PORT", self.broker.controller_port: "CONTROLLER_PORT"}.get(value, value)
        if name.endswith("error_code"):
            return errors().get(value, value)
        if name in MASKS and isinstance(value, int):
            return MASKS[name](value) or value
        return value

    def advertised(self, keys):
        """The versions that both brokers support. docs/reference/reports/apis.md shows all versions."""

        def shared(one):
            both = self.common[one["api_key"]]
            return {
                **one,
                "min_version": max(one["min_version"], both[0]),
                "max_version": min(one["max_version"], both[1]),
            }

        return in_order([shared(one) for one in keys if one["api_key"] in self.common])

    def text(self, text, variables):
        """Replaces ports, directories and ids of the broker by names."""
        known = variables.name_of(text) if len(text) > 8 and text != NO_UUID else None
        if known:
            return known
        for port, name in ((self.broker.port, "PORT"), (self.broker.controller_port, "CONTROLLER_PORT")):
            # Only in addresses, because a port such as 15000 is also the value of some settings.
            text = re.sub(rf":{port}\b", f":{name}", text)
        text = text.replace(str(self.broker.home), "HOME")
        return UUID.sub(lambda found: found[0] if found[0] == NO_UUID else "UUID", text)


def in_order(values):
    """Sorts an array whose order has no meaning. Both brokers store most of its elements in maps."""
    return sorted(values, key=lambda value: (identity(value), json.dumps(value, sort_keys=True, default=str)))


def identity(value):
    """The identity of an element: its first fields with names or numbers."""
    return tuple(str(value[name]) for name in IDENTITIES if name in value) if isinstance(value, dict) else ()


def differences(kafka, yeoul, path=""):
    """Every difference between two outcomes."""
    if isinstance(kafka, dict) and isinstance(yeoul, dict):
        names = dict.fromkeys([*kafka, *yeoul])
        return [
            found
            for name in names
            for found in differences(kafka.get(name, "absent"), yeoul.get(name, "absent"), f"{path}.{name}".lstrip("."))
        ]
    if isinstance(kafka, list) and isinstance(yeoul, list):
        if [identity(one) for one in kafka] == [identity(one) for one in yeoul]:
            return [
                found
                for at, pair in enumerate(zip(kafka, yeoul, strict=True))
                for found in differences(*pair, f"{path}.{at}")
            ]
        return only_in_one(kafka, yeoul, path)
    return [] if kafka == yeoul else [Difference(path, kafka, yeoul)]


def only_in_one(kafka, yeoul, path):
    """Elements of an array that the other outcome does not have."""
    more, fewer = [one for one in kafka if one not in yeoul], [one for one in yeoul if one not in kafka]
    pairs = [(one, "absent") for one in more] + [("absent", one) for one in fewer]
    return [Difference(f"{path}.*", *pair) for pair in pairs] or [Difference(f"{path}.length", len(kafka), len(yeoul))]
