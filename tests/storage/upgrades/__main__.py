"""Starts the program on log directories that earlier versions wrote, after a clean stop and after kill -9.
At night, it also continues their stores and tables.

`YEOUL=OLD_PROGRAM tests/run upgrades --store=NAME` writes new directories with another version, to `stored/NAME`.
That version's `yeoul-lake` must be in the same folder as OLD_PROGRAM.
"""

import importlib
import sys
import tempfile

from tests.harness.broker import Broker
from tests.harness.checks import check
from tests.harness.kafka_tools import KafkaTools
from tests.harness.suite import Suite
from tests.storage.files.dump import Dumper, check_names
from tests.storage.files.written import difference
from tests.storage.upgrades.archives import FOLDER, STATES, store, unpack
from tests.storage.upgrades.contents import PROPERTIES, Contents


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
            check(section == self.expected[title], f"{title} differ: {difference(self.expected[title], section)}")
        return f"{sum(map(len, served['records'].values()))} records"

    def kill(self):
        """Writes more, and kills the broker. All previous records must remain, except those that were deleted."""
        self.contents.write()
        previous, self.expected = self.expected, self.contents.listed()
        for partition, records in previous["records"].items():
            found = self.expected["records"][partition]
            kept = [record for record in records if record[0] >= found[0][0]]
            check(found[: len(kept)] == kept, f"records of {partition} are missing")
        self.broker.kill()

    def stop(self):
        """Stops the broker. The directory must be one of Apache Kafka."""
        self.broker.stop()
        check_names(self.broker.data)


def upgrade(suite, dumper, version, state):
    """Runs the steps on one directory, up to the first that fails."""
    with tempfile.TemporaryDirectory(prefix="yeoul-upgrades-") as home:
        broker = Broker(home, properties=PROPERTIES)
        upgraded = Upgrade(broker, version, state)
        steps = [
            ("serves the same", upgraded.start),
            ("accepts more, and is killed", upgraded.kill),
            ("serves all after the kill", upgraded.start),
            ("stops cleanly", upgraded.stop),
            ("the dump tool reads all", lambda: dumper.dump_all(broker.data) and None),
            ("serves all after the stop", upgraded.start),
        ]
        if not all(suite.step(f"{version}, {state}: {title}", action) for title, action in steps):
            print(broker.last_words(), flush=True)
        broker.kill()


def shop():
    """Imports the module late, because it loads DuckDB, which the short checks do not need."""
    return importlib.import_module("tests.storage.upgrades.shop")


def main():
    stores = [word.removeprefix("--store=") for word in sys.argv[1:] if word.startswith("--store=")]
    if stores:
        store(stores[0])
        return shop().store(stores[0])
    suite = Suite("upgrades")
    with KafkaTools() as tools:
        for folder in sorted(FOLDER.iterdir()):
            for state in STATES:
                upgrade(suite, Dumper(tools), folder.name, state)
            suite.nightly_step(
                f"{folder.name}: restores the store, and continues it and the tables",
                lambda: shop().check_upgrade(folder.name),
            )
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
