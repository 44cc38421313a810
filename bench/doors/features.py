"""The jobs of the survey, by feature."""

import itertools
import json
import shutil
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from urllib.parse import quote

from bench.doors.commands import Command, duckdb, run
from bench.doors.inputs import AVRO, FAST_READS, INPUTS, KOREAN, NESTED, PLAIN, SKEWED, TLS, WIDE, ZSTD, Input, Site
from bench.doors.sides import Job, Side, call, command, empty_answer, follow, lines, load, plain_read, single_writes
from tests.harness.checks import same
from tests.harness.erasures import erase_json
from tests.harness.lakes import Lake, summary
from tests.harness.ports import reserve_port
from tests.harness.postgres import database
from tests.harness.puts import PUTS
from tests.harness.registries import record
from tests.harness.views import Views

READ = "kcat's plain read"
EMPTY = "an empty answer"
SINGLE = "librdkafka's single writes"


def titled(job: str, site: Site, source: Input) -> str:
    return f"{job}: {source.name}, {site.data(source).records:,} records"


def api_count(site: Site, path: str, field: str, count: int) -> Side:
    return call(lambda: len(site.browser.api(path)[field]), count)


def page_rows(site: Site, path: str, count: int) -> Side:
    """Counts without the harness's parser, which would take longer than the page."""
    return call(lambda: site.browser.get(path).body.partition(b"<tbody")[2].count(b"<tr"), count)


def produce(site: Site) -> Iterator[Job]:
    def kcat(source: Input) -> Side:
        flags = ["-P", "-K\t", f"-z{source.codec}", "-Xenable.idempotence=true"]
        return load(site, source, lambda topic: site.kcat(source, topic, *flags))

    for source in INPUTS:
        doors = {"command": load(site, source, partial(site.producer, source))}
        yield Job(titled("produce", site, source), doors, "kcat", kcat(source))
    for source in (ZSTD, TLS):
        yield Job(titled("produce", site, source), {"protocol": kcat(source)}, "kcat without it", kcat(PLAIN))

    times = max(1, site.size // 5000)
    path = f"/topics/{site.new_topic(1)}"
    post = call(lambda: site.browser.api(f"{path}/messages", "POST", {"value": "1"}, 201)["partition"], 0, times)
    yield Job(f"single writes: {times}", {"HTTP": post}, SINGLE, single_writes(site, "1", times))
    form = call(
        lambda: site.browser.submit(site.browser.get(f"{path}/produce"), "Produce message", value="1").status, 200
    )
    if times == 1:
        yield Job("the form for one record", {"console": form}, SINGLE, single_writes(site, "1", 1))


def consume(site: Site) -> Iterator[Job]:
    for source in INPUTS:
        data = site.data(source)
        doors = {"command": lines(site.yeoul(source, "consume", data.topic, "--exit-at-end"), data.records)}
        yield Job(titled("consume", site, source), doors, READ, plain_read(site, source))
    for source in (ZSTD, TLS):
        doors = {"protocol": plain_read(site, source)}
        yield Job(titled("consume", site, source), doors, "kcat without it", plain_read(site, PLAIN))
    for source in (WIDE, AVRO):
        path = f"/topics/{site.data(source).topic}"
        doors = {"HTTP": api_count(site, f"{path}/messages", "messages", 50), "console": page_rows(site, path, 50)}
        yield Job(titled("the newest 50 records", site, source), doors, EMPTY, empty_answer(site))


def search(site: Site) -> Iterator[Job]:
    for source in (WIDE, AVRO, KOREAN, ZSTD):
        path = f"/topics/{site.data(source).topic}"
        query = f"?q={quote(source.key(7))}"
        doors = {
            "HTTP": api_count(site, f"{path}/messages{query}", "messages", 1),
            "console": page_rows(site, path + query, 1),
        }
        yield Job(titled("search", site, source), doors, READ, plain_read(site, source))


def sql(site: Site) -> Iterator[Job]:
    def download(query: str) -> list[bytes]:
        return site.browser.get(f"/api/v1/sql/download?q={quote(query)}").body.decode("utf-8-sig").encode().split()

    for source in (WIDE, NESTED, AVRO, ZSTD, TLS):
        data = site.data(source)
        query = f"{source.select(data.topic)} order by all"
        peer = duckdb(f"{source.select(data.file)} order by all")
        expected = run(peer).output
        doors = {"command": command(site.yeoul(source, "sql", "--output=csv", query), expected)}
        if source in (WIDE, AVRO):
            doors["HTTP"] = call(partial(download, query), expected.split())
            doors["console"] = page_rows(site, f"/sql?q={quote(query)}", expected.count(b"\n") - 1)
        yield Job(titled("a grouped sum", site, source), doors, "DuckDB", command(peer, expected))


def lists(site: Site) -> Iterator[Job]:
    """HTTP and the console limit the size of a list, so they select ten keys."""
    for source in (KOREAN, SKEWED, AVRO):
        data = site.data(source)
        doors = {"command": lines(site.yeoul(source, "get", data.topic), 1 + len(data.records_by_key))}
        yield Job(titled("a list", site, source), doors, READ, plain_read(site, source))

        prefix = source.key(0)[:-1]
        count = sum(key.startswith(prefix) for key in data.records_by_key)
        path = f"/topics/{data.topic}/values?prefix={quote(prefix)}"
        doors = {"HTTP": api_count(site, path, "values", count), "console": page_rows(site, path, count)}
        yield Job(titled("a list by prefix", site, source), doors, READ, plain_read(site, source))


def write_sheet(site: Site) -> Path:
    sheet = site.broker.home / "sheet.csv"
    sheet.write_text("key,add\n" + "".join(f"{key},1\n" for key in site.data(KOREAN).records_by_key))
    return sheet


def import_sheet(site: Site, topic: str, sheet: Path) -> float:
    """Returns the seconds of the command."""
    seconds = run(site.yeoul(KOREAN, "put", topic, "--import", sheet, "--id=first")).seconds
    same(run(site.yeoul(KOREAN, "get", topic)).output.count(b"\n"), 1 + site.data(KOREAN).records)
    return seconds


def imports(site: Site) -> Iterator[Job]:
    sheet = write_sheet(site)
    with database(reserve_port(), [], parent=site.broker.home) as psql:

        def copy() -> float:
            table = site.new_name()
            psql(f"create table {table} (key text primary key, units bigint)")
            seconds = call(partial(psql, f"\\copy {table} from '{sheet}' csv header"), "")()
            same(int(psql(f"select count(*) from {table}")), site.data(KOREAN).records)
            return seconds

        doors: dict[str, Side] = {"command": lambda: import_sheet(site, site.new_topic(1, **PUTS), sheet)}
        yield Job(titled("an import of puts", site, KOREAN), doors, "PostgreSQL's `\\copy`", copy)


def histories(site: Site) -> Iterator[Job]:
    data = site.data(SKEWED)
    key, count = data.records_by_key.most_common(1)[0]
    words = site.yeoul(SKEWED, "get", data.topic, key, "--history")
    doors = {"command": lines(words, 1 + count)}
    yield Job(titled("the longest history", site, SKEWED), doors, READ, plain_read(site, SKEWED))

    topic = site.new_topic(1, **PUTS)
    import_sheet(site, topic, write_sheet(site))
    peer = plain_read(site, KOREAN, topic)
    path = f"/topics/{topic}/value/history?key={quote(KOREAN.key(7))}"
    doors = {
        "command": lines(site.yeoul(KOREAN, "get", topic, KOREAN.key(7), "--history"), 2),
        "HTTP": api_count(site, path, "changes", 1),
        "console": page_rows(site, path, 1),
    }
    yield Job(titled("a history of puts", site, KOREAN), doors, READ, peer)

    now_ms = time.time_ns() // 1_000_000
    prefix = KOREAN.key(0)[:-1]
    path = f"/topics/{topic}/values?prefix={quote(prefix)}&at={now_ms}"
    doors = {
        "command": lines(site.yeoul(KOREAN, "get", topic, f"--prefix={prefix}", f"--at={now_ms}"), 11),
        "HTTP": api_count(site, path, "values", 10),
        "console": page_rows(site, path, 10),
    }
    yield Job(titled("past values", site, KOREAN), doors, READ, peer)


def watches(site: Site) -> Iterator[Job]:
    def curl(topic: str) -> Command:
        url = f"http://127.0.0.1:{site.browser.port}/api/v1/topics/{topic}/values?watch=true"
        return ["curl", "--silent", "--no-buffer", "--noproxy", "*", url]

    def kcat(topic: str) -> Command:
        """It flushes its last lines when it exits."""
        return site.kcat(KOREAN, topic, "-C", "-K\t", f"-c{2 + site.data(KOREAN).records}", *FAST_READS)

    doors = {
        "command": follow(site, lambda topic: site.yeoul(KOREAN, "get", topic, "--watch", "--output=json")),
        "HTTP": follow(site, curl),
    }
    yield Job(titled("a watch of a load", site, KOREAN), doors, "kcat", follow(site, kcat))


def views(site: Site) -> Iterator[Job]:
    def compute(source: Input, expected: bytes) -> float:
        name = site.new_name()
        runner = Views(site.broker, name, {name: source.select(site.data(source).topic)})
        begin = time.monotonic()
        with runner:
            seconds = time.monotonic() - begin
            same(site.shell.output("--output=csv", f"select item, units from {name} order by all"), expected)
        return seconds

    for source in (WIDE, NESTED, AVRO):
        peer = duckdb(f"{source.select(site.data(source).file)} order by all")
        expected = run(peer).output
        doors: dict[str, Side] = {"command": partial(compute, source, expected)}
        yield Job(titled("a new view", site, source), doors, "DuckDB", command(peer, expected))


def lake(site: Site) -> Iterator[Job]:
    def convert(source: Input) -> float:
        data = site.data(source)
        begin = time.monotonic()
        with Lake(site.broker, "--topics", data.topic) as process:
            same(summary(process.complete(data.topic))["total-records"], str(data.records))
            seconds = time.monotonic() - begin
        shutil.rmtree(process.location)
        return seconds

    for source in (WIDE, NESTED, AVRO):
        file = site.data(source).file
        peer = duckdb(f"copy (from '{file}') to '{file}.parquet' (compression zstd)")
        doors: dict[str, Side] = {"command": partial(convert, source)}
        yield Job(titled("a new table of the lake", site, source), doors, "DuckDB to Parquet", command(peer, b""))


def erasure(site: Site) -> Iterator[Job]:
    """The time ends when readers no longer get the record. `bench.erasure` measures the rewriting of the files."""
    topic = site.new_topic(1)
    run(site.producer(KOREAN, topic), stdin=site.data(KOREAN).keyed)
    # The peer reads an unchanged copy. In this topic, the number of a key is its offset.
    offsets = itertools.count()

    def by_key(offset: int) -> None:
        same(erase_json(site.broker, "--topic", topic, "--key", KOREAN.key(offset), "--execute")["records"], 1)

    def by_api(offset: int) -> None:
        preview = site.browser.api(f"/topics/{topic}/erase?partition=0&offset={offset}")
        fields = {"partition": 0, "offset": offset, "fingerprint": preview["fingerprint"]}
        site.browser.api(f"/topics/{topic}/erase", "POST", fields, 201)

    def by_form(offset: int) -> None:
        site.browser.submit(site.browser.get(f"/topics/{topic}/erase?partition=0&offset={offset}"), "Erase 1 message")

    def erase(action: Callable[[int], None]) -> float:
        offset = next(offsets)
        seconds = call(partial(action, offset), None)()
        following = site.browser.api(f"/topics/{topic}/messages?partition=0&start=offset&offset={offset}&limit=1")
        same(following["messages"][0]["offset"], offset + 1)
        return seconds

    doors: dict[str, Side] = {"command": partial(erase, by_key)}
    yield Job(titled("an erasure by key", site, KOREAN), doors, READ, plain_read(site, KOREAN))
    doors = {"HTTP": partial(erase, by_api), "console": partial(erase, by_form)}
    yield Job(titled("an erasure by offset", site, KOREAN), doors, SINGLE, single_writes(site, "1", 1))


def registry(site: Site) -> Iterator[Job]:
    times = max(1, site.size // 2500)
    fields = {f"field_{number}": ["null", "string"] for number in range(100)}

    def register() -> bool:
        name = site.new_name()
        return site.registry.register(name, record(name, **fields)) > 0

    peer = single_writes(site, json.dumps(record("name", **fields)), times)
    yield Job(f"new schemas with 100 fields: {times}", {"HTTP": call(register, True, times)}, SINGLE, peer)

    count = len(site.registry.get("/subjects"))
    doors = {
        "command": lines(site.yeoul(PLAIN, "schemas", "list"), 1 + count),
        "HTTP": call(lambda: len(site.registry.get("/subjects")), count),
        "console": page_rows(site, "/schemas", min(50, count)),
    }
    yield Job(f"a list of subjects: {count}", doors, EMPTY, empty_answer(site))


FEATURES = (produce, consume, search, sql, lists, imports, histories, watches, views, lake, erasure, registry)
