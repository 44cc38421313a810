"""Measures the console with 10,000 topics, 100,000 partitions and 10,000 groups on a single broker: pages, CPU and memory of the sample.

    YEOUL=target/release/yeoul python3 -m bench.console

SCALE multiplies the topics and groups. FILLED is the part of the topics with messages (default 0.1), and MINUTES is the time in the
background (default 2). BENCH_DIR chooses the disk. A second broker without a console shows the CPU time and memory of the rest.
"""

import os
import statistics
import tempfile
import time
from contextlib import closing, contextmanager

from bench import measure
from bench.many_partitions import acknowledged, produce_request
from tests.harness.batch import batch, record
from tests.harness.broker import Broker, ask
from tests.harness.checks import check, wait_until
from tests.harness.console.members import check_commit, connect
from tests.harness.console.web import Browser, add_console
from tests.harness.security.acls import acl, add_logins

COUNT = max(10, int(10_000 * float(os.environ.get("SCALE", 1))))
FILLED = max(1, int(COUNT * float(os.environ.get("FILLED", 0.1))))
MINUTES = int(os.environ.get("MINUTES", 2))
PARTITIONS = 10
TOPICS = [f"topic-{number:05}" for number in range(COUNT)]
SECONDS_MAX = 1800
PREFIXED = 4
PAGES = [
    "/",
    "/topics",
    "/topics?sort=name",
    "/topics?q=77",
    "/topics/topic-00001",
    "/topics/topic-00001/partitions",
    "/topics/topic-00001/groups",
    "/groups?show=all",
    "/groups/group-00001",
    "/brokers",
    "/changes",
    "/search?q=01",
    "/api/v1/topics",
]
REPEATS = 15
LOOKING_SECONDS = 30 * MINUTES
# The broker takes frequent samples for 30 seconds after a page.
SETTLING_SECONDS = 45


def chunks(items, size):
    return [items[start : start + size] for start in range(0, len(items), size)]


def create_topics(connection):
    for names in chunks(TOPICS, 200):
        topics = [{"name": name, "num_partitions": PARTITIONS, "replication_factor": 1} for name in names]
        created = connection.ask("CreateTopics", 7, {"topics": topics, "timeout_ms": SECONDS_MAX * 1000})["topics"]
        check(not any(topic["error_code"] for topic in created), f"CreateTopics failed: {created[0]}")


def fill_topics(broker):
    """Gives each partition of the first topics a message that is an hour old."""
    records = batch(record(b"x" * 100), times=(int(time.time() - 3600) * 1000,) * 2)
    for names in chunks(TOPICS[:FILLED], 100):
        pending = {name: set(range(PARTITIONS)) for name in names}

        def is_done(pending=pending):
            for topic, indexes in acknowledged(ask(broker.port, produce_request(pending, records), SECONDS_MAX)):
                pending[topic] -= indexes
            return not any(pending.values())

        wait_until(is_done, SECONDS_MAX, "all partitions acknowledge a message")


def commit_offsets(connection):
    """Each group reads its own topic, and has read nothing."""
    partitions = [{"partition_index": index, "committed_offset": 0} for index in range(PARTITIONS)]
    for names in chunks(TOPICS, 50):
        for name in names:
            connection.send(
                "OffsetCommit",
                8,
                {"group_id": name.replace("topic", "group"), "topics": [{"name": name, "partitions": partitions}]},
            )
        for _ in names:
            check_commit(connection.receive())


def build(broker):
    with closing(connect(broker, "group")) as connection:
        connection.socket.settimeout(SECONDS_MAX)
        create_topics(connection)
        fill_topics(broker)
        commit_offsets(connection)
        # Alice may describe nine tenths of the topics of a full run, and all groups.
        entries = [acl("alice", "READ", "TOPIC", f"topic-0{digit}", PREFIXED) for digit in range(9)]
        entries += [acl("alice", "READ", "GROUP", "group-", PREFIXED), acl("alice", "DESCRIBE", "CLUSTER")]
        connection.ask("CreateAcls", 3, {"creations": entries})


def cpu_percent(broker, seconds, each_five_seconds=lambda: None):
    start, before = time.monotonic(), measure.process_cpu_seconds(broker.pid())
    for step in range(1, seconds // 5 + 1):
        each_five_seconds()
        time.sleep(max(0, start + 5 * step - time.monotonic()))
    return 100 * (measure.process_cpu_seconds(broker.pid()) - before) / (time.monotonic() - start)


def row(*cells):
    print("|", " | ".join(cells), "|", flush=True)


def megabytes(broker):
    return f"{measure.resident_bytes(broker.pid()) / 1e6:.0f} MB"


def measure_pages(broker):
    admin, alice = (Browser(broker).sign_in(user) for user in ("admin", "alice"))
    wait_until(
        lambda: admin.api("/overview")["counts"]["groups"] == COUNT, SECONDS_MAX, "the sample has all groups", pause=1
    )
    print("\n| page: median and maximum, target 100 ms | super user | user with ACLs |\n|---|--:|--:|")
    for page in PAGES:
        times = [[1000 * measure.seconds_of(browser.get, page) for _ in range(REPEATS)] for browser in (admin, alice)]
        row(f"`{page}`", *(f"{statistics.median(of_user):.0f} ms, {max(of_user):.0f} ms" for of_user in times))
    return admin


@contextmanager
def large_broker(has_console):
    with tempfile.TemporaryDirectory(prefix="yeoul-bench-", dir=os.environ.get("BENCH_DIR")) as home:
        properties = {"offsets.topic.num.partitions": 50, "yeoul.console.enable": str(has_console).lower()}
        with add_console(add_logins(Broker(home, "yeoul", properties))) as broker:
            print(
                f"Built in {measure.seconds_of(build, broker):.0f} s, {'with' if has_console else 'without'} a console.",
                flush=True,
            )
            yield broker


def in_background(broker):
    time.sleep(SETTLING_SECONDS)
    return cpu_percent(broker, 60 * MINUTES), megabytes(broker)


def main():
    print(f"{COUNT} topics ({FILLED} with messages), {COUNT * PARTITIONS} partitions, {COUNT} groups.")
    with large_broker(True) as broker:
        admin, sampled = measure_pages(broker), set()
        background = in_background(broker)
        looking = (
            cpu_percent(broker, LOOKING_SECONDS, lambda: sampled.add(admin.api("/problems")["sampled_ms"])),
            megabytes(broker),
        )
    # The first page shows a sample from the background.
    recent = sorted(sampled)[1:]
    interval = (recent[-1] - recent[0]) / 1000 / max(1, len(recent) - 1)
    print("\n| broker | CPU of the process | target for the sample | memory |\n|---|--:|--:|--:|")
    row("in the background", f"{background[0]:.2f} %", "≤ 0.25 %", background[1])
    row(f"while somebody looks (a sample each {interval:.1f} s)", f"{looking[0]:.2f} %", "≤ 3 %", looking[1])
    print(flush=True)
    with large_broker(False) as broker:
        percent, memory = in_background(broker)
    print(
        f"Without a console: {percent:.2f} % and {memory}. The sample adds {background[0] - percent:.2f} % and {looking[0] - percent:.2f} %."
    )


if __name__ == "__main__":
    main()
