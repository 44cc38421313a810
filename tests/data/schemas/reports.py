"""Public bug reports about other registries, serializers and sinks. Each test names its report on GitHub."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from tests.data.schemas.commands import consume, produce
from tests.data.schemas.upserts import DEBEZIUM, Upserts
from tests.harness.lakes import send
from tests.harness.registries import avro, framed, record

TABLE = {"yeoul.table.enable": "true"}


class Reports(Upserts):
    def __init__(self, broker, lake):
        super().__init__(broker, lake)
        self.registry = broker.registry

    def proto(self, subject, body, **fields):
        return self.registry.register(subject, f'syntax = "proto3"; {body}', "PROTOBUF", **fields)

    def descriptor(self, number):
        return base64.b64decode(self.registry.get(f"/schemas/ids/{number}?format=serialized")["schema"])

    def same_id(self, subject, kind, first, second):
        number = self.registry.register(subject, first, kind)
        assert self.registry.ok("POST", f"/subjects/{subject}", {"schema": second, "schemaType": kind})["id"] == number
        assert self.registry.register(subject, second, kind) == number
        assert self.registry.get(f"/subjects/{subject}/versions") == [1]


@pytest.fixture(scope="module")
def reports(broker, shared_lake):
    return Reports(broker, shared_lake)


def test_relative_and_full_type_names_have_one_id(reports):
    """karapace#442, apicurio-registry#9477"""
    text = "package p; message A { message B {} map<string, %s> m = 1; } message C { optional %s b = 1; }"
    reports.same_id("relative", "PROTOBUF", text % ("B", "A.B"), text % (".p.A.B", ".p.A.B"))


def test_avros_redundant_spellings_are_removed(registry, reports):
    """redpanda#11912, #4970"""
    texts = (
        json.dumps(record("shop.Outer", inner={**record("Inner", n="int"), **it})) for it in ({"namespace": "shop"}, {})
    )
    reports.same_id("spelled", "AVRO", *texts)

    assert registry.get(f"/schemas/ids/{registry.register('primitive', {'type': 'string'})}")["schema"] == '"string"'


def test_no_repeated_definition_or_wrong_default_is_stored(registry):
    """redpanda#4297, schema-registry#603"""
    color = {"type": "enum", "name": "Color", "symbols": ["RED"]}
    number = registry.register("repeated", record("R", a=color, b=color))
    assert json.loads(registry.get(f"/schemas/ids/{number}")["schema"]) == record("R", a=color, b="Color")

    schema = {**record("R"), "fields": [{"name": "n", "type": ["int", "null"], "default": "null"}]}
    assert registry.call("POST", "/subjects/invalid/versions", {"schema": json.dumps(schema)})[0] == 422


def test_a_schema_with_references_has_a_descriptor(reports):
    """karapace#1263"""
    reports.proto("shop/size.proto", "enum Size { SMALL = 0; }")

    references = [{"name": "shop/size.proto", "subject": "shop/size.proto", "version": 1}]
    number = reports.proto("shirt", 'import "shop/size.proto"; message Shirt { Size size = 1; }', references=references)
    type_name = (
        descriptor_pb2.FileDescriptorProto.FromString(reports.descriptor(number)).message_type[0].field[0].type_name
    )
    assert type_name == ".Size"


def test_a_soft_deleted_version_says_so(registry):
    """karapace#1140"""
    registry.register("gone", record("Gone"))
    registry.ok("DELETE", "/subjects/gone")

    assert registry.get("/subjects/gone/versions/1?deleted=true").get("deleted") is True


def test_concurrent_schemas_get_distinct_ids(registry):
    """karapace#876"""
    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(lambda n: registry.register(f"racer{n}", record(f"Racer{n}")), range(12)))) == 12


def test_doubtful_indexes_select_no_neighbor(registry, reports):
    """schema-registry#2359, confluent-kafka-dotnet#2505"""
    reports.create("nested", TABLE)
    members = [
        "message A { int32 a = 1; } message B { string b = 1; } message C { string c = 1; }",
        "map<string, bool> m = 1;",
    ]
    number = reports.proto("nested-value", f"message Outer {{ {' '.join(members)} }}")
    # The application's file declares the map first, and gets the same id.
    file = descriptor_pb2.FileDescriptorProto.FromString(reports.descriptor(number))
    file.message_type[0].nested_type.sort(key=lambda it: not it.options.map_entry)

    types = (
        descriptor_pool.DescriptorPool()
        .AddSerializedFile(file.SerializeToString())
        .message_types_by_name["Outer"]
        .nested_types
    )
    client = SchemaRegistryClient({"url": registry.url})
    context = SerializationContext("nested", MessageField.VALUE)
    messages = [
        message_factory.GetMessageClass(kind)(**it)
        for kind, it in zip(list(types)[1:], [{"a": 7}, {"b": "x"}, {"c": "y"}], strict=True)
    ]
    values = [ProtobufSerializer(type(it), client)(it, context) for it in messages]
    assert [it[:8] for it in values] == [framed(number, bytes([4, 0, 2 * index])) for index in (1, 2, 3)]

    reversed_indexes = framed(number, b"\4\2\0\x08\x07")
    send(reports.producer, "nested", *values, reversed_indexes)
    reports.expect("nested", "_offset,a,c", [(0, 7, None), (2, None, "y")])
    errors = reports.duckdb.sql('select _value from lake.topics."nested.errors" order by _offset').fetchall()
    assert errors == [(values[1],), (reversed_indexes,)]


def test_a_value_that_is_only_bytes_has_no_length(registry, reports):
    """schema-registry#1411"""
    reports.create("bare", {})
    plain = registry.register("plain", '"bytes"')
    decimal = registry.register("bare-value", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2})
    send(reports.producer, "bare", framed(plain, b"\2\5"), framed(decimal, b"\2\5"))
    produce(reports.shell, "bare", "5.17", "--value-schema=latest")

    assert [it.strip(b'"') for it in consume(reports.shell, "bare", 3).split()] == [b"AgU=", b"5.17", b"5.17"]


def test_a_recursive_json_schema_reaches_no_limit(registry, reports):
    """schema-registry#3779"""
    reports.create("tree", TABLE)
    schema = {"type": "object", "properties": {"n": {"type": "integer"}, "parent_category": {"$ref": "#"}}}
    for version in ("first", "second"):
        number = registry.register("tree-value", {**schema, "description": version}, "JSON")
        send(reports.producer, "tree", framed(number, b'{"n":1,"parent_category":{"n":2}}'))
    reports.expect("tree", "_offset,n", [(0, 1), (1, 1)])

    properties = reports.lake.pyiceberg("tree").properties
    assert properties.get("yeoul.schema-warnings", "") == ""

    writers = json.loads(properties["yeoul.profile"])["writers"]["by_id"].values()
    assert [len(it["records"] or []) for it in writers] == [1, 1]


@pytest.mark.nightly
def test_empty_and_recursive_messages_become_rows(reports):
    """iceberg#14697, #16212"""
    reports.create("arms", TABLE)
    text = """import "google/protobuf/struct.proto"; message Event { oneof arm { Mark on = 1; Mark off = 2; }
        repeated Event parts = 3; google.protobuf.Struct extra = 4; } message Mark { %s }"""
    for fields, lines in (
        ("", '{"on":{}}\n{"off":{},"parts":[{"parts":[{"extra":{"k":"deep"}}]}]}'),
        ("int32 n = 1;", '{"on":{"n":3}}'),
    ):
        produce(reports.shell, "arms", lines, f"--value-schema={reports.proto('arms-value', text % fields)}")
        reports.lake.complete("arms")

    rows = reports.duckdb.sql(
        'select "on".n, off.n, parts[1].parts[1].extra.k from lake.topics.arms order by _offset'
    ).fetchall()
    assert rows == [(0, None, None), (None, 0, "deep"), (3, None, None)]
    assert len(reports.lake.pyiceberg("arms").scan().to_arrow()) == 3


@pytest.mark.nightly
def test_null_stays_null_and_a_key_has_one_row(registry, reports):
    """iceberg#17652, iceberg-kafka-connect#260, #318"""
    reports.create("changes", DEBEZIUM)
    row = record("Row", id="int", nothing="null", state=["string", "null"])
    row["fields"][-1]["default"] = "new"
    schema = record("Envelope", before=["null", row], after=["null", "Row"], op="string")
    number = registry.register("changes-value", schema)
    for events in (
        [("r", 1, "a"), ("c", 1, "a"), ("r", 2, "a"), ("r", 3, "a")],
        [("u", 1, None), ("d", 2, None), ("d", 3, None), ("c", 3, "b")],
    ):
        for op, key, state in events:
            event = {"op": op, "before" if op == "d" else "after": {"id": key, "state": state}}
            send(reports.producer, "changes", avro(number, schema, event), key=str(key))
        reports.lake.complete("changes")
    reports.expect("changes", "id,state", [(1, None), (3, "b")])
