"""The inputs of the survey, and a node that has them as topics and as files."""

import contextlib
import json
import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from unittest.mock import patch

from bench import tls
from bench.doors.commands import PARTITIONS, Command, run, write_lines
from bench.put import new_folder
from tests.harness.broker import Broker
from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.registries import Registry, add_registry, record
from tests.harness.sql_shell import Shell
from tests.harness.views import ENVIRONMENT

# Keys, fields and values are expressions of DuckDB, in which `i` is the number of the record.
SALE = "item: 'item-' || hash(i) % 100, units: 1 + i % 9"
ORDER = f"{{id: i, {SALE}, customer: 'customer-' || hash(i, 1) % 50000, price: hash(i, 2) % 10000, city: 'Seoul'}}"
ORDER_SCHEMA = record("Order", id="long", item="string", units="long", customer="string", price="long", city="string")
WIDE_FIELDS = ", ".join(f"number_{n}: hash(i, {n}) % 1000, text_{n}: 't' || hash({n}, i) % 1000" for n in range(50))
NESTED_FIELDS = "customer: {id: i % 50000, address: {city: 'Seoul', place: [37.5, 127.0]}}, parcels: [{grams: i % 900}]"
KOREAN_PREFIX = "서울특별시/강남구/테헤란로/물류센터/냉장창고/유기농-제주-감귤-선물세트/"
# By default, librdkafka pauses for a second when its queue is full, and waits half a second at the end of a partition.
# Its query for the first offset can also take half a second.
FAST_READS = ["-o0", "-Xqueued.min.messages=10000000", "-Xqueued.max.messages.kbytes=2000000", "-Xfetch.wait.max.ms=10"]


@dataclass(frozen=True)
class Input:
    """Records whose key is `prefix` and nine digits. An input of large records divides the size by `weight`."""

    name: str
    value: str = ORDER
    item: str = "item"
    weight: int = 1
    prefix: str = "order-"
    key_number: str = "i"
    codec: str = "none"
    is_avro: bool = False
    has_tls: bool = False

    def key(self, number: int) -> str:
        return f"{self.prefix}{number:09}"

    def select(self, table: str | Path) -> str:
        """A grouped sum of a topic or a file."""
        return f'select {self.item} as item, sum(units) as units from "{table}" group by all'


PLAIN = Input("JSON")
WIDE = Input("wide JSON", f"{{{SALE}, {WIDE_FIELDS}}}", weight=10)
NESTED = Input("nested JSON", f"{{units: i % 9, sale: {{{SALE}}}, {NESTED_FIELDS}}}", item="sale.item", weight=2)
AVRO = Input("Avro", is_avro=True)
KOREAN = Input("long Korean keys", prefix=KOREAN_PREFIX, weight=2)
# Zipf's law: the share of a key is inverse to its number.
SKEWED = Input("skewed keys", key_number="floor(pow(100000, hash(i, 3) % 1000000 / 1e6))::bigint - 1")
ZSTD = Input("zstd", codec="zstd")
TLS = Input("TLS", has_tls=True)
INPUTS = (WIDE, NESTED, AVRO, KOREAN, SKEWED, ZSTD, TLS)


@dataclass(frozen=True)
class Data:
    """An input at one size. `keyed` has lines with a key and a value, and `file` has only the values."""

    topic: str
    keyed: Path
    file: Path
    records_by_key: Counter[str]

    @cached_property
    def records(self) -> int:
        return self.records_by_key.total()


class Site:
    """A running node with a console, a registry and a TLS listener. Its inputs have `size` records."""

    def __init__(self, broker: Broker, tls_port: int, size: int) -> None:
        self.broker = broker
        self.size = size
        self.shell = Shell(broker)
        self.browser = Browser(broker)
        self.registry: Registry = vars(broker)["registry"]
        self.tls_address = f"127.0.0.1:{tls_port}"
        self.loaded: dict[Input, Data] = {}
        self.names = 0

    def new_name(self) -> str:
        self.names += 1
        return f"name_{self.names}"

    def new_topic(self, partitions: int = PARTITIONS, **configs: str) -> str:
        topic = self.new_name()
        self.shell.create(topic, partitions, **configs)
        return topic

    def data(self, source: Input) -> Data:
        """Writes the files and the topic at the first call."""
        if source in self.loaded:
            return self.loaded[source]

        topic = self.new_topic()
        rows = f"from range({self.size // source.weight}) rows(i)"
        key = f"'{source.prefix}' || lpad(({source.key_number})::varchar, 9, '0')"
        keyed = write_lines(self.broker.home / f"{topic}.txt", f"select {key}, to_json({source.value}) {rows}")
        file = write_lines(self.broker.home / f"{topic}.json", f"select to_json({source.value}) {rows}")
        with keyed.open() as lines:
            records_by_key = Counter(line.partition("\t")[0] for line in lines)

        run(self.producer(source, topic), stdin=keyed)
        os.sync()
        self.loaded[source] = Data(topic, keyed, file, records_by_key)
        return self.loaded[source]

    def yeoul(self, source: Input, name: str, *words: str | Path) -> Command:
        if not source.has_tls:
            return self.shell.command(name, *words)
        settings = f"--command-config={self.broker.home}/security/certificate.properties"
        return self.shell.command(name, *words, settings, address=self.tls_address)

    def kcat(self, source: Input, topic: str, *words: str) -> Command:
        if not source.has_tls:
            return ["kcat", "-q", "-b", self.broker.bootstrap, "-t", topic, *words]
        settings = ["-Xsecurity.protocol=SSL", f"-Xssl.ca.location={self.broker.home}/security/ca.crt"]
        return ["kcat", "-q", "-b", self.tls_address, *settings, "-t", topic, *words]

    def producer(self, source: Input, topic: str) -> Command:
        flags = ["--reader-property=parse.key=true", f"--compression-codec={source.codec}"]
        if source.is_avro:
            flags.append(f"--value-schema={json.dumps(ORDER_SCHEMA)}")
        return self.yeoul(source, "produce", topic, *flags)


@contextlib.contextmanager
def running(size: int) -> Iterator[Site]:
    """The console finds DuckDB in the broker's PATH."""
    with new_folder() as home, patch.dict(os.environ, ENVIRONMENT):
        broker = add_registry(add_console(Broker(home)))
        tls_port, _ = tls.secure(broker)  # type: ignore[no-untyped-call]
        with broker:
            wait_for_console(broker)
            yield Site(broker, tls_port, size)
