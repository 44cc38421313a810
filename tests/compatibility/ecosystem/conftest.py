from collections.abc import Iterator

import pytest

from tests.harness.broker import Broker


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """Each system has its own."""
    with Broker(tmp_path_factory.mktemp("ecosystem")) as broker:
        yield broker
