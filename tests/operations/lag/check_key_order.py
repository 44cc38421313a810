"""Share groups with `yeoul.share.order=key`, and `--from-group`."""

import json
import subprocess
import tempfile
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.compatibility.clients.builds import built
from tests.compatibility.clients.go_client import FOLDER
from tests.compatibility.groups.share_delivery import ACCEPT, PROPERTIES, RELEASE, Member, Queue
from tests.harness.broker import Broker, java
from tests.harness.checks import check, same, wait_until
from tests.operations.lag.keyed_jobs import Job, KeyedJobs, yeoul


def members_share_a_backlog(broker):
    with KeyedJobs(broker.bootstrap, "backlog") as jobs:
        for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
            jobs.produce(200, 50, {"compression.type": codec})
        jobs.start_members(
            4, 0.002, releases=lambda message: message.offset() % 10 == 3 and message.delivery_count() == 1
        )
        jobs.await_numbers(range(1_000))
    jobs.check_order()
    same({count for number, count in Counter(job.number for job in jobs.done).items() if number % 10 != 3}, {1})
    check(
        len(jobs.done) > 1_050 and len({job.member for job in jobs.done}) > 1,
        f"deliveries: {Counter(job.member for job in jobs.done)}",
    )


def ordered_queue(broker, name):
    queue = Queue(broker, name).initialize()
    queue.configure("yeoul.share.order", "key")
    return queue


def offsets(acquired):
    return [offset for first, last, _ in acquired for offset in range(first, last + 1)]


def keys_stay_blocked_through_a_crash(broker):
    queue = ordered_queue(broker, "crash")
    producer = Producer(queue.settings)
    for key in ("a", "b", "a", None, "b", None, "a"):
        producer.produce(queue.name, b"x", key)
    same(producer.flush(20), 0)
    first, second = Member(queue, "first"), Member(queue, "second")
    same(offsets(first.fetch()), [0, 1, 3, 5])
    second.send(wait_ms=60_000)
    first.fetch((1, 1, ACCEPT), (3, 3, ACCEPT), (5, 5, ACCEPT), records=0)
    same([one["first_offset"] for one in second.receive()[0]["acquired_records"]], [4])
    broker.kill()
    broker.start()
    third = Member(queue, "third")
    same(offsets(third.fetch()), [0, 4])
    same(offsets(third.fetch((0, 0, RELEASE), (4, 4, ACCEPT))), [0])
    same(offsets(third.fetch((0, 0, ACCEPT))), [2])


def aborted_records_block_no_key(broker):
    queue = ordered_queue(broker, "transactions")
    queue.configure("share.isolation.level", "read_committed")
    producer = Producer(queue.settings | {"transactional.id": queue.name})
    producer.init_transactions(20)
    for end in (producer.commit_transaction, producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(queue.name, b"x", "a")
        same(producer.flush(20), 0)
        end(20)
    member = Member(queue, "member")
    same(offsets(member.fetch()), [0])
    same(offsets(member.fetch((0, 0, ACCEPT))), [4])


def continues_a_consumer_group(broker):
    def reset(tool, flags):
        done = yeoul(broker.bootstrap, f"{tool} --reset-offsets --from-group slow --output json {flags}")
        return [
            row["newOffset"] for row in sorted(json.loads(done.stdout), key=lambda row: row["partition"])
        ], done.stderr

    with KeyedJobs(broker.bootstrap, "continued", group_settings=(), partitions=2) as jobs:
        producer = Producer(jobs.settings)
        for number in range(20):
            producer.produce(jobs.name, str(number), str(number // 10), partition=number // 10)
        same(producer.flush(20), 0)
        consumer = Consumer(jobs.settings | {"group.id": "slow", "enable.auto.commit": False})
        consumer.commit(offsets=[TopicPartition(jobs.name, 0, 6)], asynchronous=False)
        consumer.subscribe([jobs.name])
        wait_until(lambda: (consumer.poll(0.05), consumer.assignment())[1], 20, "the consumer joins")
        previewed, warning = reset("share-groups", "--group continued")
        check(previewed == [6, 0] and "still has members" in warning, f"{previewed} {warning}")
        check(
            "continued" not in yeoul(broker.bootstrap, "share-groups --list").stdout,
            "the preview has created the group",
        )
        consumer.close()
        same(reset("consumer-groups", "--group copy --all-topics --execute")[0], [6, 0])
        executed, warning = reset("share-groups", "--group continued --execute")
        check(executed == [6, 0] and "members" not in warning, f"{executed} {warning}")
        jobs.start_members(1, 0)
        jobs.await_numbers(range(6, 20))
    same(sorted(job.number for job in jobs.done), list(range(6, 20)))


def new_partitions_wait_for_old_ones(broker):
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
    def build(path):
        subprocess.run(["go", "build", "-o", path, "./keymembers"], cwd=FOLDER, check=True, timeout=600)

    return [built("keymembers", [*FOLDER.glob("go.*"), FOLDER / "keymembers/main.go"], build)]


def program_keeps_the_order(broker, name, command):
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
    same((len(jobs.done), len({job.member for job in jobs.done})), (4_200, 16))
    seconds = (max(job.end for job in jobs.done) - min(job.begin for job in jobs.done)) / 1e9
    check(seconds < 21, f"16 members took {seconds:.1f} s, and a single consumer takes 42 s")
    return f"{seconds:.1f} s for 42 s of work"


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-key-order-") as home, Broker(home, properties=PROPERTIES) as broker:
        suite.step(
            "librdkafka's members share a backlog, and keep the order of each key through releases",
            members_share_a_backlog,
            broker,
        )
        suite.step("aborted records and markers block no key", aborted_records_block_no_key, broker)
        suite.step(
            "--from-group continues at the commits, and at the start of a partition without one",
            continues_a_consumer_group,
            broker,
        )
        suite.step(
            "a partition that --keep-key-order has added waits for the old partition",
            new_partitions_wait_for_old_ones,
            broker,
        )
        suite.nightly_step(
            "Java's members keep the order of each key", program_keeps_the_order, broker, "java", java_members
        )
        suite.nightly_step(
            "franz-go's members keep the order of each key", program_keeps_the_order, broker, "franz", franz_members
        )
        suite.step(
            "a free key wakes a fetch, and the other keys stay blocked through a crash",
            keys_stay_blocked_through_a_crash,
            broker,
        )
        suite.last_words_of(broker)
