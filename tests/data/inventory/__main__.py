"""examples/inventory prints the lines of its reference, notices a wrong answer, and leaves nothing behind.

    tests/run inventory [--only=lake,mistakes,cluster,serve,tiered,restore,all]

Only the areas `serve`, `tiered`, `restore` and `all` need Java. NIGHTLY=1 adds them. `all` has INVENTORY_EVENTS events (default: 2 million).
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.data.inventory.total_loss import total_loss
from tests.harness.broker import REPOSITORY, Broker, yeoul_binary
from tests.harness.checks import check, same
from tests.harness.suite import Suite, selected
from tests.operations.console.browsers import chromium, perform

EXAMPLE = REPOSITORY / "examples" / "inventory"
AREAS = ["lake", "mistakes", "cluster"]
LONG_AREAS = ["serve", "tiered", "restore", "all"]
LAKE = ["lake", "--without-service"]


@contextmanager
def started(*words, example=EXAMPLE, **variables):
    """A run with its own folder for temporary files. Each of its processes has that folder in its environment."""
    with tempfile.TemporaryDirectory(prefix="yeoul-inventory-test-") as folder:
        os.chmod(folder, 0o755)
        environment = {**os.environ, "YEOUL": yeoul_binary(), "TMPDIR": folder, **variables}
        with subprocess.Popen(
            [example / "run", *map(str, words)],
            env=environment,
            text=True,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        ) as run:
            try:
                yield run
            finally:
                run.terminate()
        check(not os.listdir(folder), f"files remain: {os.listdir(folder)}")
        check(not processes_in(folder), f"processes remain: {processes_in(folder)}")


def processes_in(folder):
    found = []
    for environment in Path("/proc").glob("[0-9]*/environ"):
        with suppress(OSError):
            if f"TMPDIR={folder}".encode() in environment.read_bytes():
                found.append(environment.with_name("cmdline").read_bytes())
    return found


def ends_with(code, *words, **options):
    """Returns standard output and standard error."""
    with started(*words, **options) as run:
        answer, progress = run.communicate()
    if run.returncode != code:
        print(progress)
    check(run.returncode == code, f"{words} exited with {run.returncode}, not {code}")
    return answer, progress


def prints_the_reference(count, *words):
    answer, progress = ends_with(0, *words, "--events", count)
    expected = subprocess.check_output(
        f"{sys.executable} -B events.py {count} | {sys.executable} -B reference.py", shell=True, cwd=EXAMPLE, text=True
    )
    check(answer == expected, f"the run printed {answer}")
    return f"{progress.count('] ok ')} comparisons"


def notices(file, correct, wrong, message, *words):
    """Runs a copy of the example with a mistake in one file."""
    with tempfile.TemporaryDirectory() as folder:
        example = shutil.copytree(EXAMPLE, Path(folder, "inventory"))
        text = (example / file).read_text()
        check(correct in text, f"{file} no longer contains {correct}")
        (example / file).write_text(text.replace(correct, wrong))
        _, progress = ends_with(1, *words, example=example)
    check(message in progress, f"the run failed for another reason: {progress[-1000:]}")


def rejects_nonsense():
    for words in (
        [],
        ["delta"],
        ["lake", "--events", "-1"],
        ["lake", "--events", "many"],
        ["lake", "--bootstrap-server", "host"],
        ["lake", "--command-config", __file__],
        ["kappa", "--without-service"],
        ["lake", "--update-pages"],
        ["serve", "--tiered"],
    ):
        check("error: " in ends_with(2, *words)[1], f"no message for {words}")


def spares_the_cluster(broker):
    def yeoul(command, *words):
        return subprocess.check_output(
            [yeoul_binary(), command, "--bootstrap-server", broker.bootstrap, *words], text=True
        )

    yeoul("topics", "--create", "--topic", "inventory")
    with started(*LAKE, "--bootstrap-server", broker.bootstrap) as run:
        next(line for line in run.stderr if "] ok " in line)
        run.terminate()
        _, progress = run.communicate()
    check(run.returncode == 128 + signal.SIGTERM, f"exit code {run.returncode} after: {progress}")
    left = yeoul("topics", "--list", "--exclude-internal").split() + yeoul("consumer-groups", "--list").split()
    check(left == ["inventory"], f"the cluster has {left}")


def serves(cache, count):
    with started("serve", "--events", count, YEOUL_CACHE=cache) as run:
        greeting = ""
        while "Ctrl-C" not in greeting:
            line = run.stdout.readline()
            check(line, line or run.stderr.read())
            greeting += line
        sells_in_a_browser(greeting)
        run.send_signal(signal.SIGINT)
        run.communicate()
    same(run.returncode, 128 + signal.SIGINT)
    same(
        [path for path in Path(cache, "inventory").rglob("*") if re.match("postgres|spark|flink|python-", path.name)],
        [],
    )


def sells_in_a_browser(greeting):
    address = re.search(r"ready: (\S+)", greeting)[1]
    sale, get, curl = re.findall(r"^  (.*)", greeting, re.MULTILINE)

    def output(command):
        return subprocess.run(command, shell=True, check=True, capture_output=True).stdout

    before = json.loads(output(get))["quantity"]
    with chromium(address) as browser:
        perform(
            browser,
            "openStock /",
            f"stockShows sku-07 found {before}",
            "examine",
            "sell sku-07",
            f"stockShows sku-07 found {before - 1}",
        )
        output(sale)
        perform(
            browser,
            f"stockShows sku-07 found {before - 2}",
            "stockShows sku-21 absent –",
            "receive sku-21",
            "stockShows sku-21 found 10",
        )
    same(json.loads(json.loads(output(curl))["value"]["text"])["quantity"], before - 2)


def main():
    suite = Suite("inventory")
    areas = selected(suite, AREAS, LONG_AREAS)
    if "lake" in areas:
        suite.step(
            "the lake prints the reference's lines for 20,000 events, also after kills",
            prints_the_reference,
            20_000,
            *LAKE,
        )
    if "mistakes" in areas:
        suite.step("invalid arguments get a message", rejects_nonsense)
        suite.step(
            "a query that adds late events to a count exits with 1",
            notices,
            "lake/answers.sql",
            "if(happened < counted_at, 0, moved)",
            "moved",
            "differs from the reference",
            *LAKE,
        )
    if "cluster" in areas:
        with tempfile.TemporaryDirectory(prefix="yeoul-inventory-broker-") as home, Broker(home) as broker:
            suite.step("after SIGTERM, an existing cluster has only its earlier topics", spares_the_cluster, broker)
    if "serve" in areas:
        with tempfile.TemporaryDirectory(prefix="yeoul-inventory-cache-") as cache:
            suite.step(
                "serve installs no database, a sale changes its page, and Ctrl-C leaves nothing", serves, cache, 20_000
            )
            suite.step("serve runs a second time, without a history", serves, cache, 0)
    if "tiered" in areas:
        suite.step(
            "kappa replays a history that is only in the tier", prints_the_reference, 20_000, "kappa", "--tiered"
        )
    if "all" in areas:
        count = int(os.environ.get("INVENTORY_EVENTS", 2_000_000))
        suite.step(
            f"all three print the reference's lines for {count:,} events, also after kills",
            prints_the_reference,
            count,
            "all",
        )
        suite.step("a single event works", prints_the_reference, 1, *LAKE)
        suite.step(
            "a service that sells one item too many exits with 1",
            notices,
            "reservations/Reservations.java",
            "<= stock.available()",
            "<= stock.available() + 1",
            "differs from the reference",
            "lake",
        )
    if "restore" in areas:
        suite.step(
            "kappa loses all nodes under load, and has the exact stock of the restored orders without a replay",
            total_loss,
        )
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
