"""Checks rules that apply to every command: help, exit codes, shell completion, the JSON output in docs/reference/commands.md, and output on a
terminal."""

import json
import os
import pty
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.harness.broker import CLUSTER_ID, KAFKA_VERSION, REPOSITORY, Broker, yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.commands import command_names
from tests.harness.logs import spawn_logged

PAGE = REPOSITORY / "docs/reference/commands.md"
SECONDS_MAX = 60
# Commands without a counterpart in Kafka.
OWN = [
    "server",
    "demo",
    "stop",
    "local-cluster",
    "security",
    "rebalance",
    "migrate",
    "wait",
    "status",
    "lag",
    "cache",
    "plan",
    "sql",
    "views",
    "lake",
    "health",
    "scrub",
    "erase",
    "install-tools",
    "completion",
    "profile",
    "users",
    "schemas",
    "backup",
    "get",
    "put",
]
FIRST_HEADINGS = {("topics",): "Verbs:", ("groups",): "Verbs:", ("backup",): "Commands:"}
ESCAPE = b"\x1b"
# Commands that accept the flags for a cluster but do not connect. The settings file of the last one is primarily that of a controller.
OFFLINE = {
    ("profile", "add"),
    ("backup", "verify"),
    ("features", "version-mapping"),
    ("features", "feature-dependencies"),
    ("metadata-quorum", "add-controller"),
}
# For each flag and typed prefix: the words that the shell suggests.
OFFERED = {("--output", ""): ["text", "json"], ("--output", "j"): ["json"], ("--type", "C"): ["Consumer", "Classic"]}


def run(*words, stdin=b"", environment=None):
    """Runs a command and returns the finished process."""
    environment = {**os.environ, **(environment or {})}
    return subprocess.run(
        [yeoul_binary(), *words], input=stdin, capture_output=True, timeout=SECONDS_MAX, env=environment
    )


def on_a_terminal(*words, environment=None):
    """Runs a command with standard error on a terminal and standard output in a pipe. Returns both."""
    terminal, replica = pty.openpty()
    environment = {**os.environ, "TERM": "xterm", **(environment or {})}
    process = subprocess.Popen(
        [yeoul_binary(), *words], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=replica, env=environment
    )
    os.close(replica)
    shown = b""
    # Reading fails when the other side of the terminal is closed.
    while select.select([terminal], [], [], SECONDS_MAX)[0]:
        try:
            shown += os.read(terminal, 65536)
        except OSError:
            break
    os.close(terminal)
    out = process.stdout.read()
    return process.wait(SECONDS_MAX), out, shown


class Conventions:
    """Every command without subcommands, with its help."""

    def __init__(self):
        self.helps = {}
        for name in command_names():
            self.find([name])

    def find(self, path):
        done = run(*path, "--help")
        assert done.returncode == 0, f"{path} --help exited with {done.returncode}: {done.stderr}"
        assert not done.stderr, f"{path} --help exited with {done.returncode}: {done.stderr}"
        text = done.stdout.decode()
        inner = "".join(re.findall(r"\nCommands:\n((?:  .*\n)+)", text))
        if not inner or path in (["lake"], ["backup"]):
            self.helps[tuple(path)] = text
        for line in inner.splitlines():
            self.find([*path, line.split()[0]])

    def flags(self, path):
        """The long flags in the help."""
        return set(re.findall(r"^ +(?:-\w, )?(--[\w.-]+)", self.helps[path], re.M))

    def example(self, path):
        """The first example of a command, in one line."""
        _, _, after = self.helps[path].partition("Examples:\n")
        return after.partition("\n\n")[0].replace("\\\n", " ").splitlines()[0].strip()


@pytest.fixture(scope="module")
def conventions():
    return Conventions()


def test_every_help_has_a_description_and_examples(conventions):
    """The help must contain a description and then examples, on standard output. A noun lists its verbs first."""
    for path, text in conventions.helps.items():
        about, empty, heading = text.splitlines()[:3]
        assert about, f"{path}: {text[:200]}"
        assert not empty, f"{path}: {text[:200]}"
        assert heading == FIRST_HEADINGS.get(path, "Examples:"), f"{path}: {text[:200]}"
    print(f"{len(conventions.helps)} commands")


def test_every_command_prints_its_version(conventions):
    """Commands that replace a Kafka tool must print Kafka's version."""
    for path in conventions.helps:
        done = run(*path, "--version")
        told = done.stdout.decode()
        assert done.returncode == 0, f"{path} exited with {done.returncode}"
        assert (told == f"{KAFKA_VERSION}\n") == (path[0] not in OWN), f"{path} printed {told}"


def test_every_command_rejects_an_unknown_flag(conventions):
    """An invalid argument: nothing on standard output, and the exit code in docs/reference/commands.md."""
    for path in conventions.helps:
        done = run(*path, "--no-such-flag")
        wanted = 2 if path[0] in OWN else 1
        assert done.returncode == wanted, f"{path} exited with {done.returncode}: {done}"
        assert not done.stdout, f"{path} exited with {done.returncode}: {done}"
        assert done.stderr, f"{path} exited with {done.returncode}: {done}"


def test_the_shell_completes_every_flag(conventions):
    """The shell must complete every flag in the help, and the values of some flags."""
    script = ['source <("$0" completion bash)']
    for path in conventions.helps:
        words = " ".join(["yeoul", *path, "--"])
        script.append(
            f'COMP_WORDS=({words}); COMP_CWORD={len(path) + 1}; _yeoul yeoul -- {path[-1]}; echo "${{COMPREPLY[@]}}"'
        )
    for flag, typed in OFFERED:
        words = f"yeoul consumer-groups {flag} {typed}"
        script.append(f'COMP_WORDS=({words}); COMP_CWORD=3; _yeoul yeoul "{typed}" {flag}; echo "${{COMPREPLY[@]}}"')
    done = subprocess.run(
        ["bash", "-c", "\n".join(script), yeoul_binary()], capture_output=True, text=True, timeout=SECONDS_MAX
    )
    lines = done.stdout.splitlines()
    assert len(lines) == len(conventions.helps) + len(OFFERED), f"{len(lines)} results: {done.stderr[-500:]}"

    offered = [line.split() for line in lines[len(conventions.helps) :]]
    assert offered == list(OFFERED.values()), f"the shell suggests {offered}"
    for path, line in zip(conventions.helps, lines, strict=False):
        known = {word for word in line.split() if word.startswith("--")}
        assert known >= conventions.flags(path), f"{path}: the shell does not suggest {conventions.flags(path) - known}"


def test_every_command_reads_client_settings(conventions):
    """Every command that connects to a broker must read client settings, report unknown ones, and reject incomplete ones."""
    with tempfile.TemporaryDirectory(prefix="conventions-") as home:
        file = Path(home) / "client.properties"
        file.write_text("no.such.setting=1\nsecurity.protocol=SASL_SSL\n")
        (Path(home) / "topics.json").write_text('{"topics": [{"topic": "flights"}], "version": 1}')
        (Path(home) / "shop.sql").touch()
        for path in [path for path in conventions.helps if "--command-config" in conventions.flags(path)]:
            if path in OFFLINE:
                continue
            # A dry run may not need the cluster.
            line = (
                re.sub(r" --dry-run| --command-config \S+", "", conventions.example(path)) + f" --command-config {file}"
            )
            if path == ("plan",):  # its first example needs no cluster
                line += " --bootstrap-server localhost:9092"
            if path == ("storage", "download"):  # only the check asks a cluster
                line = line.replace("--config server.properties", "--check --bootstrap-server localhost:9092")
            # `sql` looks for DuckDB first, which is in the Python environment.
            line = f"PATH={Path(sys.executable).parent}:$PATH; {line}"
            done = subprocess.run(
                ["bash", "-c", f"yeoul() {{ '{yeoul_binary()}' \"$@\"; }}; {line}"],
                cwd=home,
                capture_output=True,
                text=True,
                timeout=SECONDS_MAX,
            )
            told = done.stdout + done.stderr
            assert "ignored: no.such.setting" in done.stderr, f"{line}: {told}"
            assert "set sasl.mechanism to PLAIN" in told, f"{line}: {told}"
            assert done.returncode == 1, f"{line} exited with {done.returncode}"


def test_colors_appear_only_on_a_terminal():
    """Colors must appear only on a terminal, and not if NO_COLOR is set."""
    words = ("topics", "--no-such-flag")
    _, _, shown = on_a_terminal(*words)
    assert ESCAPE in shown, f"the terminal showed {shown}"

    _, _, shown = on_a_terminal(*words, environment={"NO_COLOR": "1"})
    assert shown, f"with NO_COLOR the terminal showed {shown}"
    assert ESCAPE not in shown, f"with NO_COLOR the terminal showed {shown}"
    assert ESCAPE not in run(*words).stderr, "there are colors in a pipe"


def test_a_waiting_command_shows_its_progress_only_on_a_terminal():
    """A command that waits for more than a second must show this on a terminal, until it continues, and not in a pipe."""
    with (
        tempfile.TemporaryDirectory(prefix="conventions-") as home,
        socket.create_server(("127.0.0.1", 0)) as silent,
    ):
        file = Path(home) / "client.properties"
        file.write_text("default.api.timeout.ms=1600\nrequest.timeout.ms=1600\n")
        place = f"127.0.0.1:{silent.getsockname()[1]}"
        words = ("topics", "--bootstrap-server", place, "--list", "--command-config", str(file))
        code, _, shown = on_a_terminal(*words)
        text = shown.decode()
        line = f"connecting to {place}: 1 s"
        assert code == 1, f"the terminal showed {shown}"
        assert f"\r{line}" in text, f"the terminal showed {shown}"

        _, _, after = text.rpartition(line)
        assert after.startswith("\r" + " " * len(line) + "\r"), f"the line was not removed: {shown}"
        assert line not in after, f"the line was not removed: {shown}"
        assert "connecting" not in run(*words).stderr.decode().replace("cannot connect", ""), (
            "the line is also printed in a pipe"
        )


TOPIC = "conventions"
GROUP = "tenants"
# The checked calls with JSON output, for each command. The page must contain exactly their fields.
BROKER = "--bootstrap-server {broker}"
CALLS = {
    "storage info": ["--config {home}/server.properties"],
    "storage version-mapping": [""],
    "storage feature-dependencies": ["--feature transaction.version=2 --feature eligible.leader.replicas.version=1"],
    "storage recover": ["--log-dir {home}/recovered"],
    "storage recover-quorum": ["--config {home}/survivor/server.properties"],
    "topics": [
        f"{BROKER} --list",
        f"{BROKER} --describe",
        f"{BROKER} --describe --topics-with-overrides",
        f"{BROKER} --list --topic none",
    ],
    "configs": [f"{BROKER} --describe --topic {TOPIC}", f"{BROKER} --describe --broker-defaults"],
    "console-consumer": [f"{BROKER} --topic {TOPIC} --from-beginning --max-messages 1"],
    "console-share-consumer": [f"{BROKER} --topic {TOPIC} --group {GROUP}-sharing --max-messages 1"],
    "consumer-groups": [
        f"{BROKER} --list",
        *[
            f"{BROKER} --describe --group {GROUP} {view}"
            for view in ("", "--lag-time", "--members", "--state", "--watch 1")
        ],
        f"{BROKER} --reset-offsets --group {GROUP}-gone --topic {TOPIC} --to-latest --dry-run",
        f"{BROKER} --delete-offsets --group {GROUP}-gone --topic {TOPIC}",
        f"{BROKER} --delete --group {GROUP}-gone",
    ],
    "groups": [f"{BROKER} --list"],
    "get-offsets": [f"{BROKER} --topic {TOPIC}"],
    "delete-records": [f"{BROKER} --topic {TOPIC} --partition 0 --before-offset 0"],
    "client-metrics": [f"{BROKER} --list", f"{BROKER} --describe"],
    "broker-api-versions": [BROKER],
    "cluster cluster-id": [BROKER],
    "cluster list-endpoints": [BROKER],
    "cluster api-versions": [BROKER],
    "features describe": [BROKER],
    "features upgrade": [f"{BROKER} --feature group.version=1 --dry-run"],
    "features downgrade": [f"{BROKER} --feature group.version=0 --dry-run"],
    "features disable": [f"{BROKER} --feature share.version --dry-run"],
    "features version-mapping": ["--release-version 4.0"],
    "features feature-dependencies": ["--feature group.version=1"],
    "leader-election": [f"{BROKER} --election-type preferred --topic {TOPIC} --partition 0"],
    "log-dirs": [f"{BROKER} --describe --topic-list {TOPIC}"],
    "producer-perf-test": [
        f"{BROKER} --topic {TOPIC} --num-records 20 --record-size 10 --throughput -1 --reporting-interval 1 --warmup-records 5"
    ],
    "consumer-perf-test": [f"{BROKER} --topic {TOPIC} --messages 1 --show-detailed-stats --reporting-interval 1"],
    "share-consumer-perf-test": [f"{BROKER} --topic {TOPIC} --num-records 1 --timeout 100"],
    "e2e-latency": [f"{BROKER} --topic {TOPIC}-late --num-records 3 --producer-acks 1 --record-size 8"],
    "metadata-quorum describe": [f"{BROKER} --replication", f"{BROKER} --status"],
}
# Exit codes that differ from the usual ones: 0 for success, 1 for failure, and the code for invalid arguments.
EXITS = [
    ("storage info --config {home}/nowhere.properties", 1),
    (f"console-consumer {BROKER} --topic {TOPIC}-late --timeout-ms 200", 0),
    (f"console-share-consumer {BROKER} --topic {TOPIC}-late --timeout-ms 200", 0),
    (f"consumer-groups {BROKER} --delete --group nobody", 0),
    (f"consumer-groups {BROKER} --delete --group nobody --output json", 1),
    (f"get-offsets {BROKER} --topic nothing-like-it", 1),
    (f"delete-records {BROKER} --topic {TOPIC} --partition 0 --before-offset 999", 0),
    (f"leader-election {BROKER} --election-type preferred --topic nothing-like-it --partition 0", 1),
    (f"features {BROKER} upgrade --feature group.version=99", 1),
    (f"consumer-perf-test {BROKER} --topic {TOPIC}-late --num-records 1000 --timeout 200", 0),
    (f"topics {BROKER} --create --topic {TOPIC}", 1),
]
# `tests/run seen` checks the JSON of `cache`. `transactions.py` checks the commands that need a broker with transactions.
OF_TRANSACTIONS = {f"transactions {command}" for command in ("list", "describe", "describe-producers", "find-hanging")}
# `tests/run security` reads the JSON of `acls` and `delegation-tokens`, which need an authorizer or a login.
# `tests/run quickstart` reads the JSON of `local-cluster status`, and `tests/run cluster` that of `rebalance` and `scrub`.
# `group_kinds.py` reads the JSON of `share-groups` and `streams-groups`. `tests/run sql` reads that of `sql`.
# `tests/run migration` reads the JSON of `migrate check`, and `tests/run console` that of `plan` and `status`.
# The checks of erasures read the JSON of `erase` and `lake drop`, `tests/run lake` that of `lake accept`, and `tests/run tiering` that of `backup` and of `storage claim` and `download`.
# `tests/run views` reads the JSON of `views`.
ELSEWHERE = {
    "lake drop",
    "lake accept",
    "views list",
    "views describe",
    "views delete",
    "sql",
    "lag",
    "status",
    "share-groups",
    "streams-groups",
    "acls",
    "cache",
    "plan",
    "delegation-tokens",
    "rebalance",
    "migrate check",
    "local-cluster status",
    "scrub",
    "erase",
    "backup restore",
    "backup verify",
    "storage claim",
    "backup deleted",
    "backup purge",
    "storage download",
    *OF_TRANSACTIONS,
}
# `tests/run quickstart` also reads these.
ELSEWHERE |= {
    "profile list",
    *(f"users {it}" for it in ("list", "add", "password", "delete")),
    *(f"schemas {it}" for it in ("list", "show", "check", "register", "compatibility", "delete")),
}
# `tests/run lag`, `tests/run get` and `tests/run put` read these.
ELSEWHERE |= {"backup", "backup wait", "get", "put"}
# Fields that the calls of this file do not print. They can be missing.
ELSEWHERE_FIELDS = {
    "configs": {"entity", "quotas", "credentials", "mechanism", "iterations"},
    # `tests/run lag` checks the growth of topics, skips and reservations.
    "topics": {"delayMs", "oldPartitions"},
    "consumer-groups": {
        "action",
        "reason",
        "rejectedMembers",
        "clientIds",
        "hosts",
        "owner",
        "principal",
        "principals",
        "records",
        "exact",
        "executed",
    },
}
# Fields that only a broker of Yeoul reports: the details of `lastRebalance`.
YEOUL_FIELDS = {"consumer-groups": {"cause", "description", "timestamp"}}
# Fields whose names are settings.
MAPS = {"configs"}


def rows():
    """The fields of `--output json` for each command, according to the page."""
    cells = [line.split("|")[1:3] for line in PAGE.read_text().splitlines() if line.startswith("| `")]
    return {command.strip(" `"): form.strip() for command, form in cells}


def fields(command, told):
    """The fields of a command on the page. If the page refers to another command, that command's fields."""
    cell = told[command]
    others = re.findall(r"as `([\w -]+)`", cell)
    own = set(re.findall(r"`(\w+)`", re.sub(r"as `[^`]+`", "", cell)))
    return own.union(*[fields(other, told) for other in others])


def names(value, inside=""):
    """The names of the fields in JSON, without the keys of maps of settings."""
    if isinstance(value, list):
        return set().union(*[names(one) for one in value])
    if isinstance(value, dict):
        deeper = [names(one, name) for name, one in value.items()]
        return set().union(*deeper) if inside in MAPS else set(value).union(*deeper)
    return set()


def first_line(words):
    """The first line of standard output of a command. Stops the command if it is still running."""
    process = subprocess.Popen([yeoul_binary(), *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    line = process.stdout.readline()
    process.send_signal(signal.SIGINT)
    rest, error = process.communicate(timeout=SECONDS_MAX)
    assert not rest or "--watch" in words, f"{words} printed more than one line: {rest[:200]}"
    assert line, f"{words} printed nothing: {error.decode()[-500:]}"
    return line


@pytest.fixture(scope="module")
def prepared(commands):
    """Creates a formatted directory, a stopped node, a topic with a record, groups with and without members, and a client metrics subscription."""
    commands.create(TOPIC, 1)
    commands.produce(
        TOPIC, ["h:v\tkey\tvalue"], "--reader-property", "parse.key=true", "--reader-property", "parse.headers=true"
    )
    for words in (
        ["configs", "--alter", "--topic", TOPIC, "--add-config", "retention.ms=90000000"],
        ["configs", "--alter", "--group", f"{GROUP}-sharing", "--add-config", "share.auto.offset.reset=earliest"],
        ["client-metrics", "--alter", "--name", TOPIC, "--metrics", "org"],
    ):
        done = run(words[0], "--bootstrap-server", commands.broker.bootstrap, *words[1:])
        assert done.returncode == 0, f"{words} exited with {done.returncode}: {done.stderr}"
    commands.consume(TOPIC, 1, "--group", f"{GROUP}-gone")
    Broker(commands.broker.home / "survivor", "yeoul").start().stop()
    properties = commands.broker.home / "recovered.properties"
    lines = {**commands.broker.properties(), "log.dirs": str(commands.broker.home / "recovered")}
    properties.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
    done = run("storage", "format", "--cluster-id", CLUSTER_ID, "--config", str(properties))
    assert done.returncode == 0, f"format exited with {done.returncode}: {done.stderr}"


@pytest.fixture(scope="module")
def member(commands, prepared):
    """A member of a group, which has committed the only record."""
    words = [
        "--topic",
        TOPIC,
        "--group",
        GROUP,
        "--from-beginning",
        "--command-property",
        "auto.commit.interval.ms=100",
    ]
    command = commands.yeoul("console-consumer", "--bootstrap-server", commands.broker.bootstrap, *words)
    process = spawn_logged(command, commands.home / "member.log")
    try:
        wait_until(
            lambda: commands.is_settled(GROUP, 1, 1), SECONDS_MAX, "the member has read and committed all records"
        )
        yield
    finally:
        process.kill()
        process.wait()


def test_json_all_commands_with_json_output_are_checked(conventions):
    with_json = {" ".join(path) for path in conventions.helps if "--output" in conventions.flags(path)}

    assert with_json == set(CALLS) | ELSEWHERE


@pytest.mark.parametrize("command", CALLS)
def test_json(commands, member, command):
    """A command must write one line with an array, or with an object if the page says so, with the fields on the page."""
    places = {"broker": commands.broker.bootstrap, "home": str(commands.broker.home)}
    page = rows()
    is_single = "an object" in page[command] or "a line" in page[command]

    found = set()
    for call in CALLS[command]:
        words = [*command.split(), *call.format(**places).split(), "--output", "json"]
        value = json.loads(first_line(words))
        assert isinstance(value, list) or is_single, f"{words} wrote {value}"
        found |= names(value)

    told = fields(command, page)
    assert found <= told, f"missing on the page: {found - told}"

    missing = told - found - ELSEWHERE_FIELDS.get(command, set())
    unreported = YEOUL_FIELDS.get(command, set()) if commands.broker.is_apache_kafka() else set()
    assert missing == unreported, f"only on the page: {missing}, expected: {unreported}"


def test_every_command_exceptions_of_the_exit_codes(commands, member):
    """The exceptions must have the exit codes on the page."""
    places = {"broker": commands.broker.bootstrap, "home": str(commands.broker.home)}
    (commands.broker.home / "nowhere.properties").write_text(
        (commands.broker.home / "recovered.properties").read_text().replace("/recovered", "/nowhere")
    )
    for line, code in EXITS:
        done = run(*line.format(**places).split())
        assert done.returncode == code, f"{line} exited with {done.returncode}: {done.stdout} {done.stderr}"
