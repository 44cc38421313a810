"""Runs each check once, when a test or the report first needs its result.

The clients mostly wait: for rebalances and for more records. So the first test of a check runs it with all selected
clients side by side, and the tests of the other clients only take their results.
"""

import functools
import inspect
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.clients.client_topics import Scenario
from tests.harness.broker import CLUSTER_ID, Broker
from tests.harness.clients import (
    with_aiokafka,
    with_confluent,
    with_franz,
    with_java,
    with_kafka_go,
    with_kafka_python,
    with_kafkajs,
    with_kcat,
    with_platformatic,
    with_rdkafka,
)
from tests.harness.kafka_tools import KafkaTools, Tools
from tests.harness.observer import Observer
from tests.harness.proxy import Proxy

# In the order of the report's columns.
CLIENTS = {
    "java": with_java,
    "confluent": with_confluent,
    "rdkafka": with_rdkafka,
    "kcat": with_kcat,
    "kafka_python": with_kafka_python,
    "aiokafka": with_aiokafka,
    "franz": with_franz,
    "kafka_go": with_kafka_go,
    "kafkajs": with_kafkajs,
    "platformatic": with_platformatic,
}
CLIENTS_AT_ONCE = 4


@dataclass(frozen=True)
class Check:
    """A row of the report. `for_each_client` describes the fields."""

    title: str
    needs: Sequence[str]
    function: Callable
    prepare: Callable | None
    in_turn: bool

    def obstacle(self, client_name: str) -> str | None:
        """The reason why a client cannot run the check."""
        lacks = CLIENTS[client_name].Client.lacks
        return next((lacks[feature] for feature in self.needs if feature in lacks), None)


class Lab:
    """A broker with its clients and tools. Each of them starts with its first use."""

    def __init__(self, broker: Broker, proxy: Proxy, stack: ExitStack, tests: Sequence[pytest.Item]) -> None:
        self.broker, self.proxy, self.stack = broker, proxy, stack
        self.observer = Observer(broker.port)
        self.parameters = [test.callspec.params for test in tests if hasattr(test, "callspec")]
        self.side_by_side = stack.enter_context(ThreadPoolExecutor(CLIENTS_AT_ONCE))
        self.in_turn = stack.enter_context(ThreadPoolExecutor(1))
        self.scenarios: dict[str, Future] = {}
        self.results: dict[object, Future] = {}

    def selected(self, **parameters: object) -> list[str]:
        """The clients of the selected tests that have these parameters."""
        matching = [one for one in self.parameters if parameters.items() <= one.items()]
        return [name for name in CLIENTS if any(one.get("client_name") == name for one in matching)]

    def start(self, client_name: str) -> Future:
        """The scenario of a client. The clients start in turn, because some of them download or build the same packages."""

        def new_scenario() -> Scenario:
            client = CLIENTS[client_name].Client(self.proxy.bootstrap, CLUSTER_ID)
            return Scenario(self.stack.enter_context(closing(client)), self.proxy, self.observer)

        if client_name not in self.scenarios:
            self.scenarios[client_name] = self.in_turn.submit(new_scenario)
        return self.scenarios[client_name]

    def client(self, client_name: str) -> Any:
        return self.start(client_name).result().client

    def run(self, check: Check, client_names: Sequence[str]) -> dict[str, Future]:
        """Waits until these clients have finished a check."""

        def run_one(scenario: Future, *arguments: object) -> None:
            check.function(scenario.result(), *arguments)

        due = [name for name in client_names if (check.title, name) not in self.results]
        arguments = [check.prepare(self)] if due and check.prepare else []
        pool = self.in_turn if check.in_turn else self.side_by_side
        for name in due:
            self.results[check.title, name] = pool.submit(run_one, self.start(name), *arguments)

        results = {name: self.results[check.title, name] for name in client_names}
        wait(results.values())
        return results

    @functools.cached_property
    def tools(self) -> Tools:
        return Tools(self.proxy.bootstrap, self.stack.enter_context(KafkaTools()))

    def run_with_tools(self, function: Callable[[Tools], None]) -> Future:
        """Waits until a check of Kafka's tools has finished."""
        if function not in self.results:
            self.results[function] = self.in_turn.submit(function, self.tools)
        wait([self.results[function]])
        return self.results[function]


@contextmanager
def running_lab(home: Path, kind: str, tests: Sequence[pytest.Item] = ()) -> Iterator[Lab]:
    """`tests` are the selected tests. The broker must stop cleanly after the block."""
    with Proxy() as proxy:
        properties = {"advertised.listeners": f"PLAINTEXT://{proxy.bootstrap}", "log.retention.ms": "-1"}
        with Broker(home, kind, properties) as broker, ExitStack() as stack:
            proxy.broker_port = broker.port
            yield Lab(broker, proxy, stack, tests)
            broker.stop()


def client_parameter(client_name: str, *values: object, prefix: str = "") -> Any:
    """The parameters of a test, which `--only=CLIENT` selects."""
    return pytest.param(client_name, *values, id=f"{prefix}{client_name}", marks=pytest.mark.area(client_name))


def in_place_of(function: Callable, test: Callable) -> Callable:
    """Gives a test the name and the docstring of a function. It keeps its own fixtures."""
    test.__signature__ = inspect.signature(test)
    return functools.update_wrapper(test, function)


def for_each_client(
    title: str,
    needs: Sequence[str],
    codecs: Sequence[str] = (),
    prepare: Callable[[Lab], object] | None = None,
    in_turn: bool = False,
) -> Callable:
    """Makes a function of a `Scenario` a test for each client that has all features in `needs`, and a row of the report.

    With `codecs`, there is a row for each codec, which the function gets as the argument `codec`.
    `prepare` runs before the clients, and its result is the function's second argument.
    With `in_turn`, one client runs at a time.
    """

    def decorate(function: Callable) -> Callable:
        def test(lab: Lab, client_name: str, check: Check) -> None:
            lab.run(check, lab.selected(check=check))[client_name].result()

        # {start of the id: check}
        checks = {} if codecs else {"": Check(title, needs, function, prepare, in_turn)}
        for codec in codecs:
            with_codec = functools.partial(function, codec=codec)
            checks[f"{codec}-"] = Check(f"{title} {codec}", [*needs, codec], with_codec, prepare, in_turn)

        test.checks = list(checks.values())
        parameters = [
            client_parameter(name, check, prefix=prefix)
            for prefix, check in checks.items()
            for name in CLIENTS
            if not check.obstacle(name)
        ]
        return pytest.mark.parametrize(("client_name", "check"), parameters)(in_place_of(function, test))

    return decorate


def with_tools(function: Callable[[Tools], None]) -> Callable:
    """Makes a function of Kafka's `Tools` a test whose calls appear in the reports."""

    def test(lab: Lab) -> None:
        lab.run_with_tools(function).result()

    test.checks = [function]
    return pytest.mark.area("kafka-tools")(in_place_of(function, test))


def checks_in(*modules: object) -> list:
    """What `for_each_client` or `with_tools` have decorated, in the order of the files."""
    return [check for module in modules for test in vars(module).values() for check in getattr(test, "checks", [])]
