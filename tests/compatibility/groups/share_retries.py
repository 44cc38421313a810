"""`yeoul.share.retry.backoff.ms` on one broker, with raw requests: its validation, its timer, and the limit of locks."""

import re
import time
from contextlib import closing

import pytest

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.schema import errors
from tests.harness.share_sessions import ACCEPT, BACKOFF, GROUP_RESOURCE, PROPERTIES, RELEASE, Member, Queue

SET, DELETE, APPEND, SUBTRACT = range(4)
STEP_MS, LOCK_MS, HOUR_MS = 300, 1_000, 3_600_000
# The broker rounds its clock to milliseconds.
ROUNDING_MS = 2

pytestmark = pytest.mark.yeoul_only


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("retries"), properties=PROPERTIES) as broker:
        yield broker


@pytest.fixture(scope="module")
def configured(broker):
    """A group whose back-off repeats a step, which a setting of the type list would lose."""
    return queue_with(broker, "configured", "5,5,0")


def alter(queue, value, operation=SET, validate_only=False):
    """Changes the back-off. Returns the name of the error, and its message."""
    configs = [{"name": BACKOFF, "config_operation": operation, "value": value}]
    resources = [{"resource_type": GROUP_RESOURCE, "resource_name": queue.name, "configs": configs}]
    request = {"resources": resources, "validate_only": validate_only}
    (result,) = queue.ask("IncrementalAlterConfigs", 1, request)["responses"]
    return errors()[result["error_code"]] if result["error_code"] else "NONE", result["error_message"]


def backoff_of(queue):
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": queue.name, "configuration_keys": [BACKOFF]}
    (result,) = queue.ask("DescribeConfigs", 4, {"resources": [resource]})["results"]
    return result["configs"][0]["value"]


def queue_with(broker, name, steps):
    queue = Queue(broker, name).initialize()
    assert alter(queue, str(steps))[0] == "NONE"
    return queue


def waiting_member(queue):
    """A member whose fetch outlasts its connection's timeout, so the broker must wake it."""
    member = Member(queue, "waiting")
    member.send(wait_ms=600_000)
    return member


def received(member):
    ranges = member.receive()[0]["acquired_records"]
    return [(one["first_offset"], one["last_offset"], one["delivery_count"]) for one in ranges]


@pytest.mark.parametrize("validate_only", [False, True], ids=["change", "validation"])
@pytest.mark.parametrize("steps", ["-1", "1s", "1.5", "7,,8", "7;8", "3600001", "4294967297", ",".join("7" * 25)])
def test_an_invalid_list_is_rejected_with_a_valid_example(configured, steps, validate_only):
    error, message = alter(configured, steps, validate_only=validate_only)

    assert error == "INVALID_CONFIG"
    assert backoff_of(configured) == "5,5,0"
    example = re.search(r"\d+(,\d+)+", message.replace(steps, ""))
    assert example, f"no example in: {message}"
    assert alter(configured, example[0], validate_only=True)[0] == "NONE"


@pytest.mark.parametrize("steps", ["", "0", "3600000", ",".join("7" * 24)])
def test_a_validation_accepts_the_limits_and_changes_nothing(configured, steps):
    assert alter(configured, steps, validate_only=True)[0] == "NONE"
    assert backoff_of(configured) == "5,5,0"


@pytest.mark.parametrize("operation", [APPEND, SUBTRACT], ids=["append", "subtract"])
def test_single_steps_cannot_be_added_or_removed(configured, operation):
    assert alter(configured, "5", operation)[0] == "INVALID_CONFIG"
    assert backoff_of(configured) == "5,5,0"


@pytest.mark.parametrize("failure", ["release", "lost-session", "expired-lock"])
def test_a_fetch_wakes_when_the_wait_after_a_failure_ends(broker, failure):
    queue = queue_with(broker, failure, STEP_MS)
    lock_ms = LOCK_MS if failure == "expired-lock" else 0
    queue.configure("share.record.lock.duration.ms", str(lock_ms or 60_000))
    queue.produce([b"x"])
    failing = Member(queue, "failing")

    begin = time.monotonic()
    assert failing.fetch() == [(0, 0, 1)]
    waiting = waiting_member(queue)
    if failure == "release":
        failing.fetch((0, 0, RELEASE), records=0)
    elif failure == "lost-session":
        failing.connection.close()

    assert received(waiting) == [(0, 0, 2)]
    assert (time.monotonic() - begin) * 1_000 >= lock_ms + STEP_MS - ROUNDING_MS


def test_a_short_wait_ends_while_an_earlier_long_wait_continues(broker):
    queue = queue_with(broker, "overtaking", f"50,{HOUR_MS}")
    queue.produce([b"x"] * 2)
    member = Member(queue, "member")
    assert member.fetch() == [(0, 1, 1)]
    member.fetch((0, 0, RELEASE), records=0)
    assert member.fetch() == [(0, 0, 2)]
    member.fetch((0, 0, RELEASE), records=0)

    waiting = waiting_member(queue)
    member.fetch((1, 1, RELEASE), records=0)

    assert received(waiting) == [(1, 1, 2)]


@pytest.mark.parametrize(
    ("name", "steps", "operation"), [("deleted", None, DELETE), ("emptied", "", SET), ("shortened", "1", SET)]
)
def test_a_change_of_the_setting_ends_the_waits(broker, name, steps, operation):
    queue = queue_with(broker, name, HOUR_MS)
    queue.produce([b"x"] * 10)
    member = Member(queue, "member")
    assert member.fetch() == [(0, 9, 1)]
    member.fetch((0, 9, RELEASE), records=0)
    waiting = waiting_member(queue)
    assert member.fetch(wait_ms=50) == []

    assert alter(queue, steps, operation)[0] == "NONE"

    assert received(waiting) == [(0, 9, 2)]


@pytest.mark.parametrize("state_epoch", [1, 2])
def test_the_next_member_sees_the_reset_of_an_empty_group_whose_records_wait(broker, state_epoch):
    """A group that is deleted and created again repeats its state epochs."""
    queue = queue_with(broker, f"reset-{state_epoch}", HOUR_MS)
    queue.produce([b"x"] * 10)
    former = Member(queue, "former")
    assert former.fetch() == [(0, 9, 1)]
    former.fetch((0, 4, RELEASE), (5, 9, ACCEPT), records=0)
    assert former.fetch(wait_ms=50) == []
    former.connection.close()

    queue.initialize(0, state_epoch)

    assert Member(queue, "next").fetch() == [(0, 9, 1)]


def test_a_move_to_another_log_directory_brings_no_early_retry(tmp_path):
    directories = [tmp_path / "data", tmp_path / "other"]
    with Broker(tmp_path, properties=PROPERTIES | {"log.dirs": ",".join(map(str, directories))}) as broker:
        step_ms = 1_000
        queue = queue_with(broker, "moved", step_ms)
        queue.produce([b"x"])
        member = Member(queue, "member")
        assert member.fetch() == [(0, 0, 1)]
        # After this wait, the election is more than a step ago.
        member.fetch((0, 0, RELEASE), records=0)
        assert member.fetch() == [(0, 0, 2)]

        begin = time.monotonic()
        member.fetch((0, 0, RELEASE), records=0)
        (target,) = (one for one in directories if not (one / "moved-0").exists())
        topics = [{"name": queue.name, "partitions": [0]}]
        queue.ask("AlterReplicaLogDirs", 2, {"dirs": [{"path": str(target), "topics": topics}]})
        wait_until((target / "moved-0").exists, 20, "the replica has moved")

        def retry():
            member.send(wait_ms=100)
            return [one["delivery_count"] for part in member.receive() for one in part["acquired_records"]]

        assert wait_until(retry, 20, "the retry arrives") == [3]
        assert (time.monotonic() - begin) * 1_000 >= step_ms - ROUNDING_MS


def test_other_jobs_pass_a_waiting_job_far_beyond_the_limit_of_locks(broker):
    queue = queue_with(broker, "passing", HOUR_MS)
    queue.configure("share.partition.max.record.locks", "100")
    queue.configure("share.delivery.count.limit", "5")
    queue.produce([b"x"] * 2_000, batch_records=500)
    member = Member(queue, "member")
    assert member.fetch() == [(0, 99, 1)]
    member.fetch((0, 0, RELEASE), (1, 99, ACCEPT), records=0)

    # The waiting job keeps one of the 100 locks, also within a larger batch.
    for first in range(100, 2_000, 99):
        last = min(first + 98, 1_999)
        assert member.fetch() == [(first, last, 1)]
        member.fetch((first, last, ACCEPT), records=0)

    assert alter(queue, None, DELETE)[0] == "NONE"
    assert member.fetch() == [(0, 0, 2)]


@pytest.mark.nightly
def test_the_waiting_jobs_of_a_group_without_members_count_for_their_last_client(tmp_path):
    def opens_session(client):
        member = Member(other, client)
        with closing(member.connection):
            member.send(wait_ms=0)
            return member.connection.receive()["error_code"] == 0

    with Broker(tmp_path, properties=PROPERTIES | {"yeoul.state.share.sessions.bytes.max": "100000"}) as broker:
        other = Queue(broker, "unaffected").initialize()
        queue = queue_with(broker, "abandoned", HOUR_MS)
        queue.produce([b"x"] * 2_000, batch_records=500)
        member = Member(queue, "leaving")
        assert member.fetch(records=2_000)[-1][1] == 1_999
        member.fetch(*((offset, offset, ACCEPT if offset % 2 else RELEASE) for offset in range(2_000)), records=0)

        assert opens_session("leaving")
        member.connection.close()

        wait_until(lambda: not opens_session("leaving"), 20, "the client gets no further session")
        assert opens_session("neighbor")

        assert alter(queue, None, DELETE)[0] == "NONE"
        wait_until(lambda: opens_session("leaving"), 20, "the end of the waits frees the memory")
