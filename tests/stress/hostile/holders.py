"""A closed connection frees what it holds at once, and the log names a client that exhausts the budget for requests."""

import contextlib
import itertools
import socket
import struct

import pytest

from tests.harness.checks import wait_until
from tests.harness.wire import whole_request
from tests.stress.hostile.attackers import FOR_DAYS, MB, Holder, ballast, joining, waiting_fetch
from tests.stress.hostile.small import Shared

pytestmark = pytest.mark.yeoul_only

USER = "holder"
SECONDS_MAX = 15
CONNECTIONS = 'kafka_server_socket_server_metrics_connection_count{listener="USERS"'
FETCHES = 'kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation="Fetch"'
BUDGETS = "yeoul_budget_used"
GROUPS = "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance"
NUMBERS = itertools.count()


def reaches(broker, series, condition, sentence):
    wait_until(lambda: condition(broker.metric(series)), SECONDS_MAX, f"{sentence} ({series})", pause=0.05)


def is_free(broker):
    for series in (CONNECTIONS, FETCHES, BUDGETS):
        reaches(broker, series, lambda value: value == 0, "the metric returns to 0")


def fetch(broker, client):
    client.send_bytes(waiting_fetch(USER))
    reaches(broker, FETCHES, lambda count: count > 0, "the Fetch waits")


def join(broker, client):
    group, before = f"{USER}-{next(NUMBERS)}", broker.metric(GROUPS)
    client.succeed("JoinGroup", 9, joining(group, "first"))
    client.send("JoinGroup", 9, joining(group, "second", 100_000))
    reaches(broker, GROUPS, lambda count: count > before, "the JoinGroup waits")


def share_fetch(broker, client):
    member = {"group_id": f"{USER}-{next(NUMBERS)}", "member_id": "A" * 21 + "Q"}
    topics = [{"topic_id": broker.topic_ids[USER], "partitions": [{}]}]
    client.retry("AlterShareGroupOffsets", 0, {**member, "topics": [{"topic_name": USER, "partitions": [{}]}]})
    client.succeed("ShareFetch", 1, {**member, "max_records": 1, "batch_size": 1, "topics": topics})
    client.send(
        "ShareFetch",
        1,
        {
            **member,
            "share_session_epoch": 1,
            "max_wait_ms": FOR_DAYS,
            "min_bytes": 1,
            "max_records": 1,
            "batch_size": 1,
        },
    )


def unread(_, client):
    client.send_bytes(
        whole_request("FindCoordinator", 4, {"coordinator_keys": [f"{number:032000}" for number in range(250)]}, 1)
    )
    client.socket.recv(1, socket.MSG_PEEK)


@pytest.fixture
def broker(tmp_path):
    with Shared(tmp_path, 256, [USER]) as broker:
        yield broker


@pytest.mark.parametrize(
    "wait",
    [fetch, join, share_fetch, unread],
    ids=["its waiting Fetch", "its waiting JoinGroup", "its waiting ShareFetch", "its unread response"],
)
def test_a_closed_connection_frees(broker, wait):
    """The client leaves with FIN or with RST, and with or without further requests behind the waiting one."""
    for behind, resets in itertools.product((b"", ballast(10) * 3, ballast(20_000) * 2), (False, True)):
        with broker.client(USER) as client:
            wait(broker, client)
            client.send_bytes(behind)
            client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
        is_free(broker)


def test_the_log_names_the_client_that_exhausts_the_budget(broker):
    """The frames are incomplete, so the broker must read them, whatever it does with frames behind a waiting request."""
    begin = len(broker.log.read_text())
    with contextlib.closing(Holder(broker, USER, 8, itertools.repeat(ballast(10 * MB)[:-1]))) as holder:

        def is_logged():
            holder()
            return any(
                "WARN" in line and f"User:{USER}" in line and "queued.max.request.bytes" in line
                for line in broker.log.read_text()[begin:].splitlines()
            )

        wait_until(is_logged, SECONDS_MAX, "a warning names the setting and the user", pause=0.1)

    assert broker.metric(f'yeoul_budget_holder{{budget="request_bytes",principal="User:{USER}"') > 0, (
        "the metric shows no bytes of the holder"
    )
    is_free(broker)
