"""Sarama, Spring Kafka, Flink and Debezium work with the broker. librdkafka checks their results. `--only=flink` selects one of them."""

import sys
import tempfile

from tests.compatibility.ecosystem import debezium, flink, sarama, spring
from tests.harness.broker import Broker
from tests.harness.suite import Suite, selected

SYSTEMS = {"sarama": sarama, "spring": spring, "flink": flink, "debezium": debezium}


def main():
    suite = Suite("ecosystem")
    for name in selected(suite, SYSTEMS):
        with tempfile.TemporaryDirectory(prefix="yeoul-ecosystem-") as home, Broker(home) as broker:
            SYSTEMS[name].run(suite, broker)
            suite.last_words_of(broker)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
