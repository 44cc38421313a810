"""The rows and columns of a topic's table."""

import json
from collections import Counter

import pytest

from tests.harness.checks import wait_until
from tests.harness.sql_shell import SECONDS_MAX

MIXED = 'STRUCT("text" VARCHAR)'
PARTS = {
    "_partition": "INTEGER",
    "_offset": "BIGINT",
    "_timestamp": "TIMESTAMP WITH TIME ZONE",
    "_key": "VARCHAR",
    "_headers": 'STRUCT("key" VARCHAR, "value" VARCHAR)[]',
}


def test_duckdb_counts_the_flights_by_carrier_as_the_console_consumer_does(shell, flights):
    count = flights
    lines = shell.yeoul("consume", "--topic=flights", "--from-beginning", f"--max-messages={count}").stdout.splitlines()
    assert len(lines) == count

    counted = shell.values("select carrier, count(*) from flights where _key = carrier group by all")
    assert dict(counted) == Counter(json.loads(line)["carrier"] for line in lines)

    print(f"{count:,} flights")


@pytest.mark.usefixtures("parts")
def test_a_row_has_the_partition_offset_timestamp_key_and_headers_of_its_record(shell):
    headers = [{"key": "trace", "value": "a"}, {"key": "trace", "value": "b"}, {"key": "none", "value": None}]

    assert shell.types("parts") == {"header": 'STRUCT("key" BIGINT)', **PARTS}
    rows = shell.values("select * replace (epoch_ms(_timestamp) as _timestamp) from parts")
    assert rows == [[{"key": 1}, 1, 0, 1_700_000_000_123, "여울", headers], [None, 1, 1, 5, "", []]]


def test_values_that_are_not_json_objects_are_unchanged_in_value(shell):
    values = ["text\nlines", "42", "[1]", "null", "", '{"a": 1', '{"a": 1}\n{"a": 2}', '{"b": 1, "c": NaN}', "\0"]
    shell.fill("text", [*values, '{\n  "a": 7\r\n}\n', "{}", None])

    rows = shell.values(
        "select * exclude (_partition, _offset, _timestamp, _key, _headers) from text", notice="not valid JSON"
    )
    assert rows == [*([None, value] for value in values), [7, None], [None, None], [None, None]]


def test_binary_keys_values_and_headers_keep_their_bytes(shell):
    parts = [b"\xff\0\\x41", "é\\x41".encode()]
    shell.fill("binary", [{"key": part, "value": part, "headers": [("h", part)]} for part in parts])

    rows = shell.values("select hex(_key_bytes), hex(_value) from binary")
    assert rows == [[part.hex().upper()] * 2 for part in parts]
    texts = shell.values("select _key, _headers[1].value, typeof(_key) from binary")
    assert texts == [[text, text, "VARCHAR"] for text in (r"\xFF\x00\x5Cx41", r"é\x41")]


def test_header_values_keep_their_bytes_beside_a_field_with_the_name_of_their_list(shell):
    headers = [[("n", b"\0\0\0\xc8"), ("none", None), ("text", b"a")], [("n", b"\0\0\0\\")], []]
    shell.fill("numbered", [{"value": '{"part": 1}', "headers": it} for it in headers])
    shell.fill("taken", [{"value": '{"_Header_Bytes": 1, "_headers.base64": 2}', "headers": headers[0]}])

    rows = shell.values("select [hex(it) for it in _header_bytes] from numbered order by _offset")
    assert rows == [[["000000C8", None, "61"]], [["0000005C"]], [[]]]
    assert shell.values("select _header_bytes, hex(_header_bytes_[1]) from taken") == [[1, "000000C8"]]


@pytest.mark.yeoul_only
def test_the_erasure_names_the_bytes_of_a_key_as_duckdb_draws_it(shell):
    shell.fill("drawn", [{"key": b"\0\t\x1b\x05", "value": "x"}])
    drawn = shell.output("select _key from drawn").decode().splitlines()[-2].strip("│ ")

    done = shell.yeoul("erase", "drawn", "--key", drawn)
    assert done.returncode == 1
    assert b"--key-hex 00091b05" in done.stderr


def test_types_fit_all_records_also_the_oldest_and_the_newest_of_many(shell):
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

    assert shell.types("types") == {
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
    }

    shell.rows("select max(mixed) from types", notice="compare them as text")
    rows = shell.rows("from types")
    assert [row["_offset"] for row in rows] == list(range(2_502))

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
    found = [{name: row[name] for name in fields} for row, fields in zip([*rows[:2], rows[-1]], expected, strict=True)]
    assert found == expected


def test_fields_with_taken_repeated_or_hostile_names_lose_no_value(shell):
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
    assert rows == [
        {**renamed, "_offset": 0},
        {**renamed, "_offset": 1},
        {**dict.fromkeys(renamed), "id_5dd8": 9, "_offset": 2},
    ]

    shell.fill("wide", [json.dumps({f"f{number}": number for number in range(502)})])
    assert shell.values("select f499, _rest from wide", notice="have no column") == [[499, '{"f500":500,"f501":501}']]


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_query_that_names_few_columns_has_the_result_of_the_whole_table(shell, policy):
    topic = f"few_{policy}"
    values = [
        {"item": "pen", "Units": 2, "home": {"city": "서울", "units": 9}, "it's": 1, "_key": "own", "tags": [1, 2]},
        {"item": "ink", "Units": 3.5, "UNITS": 4, "note": 'a "long" text \\ with escapes\n'},
        {"note": "nothing that a query names"},
        "no object",
    ]
    records = [{"key": str(n), "value": json.dumps(it), "headers": {"h": str(n)}} for n, it in enumerate(values)]
    shell.fill(topic, records, configs={"cleanup.policy": policy})
    described = shell.rows(f"describe {topic}", notice="some values are not valid JSON objects")
    columns = ['"' + row["column_name"] + '"' for row in described]

    for selected in [*columns, "count(*)", "home.city, len(tags)", "upper(item), _key"]:
        own, whole = (f"select {selected} from {table} order by all" for table in (topic, f"(from {topic})"))
        outputs = [shell.yeoul("sql", "--output=json", query) for query in (own, whole)]
        assert [it.returncode for it in outputs] == [0, 0], outputs
        assert outputs[0].stdout == outputs[1].stdout, selected


def test_an_empty_topic_is_a_table_without_rows(shell):
    shell.create("empty", 3)
    assert shell.types("empty") == {"_value": "VARCHAR", **PARTS}
    assert shell.rows("from empty") == []


def test_only_committed_records_count_also_behind_an_open_transaction(shell):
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
    plain = shell.producer()
    plain.produce("payments", json.dumps({"amount": 8}))
    assert plain.flush(SECONDS_MAX) == 0

    query = "select sum(amount) from payments"
    total = shell.values(query, shell.settings({"isolation.level": "read_uncommitted"}), notice="open transaction")
    assert total == [[9]]

    producer.commit_transaction(SECONDS_MAX)
    wait_until(lambda: not shell.yeoul("sql", query).stderr, SECONDS_MAX, "the broker writes the marker")
    assert shell.values(query) == [[13]]


def test_above_the_limit_the_table_has_the_newest_records_of_each_partition_without_gaps(shell):
    """Above the limit, the table has the newest records of each partition without gaps, and a notice."""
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
        shell.values(query, "--newest=300K", notice="only the newest"), lengths, strict=True
    ):
        assert end == length, f"{count} records from {start} to {end}"
        assert count == end - start, f"{count} records from {start} to {end}"
        assert 0.25 < count / length < 0.4, f"{count} records from {start} to {end}"
    assert shell.values(query) == [[0, length, length] for length in lengths]
    assert shell.values("select count(*) from clicks", "--newest=1", notice="only the newest 0") == [[0]]


def test_the_name_of_a_compacted_topic_has_its_current_values_without_offsets(shell):
    units = [("pen", '{"n": 5}'), ("ink", '{"n": 2}'), ("pen", '{"n": 4}'), ("ink", None)]
    configs = {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
    shell.fill("stock", [{"key": key, "value": value} for key, value in units], configs=configs)

    sums = "select (from stock select sum(n)) a, (from current.stock select sum(n)) b, sum(n) from history.stock"
    assert shell.values(sums) == [[4, 4, 11]]
    assert shell.values("select _offset from current.stock") == [[2]]
    assert "_offset" not in shell.types("stock")
    shell.fails("select _partition, _offset from stock where n = 5", says="Query history.stock for all records")
    shell.fails("select nothing from stock order by _partition -- _offset", says='"nothing" not found')
    shell.fails("select utc_offset from stock", says='"utc_offset" not found')

    shell.fill("good", [{"key": "pen", "value": "{}"}])
    shell.fails("select count(*) from good where _offset in (select _offset from stock)", says="Query history.stock")
    assert shell.values("select o._offset, n from good o join stock using (_key)") == [[0, 4]]


def test_a_notice_counts_the_records_that_have_no_current_value_because_they_have_no_key(shell):
    shell.fill("late", ['{"n": 1}', '{"n": 2}', {"key": "pen", "value": '{"n": 4}'}])
    compact = "--add-config=cleanup.policy=compact,min.compaction.lag.ms=3600000"
    assert shell.yeoul("configs", "--alter", "--topic=late", compact).returncode == 0

    notice = "2 records have no key, so they have no current value. history.late has them"
    for table in ("late", "current.late"):
        assert shell.values(f"select n from {table}", notice=notice) == [[4]]


@pytest.mark.usefixtures("flights", "awkward_names")
def test_names_with_dots_and_hyphens_need_no_quotes_and_a_wrong_name_gets_a_suggestion(shell):
    names = shell.values('select a.name, b.name as b, c.name as c from shop.new-orders a, "shop.new-orders" b, Users c')
    assert names == [["shop.new-orders", "shop.new-orders", "Users"]]
    assert shell.values("select name from query_table('users')", "--topic=users") == [["users"]]
    assert ["shop.new-orders"] in shell.values("show tables"), "SHOW TABLES lists the topics"
    assert ["users"] in shell.values("select lower(name) from (show all tables)"), "SHOW ALL TABLES lists the topics"
    assert ["users"] in shell.values("select lower(table_name) from information_schema.tables"), (
        "the schema lists the topics"
    )

    shell.fails("from users, Users", says="ignores case")
    shell.fails("from flihgts", says="There is no topic `flihgts`. Did you mean `flights`?")
    shell.fails("from shop.new-order", says="Did you mean `shop.new-orders`?")
    shell.fails("from query_table('users')", says="Add --topic users")
    shell.fails("show tables; select count(*) from query_table('flights')", "--output=csv", says="Add --topic flights")
    assert "flihgts" not in shell.admin.list_topics(timeout=SECONDS_MAX).topics, "the query created a topic"


@pytest.mark.nightly
def test_a_record_can_exceed_duckdbs_default_size_of_a_line(shell):
    size = 40 << 20
    shell.fill(
        "large",
        [json.dumps({"text": "x" * size})],
        configs={"max.message.bytes": str(2 * size)},
        **{"message.max.bytes": 2 * size, "compression.type": "zstd"},
    )

    assert shell.values("select length(text) from large") == [[size]]


@pytest.mark.nightly
def test_a_query_reads_all_of_a_topic_above_1_gib(shell):
    shell.fill("gigabyte", [json.dumps({"text": "x" * 900_000})] * 1_300, **{"compression.type": "lz4"})

    assert shell.values("select count(*) from gigabyte") == [[1_300]]

    shell.admin.delete_topics(["gigabyte"])["gigabyte"].result(SECONDS_MAX)
