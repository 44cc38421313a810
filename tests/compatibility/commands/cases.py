"""The compared calls. A case consists of a tool, its arguments, and its standard input.

`{me}` is `kafka` or `yeoul`, so that each tool has its own topics, groups and directories. `{broker}` and `{controller}` are addresses.
"""

from dataclasses import dataclass

import pytest

CLASSES = {
    "topics": "org.apache.kafka.tools.TopicCommand",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "e2e-latency": "org.apache.kafka.tools.EndToEndLatency",
    "get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "groups": "org.apache.kafka.tools.GroupsCommand",
    "producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "share-consumer-perf-test": "org.apache.kafka.tools.ShareConsumerPerformance",
    "share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "storage": "kafka.tools.StorageTool",
    "streams-application-reset": "org.apache.kafka.tools.StreamsResetter",
    "streams-groups": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "verifiable-consumer": "org.apache.kafka.tools.VerifiableConsumer",
    "verifiable-producer": "org.apache.kafka.tools.VerifiableProducer",
    "verifiable-share-consumer": "org.apache.kafka.tools.VerifiableShareConsumer",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "client-metrics": "org.apache.kafka.tools.ClientMetricsCommand",
    "cluster": "org.apache.kafka.tools.ClusterTool",
    "features": "org.apache.kafka.tools.FeatureCommand",
    "dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "transactions": "org.apache.kafka.tools.TransactionsCommand",
    "reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
}


@dataclass(frozen=True, eq=False)
class Case:
    """One call. With `says`, the first line of standard error is compared too. With `shuffled`, the order of the lines is ignored. With
    `exact`, nothing is masked."""

    title: str
    tool: str
    arguments: str
    stdin: str = ""
    says: bool = False
    shuffled: bool = False
    exact: bool = False

    def words(self, me, broker, home):
        """The arguments for one of the tools."""
        controller = f"127.0.0.1:{broker.controller_port}"
        words = self.arguments.format(me=me, broker=broker.bootstrap, controller=controller, home=home).split(" ")
        return [word.replace("~", " ") for word in words if word]


ALL_FIELDS = " ".join(
    f"--formatter-property print.{field}=true"
    for field in ("timestamp", "partition", "offset", "delivery", "epoch", "headers", "key")
)


KEYED_LINES = ("--reader-property", "parse.key=true", "--reader-property", "key.separator=:")


DIRECTORY, OTHER_DIRECTORY = "AAAAAAAAAAAAAAAAAAAAZQ", "AAAAAAAAAAAAAAAAAAAAZg"


def each(cases):
    """Runs a test for each case, with its title as the id."""
    return pytest.mark.parametrize("case", cases, ids=lambda case: case.title)
