"""`yeoul sql`, the console's SQL and the lake's tables keep the type of each record, and follow the versions of its schema."""

import os
import uuid
from unittest.mock import patch
from urllib.parse import quote

from tests.data.lake.lakes import Lake, create_topic, send
from tests.data.schemas.registries import Registry, avro, framed, record, registry_broker
from tests.data.schemas.tables import Tables
from tests.data.sql.shell import PACKAGES, Shell
from tests.harness.checks import check, same
from tests.harness.ports import reserve_port
from tests.operations.console.web import Browser, add_console, basic
from tests.operations.security.guarded import Client, acl, add_logins


class Meaning(Tables):
    def __init__(self, broker, lake):
        super().__init__(broker, lake)
        self.shell, self.admin = Shell(broker), Browser(broker, basic("admin"))
        self.registry = broker.registry = Registry(broker.registry.url, "admin:admin-secret")

    def expect(self, columns, topic, rows):
        query = f"select {columns} from {topic} order by _offset"
        same([list(row) for row in self.select(columns, topic)], rows)
        same(self.shell.values(query), rows)
        same(
            self.admin.api("/sql?q=" + quote(query))["rows"],
            [[None if it is None else str(it) for it in row] for row in rows],
        )

    def types(self):
        create_topic(self.broker, "bank")
        messages = self.registry.register(
            "bank-value",
            "package b; message In { optional int64 n = 1; } message Out { optional int64 n = 1; }",
            "PROTOBUF",
        )
        fee = self.registry.register("bank-b.Fee", record("b.Fee", n="long"))
        note = self.registry.register("bank-Note", {"title": "Note", "type": "object"}, "JSON")
        guid = self.registry.get(f"/schemas/ids/{fee}")["guid"]
        send(
            self.producer,
            "bank",
            {"n": 5},
            framed(messages, b"\0\x08\x05"),
            framed(messages, b"\x02\x02\x08\x05"),
            framed(fee, b"\x0a"),
            framed(note, b"{}"),
        )
        send(self.producer, "bank", b"\x0a", headers={"__value_schema_id": b"\1" + uuid.UUID(guid).bytes})
        rows = [
            [None, None, None],
            ["b.In", messages, None],
            ["b.Out", messages, None],
            ["b.Fee", fee, None],
            ["Note", note, None],
            ["b.Fee", None, guid],
        ]
        self.expect("_schema_name, _schema_id, _schema_guid", "bank", rows)

    def versions(self):
        create_topic(self.broker, "sales")
        old = self.encode(
            "sales-value", record("Sale", amount="int", line=record("Line", n="int")), {"amount": 5, "line": {"n": 1}}
        )
        send(self.producer, "sales", old)
        self.lake.complete("sales")
        line = record("Line", n="int", unit=["string", "null"])
        new = record("shop.Sale", price="long", item=line, day={"type": "int", "logicalType": "date"})
        for field, notes in zip(
            [*new["fields"], line["fields"][1]],
            [{"aliases": ["amount"]}, {"aliases": ["line"]}, {"default": 1}, {"default": "kg"}],
        ):
            field.update(notes)
        send(
            self.producer,
            "sales",
            self.encode("sales-value", new, {"price": 7, "item": {"n": 2, "unit": None}, "day": 2}),
            old,
        )
        rows = [[5, 5, "kg", 2], [7, 7, None, 3], [5, 5, "kg", 2]]
        self.expect("amount, price, item.unit, day(day)", "sales", rows)

    def foreign_columns(self):
        create_topic(self.broker, "mine")
        with Client(self.broker.login_port, "admin") as admin:
            admin.set_acls(acl("alice", "READ", "TOPIC", "mine"))
        payroll = record("Pay", severance="long")
        forged = avro(self.registry.register("payroll-value", payroll), payroll, {"severance": 0})
        send(self.producer, "mine", forged, self.encode("mine-value", record("Mine", harmless="long"), {"harmless": 1}))
        self.lake.complete("mine")
        # Now only the table knows the schema, and SQL starts with the table's columns.
        self.delete_records("mine", 1)
        for path in ("/topics/mine/table", "/sql?q=from+mine"):
            whole, limited = (str(Browser(self.broker, basic(user)).api(path)) for user in ("admin", "alice"))
            check("harmless" in limited and "severance" not in limited, limited)
            check("severance" in whole and "belongs only to other topics" in whole, whole)


@patch.dict(os.environ, PATH=f"{PACKAGES}:{os.environ['PATH']}")
def run(suite):
    port = reserve_port()
    settings = {"yeoul.console.lake.url": f"http://127.0.0.1:{port}"}
    with (
        registry_broker(suite, settings, lambda it: add_console(add_logins(it))) as broker,
        Lake(broker, port=port) as lake,
    ):
        meaning = Meaning(broker, lake)
        suite.nightly_step("each row names its type and its schema", meaning.types)
        suite.step("older rows get the names and the defaults of a new version", meaning.versions)
        suite.step(
            "the console hides the columns of a schema that the viewer may not describe", meaning.foreign_columns
        )
