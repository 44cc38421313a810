"""The rows and columns of a topic's table."""

import json
from collections import Counter

from tests.data.sql.shell import SECONDS_MAX
from tests.harness.checks import check, same, wait_until
from tests.harness.suite import NIGHTLY
from tests.storage.flights.flights import FLIGHTS, PARTITIONS, json_flights

MIXED = 'STRUCT("text" VARCHAR)'
PARTS = {
    "_partition": "INTEGER",
    "_offset": "BIGINT",
    "_timestamp": "TIMESTAMP WITH TIME ZONE",
    "_key": "VARCHAR",
    "_headers": 'STRUCT("key" VARCHAR, "value" VARCHAR)[]',
}


def flights_by_carrier(shell):
    """DuckDB counts the flights by carrier as the console consumer does"""
    count = FLIGHTS if NIGHTLY else 5_000
    records = ({"key": carrier, "value": value} for carrier, value in json_flights(count))
    shell.fill("flights", records, PARTITIONS, **{"compression.type": "lz4"})
    lines = shell.yeoul("consume", "--topic=flights", "--from-beginning", f"--max-messages={count}").stdout.splitlines()
    same(len(lines), count)
    counted = shell.values("select carrier, count(*) from flights where _key = carrier group by all")
    same(dict(counted), Counter(json.loads(line)["carrier"] for line in lines))
    return f"{count:,} flights"


def parts_of_records(shell):
    """a row has the partition, offset, timestamp, key and headers of its record"""
    headers = [("trace", b"a"), ("trace", b"b"), ("none", None)]
    shell.fill(
        "parts",
        [
            {
                "partition": 1,
                "timestamp": 1_700_000_000_123,
                "key": "여울",
                "value": '{"header": {"key": 1}}',
                "headers": headers,
            },
            {"partition": 1, "timestamp": 5, "key": "", "value": None},
        ],
        2,
    )
    same(shell.types("parts"), {"header": 'STRUCT("key" BIGINT)', **PARTS})
    same(
        shell.values("select * replace (epoch_ms(_timestamp) as _timestamp) from parts"),
        [
            [
                {"key": 1},
                1,
                0,
                1_700_000_000_123,
                "여울",
                [{"key": key, "value": value and value.decode()} for key, value in headers],
            ],
            [None, 1, 1, 5, "", []],
        ],
    )


def other_values(shell):
    """values that are not JSON objects are unchanged in _value"""
    values = ["text\nlines", "42", "[1]", "null", "", '{"a": 1', '{"a": 1}\n{"a": 2}', '{"b": 1, "c": NaN}', "\0"]
    shell.fill("text", [*values, '{\n  "a": 7\r\n}\n', "{}", None])
    same(
        shell.values(
            "select * exclude (_partition, _offset, _timestamp, _key, _headers) from text", notice="not valid JSON"
        ),
        [*([None, value] for value in values), [7, None], [None, None], [None, None]],
    )


def binary_parts(shell):
    """binary keys, values and headers keep their bytes"""
    parts = [b"\xff\0\\x41", "é\\x41".encode()]
    shell.fill("binary", [{"key": part, "value": part, "headers": [("h", part)]} for part in parts])
    same(
        shell.values("select hex(_key), hex(_value), hex(_headers[1].value) from binary"),
        [[part.hex().upper()] * 3 for part in parts],
    )


def widened_types(shell):
    """types fit all records, also the oldest and the newest of many"""
    usual = {"number": 1, "huge": 1, "mixed": 1, "any": [1], "nested": {"a": [1]}, "cases": {"a": 1}}
    first = {"number": 0.5, "huge": 2**100, "early": True}
    last = {
        "mixed": "one",
        "any": "two",
        "nested": {"b": "c"},
        "cases": {"A": 2},
        "late": "2026-01-01",
        "filename": "x",
    }
    shell.fill("types", map(json.dumps, [first, *[usual] * 2_500, last]))
    same(
        shell.types("types"),
        {
            "number": "DOUBLE",
            "huge": "DECIMAL(38,0)",
            "mixed": MIXED,
            "any": MIXED,
            "nested": "STRUCT(a BIGINT[], b VARCHAR)",
            "cases": "STRUCT(a_cd20 BIGINT, A_32c7 BIGINT)",
            "early": "BOOLEAN",
            "late": "VARCHAR",
            "filename": "VARCHAR",
            **PARTS,
        },
    )
    shell.rows("select max(mixed) from types", notice="compare them as text")
    rows = shell.rows("from types")
    same([row["_offset"] for row in rows], list(range(2_502)))
    expected = [
        first,
        {"number": 1, "huge": 1, "mixed": {"text": "1"}, "any": {"text": "[1]"}, "nested": {"a": [1], "b": None}},
        {
            "mixed": {"text": "one"},
            "nested": {"a": None, "b": "c"},
            "cases": {"a_cd20": None, "A_32c7": 2},
            "filename": "x",
        },
    ]
    same([{name: row[name] for name in fields} for row, fields in zip([*rows[:2], rows[-1]], expected)], expected)


def names_of_fields(shell):
    """fields with taken, repeated or hostile names lose no value"""
    hostile = "x'\"}); select error('injected'); --"
    fields = {"id": 1, "ID": 2, "_offset": 3, "_Key": 4, "": 5, "a\n.exit\0": 6, hostile: {hostile: 7}}
    shell.fill("names", [json.dumps(fields), json.dumps(fields), '{"id": 8, "id": 9}'])
    rows = shell.rows("select * exclude (_partition, _timestamp, _key, _headers) from names")
    renamed = {
        "id_5dd8": 1,
        "ID_bd88": 2,
        "_offset_6da8": 3,
        "_Key_69d4": 4,
        "_1cd9": 5,
        "a_.exit__c65b": 6,
        hostile: {hostile: 7},
    }
    same(
        rows,
        [{**renamed, "_offset": 0}, {**renamed, "_offset": 1}, {**dict.fromkeys(renamed), "id_5dd8": 9, "_offset": 2}],
    )
    shell.fill("wide", [json.dumps({f"f{number}": number for number in range(502)})])
    same(shell.values("select f499, _rest from wide", notice="have no column"), [[499, '{"f500":500,"f501":501}']])


def empty_topics(shell):
    """an empty topic is a table without rows"""
    shell.create("empty", 3)
    same(shell.types("empty"), {"_value": "VARCHAR", **PARTS})
    same(shell.rows("from empty"), [])


def large_records(shell):
    """a record can exceed DuckDB's default size of a line"""
    size = 40 << 20
    shell.fill(
        "large",
        [json.dumps({"text": "x" * size})],
        configs={"max.message.bytes": str(2 * size)},
        **{"message.max.bytes": 2 * size, "compression.type": "zstd"},
    )
    same(shell.values("select length(text) from large"), [[size]])


def transactions(shell):
    """only committed transactions count, and an open transaction causes a notice"""
    shell.create("payments")
    producer = shell.producer(**{"transactional.id": "payments", "retry.backoff.ms": 10})
    producer.init_transactions(SECONDS_MAX)

    def send(amount):
        producer.begin_transaction()
        producer.produce("payments", json.dumps({"amount": amount}))
        producer.flush(SECONDS_MAX)

    for amount, end in [(1, producer.commit_transaction), (2, producer.abort_transaction)]:
        send(amount)
        end(SECONDS_MAX)
    send(4)
    query = "select sum(amount) from payments"
    same(shell.values(query, shell.settings({"isolation.level": "read_uncommitted"}), notice="open transaction"), [[1]])
    producer.commit_transaction(SECONDS_MAX)
    wait_until(lambda: not shell.yeoul("sql", query).stderr, SECONDS_MAX, "the broker writes the marker")
    same(shell.values(query), [[5]])


def newest_records(shell):
    """above the limit, the table has the newest records of each partition without gaps, and a notice"""
    lengths = [3_000, 1_000]
    shell.fill(
        "clicks",
        (
            {"partition": partition, "value": json.dumps({"text": "x" * (20 if offset > length * 0.9 else 200)})}
            for partition, length in enumerate(lengths)
            for offset in range(length)
        ),
        2,
    )
    query = "select min(_offset), max(_offset) + 1, count(*) from clicks group by _partition order by _partition"
    for (start, end, count), length in zip(
        shell.values(query, "--newest=300K", notice="--all reads all"), lengths, strict=True
    ):
        check(
            end == length and count == end - start and 0.25 < count / length < 0.4,
            f"{count} records from {start} to {end}",
        )
    same(shell.values(query, "--all"), [[0, length, length] for length in lengths])


def default_limit(shell):
    """the default limit is 1 GiB"""
    shell.fill("gigabyte", [json.dumps({"text": "x" * 900_000})] * 1_300, **{"compression.type": "lz4"})
    ((count, end),) = shell.values("select count(*), max(_offset) + 1 from gigabyte", notice="--all reads all")
    check(end == 1_300 and 0.99 < count * 900_000 / 2**30 <= 1, f"{count} records before offset {end}")
    shell.admin.delete_topics(["gigabyte"])["gigabyte"].result(SECONDS_MAX)


def names_of_topics(shell):
    """names with dots and hyphens need no quotes, and a wrong name gets a suggestion"""
    for topic in ("shop.new-orders", "Users", "users"):
        shell.fill(topic, [json.dumps({"name": topic})])
    same(
        shell.values('select a.name, b.name as b, c.name as c from shop.new-orders a, "shop.new-orders" b, Users c'),
        [["shop.new-orders", "shop.new-orders", "Users"]],
    )
    same(shell.values("select name from query_table('users')", "--topic=users"), [["users"]])
    check(["shop.new-orders"] in shell.values("show tables"), "SHOW TABLES lists the topics")
    check(["users"] in shell.values("select lower(name) from (show all tables)"), "SHOW ALL TABLES lists the topics")
    check(
        ["users"] in shell.values("select lower(table_name) from information_schema.tables"),
        "the schema lists the topics",
    )
    shell.fails("from users, Users", says="ignores case")
    shell.fails("from flihgts", says="There is no topic `flihgts`. Did you mean `flights`?")
    shell.fails("from shop.new-order", says="Did you mean `shop.new-orders`?")
    shell.fails("from query_table('users')", says="Add --topic users")
    shell.fails("show tables; select count(*) from query_table('flights')", "--output=csv", says="Add --topic flights")
    check("flihgts" not in shell.admin.list_topics(timeout=SECONDS_MAX).topics, "the query created a topic")


CHECKS = [
    flights_by_carrier,
    parts_of_records,
    other_values,
    binary_parts,
    widened_types,
    names_of_fields,
    empty_topics,
    transactions,
    newest_records,
    names_of_topics,
    *([large_records, default_limit] if NIGHTLY else []),
]
