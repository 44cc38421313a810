"""Compares the CPU time of two builds for the same heartbeats and commits of 10,000 groups: `python3 -m bench.many_groups OLD NEW`.

Half of the groups are classic, and half use KIP-848. Both brokers run at once and take turns, so that a change of the machine affects both.
"""

import os
import statistics
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.wire import Connection, read_answer, whole_request

GROUPS = int(os.environ.get("GROUPS_COUNT", "10000"))
PAIRS, ROUNDS = int(os.environ.get("PAIRS", "15")), 3
CONNECTIONS, PIPELINED = 20, 25
TOPIC, SESSION_MS = "orders", 1_800_000
SUBSCRIPTION = b"\0\0\0\0\0\1\0\6orders\xff\xff\xff\xff"
PROPERTIES = {
    "offsets.topic.num.partitions": 50,
    "group.consumer.session.timeout.ms": SESSION_MS,
    "group.consumer.max.session.timeout.ms": SESSION_MS,
    "group.consumer.assignment.interval.ms": 0,
    "yeoul.state.groups.bytes.max": 1 << 30,
}


def cpu_nanoseconds(pid):
    """The time of all running threads. The ticks in /proc/PID/stat are too coarse for a short round."""
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def error_of(response):
    return response["topics"][0]["partitions"][0]["error_code"] if "topics" in response else response["error_code"]


class Load:
    """A broker with its groups, and the encoded requests of their members."""

    def __init__(self, broker):
        self.broker, self.connections = broker, [Connection(broker.port, seconds=60) for _ in range(CONNECTIONS)]
        for connection in self.connections:
            connection.ask(
                "ApiVersions", 3, {"client_software_name": "apache-kafka-java", "client_software_version": "4.1.0"}
            )
        self.connections[0].ask(
            "CreateTopics",
            7,
            {"topics": [{"name": TOPIC, "num_partitions": 1, "replication_factor": 1}], "timeout_ms": 30_000},
        )
        classic, modern = ([f"{kind}-{number}" for number in range(GROUPS // 2)] for kind in ("classic", "modern"))
        wait_until(lambda: self.is_ready(classic[:500]), 60, "the coordinators are ready", 0.2)
        members = self.join_classic(classic), self.join_modern(modern)
        commits = [
            {
                **member,
                "generation_id_or_member_epoch": member.get("generation_id", member.get("member_epoch")),
                "topics": [{"name": TOPIC, "partitions": [{"partition_index": 0, "committed_offset": 1}]}],
            }
            for member in members[0] + members[1]
        ]
        commits = [
            {key: value for key, value in commit.items() if key not in ("generation_id", "member_epoch")}
            for commit in commits
        ]
        kinds = {"Heartbeat": (4, members[0]), "ConsumerGroupHeartbeat": (1, members[1]), "OffsetCommit": (9, commits)}
        self.requests = {api: encoded(api, version, all_fields) for api, (version, all_fields) in kinds.items()}
        for api, (version, all_fields) in kinds.items():
            self.ask(api, version, all_fields)

    def is_ready(self, groups):
        self.connections[0].ask("FindCoordinator", 4, {"coordinator_keys": groups[:1]})
        found = self.connections[0].ask(
            "OffsetFetch", 8, {"groups": [{"group_id": group, "topics": None} for group in groups]}
        )
        return not any(group["error_code"] for group in found["groups"])

    def join_classic(self, groups):
        join = {
            "session_timeout_ms": SESSION_MS,
            "rebalance_timeout_ms": SESSION_MS,
            "protocol_type": "consumer",
            "protocols": [{"name": "range", "metadata": SUBSCRIPTION}],
        }
        joined = self.ask("JoinGroup", 3, [{**join, "group_id": group} for group in groups])
        members = [
            {"group_id": group, "member_id": one["member_id"], "generation_id": one["generation_id"]}
            for group, one in zip(groups, joined, strict=True)
        ]
        self.ask("SyncGroup", 3, members)
        return members

    def join_modern(self, groups):
        join = {
            "member_id": "member",
            "rebalance_timeout_ms": SESSION_MS,
            "subscribed_topic_names": [TOPIC],
            "topic_partitions": [],
        }
        joined = self.ask("ConsumerGroupHeartbeat", 1, [{**join, "group_id": group} for group in groups])
        return [
            {"group_id": group, "member_id": "member", "member_epoch": one["member_epoch"]}
            for group, one in zip(groups, joined, strict=True)
        ]

    def ask(self, api, version, all_fields):
        responses = [read_answer(api, version, 1, frame) for frame in self.exchange(encoded(api, version, all_fields))]
        check(not any(map(error_of, responses)), f"{api} failed: {next(filter(error_of, responses), None)}")
        return responses

    def exchange(self, batches):
        """Sends a batch on each connection at a time, and returns the responses in order."""
        frames = []
        for start in range(0, len(batches), CONNECTIONS):
            turn = list(zip(self.connections, batches[start : start + CONNECTIONS], strict=False))
            for connection, (_, data) in turn:
                connection.send_bytes(data)
            frames += [connection.receive_frame() for connection, (count, _) in turn for _ in range(count)]
        return frames

    def microseconds(self, api):
        """Returns the broker's CPU time for a request."""
        before = cpu_nanoseconds(self.broker.pid())
        count = sum(len(self.exchange(self.requests[api])) for _ in range(ROUNDS))
        return (cpu_nanoseconds(self.broker.pid()) - before) / count / 1e3


def encoded(api, version, all_fields):
    """Returns batches of requests, each with its size."""
    requests = [whole_request(api, version, fields, 1, "billing-1") for fields in all_fields]
    batches = [requests[start : start + PIPELINED] for start in range(0, len(requests), PIPELINED)]
    return [(len(batch), b"".join(batch)) for batch in batches]


def start(stack, program):
    os.environ["YEOUL"] = program
    home = stack.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")))
    return Load(stack.enter_context(Broker(home, "yeoul", PROPERTIES)))


def main(old, new):
    with ExitStack() as stack:
        loads = [start(stack, old), start(stack, new)]
        times = {api: ([], []) for api in loads[0].requests}
        for pair in range(PAIRS):
            for api, of_builds in times.items():
                for index in (0, 1) if pair % 2 else (1, 0):
                    of_builds[index].append(loads[index].microseconds(api))
    # Each group has as many heartbeats as commits, and half of the groups use each kind of heartbeat.
    totals = []
    for index in (0, 1):
        rounds = zip(*(both[index] for both in times.values()), strict=True)
        totals.append([(classic + modern) / 2 + commit for classic, modern, commit in rounds])

    print(
        f"| CPU time with {GROUPS:,} groups | old | new | median of {PAIRS} ratios | quartiles |\n|---|---|---|---|---|"
    )
    for name, (before, after) in {**times, "a heartbeat and a commit": totals}.items():
        low, median, high = statistics.quantiles([second / first for first, second in zip(before, after, strict=True)])
        print(
            f"| {name} | {statistics.median(before):.2f} µs | {statistics.median(after):.2f} µs | {median:.3f} | {low:.3f} to {high:.3f} |"
        )


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
