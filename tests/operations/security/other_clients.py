"""The clients in Go and JavaScript over TLS and each mechanism that they have."""

import importlib

import pytest

from tests.harness.broker import CLUSTER_ID
from tests.harness.clients.records import Record
from tests.harness.security.listeners import MECHANISMS, PASSWORD, USER, SecuredBroker

CLIENTS = {"franz": MECHANISMS, "kafka_go": MECHANISMS[:3], "kafkajs": MECHANISMS, "platformatic": MECHANISMS}


def round_trip(new_client, topic, address, security):
    with new_client(address, CLUSTER_ID, security) as client:
        record = Record(0, 1_700_000_000_000, b"key", b"value" * 10_000)
        error = client.produce(topic, "none", [record])
        assert error is None, f"{topic}: {error}"
        values = [read.record.value for read in client.read_all(topic)]
        assert values == [record.value], f"{topic}: the client read {len(values)} records"


def is_rejected(new_client, address, security):
    with new_client(address, CLUSTER_ID, security) as client:
        try:
            client.topics()
        except AssertionError:
            return True
    return False


@pytest.fixture(scope="module")
def broker(tmp_path_factory):
    with SecuredBroker(tmp_path_factory.mktemp("other-clients")) as broker:
        yield broker


@pytest.mark.parametrize("name", CLIENTS)
def test_tls_a_client_certificate_and_each_mechanism_work(broker, name):
    new_client = importlib.import_module(f"tests.harness.clients.with_{name}").Client
    tls = {"ca": broker.authority.certificate}
    ways = {"mutual": ("MUTUAL", {**tls, "certificate": broker.client_store, "key": broker.client_store})}

    for mechanism in CLIENTS[name]:
        credentials = (
            {"token": broker.issuer.token()} if mechanism == "OAUTHBEARER" else {"username": USER, "password": PASSWORD}
        )
        ways[mechanism] = ("BOTH", {**tls, "mechanism": mechanism, **credentials})

    with new_client(broker.address["TLS"], CLUSTER_ID, tls) as admin:
        for way in ways:
            admin.create(f"{name}-{way}", 1, {"retention.ms": "-1"})
    for way, (listener, security) in ways.items():
        round_trip(new_client, f"{name}-{way}", broker.address[listener], security)

    assert is_rejected(new_client, broker.address["BOTH"], {**ways["PLAIN"][1], "password": "wrong"}), (
        "a wrong password was accepted"
    )
