from collections.abc import Iterator

import pytest

from tests.harness.broker import Broker
from tests.harness.registries import add_registry
from tests.harness.word_count import BROKER_PROPERTIES


@pytest.fixture(scope="package")
def shared_broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    with add_registry(Broker(tmp_path_factory.mktemp("systems"), properties=BROKER_PROPERTIES)) as broker:
        yield broker


@pytest.fixture
def broker(shared_broker: Broker) -> Iterator[Broker]:
    """The shared broker, for a test that kills it. It runs again afterwards, also if the test fails."""
    yield shared_broker
    if not shared_broker.process:
        shared_broker.restart()
