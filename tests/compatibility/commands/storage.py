"""Compares `storage`, and the records that it writes."""

import re

import pytest

from tests.compatibility.commands.cases import DIRECTORY, OTHER_DIRECTORY, Case, each
from tests.harness.commands import yeoul


def storage(title, arguments, **more):
    return Case(f"storage: {title}", "storage", arguments, **more)


STATIC, DYNAMIC = "-c {home}/{me}/static.properties", "-c {home}/{me}/dynamic.properties"

SCRAM = "-c {home}/{me}/scram.properties -S SCRAM-SHA-256=[name=alice,"

SALTED = "salt=MWx2NHBkbnc0ZndxN25vdGN4bTB5Y2pqMA==,saltedpassword=mT0yyUUxnlJaC99HXgRTSYlbuqa4FSGtJCJfTMvjYCE="

VOTER, OBSERVER = ("-c {home}/{me}/" + name + ".properties -I " for name in ("voter", "observer"))

STORAGE = [
    storage("info before", f"info {STATIC}"),
    storage("format", f"format -t first {STATIC}"),
    storage("format again", f"format -t first {STATIC}", says=True),
    storage("format again, ignored", f"format -t first {STATIC} --ignore-formatted"),
    storage("info", f"info {STATIC}"),
    storage("standalone with voters in the settings", f"format -t first {STATIC} --standalone", says=True),
    storage("no voters anywhere", f"format -t first {DYNAMIC}", says=True),
    storage("an unknown feature", f"format -t first {DYNAMIC} -s -f nope=1", says=True),
    storage("an unknown release", f"format -t first {DYNAMIC} -s -r 9.9", says=True),
    storage("standalone, of an older release", f"format -t first {DYNAMIC} -s -r 3.9"),
    *[
        storage(f"a credential with {which}", f"format -t first {SCRAM}{words}]", says=True)
        for which, words in (
            ("no secret", "iterations=5000"),
            ("too few iterations", "password=x,iterations=12"),
            ("too many iterations", "password=x,iterations=99999"),
            ("no number", "password=x,iterations=x"),
            ("a salted password without salt", "saltedpassword=abc"),
            ("an invalid salt", "password=x,salt=!!"),
            ("an unknown key", "password=x,more=1"),
        )
    ],
    storage(
        "a credential with an unknown mechanism",
        "format -t first -c {home}/{me}/scram.properties -S SCRAM-SHA-1=[name=a]",
        says=True,
    ),
    storage("a credential for a version without credentials", f"format -t first {SCRAM}password=x] -r 3.4", says=True),
    storage(
        "two credentials",
        f"format -t first {SCRAM}password=a=b,salt=abc] -S SCRAM-SHA-512=[name=bob,iterations=8192,{SALTED}]",
    ),
    *[
        storage(f"an initial voter {which}", f"format -t first {VOTER}{words}", says=True)
        for which, words in (
            ("without fields", ","),
            ("without an address", "1"),
            ("that is not a number", "x@h:1:d"),
            ("without a port", "1@h"),
            ("without a directory", "1@h:1"),
            ("with an invalid port", "1@h:x:d"),
            ("with a port above 65535", "1@h:70000:d"),
            ("with an invalid directory", "1@h:1:!"),
            ("with half a bracket", "1@[::1:1:d"),
            ("with no colon", "1@[::1]1:d"),
            ("that occurs twice", f"1@h:1:{DIRECTORY},1@i:1:{DIRECTORY}"),
        )
    ],
    storage(
        "initial voters and voters in the settings", f"format -t first {STATIC} -g -I 1@h:1:{DIRECTORY}", says=True
    ),
    storage(
        "initial voters with static voters", f"format -t first {VOTER}1@h:1:{DIRECTORY} -f kraft.version=0", says=True
    ),
    storage("initial voters", f"format -t first {VOTER}1@h:9093:{DIRECTORY},2@two.example:9094:{OTHER_DIRECTORY}"),
    storage("initial voters, info", "info -c {home}/{me}/voter.properties"),
    storage("initial voters on another node", f"format -t first {OBSERVER}2@h:9093:{OTHER_DIRECTORY}"),
]


@each(STORAGE)
def test_storage(commands, case):
    commands.compare(case, among=STORAGE)


def formatted_records(commands, me, name):
    """All records except those at the ends of the files, sorted."""
    records = []
    for file in ("bootstrap.checkpoint", "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint"):
        path = commands.home / me / name / file
        if path.exists():
            code, out, error = commands.kafka.call("dump-log", ["--cluster-metadata-decoder", "--files", str(path)], "")
            assert code == 0, f"cannot read {file} of {me}: {error[:500]}"
            records += re.findall(r"^\| offset: .*headerKeys: \[\] (?!Snapshot)(.*)$", out, re.M)
    return sorted(records)


@pytest.mark.parametrize("name", ["static", "scram", "voter", "observer"])
def test_both_tools_write_the_same_records_when_formatting(commands, name):
    """Checks that both tools wrote the same records when formatting, with Kafka's dump tool. Apache Kafka 4.4 writes one file, Yeoul
    two, as Kafka 4.3 did."""
    commands.run_once(STORAGE)

    kafkas, yeouls = (formatted_records(commands, me, name) for me in ("kafka", "yeoul"))
    assert kafkas, f"Kafka's tool wrote nothing to {name}"
    assert kafkas == yeouls, f"Kafka's tool wrote {kafkas}, Yeoul's {yeouls}"


def test_storage_a_random_uuid():
    done = yeoul("storage", "random-uuid")
    assert re.fullmatch(r"[\w][\w-]{21}\n", done.stdout), f"it printed {done.stdout}"
