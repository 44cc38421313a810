"""Answers two questions about a shop's stock with real engines, and compares the answers with reference.py.

The run installs what it needs into ${YEOUL_CACHE:-~/.cache/yeoul}/inventory. It writes the answer to standard output, and its progress
to standard error. Set YEOUL to choose the program `yeoul`.

Exit codes: 0 if all answers are correct, 1 if an answer differs or a program fails, 2 for invalid arguments, 130 after Ctrl-C.
"""

import argparse
import contextlib
import os
import re
import signal
import sys
import tempfile
from pathlib import Path

from runner import report
from runner.cluster import Cluster
from runner.install import Tools, find_yeoul, locked_cache
from runner.processes import Failure, Supervisor, say
from runner.scenario import Scenario
from runner.serve import serve
from runner.services import Site

ARCHITECTURES = ["kappa", "lambda", "lake", "views"]
EVENTS_MAX = 10_000_000
HOLD_SECONDS = 30
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)


def event_count(text):
    if not re.fullmatch(r"[0-9]{1,9}", text) or int(text) > EVENTS_MAX:
        raise argparse.ArgumentTypeError(
            f"expected a whole number from 0 to {EVENTS_MAX}, not '{text}'. The reference keeps all events in memory"
        )
    return int(text)


def seconds(text):
    if not re.fullmatch(r"[1-9][0-9]{0,5}", text):
        raise argparse.ArgumentTypeError(f"expected a whole number from 1 to 999999, not '{text}'")
    return int(text)


def addresses(text):

    def is_valid(address):
        return re.fullmatch(r"\S+:[0-9]{1,5}", address) and 0 < int(address.rpartition(":")[2]) < 65536

    if not all(is_valid(address) for address in text.split(",")):
        raise argparse.ArgumentTypeError(f"expected HOST:PORT, or several with commas, not '{text}'")
    return text


def readable_file(text):
    if not (os.path.isfile(text) and os.access(text, os.R_OK)):
        raise argparse.ArgumentTypeError(f"cannot read the file '{text}'")
    return Path(text).absolute()


def parse_arguments():
    parser = argparse.ArgumentParser(
        "examples/inventory/run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "architecture",
        choices=[*ARCHITECTURES, "all", "serve"],
        help="all runs the four on the same events, and compares them. serve runs a shop and its page until Ctrl-C, without Java or a database",
    )
    parser.add_argument(
        "--events",
        metavar="N",
        type=event_count,
        default=20_000,
        help="number of events for the comparison (default: 20000)",
    )
    parser.add_argument(
        "--hold-seconds", metavar="N", type=seconds, help=f"with serve: the time to pay (default: {HOLD_SECONDS})"
    )
    parser.add_argument(
        "--bootstrap-server",
        metavar="HOST:PORT",
        type=addresses,
        help="use this cluster instead of a private broker. The run deletes its own topics and groups at the end",
    )
    parser.add_argument(
        "--command-config",
        metavar="FILE",
        type=readable_file,
        help="properties file with the client settings for that cluster",
    )
    parser.add_argument(
        "--without-service",
        action="store_true",
        help="with lake or views: send the decisions of the reference, so that no Java is needed",
    )
    parser.add_argument("--tiered", action="store_true", help="keep the history of the events only in tiered storage")
    parser.add_argument(
        "--update-pages", action="store_true", help="with all: write the figures to the two READMEs and their charts"
    )
    arguments = parser.parse_args()
    if arguments.command_config and not arguments.bootstrap_server:
        parser.error("--command-config needs --bootstrap-server")
    if arguments.tiered and arguments.bootstrap_server:
        parser.error("--tiered needs the private broker, because a tiered topic raises a feature of its cluster")
    if arguments.architecture == "serve" and (arguments.bootstrap_server or arguments.tiered):
        parser.error("serve starts its own broker without a tier. Omit --bootstrap-server and --tiered")
    if arguments.hold_seconds and arguments.architecture != "serve":
        parser.error("--hold-seconds works only with serve")
    if arguments.without_service and arguments.architecture not in ("lake", "views"):
        parser.error("--without-service works only with lake or views")
    if arguments.update_pages and arguments.architecture != "all":
        parser.error("--update-pages works only with all")
    return arguments


def ignore_signals():
    """A second Ctrl-C must not interrupt the cleanup."""
    for number in SIGNALS:
        signal.signal(number, lambda *_: None)


def interrupt(number, _):
    ignore_signals()
    sys.exit(128 + number)


def run(arguments, cleanup):
    names = ARCHITECTURES if arguments.architecture == "all" else [arguments.architecture]
    serves = arguments.architecture == "serve"
    if "," in tempfile.gettempdir():
        raise Failure("the broker cannot use a directory with a comma in its path. Set TMPDIR to another directory")
    yeoul = find_yeoul(with_lake="lake" in names or "lambda" in names)
    supervisor = Supervisor(Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="yeoul-inventory-"))))
    cleanup.callback(supervisor.stop_all)
    try:
        cluster = Cluster(
            supervisor, yeoul, arguments.bootstrap_server, arguments.command_config, arguments.tiered, serves
        )
        cleanup.callback(cluster.delete_own)
        if serves:
            serve(cluster, arguments.hold_seconds or HOLD_SECONDS)
        tools = Tools(supervisor)
        with locked_cache():
            tools.install(names, not arguments.without_service)
        site = Site(supervisor, tools, cluster, cleanup, arguments.events)
        scenario = Scenario(site, names, arguments.events, not arguments.without_service)
        return scenario.play(), report.measurements(scenario.figures, supervisor)
    finally:
        ignore_signals()
        supervisor.stop_all()


def main():
    arguments = parse_arguments()
    for number in SIGNALS:
        signal.signal(number, interrupt)
    try:
        with contextlib.ExitStack() as cleanup:
            lines, measurements = run(arguments, cleanup)
    except (Failure, OSError) as failure:
        sys.exit(f"error: {failure}")
    for number in (*SIGNALS, signal.SIGPIPE):
        signal.signal(number, signal.SIG_DFL)
    say("all answers equal the reference. The answer at the end, with rule 1:")
    print(*lines, sep="\n", flush=True)
    print(f"\n{report.table(measurements)}", file=sys.stderr)
    if arguments.update_pages:
        report.update_pages(measurements, arguments.events)
