"""The broker counts and logs slow requests, and connections above its limits."""

import re
import struct
from contextlib import closing

import pytest

from tests.harness.broker import frame, lists_a_broker
from tests.harness.checks import wait_until
from tests.harness.clusters import METADATA_LOG
from tests.harness.wire import Connection
from tests.operations.monitoring.seen import (
    ANSWER_SECONDS,
    SeenBroker,
    broker_with_topic,
    connect,
    produce,
    samples,
    value,
)

RATE_MAX = 10
METADATA_TOPIC_ID = f"{1:032x}"


def refused(broker):
    """Returns whether the broker closes a new connection without a response."""
    with connect(broker) as connection:
        try:
            connection.sendall(frame(3, 1, struct.pack(">i", 0)))
            return not connection.recv(1)
        except OSError:
            return True


@pytest.fixture(scope="module")
def limited(tmp_path_factory):
    properties = {"max.connections.per.ip": "20", "yeoul.slow.request.ms": "0"}
    with broker_with_topic(tmp_path_factory.mktemp("limited"), properties) as broker:
        yield broker


def test_the_broker_logs_and_counts_slow_requests(limited):
    """With `yeoul.slow.request.ms=0` every request is slow. The broker counts all of them, and limits their log lines."""
    before = value(samples(limited), "yeoul_slow_requests_total")
    produce(limited, 200)
    after = value(samples(limited), "yeoul_slow_requests_total")
    assert after - before >= 1, "no slow request was counted"

    lines = [line for line in limited.log.read_text(errors="replace").splitlines() if "slow request" in line]
    assert 1 <= len(lines) <= 40, f"the log has {len(lines)} lines about slow requests"

    produced = [line for line in lines if "Produce" in line or "ApiVersions" in line or "Metadata" in line]
    assert produced, f"the log line does not name the slowest part: {lines[0]}"
    assert "mostly" in produced[0]


def test_the_limit_of_connections_per_address_applies(limited, stack):
    """The broker closes and counts connections above `max.connections.per.ip`. After others have closed, it accepts new ones."""
    kept = [stack.enter_context(connect(limited)) for _ in range(20)]
    wait_until(lambda: refused(limited), ANSWER_SECONDS, "the broker closes a connection above the limit")
    hindered = value(samples(limited), "yeoul_connections_hindered_total", reason="max.connections.per.ip")
    assert hindered >= 1, "the broker did not count the closed connection"
    assert "max.connections.per.ip" in limited.log.read_text(errors="replace"), "the broker did not log the limit"

    for connection in kept:
        connection.close()
    wait_until(lambda: lists_a_broker(limited.port), ANSWER_SECONDS, "the broker accepts connections again")


def test_the_limit_of_new_connections_per_second_applies(tmp_path):
    """The broker delays connections above `max.connection.creation.rate`, serves all of them, and counts and logs the delays."""
    with SeenBroker(tmp_path, {"max.connection.creation.rate": str(RATE_MAX)}) as broker:
        for _ in range(RATE_MAX * 2):
            assert lists_a_broker(broker.port), "the broker did not respond"
        hindered = value(samples(broker), "yeoul_connections_hindered_total", reason="max.connection.creation.rate")
        assert hindered >= 1, "the broker did not count the delayed connections"
        assert "max.connection.creation.rate" in broker.log.read_text(errors="replace"), (
            "the broker did not log the limit"
        )


def test_a_fetch_that_waits_for_new_metadata_is_not_slow(tmp_path):
    """An observer waits at the end of the metadata log for longer than `yeoul.slow.request.ms`."""
    with SeenBroker(tmp_path) as broker:
        with closing(Connection(broker.controller_port)) as observer:

            def waits_in_vain():
                (log,) = observer.ask("DescribeQuorum", 0, METADATA_LOG)["topics"][0]["partitions"]
                end = {
                    "fetch_offset": log["high_watermark"],
                    "current_leader_epoch": log["leader_epoch"],
                    "last_fetched_epoch": log["leader_epoch"],
                }
                response = observer.ask(
                    "Fetch",
                    13,
                    {"max_wait_ms": 1_200, "topics": [{"topic_id": METADATA_TOPIC_ID, "partitions": [end]}]},
                )
                (fetched,) = response["responses"][0]["partitions"]
                return fetched["error_code"] == 0 and not fetched["records"]

            wait_until(waits_in_vain, ANSWER_SECONDS, "a fetch gets no new record")
        broker.stop()
        assert not re.search("slow request.*Fetch", broker.log.read_text()), "the broker logs the fetch as slow"
