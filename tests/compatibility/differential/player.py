"""Runs one version of a case on one broker, and records the responses."""

import time

from tests.compatibility.differential.script import (
    RAW_ID,
    Answer,
    Ask,
    Case,
    Hangup,
    NoTopic,
    Raw,
    Topic,
    Variables,
    at_path,
    on_topic,
)
from tests.harness.checks import Failure
from tests.harness.codec import Malformed
from tests.harness.schema import request
from tests.harness.wire import Closed, Connection, read_answer

READY_SECONDS = 20
# Coordinators create their topics and producer ids for the first request, and then load.
AWAKE = Case(
    "FindCoordinator",
    "coordinators are loaded",
    Ask("FindCoordinator", {"coordinator_keys": ["g"]}, until={"coordinators.0.error_code": 0}),
    Ask("FindCoordinator", {"key_type": 1, "coordinator_keys": ["x"]}, until={"coordinators.0.error_code": 0}),
    Ask("DescribeTransactions", {"transactional_ids": ["x"]}, until={"transaction_states.0.error_code": 105}),
    Ask("Heartbeat", {"group_id": "g", "member_id": "nobody"}, until={"error_code": 25}),
    Ask("InitProducerId", {"transactional_id": None, "transaction_timeout_ms": 60_000}, until={"error_code": 0}),
)
PAUSE_SECONDS = 0.01
CLOSED, SILENT, HANGS = "closed", "no answer", "hangs"


class Player:
    """A broker with a connection that all cases use."""

    def __init__(self, broker, newest):
        self.broker = broker
        # The newest version of each API that both brokers support.
        self.newest = newest
        self.kept = None
        # The ids of topics without `@` in their names. The first case that needs such a topic creates it for all.
        self.shared = {}

    def play(self, case, versions, own):
        """Runs the steps. Returns the compared outcomes and the variables. `versions` are the tested ones."""
        run = Run(self, versions, Variables(own))
        try:
            return [outcome for step in case.steps for outcome in run.outcomes(step)], run.variables
        finally:
            run.end()


class Run:
    """One version of a case."""

    def __init__(self, player, versions, variables):
        self.player = player
        self.versions = versions
        self.variables = variables
        self.connections = {}

    def version(self, step):
        if step.version is not None:
            return step.version
        return self.versions.get(step.api, self.player.newest.get(step.api))

    def connection(self, name):
        if name == "a":
            self.player.kept = self.player.kept or Connection(self.player.broker.port)
            return self.player.kept
        if name not in self.connections:
            self.connections[name] = Connection(self.player.broker.port)
        return self.connections[name]

    def hang_up(self, name):
        self.connection(name).close()
        if name == "a":
            self.player.kept = None
        else:
            del self.connections[name]

    def end(self):
        """Closes the connections of the case. Also closes the shared one if a response is missing."""
        for name in list(self.connections):
            self.hang_up(name)
        if self.player.kept and self.player.kept.asked:
            self.hang_up("a")

    def outcomes(self, step):
        """Runs a step. Returns its outcome in a list, or an empty list if it is not compared."""
        found = self.does(step)
        return [found] if getattr(step, "compared", True) and found is not None else []

    def does(self, step):
        match step:
            case Ask():
                return self.ask(step)
            case Answer():
                return self.guarded(step.on, lambda: self.answer(step))
            case Raw():
                return self.guarded("a", lambda: self.raw(step))
            case Topic():
                return self.make(step)
            case NoTopic():
                return self.remove(step)
            case Hangup():
                return self.hang_up(step.on)

    def guarded(self, on, action):
        """Returns the result of a function, or a word for how the connection ended."""
        try:
            return action()
        except Closed:
            found = CLOSED
        except TimeoutError:
            found = HANGS
        except Malformed as error:
            found = f"malformed: {error}"
        self.hang_up(on)
        return found

    def ask(self, step):
        deadline = time.monotonic() + READY_SECONDS
        while True:
            found = self.guarded(step.on, lambda: self.ask_once(step))
            if has(found, step.until or {}) and not awaits_producer_id(step, found):
                return found
            if time.monotonic() > deadline:
                raise Failure(f"{step.api} never returned {step.until or 'a final response'}: {found}")
            time.sleep(PAUSE_SECONDS)

    def ask_once(self, step):
        is_new = step.on != "a" and step.on not in self.connections
        connection = self.connection(step.on)
        # Otherwise the next step can reach the broker before it has accepted this connection.
        if step.later and is_new:
            connection.ask("ApiVersions", 0, {})

        connection.send(step.api, self.version(step), self.variables.resolve(step.fields))
        if step.later:
            return None
        if not step.answered:
            connection.forget()
            connection.ask("ApiVersions", 0, {})
            return SILENT
        return self.saved(step, connection.receive())

    def answer(self, step):
        return self.saved(step, self.connection(step.on).receive())

    def saved(self, step, answer):
        self.variables.save(step.save, answer)
        return answer

    def raw(self, step):
        connection = self.connection("a")
        version = self.versions.get(step.api, 0)
        connection.send_bytes(step.data(version))
        return read_answer(step.api, version, RAW_ID, connection.receive_frame())

    def make(self, step):
        name = self.variables.text(step.name)
        if name in self.player.shared:
            self.variables.saved[f"{name}.id"] = self.player.shared[name]
            return
        made = self.asked(
            "CreateTopics",
            topics=[
                {
                    "name": name,
                    "num_partitions": step.partitions,
                    "replication_factor": 1,
                    "configs": [{"name": key, "value": value} for key, value in step.configs.items()],
                }
            ],
        )
        if made["topics"][0]["error_code"]:
            raise Failure(f"creating topic {name} failed: {made}")
        topic_id = made["topics"][0]["topic_id"]
        self.variables.saved[f"{name}.id"] = topic_id
        if "@" not in step.name:
            self.player.shared[name] = topic_id
        wanted = [{"partition_index": index, "timestamp": -1} for index in range(step.partitions)]
        self.until(lambda: self.all_lead(name, wanted), f"{name} has leaders")

    def all_lead(self, name, wanted):
        listed = self.asked("ListOffsets", topics=[on_topic(name, partitions=wanted)])
        return not any(one["error_code"] for one in listed["topics"][0]["partitions"])

    def remove(self, step):
        name = self.variables.text(step.name)
        self.asked("DeleteTopics", topics=[{"name": name}], timeout_ms=10_000)
        self.until(lambda: self.is_unknown(name), f"{name} is deleted")

    def is_unknown(self, name):
        wanted = [{"partition_index": 0, "timestamp": -1}]
        listed = self.asked("ListOffsets", topics=[on_topic(name, partitions=wanted)])
        return listed["topics"][0]["partitions"][0]["error_code"] == 3

    def until(self, condition, sentence):
        deadline = time.monotonic() + READY_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise Failure(f"timed out after {READY_SECONDS} s, expected: {sentence}")
            time.sleep(PAUSE_SECONDS)

    def asked(self, api, **fields):
        return self.connection("a").ask(api, self.player.newest[api], self.variables.resolve(fields))


def awaits_producer_id(step, answer):
    """Both brokers ask for a retry with COORDINATOR_LOAD_IN_PROGRESS if a new producer id takes a moment, as on a busy machine."""
    return step.api == "InitProducerId" and has(answer, {"error_code": 14})


def has(answer, wanted):
    """Whether a response has these values at these paths."""
    try:
        return all(at_path(answer, path) == value for path, value in wanted.items())
    except KeyError, IndexError, TypeError:
        return False


def unknown_fields(case):
    """Names that no version of the request has: mistakes in the case."""
    known = {"name", "topic", "topic_id", "_tags"}
    return {
        name
        for step in case.steps
        if isinstance(step, Ask)
        for name in names_in(step.fields) - known - request(step.api).names()
    }


def names_in(value):
    """Every name in nested fields."""
    if isinstance(value, dict):
        return set(value) | {name for one in value.values() for name in names_in(one)}
    if isinstance(value, (list, tuple)):
        return {name for one in value for name in names_in(one)}
    return set()
