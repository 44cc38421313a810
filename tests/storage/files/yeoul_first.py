"""Yeoul writes the directory, and Apache Kafka continues on it."""

import tempfile

import pytest

from tests.harness.broker import START_SECONDS_MAX, Broker
from tests.harness.commands import yeoul
from tests.storage.files.directories import check_continues, check_plain, copy_of, dump_written, killed_copy, recover
from tests.storage.files.written import PROPERTIES, Written


def check_info(home, needs_recovery):
    """`yeoul storage info` must name the recovery if it is necessary."""
    said = yeoul("storage", "info", "-c", home / "server.properties").stdout
    is_named = f"yeoul storage recover --log-dir {home / 'data'}" in said
    assert is_named == needs_recovery, said


def dump_newest(data):
    """`yeoul dump-log` must read the newest segment of every partition, although zeros can follow the last batch."""
    newest = [max(folder.glob("0*.log")) for folder in data.iterdir() if list(folder.glob("0*.log"))]
    assert newest, "there is no segment"
    files = ",".join(map(str, newest))
    done = yeoul("dump-log", "--files", files)
    assert "invalid bytes" not in done.stdout, f"it found invalid bytes: {done.stdout[-500:]}"


def check_apache_kafka_refuses(broker):
    """Apache Kafka must not start on a directory before its journal was recovered, and must not change any log."""
    with copy_of(broker, "apache-kafka") as other:
        other.spawn()
        code = other.process.wait(START_SECONDS_MAX)

        assert code != 0, "Apache Kafka exited with 0"
        said = other.log.read_text(errors="replace")
        assert "run-yeoul-storage-recover" in said, f"its error does not contain the command: {said[-500:]}"
        for log in broker.data.glob("*/*.log"):
            is_same = log.read_bytes() == (other.data / log.relative_to(broker.data)).read_bytes()
            assert is_same, f"Apache Kafka changed {log.relative_to(broker.data)}"


def check_recovered(data):
    """Like check_plain, but after a recovery the marker of a clean shutdown can be missing."""
    (data / ".kafka_cleanshutdown").touch()
    check_plain(data)
    (data / ".kafka_cleanshutdown").unlink()


@pytest.fixture(scope="module")
def stopped():
    """What a broker has served before its clean stop. The tests leave its directory unchanged."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, properties=PROPERTIES) as broker:
        written = Written(broker)
        written.write()
        broker.stop()
        yield written


def test_only_kafkas_files_remain_after_a_clean_stop(stopped):
    check_plain(stopped.broker.data)


def test_the_dump_tool_reads_all_files_of_yeoul(stopped, dumper):
    dump_written(dumper, stopped)


def test_apache_kafka_continues_after_a_clean_stop_and_then_yeoul_again(stopped):
    with copy_of(stopped.broker, "apache-kafka") as other:
        check_continues(stopped, other)

        # Yeoul serves the records of both brokers.
        with Broker(other.home, properties=PROPERTIES) as us:
            stopped.check_more(us)
            us.stop()


def test_both_brokers_continue_after_kill_9_of_yeoul_and_a_recovery(stopped, dumper):
    with killed_copy(stopped) as written:
        broker = written.broker

        if broker.kind == "yeoul":
            check_apache_kafka_refuses(broker)
            check_info(broker.home, needs_recovery=True)
            dump_newest(broker.data)

            recover(broker.home)

            check_info(broker.home, needs_recovery=False)
            check_recovered(broker.data)
            dump_written(dumper, written)

        with copy_of(broker, "apache-kafka") as other:
            check_continues(written, other)

        broker.restart()
        written.check_same(broker)
