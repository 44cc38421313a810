"""`yeoul consume`, `produce` and `sql` with schemas, and with registries that fail or attack."""

import base64
import contextlib
import itertools
import json
import ssl
import struct
import subprocess
import threading
from datetime import UTC, date, datetime
from decimal import Decimal
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.data.lake.lakes import Lake
from tests.data.schemas.registries import SECONDS_MAX, avro, framed, record, registry_broker
from tests.data.sql.shell import Shell
from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same
from tests.operations.security.guarded import Client, acl, add_logins
from tests.operations.security.secured import jaas, openssl

SALE = record(
    "Sale",
    price={"type": "bytes", "logicalType": "decimal", "precision": 22, "scale": 2},
    day={"type": "int", "logicalType": "date"},
    sold={"type": "long", "logicalType": "timestamp-micros"},
    code="bytes",
    rate="double",
    note=["null", "string"],
    tags={"type": "map", "values": "int"},
)
VALUE = {
    "price": Decimal("12345678901234567890.10"),
    "day": date(2026, 12, 1),
    "sold": datetime(2026, 12, 1, 2, 3, 4, 5, UTC),
    "code": b"\xff",
    "rate": float("inf"),
    "note": None,
    "tags": {"a": 1},
}
TEXT = '{"price":12345678901234567890.10,"day":"2026-12-01","sold":"2026-12-01T02:03:04.000005Z","code":"/w==","rate":"Infinity","note":null,"tags":{"a":1}}'
UNITS = record("Units", units="int")
KEYS = "--formatter-property=print.key=true"
PASSWORD = "s3,c@r/et"


def output(done, code=0, says=None):
    """The output of a command that ends with this code, and has this message or none."""
    messages = "\n".join(line for line in done.stderr.decode().splitlines() if not line.startswith("Processed a total"))
    check(
        done.returncode == code and (says in messages if says else not messages),
        f"expected {code} and {says!r}: {done}",
    )
    check(PASSWORD not in messages and "\x1b" not in messages, messages)
    return done.stdout


def consume(shell, topic, count, *flags, name="consume", **expected):
    return output(
        shell.yeoul(name, "--topic", topic, "--from-beginning", f"--max-messages={count}", *flags), **expected
    )


def produce(shell, topic, lines, *flags, **expected):
    output(
        shell.yeoul("produce", "--topic", topic, "--request-timeout-ms=30000", *flags, stdin=lines.encode()), **expected
    )


@contextlib.contextmanager
def other_registry(answer, tls=None):
    """Serves `answer(request)`, which returns a status and JSON. Gives the flag for this registry."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, body = answer(self)
            with contextlib.suppress(OSError):
                body = json.dumps(body).encode()
                self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield f"--schema-registry={'https' if tls else 'http'}://alice:{PASSWORD}@127.0.0.1:{server.server_port}/base/"
        server.shutdown()


def honest(request):
    """Has a schema with a reference, and needs a login."""
    if request.headers["Authorization"] != "Basic " + base64.b64encode(f"alice:{PASSWORD}".encode()).decode():
        return 401, {}
    return {
        "/base/schemas/ids/900": (
            200,
            {
                "schema": json.dumps(record("Box", box="Units")),
                "references": [{"name": "Units", "subject": "a/b", "version": 2}],
            },
        ),
        "/base/subjects/a%2Fb/versions/2?deleted=true": (200, {"schema": json.dumps(UNITS)}),
    }.get(request.path, (404, {"error_code": 404}))


def types(shell):
    """keys, decimals and times stay exact in consume, produce and SQL"""
    same([shell.broker.registry.register(*pair) for pair in [("sales-key", '"string"'), ("sales-value", SALE)]], [1, 2])
    key, value = avro(1, "string", "ab"), avro(2, SALE, VALUE)
    shell.fill("sales", [{"key": key, "value": value}], configs={"yeoul.table.enable": "true"})
    same(consume(shell, "sales", 1, KEYS).decode(), f'"ab"\t{TEXT}\n')
    check(
        f'"key":"ab","value":{TEXT}' in consume(shell, "sales", 1, "--output=json").decode(),
        "JSON output has the exact value",
    )
    produce(
        shell,
        "sales",
        f'ab\t{TEXT}\n"ab"\t-',
        "--key-schema=1",
        "--value-schema=latest",
        "--reader-property=null.marker=-",
    )
    same(
        consume(shell, "sales", 3, KEYS, "--schema-registry=none"),
        b"".join(key + b"\t" + it + b"\n" for it in [value, value, b"null"]),
    )
    query = "select sum(price)::text, max(day + 1)::text, epoch_us(max(sold)) % 10, hex(max(code)), isinf(max(rate)), count(note), max(_key) from sales"
    same(shell.values(query), [["24691357802469135780.20", "2026-12-02", 5, "FF", True, 0, "ab"]])


def raw_bytes(shell):
    """the names of Kafka's tool print the bytes"""
    raw, script = avro(2, SALE, VALUE) + b"\n", shell.home / "kafka-console-consumer.sh"
    script.symlink_to(yeoul_binary())
    words = shell.command("", "--topic=sales", "--partition=0", "--from-beginning", "--max-messages=1")[2:]
    same(output(subprocess.run([script, *words], capture_output=True, timeout=SECONDS_MAX)), raw)
    same(consume(shell, "sales", 1, name="console-consumer", says="--value-format schema"), raw)
    same(consume(shell, "sales", 1, "--value-format=bytes"), raw)
    same(consume(shell, "sales", 1, "--value-format=schema", name="console-consumer").decode(), TEXT + "\n")


def numbers(shell):
    """big-endian keys stay bytes, even if a schema of another topic could decode them"""
    keys = [avro(1, "string", "ab"), *(struct.pack(">q", number) for number in [7, *range(2**32, 2**41, 2**32)])]
    shell.fill("numbers", [{"key": key, "value": "{}"} for key in keys])
    same(shell.values("select hex(_key) from numbers order by _offset"), [[key.hex().upper()] for key in keys])
    paths = []
    with other_registry(lambda request: paths.append(request.path) or (404, {"error_code": 40403})) as flag:
        same(consume(shell, "numbers", len(keys), KEYS, flag), b"".join(key + b"\t{}\n" for key in keys))
    check(len(paths) < len(keys), f"{len(paths)} requests")


def invalid(shell):
    """invalid lines, schemas and records get a message that says where the mistake is"""
    number = shell.broker.registry.register("mixed-value", UNITS)
    shell.fill("mixed", [framed(number, b"\2\2"), framed(999, b"\2"), '{"units": 4}'])
    (shell.home / "units.avsc").write_text(json.dumps(UNITS))
    produce(shell, "mixed", '{"units": 1}\n{"units": "x"}', "--value-schema=units.avsc", code=1, says="line number 2")
    produce(
        shell,
        "mixed",
        "",
        "--value-schema",
        json.dumps(record("Units", units="int", color="string")),
        code=1,
        says="color",
    )
    produce(shell, "mixed", "", "--key-schema=latest", code=1, says="--key-schema FILE")
    same(
        shell.values("select sum(units)::int, count(_value) from mixed", notice="2 of the values cannot be decoded"),
        [[5, 2]],
    )
    same(
        consume(shell, "mixed", 4, says="offset 1 of mixed-0").splitlines()[1:],
        [framed(999, b"\2"), b'{"units": 4}', b'{"units":1}'],
    )
    same(consume(shell, "mixed", 4, "--value-format=schema", code=1, says="offset 0 of mixed-0"), b"")


def late_schema(shell):
    """a schema that was unknown for one record decodes the next record"""
    number = shell.broker.registry.register("late-value", record("Late")) + 1
    shell.fill("late", [framed(number, b"\2")])
    words = shell.command("consume", "--topic=late", "--from-beginning", "--max-messages=2", "--timeout-ms=30000")
    with subprocess.Popen(words, stdout=subprocess.PIPE) as process:
        same(process.stdout.readline(), framed(number, b"\2\n"))
        schema = {**record("Late"), "fields": [{"name": "units", "type": "int", "default": 0}]}
        produce(shell, "late", '{"units": 1}', "--value-schema", json.dumps(schema))
        same(process.stdout.readline(), b'{"units":1}\n')


def elsewhere(shell):
    """the commands name the flag for another registry, and use its login and references"""
    shell.fill("boxes", ["{}", framed(900, b"\6")])
    same(consume(shell, "boxes", 2, says="--schema-registry URL"), b"{}\n" + framed(900, b"\6\n"))
    shell.output("from boxes", notice="--schema-registry URL")
    # The cluster's registry has another schema with this id.
    shell.fill("crates", [framed(1, b"\6")])
    consume(shell, "crates", 1, says="--schema-registry URL")
    with other_registry(honest) as flag:
        same(shell.values("select max(box.units) from boxes", flag.replace("=", "=http://127.0.0.1:1,")), [[3]])
        shell.fails("from boxes", flag.replace("alice", "bob"), says="valid login")
        shell.fails("from boxes", flag.replace("base", "wrong"), says="not from Confluent's API")
        consume(shell, "boxes", 2, flag.replace("http", "ftp"), code=1, says="must have the form")


def interrupted(shell):
    """a group keeps a record whose schema does not arrive, after an error and after a signal"""
    with other_registry(lambda _: (403, {"message": f"\x1b[2J {PASSWORD}"})) as flag:
        same(consume(shell, "boxes", 2, "--group=g", flag, code=1, says="denies access"), b"{}\n")
    asked, ended = threading.Event(), threading.Event()
    with other_registry(lambda _: (asked.set(), ended.wait(SECONDS_MAX)) and (500, {})) as flag:
        process = subprocess.Popen(shell.command("consume", "--topic=boxes", "--group=g", flag))
        asked.wait(SECONDS_MAX)
        process.terminate()
        same((process.wait(SECONDS_MAX), asked.is_set()), (143, True))
        ended.set()
    with other_registry(honest) as flag:
        same(consume(shell, "boxes", 1, "--group=g", "--timeout-ms=20000", flag), b'{"box":{"units":3}}\n')


def permissions(shell):
    """the permission to read a topic suffices, also if its keys resemble a forbidden id"""
    login = shell.settings(
        {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.jaas.config": jaas("PLAIN", username="bob", password="bob-secret"),
        }
    )
    with Client(shell.broker.port) as client:
        client.set_acls(acl("bob", "READ", "TOPIC", "mixed"), acl("bob", "READ", "TOPIC", "numbers"))
    query, address = (
        "select sum(units)::int, (select count(_key) from numbers) from mixed",
        f"127.0.0.1:{shell.broker.login_port}",
    )
    same(shell.values(query, login, address=address, notice="2 of the values"), [[5, 513]])
    output(
        shell.yeoul("produce", "--topic=sales", "--value-schema=long", login, address=address),
        1,
        "--operation Write --topic sales",
    )


def hostile(shell):
    """a registry that is absent, silent, huge or endless gives an error in time"""

    def endless(_):
        version = next(versions)
        return 200, {"schema": '"int"', "references": [{"name": str(version), "subject": "s", "version": version}]}

    versions, ended = itertools.count(), threading.Event()
    for answer, says in [
        (lambda _: ended.wait() and (500, {}), "no response"),
        (lambda _: (200, {"schema": " " * 2**24}), "limit"),
        (endless, "100 levels"),
        (lambda _: (200, {"schema": "[" * 500_000}), "is invalid"),
        (lambda _: (200, "<html>"), "not from Confluent's API"),
    ]:
        with other_registry(answer) as flag:
            words = ["--topic=boxes", "--partition=0", "--offset=1", "--max-messages=1", "--value-format=schema", flag]
            output(shell.yeoul("consume", *words), 1, says)
            ended.set()
    shell.fails("select count(box) from boxes", flag, says="is unavailable")


def encrypted(shell):
    """HTTPS needs a trusted certificate, and a file can hold the settings"""
    key, certificate, tls = (
        shell.home / "key.pem",
        shell.home / "certificate.pem",
        ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER),
    )
    openssl(
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        key,
        "-out",
        certificate,
        "-subj",
        "/CN=registry",
        "-addext",
        "subjectAltName=IP:127.0.0.1",
        "-addext",
        "basicConstraints=CA:FALSE",
    )
    tls.load_cert_chain(certificate, key)
    with other_registry(honest, tls) as flag:
        shell.fails("from boxes", flag, says="`schema.registry.ssl.truststore.location`")
        settings = shell.settings(
            {
                "schema.registry.url": "https://" + flag.rpartition("@")[2],
                "basic.auth.user.info": f"alice:{PASSWORD}",
                "schema.registry.ssl.truststore.type": "PEM",
                "schema.registry.ssl.truststore.location": certificate,
            }
        )
        same(shell.values("select max(box.units) from boxes", settings), [[3]])


def lenient_names(shell):
    """the names that Java's converters send reach the commands, SQL and tables"""
    line, query = '{"id":1,"_id":2,"이름":"여울"}\n', 'select id, _id, "이름" from %s'
    schemas = {
        "named_avro": "// a row\n" + json.dumps(record("shop-db.Row", id="int", _id="int", 이름="string")),
        "named_proto": 'syntax = "proto3"; package shop-db; message Row { int32 id = 1; int32 _id = 2; string 이름 = 3; }',
    }
    with Lake(shell.broker) as lake:
        for topic, schema in schemas.items():
            shell.yeoul("topics", "--create", "--topic", topic, "--config", "yeoul.table.enable=true")
            produce(shell, topic, line, "--value-schema", schema)
            same(consume(shell, topic, 1).decode(), line)
            same(shell.values(query % topic), [[1, 2, "여울"]])
            lake.complete(topic)
            same(lake.duckdb().sql(query % f"lake.topics.{topic}").fetchall(), [(1, 2, "여울")])


def lake_columns(shell):
    """the lake has the same types and values as `yeoul sql`"""
    query = f"select typeof(it), it::text from (select {', '.join(VALUE)}, _key from %s order by _offset limit 2) it"
    with Lake(shell.broker) as lake:
        lake.complete("sales")
        same(
            [list(row) for row in lake.duckdb().sql(query % "lake.topics.sales").fetchall()],
            shell.values(query % "sales"),
        )


def apache_kafka(shell):
    """with Apache Kafka, the commands decode through another registry"""
    with Broker(shell.home / "kafka", "apache-kafka") as broker:
        elsewhere(Shell(broker))


def run(suite):
    with registry_broker(suite, prepare=add_logins) as broker:
        shell, broker.registry.login = Shell(broker), "admin:admin-secret"
        for action in [types, raw_bytes, numbers, invalid, late_schema, elsewhere, interrupted, permissions]:
            suite.step(action.__doc__, action, shell)
        for action in [hostile, encrypted, lake_columns, lenient_names, apache_kafka]:
            suite.nightly_step(action.__doc__, action, shell)
