"""The advice works when it is followed: a real client causes lag, the check does what `yeoul lag` says, and the lag falls."""

import re
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from confluent_kafka import Consumer, ShareConsumer, TopicPartition

from tests.harness.broker import Broker
from tests.harness.checks import check, same
from tests.operations.lag.applications import Case, Retry, needs

SETTINGS = {"group.share.min.heartbeat.interval.ms": 300, "group.share.heartbeat.interval.ms": 300}


def commit(case, offset, topic=None):
    with closing(Consumer({**case.servers, "group.id": case.name})) as consumer:
        consumer.commit(offsets=[TopicPartition(topic or case.name, 0, offset)], asynchronous=False)


def stopped(case):
    """no members: start the application"""
    case.create(1)
    case.write(20)
    commit(case, 5)
    report = case.diagnosed("no members")
    same((report["lag"], report["remedy"]), (15, "start the application"))
    case.member()
    case.falls_to(0)


def billing(case):
    """second application: it moves to its own group, and the first reserves the name"""
    case.create(2)
    for partition in (0, 1):
        case.write(1, partition=partition)
    case.member()
    case.until(lambda group: [row["offset"] for row in group["partitions"]] == [1, 1], "the first application reads")
    other = case.member(settings={"client.id": "audit-1", "enable.auto.commit": False})
    case.until(lambda group: {row["clientId"] for row in group["partitions"]} == {"billing-1", "audit-1"}, "both hold a partition")
    for partition in (0, 1):
        case.write(20, partition=partition)
    report = case.until(lambda group: group["cause"] == "second application" and group["lag"] == 20, "the second application causes lag")
    other.close()
    case.follow(report, "--from-group")
    (new_group,) = re.findall(r"`group\.id=(.*)`", report["steps"][1]["text"])
    case.member(settings={"client.id": "audit-1", "group.id": new_group})
    case.follow(report, "--reserve")
    case.falls_to(0)
    case.falls_to(0, new_group)


def forgetful(case):
    """unread topic: the command deletes its offsets while the group runs"""
    for topic in (case.name, "forgotten"):
        case.create(1, topic)
        case.write(10, topic)
    commit(case, 2, "forgotten")
    case.member()
    case.follow(case.diagnosed("unread topic"), "--delete-offsets")
    case.falls_to(0)


def invoice(case):
    """failing record: the command skips and saves it, and a second call skips nothing"""
    def work(record, _):
        if record.value() == b"poison":
            raise Retry

    case.create(5)
    for count, value in [(34, b"job"), (1, b"poison"), (10, b"job")]:
        case.write(count, partition=4, value=value)
    case.keep_writing(5, lambda _: {"partition": 0, "timestamp": 0})
    case.member(work)
    report = case.diagnosed("failing record")
    same(report["headline"], "invoice is stuck at offset 34 of partition 4")
    same(case.follow(report, "consume"), "poison\n")
    case.follow(report, "describe-producers")
    case.follow(report, "--skip")
    case.until(lambda group: group["lagMs"] < 60_000, "the group passes the record")
    case.follow(report, "--skip")
    same(case.yeoul("get-offsets", "--topic invoice.skipped | cut -d: -f3 | grep -v '^0$'"), "1\n")


def hanging(case):
    """stalled member: restart it"""
    case.create(1)
    case.write(20)
    member = case.member(lambda record, stopping: record.offset() == 7 and stopping.wait())
    same(case.diagnosed("stalled member")["remedy"], "restart hanging-1 on 127.0.0.1")
    member.close()
    case.member()
    case.falls_to(0)


def skewed(case):
    """hot partition: a key with more values spreads the records"""
    case.create(4)
    for number in range(4):
        case.member(needs(0.04), settings={"client.id": f"skewed-{number}"})
    producer = case.keep_writing(40, lambda number: {"key": "big-customer" if number % 10 else str(number)})
    report = case.diagnosed("hot partition")
    producer.close()
    case.keep_writing(40, lambda number: {"key": str(number)})
    case.falls_to(report["lag"] // 2)


def understaffed(case):
    """too slow: 6 partitions get 24 records a second and a member reads 6.6, so it needs 6 members and not 4"""
    case.create(6)
    case.keep_writing(24, lambda number: {"partition": number % 6})
    case.member(needs(0.15))
    causes = set()
    report = case.until(lambda group: causes.add(group["cause"]) or group["cause"] == "too slow", "the group is too slow")
    check(not causes & {"stalled member", "failing record"}, f"a busy member was blamed: {causes}")
    same(report["remedy"], "run 6 members")
    for number in range(2, 7):
        case.member(needs(0.15), settings={"client.id": f"understaffed-{number}"})
    case.falls_to(report["lag"] * 2 // 3)


def slow_on_a_partition(case):
    case.create(1)
    case.keep_writing(30, lambda number: {"key": str(number)})
    member = case.member(needs(0.05))
    return member, case.diagnosed("too slow", "share group")


def narrow(case):
    """too slow on a single partition: the commands continue it as an ordered share group"""
    member, report = slow_on_a_partition(case)
    case.follow(report, "yeoul.share.order=key")
    member.close()
    case.follow(report, "--from-group")

    def consume(stopping):
        with closing(ShareConsumer({**case.servers, "group.id": "narrow-shared", "max.poll.records": 5})) as consumer:
            consumer.subscribe([case.name])
            while not stopping.is_set():
                stopping.wait(0.05 * len(consumer.poll(0.1)))
    before = case.until(lambda group: group["lag"], "the share group has the backlog", "narrow-shared")["lag"]
    for _ in range(6):
        case.background(consume)
    case.falls_to(before // 2, "narrow-shared")


def overtaken(case):
    """too slow on a single partition: the command moves the backlog to another topic"""
    _, report = slow_on_a_partition(case)
    report = case.until(lambda group: group["cause"] == "too slow" and group["lag"] > 100, "a backlog")
    # The lag grows again at once, so the backlog must be much larger than the records that arrive during the skip.
    case.write(3000)
    case.follow(report, "--to-latest")
    case.falls_to(1000)


def ahead(case):
    """a commit beyond the end: the command resets it"""
    case.create(1)
    case.write(10)
    commit(case, 99)
    case.follow(case.diagnosed("offset beyond the end"), "--reset-offsets")
    same(case.diagnosed("no members")["lag"], 10)


CASES = [stopped, billing, forgetful, invoice, hanging, skewed, understaffed, narrow, overtaken, ahead]


def play(broker, action):
    begin = time.monotonic()
    with Case(broker, action.__name__) as case:
        action(case)
    return f"{time.monotonic() - begin:.0f} s"


def run(suite):
    """The broker has no HTTP listener. All cases run at the same time."""
    with tempfile.TemporaryDirectory(prefix="yeoul-lag-") as home, Broker(home, properties=SETTINGS) as broker, ThreadPoolExecutor(len(CASES)) as pool:
        for action, result in [(action, pool.submit(play, broker, action)) for action in CASES]:
            suite.step(f"advice: {action.__doc__}", result.result)
        suite.last_words_of(broker)
