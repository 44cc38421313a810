"""Groups and transactions of each kind, driven by raw requests. Each `step` checks the state of the previous step, and then changes it.

The members keep their sessions, so a new coordinator must have read everything that its predecessor wrote.
In each application, the topic, the group and the transactional id have the same name.
"""

import uuid
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Any

from tests.harness.checks import check
from tests.harness.clusters import Cluster
from tests.harness.coordinators import COORDINATOR_MOVES, Member, coordinator_of
from tests.harness.streams_messages import joining, owning, subtopology
from tests.harness.topics import Topic, expect, retried
from tests.harness.transactions import BUSY, RawProducer, ask_coordinator, check_committed, check_offset, stable_offset

SESSION_MS = 3_600_000
PROPERTIES = {
    **{
        f"group.{kind}.{name}": value
        for kind in ("consumer", "share", "streams")
        for name, value in (
            ("session.timeout.ms", SESSION_MS),
            ("max.session.timeout.ms", SESSION_MS),
            ("assignment.interval.ms", 0),
        )
    },
    "group.streams.initial.rebalance.delay.ms": 0,
}
ACCEPT, RELEASE = 1, 2
OPEN_SESSION, CLOSE_SESSION = 0, -1


class Application:
    """`count` is the number of completed steps."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        self.cluster, self.name, self.count = cluster, name, 0
        self.topic = Topic(cluster, name, [node.id for node in cluster.running_brokers()][:3])
        self.start()

    def step(self) -> None:
        self.check_state()
        self.count += 1
        self.advance()

    def ask_group(
        self, api: str, version: int, fields: dict, result_of: Callable[[dict], dict] = lambda response: response
    ) -> dict:
        """Sends a request that must succeed at the group's coordinator."""

        def request() -> dict:
            return result_of(
                coordinator_of(self.cluster, self.name).ask(api, version, {"group_id": self.name, **fields})
            )

        return expect(retried(self.cluster, request, BUSY))

    def offsets(self) -> dict:
        """The fields of a commit whose offset is the number of steps."""
        return {"topics": [{"name": self.name, "partitions": [{"committed_offset": self.count}]}]}


def first_partition(response: dict) -> dict:
    return response["topics"][0]["partitions"][0]


class ClassicGroup(Application):
    """A group of the classic protocol, whose member commits in each step."""

    def start(self) -> None:
        self.member = Member(self.topic)
        self.advance()

    def check_state(self) -> None:
        self.member.check_state(self.count)

    def advance(self) -> None:
        self.member.commit(self.count)


class HeartbeatGroup(Application):
    """A group whose coordinator assigns. In each step, a guest joins and leaves, so that the coordinator writes each type of record."""

    def start(self) -> None:
        self.member_id, self.epoch = str(uuid.uuid4()), 0
        self.assigned = None
        self.adopt(self.ask_group(*self.heartbeat_api, self.joining(self.member_id)))
        self.reconcile()
        self.use_assignment()

    def adopt(self, response: dict) -> None:
        """Continues with the epoch and the assignment of a response."""
        self.epoch, assigned = response["member_epoch"], self.assignment_in(response)
        self.assigned = self.assigned if assigned is None else assigned

    def heartbeat(self) -> None:
        self.adopt(
            self.ask_group(
                *self.heartbeat_api, {"member_id": self.member_id, "member_epoch": self.epoch, **self.owned()}
            )
        )

    def described(self) -> dict:
        def request() -> dict:
            coordinator = coordinator_of(self.cluster, self.name)
            return coordinator.ask(*self.describe_api, {"group_ids": [self.name]})["groups"][0]

        return expect(retried(self.cluster, request, COORDINATOR_MOVES))

    def reconcile(self) -> None:
        """Sends heartbeats until the group is stable."""

        def is_stable() -> bool | None:
            self.heartbeat()
            group = self.described()
            return self.assigned and group["group_state"] == "Stable" and group["group_epoch"] == self.epoch

        self.cluster.until(is_stable, f"the member of {self.name} has its assignment")

    def check_state(self) -> None:
        members = [(member["member_id"], member["member_epoch"]) for member in self.described()["members"]]
        check(
            members == [(self.member_id, self.epoch)],
            f"{self.name} has the members {members}, expected {self.member_id} in epoch {self.epoch}",
        )
        self.check_progress()

    def advance(self) -> None:
        guest, epoch = str(uuid.uuid4()), self.epoch
        self.ask_group(*self.heartbeat_api, self.joining(guest))
        self.ask_group(*self.heartbeat_api, {"member_id": guest, "member_epoch": -1})
        self.reconcile()
        check(self.epoch > epoch, f"the epoch of {self.name} went from {epoch} to {self.epoch}")
        self.use_assignment()

    def assignment_in(self, response: dict) -> list[dict] | None:
        return response["assignment"] and response["assignment"]["topic_partitions"]

    def check_progress(self) -> None:
        check_offset(self.topic, self.count)

    def use_assignment(self) -> None:
        self.ask_group(
            "OffsetCommit",
            9,
            {"member_id": self.member_id, "generation_id_or_member_epoch": self.epoch, **self.offsets()},
            first_partition,
        )


class ConsumerGroup(HeartbeatGroup):
    """A group of KIP-848."""

    heartbeat_api, describe_api = ("ConsumerGroupHeartbeat", 0), ("ConsumerGroupDescribe", 0)

    def joining(self, member_id: str) -> dict:
        return {
            "member_id": member_id,
            "rebalance_timeout_ms": SESSION_MS,
            "subscribed_topic_names": [self.name],
            "topic_partitions": [],
        }

    def owned(self) -> dict:
        return {"topic_partitions": self.assigned}


class StreamsGroup(HeartbeatGroup):
    """A group of KIP-1071, with a stateful task."""

    heartbeat_api, describe_api = ("StreamsGroupHeartbeat", 0), ("StreamsGroupDescribe", 0)

    def joining(self, member_id: str) -> dict:
        return joining(
            self.name, member_id, [subtopology("0", [self.name], changelogs=[f"{self.name}-store-changelog"])]
        )

    def assignment_in(self, response: dict) -> list[dict] | None:
        return response["active_tasks"]

    def owned(self) -> dict:
        return owning() | {"active_tasks": self.assigned or []}


class ShareGroup(HeartbeatGroup):
    """Each step releases a record and accepts the following one. The next step must receive only the released record again."""

    heartbeat_api, describe_api = ("ShareGroupHeartbeat", 1), ("ShareGroupDescribe", 1)

    def start(self) -> None:
        setting = {
            "resource_type": 32,
            "resource_name": self.name,
            "configs": [{"name": "share.auto.offset.reset", "value": "earliest"}],
        }
        response = self.cluster.running_brokers()[0].ask("IncrementalAlterConfigs", 1, {"resources": [setting]})
        expect(response["responses"][0])
        self.released = None
        super().start()

    def joining(self, member_id: str) -> dict:
        return {"member_id": member_id, "subscribed_topic_names": [self.name]}

    def owned(self) -> dict:
        return {}

    def check_progress(self) -> None:
        self.deliver({self.released: (2, ACCEPT)})

    def use_assignment(self) -> None:
        self.released, accepted = self.topic.write("released", "accepted")
        self.deliver({self.released: (1, RELEASE), accepted: (1, ACCEPT)})

    def deliver(self, expected: dict[int, tuple[int, int]]) -> None:
        """`expected` has the delivery count and the acknowledgement of each offset."""
        self.cluster.until(lambda: self.run_session(expected), f"{self.name} receives the offsets {list(expected)}")

    def run_session(self, expected: dict[int, tuple[int, int]]) -> dict[int, int]:
        """Returns the delivery count of each acquired offset. It is empty if the leader had no records."""

        def ask(api: str, epoch: int, partition: dict, **fields: Any) -> list[dict]:
            topics = [{"topic_id": self.assigned[0]["topic_id"], "partitions": [partition]}]
            response = connection.ask(
                api,
                1,
                {
                    "group_id": self.name,
                    "member_id": self.member_id,
                    "share_session_epoch": epoch,
                    "topics": topics,
                    **fields,
                },
            )
            return [row for topic in expect(response)["responses"] for row in topic["partitions"]]

        with closing(self.topic.leader().connect()) as connection:
            rows = ask("ShareFetch", OPEN_SESSION, {}, max_wait_ms=500, min_bytes=1, max_records=100, batch_size=100)
            found = {
                offset: run["delivery_count"]
                for row in rows
                for run in row["acquired_records"]
                for offset in range(run["first_offset"], run["last_offset"] + 1)
            }
            check(
                not found or found == {offset: count for offset, (count, _) in expected.items()},
                f"{self.name} received {found}, expected {expected}",
            )
            batches = [
                {"first_offset": offset, "last_offset": offset, "acknowledge_types": [expected[offset][1]]}
                for offset in found
            ]
            for row in ask("ShareAcknowledge", CLOSE_SESSION, {"acknowledgement_batches": batches}) if found else ():
                expect(row)
        return found


class Transactions(Application):
    """A producer of transaction version 2. Each step commits the open transaction, aborts another one, and opens the next."""

    def start(self) -> None:
        self.producer, self.sequence = RawProducer(self.topic), 0
        self.advance()

    def check_state(self) -> None:
        expect(stable_offset(self.topic), "UNSTABLE_OFFSET_COMMIT")
        self.produce(f"{self.count} second")
        self.end(True)
        check_committed(
            self.topic, *(f"{number} {part}" for number in range(self.count + 1) for part in ("first", "second"))
        )
        check_offset(self.topic, self.count)

    def advance(self) -> None:
        self.produce("aborted")
        self.end(False)
        self.produce(f"{self.count} first")
        self.commit_offset()

    def produce(self, text: str) -> None:
        expect(self.producer.produce(text, self.sequence))
        self.sequence += 1

    def commit_offset(self, version: int = 5) -> None:
        self.ask_group("TxnOffsetCommit", version, self.producer.identity | self.offsets(), first_partition)

    def end(self, committed: bool) -> None:
        self.producer.end(committed)
        self.sequence = 0


class OlderTransactions(Transactions):
    """A producer of transaction version 1, which adds its partitions itself and keeps its epoch."""

    def produce(self, text: str) -> None:
        fields = {f"v3_and_below_{key}": value for key, value in self.producer.identity.items()}
        fields["v3_and_below_topics"] = [{"name": self.name, "partitions": [0]}]

        def result_of(response: dict) -> dict:
            result = response["results_by_topic_v3_and_below"][0]["results_by_partition"][0]
            return {"error_code": result["partition_error_code"]}

        expect(ask_coordinator(self.cluster, self.name, "AddPartitionsToTxn", 3, fields, result_of))
        expect(self.producer.produce(text, self.sequence, version=10))
        self.sequence += 1

    def commit_offset(self) -> None:
        expect(self.producer.ask("AddOffsetsToTxn", 3, group_id=self.name))
        super().commit_offset(version=3)

    def end(self, committed: bool) -> None:
        expect(self.producer.ask("EndTxn", 3, committed=committed))


# Each cluster can run these, whatever its features are.
BASIC = {"classic": ClassicGroup, "transactions-1": OlderTransactions}
NEWER = {"consumer": ConsumerGroup, "share": ShareGroup, "streams": StreamsGroup, "transactions-2": Transactions}


def start(cluster: Cluster, kinds: dict[str, type[Application]]) -> list[Application]:
    """Starts an application of each kind."""
    return [kind(cluster, name) for name, kind in kinds.items()]


def step(running: Iterable[Application]) -> None:
    """Lets each application check its state, and change it."""
    for application in running:
        application.step()
