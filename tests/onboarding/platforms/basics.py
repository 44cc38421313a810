"""Produces and consumes, kills and stops a broker, and runs the demo."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.demo import first_record, running_demo

LINES = "first line\nsecond line\n여울\n"


def if_portable(test):
    """Without PORTABLE=1, the test runs only on request."""
    return test if os.environ.get("PORTABLE") == "1" else pytest.mark.on_request(test)


def output(*command, stdin=""):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, f"{command} exited with {done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout


def yeoul(broker, *words, stdin=""):
    return output(yeoul_binary(), *words, "--bootstrap-server", broker.bootstrap, stdin=stdin)


def consume(broker):
    assert yeoul(broker, "consume", "--topic", "lines", "--from-beginning", "--max-messages", "3") == LINES
    assert output("kcat", "-b", broker.bootstrap, "-C", "-t", "lines", "-e", "-q", "-X", "check.crcs=true") == LINES


@pytest.fixture(scope="module")
def broker_with_lines(tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("platforms")) as broker:
        yeoul(broker, "topics", "--create", "--topic", "lines", "--partitions", "1")
        yeoul(broker, "produce", "--topic", "lines", stdin=LINES)
        yield broker


@pytest.fixture
def broker(broker_with_lines):
    """Starts the broker again if an earlier test has stopped it."""
    return broker_with_lines if broker_with_lines.process else broker_with_lines.start()


def test_yeoul_consume_and_kcat_read_the_lines(broker):
    consume(broker)


def test_the_lines_survive_kill_9(broker):
    broker.kill()

    consume(broker.start())


@if_portable
def test_sighup_stops_the_server_except_under_nohup(broker, request):
    previous = signal.getsignal(signal.SIGHUP)
    request.addfinalizer(lambda: signal.signal(signal.SIGHUP, previous))

    for inherited in (signal.SIG_IGN, signal.SIG_DFL):
        signal.signal(signal.SIGHUP, inherited)
        broker.kill()
        broker.start().process.send_signal(signal.SIGHUP)
        if inherited == signal.SIG_IGN:
            consume(broker)
    broker.check_clean_exit()


@if_portable
def test_yeoul_stop_finds_the_server(broker):
    output(yeoul_binary(), "stop", "--port", str(broker.port))

    broker.check_clean_exit()


def test_the_server_stops_cleanly(broker):
    broker.stop()


def test_the_demo_has_records_a_schema_sql_and_a_console_and_leaves_nothing(tmp_path, monkeypatch):
    """The topic `products` has a schema, which a child of the broker parses."""
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:{Path(sys.executable).parent}")  # for DuckDB

    with running_demo(tmp_path) as running:
        assert first_record(running.bootstrap, "products").value()[:5] == b"\0\0\0\0\1"

        product = yeoul(running, "consume", "products", "--from-beginning", "--max-messages", "1")
        assert '"sku"' in product, "no decoded product"

        table = yeoul(running, "sql", "--output", "csv", "select count(distinct sku) as n from products")
        assert table.split() == ["n", "12"]

        wait_until(lambda: running.situation("warehouse")[0], 120, "the console has a forecast for a group", 1)
        running.process.terminate()
        running.ends_cleanly()
