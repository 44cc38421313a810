"""Share groups with `yeoul.share.order=key`, and `--from-group`."""

import json
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.harness.broker import Broker, java
from tests.harness.checks import wait_until
from tests.harness.clients.go_client import go_program
from tests.harness.keyed_jobs import Job, KeyedJobs, yeoul
from tests.harness.share_sessions import ACCEPT, PROPERTIES, RELEASE, Member, Queue


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("broker"), properties=PROPERTIES) as broker:
        yield broker


def test_librdkafkas_members_share_a_backlog_and_keep_the_order_of_each_key_through_releases(broker):
    with KeyedJobs(broker.bootstrap, "backlog") as jobs:
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            jobs.produce(200, 50, {"compression.type": codec})
        jobs.start_members(
            4, 0.002, releases=lambda message: message.offset() % 10 == 3 and message.delivery_count() == 1
        )
        jobs.await_numbers(range(1_000))

    jobs.check_order()
    assert {count for number, count in Counter(job.number for job in jobs.done).items() if number % 10 != 3} == {1}
    assert len(jobs.done) > 1_050, f"deliveries: {Counter(job.member for job in jobs.done)}"
    assert len({job.member for job in jobs.done}) > 1, f"deliveries: {Counter(job.member for job in jobs.done)}"


def ordered_queue(broker, name):
    queue = Queue(broker, name).initialize().retry_like_kafka()
    queue.configure("yeoul.share.order", "key")
    return queue


def offsets(acquired):
    return [offset for first, last, _ in acquired for offset in range(first, last + 1)]


def test_aborted_records_and_markers_block_no_key(broker):
    queue = ordered_queue(broker, "transactions")
    queue.configure("share.isolation.level", "read_committed")
    producer = Producer(queue.settings | {"transactional.id": queue.name})
    producer.init_transactions(20)

    for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(queue.name, b"x", "a")
        assert producer.flush(20) == 0
        end(20)

    member = Member(queue, "member")
    assert offsets(member.fetch()) == [0]
    assert offsets(member.fetch((0, 0, ACCEPT))) == [4]


def test_from_group_continues_at_the_commits_and_at_the_start_of_a_partition_without_one(broker):
    def reset(tool, flags):
        done = yeoul(broker.bootstrap, f"{tool} --reset-offsets --from-group slow --output json {flags}")
        return [
            row["newOffset"] for row in sorted(json.loads(done.stdout), key=lambda row: row["partition"])
        ], done.stderr

    with KeyedJobs(broker.bootstrap, "continued", group_settings=(), partitions=2) as jobs:
        producer = Producer(jobs.settings)
        for number in range(20):
            producer.produce(jobs.name, str(number), str(number // 10), partition=number // 10)
        assert producer.flush(20) == 0

        consumer = Consumer(jobs.settings | {"group.id": "slow", "enable.auto.commit": False})
        consumer.commit(offsets=[TopicPartition(jobs.name, 0, 6)], asynchronous=False)
        consumer.subscribe([jobs.name])
        wait_until(lambda: (consumer.poll(0.05), consumer.assignment())[1], 20, "the consumer joins")
        previewed, warning = reset("share-groups", "--group continued")
        assert previewed == [6, 0], f"{previewed} {warning}"
        assert "still has members" in warning
        assert "continued" not in yeoul(broker.bootstrap, "share-groups --list").stdout, (
            "the preview has created the group"
        )

        consumer.close()
        assert reset("consumer-groups", "--group copy --all-topics --execute")[0] == [6, 0]

        executed, warning = reset("share-groups", "--group continued --execute")
        assert executed == [6, 0], f"{executed} {warning}"
        assert "members" not in warning

        jobs.start_members(1, 0)
        jobs.await_numbers(range(6, 20))

    assert sorted(job.number for job in jobs.done) == list(range(6, 20))


def test_a_partition_that_keep_key_order_has_added_waits_for_the_old_partition(broker):
    with KeyedJobs(broker.bootstrap, "grown") as jobs:
        jobs.produce(200, 10)
        yeoul(broker.bootstrap, "topics --alter --topic grown --partitions 2 --keep-key-order --key-order-delay 1s")
        jobs.produce(100, 10)
        jobs.start_members(4, 0.002)
        jobs.await_numbers(range(300))

    jobs.check_order()


def java_members():
    return java([str(Path(__file__).with_name("KeyMembers.java"))], log_level="ERROR")


def franz_members():
    return [go_program("keymembers")]


@pytest.mark.nightly
@pytest.mark.parametrize(
    ("name", "command"), [("java", java_members), ("franz", franz_members)], ids=["java", "franz-go"]
)
def test_members_of_another_client_keep_the_order_of_each_key(broker, name, command):
    """Few keys follow the many keys. A client that fetches ahead must not wait for its fetch before it can free a key."""
    with KeyedJobs(broker.bootstrap, name) as jobs:
        jobs.produce(2_000, 1_000)
        jobs.produce(2_000, 1_000, {"compression.type": "lz4"})
        jobs.produce(200, 2)
        with subprocess.Popen([*command(), broker.bootstrap, name, "16"], stdout=subprocess.PIPE, text=True) as program:
            try:
                jobs.start(
                    lambda: [
                        jobs.done.append(Job(key, *map(int, rest))) for key, *rest in map(str.split, program.stdout)
                    ]
                )
                jobs.await_numbers(range(4_200), seconds=60)
            finally:
                program.kill()
                jobs.threads[0].join()

    jobs.check_order()
    assert len(jobs.done) == 4_200
    assert len({job.member for job in jobs.done}) == 16

    seconds = (max(job.end for job in jobs.done) - min(job.begin for job in jobs.done)) / 1e9
    assert seconds < 21, f"16 members took {seconds:.1f} s, and a single consumer takes 42 s"
    print(f"{seconds:.1f} s for 42 s of work")


def test_a_free_key_wakes_a_fetch_and_the_other_keys_stay_blocked_through_a_crash(broker):
    queue = ordered_queue(broker, "crash")
    producer = Producer(queue.settings)
    for key in ("a", "b", "a", None, "b", None, "a"):
        producer.produce(queue.name, b"x", key)
    assert producer.flush(20) == 0

    first, second = Member(queue, "first"), Member(queue, "second")
    assert offsets(first.fetch()) == [0, 1, 3, 5]

    second.send(wait_ms=60_000)
    first.fetch((1, 1, ACCEPT), (3, 3, ACCEPT), (5, 5, ACCEPT), records=0)
    assert [one["first_offset"] for one in second.receive()[0]["acquired_records"]] == [4]

    broker.kill()
    broker.start()
    third = Member(queue, "third")
    assert offsets(third.fetch()) == [0, 4]
    assert offsets(third.fetch((0, 0, RELEASE), (4, 4, ACCEPT))) == [0]
    assert offsets(third.fetch((0, 0, ACCEPT))) == [2]
