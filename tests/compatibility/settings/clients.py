"""The clients that change and read the settings of a broker."""

import re
import warnings

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, ResourceType

from tests.compatibility.settings.cases import CLASSES, Case

SECONDS_MAX = 60


class Settings:
    """A broker, and the clients that change its settings."""

    def __init__(self, broker, tools):
        self.broker = broker
        self.tools = tools
        self.answers = {}
        self.admin = AdminClient({"bootstrap.servers": broker.bootstrap, "log_level": 0})

    def call(self, case, among=()):
        """Calls a tool, and checks its output and exit code.

        `among` is a list of cases that build on each other. Those before `case` run first, unless they have run already.
        """
        self.run_once(among[: among.index(case) + 1] if among else [case])

        code, out, error = self.answers[case]
        lines = [*out.splitlines(), *error.splitlines()]
        assert (code != 0) == case.fails, f"the tool exited with {code}: {out[-500:]}{error[-500:]}"

        for wanted in case.expected:
            assert any(re.fullmatch(wanted, line) for line in lines), f"no line matches {wanted!r}: {lines}"
        assert not case.absent or case.absent not in lines, f"the output still contains {case.absent}: {lines}"

    def run_once(self, cases):
        """Runs those of the cases that have not run yet."""
        for case in cases:
            if case not in self.answers:
                self.answers[case] = self.tools.call(CLASSES[case.tool], case.words(self.broker), "")

    def create(self, topic, settings=None):
        """Creates a topic with one partition."""
        made = self.admin.create_topics([NewTopic(topic, 1, 1, config=settings or {})])
        made[topic].result(SECONDS_MAX)

    def set(self, kind, name, settings):
        """Replaces all settings of a resource with AlterConfigs."""
        resource = ConfigResource(kind, name, set_config=settings)
        # The tests call the deprecated `alter_configs` deliberately.
        with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
            self.admin.alter_configs([resource])[resource].result(SECONDS_MAX)

    def all_brokers(self, arguments):
        """Changes the default settings of all brokers with Kafka's tool. librdkafka does not support this."""
        self.call(Case("", "configs", "--bootstrap-server {broker} --alter --broker-defaults " + arguments))

    def send(self, topic, size, **settings):
        """Sends a record. Returns the name of the error, or the record's timestamp."""
        told = []
        producer = Producer(
            {
                "bootstrap.servers": self.broker.bootstrap,
                "message.timeout.ms": 10000,
                "retries": 0,
                "log_level": 0,
                "message.max.bytes": 10_000_000,
                "enable.metrics.push": False,
                **settings,
            }
        )
        producer.produce(
            topic, b"x" * size, timestamp=1_000_000, on_delivery=lambda error, message: told.append((error, message))
        )
        producer.flush(30)
        assert told, "the producer reported no result for the record"

        error, message = told[0]
        return error.name() if error else message.timestamp()

    def own(self, topic):
        """Returns the settings that were set for the topic itself."""
        resource = ConfigResource(ResourceType.TOPIC, topic)
        entries = self.admin.describe_configs([resource])[resource].result(SECONDS_MAX)
        return {name: entry.value for name, entry in entries.items() if entry.source == 1}
