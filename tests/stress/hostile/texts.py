"""Texts that a coordinator may be unable to store. The broker may reject their request, but other clients must see no error.

Each script is a valid conversation with a coordinator. The check repeats it for each of its texts, with a hostile text in that place.
"""

import contextlib
import itertools

import pytest

from tests.harness.security.acls import errors_in
from tests.harness.streams_messages import joining, subtopology
from tests.harness.wire import Closed
from tests.stress.hostile.small import Shared

pytestmark = pytest.mark.yeoul_only

# Each invalid byte becomes three bytes, so this exceeds the 32,767 bytes of a string.
INVALID = b"\xff" * 11_000
STRING_BYTES_MAX = 32_767
USER, OTHER = "writer", "other"
TIMEOUT_MS = 60_000


def classic(ask, text):
    member = {"group_id": text("group"), "group_instance_id": text("instance"), "protocol_type": text("type")}
    joined = ask(
        "JoinGroup",
        9,
        {
            **member,
            "session_timeout_ms": TIMEOUT_MS,
            "rebalance_timeout_ms": TIMEOUT_MS,
            "protocols": [{"name": text("protocol")}],
            "reason": text("reason"),
        },
    )
    member |= {"member_id": joined["member_id"], "generation_id": joined["generation_id"]}
    ask(
        "SyncGroup",
        5,
        {**member, "protocol_name": text("protocol"), "assignments": [{"member_id": joined["member_id"]}]},
    )


def dynamic(ask, text):
    """The id of this member starts with its client id."""
    group = {"group_id": text("group")}
    joined = ask(
        "JoinGroup",
        3,
        {
            **group,
            "session_timeout_ms": TIMEOUT_MS,
            "rebalance_timeout_ms": TIMEOUT_MS,
            "protocol_type": "any",
            "protocols": [{"name": "any"}],
        },
    )
    ask("SyncGroup", 2, {**group, "member_id": joined["member_id"], "generation_id": joined["generation_id"]})


def offsets(text):
    return {
        "group_id": text("group"),
        "topics": [{"name": USER, "partitions": [{"committed_metadata": text("metadata")}]}],
    }


def commit(ask, text):
    ask("OffsetCommit", 8, offsets(text))


def consumer(ask, text):
    ask(
        "ConsumerGroupHeartbeat",
        1,
        {
            "group_id": text("group"),
            "member_id": text("member"),
            "instance_id": text("instance"),
            "rack_id": text("rack"),
            "rebalance_timeout_ms": TIMEOUT_MS,
            "subscribed_topic_names": [USER, text("topic")],
            "subscribed_topic_regex": text("regex"),
            "topic_partitions": [],
        },
    )


def share(ask, text):
    ask("AlterShareGroupOffsets", 0, {"group_id": text("group"), "topics": [{"topic_name": USER, "partitions": [{}]}]})
    ask(
        "ShareGroupHeartbeat",
        1,
        {
            "group_id": text("group"),
            "member_id": text("member"),
            "rack_id": text("rack"),
            "subscribed_topic_names": [USER, text("topic")],
        },
    )


def streams(ask, text):
    changelog = {"name": text("changelog"), "topic_configs": [{"key": text("key"), "value": text("value")}]}
    ask(
        "StreamsGroupHeartbeat",
        0,
        {
            **joining(
                text("group"),
                text("member"),
                [subtopology(text("subtopology"), [USER, text("topic")], changelogs=[changelog])],
            ),
            "instance_id": None,
            "rack_id": text("rack"),
            "process_id": text("process"),
            "user_endpoint": {"host": text("host")},
            "client_tags": [{"key": text("tag"), "value": text("tagged")}],
        },
    )


def transaction(ask, text):
    name = {"transactional_id": text("id")}
    started = ask("InitProducerId", 4, {**name, "transaction_timeout_ms": TIMEOUT_MS})
    producer = {**name, "producer_id": started["producer_id"], "producer_epoch": started["producer_epoch"]}
    ask("AddOffsetsToTxn", 3, {**producer, "group_id": text("group")})
    ask("TxnOffsetCommit", 3, {**producer, **offsets(text)})
    ask("EndTxn", 3, {**producer, "committed": True})


SCRIPTS = [classic, dynamic, commit, consumer, share, streams, transaction]
NUMBERS = itertools.count()


def play(broker, script, place=None, hostile=None):
    """Runs a script with new names, and with `hostile(name)` at one place. Returns all places, and the errors in the responses."""
    number, places, errors = next(NUMBERS), {}, set()

    def text(name):
        valid = f"{USER}-{number}-{name}".encode()
        return places.setdefault(name, hostile(valid) if name == place else valid)

    def ask(api, version, fields):
        client.send(api, version, fields, client_id=text("client"))
        response = client.receive()
        errors.update(errors_in(response))
        return response

    with broker.client(USER) as client:
        try:
            script(ask, text)
        except Closed:
            errors.add("closed")
    return list(places), errors


def assert_unharmed(broker, other, described):
    """Another user's requests succeed at the first attempt. The lists contain all names that the coordinators have accepted."""
    other.succeed("OffsetCommit", 8, {"group_id": OTHER, "topics": [{"name": OTHER, "partitions": [{}]}]})
    other.succeed("InitProducerId", 4, {"transactional_id": OTHER, "transaction_timeout_ms": TIMEOUT_MS})

    with broker.client("admin") as admin:
        newest = [
            group["group_id"]
            for group in admin.succeed("ListGroups", 0, {})["groups"]
            if group["group_id"] not in described
        ]
        described.update(newest)

        for api, version, name in (
            ("DescribeGroups", 0, "groups"),
            *((f"{kind}GroupDescribe", 1, "group_ids") for kind in ("Consumer", "Share", "Streams")),
        ):
            admin.ask(api, version, {name: newest})

        admin.succeed("ListTransactions", 0, {})

    assert "cannot encode" not in broker.log.read_text(errors="replace"), "a coordinator could not encode its records"


@contextlib.contextmanager
def blaming(cause):
    """Adds the cause to any exception of the block."""
    try:
        yield
    except Exception as error:
        error.add_note(cause)
        raise


@pytest.fixture
def broker(tmp_path):
    with Shared(tmp_path, 512, [USER, OTHER]) as broker:
        yield broker


@pytest.mark.parametrize("script", SCRIPTS)
def test_a_text_that_is_too_long_fails_only_its_request(broker, script):
    places, errors = play(broker, script)
    assert not errors, f"the script fails with valid texts: {errors}"
    hostile = {
        "invalid bytes": lambda name: name + INVALID,
        "32,767 valid bytes": lambda name: name.ljust(STRING_BYTES_MAX, b"x"),
    }
    described = set()
    with broker.client(OTHER) as other:
        for place, (kind, change) in itertools.product(places, hostile.items()):
            play(broker, script, place, change)
            with blaming(f"after {kind} as `{place}`"):
                assert_unharmed(broker, other, described)
    print(f"{len(places)} texts")

    broker.stop()
    broker.start().await_coordinators()
