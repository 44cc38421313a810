"""Envelopes and other requests that a controller listener must reject or survive."""

import contextlib
import random

import pytest

from tests.harness import wire
from tests.harness.clusters import CONTROLLER, METADATA_LOG
from tests.harness.random_requests import Generator, Known
from tests.harness.schema import apis
from tests.harness.topics import expect
from tests.replication.cluster.layouts import ADMIN, runs_on

ANONYMOUS = b"\0\0\x05User\x0aANONYMOUS\0\0"
ROUNDS = 3
# A valid request of these APIs would remove a node, or a changed byte could create thousands of partitions.
DESTRUCTIVE = {"UnregisterBroker", "UnregisterController", "CreateTopics", "CreatePartitions"}

pytestmark = runs_on(ADMIN)


def encoded(api, version, fields):
    """A request without its size."""
    return wire.whole_request(api, version, fields, 7)[4:]


DESCRIBE_QUORUM = encoded("DescribeQuorum", 2, METADATA_LOG)


def envelope(data, principal=ANONYMOUS, address=bytes(4)):
    return "Envelope", 0, {"request_data": data, "request_principal": principal, "client_host_address": address}


def send(node, data, **parts):
    return node.ask(*envelope(data, **parts), CONTROLLER)


def damaged(draw, data):
    position = draw.randrange(4, len(data))
    return data[:position] + draw.choice(
        [b"", b"\xff\xff\xff\xff\x07" + data[position:], draw.randbytes(1) + data[position + 1 :]]
    )


def send_random(node, draw, api, version):
    fields = Generator(draw, Known(), api, version).request()
    data = encoded(api, version, fields)
    with contextlib.closing(node.connect(CONTROLLER)) as connection:
        try:
            for request in [(api, version, fields), envelope(data), envelope(damaged(draw, data))]:
                connection.ask(*request)
        except wire.Closed:
            pytest.fail(f"node {node.id} did not respond to {request}")
        with contextlib.suppress(wire.Closed):
            connection.send_bytes(wire.framed(damaged(draw, data)))
            connection.receive_frame()


def test_the_controller_opens_a_valid_envelope_and_names_the_fault_of_an_invalid_envelope(cluster):
    node = cluster.active_controller()
    opened = expect(send(node, DESCRIBE_QUORUM, address=bytes(16)))
    expect(wire.read_answer("DescribeQuorum", 2, 7, opened["response_data"]))
    for principal in (None, b"", ANONYMOUS[:9], b"\0\x09" + ANONYMOUS[2:]):
        expect(send(node, DESCRIBE_QUORUM, principal=principal), "PRINCIPAL_DESERIALIZATION_FAILURE")
    expect(send(node, DESCRIBE_QUORUM, address=bytes(5)), "INVALID_REQUEST")
    for data in (encoded("ApiVersions", 0, {}), encoded(*envelope(DESCRIBE_QUORUM))):
        expect(send(node, data), "INVALID_REQUEST")
    for data in (b"", DESCRIBE_QUORUM[:-9], b"\x7f\x7f" + DESCRIBE_QUORUM[2:]):
        expect(send(node, data), "UNSUPPORTED_VERSION")


@pytest.mark.yeoul_only
@pytest.mark.usefixtures("ends_cluster")
def test_controllers_survive_random_and_damaged_requests_of_all_their_apis(cluster):
    draw = random.Random(1)

    for node in cluster.controllers * ROUNDS:
        for row in node.ask("ApiVersions", 0, {}, CONTROLLER)["api_keys"]:
            if apis()[row["api_key"]] not in DESTRUCTIVE:
                for version in range(row["min_version"], row["max_version"] + 1):
                    send_random(node, draw, apis()[row["api_key"]], version)
        assert b"panicked" not in node.log.read_bytes(), f"node {node.id} panicked"
    cluster.create_topic("afterwards")
