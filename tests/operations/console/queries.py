"""The SQL page with the real DuckDB: results, permissions, the sandbox and the limits."""

import contextlib
import ctypes
import errno
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import patch
from urllib.parse import urlencode

import pytest
from confluent_kafka import Producer

from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.console.web import SECONDS_MAX, Browser, basic, console_broker, wait_for_console
from tests.harness.security.acls import Client, acl
from tests.harness.workbooks import cells

ENDLESS = "select sleep_ms(600000)"
SECRET = "a secret of the broker"
# The descriptor that a script leaves open when it starts the broker.
INHERITED = 9


def path(query, page="/sql", **more):
    return f"{page}?{urlencode({'q': query, **more})}"


def fails(browser, query, status=400):
    """Returns the message of the error."""
    return browser.api(path(query), status=status)["message"]


def fill(broker, topic, values, partitions=1, **settings):
    Browser(broker, basic("admin")).request(
        "POST",
        "/api/v1/topics",
        json.dumps({"name": topic, "partitions": partitions}),
        {"Content-Type": "application/json"},
    )
    producer = Producer(
        {"bootstrap.servers": broker.bootstrap, "log_level": 0, "queue.buffering.max.messages": 0, **settings}
    )
    for number, value in enumerate(values):
        producer.produce(topic, json.dumps(value), f"k{number}", headers=[("h", "v")])
    assert producer.flush(SECONDS_MAX) == 0


def private_environment(temporary):
    """The variables of a broker that starts in this block."""
    return patch.dict(os.environ, TMPDIR=str(temporary), SECRET=SECRET)


@pytest.fixture(scope="module")
def temporary():
    """The broker's folder for temporary files."""
    with tempfile.TemporaryDirectory(prefix="yeoul-queries-") as folder:
        yield Path(folder)


@pytest.fixture(scope="module")
def broker(temporary):
    with contextlib.ExitStack() as stack:
        with private_environment(temporary):
            broker = stack.enter_context(console_broker({"transaction.state.log.num.partitions": "1"}, has_logins=True))
        (broker.home / "secret.csv").write_text(SECRET)
        yield broker


@pytest.fixture(scope="module")
def admin(broker):
    return Browser(broker, basic("admin"))


def test_a_query_shows_its_rows_its_downloads_and_its_errors(broker, admin):
    fill(
        broker,
        "shop.new-orders",
        [{"city": ["서울", "<b>"][n % 2], "total": n, "note": None if n else ""} for n in range(3000)],
        3,
        **{"compression.type": "zstd"},
    )
    query = "select city, count(*) as orders, sum(total), any_value(nullif(note, '')) as note from shop.new-orders group by all order by 1; -- all"
    browser = Browser(broker).sign_in("admin")
    page = browser.submit(browser.get("/sql"), "Run query", q=query).says(
        "2 rows from 3,000 messages", "city VARCHAR total BIGINT note VARCHAR _partition INTEGER"
    )
    assert [heading["data-type"] for heading in page.page.all("th")] == ["VARCHAR", "BIGINT", "HUGEINT", "VARCHAR"]
    assert page.page.one("table").rows() == [["<b>", "1500", "2250000", "NULL"], ["서울", "1500", "2248500", "NULL"]]

    fill(broker, "shop.new-orders", [{"city": "later", "total": 1}] * 3)
    buttons = ("Download as CSV", "Download for Excel", "Download as Parquet")
    csv, workbook, parquet = (browser.submit(page, button).body for button in buttons)
    assert csv.decode() == "\ufeffcity,orders,sum(total),note\n<b>,1500,2250000,\n서울,1500,2248500,\n"
    assert [cells(workbook)[place] for place in ("A1", "A3", "B3")] == ["city", "서울", 1500]
    assert parquet[:4] == b"PAR1"

    formulas = admin.get("/api/v1/sql/download?" + urlencode({"q": """select '=1+1' as "@a", -1 as b, '+1,2' as c"""}))
    assert formulas.body.decode() == """\ufeff'@a,b,c\n'=1+1,-1,"'+1,2"\n"""

    answer = admin.api(path("select _key, _headers[1].value from shop.new-orders where city <> 'later' order by total"))
    assert len(answer["rows"]) == 1000
    assert answer["truncated"] is True
    assert answer["rows"][7] == ["k7", "v"]

    browser.get(path("select nothing from shop.new-orders"), 400).says('Referenced column "nothing" not found')
    browser.get(path("select 1 form t"), 400).says('syntax error at or near "t" (character 15)')


def test_a_topic_links_to_its_query_and_its_columns_have_duckdbs_types(broker, admin):
    fill(
        broker,
        "select",
        [
            {"n": 1, "price": 1.5, "paid": True, "at": "2026-01-02T03:04:05Z", "tags": ["a"], "buyer": {"id": 7}},
            "no object",
        ],
    )
    browser = Browser(broker).sign_in("admin")
    browser.get(
        next(link["href"] for link in browser.get("/topics/select").page.all("a") if link.text == "Query with SQL")
    ).says("2 rows")
    answer = admin.api(path('from "select"'))
    # DuckDB quotes only some names of fields.
    announced, returned = (
        [(it["name"], it["type"].replace('"', "")) for it in part["columns"]] for part in (answer["tables"][0], answer)
    )

    assert announced == returned


def test_a_query_sees_only_committed_transactions(broker, admin):
    fill(broker, "payments", [])
    assert admin.api(path("from payments"))["rows"] == []

    producer = Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0, "transactional.id": "payments"})
    producer.init_transactions(SECONDS_MAX)

    for number, end in enumerate(
        [producer.commit_transaction, producer.abort_transaction, producer.commit_transaction, None]
    ):
        producer.begin_transaction()
        producer.produce("payments", json.dumps({"n": number}))
        producer.flush(SECONDS_MAX)
        if end:
            end(SECONDS_MAX)

    fill(broker, "payments", [{"n": 4}])

    answer = admin.api(path("select n from payments"))
    assert answer["rows"] == [["0"], ["2"], ["4"]]
    assert answer["tables"][0]["pending"]

    # The marker of the open transaction lies behind the offsets of the page.
    browser = Browser(broker).sign_in("admin")
    page = browser.get(path("select n from payments"))
    producer.abort_transaction(SECONDS_MAX)
    fill(broker, "payments", [{"n": 5}])
    assert browser.submit(page, "Download as CSV").body.decode() == "\ufeffn\n0\n2\n4\n"

    browser.api("/topics/payments/delete-messages", "POST", {"offsets": {"0": 1}})
    browser.submit(page, "Download as CSV", 409).says("Messages were deleted after the query")


def test_a_compacted_topic_has_its_current_values_and_its_history_names_the_compaction(broker, admin):
    topic = {"name": "stock", "partitions": 1}
    admin.api("/topics", "POST", topic, 201)
    producer = Producer({"bootstrap.servers": broker.bootstrap, "log_level": 0})
    producer.produce("stock", '{"n": 0}')
    assert producer.flush(SECONDS_MAX) == 0
    change = ["--bootstrap-server", broker.bootstrap, "--config", "cleanup.policy=compact", "--execute"]
    subprocess.run([yeoul_binary(), "topics", "alter", "stock", *change], check=True, capture_output=True)
    for number in (12, 10, 7):
        fill(broker, "stock", [{"n": number}])

    for table, total in [("stock", "7"), ("current.stock", "7"), ("history.stock", "29")]:
        assert admin.api(path(f"select sum(n) from {table}"))["rows"] == [[total]]

    browser = Browser(broker).sign_in("admin")
    page = browser.get(path("select n from stock"))
    assert browser.submit(page, "Download as CSV").body.decode() == "\ufeffn\n7\n"
    fill(broker, "stock", [{"n": 8}])
    browser.submit(page, "Download as CSV", 409).says("Topic stock has changed after the query", "yeoul sql")

    assert "history.stock" in fails(admin, "select _offset from stock")
    assert "history.stock" in fails(admin, "from history.stock where _offset in (select _offset from stock)")
    Browser(broker).sign_in("admin").get(path("from stock")).says("1 message has no key", "history.stock has it")
    Browser(broker).sign_in("admin").get("/topics/stock?key=k0").says("Compaction removes older values")


def test_a_query_has_the_permissions_of_its_viewer(broker):
    fill(broker, "invoices", [{"n": 0}, {"n": 1}])
    fill(broker, "shop.old-orders", [{"a": 1}])
    fill(broker, "hidden", [{"a": 1}])
    with Client(broker.port) as client:
        client.set_acls(acl("alice", "READ", "TOPIC", "invoices"), acl("alice", "DESCRIBE", "TOPIC", "shop.old-orders"))
    alice = Browser(broker, basic("alice"))
    assert alice.api(path("select count(*) from invoices"))["rows"] == [["2"]]
    assert alice.api(path("show tables"))["rows"] == [["invoices"], ["shop.old-orders"]]
    assert "permission Read" in fails(alice, "from invoices, shop.old-orders", 403), (
        "the error does not name the permission"
    )
    assert fails(alice, "from hidden").replace("hidden", "absent") == fails(alice, "from absent")
    Browser(broker).api(path("select 1"), status=401)


# {id: (query, a part of its error)}. HOME stands for the broker's folder.
ESCAPES = {
    "file": ("from 'HOME/secret.csv'", "Permission Error"),
    "read-text": ("from read_text('HOME/secret.csv')", "read_text is not permitted"),
    "http": ("from 'http://127.0.0.1:1/a.csv'", ""),
    "getenv": ("select getenv('SECRET')", "disabled"),
    "profiling": (
        "select (from (describe from system.main.Enable_Profiling(save_location = 'HOME/written.json')) select 1)",
        "not permitted",
    ),
    "inner-query": ("from query('from enable_logging()')", "query is not permitted"),
    "plan": ("select json_serialize_plan('select 1')", "json_serialize_plan is not permitted"),
    "quoted-plan": (
        """select [system.main."JSON_Serialize_Plan"(q) for q in ['select 1']]""",
        "json_serialize_plan is not permitted",
    ),
    "method": ("select ('select 1').json_serialize_sql()", "json_serialize_sql is not permitted"),
    "deserialize": ("select json_deserialize_sql('{}')", "json_deserialize_sql is not permitted"),
    "copy": ("copy (select 1) to 'HOME/written.json'", "single SELECT"),
    "copy-in-with": ("with c as (copy (select 1) to 'HOME/written.json') from c", "COPY"),
    "attach": ("select 1; attach 'HOME/written.json'", "single SELECT"),
    "install": ("install httpfs", "single SELECT"),
    "shell": ("select 1;\n.shell touch HOME/written.json\n", "syntax error"),
    "parentheses": ("select 1)) to 'HOME/written.json'; --", "syntax error"),
}


@pytest.mark.parametrize(("query", "reason"), ESCAPES.values(), ids=ESCAPES)
def test_a_query_reaches_no_file_no_network_and_no_shell(broker, admin, query, reason):
    message = fails(admin, query.replace("HOME", str(broker.home)))

    assert reason in message
    assert SECRET not in message
    assert not (broker.home / "written.json").exists()


def test_the_settings_of_duckdb_are_locked(admin):
    settings = "select current_setting('lock_configuration'), current_setting('enable_external_access')"
    assert admin.api(path(settings))["rows"] == [["true", "false"]]


def test_another_site_cannot_run_a_query(broker, admin):
    browser, query = Browser(broker).sign_in("admin"), "select 6 * 7000007"
    link, plain = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, {"User-Agent": "Mozilla/5.0"}

    for headers in (link, plain, {**plain, "Referer": "http://example.com/"}):
        page = browser.request("GET", path(query), headers=headers).expect(200).says("comes from a link")
        assert not page.page.all("table"), f"the query ran with {headers}"
        for route in ("/api/v1/sql", "/api/v1/sql/download"):
            admin.request("GET", path(query, route), headers=headers).expect(403)

    browser.submit(page, "Run query", q=query).says("42000042")
    for headers in (
        {**plain, "Sec-Fetch-Site": "none"},
        {**plain, "Referer": f"http://127.0.0.1:{broker.http_port}/sql"},
    ):
        browser.request("GET", path(query), headers=headers).says("42000042")

    browser.get("/login?" + urlencode({"next": path(query)})).says("comes from a link")


def test_a_large_message_fails_a_query_or_on_request_has_a_row_without_its_value(broker, admin):
    fill(
        broker,
        "uneven",
        [{"a": "x" * (5 << 20)}, {"a": "y"}],
        **{"compression.type": "zstd", "message.max.bytes": 10 << 20},
    )
    assert "yeoul sql" in admin.api(path("from uneven"), status=400)["command"]
    assert admin.api(path("select _offset, a from uneven order by 1", newest="true"))["rows"] == [
        ["0", None],
        ["1", "y"],
    ]
    browser = Browser(broker).sign_in("admin")
    browser.submit(browser.get(path("from uneven"), 400), "Query the newest part").says("in topic uneven: 1.")
    assert "history.uneven" in fails(admin, "from current.uneven")


def test_memory_results_and_the_text_of_a_query_have_limits(admin):
    assert "Out of Memory" in fails(admin, "select length(repeat('x', 2000000000))"), "the memory has no limit"
    wide = "select repeat('x', 2000), " + ", ".join(["repeat('y', 1000)"] * 20) + " from range(1000)"
    answer = admin.api(path(wide))
    assert answer["truncated"], len(answer["rows"])
    assert 0 < len(answer["rows"]) < 100, len(answer["rows"])
    assert answer["rows"][0][0] == "x" * 1000 + "…"
    assert "larger than" in admin.api(path(wide, "/sql/download"), status=400)["message"], "the download has no limit"
    fails(admin, "select 1" + " " * 10_000)


def test_a_long_query_and_a_large_download_get_a_page(broker):
    browser = Browser(broker).sign_in("admin")
    form = browser.get("/sql")
    page = browser.submit(form, "Run query", q=f"select length('{'울' * 3000}') as n").says("3000")
    assert browser.submit(page, "Download as CSV").body.decode() == "\ufeffn\n3000\n"
    browser.submit(form, "Run query", 400, q="울" * 30_000).says("Enter a query of at most", "울" * 30_000)

    large = browser.submit(form, "Run query", q="select repeat('x', 1000) from range(20000)")
    browser.submit(large, "Download as CSV", 400).says("larger than", "yeoul sql", "range(20000)")


def processes(temporary):
    """The folders in /proc of the processes that run a query."""

    def runs_query(folder):
        with contextlib.suppress(OSError):
            line = (folder / "cmdline").read_bytes()
            return f"{temporary}/yeoul-console-sql-".encode() in line and b"-batch" in line

    return list(filter(runs_query, Path("/proc").glob("[0-9]*")))


def start_endless(broker, user, query=ENDLESS):
    connection = socket.create_connection(("127.0.0.1", broker.http_port))
    connection.sendall(
        f"GET /api/v1{path(query)} HTTP/1.1\r\nHost: localhost\r\nAuthorization: {basic(user)['Authorization']}\r\n\r\n".encode()
    )
    return connection


def test_the_broker_runs_two_queries_and_ends_those_whose_viewer_has_left(broker, admin, temporary):
    with start_endless(broker, "alice"), start_endless(broker, "bob"):
        wait_until(lambda: len(processes(temporary)) == 2, SECONDS_MAX, "both queries run")
        assert "You already" in fails(Browser(broker, basic("alice")), "select 1", 429), "a user runs two queries"
        assert "2 queries" in fails(admin, "select 1", 429), "the broker runs three queries"
        for folder in processes(temporary):
            files = [os.readlink(file) for file in (folder / "fd").iterdir()]
            assert SECRET.encode() not in (folder / "environ").read_bytes(), "DuckDB has the broker's environment"
            assert not [file for file in files if "socket" in file or str(broker.data) in file], (
                f"DuckDB has the broker's files: {files}"
            )

    wait_until(
        lambda: not processes(temporary) and not os.listdir(temporary),
        20,
        "leaving ends the queries and removes their files",
    )


def test_kill_9_of_the_broker_ends_its_queries_and_its_next_start_removes_their_files(broker, temporary):
    fill(broker, "copied", [{"n": 1}])
    with start_endless(broker, "admin", f"select ({ENDLESS}) from copied"):
        wait_until(lambda: list(temporary.glob("*/1.json")) and processes(temporary), SECONDS_MAX, "the query runs")
        broker.kill()
        wait_until(lambda: not processes(temporary), SECONDS_MAX, "DuckDB has ended")

    assert os.listdir(temporary), "the query has left no files"

    with private_environment(temporary):
        wait_for_console(broker.start())
    wait_until(lambda: not os.listdir(temporary), SECONDS_MAX, "the start has removed the copied messages")


@pytest.mark.nightly
def test_a_query_ends_after_30_seconds(admin, temporary):
    error = admin.api(path(ENDLESS), status=400)
    assert "30 seconds" in error["message"], "the query has no time limit"
    assert "yeoul sql" in error["command"]
    wait_until(lambda: not processes(temporary), SECONDS_MAX, "DuckDB has ended")


@pytest.mark.nightly
def test_a_large_topic_has_no_result_but_a_button_for_its_newest_messages(broker, admin):
    fill(
        broker,
        "large",
        ({"n": number, "text": "x" * 10_000} for number in range(6_000)),
        2,
        **{"compression.type": "lz4"},
    )
    others = [f"empty{number}" for number in range(7)]
    for topic in others:
        fill(broker, topic, [])
    query = "select count(*), count(distinct n), max(n) from large " + " ".join(
        f"left join {topic} on true" for topic in others
    )
    assert "yeoul sql" in admin.api(path(query), status=400)["command"]
    admin.api(path(query, "/sql/download"), status=400)
    answer = admin.api(path(query, newest="true"))
    (table,) = [table for table in answer["tables"] if not table["complete"]]
    assert 3000 < table["messages"] < 3200, answer
    assert answer["rows"] == [[str(table["messages"])] * 2 + ["5999"]]

    browser = Browser(broker).sign_in("admin")
    refusal = browser.get(path(query), 400)
    assert not refusal.page.all("table")
    browser.submit(refusal, "Query the newest part").says("only the newest", "yeoul sql")


def test_the_page_names_the_command_that_installs_duckdb_and_works_in_a_read_only_console(tmp_path):
    with (
        patch.dict(os.environ, PATH=str(tmp_path), HOME=str(tmp_path)),
        console_broker({"yeoul.console.readonly": "true"}) as broker,
    ):
        browser = Browser(broker)
        browser.get("/sql").says("curl https://install.duckdb.org | sh")
        assert "install.duckdb.org" in browser.api(path("select 1"), status=501)["command"], "the API names no command"

        (tmp_path / "duckdb").symlink_to(Path(sys.executable).parent / "duckdb")
        assert browser.api(path("select 1"))["rows"] == [["1"]]
        browser.submit(browser.get("/sql"), "Run query", q="select 6 * 7").says("42")


def test_native_code_in_duckdb_reaches_no_other_file_no_network_and_no_other_process(tmp_path):
    """A program that stands for native code in DuckDB. The unconfined run shows that its attempts can succeed, except for closed descriptors."""
    folder = tmp_path / "intruder"
    folder.mkdir()
    (folder / "secret").write_text(SECRET)
    macros = [f'-DSECRET="{folder}/secret"', f"-DINHERITED={INHERITED}"]
    subprocess.run(
        ["cc", "-std=c23", "-pthread", *macros, "-o", folder / "duckdb", Path(__file__).with_name("intruder.c")],
        check=True,
    )
    (folder / "leaking").write_text(f'#!/bin/sh\nexec {yeoul_binary()} "$@" {INHERITED}<{folder}/secret\n')
    (folder / "leaking").chmod(0o755)

    with patch.dict(os.environ, PATH=f"{folder}:{os.environ['PATH']}", YEOUL=f"{folder}/leaking"):
        with console_broker() as broker:
            assert fails(Browser(broker), "select 1") == "permitted: script result"
            assert (folder / "secret").read_text() == SECRET
            (folder / "duckdb").rename(folder / "native")
            (folder / "duckdb").write_text(f'#!/bin/sh\nexec {folder}/native "$@"\n')
            (folder / "duckdb").chmod(0o755)
            assert "not a native program" in fails(Browser(broker), "select 1", 503), "the broker runs a script"
        with patch.dict(os.environ, YEOUL_SQL_UNCONFINED="true"), console_broker() as broker:
            permitted = fails(Browser(broker), "select 1").split()[1:]
            files = "script result read list environment write truncate chmod create link"
            others = "tcp udp unix signal owner limits fork shared addresses thread"
            assert permitted == files.split() + others.split()


def hide_landlock():
    """Makes the system call landlock_create_ruleset fail for this thread and its children, as on an old kernel."""
    load_number, jump_if_equal, answer = 0x20, 0x15, 0x06
    steps = [
        (load_number, 0, 0, 0),
        (jump_if_equal, 0, 1, 444),
        (answer, 0, 0, 0x50000 | errno.ENOSYS),
        (answer, 0, 0, 0x7FFF0000),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    prctl, set_no_new_privs, set_seccomp = ctypes.CDLL(None).prctl, 38, 22
    assert prctl(set_no_new_privs, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert prctl(set_seccomp, ctypes.c_ulong(2), struct.pack("HP", len(steps), ctypes.addressof(code))) == 0


def test_without_landlock_the_broker_runs_no_query():
    def refuses():
        with console_broker() as broker:
            message = fails(Browser(broker), "select 1", 503)
            assert "Landlock" in message
            assert "YEOUL_SQL_UNCONFINED=true" in message

    with ThreadPoolExecutor(1, initializer=hide_landlock) as thread:
        thread.submit(refuses).result()
