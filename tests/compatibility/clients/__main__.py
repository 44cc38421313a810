"""Kafka's clients on a running broker: tests/run alone clients [--page] [CLIENT | kafka-tools | consumer-protocol ...]

`--page` runs all of them against Yeoul and against Apache Kafka, and updates docs/reference/reports/clients.md.
"""

import copy
import importlib
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

from tests.compatibility.clients import consumer_protocol, erased, page
from tests.compatibility.clients.observer import Observer
from tests.compatibility.clients.operators import Operators
from tests.compatibility.clients.proxy import Proxy
from tests.compatibility.clients.scenario import Scenario
from tests.compatibility.clients.tools import Tools
from tests.compatibility.clients.transactional import Transactions
from tests.harness import tools_page
from tests.harness.broker import CLUSTER_ID, Broker, default_kind
from tests.harness.checks import check
from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite

CLIENTS = [
    "java",
    "confluent",
    "rdkafka",
    "kcat",
    "kafka_python",
    "aiokafka",
    "franz",
    "kafka_go",
    "kafkajs",
    "platformatic",
]
TOOLS = "kafka-tools"
CONSUMER_PROTOCOL = "consumer-protocol"
EVERYTHING = [*CLIENTS, TOOLS, CONSUMER_PROTOCOL]
# The clients mostly wait: for rebalances and for more records.
CLIENTS_AT_ONCE = 4


def run_check(suite, client, one):
    """Runs one check of a client. Returns its title and outcome, or the reason if the client lacks a required feature."""
    reason = next((client.lacks[word] for word in one.needs if word in client.lacks), None)
    if reason:
        print(f"-     {client.name}: {one.title}: {reason}", flush=True)
        return one.title, reason
    return one.title, page.PASSED if suite.step(f"{client.name}: {one.title}", one.action) else page.FAILED


def client_of(name, bootstrap):
    """Creates the client, which connects to the proxy. Downloads and builds its packages first."""
    module = importlib.import_module(f"tests.compatibility.clients.with_{name}")
    client = module.Client(bootstrap, CLUSTER_ID)
    client.about = f"{module.__doc__.splitlines()[0].split('. ')[0].rstrip('.')}, {client.version}"
    return client


def run_clients(suite, scenarios):
    """Runs every check of every client: first alone, then on the records of the others, and finally the deletion of their topics."""
    outcomes = {scenario.client.name: {} for scenario in scenarios}

    def run(map_of, checks_of):
        def each(scenario):
            outcomes[scenario.client.name].update(run_check(suite, scenario.client, one) for one in checks_of(scenario))

        list(map_of(each, scenarios))

    with ThreadPoolExecutor(CLIENTS_AT_ONCE) as pool:
        run(pool.map, lambda scenario: scenario.own_checks())
        run(pool.map, lambda scenario: Transactions(scenario.client, scenario.observer).checks())
        run(pool.map, lambda scenario: [scenario.shared_check(scenarios)])
    # One at a time: some clients request all topics by name, and fail when one was deleted.
    run(map, lambda scenario: [scenario.last_check()])
    return outcomes


def run_tools(suite, bootstrap):
    """Runs Kafka's command-line tools and returns the calls."""
    with KafkaTools() as jvm:
        tools = Tools(bootstrap, jvm)
        for title, action in [*tools.checks(), *Operators(tools).checks()]:
            suite.step(f"{TOOLS}: {title}", action)
        return jvm.called


def run_all(suite, kind, names):
    """Runs all checks against one broker and returns the results."""
    with (
        tempfile.TemporaryDirectory(prefix="yeoul-clients-") as home,
        Proxy() as proxy,
        Broker(
            home, kind, {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "log.retention.ms": "-1"}
        ) as broker,
    ):
        proxy.broker_port = broker.port
        clients = [client_of(name, proxy.bootstrap) for name in names if name in CLIENTS]
        observer = Observer(broker.port)  # after the builds of the clients, which can outlast an idle connection
        outcomes = run_clients(suite, [Scenario(client, proxy, observer) for client in clients])
        called = run_tools(suite, proxy.bootstrap) if TOOLS in names else []
        used = copy.deepcopy(proxy.used)  # without the requests of `yeoul erase`
        if kind == "yeoul" and clients:
            erased.run(suite, broker, proxy, observer, clients)
        suite.step("the broker stops cleanly", broker.stop)
        suite.last_words_of(broker)
        return page.Results({client.name: client.about for client in clients}, outcomes, used, called)


def is_fresh(kind, results):
    """Checks that docs/reference/reports/clients.md contains the results for this broker."""
    check(
        page.is_fresh(kind, results),
        "docs/reference/reports/clients.md is out of date. Update it with: tests/run clients --page",
    )


def main(words):
    names = [word for word in words if not word.startswith("--")] or EVERYTHING
    kinds = ["yeoul", "apache-kafka"] if "--page" in words else [default_kind()]
    suite = Suite("clients")
    results = {kind: run_all(suite, kind, names) for kind in kinds}
    if CONSUMER_PROTOCOL in names:
        consumer_protocol.run(suite, kinds[0])
    if "--page" in words:
        page.write(*results.values())
    elif names == EVERYTHING:
        suite.step("docs/reference/reports/clients.md is up to date", is_fresh, kinds[0], results[kinds[0]])
    if TOOLS in names:
        tools_page.finish(suite, "clients", results[kinds[0]].called, words)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
