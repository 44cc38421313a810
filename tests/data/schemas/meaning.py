"""`yeoul sql`, the console's SQL and the lake's tables keep the type of each record, and follow the versions of its schema."""

import uuid
from urllib.parse import quote

import pytest

from tests.data.schemas.tables import Tables
from tests.harness.console.web import Browser, add_console, basic, wait_for_console
from tests.harness.lakes import Lake, create_topic, send
from tests.harness.ports import reserve_port
from tests.harness.registries import Registry, avro, framed, record, registry_broker
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.sql_shell import Shell


class Meaning(Tables):
    def __init__(self, broker, lake):
        super().__init__(broker, lake)
        self.shell, self.admin = Shell(broker), Browser(broker, basic("admin"))
        self.registry = broker.registry = Registry(broker.registry.url, "admin:admin-secret")

    def expect(self, columns, topic, rows):
        query = f"select {columns} from {topic} order by _offset"
        assert [list(row) for row in self.select(columns, topic)] == rows
        assert self.shell.values(query) == rows
        assert self.admin.api("/sql?q=" + quote(query))["rows"] == [
            [None if it is None else str(it) for it in row] for row in rows
        ]


@pytest.fixture(scope="module")
def catalog_port():
    return reserve_port()


@pytest.fixture(scope="module")
def broker(duckdb_in_path, catalog_port):
    with registry_broker(
        {"yeoul.console.lake.url": f"http://127.0.0.1:{catalog_port}"}, lambda it: add_console(add_logins(it))
    ) as broker:
        wait_for_console(broker)
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker, catalog_port):
    with Lake(broker, port=catalog_port) as lake:
        yield lake


@pytest.fixture(scope="module")
def meaning(broker, shared_lake):
    return Meaning(broker, shared_lake)


@pytest.mark.nightly
def test_each_row_names_its_type_and_its_schema(broker, meaning):
    create_topic(broker, "bank")
    messages = meaning.registry.register(
        "bank-value",
        "package b; message In { optional int64 n = 1; } message Out { optional int64 n = 1; }",
        "PROTOBUF",
    )
    fee = meaning.registry.register("bank-b.Fee", record("b.Fee", n="long"))
    note = meaning.registry.register("bank-Note", {"title": "Note", "type": "object"}, "JSON")
    guid = meaning.registry.get(f"/schemas/ids/{fee}")["guid"]
    send(
        meaning.producer,
        "bank",
        {"n": 5},
        framed(messages, b"\0\x08\x05"),
        framed(messages, b"\x02\x02\x08\x05"),
        framed(fee, b"\x0a"),
        framed(note, b"{}"),
    )
    send(meaning.producer, "bank", b"\x0a", headers={"__value_schema_id": b"\1" + uuid.UUID(guid).bytes})
    rows = [
        [None, None, None],
        ["b.In", messages, None],
        ["b.Out", messages, None],
        ["b.Fee", fee, None],
        ["Note", note, None],
        ["b.Fee", None, guid],
    ]
    meaning.expect("_schema_name, _schema_id, _schema_guid", "bank", rows)


def test_older_rows_get_the_names_and_the_defaults_of_a_new_version(broker, lake, meaning):
    create_topic(broker, "sales")
    old = meaning.encode(
        "sales-value", record("Sale", amount="int", line=record("Line", n="int")), {"amount": 5, "line": {"n": 1}}
    )
    send(meaning.producer, "sales", old)
    lake.complete("sales")
    line = record("Line", n="int", unit=["string", "null"])
    new = record("shop.Sale", price="long", item=line, day={"type": "int", "logicalType": "date"})
    for field, notes in zip(
        [*new["fields"], line["fields"][1]],
        [{"aliases": ["amount"]}, {"aliases": ["line"]}, {"default": 1}, {"default": "kg"}],
        strict=True,
    ):
        field.update(notes)
    send(
        meaning.producer,
        "sales",
        meaning.encode("sales-value", new, {"price": 7, "item": {"n": 2, "unit": None}, "day": 2}),
        old,
    )
    rows = [[5, 5, "kg", 2], [7, 7, None, 3], [5, 5, "kg", 2]]
    meaning.expect("amount, price, item.unit, day(day)", "sales", rows)


def test_the_console_hides_the_columns_of_a_schema_that_the_viewer_may_not_describe(broker, lake, meaning):
    create_topic(broker, "mine")
    with Client(broker.login_port, "admin") as admin:
        admin.set_acls(acl("alice", "READ", "TOPIC", "mine"))
    payroll = record("Pay", severance="long")
    forged = avro(meaning.registry.register("payroll-value", payroll), payroll, {"severance": 0})
    send(
        meaning.producer, "mine", forged, meaning.encode("mine-value", record("Mine", harmless="long"), {"harmless": 1})
    )
    lake.complete("mine")
    # Now only the table knows the schema, and SQL starts with the table's columns.
    meaning.delete_records("mine", 1)

    for path in ("/topics/mine/table", "/sql?q=from+mine"):
        whole, limited = (str(Browser(broker, basic(user)).api(path)) for user in ("admin", "alice"))
        assert "harmless" in limited
        assert "severance" not in limited
        assert "severance" in whole
        assert "belongs only to other topics" in whole
