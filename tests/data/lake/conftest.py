"""Each module has one broker and one lake. A module that needs others overrides `broker` or `shared_lake`."""

import pytest

from tests.harness.lake_sharing import new_broker
from tests.harness.lakes import Lake

PROPERTIES = {
    "log.retention.ms": "-1",
    "auto.create.topics.enable": "false",
    "transaction.state.log.num.partitions": "1",
}


@pytest.fixture(scope="module")
def broker():
    with new_broker(properties=PROPERTIES) as broker:
        yield broker


@pytest.fixture(scope="module")
def shared_lake(broker):
    with Lake(broker) as lake:
        yield lake


@pytest.fixture
def lake(broker, shared_lake):
    """The lake of the module. If an earlier test has ended it or its broker, they start again."""
    if not broker.process:
        broker.restart()
    if shared_lake.process.poll() is not None:
        shared_lake.start()
    return shared_lake
