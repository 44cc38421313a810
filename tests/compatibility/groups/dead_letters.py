"""Dead letters (KIP-1191) and the pruning of share state, with raw requests. Apache Kafka writes the same letters."""

import gzip
import tempfile
import uuid

from kafka.record import MemoryRecords

from tests.harness.batch import batch, record
from tests.harness.broker import default_kind
from tests.harness.checks import check, wait_until
from tests.harness.clusters import COMBINED, Cluster, error_of
from tests.operations.console.outages import status

ACCEPT, RELEASE, REJECT = 1, 2, 3
GROUP_RESOURCE = 32
SECONDS = 60
REJECTED, EXCEEDED = "Offset rejected by client.", "Offset delivery count exceeded the threshold."
ENABLED = {"errors.deadletterqueue.group.enable": "true"}
PROPERTIES = {
    "errors.deadletterqueue.auto.create.topics.enable": "true",
    "log.retention.ms": "-1",
    "group.share.assignment.interval.ms": "0",
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.prune.interval.ms": "200",
    "share.coordinator.cold.partition.snapshot.interval.ms": "200",
}


def configure_group(node, group, settings):
    resource = {"resource_type": GROUP_RESOURCE, "resource_name": group}
    configs = [{"name": name, "value": str(value)} for name, value in settings.items()]
    (result,) = node.ask("IncrementalAlterConfigs", 1, {"resources": [{**resource, "configs": configs}]})["responses"]
    check(result["error_code"] == 0, f"the settings of {group} were rejected: {result}")


def letters_in(cluster, topic, index=0):
    """(key, value, headers) of each record in a partition."""
    leader, letters = cluster[cluster.partition(topic, index).leader], []
    while True:
        wanted = {
            "topic": topic,
            "partitions": [{"partition": index, "fetch_offset": len(letters), "partition_max_bytes": 2**20}],
        }
        (row,) = leader.ask("Fetch", 12, {"topics": [wanted]})["responses"][0]["partitions"]
        check(row["error_code"] == 0, f"the fetch of {topic} failed with {error_of(row)}")
        letters += [
            (letter.key, letter.value, [(name, value.decode()) for name, value in letter.headers])
            for found in MemoryRecords(row["records"] or b"")
            for letter in found
        ]
        if len(letters) == row["high_watermark"]:
            return letters


class Source:
    """A topic and a share group with the same name. The group's only member reads the last partition."""

    def __init__(self, cluster, name, letters, assignment=([1],), **settings):
        self.cluster, self.name, self.letters, self.index = cluster, name, letters, len(assignment) - 1
        self.member = {"group_id": name, "member_id": uuid.uuid4().hex[:21] + "A"}
        self.session_epochs = {}
        configure_group(
            cluster[1],
            name,
            {
                "share.auto.offset.reset": "earliest",
                "share.delivery.count.limit": 2,
                "errors.deadletterqueue.topic.name": letters,
                **{f"errors.deadletterqueue.{key.replace('_', '.')}": value for key, value in settings.items()},
            },
        )
        cluster.create_topic(name, assignment)
        self.topic_id = cluster[1].ask("Metadata", 12, {"topics": [{"name": name}]})["topics"][0]["topic_id"]
        self.member_epoch = 0
        cluster.until(self.is_assigned, f"{name} has an assignment")

    def leader(self):
        return self.cluster[self.cluster.partition(self.name, self.index).leader]

    def coordinator(self):
        found = self.cluster[1].ask("FindCoordinator", 6, {"coordinator_keys": [self.name]})["coordinators"][0]
        return self.cluster[max(1, found["node_id"])]

    def is_assigned(self):
        response = self.coordinator().ask(
            "ShareGroupHeartbeat",
            1,
            {**self.member, "member_epoch": self.member_epoch, "subscribed_topic_names": [self.name]},
        )
        self.member_epoch = max(self.member_epoch, response["member_epoch"])
        return any(
            self.index in topic["partitions"] for topic in (response["assignment"] or {}).get("topic_partitions", [])
        )

    def produce(self, values, is_compressed=False):
        records = b"".join(
            record(value, at, key=b"k%d" % at, headers=[(b"own", b"x")]) for at, value in enumerate(values)
        )
        data = batch(gzip.compress(records) if is_compressed else records, len(values), attributes=int(is_compressed))
        topic = {"name": self.name, "partition_data": [{"index": self.index, "records": data}]}
        response = self.leader().ask("Produce", 9, {"acks": -1, "timeout_ms": 30_000, "topic_data": [topic]})
        check(response["responses"][0]["partition_responses"][0]["error_code"] == 0, f"Produce failed: {response}")

    def exchange(self, api, fields, **partition):
        """Sends a request in the session with the leader. A session ends with its connection."""
        leader = self.leader()
        connection, epoch = self.session_epochs.get(leader.id) or (leader.connect(), 0)
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition_index": self.index, **partition}]}]
        response = connection.ask(api, 2, {**self.member, "share_session_epoch": epoch, "topics": topics, **fields})
        check(response["error_code"] == 0, f"{api} failed with {error_of(response)}")
        self.session_epochs[leader.id] = connection, epoch + 1
        return [row for topic in response["responses"] for row in topic["partitions"]]

    def fetch(self):
        rows = self.exchange("ShareFetch", {"max_wait_ms": 100, "min_bytes": 1, "max_records": 500, "batch_size": 500})
        return [
            offset
            for row in rows
            for found in row["acquired_records"]
            for offset in range(found["first_offset"], found["last_offset"] + 1)
        ]

    def settle(self, outcomes):
        """Acquires the offsets of {offset: type of acknowledgement}, and acknowledges them."""
        acquired = set()
        wait_until(
            lambda: acquired.update(self.fetch()) or acquired >= set(outcomes),
            SECONDS,
            f"the member acquires {list(outcomes)}",
        )
        batches = [
            {"first_offset": offset, "last_offset": offset, "acknowledge_types": [kind]}
            for offset, kind in outcomes.items()
        ]
        (row,) = self.exchange("ShareAcknowledge", {}, acknowledgement_batches=batches)
        check(row["error_code"] == 0, f"the acknowledgement failed with {error_of(row)}")

    def ask_state(self, api, **fields):
        topics = [{"topic_id": self.topic_id, "partitions": [{"partition": self.index, **fields}]}]
        coordinator = self.cluster[self.cluster.partition("__share_group_state").leader]
        return coordinator.ask(api, 1, {"group_id": self.name, "topics": topics})["results"][0]["partitions"][0]

    def finished_count(self):
        """Apache Kafka stores a new start offset only with the next write."""
        summary = self.ask_state("ReadShareGroupStateSummary")
        return summary["start_offset"] + summary["delivery_complete_count"]

    def await_finished(self, count):
        def is_reached():
            check(not self.fetch(), "a finished record was delivered again")
            return self.finished_count() == count

        wait_until(is_reached, SECONDS, f"the stored state of {self.name} has {count} finished records")

    def letter(self, offset, count=1, message=REJECTED, key=None, value=None):
        headers = {
            "topic": self.name,
            "partition": self.index,
            "offset": offset,
            "group": self.name,
            "delivery.count": count,
            "message": message,
        }
        return key, value, [(f"__dlq.errors.{name}", str(text)) for name, text in headers.items()]

    def expect(self, letters, finished_count):
        """A record is finished only after its letter is written."""
        self.await_finished(finished_count)
        found = letters_in(self.cluster, self.letters)
        check(
            sorted(found, key=lambda letter: int(letter[2][2][1])) == letters,
            f"{self.letters} contains {found}, expected {letters}",
        )


def describes_both_causes(cluster):
    source = Source(cluster, "causes", "dlq.created")
    source.produce([b"a", b"b", b"c", b"d"])
    source.settle({0: ACCEPT, 1: REJECT, 2: RELEASE, 3: REJECT})
    source.settle({2: RELEASE})
    source.expect([source.letter(1), source.letter(2, 2, EXCEEDED), source.letter(3)], 4)


def copies_records(cluster):
    """The letters need several batches, and partition 2 of the source maps to partition 0 on another broker."""
    cluster.create_topic("dlq.copies", [[2, 3], [1, 2]], {**ENABLED, "max.message.bytes": 2_000})
    source = Source(cluster, "copies", "dlq.copies", [[1]] * 3, copy_record_enable="true")
    values = [b"1" * 900, b"2" * 900, None, b"4" * 3_000, b"5" * 900]
    source.produce(values)
    source.produce([b"zipped"], is_compressed=True)
    source.settle(dict.fromkeys(range(6), REJECT))
    letters = [source.letter(offset, key=b"k%d" % offset, value=value) for offset, value in enumerate(values)]
    letters[3] = source.letter(3)
    source.expect([*letters, source.letter(5, key=b"k0", value=b"zipped")], 6)


def give_up_letters(source):
    """Unlike Apache Kafka, Yeoul keeps the record and reports that, until the group has no dead letter topic."""
    node = source.leader()
    source.cluster.until(
        lambda: f"partition 0 of {source.name}" in status(node).stdout, "yeoul status reports the failing letters"
    )
    check(source.finished_count() == 0, "the group has finished a record without its letter")
    configure_group(node, source.name, {"errors.deadletterqueue.topic.name": ""})


def needs_consent(cluster):
    for name, letters, configs in (("disabled", "dlq.disabled", {}), ("prefix", "letters", ENABLED)):
        cluster.create_topic(letters, [[1]], configs)
        source = Source(cluster, name, letters)
        source.produce([b"a"])
        source.settle({0: REJECT})
        if default_kind() == "yeoul":
            give_up_letters(source)
        source.expect([], 1)


def obeys_validation(cluster):
    """One broker leads both partitions. A null value needs no schema."""
    cluster.create_topic("dlq.validated", [[1]], {**ENABLED, "yeoul.value.schema.validation": "true"})
    source = Source(cluster, "validated", "dlq.validated", copy_record_enable="true")
    source.produce([b"no schema"])
    source.settle({0: REJECT})
    give_up_letters(source)
    source.expect([], 1)
    source = Source(cluster, "valid", "dlq.validated")
    source.produce([b"not copied"])
    source.settle({0: REJECT})
    source.expect([source.letter(0)], 1)


def survives_a_new_leader(cluster):
    """KAFKA-20672. The dead letter topic is offline until the source has another leader."""
    cluster.create_topic("dlq.moved", [[3]], ENABLED)
    source = Source(cluster, "moved", "dlq.moved", [[1, 2]])
    source.produce([b"a", b"b"])
    cluster[3].stop()
    source.settle({0: REJECT, 1: ACCEPT})
    cluster.reassign("moved", {0: [2]})
    cluster.partition("moved", leader=2)
    cluster.start(3)
    cluster.partition("dlq.moved", leader=3)
    source.expect([source.letter(0)], 2)


def prunes_the_state(cluster):
    """A restart of all brokers must find each state in the rest of the log."""

    def offset(timestamp):
        wanted = {"name": "__share_group_state", "partitions": [{"timestamp": timestamp}]}
        leader = cluster[cluster.partition("__share_group_state").leader]
        return leader.ask("ListOffsets", 7, {"replica_id": -1, "topics": [wanted]})["topics"][0]["partitions"][0][
            "offset"
        ]

    end_offset = offset(-1)
    source = Source(cluster, "pruned", "")
    source.produce([b"a", b"b", b"c"])
    source.settle({0: ACCEPT, 1: RELEASE, 2: ACCEPT})
    cluster.until(lambda: offset(-2) > end_offset, "the log starts behind the new group's first record")
    cluster.kill()
    cluster.start()
    source.session_epochs.clear()
    source.settle({1: ACCEPT})
    source.await_finished(3)


def run(suite):
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-dead-letters-") as home,
        Cluster(home, (COMBINED,) * 3, properties=PROPERTIES) as cluster,
    ):
        steps = [
            suite.step(
                "letters name their record and its cause, in a topic that the broker creates",
                describes_both_causes,
                cluster,
            ),
            suite.step("letters contain the records that fit", copies_records, cluster),
            suite.step("a topic without the setting or the prefix receives no letters", needs_consent, cluster),
            default_kind() != "yeoul"
            or suite.step("a topic that validates schemas also validates letters", obeys_validation, cluster),
            # Apache Kafka gives up at once if the dead letter topic has no leader.
            default_kind() != "yeoul"
            or suite.step("the next leader writes the outstanding letters", survives_a_new_leader, cluster),
            suite.step("the pruned share state survives kill -9", prunes_the_state, cluster),
        ]
        if not all(steps):
            cluster.report_failure()
