"""The clients in Go and JavaScript over TLS and each mechanism that they have."""

import importlib
import tempfile
from concurrent.futures import ThreadPoolExecutor

from tests.compatibility.clients.scenario import Record
from tests.harness.broker import CLUSTER_ID
from tests.harness.checks import Failure, check
from tests.operations.security.secured import MECHANISMS, PASSWORD, USER, SecuredBroker

CLIENTS = {"franz": MECHANISMS, "kafka_go": MECHANISMS[:3], "kafkajs": MECHANISMS, "platformatic": MECHANISMS}


def round_trip(new_client, topic, address, security):
    with new_client(address, CLUSTER_ID, security) as client:
        record = Record(0, 1_700_000_000_000, b"key", b"value" * 10_000)
        error = client.produce(topic, "none", [record])
        check(error is None, f"{topic}: {error}")
        values = [read.record.value for read in client.read_all(topic)]
        check(values == [record.value], f"{topic}: the client read {len(values)} records")


def is_rejected(new_client, address, security):
    with new_client(address, CLUSTER_ID, security) as client:
        try:
            client.topics()
        except Failure:
            return True
    return False


def each_way(broker, name):
    new_client = importlib.import_module(f"tests.compatibility.clients.with_{name}").Client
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
    check(
        is_rejected(new_client, broker.address["BOTH"], {**ways["PLAIN"][1], "password": "wrong"}),
        "a wrong password was accepted",
    )


def run(suite):
    def each_client(names):
        for name in names:
            suite.step(f"{name}: TLS, a client certificate, {', '.join(CLIENTS[name])}", each_way, broker, name)

    with (
        tempfile.TemporaryDirectory(prefix="yeoul-security-") as home,
        SecuredBroker(home) as broker,
        ThreadPoolExecutor() as pool,
    ):
        # The clients in JavaScript share one installation.
        list(pool.map(each_client, [["franz"], ["kafka_go"], ["kafkajs", "platformatic"]]))
        suite.last_words_of(broker)
