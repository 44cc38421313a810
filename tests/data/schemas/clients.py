"""Real serializers and Yeoul's commands read each other's records, in all three formats.

The programs in go/ and javascript/ take `BROKER REGISTRY TOPIC`, and then `write TYPE SCHEMA JSON` or `read COUNT`.
"""

import json
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format

from tests.data.schemas.commands import consume, produce
from tests.harness.clients import javascript_client
from tests.harness.clients.builds import HOME, built
from tests.harness.protobuf_messages import message_class
from tests.harness.registries import SECONDS_MAX, record

FOLDER = Path(__file__).resolve().parent
KINDS = ["AVRO", "PROTOBUF", "JSON"]
NAMES = ["python", "yeoul", "franz", "kafkajs"]


def schema(kind, topic):
    """Each topic has another schema, so its first writer decides which text the registry stores."""
    properties = {"item": {"type": "string"}, "units": {"type": "integer"}}
    return {
        "AVRO": json.dumps({**record("Order", item="string", units="int"), "namespace": topic}),
        "PROTOBUF": f'syntax = "proto3"; package {topic}; message Order {{ string item = 1; int32 units = 2; }}',
        "JSON": json.dumps({"title": topic, "type": "object", "properties": properties}),
    }[kind]


class Python:
    """Confluent's serializers. The reader has its own client, so that it fetches the schemas."""

    def __init__(self, shell, name="python", settings=None):
        self.shell, self.name, self.settings = shell, name, settings
        self.writing, self.reading = (SchemaRegistryClient({"url": shell.broker.registry.url}) for _ in range(2))
        self.producer = shell.producer(**{"enable.idempotence": False})

    def write(self, topic, kind, value):
        if kind == "PROTOBUF":
            value = message_class(topic)(**value)
            serializer = ProtobufSerializer(type(value), self.writing, self.settings)
        else:
            make = AvroSerializer if kind == "AVRO" else JSONSerializer
            serializer = make(schema_registry_client=self.writing, schema_str=schema(kind, topic), conf=self.settings)
        context = SerializationContext(topic, MessageField.VALUE, [])
        self.producer.produce(topic, serializer(value, context), headers=context.headers)
        self.producer.list_topics(topic, SECONDS_MAX)
        assert self.producer.flush(SECONDS_MAX) == 0

    def read(self, topic, kind, count):
        consumer = Consumer(
            {"bootstrap.servers": self.shell.broker.bootstrap, "group.id": "unused", "enable.auto.commit": False}
        )
        consumer.assign([TopicPartition(topic, 0, 0)])
        records = consumer.consume(count, SECONDS_MAX)
        consumer.close()
        decode = {
            "AVRO": AvroDeserializer(self.reading),
            "JSON": JSONDeserializer(None, schema_registry_client=self.reading),
            "PROTOBUF": ProtobufDeserializer(message_class(topic), schema_registry_client=self.reading),
        }[kind]
        values = [decode(it.value(), SerializationContext(topic, MessageField.VALUE, it.headers())) for it in records]
        return [json_format.MessageToDict(value) for value in values] if kind == "PROTOBUF" else values


class Commands:
    name = "yeoul"

    def __init__(self, shell):
        self.shell = shell

    def write(self, topic, kind, value):
        produce(self.shell, topic, json.dumps(value), "--value-schema", schema(kind, topic))

    def read(self, topic, _kind, count):
        values = [json.loads(line) for line in consume(self.shell, topic, count).splitlines()]
        assert self.shell.rows(f"select item, units from {topic} order by _offset") == values
        return values


class Program:
    def __init__(self, shell, name, *command):
        self.name, self.command = name, [*command, shell.broker.bootstrap, shell.broker.registry.url]

    def call(self, *words):
        done = subprocess.run([*self.command, *words], capture_output=True, text=True, timeout=SECONDS_MAX)
        assert done.returncode == 0, f"{self.name} {words}: {done.stderr}"
        return done.stdout

    def write(self, topic, kind, value):
        self.call(topic, "write", kind, schema(kind, topic), json.dumps(value))

    def read(self, topic, _kind, count):
        return [json.loads(line) for line in self.call(topic, "read", str(count)).splitlines()]


def programs(shell):
    def build(path):
        subprocess.run(["go", "build", "-o", path], cwd=FOLDER / "go", check=True, timeout=1200)

    javascript_client.install(FOLDER / "javascript", HOME / "schemas")
    return [
        Program(shell, "franz", built("schemas", list((FOLDER / "go").iterdir()), build)),
        Program(shell, "kafkajs", "node", HOME / "schemas" / "main.mjs"),
    ]


def exchange(shell, kind, writers, readers):
    topic = "_".join([kind.lower(), *(writer.name for writer in writers)])
    shell.create(topic)
    values = [{"item": f"{writer.name} 여울", "units": -index - 1} for index, writer in enumerate(writers)]
    for writer, value in zip(writers, values, strict=True):
        writer.write(topic, kind, value)
    for reader in readers:
        assert (reader.name, reader.read(topic, kind, len(values))) == (reader.name, values)
    assert shell.broker.registry.get(f"/subjects/{topic}-value/versions") == [1]


@pytest.fixture(scope="module")
def clients(shell):
    return [Python(shell), Commands(shell)]


@pytest.fixture(scope="module")
def four_clients(shell, clients):
    return {client.name: client for client in [*clients, *programs(shell)]}


@pytest.fixture(scope="module")
def header_writer(shell):
    return Python(shell, "headers", {"schema.id.serializer": header_schema_id_serializer})


@pytest.mark.parametrize("kind", KINDS)
def test_python_and_the_commands_share_a_schema_also_with_a_guid_in_a_header(shell, clients, header_writer, kind):
    exchange(shell, kind, [*clients, header_writer], clients)


@pytest.mark.nightly
@pytest.mark.parametrize("first", NAMES)
@pytest.mark.parametrize("kind", KINDS)
def test_four_clients_read_each_others_records_after_the_first_has_registered(shell, four_clients, kind, first):
    start = NAMES.index(first)
    writers, readers = NAMES[start:] + NAMES[:start], NAMES
    # KafkaJS omits Protobuf's message indexes, so Python and franz-go cannot read its records with any registry.
    if kind == "PROTOBUF" and first == "kafkajs":
        readers = ["kafkajs", "yeoul"]
    elif kind == "PROTOBUF":
        writers.remove("kafkajs")

    exchange(shell, kind, [four_clients[name] for name in writers], [four_clients[name] for name in readers])
