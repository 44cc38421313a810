"""The example that sends dead letters back. Its page shows it only with text."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from tests.onboarding.examples.terminal import new_terminal

pytestmark = [pytest.mark.yeoul_only, pytest.mark.area("docs/how-to/develop/share-groups.md")]

SECONDS = 30
SETUP = """yeoul server
python3 -m venv .venv
yeoul topics --create --topic jobs --partitions 2
yeoul topics --create --topic dlq.jobs --config errors.deadletterqueue.group.enable=true
yeoul configs --alter --group workers --add-config errors.deadletterqueue.topic.name=dlq.jobs
"""
REJECT = """.venv/bin/python examples/python/worker.py 5
yeoul consume --topic dlq.jobs --from-beginning --max-messages 5
"""
RESEND = ".venv/bin/python examples/python/resend.py dlq.jobs"
# (key, value)
JOBS = [(b"\xff\x00\n", bytes(range(256))), (None, b"\x80"), (b"tombstone", None), (b"", b"")]


def test_dead_letters_return_once_to_their_partition_with_the_same_bytes():
    with new_terminal() as terminal:
        terminal.run(SETUP)
        servers = {"bootstrap.servers": terminal.environment["BOOTSTRAP_SERVERS"]}
        producer = Producer(servers)
        for key, value in [*JOBS, (None, None)]:
            producer.produce("jobs", key=key, value=value, partition=1)
        assert producer.flush(SECONDS) == 0
        terminal.run(REJECT)

        first = terminal.run(RESEND).splitlines()
        assert first == ["Skipped a letter without a copy: jobs:1, offset 4", "Letters sent back: 4"]
        assert terminal.run(RESEND).splitlines() == ["Letters sent back: 0"]

        with Consumer({**servers, "group.id": "reader"}) as consumer:
            consumer.assign([TopicPartition("jobs", 1, 5)])
            returned = consumer.consume(len(JOBS), SECONDS)
        assert [(record.key(), record.value()) for record in returned] == JOBS
