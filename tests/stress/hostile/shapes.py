"""The worst shapes of each array in `schemas/`: a request may need 10 times its size or the budget for requests, plus a constant.

The broker may close the connection instead. So each array grows until that happens, which finds the largest request that it accepts.
"""

import functools
import os
import re
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.harness.batch import batch, record, uvarint
from tests.harness.codec import Encoder, length, request_header
from tests.harness.scale import NIGHTLY
from tests.harness.schema import apis, broker_apis, request
from tests.harness.security.acls import Client
from tests.harness.wire import KEYS, framed
from tests.stress.hostile.small import Shared

pytestmark = pytest.mark.yeoul_only

MIB = 1 << 20
MEMORY_MB = 64
# The budget for the results of requests on such a machine.
BUDGET_BYTES = 8 * MIB
CONSTANT_BYTES = 8 * MIB
TIMES = 10
# Larger requests would only repeat the ratio.
REQUEST_BYTES_MAX = MIB
COUNT_MIN, STEP = 4, 2 if NIGHTLY else 6
# Each commit tests only one of this many arrays.
STRIDE = 1 if NIGHTLY else 5
# Freed memory must return to the system, or it would hide the growth for the next request.
ALLOCATOR = ["MALLOC_MMAP_THRESHOLD_=131072", "MALLOC_TRIM_THRESHOLD_=131072"]
TOPIC = GROUP = "large"
PARTITIONS = 50
LONG = "x" * 32_000
MARK = b"\x7f" * 4
MARKS = {"string": MARK, "i32": 0x7F7F7F7F, "i64": 0x7F7F7F7F, "uuid": MARK.hex().ljust(32, "1")}
LETTERS = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJ"


@dataclass
class Many:
    """An array of `count` copies of an element. The copies differ in the field `key`, or as a whole if it is True."""

    element: object
    count: int
    key: str | bool = False


@functools.cache
def keys(is_text, count):
    """Different values of four bytes."""
    if is_text:
        return [
            "".join(LETTERS[number // len(LETTERS) ** place % len(LETTERS)] for place in range(4)).encode()
            for number in range(count)
        ]
    return [struct.pack(">i", number) for number in range(count)]


class Repeater(Encoder):
    """Encodes the element of a `Many` only once. A `Many` as `_tags` is a number of unknown tagged fields."""

    def fields(self, one, value):
        if not isinstance(value.get("_tags"), Many):
            return super().fields(one, value)
        known = super().fields(
            one, {field.name: value[field.name] for field in one.fields if field.name in value and field.tag is None}
        )
        return known[:-1] + unknown_tags(value["_tags"].count)

    def field(self, field, value):
        if not isinstance(value, Many):
            return super().field(field, value)
        flexible = self.is_flexible and not field.never_flexible
        if not value.key:
            return length(value.count, flexible) + self.one(field, value.element, flexible, True) * value.count
        kind = (
            field.kind
            if value.key is True
            else next(one.kind for one in self.message.structs[field.kind].fields if one.name == value.key)
        )
        marked = MARKS[kind] if value.key is True else {**value.element, value.key: MARKS[kind]}
        before, _, after = self.one(field, marked, flexible, True).partition(MARK)
        return (
            length(value.count, flexible) + before + (after + before).join(keys(kind == "string", value.count)) + after
        )


@functools.cache
def unknown_tags(count):
    return uvarint(count) + b"".join(uvarint(100 + number) + b"\0" for number in range(count))


def request_bytes(api, version, fields):
    """Returns a complete request whose fields can contain a `Many`."""
    message = request(api)
    return framed(
        request_header(KEYS[api], version, 1, "shapes", version in message.flexible)
        + Repeater(message, version).fields(message, fields)
    )


@dataclass(frozen=True)
class Array:
    """An array in a version of a request. `path` lists the fields from the request to the array, and is empty for the tagged fields."""

    api: str
    version: int
    path: tuple

    def __str__(self):
        return f"{self.api} {self.version} {'.'.join(self.path) or 'tagged fields'}"


def paths(message, one, version):
    for field in one.fields:
        if version in field.versions:
            if field.is_array:
                yield (field.name,)
            if field.kind in message.structs:
                yield from ((field.name, *path) for path in paths(message, message.structs[field.kind], version))


def arrays(api, versions):
    """Each array in its newest version. At night also in its oldest version, and in its oldest flexible one."""
    message, found = request(api), {}
    for version in versions:
        for path in [*paths(message, message, version), *([()] if version in message.flexible else [])]:
            found.setdefault(path, []).append(version)
    for path, having in found.items():
        flexible = [version for version in having if version in message.flexible]
        yield from (
            Array(api, version, path)
            for version in sorted({having[-1], *((having[0], *flexible[:1]) if NIGHTLY else ())})
        )


class Shape:
    """Builds requests from defaults. The elements are the smallest possible."""

    title = "the smallest elements"

    def __init__(self, array, topic_id):
        self.array, self.message, self.topic_id = array, request(array.api), topic_id

    def request(self, count):
        return request_bytes(self.array.api, self.array.version, self.along(self.message, self.array.path, count))

    def present(self, one):
        return [field for field in one.fields if self.array.version in field.versions]

    def along(self, one, path, count):
        if not path:
            return {**self.around(one), "_tags": Many(None, count)}
        field = next(field for field in self.present(one) if field.name == path[0])
        if len(path) == 1:
            return {**self.around(one), field.name: Many(self.element(field), count, self.key(field))}
        inner = self.along(self.message.structs[field.kind], path[1:], count)
        return {**self.around(one), field.name: [inner] if field.is_array else inner}

    def around(self, one):
        """The other fields of a struct that contains the array. With acks=0, Produce would have no response."""
        return {"acks": 1}

    def element(self, field):
        return {} if field.kind in self.message.structs else {"string": "", "uuid": "0" * 32}.get(field.kind, 0)

    def key(self, field):
        return False


class Repeated(Shape):
    """Each element names the same topic or group, which exists and has a large description."""

    title = "a repeated name"

    def around(self, one):
        values = {field.name: self.value(field) for field in self.present(one) if field.tag is None}
        return {name: value for name, value in values.items() if value is not None}

    def value(self, field):
        """None is the default."""
        if field.name == "group_id" and self.array.api.endswith(
            ("Heartbeat", "JoinGroup", "ShareFetch", "ShareGroupOffsets")
        ):
            return self.array.api
        if field.is_array:
            return None if field.default == "null" or self.array.version in field.nullable else []
        known = {
            "acks": 1,
            "timeout_ms": 30_000,
            "session_timeout_ms": 60_000,
            "rebalance_timeout_ms": 1,
            "resource_type": 2,
            "replica_id": -1,
            "max_bytes": MIB,
            "partition_max_bytes": MIB,
            "timestamp": -1,
            "topic_id": self.topic_id,
        }
        if field.name in known:
            return known[field.name]
        if field.kind == "bool":
            return field.name.startswith("include")
        return TOPIC if field.kind == "string" and field.default != "null" else None

    def element(self, field):
        if field.kind not in self.message.structs:
            return TOPIC if field.kind == "string" else super().element(field)
        one = self.message.structs[field.kind]
        lists = {
            inner.name: None if self.array.version in inner.nullable else [self.element(inner)]
            for inner in self.present(one)
            if inner.is_array
        }
        return {**self.around(one), **lists}


class Distinct(Repeated):
    """Each element names another resource."""

    title = "different names"

    def key(self, field):
        if field.kind not in self.message.structs:
            return field.kind in MARKS
        return next(
            (
                one.name
                for one in self.present(self.message.structs[field.kind])
                if one.kind in MARKS and not one.is_array
            ),
            False,
        )


class BelowLongTexts(Distinct):
    """The result of each element could copy a text of its surroundings."""

    title = "long texts around"

    def along(self, one, path, count):
        fields = super().along(one, path, count)
        return {name: LONG if value == TOPIC else value for name, value in fields.items()}


def status(broker, name):
    return 1024 * int(re.search(rf"{name}:\s+(\d+)", Path(f"/proc/{broker.pid()}/status").read_text())[1])


def is_answered(client, data):
    """Sends a request, and discards its response."""
    try:
        client.socket.sendall(data)
        with client.socket.makefile("rb") as stream:
            size = stream.read(4)
            return len(size) == 4 and len(stream.read(int.from_bytes(size))) == int.from_bytes(size)
    except ConnectionError:
        return False


def excess(broker, user, shape):
    """Sends ever larger requests. Describes the first one that needs too much memory."""
    port = broker.login_port if KEYS[shape.array.api] in broker_apis() else broker.controller_login_port
    count, is_open = COUNT_MIN, True
    with Client(port, user) as client:
        while is_open and len(data := shape.request(count)) <= REQUEST_BYTES_MAX:
            Path(f"/proc/{broker.pid()}/clear_refs").write_text("5")  # resets the peak
            before = status(broker, "VmRSS")
            is_open = is_answered(client, data)
            grown = status(broker, "VmHWM") - before
            if grown > max(TIMES * len(data), BUDGET_BYTES) + CONSTANT_BYTES:
                return f"{shape.array}, {shape.title}, as {user}: {grown / MIB:.0f} MiB for {count} elements in {len(data)} bytes"
            count *= STEP
    return None


def fill(broker):
    """Gives the topic and the group large descriptions."""
    with broker.client("admin") as admin:
        admin.succeed(
            "CreatePartitions",
            3,
            {"topics": [{"name": TOPIC, "count": PARTITIONS, "assignments": None}], "timeout_ms": 30_000},
        )
        offsets = [{"partition_index": index, "committed_metadata": "m" * 4000} for index in range(PARTITIONS)]
        admin.retry("OffsetCommit", 8, {"group_id": GROUP, "topics": [{"name": TOPIC, "partitions": offsets}]})
        admin.retry(
            "Produce",
            9,
            {
                "acks": 1,
                "topic_data": [{"name": TOPIC, "partition_data": [{"records": batch(record(bytes(100_000)))}]}],
            },
        )
        member = {"group_id": GROUP, "group_instance_id": "member", "protocol_type": "any"}
        joined = admin.succeed(
            "JoinGroup",
            9,
            {
                **member,
                "session_timeout_ms": 1_800_000,
                "rebalance_timeout_ms": 60_000,
                "protocols": [{"name": "any", "metadata": bytes(300_000)}],
            },
        )
        admin.succeed(
            "SyncGroup",
            5,
            {
                **member,
                "member_id": joined["member_id"],
                "generation_id": joined["generation_id"],
                "protocol_name": "any",
            },
        )


def served(broker, user):
    """The arrays of all APIs. Only other nodes may use the APIs of a controller, so they get no permitted requests."""
    ranges = {}
    for port in (broker.controller_login_port, broker.login_port):
        with Client(port, "admin") as admin:
            ranges |= {
                one["api_key"]: range(one["min_version"], one["max_version"] + 1)
                for one in admin.ask("ApiVersions", 0, {})["api_keys"]
            }
    names = apis() if user == "nobody" else broker_apis()
    return [
        array
        for key, api in names.items()
        for array in arrays(api, [v for v in request(api).versions if v in ranges.get(key, request(api).versions)])
    ]


def first_array():
    """`FIRST_ARRAY`, or else the hash of the commit, selects the arrays. So a few commits together test all of them."""
    if "FIRST_ARRAY" in os.environ:
        return int(os.environ["FIRST_ARRAY"]) % STRIDE
    commit = subprocess.run(["git", "rev-parse", "--quiet", "--verify", "HEAD"], capture_output=True, text=True).stdout
    return int(commit or "0", 16) % STRIDE


@pytest.mark.parametrize(
    ("kind", "user"),
    [
        pytest.param(
            kind,
            user,
            id=f"{kind.title}, as {user}",
            marks=[] if (kind, user) == (Repeated, "admin") else [pytest.mark.nightly],
        )
        for kind in (Shape, Repeated, Distinct, BelowLongTexts)
        for user in ("nobody", "admin")
    ],
)
def test_the_memory_for_each_array_is_bounded(tmp_path, kind, user):
    first = first_array()
    if not NIGHTLY:
        print(f"-- to repeat this selection of arrays: FIRST_ARRAY={first} tests/run hostile --only=shapes")
    broker = Shared(tmp_path, MEMORY_MB, [TOPIC])
    broker.environment = ALLOCATOR

    with broker:
        fill(broker)
        sent = served(broker, user)[first::STRIDE]
        print(f"{len(sent)} arrays")

        found = [text for array in sent if (text := excess(broker, user, kind(array, broker.topic_ids[TOPIC])))]

        assert not found, f"{len(found)} of {len(sent)} arrays need too much memory:\n" + "\n".join(found)
        with broker.client("admin") as admin:
            admin.succeed("OffsetFetch", 8, {"groups": [{"group_id": GROUP}]})
