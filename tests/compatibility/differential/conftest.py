from collections.abc import Iterator

import pytest

from tests.compatibility.differential.judge import PROPERTIES
from tests.harness.broker import Broker


@pytest.fixture(scope="package")
def yeoul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """The tested broker. It must stop cleanly at the end."""
    with Broker(tmp_path_factory.mktemp("differential"), properties=PROPERTIES) as broker:
        yield broker
        broker.stop()
