"""The fixtures. pytest loads them when the package is installed."""

import pytest

from yeoul import Broker, BrokerError


@pytest.fixture
def yeoul_settings():
    """The settings of `yeoul_broker`. Override or parametrize this fixture to change them."""
    return {}


@pytest.fixture
def yeoul_broker(yeoul_settings, request):
    """A new broker for each test. Clients connect to `yeoul_broker.address`. A failed test shows the broker's log."""
    try:
        broker = Broker(yeoul_settings)
    except BrokerError as error:
        raise pytest.fail.Exception(str(error), pytrace=False) from None
    with broker:
        yield broker
    request.node.add_report_section("teardown", "yeoul log", broker.log())
