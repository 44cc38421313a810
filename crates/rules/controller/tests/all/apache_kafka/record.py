"""Plays brokers against a controller of Apache Kafka, and records its responses and metadata records for main.rs.

usage: python3 -m crates.rules.controller.tests.all.apache_kafka.record FILE [RANDOM_STEPS [SEED [FORMAT_FLAG ...]]]

Sessions last 3 seconds, so the machine must not stall. Without RANDOM_STEPS, it plays the scripted history of history.txt.
It prints each step in a readable form.

A step in FILE is a title, an action, and one metadata record for each further line. Messages and records are hexadecimal.

    start OFFSET SETTING=VALUE ...           the controller becomes active
    given OFFSET                             records that main.rs only applies
    wait OFFSET MILLISECONDS HEARTBEAT ...   time passes, and brokers repeat these heartbeats
    API OFFSET VERSION REQUEST RESPONSE      a request
"""

import random
import struct
import sys
import tempfile
import time
import uuid

from tests.harness.broker import CLUSTER_ID, Broker
from tests.harness.checks import check, wait_until
from tests.harness.codec import Decoder, decode, encode
from tests.harness.schema import messages, request, response
from tests.harness.wire import Connection

RECORDS = {message.key: message for message in messages("metadata-records").values()}
FEATURES = {"metadata.version": (7, 33), "eligible.leader.replicas.version": (0, 1)}
UNUSED_FEATURES = [f"--feature={name}.version=0" for name in ("group", "share", "streams", "transaction")]
SESSION_MS = 3000
SETTINGS = {
    "broker.session.timeout.ms": SESSION_MS,
    "auto.leader.rebalance.enable": "false",
    "unclean.leader.election.interval.ms": 3600000,
}
LISTENER = {"name": "L", "host": "h", "port": 1, "security_protocol": 0}
PREFERRED, UNCLEAN = 0, 1


def numbered(number):
    return str(uuid.UUID(int=number))


def directory(broker, index):
    return numbered(4096 + 16 * broker + index)


def features(ranges):
    return [
        {"name": name, "min_supported_version": low, "max_supported_version": high}
        for name, (low, high) in ranges.items()
    ]


def values_of(batch):
    """The values of a batch's records, which have no keys. Control batches have no metadata records."""
    reader = Decoder(RECORDS[0], 0, batch[61:])
    while not batch[22] & 0x20 and reader.at < len(reader.data):
        for _ in ("length", "attributes", "timestamp", "offset", "key"):
            reader.uvarint()
        yield reader.take(reader.uvarint() // 2)
        reader.uvarint()


class Controller(Broker):
    """A node without the broker role."""

    def properties(self):
        address = f"127.0.0.1:{self.controller_port}"
        return {
            "process.roles": "controller",
            "node.id": 100,
            "controller.quorum.voters": f"100@{address}",
            "listeners": f"CONTROLLER://{address}",
            "controller.listener.names": "CONTROLLER",
            "log.dirs": self.data,
            "metadata.max.idle.interval.ms": 0,
            "controller.quorum.append.linger.ms": 0,
            **self.extra,
        }


class Recorder:
    """Writes the steps, and follows the metadata log to know the epochs."""

    def __init__(self, controller, out):
        self.controller, self.out, self.connection = controller, out, None
        self.position = self.offset = self.incarnations = 0
        self.brokers, self.topics, self.partitions, self.unwritten = {}, {}, {}, []
        self.heartbeats, self.repeated_at = {}, 0

    def read_log(self):
        """Reads new batches. Returns the types of all records since the last step."""
        path = self.controller.data / "__cluster_metadata-0" / f"{0:020}.log"
        data = path.read_bytes()[self.position :] if path.exists() else b""
        while len(data) >= 61 and len(data) >= (size := 12 + struct.unpack_from(">i", data, 8)[0]):
            self.offset = struct.unpack_from(">q", data)[0] + struct.unpack_from(">i", data, 23)[0] + 1
            for value in values_of(data[:size]):
                name, fields = RECORDS[value[1]].name, decode(RECORDS[value[1]], value[2], value[3:])
                self.unwritten.append((name, dict(fields), value))
                self.apply(name, fields)
            data, self.position = data[size:], self.position + size
        return [name for name, _, _ in self.unwritten]

    def apply(self, name, fields):
        if name == "RegisterBrokerRecord":
            self.brokers[fields["broker_id"]] = fields
        elif name == "TopicRecord":
            self.topics[fields["name"]] = fields["topic_id"]
        elif name == "PartitionRecord":
            self.partitions[fields["topic_id"], fields["partition_id"]] = fields
        elif name == "PartitionChangeRecord":
            partition = self.partitions[fields["topic_id"], fields["partition_id"]]
            partition.update({key: value for key, value in fields.items() if value not in (None, -2)})
            partition["leader_epoch"] += fields["leader"] != -2
            partition["partition_epoch"] += 1
        elif name == "ClearElrRecord":
            for (topic_id, _), partition in self.partitions.items():
                named = self.topics.get(fields["topic_name"], topic_id) == topic_id
                if named and (partition["eligible_leader_replicas"] or partition["last_known_elr"]):
                    partition.update(
                        eligible_leader_replicas=[], last_known_elr=[], partition_epoch=partition["partition_epoch"] + 1
                    )

    def write(self, title, action, answer=""):
        self.read_log()
        print(
            title,
            " ".join(map(str, action)),
            *(value.hex() for _, _, value in self.unwritten),
            "",
            sep="\n",
            file=self.out,
        )
        print(title, answer)
        for name, fields, _ in self.unwritten:
            print("   ", name, {key: value for key, value in fields.items() if value is not None})
        self.unwritten = []

    def start(self, title, settings=None):
        offset, self.controller.extra = self.offset, {**SETTINGS, **(settings or {})}
        self.controller.kill()
        self.controller.format()
        self.controller.spawn()
        wait_until(lambda: "RegisterControllerRecord" in self.read_log(), 600, "the controller registers itself")
        self.connection = Connection(self.controller.controller_port)
        self.connection.socket.settimeout(600)
        self.write(title, ["start", offset, *(f"{key}={value}" for key, value in self.controller.extra.items())])

    def keep_sessions(self):
        """Repeats the last heartbeat of each running broker, which changes nothing."""
        if time.monotonic() > self.repeated_at + 0.3:
            self.repeated_at = time.monotonic()
            for fields in self.heartbeats.values():
                self.connection.ask("BrokerHeartbeat", 2, fields)

    def wait(self, title, milliseconds):
        offset = self.offset
        wait_until(lambda: self.keep_sessions() or self.read_log(), 60, title)
        heartbeats = (encode(request("BrokerHeartbeat"), 2, fields).hex() for fields in self.heartbeats.values())
        self.write(title, ["wait", offset, milliseconds, *heartbeats])

    def ask(self, title, api, version, fields):
        self.keep_sessions()
        answer = self.connection.ask(api, version, fields)
        pair = encode(request(api), version, fields).hex(), encode(response(api), version, answer).hex()
        self.write(title, [api, self.offset, version, *pair], answer)
        return answer

    def given(self, title, api, version, fields):
        answer = self.connection.ask(api, version, {"timeout_ms": 600000, **fields})
        self.write(title, ["given", self.offset], str(answer)[:300])

    def sender(self, broker):
        return {"broker_id": broker, "broker_epoch": self.brokers.get(broker, {}).get("broker_epoch", 0)}


class Brokers(Recorder):
    """The requests of brokers and of administrators."""

    def register(self, title, broker, clean=False, **fields):
        self.incarnations += 1
        self.ask(
            title,
            "BrokerRegistration",
            4,
            {
                "broker_id": broker,
                "cluster_id": CLUSTER_ID,
                "incarnation_id": numbered(self.incarnations),
                "listeners": [LISTENER],
                "features": features(FEATURES),
                "rack": f"r{broker}",
                "log_dirs": [directory(broker, 0), directory(broker, 1)],
                "previous_broker_epoch": self.sender(broker)["broker_epoch"] if clean else -1,
                **fields,
            },
        )

    def repeat_registration(self, title, broker):
        self.register(title, broker, incarnation_id=self.brokers[broker]["incarnation_id"])

    def heartbeat(self, title, broker, repeats=True, **fields):
        fields = {**self.sender(broker), "current_metadata_offset": self.offset - 1, **fields}
        self.heartbeats.pop(broker, None)
        answer = self.ask(title, "BrokerHeartbeat", 2, fields)
        if repeats and not fields.get("want_shut_down"):
            self.heartbeats[broker] = fields
        return answer

    def expire(self, broker):
        self.heartbeats.pop(broker, None)
        self.wait(f"the session of {broker} expires", SESSION_MS)

    def stop(self, broker):
        self.heartbeat(f"{broker} stops at once", broker, want_fence=True, want_shut_down=True)
        self.expire(broker)

    def restart(self, broker, clean):
        self.register(f"{broker} registers after {'a clean' if clean else 'an unclean'} shutdown", broker, clean)
        self.heartbeat(f"{broker} is unfenced", broker)

    def create(self, name, replicas, min_isr):
        assignments = [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(replicas)]
        configs = [{"name": "min.insync.replicas", "value": str(min_isr)}] if min_isr else []
        topic = {
            "name": name,
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": assignments,
            "configs": configs,
        }
        self.given(f"topic {name} has the replicas {replicas}", "CreateTopics", 7, {"topics": [topic]})
        check(name in self.topics, f"topic {name} was not created")

    def delete(self, name):
        self.given(f"topic {name} is deleted", "DeleteTopics", 5, {"topic_names": [name]})

    def reassign(self, title, name, replicas, **fields):
        topic = {"name": name, "partitions": [{"partition_index": 0, "replicas": replicas}]}
        self.ask(title, "AlterPartitionReassignments", 1, {"topics": [topic], **fields})

    def configure(self, topic, name, value):
        config = {"name": name, "config_operation": int(value is None), "value": value}
        resource = {"resource_type": 2 if topic else 4, "resource_name": topic, "configs": [config]}
        self.ask(
            f"{name} of {topic or 'the cluster'} becomes {value}",
            "IncrementalAlterConfigs",
            1,
            {"resources": [resource]},
        )

    def alter(self, title, topic, isr, number=0, version=3, sender=None, times=1, topic_id=None, **fields):
        known = self.partitions[self.topics[topic], number]
        partition = {
            "partition_index": number,
            "leader_epoch": known["leader_epoch"],
            "partition_epoch": known["partition_epoch"],
            "new_isr": isr,
            "new_isr_with_epochs": [self.sender(broker) for broker in isr],
            **fields,
        }
        topics = [{"topic_id": topic_id or self.topics[topic], "partitions": [partition] * times}]
        self.ask(title, "AlterPartition", version, {**(sender or self.sender(known["leader"])), "topics": topics})

    def elect(self, title, election, topic, numbers=(0,)):
        self.ask(
            title,
            "ElectLeaders",
            2,
            {"election_type": election, "topic_partitions": [{"topic": topic, "partitions": numbers}]},
        )

    def assign(self, title, broker, to, topic, numbers=(0,), **fields):
        topics = [
            {
                "topic_id": self.topics.get(topic, numbered(999)),
                "partitions": [{"partition_index": number} for number in numbers],
            }
        ]
        self.ask(
            title,
            "AssignReplicasToDirs",
            0,
            {**self.sender(broker), "directories": [{"id": to, "topics": topics}], **fields},
        )

    def unregister(self, title, broker):
        self.ask(title, "UnregisterBroker", 0, {"broker_id": broker})


def registrations(play):
    play.register("another cluster", 1, cluster_id="other")
    play.register("a ZooKeeper broker", 1, is_migrating_zk_broker=True)
    play.register("no directory", 1, log_dirs=[])
    play.register("a reserved directory", 1, log_dirs=[numbered(1)])
    play.register("a directory twice", 1, log_dirs=[directory(1, 0)] * 2)
    play.register("no features", 1, features=[])
    play.register("a missing feature", 1, features=features({"metadata.version": (7, 33)}))
    play.register("an old broker", 1, features=features({**FEATURES, "metadata.version": (7, 30)}))
    play.register("a broker needs a disabled feature", 1, features=features({**FEATURES, "other": (1, 2)}))
    play.register("a broker needs dynamic voters", 1, features=features({**FEATURES, "kraft.version": (1, 1)}))
    play.heartbeat("a heartbeat without a registration", 1)
    play.register("the first registration", 1, rack=None)
    play.register("the directory of another broker", 2, log_dirs=[directory(1, 0)])
    play.register("a new incarnation before the first heartbeat", 1)
    play.heartbeat("a stale epoch", 1, broker_epoch=1)
    play.heartbeat("not caught up", 1, current_metadata_offset=play.offset - 2)
    play.heartbeat("caught up, but in recovery", 1, want_fence=True)
    play.register("a duplicate of a fenced broker with a session", 1)
    play.heartbeat("unfenced", 1)
    play.register("a duplicate of an unfenced broker", 1, clean=True)
    play.repeat_registration("the same incarnation again", 1)
    play.register("a duplicate after a repeated registration", 1)
    play.heartbeat("behind the repeated registration", 1, current_metadata_offset=play.offset - 2)
    play.heartbeat("fenced on request", 1, want_fence=True)
    play.register("a new incarnation after a fence on request", 1)
    play.heartbeat("a fenced broker shuts down", 1, want_shut_down=True)
    play.register("a new incarnation directly after a shutdown", 1)
    play.expire(1)
    for broker in (1, 2, 3, 4):
        play.restart(broker, clean=False)
    for title, fields in (
        ("a block", play.sender(1)),
        ("the next block", play.sender(2)),
        ("no block", {"broker_id": 1}),
    ):
        play.ask(f"{title} of producer ids", "AllocateProducerIds", 0, fields)
    controller = {
        "controller_id": 101,
        "incarnation_id": numbered(7),
        "listeners": [LISTENER],
        "features": features(FEATURES),
    }
    for title in ("a controller registers", "a controller registers again"):
        play.ask(title, "ControllerRegistration", 0, {**controller, "zk_migration_ready": True})


def isr_changes(play):
    play.create("a", [[1, 2, 3]], 2)
    play.alter("the ISR stays", "a", [1, 2, 3])
    play.alter("the ISR shrinks in version 2", "a", [1, 3], version=2)
    play.alter("a stale leader", "a", [1], sender={"broker_id": 1, "broker_epoch": 1})
    play.alter("a follower proposes an ISR", "a", [1], sender=play.sender(2))
    play.alter("an unknown topic", "a", [1], topic_id=numbered(999))
    for field, value in (
        ("partition_index", 9),
        ("leader_epoch", -1),
        ("leader_epoch", 9),
        ("partition_epoch", 0),
        ("partition_epoch", 9),
        ("leader_recovery_state", 1),
    ):
        play.alter(f"a proposal with {field} {value}", "a", [1], **{field: value})
    for isr in ([], [3], [1, 1], [1, 4], [1, -1]):
        play.alter(f"the invalid ISR {isr}", "a", isr)
    for epoch in (1, -1):
        play.alter(
            f"a follower with epoch {epoch}",
            "a",
            [],
            new_isr_with_epochs=[play.sender(1), {"broker_id": 2, "broker_epoch": epoch}],
        )
    play.alter("a partition twice in a request", "a", [3, 2, 1], times=2)
    play.alter("two replicas become eligible", "a", [1])
    play.configure("a", "min.insync.replicas", "3")
    play.alter("the partition epoch after the ELR was cleared", "a", [1, 2])
    play.alter("a replica becomes eligible", "a", [1])
    play.configure("", "min.insync.replicas", "2")
    play.configure("a", "min.insync.replicas", None)
    play.alter("the ISR is complete", "a", [1, 2, 3])


def elections(play):
    play.stop(1)
    play.alter("a fenced follower", "a", [1, 2, 3])
    play.elect("the preferred leader is fenced", PREFERRED, "a")
    play.stop(2)
    play.stop(3)
    play.elect("all replicas are fenced", UNCLEAN, "a")
    play.restart(1, clean=True)
    play.restart(3, clean=False)
    play.restart(2, clean=True)
    play.stop(2)
    play.register("the last eligible replica lost records", 2)
    play.heartbeat("inside the batch of the registration", 2, current_metadata_offset=play.sender(2)["broker_epoch"])
    play.heartbeat("the last known leader returns", 2)
    play.alter("a recovering leader adds a follower", "a", [2, 1], leader_recovery_state=1)
    play.alter("the leader has recovered", "a", [2])
    play.stop(2)
    play.elect("an unclean election on request", UNCLEAN, "a")
    play.configure("a", "unclean.leader.election.enable", "true")
    play.stop(1)
    play.configure("a", "unclean.leader.election.enable", None)
    play.restart(1, clean=True)
    play.restart(2, clean=True)
    play.alter("all replicas return", "a", [3, 1, 2])
    play.elect("a preferred election on request", PREFERRED, "a")


def controlled_shutdown(play):
    play.heartbeat("a leader starts its shutdown", 1, want_shut_down=True)
    play.alter("a follower in controlled shutdown", "a", [1, 2, 3])
    play.repeat_registration("a record follows the start of the shutdown", 4)
    play.heartbeat("2 knows the new leader", 2)
    play.heartbeat("3 knows the new leader", 3)
    play.heartbeat("4 lacks one record of the shutdown", 4, current_metadata_offset=play.offset - 3)
    play.heartbeat("the shutdown waits for 4", 1, want_shut_down=True)
    play.heartbeat("a shutdown cannot be withdrawn", 1, repeats=False, want_fence=True)
    play.register("a duplicate during a shutdown", 1)
    play.heartbeat("4 knows the new leader", 4, current_metadata_offset=play.offset - 2)
    play.heartbeat("the shutdown ends", 1, want_shut_down=True)
    play.heartbeat("a late heartbeat after a controlled shutdown", 1, repeats=False)
    play.stop(1)
    play.restart(1, clean=True)
    play.heartbeat("a follower shuts down", 3, want_shut_down=True)
    play.unregister("an eligible replica is unregistered", 3)
    play.unregister("a leader is unregistered", 2)
    play.unregister("an unknown broker is unregistered", 2)
    play.restart(3, clean=True)
    play.restart(2, clean=True)
    play.delete("a")


def directories(play):
    play.create("d", [[1, 2, 3], [1, 2, 3]], 3)
    play.assign("an assignment with a stale epoch", 1, directory(1, 0), "d", broker_epoch=1)
    play.assign("an assignment of an unknown topic", 1, directory(1, 0), "unknown")
    play.assign("an assignment without a replica", 4, directory(4, 0), "d")
    play.assign("two replicas and an unknown partition", 1, directory(1, 0), "d", [0, 1, 9])
    play.assign("an unchanged assignment", 1, directory(1, 0), "d")
    for title in ("a directory fails", "the directory is still offline"):
        play.heartbeat(title, 1, offline_log_dirs=[directory(1, 0), numbered(999)])
    play.assign("an assignment in a partition with eligible replicas", 2, directory(2, 0), "d")
    play.alter("a replica in an offline directory joins", "d", [1, 2, 3], number=1)
    play.elect("the directory of the preferred leader is offline", PREFERRED, "d", [1])
    play.assign("the replica of the leader is lost", 2, numbered(2), "d", [1])
    play.assign("an eligible replica of a failed directory is created again", 1, directory(1, 1), "d")
    play.delete("d")
    for cordoned in ([], [0], [0], [1, 0], [0, 1], [7], [], [1]):
        play.heartbeat(
            f"cordoned directories {cordoned}", 4, cordoned_log_dirs=[directory(4, index) for index in cordoned]
        )
    play.heartbeat("a heartbeat without cordoned directories", 4)
    play.repeat_registration("the same incarnation with a cordoned directory", 4)
    play.heartbeat("the last directory fails", 1, repeats=False, offline_log_dirs=[directory(1, 0), directory(1, 1)])
    play.stop(1)
    play.restart(1, clean=False)


def reassignments(play):
    for target, proposals in (
        ([2, 3, 4], [[1, 4], [1, 2, 4], [1, 2, 3, 4]]),
        ([3, 4], [[1, 4], [1, 2, 4], [1, 3, 4]]),
        ([1, 2, 3, 4], [[1, 2], [1, 4]]),
        ([1, 2, 4], [[1, 3, 4], [1, 2, 4]]),
    ):
        play.create("r", [[1, 2, 3]], 2)
        play.reassign(f"r-0 moves to {target}", "r", target)
        for isr in proposals:
            play.alter(f"the ISR {isr} on the way to {target}", "r", isr)
        play.delete("r")


def changed_reassignments(play):
    play.create("r", [[1, 2]], 1)
    for target in (None, [], [1, 1], [9], [1, 2], [2, 1], [4, 3, 1], [2, 1], [3, 1], [3, 1]):
        play.reassign(
            f"the target {target} keeps the replication factor", "r", target, allow_replication_factor_change=False
        )
    play.reassign("a target with another new replica", "r", [4, 1], allow_replication_factor_change=False)
    for topics in (None, [{"name": "r", "partition_indexes": [7, 0]}, {"name": "unknown"}]):
        play.ask("the reassignments are listed", "ListPartitionReassignments", 0, {"topics": topics})
    play.reassign("a replaced reassignment is canceled", "r", None)
    play.reassign("only a replica outside the ISR remains", "r", [3])
    play.alter("the remaining replica joins", "r", [1, 2, 3])
    play.reassign("a single replica gets followers", "r", [2, 1])
    play.alter("the first new replica joins", "r", [3, 2])
    play.heartbeat("the original replica is fenced", 3, want_fence=True)
    play.reassign("a cancellation would lose records", "r", None)
    play.heartbeat("the original replica is unfenced", 3)
    play.configure("r", "unclean.leader.election.enable", "true")
    play.reassign("an unclean cancellation", "r", None)
    play.heartbeat("all directories are cordoned", 4, cordoned_log_dirs=[directory(4, 0), directory(4, 1)])
    play.reassign("a cordoned target", "r", [4])
    play.heartbeat("no directory is cordoned", 4, cordoned_log_dirs=[])
    play.reassign("a target that is no longer cordoned", "r", [4])
    play.reassign("a target keeps the replica to remove", "r", [3, 4])
    play.reassign("a target omits the replica to add", "r", [3])
    play.delete("r")


def one_replica(play):
    play.create("s", [[4]], 2)
    play.heartbeat("the only replica stops", 4, want_fence=True, want_shut_down=True)
    play.expire(4)
    play.register("the only replica had an unclean shutdown", 4)
    play.heartbeat("the only replica returns", 4)
    play.unregister("the only replica is unregistered", 4)
    play.delete("s")
    play.restart(4, clean=False)


def timers(play):
    play.create("t", [[1, 2, 3]], 2)
    play.create("u", [[4, 3]], 1)
    play.stop(1)
    play.restart(1, clean=True)
    play.alter("the preferred leader is in sync", "t", [1, 2, 3])
    play.alter("only the leader is in sync", "u", [4])
    play.configure("u", "unclean.leader.election.enable", "false")
    play.configure("", "unclean.leader.election.enable", "true")
    play.heartbeat("a shutdown starts with the old controller", 4, want_shut_down=True)
    play.configure("u", "unclean.leader.election.enable", None)
    del play.heartbeats[1]
    play.start(
        "another controller",
        {
            "broker.session.timeout.ms": 20000,
            "auto.leader.rebalance.enable": "true",
            "leader.imbalance.check.interval.seconds": 10,
            "unclean.leader.election.interval.ms": 15000,
        },
    )
    play.register("a duplicate after the change of controller", 1)
    play.heartbeat("the shutdown ends with the new controller", 4, want_shut_down=True)
    play.heartbeats[4] = {**play.sender(4), "want_fence": True}
    play.wait("the periodic preferred election", 10000)
    play.wait("the periodic unclean election", 5000)
    play.wait("a session expires", 5000)


def random_step(play, dice):
    broker, topic, number = dice.randint(1, 4), dice.choice("xyz"), dice.randrange(2)
    partition = play.partitions[play.topics[topic], number]
    weights = {
        "heartbeat": 30,
        "fence": 14,
        "alter": 40,
        "elect": 8,
        "configure": 4,
        "crash": 1,
        "shutdown": 1,
        "unregister": 2,
    }
    (kind,) = dice.choices(list(weights), weights.values())
    if kind in ("heartbeat", "fence"):
        play.heartbeat(f"{kind} of {broker}", broker, want_fence=kind == "fence")
    elif kind == "alter":
        isr = [replica for replica in partition["replicas"] if replica == partition["leader"] or dice.random() < 0.6]
        play.alter(f"{topic}-{number} proposes {isr}", topic, dice.sample(isr, len(isr)), number)
    elif kind == "elect":
        play.elect(f"elections in {topic}", dice.randrange(2), topic, [0, 1])
    elif kind == "configure":
        choices = [
            ("min.insync.replicas", str(dice.randint(1, 4))),
            ("unclean.leader.election.enable", dice.choice(["true", "false", None])),
        ]
        play.configure(dice.choice([topic, ""]), *dice.choice(choices))
    else:
        random_restart(play, dice, broker, kind)


def random_restart(play, dice, broker, kind):
    while kind == "shutdown" and not play.heartbeat(f"shutdown of {broker}", broker, want_shut_down=True)["is_fenced"]:
        other = dice.choice(sorted(play.heartbeats))
        for _ in range(2):  # Apache Kafka forgets the offset of a heartbeat that unfences its broker.
            play.heartbeat(f"heartbeat of {other}", other)
    if kind == "unregister":
        play.unregister(f"{broker} is unregistered", broker)
    else:
        play.expire(broker)
    play.register(f"{broker} registers", broker, clean=dice.random() < 0.5)
    play.heartbeat(f"{broker} recovers", broker, want_fence=True)


def random_history(play, steps, seed):
    for broker in (1, 2, 3, 4):
        play.restart(broker, clean=False)
    play.create("x", [[1, 2, 3], [4, 3, 2]], 2)
    play.create("y", [[2, 1], [3, 4]], None)
    play.create("z", [[3, 1, 4, 2], [1, 2, 3, 4]], 3)
    dice = random.Random(seed)
    for _ in range(steps):
        random_step(play, dice)


def main(file, steps="0", seed="0", *format_flags):
    with tempfile.TemporaryDirectory() as home, open(file, "w") as out:
        controller = Controller(home, "apache-kafka")
        controller.format_flags = [*UNUSED_FEATURES, *format_flags]
        play = Brokers(controller, out)
        try:
            play.start("a new cluster")
            if int(steps):
                random_history(play, int(steps), seed)
            else:
                for part in (
                    registrations,
                    isr_changes,
                    elections,
                    controlled_shutdown,
                    directories,
                    reassignments,
                    changed_reassignments,
                    one_replica,
                    timers,
                ):
                    part(play)
        finally:
            controller.kill()


if __name__ == "__main__":
    main(*sys.argv[1:])
