"""The first commands of a user, with a build for another system. tests/cross provides the program.

The checks measure no time, and look at nothing that only Linux has, so they also pass under an emulator.
PORTABLE=1 adds the checks of processes and signals, which an emulator would disturb.
"""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.broker import Broker, yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.harness.suite import Suite
from tests.operations.console import demo

LINES = "first line\nsecond line\n여울\n"


def output(*command, stdin=""):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300)
    check(done.returncode == 0, f"{command} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def yeoul(broker, *words, stdin=""):
    return output(yeoul_binary(), *words, "--bootstrap-server", broker.bootstrap, stdin=stdin)


def produce(broker):
    yeoul(broker, "topics", "--create", "--topic", "lines", "--partitions", "1")
    yeoul(broker, "produce", "--topic", "lines", stdin=LINES)


def consume(broker):
    same(yeoul(broker, "consume", "--topic", "lines", "--from-beginning", "--max-messages", "3"), LINES)
    same(output("kcat", "-b", broker.bootstrap, "-C", "-t", "lines", "-e", "-q", "-X", "check.crcs=true"), LINES)


def survives_kill(broker):
    broker.kill()
    consume(broker.start())


def hangup(broker):
    for inherited in (signal.SIG_IGN, signal.SIG_DFL):
        signal.signal(signal.SIGHUP, inherited)
        broker.kill()
        broker.start().process.send_signal(signal.SIGHUP)
        if inherited == signal.SIG_IGN:
            consume(broker)
    broker.check_clean_exit()


def stop_command(broker):
    output(yeoul_binary(), "stop", "--port", str(broker.start().port))
    broker.check_clean_exit()


def shop(home):
    """The topic `products` has a schema, which a child of the broker parses."""
    with demo.running_demo(home) as running:
        same(demo.first_record(running.bootstrap, "products").value()[:5], b"\0\0\0\0\1")
        check(
            '"sku"' in yeoul(running, "consume", "products", "--from-beginning", "--max-messages", "1"),
            "no decoded product",
        )
        same(
            yeoul(running, "sql", "--output", "csv", "select count(distinct sku) as n from products").split(),
            ["n", "12"],
        )
        wait_until(lambda: running.situation("warehouse")[0], 120, "the console has a forecast for a group", 1)
        running.process.terminate()
        running.ends_cleanly()


def main():
    suite = Suite("platforms")
    os.environ["PATH"] += f":{Path(sys.executable).parent}"  # for DuckDB
    with tempfile.TemporaryDirectory(prefix="yeoul-platforms-") as home:
        with Broker(home) as broker:
            suite.step("create a topic, and produce", produce, broker)
            suite.step("yeoul consume and kcat read the lines", consume, broker)
            suite.step("the lines survive kill -9", survives_kill, broker)
            if os.environ.get("PORTABLE") == "1":
                suite.step("SIGHUP stops the server, except under nohup", hangup, broker)
                suite.step("yeoul stop finds the server", stop_command, broker)
            else:
                suite.step("the server stops cleanly", broker.stop)
            suite.last_words_of(broker)
        suite.step("the demo has records, a schema, SQL and a console, and leaves nothing", shop, home)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
