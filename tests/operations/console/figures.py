"""The figures of the sample, compared with known traffic: on a single broker, and on three brokers that fail."""

import os
import time
from collections import deque
from contextlib import closing

import pytest

from tests.harness.batch import batch, record
from tests.harness.checks import wait_until
from tests.harness.clusters import COMBINED, Cluster
from tests.harness.console.members import commit, form_group
from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.wire import Connection

SECONDS_MAX = 60
HOUR_MS = 3_600_000
# A rate covers at least this long.
WINDOW_SECONDS = 4
LOG_APPEND_TIME = {"message.timestamp.type": "LogAppendTime"}


def now_ms():
    return int(time.time() * 1000)


def messages(*timestamps):
    """A batch with a message for each timestamp."""
    records = [
        record(b"x" * 80, index, timestamp_delta=timestamp - timestamps[0])
        for index, timestamp in enumerate(timestamps)
    ]
    return batch(b"".join(records), len(records), times=(timestamps[0], max(timestamps)))


def produce(node, topic, index, records):
    """Repeats the request until the node leads the partition."""
    request = {
        "acks": -1,
        "timeout_ms": 30_000,
        "topic_data": [{"name": topic, "partition_data": [{"index": index, "records": records}]}],
    }
    with closing(Connection(node.port, seconds=SECONDS_MAX)) as connection:

        def is_acknowledged():
            return connection.ask("Produce", 9, request)["responses"][0]["partition_responses"][0]["error_code"] == 0

        wait_until(is_acknowledged, SECONDS_MAX, f"{topic}-{index} accepts a batch")


def fetch(node, topic, index, offset):
    partitions = [{"partition": index, "fetch_offset": offset, "partition_max_bytes": 1 << 20}]
    ask(node, "Fetch", 12, {"topics": [{"topic": topic, "partitions": partitions}]})


def ask(node, api, version, fields):
    with closing(Connection(node.port, seconds=SECONDS_MAX)) as connection:
        return connection.ask(api, version, fields)


def create(broker, name, partitions=1, configs=None):
    settings = [{"name": key, "value": str(value)} for key, value in (configs or {}).items()]
    ask(
        broker,
        "CreateTopics",
        7,
        {"topics": [{"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": settings}]},
    )


def until(browser, path, holds, sentence):
    """Waits until the JSON of a path satisfies a condition, and returns it. A failure shows the last JSON."""
    answers = deque(maxlen=1)
    try:
        wait_until(lambda: answers.append(browser.api(path)) or holds(answers[0]), SECONDS_MAX, sentence, pause=0.05)
    except Exception as error:
        error.add_note(f"{path}: {list(answers)}")
        raise
    return answers[0]


def is_near(value, expected, tolerance):
    return value is not None and abs(value - expected) <= tolerance * expected


def lags_since(group, timestamp_ms):
    """Whether the lag of a group is exactly the age of this timestamp."""
    return group["lag"] == {"kind": "exact", "ms": group["sampled_ms"] - timestamp_ms}


def problems(browser):
    return [problem["facts"] for problem in browser.api("/problems")["problems"]]


def rates_match_the_traffic(browser, leaders, commit_offsets):
    """In each round, partition 0 of `busy` gets 9 messages and partition 1 gets 1. Two consumers fetch them, and group `reader` commits."""
    counts, rounds = (9, 1), []

    def trade():
        batches = [messages(*[now_ms()] * count) for count in counts]
        for index, (leader, records) in enumerate(zip(leaders, batches, strict=True)):
            produce(leader, "busy", index, records)
            for _ in range(2):
                fetch(leader, "busy", index, len(rounds) * counts[index])
        rounds.append(time.monotonic())
        commit_offsets({("busy", index): len(rounds) * count for index, count in enumerate(counts)})
        return sum(map(len, batches))

    def matches(overview):
        round_bytes, traffic = trade(), overview["totals"]["traffic"]
        if rounds[-1] - rounds[0] < WINDOW_SECONDS or not traffic:
            return False
        pace = sum(at > rounds[-1] - WINDOW_SECONDS for at in rounds) / WINDOW_SECONDS
        return (
            is_near(traffic["messages_per_second"], 10 * pace, 0.25)
            and is_near(traffic["produced_bytes_per_second"], traffic["messages_per_second"] * round_bytes / 10, 0.02)
            and is_near(traffic["consumed_bytes_per_second"], 2 * traffic["produced_bytes_per_second"], 0.02)
            and is_near(browser.api("/groups/reader")["consumed_per_second"], 10 * pace, 0.25)
        )

    commit_offsets({("busy", index): 0 for index in range(2)})
    overview = until(browser, "/overview", matches, "the rates match the traffic")
    assert overview["totals"]["produce_latency_ms"] > 0, f"the latency is missing: {overview}"
    topic = browser.api("/topics/busy/partitions")
    assert topic["hot_partition"]["partition"] == 0
    assert is_near(topic["hot_partition"]["share"], 0.9, 0.02), f"wrong share: {topic}"


def with_consoles(home, size):
    """A cluster that is not started. It does not fence a paused broker."""
    cluster = Cluster(
        home, (COMBINED,) * size, ["yeoul"] * size, {"broker.session.timeout.ms": 10 * SECONDS_MAX * 1000}
    )
    for node in cluster.nodes:
        add_console(node)
    return cluster


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    """The first two tests on this broker count all its topics and problems, so new tests go behind them."""
    with with_consoles(tmp_path_factory.mktemp("quiet"), 1) as cluster:
        wait_for_console(cluster[1])
        yield cluster[1]


def test_the_rates_of_a_single_broker_match_the_traffic(tmp_path):
    with with_consoles(tmp_path, 1) as cluster:
        broker = cluster[1]
        wait_for_console(broker)
        create(broker, "busy", 2)
        (member,) = form_group(broker, "reader", [("reader-1", {"busy": [0, 1]})])
        rates_match_the_traffic(Browser(broker), [broker] * 2, member.commit)


def test_a_new_topic_appears_at_once_and_counts_its_first_message(broker):
    browser, records = Browser(broker), messages(now_ms())
    browser.api("/topics")
    create(broker, "first")
    assert [topic["name"] for topic in browser.api("/topics")["topics"]] == ["first"], "the new topic is missing"

    before_ms = now_ms()
    produce(broker, "first", 0, records)

    topic = until(browser, "/topics/first/partitions", lambda found: found["topic"]["messages"], "the message counts")
    log = topic["partitions"][0]["log"]
    assert (log["first_offset"], log["next_offset"], log["size_bytes"]) == (0, 1, len(records)), (
        f"wrong offsets or size: {log}"
    )
    assert before_ms <= log["last_append_ms"] <= now_ms(), f"wrong time of the last message: {log}"


def test_a_backfill_is_at_risk_only_a_retention_after_its_arrival(broker):
    browser, start_ms = Browser(broker), now_ms()
    create(broker, "backfill", 1, {"retention.ms": 5 * HOUR_MS})
    produce(broker, "backfill", 0, messages(start_ms - 100 * HOUR_MS))
    commit(broker, "importer", {("backfill", 0): 0})
    group = until(browser, "/groups/importer", lambda group: "in_ms" in group["forecast"], "a loss is forecast")
    assert 4 * HOUR_MS < group["forecast"]["in_ms"] <= 5 * HOUR_MS

    commit(broker, "importer", {("backfill", 0): 1})
    until(browser, "/problems", lambda found: "importer" not in str(found), "the group has no problem")


def test_the_lag_is_the_age_of_the_next_message(broker):
    browser, start_ms = Browser(broker), now_ms()
    times = [start_ms - hours * HOUR_MS for hours in (21, 20, 2)]
    create(broker, "payments", 1, {"retention.ms": 24 * HOUR_MS, "yeoul.retention.arrival.enable": "false"})
    produce(broker, "payments", 0, messages(*times))
    commit(broker, "export", {("payments", 0): 1})
    group = until(
        browser, "/groups/export", lambda group: lags_since(group, times[1]), "the lag is that of the second message"
    )
    loss = {"kind": "loses_messages", "in_ms": 24 * HOUR_MS - group["lag"]["ms"]}
    assert group["messages_behind"] == 2, f"wrong forecast: {group}"
    assert group["forecast"] == loss

    ask(
        broker,
        "DeleteRecords",
        2,
        {"topics": [{"name": "payments", "partitions": [{"partition_index": 0, "offset": 2}]}], "timeout_ms": 30_000},
    )
    until(
        browser,
        "/groups/export",
        lambda group: lags_since(group, times[2]),
        "the lag is that of the oldest remaining message",
    )
    assert [(lost["kind"], lost["messages"]) for lost in problems(browser)] == [("lost_messages", 1)], (
        f"wrong loss: {problems(browser)}"
    )


def test_the_lag_uses_the_timestamp_that_consumers_get(broker):
    browser, start_ms = Browser(broker), now_ms()
    groups_before = browser.api("/groups")["counts"]["all"]

    for name, configs, timestamp in (("stamped", LOG_APPEND_TIME, start_ms - HOUR_MS), ("timeless", {}, -1)):
        create(broker, name, 1, configs)
        produce(broker, name, 0, messages(timestamp))
        commit(broker, name, {(name, 0): 0})

    until(browser, "/groups", lambda groups: groups["counts"]["all"] == groups_before + 2, "both groups exist")
    stamped, timeless = (browser.api(f"/groups/{name}") for name in ("stamped", "timeless"))

    assert stamped["lag"]["ms"] <= stamped["sampled_ms"] - start_ms, f"the lag uses the producer's timestamp: {stamped}"
    assert timeless["lag"] == {"kind": "unknown", "reason": "no_timestamp"}, f"wrong lag: {timeless}"
    assert timeless["messages_behind"] == 1


def test_a_lag_from_disk_leaves_no_segment_open(broker):
    browser, start_ms = Browser(broker), now_ms()
    create(broker, "quiet", 8)
    for index in range(8):
        produce(broker, "quiet", index, messages(start_ms - index))
    (member,) = form_group(broker, "sleeper", [("sleeper-1", {"quiet": range(8)})])
    member.commit({("quiet", index): 0 for index in range(8)})

    def is_current(group):
        return lags_since(group, start_ms - 7)

    until(browser, "/groups?q=sleeper", lambda groups: groups["groups"], "the group exists")
    (shown,) = until(browser, "/groups/sleeper", is_current, "the lag is known")["members"]["members"]
    assert shown["software"] == "apache-kafka-java 4.1.0"
    assert start_ms <= shown["joined_ms"] <= now_ms(), f"wrong member: {shown}"

    broker.stop()
    broker.start()
    wait_for_console(broker)
    until(browser, "/groups?q=sleeper", lambda groups: groups["groups"], "the coordinator has loaded the group")
    group = until(browser, "/groups/sleeper", is_current, "the lag is known again")
    (shown,) = group["members"]["members"]
    assert shown["joined_ms"] is None
    assert all(row["reads_from_disk"] for row in group["partitions"]), f"wrong group: {group}"

    log = browser.api("/topics/quiet/partitions?sort=partition")["partitions"][0]["log"]
    assert log["last_append_ms"] == start_ms, f"wrong times: {log}"
    assert log["in_memory_since_ms"] is None

    with os.scandir(f"/proc/{broker.pid()}/fd") as descriptors:
        files = [os.path.realpath(descriptor) for descriptor in descriptors]
    segments = [path for path in files if "/quiet-" in path]
    assert not segments, f"the sample keeps segments open: {segments}"


def coordinator_of(cluster, group):
    def find():
        (found,) = cluster[1].ask("FindCoordinator", 4, {"coordinator_keys": [group]})["coordinators"]
        return found["error_code"] == 0 and cluster[found["node_id"]]

    return cluster.until(find, f"{group} has a coordinator")


def test_three_brokers_merge_their_figures_and_name_a_paused_and_a_stopped_broker(tmp_path):
    with with_consoles(tmp_path, 3) as cluster:
        # The console, the coordinator and the leader of `old` are three different brokers.
        coordinator = coordinator_of(cluster, "reader")
        viewer, leader = sorted(
            (node for node in cluster.nodes if node is not coordinator),
            key=lambda node: node is not cluster.active_controller(),
        )
        browser, old_ms = Browser(viewer), now_ms() - HOUR_MS
        cluster.create_topic("busy", [[leader.id, coordinator.id, viewer.id], [coordinator.id, viewer.id, leader.id]])
        cluster.create_topic("old", [[leader.id]])
        produce(leader, "old", 0, messages(old_ms))
        commit(coordinator, "reader", {("old", 0): 0})
        wait_for_console(viewer)
        rates_match_the_traffic(browser, [leader, coordinator], lambda offsets: commit(coordinator, "reader", offsets))
        assert lags_since(browser.api("/groups/reader"), old_ms), "the lag does not come from the leader"

        a_paused_broker_is_named(cluster, browser, leader, old_ms)
        a_stopped_broker_is_a_problem(browser, leader)


def a_paused_broker_is_named(cluster, browser, paused, old_ms):
    led = sum(partition.leader == paused.id for partition in paused.partitions().values())
    paused.pause()
    group = until(browser, "/groups/reader", lambda group: group["silent_brokers"], "the paused broker is named")
    assert group["silent_brokers"] == [{"broker": paused.id, "partitions": led, "groups": 0}], (
        f"wrong missing figures: {group}"
    )
    assert group["lag"] == {"kind": "unknown", "reason": "leader_unavailable"}, (
        f"the lag is known without its leader: {group}"
    )
    assert browser.api("/topics/old/partitions")["topic"]["size_bytes"] is None, "the size is known without its leader"
    browser.get("/topics").says(f"Broker {paused.id} does not answer")
    paused.resume()
    # A new topic causes a sample at once.
    cluster.create_topic("later", [[paused.id]])
    until(
        browser,
        "/groups/reader",
        lambda group: not group["silent_brokers"] and lags_since(group, old_ms),
        "the lag is known again",
    )


def a_stopped_broker_is_a_problem(browser, stopped):
    stopped.stop()

    def are_found(answer):
        return [problem["facts"]["kind"] for problem in answer["problems"]] == ["no_leader", "broker_down"]

    offline, down = (
        problem["facts"] for problem in until(browser, "/problems", are_found, "both problems appear")["problems"]
    )
    assert (offline["partitions"], offline["more_topics"], offline["brokers"]) == (2, 1, [stopped.id]), (
        f"wrong problem: {offline}"
    )
    assert down["broker"] == stopped.id
    assert down["since_ms"], f"wrong problem: {down}"
    assert not down["clients_work"], f"wrong problem: {down}"
