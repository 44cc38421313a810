"""Checks that MirrorMaker 2 has copied all committed records and the positions of all consumer groups. It changes nothing.

It exits with 0 if the applications can continue on the target. See docs/how-to/operate/migration.md.
"""

import argparse
import json
import re
import shlex
import sys
from contextlib import closing
from pathlib import Path

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    IsolationLevel,
    KafkaError,
    KafkaException,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec

SECONDS = 60
# MirrorMaker stores here the offset of the last record that the target has acknowledged, for each partition of the source.
POSITIONS = "mm2-offsets.source.internal"
INTERNAL_TOPIC = re.compile(r"__.*|mm2-.*\.internal|.*\.checkpoints\.internal")
# With another value, the target can delete records that the source keeps.
RETENTION_SETTINGS = ["cleanup.policy", "retention.ms", "retention.bytes"]
OTHER_SETTINGS = [
    "compression.type",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    "unclean.leader.election.enable",
]


class Cluster:
    """The source or the target. A partition is a pair of a topic and a number."""

    def __init__(self, address, config):
        lines = [line.strip() for line in config.read_text().splitlines()] if config else []
        self.address = address
        self.client = dict(line.split("=", 1) for line in lines if line and not line.startswith("#"))
        self.client["bootstrap.servers"] = address
        self.admin = AdminClient(self.client)

        topics = self.admin.list_topics(timeout=SECONDS).topics
        for topic in topics.values():
            if topic.error:
                raise KafkaException(topic.error)
        self.partition_counts = {name: len(topic.partitions) for name, topic in topics.items()}

    def partitions(self, topics):
        return [(topic, number) for topic in topics for number in range(self.partition_counts[topic])]

    def end_offsets(self, partitions, isolation):
        wanted = {TopicPartition(*partition): OffsetSpec.latest() for partition in partitions}
        found = self.admin.list_offsets(wanted, isolation_level=isolation, request_timeout=SECONDS)
        return {(place.topic, place.partition): end.result().offset for place, end in found.items()}

    def settings(self, topics):
        found = self.admin.describe_configs([ConfigResource("topic", topic) for topic in topics])
        return {topic.name: {row.name: row.value for row in rows.result().values()} for topic, rows in found.items()}

    def groups(self):
        listed = self.admin.list_consumer_groups(request_timeout=SECONDS).result()
        if listed.errors:
            raise KafkaException(listed.errors[0])
        return sorted(group.group_id for group in listed.valid)

    def has_members(self, group):
        return bool(self.admin.describe_consumer_groups([group])[group].result().members)

    def committed_offsets(self, group):
        request = [ConsumerGroupTopicPartitions(group)]
        places = self.admin.list_consumer_group_offsets(request, require_stable=True)[group].result().topic_partitions
        for place in places:
            if place.error:
                raise KafkaException(place.error)
        return {(place.topic, place.partition): place.offset for place in places if place.offset >= 0}

    def records(self, offsets, only_first=False):
        """Yields the committed records from these offsets to the ends of their partitions, or the first of each partition."""
        reading = {
            "group.id": "mirrored",
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "isolation.level": "read_committed",
        }
        with closing(Consumer(self.client | reading)) as consumer:
            unfinished = set(offsets)
            consumer.assign([TopicPartition(*partition, offset) for partition, offset in offsets.items()])
            while unfinished:
                record = consumer.poll(SECONDS)
                if record is None:
                    sys.exit(f"{self.address} has not sent {names(unfinished)} within {SECONDS} s.")
                if record.error() and record.error().code() != KafkaError._PARTITION_EOF:
                    raise KafkaException(record.error())

                partition = (record.topic(), record.partition())
                if not record.error():
                    yield record
                if record.error() or only_first:
                    unfinished.discard(partition)
                    consumer.pause([TopicPartition(*partition)])

    def unread(self, offsets):
        """The partitions with a committed record at their offset, or after it. Markers and aborted records do not count."""
        return {(record.topic(), record.partition()) for record in self.records(offsets, only_first=True)}


def names(partitions):
    return ", ".join(f"{topic}-{number}" for topic, number in sorted(partitions))


def next_offsets_to_copy(target):
    offsets = {}
    for record in target.records(dict.fromkeys(target.partitions([POSITIONS]), OFFSET_BEGINNING)):
        connector, place = json.loads(record.key())
        if connector == "MirrorSourceConnector":
            offset = json.loads(record.value())["offset"] + 1 if record.value() else OFFSET_BEGINNING
            offsets[place["topic"], place["partition"]] = offset
    return offsets


def topic_problems(source, target, topics):
    for topic in topics:
        expected, found = source.partition_counts[topic], target.partition_counts.get(topic, 0)
        if topic.endswith("heartbeats"):
            yield f"MirrorMaker renames the topic {topic} to source.{topic}."
        elif found != expected:
            yield f"The topic {topic} has {expected} partitions on the source, and {found} on the target."
    if POSITIONS not in target.partition_counts:
        yield f"The target has no topic {POSITIONS}. Start MirrorMaker."


def setting_problems(source, target, topics):
    expected, found = source.settings(topics), target.settings(topics)
    for topic in topics:
        for name in RETENTION_SETTINGS + OTHER_SETTINGS:
            here, there = expected[topic].get(name), found[topic].get(name)
            difference = f"{topic} has {name}={here} on the source, and {there} on the target."
            if here != there and name in RETENTION_SETTINGS:
                yield f"{difference} The copy can lack old records."
            elif here != there:
                print(f"Note: {difference}")


def record_problems(source, target, ends):
    stable_ends = source.end_offsets(ends, IsolationLevel.READ_COMMITTED)
    if undecided := [partition for partition in ends if stable_ends[partition] < ends[partition]]:
        yield f"A transaction is open in {names(undecided)}."

    offsets = next_offsets_to_copy(target)
    if behind := source.unread({partition: offsets.get(partition, OFFSET_BEGINNING) for partition in ends}):
        yield f"MirrorMaker has not copied all records of {names(behind)}."


def group_problems(source, target, group, topics):
    offsets = {place: offset for place, offset in source.committed_offsets(group).items() if place[0] in topics}
    if not offsets:
        return
    if source.has_members(group) or (group in target.groups() and target.has_members(group)):
        yield f"The group {group} has members. Stop its consumers."
        return

    translated = target.committed_offsets(group)
    for topic, number in sorted(offsets.keys() - translated.keys()):
        reset = f"yeoul groups reset-offsets {shlex.quote(group)} --topic {topic}:{number} --to-earliest --execute"
        yield (
            f"The group {group} has no offset for {topic}-{number} on the target. If that remains, run:\n"
            f"  {reset} --bootstrap-server {target.address}"
        )

    behind = source.unread(offsets)
    finished = {place: translated[place] for place in offsets if place in translated and place not in behind}
    if outdated := target.unread(finished):
        yield f"MirrorMaker has not translated the last offsets of the group {group} for {names(outdated)}."
    if behind:
        print(f"Note: the group {group} is behind in {names(behind)}. It can repeat records there.")


def problems(source, target, topics, groups):
    if missing := list(topic_problems(source, target, topics)):
        yield from missing
        return

    ends = source.end_offsets(source.partitions(topics), IsolationLevel.READ_UNCOMMITTED)
    yield from setting_problems(source, target, topics)
    yield from record_problems(source, target, ends)
    for group in groups:
        yield from group_problems(source, target, group, topics)

    later_ends = source.end_offsets(ends, IsolationLevel.READ_UNCOMMITTED)
    if written := [partition for partition in ends if later_ends[partition] != ends[partition]]:
        yield f"A producer still writes to {names(written)}."


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for side in ("source", "target"):
        parser.add_argument(side, help="HOST:PORT of a broker")
        parser.add_argument(f"--{side}-config", type=Path, metavar="FILE", help="librdkafka's settings for a login")
    parser.add_argument("--topics", default=".*", metavar="REGEX", help="the topics that move")
    parser.add_argument("--groups", default="(?!console-consumer-).*", metavar="REGEX", help="the groups that move")
    args = parser.parse_args()

    source = Cluster(args.source, args.source_config)
    target = Cluster(args.target, args.target_config)
    topics = [topic for topic in sorted(source.partition_counts) if re.fullmatch(args.topics, topic)]
    topics = [topic for topic in topics if not INTERNAL_TOPIC.fullmatch(topic)]
    # An earlier MirrorMaker has left this topic empty.
    if "heartbeats" in topics and not source.unread(dict.fromkeys(source.partitions(["heartbeats"]), OFFSET_BEGINNING)):
        topics.remove("heartbeats")
    groups = [group for group in source.groups() if re.fullmatch(args.groups, group)]
    if not topics:
        sys.exit("The source shows no topic to check. Check --topics, and the permissions of your user.")

    if found := list(problems(source, target, topics, groups)):
        sys.exit("\n".join([*found, "The mirror has not caught up."]))
    print(f"The mirror has caught up: {len(topics)} topics, {len(source.partitions(topics))} partitions.")


if __name__ == "__main__":
    main()
