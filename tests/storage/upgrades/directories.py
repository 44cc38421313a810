"""Starts the program on the log directories of earlier versions."""

import hashlib

import pytest

from tests.harness.broker import Broker
from tests.harness.dump_tool import Dumper, check_names
from tests.harness.kafka_tools import KafkaTools
from tests.harness.log_contents import difference
from tests.storage.upgrades.archives import FOLDER, STATES, VERSIONS, unpack
from tests.storage.upgrades.contents import PROPERTIES, Contents

# The SHA-256 of each sample's files, in the order of their names.
DIGESTS = {
    "d6339ccc": "50c07fc0e3321476a74092bfcd5c0e4e134051fe289b50ed10ae52d8598014fe",
    "bbd65005": "9b283f3a1c63141634615579776f66127b3f36e00328219b9f1b80622d460fef",
    "3080dee4": "12e6ec40cd213dea6edfd59d5364068ceb14413b25cfad4117144978b4f6e48c",
}


class Upgrade:
    """A broker on a restored directory. Each step expects what the previous one has served."""

    def __init__(self, broker, version, state):
        self.broker = broker
        self.expected = unpack(version, state, broker.data)
        self.contents = None

    def start(self):
        """Starts the broker, which must serve exactly the expected contents."""
        self.broker.start()
        self.contents = Contents(self.broker, self.expected["writer"])
        served = self.contents.served()
        for title, section in served.items():
            assert section == self.expected[title], f"{title} differ: {difference(self.expected[title], section)}"
        print(f"{sum(map(len, served['records'].values()))} records")

    def kill(self):
        """Writes more, and kills the broker. All previous records must remain, except those that were deleted."""
        self.contents.write()
        previous, self.expected = self.expected, self.contents.listed()
        for partition, records in previous["records"].items():
            found = self.expected["records"][partition]
            kept = [record for record in records if record[0] >= found[0][0]]
            assert found[: len(kept)] == kept, f"records of {partition} are missing"
        self.broker.kill()

    def stop(self):
        """Stops the broker. The directory must be one of Apache Kafka."""
        self.broker.stop()
        check_names(self.broker.data)


@pytest.fixture(scope="module")
def dumper():
    with KafkaTools() as tools:
        yield Dumper(tools)


@pytest.fixture
def broker(tmp_path):
    """It has not started yet."""
    broker = Broker(tmp_path, properties=PROPERTIES)
    yield broker
    broker.kill()


def test_no_sample_is_replaced_or_deleted():
    def digest(version):
        return hashlib.sha256(b"".join(path.read_bytes() for path in sorted((FOLDER / version).iterdir()))).hexdigest()

    assert {version: digest(version) for version in VERSIONS} == DIGESTS


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("version", VERSIONS)
def test_the_program_continues_on_a_stored_directory(broker, dumper, version, state):
    upgrade = Upgrade(broker, version, state)
    upgrade.start()

    upgrade.kill()
    upgrade.start()

    upgrade.stop()
    dumper.dump_all(broker.data)
    upgrade.start()
