"""Transactions, compaction, share groups and lookups continue after an erasure."""

from tests.harness.batch import TRANSACTIONAL, WRITTEN_MS
from tests.harness.checks import check, same
from tests.harness.raw_groups import RawGroups
from tests.harness.replica_logs import records_in
from tests.replication.cluster.topics import EARLIEST, LATEST, expect
from tests.replication.cluster.transactions import RawProducer, check_committed
from tests.storage.erasure.command import check_refused, position
from tests.storage.erasure.leaks import COMPACTED, SMALL_SEGMENTS, Leak

MAX_TIMESTAMP = -3
ACCEPT = 1


def restart(cluster):
    cluster.kill()
    cluster.start().wait_until_in_sync()


def transactions(cluster):
    """without their first records, an aborted transaction stays hidden and an open one can commit"""
    topic = Leak(cluster, "atomic")
    producer, secret = RawProducer(topic), topic.secret.decode()
    aborted = expect(producer.produce(secret))["base_offset"]
    expect(producer.produce("aborted", 1))
    producer.end(committed=False)
    ongoing = expect(producer.produce(secret))["base_offset"]
    expect(producer.produce("committed", 1))
    topic.erase(offsets=[aborted, ongoing]).check_complete()
    same(topic.fetch(cluster[1], 0)["last_stable_offset"], ongoing)
    expect(producer.produce("later", 2))
    producer.end(committed=True)
    check_committed(topic, "committed", "later")
    restart(cluster)
    check_committed(topic, "committed", "later")
    same([value for _, _, value, _ in topic.read().values()], [b"aborted", b"committed", b"later"])


def compaction(cluster):
    """older values of a compacted key vanish too, a newer value stays, and the cleaner continues"""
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


def aborted_value(cluster):
    """the current value of a compacted key stays when its aborted value is erased, and an open transaction is refused"""
    topic = Leak(cluster, "current", configs=COMPACTED).add(".", key=b"customer")
    producer = KeyedProducer(topic)
    expect(producer.produce(topic.secret.decode()))
    check_refused(cluster, "transaction", *position(topic.name, 1))
    producer.end(committed=False)
    cluster.until(lambda: topic.fetch(cluster[1], 0)["last_stable_offset"] == 3, "the transaction is aborted")
    topic.erase(offsets=[1]).check_erased()


def timestamps(cluster):
    """ListOffsets finds the remaining records after the erasure of those with the largest timestamps"""
    topics = [
        Leak(cluster, f"times-{number}").add("x", ".x.", *last).erase()
        for number, last in enumerate([[".x"], [".", "x"]])
    ]
    expected = {EARLIEST: 0, LATEST: 6, MAX_TIMESTAMP: 4, WRITTEN_MS: 1, WRITTEN_MS + 2: 3, WRITTEN_MS + 5: -1}

    def check_lookups():
        for topic in topics:
            topic.check_erased()
            same((topic.name, {timestamp: topic.offset(timestamp) for timestamp in expected}), (topic.name, expected))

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


def share_group(cluster):
    """a share group finishes after the locks of erased records expire, and does not receive them again"""
    topic = Leak(cluster, "queue").add("x", ".x.", "x", "x", ".", "x")
    member, received, acquired = ShareMember(topic), set(), []
    cluster.until(lambda: any(it.value == topic.secret for it in member.fetch()[1]), "the member acquires the secret")
    topic.erase().check_erased()

    def is_finished():
        acquired[:], records = member.fetch(acquired)
        received.update(it.offset for it in records)
        check(received <= set(topic.expected), f"the member receives the offsets {received}")
        return member.lag() == 0

    cluster.until(is_finished, "the share group reaches the end")
    same(received, set(topic.expected))
    topic.add("x")
    cluster.until(is_finished, "the share group accepts a new record")
    same(topic.erase().receipt()["passedGroups"], [topic.name])


def recreated_topic(cluster):
    """a new topic with the same name, offsets and timestamps keeps its records"""
    old = Leak(cluster, "recreated").add(".x.").erase()
    old.delete()
    new = Leak(cluster, old.name).add("...")
    old.check_complete()
    restart(cluster)
    new.check_records()


SCENARIOS = [transactions, compaction, aborted_value, timestamps, share_group, recreated_topic]
