"""Hostile schemas and values end in the broker's child process, and harm nobody else."""

import contextlib
import json
import os
import shutil
import signal
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.data.schemas.console import messages, write
from tests.data.schemas.registries import SECONDS_MAX, add_registry, avro, framed, record, registry_broker
from tests.harness.broker import yeoul_binary
from tests.harness.checks import check, same, wait_until
from tests.operations.console.web import Browser, add_console
from tests.stress.hostile.small import Small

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


def starts_on_demand(broker):
    broker.registry.get("/subjects")
    same(children(broker), [])
    broker.script.unlink()
    broker.script.write_text("another program")
    broker.registry.register("first", '"int"')
    for number in (signal.SIGKILL, signal.SIGSTOP):
        with contextlib.suppress(ProcessLookupError):
            os.kill(shared_child(broker), number)
        broker.registry.register(number.name, record(number.name))


def rejection(broker, kind, schema):
    status, response = broker.registry.call(
        "POST", "/subjects/hostile/versions", {"schema": schema, "schemaType": kind}
    )
    check(
        (status, response.get("error_code")) == (422, 42201) and "root:" not in response["message"],
        f"{schema[:40]}: {status} {response}",
    )
    return response["message"]


def schemas_are_rejected(broker):
    for kind, schema in INVALID:
        check(len(rejection(broker, kind, schema)) < 2000, "the error repeats the schema")
    broker.registry.register("hostile", '"long"')


def passes_attacks(broker, name):
    with ThreadPoolExecutor(3) as pool:
        attacks = [pool.submit(rejection, broker, *GREEDY) for _ in range(3)]
        wait_until(lambda: any(attack.done() for attack in attacks), SECONDS_MAX, "an attack has ended")
        broker.registry.register(name, record(name))
        has_passed = not all(attack.done() for attack in attacks)
        for attack in attacks:
            check("MiB of memory" in attack.result(), attack.result())
        return has_passed


def others_pass(broker):
    """A schema has 300 ms in the shared child. On an overloaded machine, it can miss them, and then counts as slow."""
    check(any(passes_attacks(broker, f"Innocent{number}") for number in range(5)), "each schema waited for all attacks")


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
    values = [it["value"] for it in messages(Browser(broker), "bombs")]
    same([value.get("text") for value in values], [None, '{"nulls":[],"next":null}'] * 3)
    check("too much time or memory" in values[4]["decoding_error"], values[4])


def small_broker():
    with tempfile.TemporaryDirectory(prefix="yeoul-schemas-") as home, add_console(add_registry(Small(home))) as broker:
        limits = Path(f"/proc/{shared_child(broker)}/limits").read_text()
        check(f" {16 << 20} " in limits, f"a shared parser has these limits: {limits}")
        schemas_are_rejected(broker)
        rejection(broker, *GREEDY)
        values_spare_their_neighbours(broker)


def ends_when_idle(broker):
    shared_child(broker)
    wait_until(lambda: not children(broker), SECONDS_MAX, "the broker has no child")


def ends_with_the_broker(broker):
    child = shared_child(broker)
    broker.kill()
    wait_until(lambda: not is_running(child), SECONDS_MAX, "the child has ended")


def run(suite):
    suite.nightly_step("hostile: a broker with 256 MB has small parsers, and still decodes", small_broker)
    with registry_broker(suite, prepare=as_script) as broker:
        suite.step(
            "hostile: the parser starts on demand, also from a replaced file, and after its death",
            starts_on_demand,
            broker,
        )
        suite.step("hostile: deep schemas and imports of files get status 422", schemas_are_rejected, broker)
        suite.step(
            "hostile: the console decodes the neighbours of hostile values", values_spare_their_neighbours, broker
        )
        suite.nightly_step(
            "hostile: schemas that end the parser get status 422, and an ordinary schema passes them",
            others_pass,
            broker,
        )
        suite.nightly_step("hostile: an idle parser ends", ends_when_idle, broker)
        suite.step("hostile: the parser ends with a killed broker", ends_with_the_broker, broker)
