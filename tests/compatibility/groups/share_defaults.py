"""A share group without a delivery limit loses no job, and a job that keeps failing stops no other."""

import json

import pytest
from confluent_kafka import Producer

from tests.harness.broker import Broker
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.share_sessions import ACCEPT, BACKOFF, PROPERTIES, RELEASE, Member, Queue
from tests.harness.status import status

pytestmark = pytest.mark.yeoul_only


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("defaults"), properties=PROPERTIES) as broker:
        yield broker


def fail(member, *expected):
    """Receives these (first offset, last offset, delivery count) one after the other, and releases them."""
    for first, last, count in expected:
        assert member.fetch() == [(first, last, count)]
        member.fetch((first, last, RELEASE), records=0)


def test_a_new_group_receives_the_waiting_jobs_and_no_aborted_one(broker):
    queue = Queue(broker, "new").initialize(-1)
    queue.produce([b"early"])
    producer = Producer(queue.settings | {"transactional.id": queue.name})
    producer.init_transactions(60)
    for finish in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        producer.produce(queue.name, b"job")
        assert producer.flush(60) == 0
        finish(60)

    member, received = Member(queue, "member"), []
    wait_until(lambda: received.extend(member.fetch(wait_ms=100)) or len(received) > 1, 20, "two jobs arrive")

    assert received == [(0, 0, 1), (3, 3, 1)]


def test_the_status_names_a_failing_job_and_its_commands_move_the_job_to_a_dead_letter(broker):
    def problem():
        problems = json.loads(status(broker, "--output", "json").stdout)["problems"]
        return next((one for one in problems if one["facts"].get("group") == queue.name), None)

    queue = Queue(broker, "hopeless").subscribe()
    queue.configure(BACKOFF, "1")
    queue.produce([b"good", b"bad"])
    member = Member(queue, "member")
    assert member.fetch() == [(0, 1, 1)]
    member.fetch((0, 0, ACCEPT), (1, 1, RELEASE), records=0)
    fail(member, *((1, 1, count) for count in range(2, 13)))

    found = wait_until(
        lambda: (one := problem()) and one["facts"].get("deliveries") == 12 and one, 60, "the job is named"
    )
    assert [found["facts"][name] for name in ("topic", "partition", "offset")] == [queue.name, 0, 1]
    show, *keep = [step["command"].split()[1:] for step in found["steps"]]
    assert yeoul(*show).stdout == "bad\n"

    for command in keep:
        yeoul(*command)
    fail(member, (1, 1, 13))
    place = ["--bootstrap-server", broker.bootstrap, "--partition", "0", "--offset", "0"]
    assert yeoul("consume", "dlq.hopeless", *place, "--max-messages", "1").stdout == "bad\n"


@pytest.mark.parametrize(("limit", "shared_deliveries"), [(None, 2), ("2", 1)])
def test_a_job_that_must_come_alone_has_no_neighbor_of_another_partition(broker, limit, shared_deliveries):
    queue = Queue(broker, f"alone-{limit}", 2).initialize()
    queue.configure(BACKOFF, "")
    if limit:
        queue.configure("share.delivery.count.limit", limit)
    for number in queue.partitions:
        queue.produce([b"x"] * 2, number)

    for count in range(1, shared_deliveries + 1):
        dying, received = Member(queue, f"dying-{count}"), []
        while len(received) < 2:
            received += dying.fetch()
        assert received == [(0, 1, count)] * 2
        dying.connection.close()

    member = Member(queue, "member")
    assert [[last - first + 1 for first, last, _ in member.fetch()] for _ in range(4)] == [[1]] * 4


def test_new_jobs_do_not_wait_for_the_retries_of_each_other_partition(broker):
    queue = Queue(broker, "turns", 4).initialize()
    queue.configure(BACKOFF, "")
    for number in (1, 2, 3):
        queue.produce([b"bad"], number)
    for count in (1, 2):
        dying, received = Member(queue, f"dying-{count}"), []
        while len(received) < 3:
            received += dying.fetch()
        dying.connection.close()
    member = Member(queue, "member")
    assert member.fetch() == [(0, 0, 3)]

    for offset in (0, 1):
        queue.produce([b"good"], 0)
        assert member.fetch() == [(offset, offset, 1)]
        assert member.fetch() == [(0, 0, 3)]


def test_a_job_that_kills_each_member_lets_the_backlog_pass_and_is_named_without_members(broker):
    def failing_groups():
        problems = json.loads(status(broker, "--output", "json").stdout)["problems"]
        return [one["facts"]["group"] for one in problems if "deliveries" in one["facts"]]

    queue = Queue(broker, "killer").subscribe()
    queue.configure(BACKOFF, "")
    queue.produce([b"kill"])
    for count in (1, 2, 3):
        dying = Member(queue, f"dying-{count}")
        assert dying.fetch() == [(0, 0, count)]
        if count == 3:
            queue.produce([b"good"])
            queue.produce([b"good"])
        dying.connection.close()
    wait_until(lambda: queue.name in failing_groups(), 60, "the job is named")

    member = Member(queue, "member")
    assert [member.fetch(records=1) for _ in range(3)] == [[(1, 1, 1)], [(2, 2, 1)], [(0, 0, 4)]]


def test_an_erased_job_that_waits_for_its_retry_frees_its_key(broker):
    queue = Queue(broker, "erased").initialize()
    queue.configure("yeoul.share.order", "key")
    queue.configure(BACKOFF, "3600000")
    producer = Producer(queue.settings | {"linger.ms": 1_000})
    producer.list_topics(queue.name, 20)
    for job in (b"bad", b"next"):
        producer.produce(queue.name, job, key=b"lee")
    assert producer.flush(20) == 0
    member = Member(queue, "member")
    fail(member, (0, 0, 1))

    place = ["--bootstrap-server", broker.bootstrap, "--partition", "0", "--offset", "0"]
    yeoul("erase", queue.name, *place, "--execute", "--wait")
    queue.configure(BACKOFF, "1")

    assert member.fetch() == [(1, 1, 1)]


@pytest.mark.nightly
def test_the_brokers_retention_deletes_no_state_of_share_groups(tmp_path):
    def start_offset(topic):
        fields = {"replica_id": -1, "topics": [{"name": topic, "partitions": [{"timestamp": -2}]}]}
        return queue.ask("ListOffsets", 7, fields)["topics"][0]["partitions"][0]["offset"]

    retention = {"log.retention.bytes": 0, "log.retention.check.interval.ms": 50, "log.initial.task.delay.ms": 0}
    with Broker(tmp_path, properties=PROPERTIES | retention) as broker:
        queue = Queue(broker, "short").initialize()
        # A whole pass of the retention lies between the first and the third deletion.
        for end_offset in (1, 2, 3):
            queue.produce([b"job"])
            wait_until(lambda end=end_offset: start_offset(queue.name) == end, 30, "retention deletes the job")

        assert start_offset("__share_group_state") == 0
