"""Plays transactional producers against Apache Kafka, and records its responses and log records for recordings.rs.

usage: python3 -m crates.rules.coordinator.tests.all.transactions.record FILE [RANDOM_STEPS [SEED]]

steps.rs explains the steps. After each step, FILE lists the new records of all logs, with keys and values in hexadecimal:

    LOG OFFSET PRODUCER_ID EPOCH ATTRIBUTES KEY VALUE
"""

import io
import itertools
import random
import sys
import tempfile
import time

from tests.compatibility.differential.records import described
from tests.harness.batch import batch, record
from tests.harness.broker import Broker
from tests.harness.checks import check, wait_until
from tests.harness.codec import encode
from tests.harness.schema import errors, messages
from tests.harness.wire import Connection

LOGS = [("t", 0), ("t", 1), ("t", 2), ("__consumer_offsets", 0), ("__transaction_state", 0)]
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "unstable.api.versions.enable": "true",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 200,
    "log.retention.ms": -1,
    "log.roll.ms": 2**60,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 200,
}
TRANSACTIONAL = 0x10
EMPTY, ONGOING, PREPARE_COMMIT = 0, 1, 2
LAST_EPOCH, TIMEOUT_MS, FUTURE_MS = 32766, 900000, 2**42


def error(fields, key="error_code"):
    return errors()[fields[key]]


def only_partition(response):
    return response["topics"][0]["partitions"][0]


def varint(stream):
    number = 0
    for shift in itertools.count(0, 7):
        (byte,) = stream.read(1)
        number |= (byte & 0x7F) << shift
        if byte < 0x80:
            return (number >> 1) ^ -(number & 1)


def record_lines(header):
    stream = io.BytesIO(bytes.fromhex(header["records"]))
    for _ in range(header["count"]):
        body = io.BytesIO(stream.read(varint(stream)))
        _attributes, _time, delta = (varint(body) for _ in range(3))
        key, value = (body.read(max(varint(body), 0)).hex() or "-" for _ in range(2))
        yield f"{header['base_offset'] + delta} {header['producer_id']} {header['producer_epoch']} {header['attributes']} {key} {value}"


def producer(name, producer_id, epoch):
    return {"transactional_id": name.strip("-"), "producer_id": producer_id, "producer_epoch": epoch}


class Recorder:
    """Has one method for each kind of step. It returns the words of the response."""

    def __init__(self, broker, file):
        self.broker, self.file, self.positions, self.sequences = broker, file, {}, {}
        self.connection = Connection(broker.port, seconds=60)
        topic = {"name": "t", "num_partitions": 3, "replication_factor": 1}
        self.topic_id = self.ask("CreateTopics", 7, topics=[topic], timeout_ms=60000)["topics"][0]["topic_id"]
        self.await_coordinators()

    def ask(self, api, version, **fields):
        return self.connection.ask(api, version, fields)

    def await_coordinators(self):
        def are_ready():
            found = [error(self.ask("FindCoordinator", 3, key="g", key_type=kind)) for kind in (0, 1)]
            fetched = error(self.ask("OffsetFetch", 7, group_id="g", topics=None))
            return {*found, fetched} == {"NONE"} and self.describe("none") == ["TRANSACTIONAL_ID_NOT_FOUND"]

        wait_until(are_ready, 120, "both coordinators are loaded", 0.2)

    def step(self, kind, *arguments):
        response = getattr(self, kind)(*arguments) or []
        preparing = lambda: [
            name for name in self.list("PrepareCommit,PrepareAbort", -1, -1, "-")[1:] if "stuck" not in name
        ]
        wait_until(lambda: not preparing(), 60, f"all markers are written after {kind} {arguments}", 0.002)
        print(kind, *arguments, "=>", *response, file=self.file)
        self.print_new_records()
        return response

    def print_new_records(self):
        for log, (topic, partition) in enumerate(LOGS):
            with open(self.broker.data / f"{topic}-{partition}" / f"{0:020}.log", "rb") as segment:
                segment.seek(self.positions.get(log, 0))
                for header in described(segment.read()):
                    self.file.writelines(f"  {log} {line}\n" for line in record_lines(header))
                self.positions[log] = segment.tell()

    def init(self, version, name, producer_id, epoch, timeout_ms, *flags):
        fields = {**producer(name, producer_id, epoch), **dict.fromkeys(flags, True)}

        def attempt():
            response = self.ask("InitProducerId", version, transaction_timeout_ms=timeout_ms, **fields)
            return error(response) != "COORDINATOR_LOAD_IN_PROGRESS" and response

        response = wait_until(attempt, 60, "the broker has producer ids")
        return error(response), response["producer_id"], response["producer_epoch"]

    def add(self, version, name, producer_id, epoch, log, verify_only=False):
        fields = {
            **producer(name, producer_id, epoch),
            "topics": [{"name": LOGS[log][0], "partitions": [LOGS[log][1]]}],
        }
        if version < 4:
            response = self.ask(
                "AddPartitionsToTxn", version, **{f"v3_and_below_{key}": value for key, value in fields.items()}
            )
            topics = response["results_by_topic_v3_and_below"]
        else:
            response = self.ask("AddPartitionsToTxn", version, transactions=[{**fields, "verify_only": verify_only}])
            topics = response["results_by_transaction"][0]["topic_results"]
        return [error(topics[0]["results_by_partition"][0], "partition_error_code")]

    def verify(self, *arguments):
        return self.add(*arguments, verify_only=True)

    def add_offsets(self, version, *sender):
        return [error(self.ask("AddOffsetsToTxn", version, group_id="g", **producer(*sender)))]

    def end(self, version, name, producer_id, epoch, result):
        response = self.ask("EndTxn", version, committed=result == "commit", **producer(name, producer_id, epoch))
        return error(response), response.get("producer_id", -1), response.get("producer_epoch", -1)

    def append(self, version, name, log, records):
        topics = [{"name": LOGS[log][0], "partition_data": [{"index": LOGS[log][1], "records": records}]}]
        fields = {"transactional_id": name, "acks": -1, "timeout_ms": 60000, "topic_data": topics}
        # Only this client id can write to internal topics.
        self.connection.send("Produce", version, fields, client_id="__admin_client")
        return [error(self.connection.receive()["responses"][0]["partition_responses"][0])]

    def produce(self, version, name, producer_id, epoch, log, sequence):
        response = self.append(
            version, name, log, batch(record(None), attributes=TRANSACTIONAL, producer=(producer_id, epoch, sequence))
        )
        if response == ["NONE"]:
            self.sequences[name, producer_id, epoch, log] = sequence + 1
        return response

    def offsets(self, partition, offset=0):
        return [
            {
                "name": "t",
                "topic_id": self.topic_id,
                "partitions": [{"partition_index": partition, "committed_offset": offset}],
            }
        ]

    def send_offset(self, version, name, producer_id, epoch, partition, offset, generation):
        fields = {
            "group_id": "g",
            "generation_id_or_member_epoch": generation,
            "topics": self.offsets(partition, offset),
        }
        return [
            error(only_partition(self.ask("TxnOffsetCommit", version, **fields, **producer(name, producer_id, epoch))))
        ]

    def marker(self, transaction_version, _name, producer_id, epoch, log, result, coordinator_epoch):
        marker = {
            "producer_id": producer_id,
            "producer_epoch": epoch,
            "transaction_result": result == "commit",
            "coordinator_epoch": coordinator_epoch,
            "transaction_version": transaction_version,
            "topics": [{"name": LOGS[log][0], "partition_indexes": [LOGS[log][1]]}],
        }
        return [error(only_partition(self.ask("WriteTxnMarkers", 2, markers=[marker])["markers"][0]))]

    def commit_offset(self, partition, offset):
        return [
            error(only_partition(self.ask("OffsetCommit", 9, group_id="g", topics=self.offsets(partition, offset))))
        ]

    def delete_offset(self, partition):
        return [error(self.ask("OffsetDelete", 0, group_id="g", topics=self.offsets(partition)))]

    def delete_group(self):
        return [error(self.ask("DeleteGroups", 2, groups_names=["g"])["results"][0])]

    def fetch_offset(self, partition, mode):
        topics = [{"name": "t", "partition_indexes": [partition]}]
        fetched = only_partition(
            self.ask("OffsetFetch", 7, group_id="g", topics=topics, require_stable=mode == "stable")
        )
        return error(fetched), fetched["committed_offset"]

    def last_stable_offset(self, log):
        topics = [{"name": LOGS[log][0], "partitions": [{"partition_index": LOGS[log][1], "timestamp": -1}]}]
        return [only_partition(self.ask("ListOffsets", 7, replica_id=-1, isolation_level=1, topics=topics))["offset"]]

    def describe(self, name):
        (state,) = self.ask("DescribeTransactions", 0, transactional_ids=[name.strip("-")])["transaction_states"]
        logs = sorted(
            LOGS.index((topic["topic"], partition)) for topic in state["topics"] for partition in topic["partitions"]
        )
        fields = [
            state[key] for key in ("producer_id", "producer_epoch", "transaction_state", "transaction_timeout_ms")
        ]
        return (
            [error(state)]
            if state["error_code"]
            else ["NONE", *fields, min(state["transaction_start_time_ms"], 0), *logs]
        )

    def list(self, states, producer_id, duration_ms, pattern):
        response = self.ask(
            "ListTransactions",
            2,
            state_filters=states.split(",") if states != "-" else [],
            duration_filter=duration_ms,
            producer_id_filters=[producer_id] if producer_id >= 0 else [],
            transactional_id_pattern=pattern.strip("-"),
        )
        found = sorted(response["transaction_states"], key=lambda state: state["transactional_id"])
        names = ["{transactional_id}:{producer_id}:{transaction_state}".format(**state) for state in found]
        return [error(response), *response["unknown_state_filters"], *names]

    def wait(self, ms):
        time.sleep(ms / 1000)

    def upgrade(self, level):
        update = {"feature": "transaction.version", "max_version_level": level, "upgrade_type": 1}
        check(error(self.ask("UpdateFeatures", 2, feature_updates=[update])) == "NONE", "the upgrade failed")
        features = lambda: self.ask("ApiVersions", 3, client_software_name="a", client_software_version="1")[
            "finalized_features"
        ]
        levels = lambda: {feature["name"]: feature["max_version_level"] for feature in features()}
        wait_until(lambda: levels().get("transaction.version") == level, 60, "the broker knows the level")

    def store(self, name, producer_id, epoch, status, time_ms, *logs):
        schemas = messages("transaction-records")
        fields = {
            **producer(name, producer_id, epoch),
            "transaction_status": status,
            "transaction_timeout_ms": TIMEOUT_MS,
            "transaction_last_update_timestamp_ms": time_ms,
            "transaction_start_timestamp_ms": time_ms,
            "transaction_partitions": [{"topic": "t", "partition_ids": logs}] if logs else None,
        }
        key, value = (
            b"\0\0" + encode(schemas["TransactionLogKey"], 0, fields),
            b"\0\1" + encode(schemas["TransactionLogValue"], 1, fields),
        )
        check(self.append(11, None, 4, batch(record(value, key=key))) == ["NONE"], "the record was rejected")

    def restart(self):
        self.broker.stop()
        self.connection = Connection(self.broker.start().port, seconds=60)
        self.await_coordinators()
        self.wait(5000)

    def current(self, name):
        """The transactional id with its producer id and epoch."""
        return name, *self.describe(name)[1:3]

    def start(self, name, timeout_ms=TIMEOUT_MS):
        return name, *self.step("init", 5, name, -1, -1, timeout_ms)[1:]


def invalid_requests(kafka):
    for arguments in (
        (-1, -1, 0),
        (-1, -1, TIMEOUT_MS + 1),
        (3, -1, 9),
        (-1, 3, 9),
        (-1, -1, 0, "enable2_pc"),
        (-1, -1, 0, "keep_prepared_txn"),
    ):
        kafka.step("init", 6, "invalid", *arguments)
    for name in ("-", "unknown"):
        kafka.step("describe", name)
        every_request(kafka, name, 77777, 0)


def every_request(kafka, *sender):
    for kind, version, *arguments in (
        ("verify", 5, 0),
        ("add", 1, 0),
        ("add", 5, 0),
        ("add_offsets", 1),
        ("add_offsets", 4),
        ("end", 1, "abort"),
        ("end", 4, "commit"),
        ("end", 5, "commit"),
        ("end", 5, "abort"),
        ("init", 3, TIMEOUT_MS),
    ):
        kafka.step(kind, version, *sender, *arguments)


def pending_offsets(kafka):
    sender = kafka.start("offsets")
    for version in (4, 5, 6):
        kafka.step("send_offset", version, *sender, 0, 1, 3)
    for between, result in itertools.product(
        (("delete_group",), ("delete_offset", 0), ("commit_offset", 0, 2), ("wait", 0)), ("abort", "commit")
    ):
        kafka.step("send_offset", 6, *kafka.current("offsets"), 0, 1, -1)
        kafka.step(*between)
        kafka.step("fetch_offset", 0, "stable")
        kafka.step("end", 5, *kafka.current("offsets"), result)
        kafka.step("fetch_offset", 0, "stable")


def timeout(kafka, level):
    sender = kafka.start(f"slow{level}", 2000)
    kafka.step("add", 3, *sender, 0)
    kafka.step("wait", 4000)
    kafka.step("produce", 11, *sender, 0, 0)
    every_request(kafka, *sender)


def markers(kafka):
    name, producer_id, _ = kafka.start("markers")
    kafka.step("produce", 12, name, producer_id, 0, 0, 0)
    kafka.step("send_offset", 5, name, producer_id, 0, 0, 1, -1)
    for log, (version, epoch, coordinator_epoch) in itertools.product(
        (0, 3), ((2, 0, 5), (2, 1, 5), (2, 1, 5), (2, 1, 4), (1, 0, 5), (1, 1, 6))
    ):
        kafka.step("marker", version, name, producer_id, epoch, log, "abort", coordinator_epoch)


def stuck_in_prepare(kafka, version):
    """A marker with a high coordinator epoch makes the partition reject the coordinator's marker."""
    name, producer_id, _ = sender = kafka.start(f"stuck{version}")
    kafka.step("marker", 1, *sender, 0, "abort", 99)
    kafka.step("add", 3, *sender, 0)
    kafka.step("end", version, *sender, "commit")
    kafka.step("describe", name)
    for other in (sender, (name, producer_id, 1), (name, 77777, 0)):
        every_request(kafka, *other)
        for kind, api_version, *arguments in (
            ("produce", 11, 1, 0),
            ("produce", 12, 1, 0),
            ("send_offset", 4, 0, 1, -1),
            ("send_offset", 5, 0, 1, -1),
        ):
            kafka.step(kind, api_version, *other, *arguments)


def loaded_log(kafka):
    """Expiration, unfinished transactions, and the last epoch of a producer id."""
    kafka.step("store", "expired", 500, 3, EMPTY, 0)
    kafka.step("store", "prepared", 501, 3, PREPARE_COMMIT, FUTURE_MS, 1)
    endings = (("init", 5, TIMEOUT_MS), ("end", 5, "commit"), ("end", 5, "abort"), ("end", 4, "commit"))
    cases = [
        ((f"last{number}", 510 + number, LAST_EPOCH), *case)
        for number, case in enumerate(itertools.product((False, True), endings))
    ]
    for sender in [case[0] for case in cases]:
        kafka.step("store", *sender, EMPTY, FUTURE_MS)
    kafka.step("store", "late", 502, LAST_EPOCH, ONGOING, 0, 2)
    kafka.step("restart")
    every_request(kafka, "late", 502, LAST_EPOCH)
    for sender, is_ongoing, (kind, version, argument) in cases:
        if is_ongoing:
            kafka.step("produce", 12, *sender, 0, 0)
        for _ in range(3):
            kafka.step(kind, version, *sender, argument)


def listings(kafka):
    for filters in (
        ("-", -1, -1, "-"),
        ("Ongoing,Dead,ongoing", -1, -1, "-"),
        ("none", -1, -1, "-"),
        ("-", 1, -1, "-"),
        ("-", -1, 10**9, "-"),
        ("-", -1, -1, "slow"),
        ("-", -1, -1, "s|slow[12]"),
        ("-", -1, -1, "("),
    ):
        kafka.step("list", *filters)


def random_steps(kafka, level, count):
    pick, names = random.choice, [kafka.start(f"{letter}{level}")[0] for letter in "ab"]
    new = lambda *versions: versions if level == 2 else ()
    for number in range(count):
        name, producer_id, epoch = kafka.current(pick(names))
        sender = name, pick([producer_id] * 20 + [77777]), max(0, epoch + pick([0] * 10 + [-1, -1, -2, 1]))
        # Kafka can reject a correct batch after a late duplicate or a batch of a future epoch. Yeoul does not, so the steps avoid both.
        target = *sender[:2], min(sender[2], epoch), pick((0, 1))
        sequence = kafka.sequences.get(target, 0) + pick((0, 0, 0, 1))
        kafka.step(
            *pick(
                [
                    pick(
                        [
                            ("init", pick((3, 4, 5)), *sender, TIMEOUT_MS),
                            ("init", pick((0, 5)), name, -1, -1, TIMEOUT_MS - 1),
                        ]
                    ),
                    *[("add", pick((1, 2, 3, *new(4, 5))), *sender, pick((0, 1)))] * 2,
                    ("verify", pick((4, 5)), *sender, pick((0, 1, 3))),
                    ("add_offsets", pick((1, 2, 4)), *sender),
                    *[("end", pick((1, 2, 4, *new(5, 5, 5, 5))), *sender, pick(("commit", "abort")))] * 2,
                    *[("produce", pick((10, 11, *new(12, 12))), *target, sequence)] * 3,
                    *[("send_offset", pick((3, 4, *new(5, 6))), *sender, pick((0, 1)), number, pick([-1] * 9 + [1]))]
                    * 2,
                    ("fetch_offset", pick((0, 1)), pick(("stable", "any"))),
                    pick(
                        [
                            ("commit_offset", pick((0, 1)), number),
                            ("last_stable_offset", pick((0, 1, 3))),
                            ("describe", name),
                        ]
                    ),
                ]
            )
        )


def main(path, count=100, seed=1):
    random.seed(int(seed))
    with tempfile.TemporaryDirectory() as home, open(path, "w") as file:
        broker = Broker(home, "apache-kafka", SETTINGS)
        broker.format_flags = ["--feature=transaction.version=0"]
        with broker:
            kafka = Recorder(broker, file)
            for level in (0, 1):
                timeout(kafka, level)
                random_steps(kafka, level, int(count))
                kafka.step("upgrade", level + 1)
            timeout(kafka, 2)
            kafka.step("delete_group")
            for scenario in (invalid_requests, pending_offsets, loaded_log):
                scenario(kafka)
            random_steps(kafka, 2, 3 * int(count))
            markers(kafka)
            stuck_in_prepare(kafka, 4)
            stuck_in_prepare(kafka, 5)
            listings(kafka)


if __name__ == "__main__":
    main(*sys.argv[1:])
