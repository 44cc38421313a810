"""A running Apache Kafka describes every setting with the same fields."""

import re
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import ResourceType

from tests.compatibility.settings.cases import CLIENT_METRICS, GROUPS
from tests.compatibility.settings.clients import Settings
from tests.harness.broker import Broker, java

CHANGED = {
    "log.retention.ms": "700000000",
    "ssl.keystore.password": "secret",
    "my.own.plugin": "x",
    "message.max.bytes": "2000000",
}
DESCRIBED = "TOPIC:described,BROKER:1,BROKER:,GROUP:readers,CLIENT_METRICS:fast"
# Settings that only Yeoul has, and addresses and directories, differ by design.
OWN = re.compile(r"yeoul\.")
# The defaults of a share group differ, so that it loses no job.
SHARE_DEFAULTS = re.compile(
    r"share\.(auto\.offset\.reset|isolation\.level|delivery\.count\.limit)|copy\.record\.enable"
)
PLACES = re.compile(r"127\.0\.0\.1:\d+|/[^,;\t]*/data")


def rows_of(brokers):
    """Returns for each broker its settings by (resource, name)."""
    rows = str(Path(__file__).parent / "Rows.java")
    command = java([rows, DESCRIBED, *(broker.bootstrap for broker in brokers)], log_level="ERROR")
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, f"Rows.java exited with {done.returncode}: {done.stderr[-500:]}"
    found = {broker.bootstrap: {} for broker in brokers}
    for line in done.stdout.splitlines():
        address, resource, name, *fields = line.split("\t")
        found[address][resource, name] = [PLACES.sub("PLACE", field) for field in fields]
    return [found[broker.bootstrap] for broker in brokers]


@pytest.fixture
def yeoul(tmp_path):
    with Broker(tmp_path / "described", properties=CHANGED) as broker:
        yield broker


@pytest.mark.yeoul_only
def test_every_setting_compared_with_apache_kafka(yeoul, tools, tmp_path):
    """Compares value, source, synonyms, type and flags of every setting with Apache Kafka."""
    with Broker(tmp_path / "reference", kind="apache-kafka", properties=CHANGED) as kafka:
        for broker in (yeoul, kafka):
            settings = Settings(broker, tools)
            settings.create("described", {"segment.ms": "12345", "cleanup.policy": "compact,delete"})
            settings.all_brokers("--add-config log.retention.ms=7,foo.bar=1")
            settings.set(ResourceType.BROKER, "1", {"log.retention.ms": "8", "log.cleaner.backoff.ms": "9"})
            for case in (GROUPS[0], CLIENT_METRICS[0]):
                settings.call(case)

        mine, reference = rows_of([yeoul, kafka])
        mine = {key: fields for key, fields in mine.items() if not OWN.match(key[1])}
        missing, more = sorted(reference.keys() - mine.keys()), sorted(mine.keys() - reference.keys())
        assert not missing, f"settings missing in Yeoul: {missing}"
        assert not more, f"settings unknown to Apache Kafka: {more}"

        other = [(key, mine[key], fields) for key, fields in sorted(reference.items()) if mine[key] != fields]
        other = [row for row in other if not SHARE_DEFAULTS.search(row[0][1])]
        assert not other, f"{len(other)} settings differ: {other[:5]}"
        print(f"{len(reference)} equal settings")
