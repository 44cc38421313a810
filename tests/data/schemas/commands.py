"""`yeoul consume`, `produce` and `sql` with schemas, and with registries that fail or attack."""

import base64
import itertools
import json
import ssl
import struct
import subprocess
import threading
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.lakes import Lake
from tests.harness.registries import PASSWORD, SECONDS_MAX, avro, framed, other_registry, record, registry_broker
from tests.harness.security.acls import Client, acl, add_logins
from tests.harness.security.certificates import openssl
from tests.harness.security.settings import jaas
from tests.harness.sql_shell import Shell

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


def output(done, code=0, says=None):
    """The output of a command that ends with this code, and has this message or none."""
    messages = "\n".join(line for line in done.stderr.decode().splitlines() if not line.startswith("Processed a total"))
    assert done.returncode == code, f"expected {code} and {says!r}: {done}"
    assert says in messages if says else not messages, f"expected {code} and {says!r}: {done}"
    assert PASSWORD not in messages
    assert "\x1b" not in messages
    return done.stdout


def consume(shell, topic, count, *flags, name="consume", **expected):
    return output(
        shell.yeoul(name, "--topic", topic, "--from-beginning", f"--max-messages={count}", *flags), **expected
    )


def produce(shell, topic, lines, *flags, **expected):
    output(
        shell.yeoul("produce", "--topic", topic, "--request-timeout-ms=30000", *flags, stdin=lines.encode()), **expected
    )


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


def elsewhere(shell):
    """Reads the topic `boxes`, whose schema only another registry has."""
    assert consume(shell, "boxes", 2, says="--schema-registry URL") == b"{}\n" + framed(900, b"\6\n")
    shell.output("from boxes", notice="--schema-registry URL")
    # The cluster's registry has another schema with this id.
    shell.fill("crates", [framed(1, b"\6")])
    consume(shell, "crates", 1, says="--schema-registry URL")
    with other_registry(honest) as flag:
        assert shell.values("select max(box.units) from boxes", flag.replace("=", "=http://127.0.0.1:1,")) == [[3]]
        shell.fails("from boxes", flag.replace("alice", "bob"), says="valid login")
        shell.fails("from boxes", flag.replace("base", "wrong"), says="not from Confluent's API")
        consume(shell, "boxes", 2, flag.replace("http", "ftp"), code=2, says="must have the form")


def fill_boxes(shell):
    shell.fill("boxes", ["{}", framed(900, b"\6")])


@pytest.fixture(scope="module")
def broker():
    """The ids 1 and 2 belong to the topic `sales`."""
    with registry_broker(prepare=add_logins) as broker:
        broker.registry.login = "admin:admin-secret"
        assert broker.registry.register("sales-key", '"string"') == 1
        assert broker.registry.register("sales-value", SALE) == 2
        yield broker


@pytest.fixture(scope="module")
def sales(shell):
    """Returns the key and the value of the first record of this topic."""
    key, value = avro(1, "string", "ab"), avro(2, SALE, VALUE)
    shell.fill("sales", [{"key": key, "value": value}], configs={"yeoul.table.enable": "true"})
    return key, value


@pytest.fixture(scope="module")
def numbers(shell):
    """Returns the keys of this topic. They resemble schema ids."""
    keys = [avro(1, "string", "ab"), *(struct.pack(">q", number) for number in [7, *range(2**32, 2**41, 2**32)])]
    shell.fill("numbers", [{"key": key, "value": "{}"} for key in keys])
    return keys


@pytest.fixture(scope="module")
def boxes(shell):
    fill_boxes(shell)


def test_keys_decimals_and_times_stay_exact_in_consume_produce_and_sql(shell, sales):
    key, value = sales

    assert consume(shell, "sales", 1, KEYS).decode() == f'"ab"\t{TEXT}\n'
    assert f'"key":"ab","value":{TEXT}' in consume(shell, "sales", 1, "--output=json").decode(), (
        "JSON output has the exact value"
    )

    produce(
        shell,
        "sales",
        f'ab\t{TEXT}\n"ab"\t-',
        "--key-schema=1",
        "--value-schema=latest",
        "--reader-property=null.marker=-",
    )
    assert consume(shell, "sales", 3, KEYS, "--schema-registry=none") == b"".join(
        key + b"\t" + it + b"\n" for it in [value, value, b"null"]
    )

    query = "select sum(price)::text, max(day + 1)::text, epoch_us(max(sold)) % 10, hex(max(code)), isinf(max(rate)), count(note), max(_key) from sales"
    assert shell.values(query) == [["24691357802469135780.20", "2026-12-02", 5, "FF", True, 0, "ab"]]


@pytest.mark.usefixtures("sales")
def test_the_names_of_kafkas_tool_print_the_bytes(shell):
    raw, script = avro(2, SALE, VALUE) + b"\n", shell.home / "kafka-console-consumer.sh"
    script.symlink_to(yeoul_binary())

    words = shell.command("", "--topic=sales", "--partition=0", "--from-beginning", "--max-messages=1")[2:]
    assert output(subprocess.run([script, *words], capture_output=True, timeout=SECONDS_MAX)) == raw
    assert consume(shell, "sales", 1, name="console-consumer", says="--value-format schema") == raw
    assert consume(shell, "sales", 1, "--value-format=bytes") == raw
    assert consume(shell, "sales", 1, "--value-format=schema", name="console-consumer").decode() == TEXT + "\n"


def test_big_endian_keys_stay_bytes_even_if_a_schema_of_another_topic_could_decode_them(shell, numbers):
    keys = numbers

    assert shell.values("select hex(_key_bytes) from numbers order by _offset") == [[key.hex().upper()] for key in keys]

    paths = []
    with other_registry(lambda request: paths.append(request.path) or (404, {"error_code": 40403})) as flag:
        assert consume(shell, "numbers", len(keys), KEYS, flag) == b"".join(key + b"\t{}\n" for key in keys)
    assert len(paths) < len(keys), f"{len(paths)} requests"


def test_invalid_lines_schemas_and_records_get_a_message_that_says_where_the_mistake_is(shell):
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

    totals = shell.values(
        "select sum(units)::int, count(_value) from mixed", notice="2 of the values cannot be decoded"
    )
    assert totals == [[5, 2]]
    lines = consume(shell, "mixed", 4, says="offset 1 of mixed-0").splitlines()[1:]
    assert lines == [framed(999, b"\2"), b'{"units": 4}', b'{"units":1}']
    assert consume(shell, "mixed", 4, "--value-format=schema", code=1, says="offset 0 of mixed-0") == b""


def test_a_schema_with_a_rule_for_writes_needs_a_flag(shell):
    rule = {"name": "hide-units", "type": "ENCRYPT", "tags": ["PII"]}
    idle = [{**rule, "name": "off", "disabled": True}, {**rule, "name": "later", "mode": "READ"}]
    register, line = shell.broker.registry.register, '{"units": 1}'
    register("secret-value", UNITS, ruleSet={"domainRules": [*idle, rule]})
    register("public-value", UNITS, ruleSet={"domainRules": idle})

    for flags in ([], ["--value-schema=latest"], ["--value-schema", json.dumps(UNITS)]):
        produce(shell, "secret", line, *flags, code=1, says="`hide-units`")
    schema = {"schema": json.dumps(UNITS), "ruleSet": {"encodingRules": [rule]}}
    with other_registry(lambda _: (200, schema)) as flag:
        produce(shell, "secret", line, flag, "--value-schema=900", code=1, says="`hide-units`")

    produce(shell, "secret", '{"units": 2}', "--ignore-schema-rules")
    produce(shell, "public", '{"units": 2}', says="created it")
    assert [consume(shell, topic, 1) for topic in ("secret", "public")] == [b'{"units":2}\n'] * 2


def test_a_schema_that_was_unknown_for_one_record_decodes_the_next_record(shell):
    number = shell.broker.registry.register("late-value", record("Late")) + 1
    shell.fill("late", [framed(number, b"\2")])
    words = shell.command("consume", "--topic=late", "--from-beginning", "--max-messages=2", "--timeout-ms=30000")

    with subprocess.Popen(words, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == framed(number, b"\2\n")

        schema = {**record("Late"), "fields": [{"name": "units", "type": "int", "default": 0}]}
        produce(shell, "late", '{"units": 1}', "--value-schema", json.dumps(schema))
        assert process.stdout.readline() == b'{"units":1}\n'


@pytest.mark.usefixtures("boxes")
def test_the_commands_name_the_flag_for_another_registry_and_use_its_login_and_references(shell):
    elsewhere(shell)


@pytest.mark.usefixtures("boxes")
def test_a_group_keeps_a_record_whose_schema_does_not_arrive_after_an_error_and_after_a_signal(shell):
    with other_registry(lambda _: (403, {"message": f"\x1b[2J {PASSWORD}"})) as flag:
        assert consume(shell, "boxes", 2, "--group=g", flag, code=1, says="denies access") == b"{}\n"

    asked, ended = threading.Event(), threading.Event()
    with other_registry(lambda _: (asked.set(), ended.wait(SECONDS_MAX)) and (500, {})) as flag:
        process = subprocess.Popen(shell.command("consume", "--topic=boxes", "--group=g", flag))
        asked.wait(SECONDS_MAX)
        process.terminate()
        assert process.wait(SECONDS_MAX) == 143
        assert asked.is_set()

        ended.set()
    with other_registry(honest) as flag:
        assert consume(shell, "boxes", 1, "--group=g", "--timeout-ms=20000", flag) == b'{"box":{"units":3}}\n'


@pytest.mark.usefixtures("sales", "numbers")
def test_the_permission_to_read_a_topic_suffices_also_if_its_keys_resemble_a_forbidden_id(shell):
    number = shell.broker.registry.register("guarded-value", UNITS)
    shell.fill("guarded", [framed(number, b"\2\2"), framed(999, b"\2"), '{"units": 4}', framed(number, b"\2")])
    login = shell.settings(
        {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "PLAIN",
            "sasl.jaas.config": jaas("PLAIN", username="bob", password="bob-secret"),
        }
    )
    with Client(shell.broker.port) as client:
        client.set_acls(acl("bob", "READ", "TOPIC", "guarded"), acl("bob", "READ", "TOPIC", "numbers"))

    query = "select sum(units)::int, (select count(_key) from numbers) from guarded"
    address = f"127.0.0.1:{shell.broker.login_port}"
    assert shell.values(query, login, address=address, notice="2 of the values") == [[5, 513]]

    output(
        shell.yeoul("produce", "--topic=sales", "--value-schema=long", login, address=address),
        1,
        "--operation Write --topic sales",
    )


@pytest.mark.nightly
@pytest.mark.usefixtures("boxes")
def test_a_registry_that_is_absent_silent_huge_or_endless_gives_an_error_in_time(shell):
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


@pytest.mark.nightly
@pytest.mark.usefixtures("boxes")
def test_https_needs_a_trusted_certificate_and_a_file_can_hold_the_settings(shell):
    key, certificate = shell.home / "key.pem", shell.home / "certificate.pem"
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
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
        assert shell.values("select max(box.units) from boxes", settings) == [[3]]


@pytest.mark.nightly
@pytest.mark.usefixtures("sales")
def test_the_lake_has_the_same_types_and_values_as_yeoul_sql(shell):
    query = f"select typeof(it), it::text from (select {', '.join(VALUE)}, _key from %s order by _offset limit 2) it"
    with Lake(shell.broker) as lake:
        lake.complete("sales")
        in_lake = [list(row) for row in lake.duckdb().sql(query % "lake.topics.sales").fetchall()]
        assert in_lake == shell.values(query % "sales")


@pytest.mark.nightly
def test_the_names_that_javas_converters_send_reach_the_commands_sql_and_tables(shell):
    line, query = '{"id":1,"_id":2,"이름":"여울"}\n', 'select id, _id, "이름" from %s'
    schemas = {
        "named_avro": "// a row\n" + json.dumps(record("shop-db.Row", id="int", _id="int", 이름="string")),
        "named_proto": 'syntax = "proto3"; package shop-db; message Row { int32 id = 1; int32 _id = 2; string 이름 = 3; }',
    }

    with Lake(shell.broker) as lake:
        for topic, schema in schemas.items():
            shell.yeoul("topics", "--create", "--topic", topic, "--config", "yeoul.table.enable=true")
            produce(shell, topic, line, "--value-schema", schema)
            assert consume(shell, topic, 1).decode() == line
            assert shell.values(query % topic) == [[1, 2, "여울"]]
            lake.complete(topic)
            assert lake.duckdb().sql(query % f"lake.topics.{topic}").fetchall() == [(1, 2, "여울")]


@pytest.mark.nightly
def test_with_apache_kafka_the_commands_decode_through_another_registry(tmp_path):
    with Broker(tmp_path, "apache-kafka") as broker:
        shell = Shell(broker)
        fill_boxes(shell)

        elsewhere(shell)
