"""The JVM and the broker of the suite."""

import contextlib

import pytest

from tests.compatibility.settings.clients import Settings
from tests.harness import tools_page
from tests.harness.broker import Broker, default_kind
from tests.harness.kafka_tools import KafkaTools


@pytest.fixture(scope="package")
def tools(request):
    with KafkaTools() as tools, contextlib.ExitStack() as stack:
        if default_kind() == "yeoul":
            stack.enter_context(tools_page.checked_at_the_end(request, tools.called))
        yield tools


@pytest.fixture(scope="package")
def settings(tools, tmp_path_factory):
    with Broker(tmp_path_factory.mktemp("settings")) as broker:
        settings = Settings(broker, tools)
        yield settings
        del settings.admin  # otherwise it keeps connecting
