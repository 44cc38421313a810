"""The advice works when it is followed: a real client causes lag, the test does what `yeoul lag` says, and the lag falls."""

import json
import re
import tempfile
import time
from contextlib import closing

import pytest
from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer, TopicPartition

from tests.harness.bad_disks import evict_segments
from tests.harness.broker import Broker
from tests.harness.lag import SECONDS_MAX, lag, shell
from tests.harness.slow_disk import slow_disk
from tests.operations.lag.applications import AGE_MS, Case, Crash, Retry, needs

SETTINGS = {
    "group.min.session.timeout.ms": 1000,
    "group.share.min.heartbeat.interval.ms": 300,
    "group.share.heartbeat.interval.ms": 300,
}
BACKOFF = "yeoul.share.retry.backoff.ms=1000,10000,60000"


side_by_side = pytest.mark.usefixtures("side_by_side")


@pytest.fixture(scope="module")
def broker():
    """It has no HTTP listener."""
    with tempfile.TemporaryDirectory(prefix="yeoul-lag-") as home, Broker(home, properties=SETTINGS) as broker:
        yield broker


def commit(case, offset, topic=None, metadata=""):
    with closing(Consumer({**case.servers, "group.id": case.name})) as consumer:
        consumer.commit(offsets=[TopicPartition(topic or case.name, 0, offset, metadata)], asynchronous=False)


def problem(case):
    """The facts of the group's problem in `yeoul status`."""
    problems = json.loads(shell(f"yeoul status --bootstrap-server {case.bootstrap} --output json").stdout)["problems"]
    (facts,) = [found["facts"] for found in problems if found["facts"].get("group") == case.name]
    return facts


@side_by_side
def test_no_members_start_the_application(broker):
    with Case(broker, "stopped") as case:
        case.create(1)
        case.write(20)
        commit(case, 5)
        report = case.diagnosed("no members")
        assert report["lag"] == 15
        assert report["remedy"] == "start the application"

        case.member()
        case.falls_to(0)


@side_by_side
def test_open_transaction_the_command_aborts_it(broker):
    with Case(broker, "transaction") as case:
        case.create(1)
        case.write(3)
        producer = Producer({**case.servers, "transactional.id": "it's open", "transaction.timeout.ms": 600_000})
        producer.init_transactions(SECONDS_MAX)
        producer.begin_transaction()
        producer.produce(case.name, b"open", timestamp=int(time.time() * 1000) - AGE_MS)
        producer.flush(SECONDS_MAX)
        case.write(20)
        case.member(settings={"isolation.level": "read_committed"})
        report = case.diagnosed("open transaction")
        assert report["headline"] == "transaction waits for an open transaction at offset 3 of partition 0"

        case.follow(report, "forceTerminateTransaction")
        # The marker at the end has an offset too.
        case.falls_to(1)


@side_by_side
def test_rewind_the_command_returns_to_the_earlier_offsets(broker):
    with Case(broker, "rewound") as case:
        case.create(2)
        for partition in (0, 1):
            case.write(500, partition=partition)
        member = case.member()
        case.until(
            lambda group: [row["offset"] for row in group["partitions"]] == [500, 500], "the group has read all records"
        )
        member.close()
        case.yeoul("consumer-groups", "--reset-offsets --group rewound --topic rewound --to-earliest --execute")
        member = case.member(needs(0.2))
        report = case.diagnosed("rewind")
        assert "yeoul-admin" in report["evidence"][0], report
        assert "stop all members" in report["alternatives"][0][0]["text"]

        member.close()
        case.follow(report, "reset-offsets")
        case.falls_to(0)


@side_by_side
def test_rebalance_loop_smaller_polls_end_it(broker):
    with Case(broker, "looping") as case:
        case.create(1)
        case.write(3000)
        commit(case, 0)
        limits = {"max.poll.interval.ms": 2000, "session.timeout.ms": 2000}
        member = case.member(needs(0.03), batch=100, settings=limits)
        before = case.diagnosed("rebalance loop", "lower max.poll.records")["lag"]
        member.close()
        case.member(needs(0.03), batch=5, settings=limits)
        case.falls_to(before - 100)


@side_by_side
def test_second_application_it_moves_to_its_own_group_and_the_first_reserves_the_name(broker):
    with Case(broker, "billing") as case:
        case.create(2)
        for partition in (0, 1):
            case.write(1, partition=partition)
        first = case.member()
        case.until(
            lambda group: [row["offset"] for row in group["partitions"]] == [1, 1], "the first application reads"
        )
        other = case.member(settings={"client.id": "audit-1", "enable.auto.commit": False})
        case.until(
            lambda group: {row["clientId"] for row in group["partitions"]} == {"billing-1", "audit-1"},
            "both hold a partition",
        )
        # Like the backlog of a lagging group, these records are older than the second application.
        for partition in (0, 1):
            case.write(20, partition=partition)
        report = case.until(
            lambda group: group["cause"] == "second application" and group["lag"] == 20,
            "the second application causes lag",
        )
        other.close()
        first.close()
        copy, _, _, _, arrival, earliest = (step["command"] for step in report["steps"])
        case.run(copy)
        assert "read again: 0. Unread records to skip: 0." in shell(arrival).stderr, report
        assert "read again: 22. Unread records to skip: 0." in shell(earliest).stderr, report

        case.run(earliest.replace(" billing ", " billing-audit ") + " --execute")
        case.until(lambda group: group["lag"] == 42, "the second application gets all records", "billing-audit")
        case.member()
        (new_group,) = re.findall(r"`group\.id=(.*)`", report["steps"][1]["text"])
        case.member(settings={"client.id": "audit-1", "group.id": new_group})
        case.follow(report, "reserve")
        case.falls_to(0)
        case.falls_to(0, new_group)


@side_by_side
def test_unread_topic_the_command_deletes_its_offsets_while_the_group_runs(broker):
    with Case(broker, "forgetful") as case:
        for topic in (case.name, "forgotten"):
            case.create(1, topic)
            case.write(10, topic)

        commit(case, 2, "forgotten")
        case.member()
        case.follow(case.diagnosed("unread topic"), "delete-offsets")
        case.falls_to(0)


@side_by_side
def test_failing_record_the_command_skips_and_saves_it_and_a_second_call_skips_nothing(broker):
    with Case(broker, "invoice") as case:

        def work(record, _):
            if record.value() == b"poison":
                raise Retry

        case.create(5)
        for count, value in [(34, b"job"), (1, b"poison"), (10, b"job")]:
            case.write(count, partition=4, value=value)
        case.keep_writing(5, lambda _: {"partition": 0, "timestamp": 0})
        case.member(work)
        report = case.diagnosed("failing record")
        assert report["headline"] == "invoice is stuck at offset 34 of partition 4"
        assert case.follow(report, "consume") == "poison\n"

        case.follow(report, "skip")
        case.until(lambda group: group["lagMs"] < 60_000, "the group passes the record")
        case.follow(report, "skip")
        assert case.yeoul("get-offsets", "--topic invoice.skipped | cut -d: -f3 | grep -v '^0$'") == "1\n"


@side_by_side
@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_failing_record_each_member_crashes_on_it_until_the_command_skips_it(broker, protocol):
    with Case(broker, f"crashing-{protocol}") as case:

        def work(record, _):
            if record.value() == b"poison":
                raise Crash

        case.create(1)
        for count, value in [(5, b"job"), (1, b"poison"), (10, b"job")]:
            case.write(count, value=value)
        case.member(work, {"group.protocol": protocol})
        report = case.diagnosed("failing record or crash")
        assert report["headline"] == f"{case.name} is stuck at offset 5 of partition 0"

        case.follow(report, "skip")
        case.falls_to(0)


@side_by_side
def test_rebalance_loop_members_that_crash_before_their_first_commit_make_the_lag_unknown(broker):
    with Case(broker, "early") as case:

        def work(*_):
            raise Crash

        for topic in (case.name, f"{case.name}-done"):
            case.create(1, topic)
            case.write(5, topic)

        commit(case, 5, f"{case.name}-done")
        member = case.member(work)
        case.until(lambda group: (group["cause"], group["lag"]) == ("rebalance loop", None), "the lag is unknown")
        member.close()
        assert problem(case)["kind"] == "unknown_lag"

        case.member()
        case.falls_to(0)


@side_by_side
def test_withheld_partition_wait_until_the_delay_of_the_growth_has_passed(broker):
    with Case(broker, "held") as case:
        case.create(1)
        case.write(1)
        case.member(settings={"topic.metadata.refresh.interval.ms": 500})
        case.falls_to(0)
        case.yeoul("topics", "--alter --topic held --partitions 2 --keep-key-order --key-order-delay 15s")
        case.producer = Producer(case.servers)
        case.write(5, partition=1)
        assert case.diagnosed("withheld partition")["headline"] == "held may not read partition 1 of held yet"
        case.falls_to(0)


@side_by_side
def test_stalled_member_restart_it(broker):
    with Case(broker, "hanging") as case:
        case.create(1)
        case.write(20)
        member = case.member(lambda record, stopping: record.offset() == 7 and stopping.wait())
        assert case.diagnosed("stalled member")["remedy"] == "restart hanging-1 on 127.0.0.1"

        member.close()
        case.member()
        case.falls_to(0)


@side_by_side
def test_quota_the_command_raises_it(broker):
    with Case(broker, "limited") as case:
        case.create(1)
        case.yeoul(
            "configs", "--alter --entity-type clients --entity-name limited-1 --add-config consumer_byte_rate=10000"
        )
        case.keep_writing(40, lambda _: {"value": bytes(1000)})
        case.member(settings={"max.partition.fetch.bytes": 10_000})
        report = case.until(
            lambda group: group["cause"] == "quota" and group["lag"] > 100 and group["trend"] == "growing",
            "a quota causes lag",
        )
        case.follow(report, "configs")
        case.falls_to(report["lag"] // 2)


@side_by_side
def test_hot_key_a_key_with_more_values_spreads_the_records(broker):
    with Case(broker, "skewed") as case:
        case.create(4)
        for number in range(4):
            case.member(needs(0.04), settings={"client.id": f"skewed-{number}"})
        producer = case.keep_writing(40, lambda number: {"key": "big-customer" if number % 10 else str(number)})
        report = case.until(lambda group: group["cause"] == "hot key" and group["lag"], "a hot key causes lag")
        assert any("have the key big-customer" in line for line in report["evidence"]), report

        producer.close()
        case.keep_writing(40, lambda number: {"key": str(number)})
        case.falls_to(report["lag"] // 2)


@side_by_side
def test_too_slow_the_advice_counts_the_members_that_the_partitions_need(broker):
    """6 partitions get 24 records a second and a member reads 6.6, so the group needs 6 members and not 4."""
    with Case(broker, "understaffed") as case:
        case.create(6)
        case.keep_writing(24, lambda number: {"partition": number % 6})
        case.member(needs(0.15))
        causes = set()
        report = case.until(
            lambda group: causes.add(group["cause"]) or (group["cause"] == "too slow" and group["lag"]),
            "the group is too slow",
        )
        assert not causes & {"stalled member", "failing record"}, f"a busy member was blamed: {causes}"
        assert report["remedy"] == "run 6 members"

        for number in range(2, 7):
            case.member(needs(0.15), settings={"client.id": f"understaffed-{number}"})
        case.falls_to(report["lag"] * 2 // 3)


def slow_on_a_partition(case):
    case.create(1)
    case.keep_writing(30, lambda number: {"key": str(number)})
    member = case.member(needs(0.05))
    return member, case.diagnosed("too slow", "add partitions")


def keep_dead_letters(case, report):
    case.follow(report, "create")
    case.follow(report, f"errors.deadletterqueue.topic.name=dlq.{case.name}")


@side_by_side
def test_dropped_messages_the_commands_of_the_report_keep_the_next_failed_job(broker):
    """The report outlasts the members."""
    with Case(broker, "dropping") as case:

        def release(count, value):
            case.write(count, value=value)
            case.yeoul(
                "console-share-consumer", f"--topic dropping --group dropping --release --max-messages {2 * count}"
            )

        case.create(1)
        case.yeoul(
            "configs",
            "--alter --group dropping --add-config share.delivery.count.limit=2,yeoul.share.retry.backoff.ms=[]",
        )
        release(3, b"lost")
        report = case.until(
            lambda group: group["headline"] == "dropping dropped 3 messages of dropping", "the drops are reported"
        )
        keep_dead_letters(case, report)
        release(1, b"kept")
        assert case.yeoul("consume", "--topic dlq.dropping --partition 0 --offset 0 --max-messages 1") == "kept\n"
        assert problem(case)["messages"] == 3

        (preview,) = [step["command"] for step in report["steps"] if "reset-offsets" in (step["command"] or "")]
        case.until(lambda group: group["members"] == 0, "the members have left")
        assert "NEW-OFFSET" in case.run(preview), "the preview shows no offset"

        case.follow(report, BACKOFF)
        case.until(lambda group: "backoff" not in str(group["steps"]), "the advice omits the back-off")


@side_by_side
def test_waiting_retries_that_fill_the_limit_of_locks_get_no_advice_to_add_members(broker):
    with Case(broker, "retrying") as case:

        def fail(stopping):
            settings = {**case.servers, "group.id": case.name, "share.acknowledgement.mode": "explicit"}
            with closing(ShareConsumer(settings)) as consumer:
                consumer.subscribe([case.name])
                while not stopping.is_set():
                    for record in consumer.poll(0.1):
                        consumer.acknowledge(record, AcknowledgeType.RELEASE)

        case.create(1)
        case.write(250)
        limits = "yeoul.share.retry.backoff.ms=600000,share.partition.max.record.locks=100"
        case.yeoul("configs", f"--alter --group retrying --add-config share.delivery.count.limit=5,{limits}")
        case.background(fail)

        report = case.until(
            lambda group: (group["cause"], group["waiting"]) == ("waiting retries", 100), "100 records wait"
        )
        assert "fill the limit of locks" in str(report["evidence"])
        assert "250 (100 waiting)" in lag(case.bootstrap, "--no-wait").stdout


@pytest.mark.nightly
@side_by_side
def test_the_lag_is_the_age_of_a_waiting_job_that_newer_jobs_pass(broker):
    with Case(broker, "passed") as case:

        def work(stopping):
            settings = {**case.servers, "group.id": case.name, "share.acknowledgement.mode": "explicit"}
            with closing(ShareConsumer(settings)) as consumer:
                consumer.subscribe([case.name])
                while not stopping.is_set():
                    for record in consumer.poll(0.1):
                        fails = record.value() == b"fails"
                        consumer.acknowledge(record, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)

        def loses_messages(group):
            return "will lose unread messages" in str(group["evidence"])

        case.create(1)
        case.write(3, timestamp=int(time.time() * 1000) - 10 * AGE_MS)
        case.write(1, value=b"fails")
        case.keep_writing(20, lambda _: {"timestamp": int(time.time() * 1000)})
        settings = "share.auto.offset.reset=earliest,yeoul.share.retry.backoff.ms=600000"
        case.yeoul("configs", f"--alter --group passed --add-config {settings}")
        case.background(work)

        def is_passed(group):
            return group["waiting"] == 1 and group["trend"] == "steady" and AGE_MS <= group["lagMs"] < 2 * AGE_MS

        report = case.until(is_passed, "the lag is the age of the waiting job")
        assert report["cause"] == "waiting retries"
        assert "have passed the incomplete message at offset 3." in str(report["evidence"])
        assert not loses_messages(report)

        case.yeoul("configs", f"--alter --topic passed --add-config retention.ms={2 * AGE_MS}")
        case.until(loses_messages, "the report warns of the retention")


@side_by_side
def test_too_slow_on_a_single_partition_the_commands_continue_it_as_an_ordered_share_group(broker):
    with Case(broker, "narrow") as case:
        member, report = slow_on_a_partition(case)
        case.follow(report, "yeoul.share.order=key")
        keep_dead_letters(case, report)
        member.close()
        case.follow(report, "--from-group")

        def consume(stopping):
            with closing(
                ShareConsumer({**case.servers, "group.id": "narrow-shared", "max.poll.records": 5})
            ) as consumer:
                consumer.subscribe([case.name])
                while not stopping.is_set():
                    stopping.wait(0.05 * len(consumer.poll(0.1)))

        before = case.until(lambda group: group["lag"], "the share group has the backlog", "narrow-shared")["lag"]
        for _ in range(6):
            case.background(consume)
        case.falls_to(before // 2, "narrow-shared")


@side_by_side
def test_too_slow_on_a_single_partition_the_command_moves_the_backlog_to_another_topic(broker):
    with Case(broker, "overtaken") as case:
        _, report = slow_on_a_partition(case)
        report = case.until(lambda group: group["cause"] == "too slow" and group["lag"] > 100, "a backlog")
        # The lag grows again at once, so the backlog must be much larger than the records that arrive during the skip.
        case.write(3000)
        case.follow(report, "--to-latest")
        case.falls_to(1000)


def ordered(case, members, seconds):
    """Starts a share group with key order, whose members need this time for each record."""
    case.yeoul(
        "configs", f"--alter --group {case.name} --add-config yeoul.share.order=key,share.auto.offset.reset=earliest"
    )

    def consume(stopping):
        with closing(ShareConsumer({**case.servers, "group.id": case.name, "max.poll.records": 5})) as consumer:
            consumer.subscribe([case.name])
            while not stopping.is_set():
                stopping.wait(seconds * len(consumer.poll(0.1)))

    for _ in range(members):
        case.background(consume)


@side_by_side
def test_hot_key_more_members_would_not_help_an_ordered_share_group(broker):
    with Case(broker, "serial") as case:
        case.create(1)
        ordered(case, 3, 0.2)
        case.keep_writing(10, lambda number: {"key": "big-customer" if number % 10 else str(number)})

        assert "have the key big-customer" in "".join(case.diagnosed("hot key")["evidence"]), case.found


@side_by_side
def test_withheld_partition_an_ordered_share_group_waits_for_the_delay_of_the_growth_too(broker):
    with Case(broker, "waiting") as case:
        case.create(1)
        case.write(1)
        ordered(case, 1, 0)
        case.falls_to(0)
        case.yeoul("topics", "--alter --topic waiting --partitions 2 --keep-key-order --key-order-delay 15s")
        case.producer = Producer(case.servers)
        case.write(5, partition=1)
        case.diagnosed("withheld partition")
        case.falls_to(0)


@side_by_side
def test_a_commit_beyond_the_end_the_command_resets_it(broker):
    with Case(broker, "ahead") as case:
        case.create(1)
        case.write(10)
        commit(case, 99)
        case.follow(case.diagnosed("offset beyond the end"), "reset-offsets")

        assert case.diagnosed("no members")["lag"] == 10


@side_by_side
def test_a_commit_with_metadata_the_previews_of_a_skip_and_of_a_reset_warn_of_its_loss(broker):
    with Case(broker, "parallel") as case:
        case.create(1)
        case.write(10)

        for metadata in ("done: 4-9", ""):
            commit(case, 3, metadata=metadata)
            for action in ("--skip --save-to parallel.skipped", "--reset-offsets --dry-run"):
                done = shell(
                    f"yeoul consumer-groups --bootstrap-server {case.bootstrap} {action} --group parallel --topic parallel:0 --to-offset 4"
                )
                assert done.returncode == 0
                assert ("has metadata" in done.stderr) == bool(metadata)


@pytest.mark.nightly
def test_slow_disk_pause_the_other_reader():
    """The disk reads 4 MB/s."""
    settings = {"yeoul.tail.bytes.max": 1 << 20, "yeoul.journal.bytes.max": 64 << 20}
    with slow_disk("reads") as home, Broker(home, properties=settings) as broker, Case(broker, "cold") as case:
        case.create(1)
        # Readers of the same topic would share one disk read.
        archives = [f"archive-{number}" for number in range(3)]

        for archive in archives:
            case.create(1, archive)
            case.write(1000, archive, bytes(100_000))

        case.write(800, value=bytes(100_000))
        evict_segments(broker.data)
        others = [
            case.member(topic=archive, settings={"group.id": f"export-{archive}", "client.id": "export"})
            for archive in archives
        ]
        case.keep_writing(15, lambda _: {"value": bytes(100_000)})
        case.member()
        report = case.diagnosed("slow disk")
        assert "export" in case.follow(report, "cache"), "the command does not show the other reader"

        for other in others:
            other.close()
        case.falls_to(report["lag"] // 2)
