"""Clients that misuse contexts, hide from the audit trail, or make short requests cost much memory."""

import contextlib
import json
import re
import select
import uuid
from pathlib import Path

import pytest

from tests.harness import batch
from tests.harness.checks import wait_until
from tests.harness.clusters import error_of
from tests.harness.registries import SECONDS_MAX, framed, record, registry_broker
from tests.harness.security.acls import Client

ONE_TWO = b"\2\4"


def reference(name):
    return {"name": name, "subject": name, "version": 1}


def consumed(shell, topic, records):
    shell.fill(topic, records)
    done = shell.yeoul("consume", "--topic", topic, "--from-beginning", "--max-messages", str(len(records)))
    return [json.loads(line) for line in done.stdout.splitlines()]


def growth_mib(broker, method, path, body, responses):
    """Sends 100 requests, and reads nothing. Returns the growth of the peak memory until this many responses have begun."""
    process = Path(f"/proc/{broker.process.pid}")

    def peak():
        return int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) >> 10

    (process / "clear_refs").write_text("5")
    before = peak()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Client(broker.port)) for _ in range(100)]
        for client in clients:
            client.send("CallRegistry", 0, {"method": method, "path": path, "body": json.dumps(body).encode()})
        wait_until(
            lambda: len(select.select([it.socket for it in clients], [], [], 0)[0]) >= responses,
            SECONDS_MAX,
            "responses",
        )
        return peak() - before


def with_audit(broker):
    broker.extra["yeoul.audit.file"] = broker.home / "audit"
    return broker


@pytest.fixture(scope="module")
def broker():
    with registry_broker(prepare=with_audit) as broker:
        yield broker


def test_a_reference_stays_in_the_context_of_its_schema(shell, registry):
    for context, fields in (("", ["debit", "credit"]), (":.x:", ["credit", "debit"])):
        registry.register(f"{context}Sum", record("Sum", **dict.fromkeys(fields, "int")))
        registry.register(f"{context}Line", record("Line", sum="Sum"), references=[reference("Sum")])

    number = registry.register(":.x:bills-value", record("Bill", line="Line"), references=[reference("Line")])
    header = ("__value_schema_id", b"\1" + uuid.UUID(registry.get(f"/schemas/ids/{number}")["guid"]).bytes)
    values = consumed(shell, "bills", [framed(number, ONE_TWO), {"value": ONE_TWO, "headers": [header]}])
    assert values == [{"line": {"sum": {"credit": 1, "debit": 2}}}] * 2


def test_if_two_contexts_have_an_id_readers_take_the_schema_of_their_topic(shell, registry):
    number = registry.register("sizes-value", record("Size", width="int", height="int"))
    registry.ok("PUT", "/mode/:.y:", {"mode": "IMPORT"})
    registry.register(":.y:points-value", record("Point", x="int", y="int"), id=number)

    values = [consumed(shell, topic, [framed(number, ONE_TWO)]) for topic in ("sizes", "points")]
    assert values == [[{"width": 1, "height": 2}], [{"x": 1, "y": 2}]]


def test_a_context_takes_no_incompatible_schema_past_the_validation(shell, registry):
    shell.create("strict", **{"yeoul.value.schema.validation": "true"})
    records = batch.batch(batch.record(framed(registry.register(":.z:strict-value", '"string"'), b"\0")))
    request = (
        "Produce",
        11,
        {
            "acks": -1,
            "timeout_ms": 30_000,
            "topic_data": [{"name": "strict", "partition_data": [{"records": records}]}],
        },
    )

    with Client(shell.broker.port) as client:
        client.retry(*request)
        registry.get(f"""/schemas/ids/{registry.register("strict-value", '"int"')}""")
        assert error_of(client.ask(*request)["responses"][0]["partition_responses"][0]) == "INVALID_RECORD"


def test_a_body_above_4_mib_is_refused(registry):
    # With its quotation marks, the text has one byte too many. So the registry reads all of it before it closes.
    assert registry.call("POST", "/subjects/large/versions", "x" * ((4 << 20) - 1))[0] == 413


def test_padding_hides_no_deletion_from_the_audit_trail(shell, registry):
    registry.register("hidden", '"int"')
    assert [registry.call("DELETE", "/" * count + "subjects/hidden")[0] for count in (5000, 4000)] == [414, 200]

    wait_until(
        lambda: '//subjects/hidden"' in (shell.home / "audit").read_text(), SECONDS_MAX, "the trail names the subject"
    )


def test_the_private_key_of_serde_json_neither_loses_an_id_nor_overflows_the_stack(shell, registry):
    key, deep = "$serde_json::private::RawValue", "1"
    status, response = registry.call(
        "POST", "/subjects/raw/versions", {"schema": '"int"', "metadata": {"unset": None, key: "{"}}
    )
    assert status == 400 or registry.get(f"/schemas/ids/{response['id']}"), response

    for _ in range(150):
        text = deep.replace("\\", "\\u005c").replace('"', "\\u0022")
        deep = f'{"[" * 120}{{"\\u0024{key[1:]}" :"{text}"}}{"]" * 120}'
    body = f'{{"x":{deep}}}'.encode()
    registry.register("first", '"int"')
    with Client(shell.broker.port) as client:
        response = client.ask("CallRegistry", 0, {"method": "POST", "path": "/subjects/deep/versions", "body": body})
        assert response["status"] in (400, 422)

        records = batch.batch(batch.record(body, key=b'{"keytype":"CONFIG","subject":"deep"}'))
        client.succeed(
            "Produce",
            7,
            {
                "acks": -1,
                "timeout_ms": 30_000,
                "topic_data": [{"name": "_schemas", "partition_data": [{"records": records}]}],
            },
        )
    registry.get("/subjects")


@pytest.mark.nightly
def test_short_requests_do_not_multiply_large_schemas_in_the_memory(shell, registry):
    names = [f"Large{n}" for n in range(12)]
    for name in names:
        registry.register(name, {**record(name, n="int"), "doc": "x" * 1_000_000})

    body = {"schema": "invalid", "references": list(map(reference, names))}
    growth = growth_mib(shell.broker, "POST", "/compatibility/subjects/s/versions", body, 3)
    assert growth < 400, f"the references need {growth} MiB"

    print(f"{growth} MiB")
