"""Transactions, compaction, share groups and lookups continue after an erasure."""

from tests.harness.batch import TRANSACTIONAL, WRITTEN_MS
from tests.harness.layouts import on
from tests.harness.raw_groups import RawGroups
from tests.harness.replica_logs import records_in
from tests.harness.topics import EARLIEST, LATEST, expect
from tests.harness.transactions import RawProducer, check_committed
from tests.storage.erasure.command import check_refused, position
from tests.storage.erasure.layouts import SINGLE, Layout
from tests.storage.erasure.leaks import COMPACTED, SMALL_SEGMENTS, Leak

MAX_TIMESTAMP = -3
ACCEPT = 1
READERS = Layout("readers", SINGLE)


def restart(cluster):
    cluster.kill()
    cluster.start().wait_until_in_sync()


@on(READERS)
def test_without_their_first_records_an_aborted_transaction_stays_hidden_and_an_open_one_can_commit(cluster):
    topic = Leak(cluster, "atomic")
    producer, secret = RawProducer(topic), topic.secret.decode()
    aborted = expect(producer.produce(secret))["base_offset"]
    expect(producer.produce("aborted", 1))
    producer.end(committed=False)
    ongoing = expect(producer.produce(secret))["base_offset"]
    expect(producer.produce("committed", 1))

    topic.erase(offsets=[aborted, ongoing]).check_complete()
    assert topic.fetch(cluster[1], 0)["last_stable_offset"] == ongoing

    expect(producer.produce("later", 2))
    producer.end(committed=True)
    check_committed(topic, "committed", "later")

    restart(cluster)
    check_committed(topic, "committed", "later")
    assert [value for _, _, value, _ in topic.read().values()] == [b"aborted", b"committed", b"later"]


@on(READERS)
def test_older_values_of_a_compacted_key_vanish_too_a_newer_value_stays_and_the_cleaner_continues(cluster):
    topic = Leak(cluster, "compacted", configs=COMPACTED | SMALL_SEGMENTS).add("x", "x.", key=b"customer").add(".")

    topic.erase(offsets=[1]).check_erased()

    topic.add(".", key=b"customer").add(*"." * 8)
    del topic.expected[2]
    cluster.until(lambda: 2 not in topic.read(), "the cleaner removes the replaced value")
    topic.check_records()


class KeyedProducer(RawProducer):
    def produce_request(self, text, sequence=0, version=12):
        producer = self.identity["producer_id"], self.identity["producer_epoch"], sequence
        api, _, fields = self.topic.produce_request(text, key="customer", producer=producer, attributes=TRANSACTIONAL)
        return api, version, fields | {"transactional_id": self.topic.name}


@on(READERS)
def test_the_current_value_of_a_compacted_key_stays_when_its_aborted_value_is_erased(cluster):
    """The current value of a compacted key stays when its aborted value is erased, and an open transaction is
    refused.
    """
    topic = Leak(cluster, "current", configs=COMPACTED).add(".", key=b"customer")
    producer = KeyedProducer(topic)
    expect(producer.produce(topic.secret.decode()))

    check_refused(cluster, "transaction", *position(topic.name, 1))

    producer.end(committed=False)
    cluster.until(lambda: topic.fetch(cluster[1], 0)["last_stable_offset"] == 3, "the transaction is aborted")
    topic.erase(offsets=[1]).check_erased()


@on(READERS)
def test_list_offsets_finds_the_remaining_records_after_the_erasure_of_the_newest_ones(cluster):
    """ListOffsets finds the remaining records after the erasure of those with the largest timestamps."""
    topics = [
        Leak(cluster, f"times-{number}").add("x", ".x.", *last).erase()
        for number, last in enumerate([[".x"], [".", "x"]])
    ]
    expected = {EARLIEST: 0, LATEST: 6, MAX_TIMESTAMP: 4, WRITTEN_MS: 1, WRITTEN_MS + 2: 3, WRITTEN_MS + 5: -1}

    def check_lookups():
        for topic in topics:
            topic.check_erased()
            assert {timestamp: topic.offset(timestamp) for timestamp in expected} == expected, topic.name

    check_lookups()
    restart(cluster)
    check_lookups()


class ShareMember:
    """The only member of a share group that has the name of its topic."""

    def __init__(self, topic):
        self.groups, self.name, self.epoch = RawGroups(topic.leader()), topic.name, 0
        self.topic_id = topic.id()
        self.groups.start_offsets(topic.name, topic.name, [0])
        self.groups.share_member(topic.name, "member", [topic.name])

    def lag(self):
        (group,) = self.groups.connection.ask(
            "DescribeShareGroupOffsets", 1, {"groups": [{"group_id": self.name, "topics": None}]}
        )["groups"]
        return group["topics"][0]["partitions"][0]["lag"]

    def fetch(self, accepted=()):
        """Returns the acquired ranges and the received records."""
        batches = [
            {"first_offset": it["first_offset"], "last_offset": it["last_offset"], "acknowledge_types": [ACCEPT]}
            for it in accepted
        ]
        response = self.groups.ask(
            "ShareFetch",
            2,
            {
                "group_id": self.name,
                "member_id": "member",
                "share_session_epoch": self.epoch,
                "max_wait_ms": 100,
                "min_bytes": 1,
                "max_records": 100,
                "batch_size": 100,
                "topics": [{"topic_id": self.topic_id, "partitions": [{"acknowledgement_batches": batches}]}],
            },
        )
        self.epoch += 1
        rows = [row for topic in response["responses"] for row in topic["partitions"]]
        return [it for row in rows for it in row["acquired_records"]], [
            it for row in rows for it in records_in(row["records"] or b"")
        ]


@on(READERS)
def test_a_share_group_finishes_after_the_locks_of_erased_records_expire(cluster):
    """A share group finishes after the locks of erased records expire, and does not receive them again."""
    topic = Leak(cluster, "queue").add("x", ".x.", "x", "x", ".", "x")
    member, received, acquired = ShareMember(topic), set(), []
    cluster.until(lambda: any(it.value == topic.secret for it in member.fetch()[1]), "the member acquires the secret")
    topic.erase().check_erased()

    def is_finished():
        acquired[:], records = member.fetch(acquired)
        received.update(it.offset for it in records)
        assert received <= set(topic.expected), f"the member receives the offsets {received}"
        return member.lag() == 0

    cluster.until(is_finished, "the share group reaches the end")
    assert received == set(topic.expected)

    topic.add("x")
    cluster.until(is_finished, "the share group accepts a new record")
    assert topic.erase().receipt()["passedGroups"] == [topic.name]


@on(READERS)
def test_a_new_topic_with_the_same_name_offsets_and_timestamps_keeps_its_records(cluster):
    old = Leak(cluster, "recreated").add(".x.").erase()
    old.delete()
    new = Leak(cluster, old.name).add("...")

    old.check_complete()
    restart(cluster)
    new.check_records()
