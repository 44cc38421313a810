"""One Connect worker copies a table of PostgreSQL with each converter and each usual transform of Debezium. All upsert tables equal it."""

import contextlib
import http.server
import itertools
import json
import threading

import pytest

from tests.data.schemas.postgres import SECONDS_MAX, lines
from tests.data.schemas.upserts import PROPERTIES
from tests.harness.checks import wait_until
from tests.harness.connect import Worker
from tests.harness.lakes import Lake, create_topic
from tests.harness.ports import reserve_port
from tests.harness.postgres import connector, converters, database, plugins
from tests.harness.program import write_properties
from tests.harness.registries import registry_broker

pytestmark = [pytest.mark.nightly, pytest.mark.area("upserts")]

FLAT = {"transforms.flat.type": "io.debezium.transforms.ExtractNewRecordState"}
DELETES = "transforms.flat.delete.tombstone.handling.mode"
# With the value of `yeoul.table.envelope`.
TRANSFORMS = {
    "events": ("debezium", {"tombstones.on.delete": "false"}),
    "flat": (
        "debezium",
        {
            **FLAT,
            "transforms": "flat,key",
            DELETES: "tombstone",
            "transforms.key.field": "id",
            "transforms.key.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
        },
    ),
    "marked": (
        "auto",
        {
            **FLAT,
            "transforms": "route,flat",
            DELETES: "rewrite",
            "transforms.flat.add.fields": "op,table,source.ts_ms",
            "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
            "transforms.route.topic.regex": "(.*)",
            "transforms.route.topic.replacement": "$1",
        },
    ),
}
COLUMNS = "id,op,price,ratio,day,seen,body"
# PostgreSQL stores `body` out of line in each even row.
CREATE = """create table goods (id int primary key, op text, price numeric(12, 2), ratio numeric, day date, seen timestamp(3), body text);
            alter table goods alter body set storage external; create publication dbz_publication for all tables;"""
INSERT = """insert into goods select n, 'd', n - 19.9, n + 0.125, date '2024-02-28' + n, timestamp '2024-02-28 12:34:56' + n * interval '1 hour',
            repeat(md5(n::text), 1 + 200 * (1 - n % 2)) from generate_series({}, {}) n;"""
CHANGES = """update goods set price = price + 0.01 where id % 3 = 0; update goods set op = null, price = null, day = null where id % 7 = 0;
             delete from goods where id % 5 = 0; update goods set id = -id where id in (1, 21);"""


def variants(registry, apicurio):
    """Returns the settings of each converter, and those that the connector needs with it."""
    plain, confluent = {"": "org.apache.kafka.connect.json.JsonConverter"}, {".schema.registry.url": registry}
    return {
        "typed": (plain, {}),
        "plain": ({**plain, ".schemas.enable": "false"}, {"decimal.handling.mode": "string"}),
        "cloud": (plain, {"value.converter": "io.debezium.converters.CloudEventsConverter"}),
        "avro": ({"": "io.confluent.connect.avro.AvroConverter", **confluent}, {}),
        # This converter drops the names of Debezium's own types. Without wrappers, it also writes null as 0.
        "protobuf": (
            {"": "io.confluent.connect.protobuf.ProtobufConverter", ".wrapper.for.nullables": "true", **confluent},
            {"time.precision.mode": "connect"},
        ),
        "apicurio": (
            {
                "": "io.apicurio.registry.utils.converter.AvroConverter",
                ".apicurio.registry.url": apicurio,
                ".apicurio.registry.auto-register": "true",
            },
            {},
        ),
    }


@contextlib.contextmanager
def apicurio_api(registry):
    """Yields a URL that passes the registrations of Apicurio's converter on to Confluent's API, as Apicurio's registry offers both."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            subject, content = request["artifactId"], request["firstVersion"]["content"]
            references = [
                {"name": it["name"], "subject": it["artifactId"], "version": int(it["version"])}
                for it in content.get("references", [])
            ]
            number = registry.register(subject, content["content"], references=references)
            body = json.dumps(
                {"version": {"artifactId": subject, "version": "1", "globalId": number, "contentId": number}}
            ).encode()
            self.send_response_only(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    with http.server.ThreadingHTTPServer(("127.0.0.1", reserve_port()), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/apis/registry/v3"
        finally:
            server.shutdown()


def prepare(broker, port, apicurio):
    """Creates the topics. Returns them, and the worker."""
    files = {}
    for (kind, (converter, own)), (shape, (envelope, transforms)) in itertools.product(
        variants(broker.registry.url, apicurio).items(), TRANSFORMS.items()
    ):
        if kind == "cloud" and shape != "events":
            continue
        name = f"{kind}_{shape}"
        settings = {f"{part}.converter{key}": value for part in ("key", "value") for key, value in converter.items()}
        settings |= {
            **connector(port),
            "name": name,
            "topic.prefix": name,
            "slot.name": name,
            "topic.delimiter": "_",
            **own,
            **transforms,
        }
        create_topic(broker, f"{name}_public_goods", 2, mode="upsert", envelope=envelope)
        files[f"{name}_public_goods"] = write_properties(broker.home / f"{name}.properties", settings)
    properties = {f"{part}.converter": "org.apache.kafka.connect.json.JsonConverter" for part in ("key", "value")}
    properties |= {
        "bootstrap.servers": broker.bootstrap,
        "plugin.path": f"{plugins()},{converters()}",
        "plugin.discovery": "only_scan",
        "offset.storage.file.filename": broker.home / "converter-offsets",
    }
    return list(files), Worker(broker.home, "converters", "Standalone", properties, files.values())


def rows(duckdb, table):
    """JSON without a schema has times as numbers."""
    times = "date '1970-01-01' + day::int,epoch_ms(seen)" if table.startswith("plain") else "day,seen::timestamp"
    columns = COLUMNS.replace("day,seen", times).replace("ratio", "ratio::double")
    return lines(duckdb.sql(f"select {columns} from lake.topics.{table}").fetchall())


@pytest.fixture
def broker():
    with registry_broker(PROPERTIES) as broker:
        yield broker


def test_postgresql_equals_its_tables_with_each_converter_and_usual_transform(broker):
    port, flags = reserve_port(), ["--topics", ".*_goods", "--schema-registry", broker.registry.url]
    with database(port) as sql, apicurio_api(broker.registry) as apicurio, Lake(broker, *flags) as lake:
        sql(CREATE + INSERT.format(0, 19))
        tables, worker = prepare(broker, port, apicurio)
        duckdb = lake.duckdb().execute("set timezone = 'UTC'")

        def is_equal(table):
            assert worker.check_running(), worker.last_words()
            assert "FAILED" not in dict(worker.states()), worker.last_words()
            return '"price"' in json.dumps(lake.complete(table)["schemas"]) and rows(duckdb, table) == source

        with worker:
            for change in ("", INSERT.format(20, 39) + CHANGES):
                source = sorted(sql(f"{change} select {COLUMNS} from goods").splitlines())
                for table in tables:
                    wait_until(
                        lambda table=table: is_equal(table), SECONDS_MAX, f"{table} has the rows of PostgreSQL", pause=1
                    )
        with_problems = [
            table
            for table in tables
            if lake.complete(table)["properties"].keys() & {"yeoul.warnings", "yeoul.error-rows"}
        ]
        assert with_problems == []

    print(f"{len(tables)} tables")
