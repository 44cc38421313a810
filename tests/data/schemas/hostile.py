"""Hostile schemas and values end in the broker's child process, and harm nobody else."""

import contextlib
import json
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.data.schemas.console import messages, write
from tests.harness.broker import yeoul_binary
from tests.harness.checks import wait_until
from tests.harness.console.web import Browser, add_console, wait_for_console
from tests.harness.registries import SECONDS_MAX, add_registry, avro, framed, record, registry_broker
from tests.harness.small_machines import Small

DEEP = 30_000
INVALID = [
    ("AVRO", '{"type":"array","items":' * DEEP + '"int"' + "}" * DEEP),
    ("JSON", '{"not":' * DEEP + "{}" + "}" * DEEP),
    ("PROTOBUF", "message A {" * DEEP + "}" * DEEP),
    ("PROTOBUF", "option (a) = " + "{a" * 10 * DEEP + "}" * 10 * DEEP + ";"),
    ("PROTOBUF", 'import "/etc/passwd";'),
]
# The library stores the whole path of each number three times. If it becomes thriftier, these checks need another schema.
GREEDY = ("PROTOBUF", "message M {" * 30 + "reserved " + "1," * 490_000 + "1;" + "}" * 30)


def children(broker):
    found = []
    for process in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if f"PPid:\t{broker.process.pid}\n" in Path(f"/proc/{process}/status").read_text():
                found.append(int(process))
    return found


def is_running(process):
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return "State:\tZ" not in Path(f"/proc/{process}/status").read_text()


def as_script(broker):
    """Starts a copy of the program under the name of Kafka's script."""
    broker.script = shutil.copy(yeoul_binary(), broker.home / "kafka-server-start.sh")
    broker.commands = lambda: ([yeoul_binary(), "storage"], [broker.script])
    return add_console(broker)


def shared_child(broker):
    """On a busy machine, a question can end the shared child."""
    return wait_until(
        lambda: broker.registry.call("POST", "/subjects/x/versions", {"schema": "?"}) and children(broker),
        SECONDS_MAX,
        "a child waits",
    )[-1]


def rejection(broker, kind, schema):
    status, response = broker.registry.call(
        "POST", "/subjects/hostile/versions", {"schema": schema, "schemaType": kind}
    )
    assert (status, response.get("error_code")) == (422, 42201), f"{schema[:40]}: {status} {response}"
    assert "root:" not in response["message"], f"{schema[:40]}: {status} {response}"
    return response["message"]


def schemas_are_rejected(broker):
    for kind, schema in INVALID:
        assert len(rejection(broker, kind, schema)) < 2000, "the error repeats the schema"
    broker.registry.register("hostile", '"long"')


def passes_attacks(broker, name):
    with ThreadPoolExecutor(3) as pool:
        attacks = [pool.submit(rejection, broker, *GREEDY) for _ in range(3)]
        wait_until(lambda: any(attack.done() for attack in attacks), SECONDS_MAX, "an attack has ended")
        broker.registry.register(name, record(name))
        has_passed = not all(attack.done() for attack in attacks)
        for attack in attacks:
            assert "MiB of memory" in attack.result(), attack.result()
        return has_passed


def values_spare_their_neighbours(broker):
    schema = record("Node", nulls={"type": "array", "items": "null"}, next=["null", "Node"])
    number = broker.registry.register("bombs-value", schema)
    # Another registry can have stored any schema.
    stored = {"subject": "stored", "version": 1, "id": 900, "schemaType": GREEDY[0], "schema": GREEDY[1]}
    write(
        broker,
        "_schemas",
        (json.dumps({"keytype": "SCHEMA", "subject": "stored", "version": 1, "magic": 1}), json.dumps(stored)),
    )
    good = avro(number, schema, {"nulls": [], "next": None})
    bombs = [framed(number, b"\xfe" * 8 + b"\1\0\0"), framed(number, b"\0\2" * 100_000 + b"\0\0"), framed(900, b"\0")]
    write(broker, "bombs", *((None, value) for bomb in bombs for value in (bomb, good)))
    wait_for_console(broker)
    values = [it["value"] for it in messages(Browser(broker), "bombs")]
    assert [value.get("text") for value in values] == [None, '{"nulls":[],"next":null}'] * 3
    assert "too much time or memory" in values[4]["decoding_error"], values[4]


@pytest.fixture(scope="module")
def broker():
    with registry_broker(prepare=as_script) as broker:
        yield broker


@pytest.mark.nightly
def test_a_broker_with_256_mb_has_small_parsers_and_still_decodes(tmp_path):
    with add_console(add_registry(Small(tmp_path))) as broker:
        limits = Path(f"/proc/{shared_child(broker)}/limits").read_text()
        assert f" {16 << 20} " in limits, f"a shared parser has these limits: {limits}"

        schemas_are_rejected(broker)
        rejection(broker, *GREEDY)
        values_spare_their_neighbours(broker)


# It is the first test of the shared broker, because that must not have a parser yet.
def test_the_parser_starts_on_demand_also_from_a_replaced_file_and_after_its_death(broker):
    broker.registry.get("/subjects")
    assert children(broker) == []

    broker.script.unlink()
    broker.script.write_text("another program")
    broker.registry.register("first", '"int"')
    for number in (signal.SIGKILL, signal.SIGSTOP):
        with contextlib.suppress(ProcessLookupError):
            os.kill(shared_child(broker), number)
        broker.registry.register(number.name, record(number.name))


def test_deep_schemas_and_imports_of_files_get_status_422(broker):
    schemas_are_rejected(broker)


def test_the_console_decodes_the_neighbours_of_hostile_values(broker):
    values_spare_their_neighbours(broker)


@pytest.mark.nightly
def test_schemas_that_end_the_parser_get_status_422_and_an_ordinary_schema_passes_them(broker):
    """A schema has 300 ms in the shared child. On an overloaded machine, it can miss them, and then counts as slow."""
    assert any(passes_attacks(broker, f"Innocent{number}") for number in range(5)), "each schema waited for all attacks"


@pytest.mark.nightly
def test_an_idle_parser_ends(broker):
    shared_child(broker)
    wait_until(lambda: not children(broker), SECONDS_MAX, "the broker has no child")


def test_the_parser_ends_with_a_killed_broker():
    with registry_broker() as broker:
        child = shared_child(broker)

        broker.kill()

        wait_until(lambda: not is_running(child), SECONDS_MAX, "the child has ended")
