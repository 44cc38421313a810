"""Public bug reports about other registries, serializers and sinks. Each step names its report on GitHub."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from tests.data.lake.lakes import Lake, send
from tests.data.schemas.commands import consume, produce
from tests.data.schemas.registries import avro, framed, record, registry_broker
from tests.data.schemas.upserts import DEBEZIUM, Upserts
from tests.harness.checks import same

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
        same(self.registry.ok("POST", f"/subjects/{subject}", {"schema": second, "schemaType": kind})["id"], number)
        same(
            (self.registry.register(subject, second, kind), self.registry.get(f"/subjects/{subject}/versions")),
            (number, [1]),
        )

    def relative_names(self):
        text = "package p; message A { message B {} map<string, %s> m = 1; } message C { optional %s b = 1; }"
        self.same_id("relative", "PROTOBUF", text % ("B", "A.B"), text % (".p.A.B", ".p.A.B"))

    def avro_spellings(self):
        texts = (
            json.dumps(record("shop.Outer", inner={**record("Inner", n="int"), **it}))
            for it in ({"namespace": "shop"}, {})
        )
        self.same_id("spelled", "AVRO", *texts)
        same(
            self.registry.get(f"/schemas/ids/{self.registry.register('primitive', {'type': 'string'})}")["schema"],
            '"string"',
        )

    def invalid_avro(self):
        color = {"type": "enum", "name": "Color", "symbols": ["RED"]}
        number = self.registry.register("repeated", record("R", a=color, b=color))
        same(json.loads(self.registry.get(f"/schemas/ids/{number}")["schema"]), record("R", a=color, b="Color"))
        schema = {**record("R"), "fields": [{"name": "n", "type": ["int", "null"], "default": "null"}]}
        same(self.registry.call("POST", "/subjects/invalid/versions", {"schema": json.dumps(schema)})[0], 422)

    def references(self):
        self.proto("shop/size.proto", "enum Size { SMALL = 0; }")
        references = [{"name": "shop/size.proto", "subject": "shop/size.proto", "version": 1}]
        number = self.proto(
            "shirt", 'import "shop/size.proto"; message Shirt { Size size = 1; }', references=references
        )
        same(
            descriptor_pb2.FileDescriptorProto.FromString(self.descriptor(number)).message_type[0].field[0].type_name,
            ".Size",
        )

    def soft_deletion(self):
        self.registry.register("gone", record("Gone"))
        self.registry.ok("DELETE", "/subjects/gone")
        same(self.registry.get("/subjects/gone/versions/1?deleted=true").get("deleted"), True)

    def distinct_ids(self):
        with ThreadPoolExecutor(4) as pool:
            same(len(set(pool.map(lambda n: self.registry.register(f"racer{n}", record(f"Racer{n}")), range(12)))), 12)

    def indexes(self):
        self.create("nested", TABLE)
        members = [
            "message A { int32 a = 1; } message B { string b = 1; } message C { string c = 1; }",
            "map<string, bool> m = 1;",
        ]
        number = self.proto("nested-value", f"message Outer {{ {' '.join(members)} }}")
        # The application's file declares the map first, and gets the same id.
        file = descriptor_pb2.FileDescriptorProto.FromString(self.descriptor(number))
        file.message_type[0].nested_type.sort(key=lambda it: not it.options.map_entry)
        types = (
            descriptor_pool.DescriptorPool()
            .AddSerializedFile(file.SerializeToString())
            .message_types_by_name["Outer"]
            .nested_types
        )
        client, context = (
            SchemaRegistryClient({"url": self.registry.url}),
            SerializationContext("nested", MessageField.VALUE),
        )
        messages = [
            message_factory.GetMessageClass(kind)(**it)
            for kind, it in zip(list(types)[1:], [{"a": 7}, {"b": "x"}, {"c": "y"}], strict=True)
        ]
        values = [ProtobufSerializer(type(it), client)(it, context) for it in messages]
        same([it[:8] for it in values], [framed(number, bytes([4, 0, 2 * index])) for index in (1, 2, 3)])
        reversed_indexes = framed(number, b"\4\2\0\x08\x07")
        send(self.producer, "nested", *values, reversed_indexes)
        self.expect("nested", "_offset,a,c", [(0, 7, None), (2, None, "y")])
        same(
            self.duckdb.sql('select _value from lake.topics."nested.errors" order by _offset').fetchall(),
            [(values[1],), (reversed_indexes,)],
        )

    def bare_bytes(self):
        self.create("bare", {})
        plain = self.registry.register("plain", '"bytes"')
        decimal = self.registry.register(
            "bare-value", {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
        )
        send(self.producer, "bare", framed(plain, b"\2\5"), framed(decimal, b"\2\5"))
        produce(self.shell, "bare", "5.17", "--value-schema=latest")
        same([it.strip(b'"') for it in consume(self.shell, "bare", 3).split()], [b"AgU=", b"5.17", b"5.17"])

    def empty_and_recursive(self):
        self.create("arms", TABLE)
        text = """import "google/protobuf/struct.proto"; message Event { oneof arm { Mark on = 1; Mark off = 2; }
            repeated Event parts = 3; google.protobuf.Struct extra = 4; } message Mark { %s }"""
        for fields, lines in (
            ("", '{"on":{}}\n{"off":{},"parts":[{"parts":[{"extra":{"k":"deep"}}]}]}'),
            ("int32 n = 1;", '{"on":{"n":3}}'),
        ):
            produce(self.shell, "arms", lines, f"--value-schema={self.proto('arms-value', text % fields)}")
            self.lake.complete("arms")
        rows = self.duckdb.sql(
            'select "on".n, off.n, parts[1].parts[1].extra.k from lake.topics.arms order by _offset'
        ).fetchall()
        same(rows, [(0, None, None), (None, 0, "deep"), (3, None, None)])
        same(len(self.lake.pyiceberg("arms").scan().to_arrow()), 3)

    def recursive_json(self):
        self.create("tree", TABLE)
        schema = {"type": "object", "properties": {"n": {"type": "integer"}, "parent_category": {"$ref": "#"}}}
        for version in ("first", "second"):
            number = self.registry.register("tree-value", {**schema, "description": version}, "JSON")
            send(self.producer, "tree", framed(number, b'{"n":1,"parent_category":{"n":2}}'))
        self.expect("tree", "_offset,n", [(0, 1), (1, 1)])
        properties = self.lake.pyiceberg("tree").properties
        same(properties.get("yeoul.schema-warnings", ""), "")
        writers = json.loads(properties["yeoul.profile"])["writers"]["by_id"].values()
        same([len(it["records"] or []) for it in writers], [1, 1])

    def changes(self):
        self.create("changes", DEBEZIUM)
        row = record("Row", id="int", nothing="null", state=["string", "null"])
        row["fields"][-1]["default"] = "new"
        schema = record("Envelope", before=["null", row], after=["null", "Row"], op="string")
        number = self.registry.register("changes-value", schema)
        for events in (
            [("r", 1, "a"), ("c", 1, "a"), ("r", 2, "a"), ("r", 3, "a")],
            [("u", 1, None), ("d", 2, None), ("d", 3, None), ("c", 3, "b")],
        ):
            for op, key, state in events:
                event = {"op": op, "before" if op == "d" else "after": {"id": key, "state": state}}
                send(self.producer, "changes", avro(number, schema, event), key=str(key))
            self.lake.complete("changes")
        self.expect("changes", "id,state", [(1, None), (3, "b")])


def run(suite):
    with registry_broker(suite) as broker, Lake(broker) as lake:
        reports = Reports(broker, lake)
        suite.step(
            "karapace#442, apicurio-registry#9477: relative and full type names have one id", reports.relative_names
        )
        suite.step("redpanda#11912, #4970: Avro's redundant spellings are removed", reports.avro_spellings)
        suite.step(
            "redpanda#4297, schema-registry#603: no repeated definition or wrong default is stored",
            reports.invalid_avro,
        )
        suite.step("karapace#1263: a schema with references has a descriptor", reports.references)
        suite.step("karapace#1140: a soft-deleted version says so", reports.soft_deletion)
        suite.step("karapace#876: concurrent schemas get distinct ids", reports.distinct_ids)
        suite.step(
            "schema-registry#2359, confluent-kafka-dotnet#2505: doubtful indexes select no neighbor", reports.indexes
        )
        suite.step("schema-registry#1411: a value that is only bytes has no length", reports.bare_bytes)
        suite.step("schema-registry#3779: a recursive JSON Schema reaches no limit", reports.recursive_json)
        suite.nightly_step(
            "iceberg#14697, #16212: empty and recursive messages become rows", reports.empty_and_recursive
        )
        suite.nightly_step(
            "iceberg#17652, iceberg-kafka-connect#260, #318: null stays null, and a key has one row", reports.changes
        )
