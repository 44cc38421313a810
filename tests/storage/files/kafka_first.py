"""Apache Kafka writes the directory, and Yeoul continues on it."""

import tempfile

import pytest

from tests.harness.broker import Broker
from tests.harness.commands import yeoul
from tests.harness.ports import reserve_ports
from tests.storage.files.directories import check_continues, check_plain, copy_of, dump_written, killed_copy
from tests.storage.files.written import PROPERTIES, Written


@pytest.fixture(scope="module")
def written():
    """What Apache Kafka has served. The tests change nothing of it."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, "apache-kafka", PROPERTIES) as broker:
        written = Written(broker)
        written.write()
        yield written


@pytest.fixture
def stopped(written):
    """`written`, after a clean stop of its broker."""
    if written.broker.process:
        written.broker.stop()
    return written


@pytest.mark.yeoul_only
def test_yeoul_does_not_change_the_directory_of_a_running_apache_kafka(written):
    """Yeoul neither recovers nor opens it, and Apache Kafka keeps running."""
    broker = written.broker if written.broker.process else written.broker.start()
    controller, client = reserve_ports(2)
    listeners = f"listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}"
    properties = broker.home / "server.properties"
    for words in (["storage", "recover", "-c", properties], ["server", properties, "--override", listeners]):
        assert "another broker uses" in yeoul(*words, code=1).stderr
    assert broker.answers(), "Apache Kafka stopped"


def test_the_dump_tool_reads_all_files_of_apache_kafka(stopped, dumper):
    dump_written(dumper, stopped)


def test_yeoul_continues_after_a_clean_stop_of_apache_kafka(stopped, dumper):
    with copy_of(stopped.broker) as us:
        check_continues(stopped, us)

        check_plain(us.data)
        dumper.dump_all(us.data)


def test_yeoul_continues_after_kill_9_of_apache_kafka(stopped):
    with killed_copy(stopped) as written, copy_of(written.broker) as us:
        check_continues(written, us)
