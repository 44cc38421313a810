"""The broker rejects records without a registered schema id."""

import contextlib
import tempfile
import uuid

from confluent_kafka import Producer

from tests.data.schemas.registries import SECONDS_MAX, add_registry, framed, record
from tests.harness import batch
from tests.harness.checks import check, same
from tests.harness.clusters import BROKER, COMBINED, Cluster, error_of
from tests.replication.cluster.topics import Topic, expect

VALUES = {"yeoul.value.schema.validation": "true"}
INVALID, RETRY = "INVALID_RECORD", "NOT_ENOUGH_REPLICAS"


class Validated(Topic):
    """A topic on broker 1, which has no listener for the registry and no replica of `_schemas`."""

    def __init__(self, cluster, name, configs=VALUES):
        super().__init__(cluster, name, [1], configs)
        expect(self.at_leader(lambda _: self.send(None)))

    def register(self, subject):
        return self.cluster[2].registry.register(subject, record(subject.replace("-", "_"), n="int"))

    def request(self, *values, producer=(-1, -1, -1), **fields):
        records = b"".join(batch.record(value, delta, **fields) for delta, value in enumerate(values))
        partition = {"records": batch.batch(records, len(values), producer=producer)}
        return (
            "Produce",
            11,
            {"acks": -1, "timeout_ms": 60_000, "topic_data": [{"name": self.name, "partition_data": [partition]}]},
        )

    def pipeline(self, requests):
        with contextlib.closing(self.cluster[1].connect(BROKER, SECONDS_MAX)) as connection:
            for request in requests:
                connection.send(*request)
            return [connection.receive()["responses"][0]["partition_responses"][0] for _ in requests]

    def send(self, *values, **fields):
        return self.pipeline([self.request(*values, **fields)])[0]


def order(cluster):
    """a broker learns a new id at once, and later requests do not overtake that record"""
    topic = Validated(cluster, "order")
    values = [framed(topic.register("order-value"), b""), None, None]
    results = topic.pipeline([topic.request(value, producer=(7, 0, sequence)) for sequence, value in enumerate(values)])
    same([expect(it)["base_offset"] for it in results], [1, 2, 3])


def rejections(cluster):
    """a rejection names the records and the remedy, and stores nothing"""
    topic = Validated(cluster, "strict")
    own, foreign = (framed(topic.register(subject), b"") for subject in ("strict-value", "strict-key"))
    result = expect(topic.send(own, framed(999, b""), None, b"{}", foreign), INVALID)
    same([it["batch_index"] for it in result["record_errors"]], [1, 3, 4])
    for text in (
        "value of record 1",
        "id 999",
        "subject strict-value",
        "--topic strict --add-config yeoul.value.schema.validation=false",
    ):
        check(text in result["error_message"], result["error_message"])
    guid = uuid.UUID(cluster[2].registry.get("/subjects/strict-value/versions/1")["guid"])
    same(
        expect(topic.send(b"bare", key=b"any", headers=[(b"__value_schema_id", b"\1" + guid.bytes)]))["base_offset"], 1
    )
    same(
        [error_of(topic.send(value, producer=(7, 0, sequence))) for sequence, value in enumerate([b"{}", own])],
        [INVALID, "NONE"],
    )
    same({error_of(it) for it in topic.pipeline([topic.request(framed(1000 + n, b"")) for n in range(20)])}, {INVALID})
    for flag in ("", "?permanent=true"):
        expect(topic.send(own))
        cluster[2].registry.ok("DELETE", f"/subjects/strict-value{flag}")
    cluster.until(lambda: error_of(topic.send(own)) == INVALID, "a permanent deletion ends the id")
    change = {
        "resource_type": 2,
        "resource_name": "strict",
        "configs": [{"name": "yeoul.value.schema.validation", "value": "false"}],
    }
    cluster[1].ask("IncrementalAlterConfigs", 1, {"resources": [change]})
    cluster.until(lambda: error_of(topic.send(b"{}")) == "NONE", "the remedy works")


def strategies(cluster):
    """Confluent's settings select the keys and their subjects"""
    for name, accepted in [("Topic", 1), ("TopicRecord", 2), ("Record", 3)]:
        strategy = f"io.confluent.kafka.serializers.subject.{name}NameStrategy"
        topic = Validated(
            cluster, name, {"confluent.key.schema.validation": "true", "confluent.key.subject.name.strategy": strategy}
        )
        ids = [*map(topic.register, [f"{name}-key", f"{name}-shop.Order", "shop.Order"]), 999]
        same(
            [error_of(topic.send(b"any", key=framed(it, b""))) for it in ids],
            ["NONE"] * accepted + [INVALID] * (4 - accepted),
        )


def mirrored(cluster):
    """a mirrored topic accepts the subject of its source, until it has its own"""
    topic = Validated(cluster, "west.east.parcels")
    source, other = (framed(topic.register(subject), b"") for subject in ("parcels-value", "cels-value"))
    same([error_of(topic.send(value)) for value in (source, other)], ["NONE", INVALID])
    expect(topic.send(framed(topic.register("west.east.parcels-value"), b"")))
    expect(topic.send(source), INVALID)


def librdkafka(cluster):
    """an idempotent producer with compression continues after a rejection"""
    valid, errors = framed(Validated(cluster, "client").register("client-value"), bytes(50_000)), []
    producer = Producer(
        {"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "compression.type": "zstd", "log_level": 0}
    )
    for value in (valid, b"x" * 1000, valid):
        producer.produce("client", value, on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(SECONDS_MAX)
    same(errors, [None, INVALID, None])


def outage(cluster):
    """without the registry, known ids pass, an unknown id gets a retry, and the producer's next batch waits for it"""
    topic = Validated(cluster, "outage")
    known = topic.register("outage-value")
    expect(topic.send(framed(known, b"")))
    cluster[2].stop()
    same([error_of(topic.send(value)) for value in (framed(known, b""), b"{}")], ["NONE", INVALID])
    requests = [
        topic.request(framed(number, b""), producer=(8, 0, sequence))
        for sequence, number in enumerate([known + 1, known])
    ]
    same(list(map(error_of, topic.pipeline(requests))), [RETRY, "NOT_LEADER_OR_FOLLOWER"])
    cluster.start().wait_until_in_sync()
    same(cluster[2].registry.register("outage-value", record("outage_value", n="long")), known + 1)
    same([expect(it)["base_offset"] for it in topic.pipeline(requests)], [3, 4])


def run(suite):
    with tempfile.TemporaryDirectory(prefix="yeoul-schemas-") as home:
        cluster = Cluster(home, [COMBINED, BROKER], properties={"broker.heartbeat.interval.ms": 200})
        add_registry(cluster[2])
        with cluster:
            cluster.create_topic("_schemas", [[2]], {"cleanup.policy": "compact"})
            for scenario in (order, rejections, strategies, mirrored, librdkafka, outage):
                suite.step(scenario.__doc__, scenario, cluster)
