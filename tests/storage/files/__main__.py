"""Starts Yeoul and Apache Kafka on each other's log directories.

One broker writes everything that a directory can contain without transactions: records of all codecs, many segments, deleted and compacted
records, commits, configs, and the state of an idempotent producer. It is stopped normally, and in a second run killed with -9. After a kill
of Yeoul, `yeoul storage recover` runs first. Then Apache Kafka's dump tool must read every file, and the other broker must start on a copy
of the directory and serve the same. Then the brokers change roles, and the same is repeated with transactions.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.broker import START_SECONDS_MAX, Broker, default_kind, yeoul_binary
from tests.harness.checks import check
from tests.harness.kafka_tools import KafkaTools
from tests.harness.ports import reserve_ports
from tests.harness.suite import Suite
from tests.storage.files import metadata, share_group
from tests.storage.files.dump import Dumper, check_names, kept
from tests.storage.files.transactions import Transactions
from tests.storage.files.written import MORE_RECORDS, PROPERTIES, ROLLED, Written


def dump_written(dumper, written):
    """Dumps every file. The output must contain all records that clients can read."""
    text = dumper.dump_all(written.broker.data)
    found = len(re.findall(r"\| offset: \d+", text))
    wanted = len(written.seen["records"])
    check(found >= wanted, f"the dump tool printed {found} of {wanted} records")
    check(f"producerId: {written.numbered.producer_id}" in text, "the records of the idempotent producer are missing")
    return f"{found:,} records"


def check_plain(data):
    """Checks that there are only Kafka's files, with the marker of a clean shutdown."""
    check((data / ".kafka_cleanshutdown").exists(), "no .kafka_cleanshutdown")
    check_names(data)
    segments = len(list((data / f"{ROLLED}-0").glob("*.log")))
    check(segments >= 5, f"{ROLLED} has only {segments} segments")


def check_recovered(data):
    """Like check_plain, but after a recovery the marker of a clean shutdown can be missing."""
    (data / ".kafka_cleanshutdown").touch()
    check_plain(data)
    (data / ".kafka_cleanshutdown").unlink()


def recover(home):
    """Runs `yeoul storage recover`, after which Apache Kafka can use the directory."""
    done = subprocess.run(
        [yeoul_binary(), "storage", "recover", "-c", home / "server.properties"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    check(done.returncode == 0, f"recover exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout.strip().splitlines()[-1] if done.stdout.strip() else "silent"


def info(home, needs_recovery):
    """`yeoul storage info` must name the recovery if it is necessary."""
    done = subprocess.run(
        [yeoul_binary(), "storage", "info", "-c", home / "server.properties"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    is_named = f"yeoul storage recover --log-dir {home / 'data'}" in done.stdout
    check(
        done.returncode == 0 and is_named == needs_recovery,
        f"it exited with {done.returncode}: {done.stdout}{done.stderr}",
    )


def dump_newest(data):
    """`yeoul dump-log` must read the newest segment of every partition, although zeros can follow the last batch."""
    newest = [max(folder.glob("0*.log")) for folder in data.iterdir() if list(folder.glob("0*.log"))]
    check(newest, "there is no segment")
    files = ",".join(map(str, newest))
    done = subprocess.run([yeoul_binary(), "dump-log", "--files", files], capture_output=True, text=True, timeout=60)
    check(done.returncode == 0, f"it exited with {done.returncode}: {done.stderr}")
    check("invalid bytes" not in done.stdout, f"it found invalid bytes: {done.stdout[-500:]}")


def on_a_copy(suite, title, written, kind, then=None):
    """Starts the other broker on a copy of the directory. It must serve the same, accept more records, and stop cleanly."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-copy-") as home:
        shutil.copytree(written.broker.data, Path(home) / "data")
        other = Broker(home, kind, PROPERTIES)
        failed = len(suite.failed)
        if suite.step(f"{title}: {kind} starts", other.start):
            suite.step(f"{title}: {kind} serves the same", written.check_same, other)
            suite.step(f"{title}: {kind} accepts more records", Written(other).produce, "zstd", MORE_RECORDS)
            suite.step(f"{title}: {kind} stops cleanly", other.stop)
            if then:
                then(other)
        if len(suite.failed) > failed:
            suite.last_words_of(other)
        other.kill()


def yeoul_first(suite, dumper):
    """Yeoul writes the directory, is stopped, and later killed."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, properties=PROPERTIES) as broker:
        written = Written(broker)
        if not suite.step("Yeoul: write", written.write):
            suite.last_words_of(broker)
            return
        suite.step("Yeoul, stopped: stops cleanly", broker.stop)
        suite.step("Yeoul, stopped: only Kafka's files remain", check_plain, broker.data)
        suite.step("Yeoul, stopped: the dump tool reads all", dump_written, dumper, written)
        on_a_copy(suite, "Yeoul, stopped", written, "apache-kafka", lambda other: back(suite, written, other))
        if suite.step("Yeoul, killed: restarts and accepts more records", start_and_kill, broker, written):
            if broker.kind == "yeoul":
                suite.step("Yeoul, killed: Apache Kafka does not start before the recovery", refused, broker)
                suite.step("Yeoul, killed: info names the recovery", info, broker.home, True)
                suite.step("Yeoul, killed: dump-log reads the newest segments", dump_newest, broker.data)
                suite.step("Yeoul, killed: recover", recover, broker.home)
                suite.step("Yeoul, recovered: info does not name the recovery", info, broker.home, False)
                suite.step("Yeoul, killed: only Kafka's files remain", check_recovered, broker.data)
                suite.step("Yeoul, killed: the dump tool reads all", dump_written, dumper, written)
            on_a_copy(suite, "Yeoul, killed", written, "apache-kafka")
            suite.step("Yeoul, killed: restarts", broker.restart)
            suite.step("Yeoul, killed: serves the same", written.check_same, broker)


def refused(broker):
    """Apache Kafka must not start on a directory before its journal was recovered, and must not change any log."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-refused-") as home:
        shutil.copytree(broker.data, Path(home) / "data")
        other = Broker(home, "apache-kafka", PROPERTIES)
        other.spawn()
        try:
            code = other.process.wait(START_SECONDS_MAX)
        finally:
            other.kill()
        check(code != 0, "Apache Kafka exited with 0")
        said = other.log.read_text(errors="replace")
        check("run-yeoul-storage-recover" in said, f"its error does not contain the command: {said[-500:]}")
        for log in broker.data.glob("*/*.log"):
            same = log.read_bytes() == (other.data / log.relative_to(broker.data)).read_bytes()
            check(same, f"Apache Kafka changed {log.relative_to(broker.data)}")


def start_and_kill(broker, written):
    """Writes more records, and kills the broker as soon as they are acknowledged."""
    broker.restart()
    written.produce("gzip", 90)
    written.numbered.send_next(broker)
    written.look()
    broker.kill()


def back(suite, written, other):
    """Starts Yeoul on its own directory after Apache Kafka has used it."""
    us = Broker(other.home, properties=PROPERTIES)
    if suite.step("Yeoul, after Apache Kafka: starts", us.start):
        if suite.step("Yeoul, after Apache Kafka: serves both brokers' records", written.check_more, us):
            suite.step("Yeoul, after Apache Kafka: stops cleanly", us.stop)
    us.kill()


def kafka_first(suite, dumper):
    """Apache Kafka writes the directory, and Yeoul uses it."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, "apache-kafka", PROPERTIES) as broker:
        written = Written(broker)
        if not suite.step("Apache Kafka: write", written.write):
            suite.last_words_of(broker)
            return
        if default_kind() == "yeoul":
            suite.step("Apache Kafka, running: Yeoul does not change the directory", check_locked, broker)
        suite.step("Apache Kafka, stopped: stops cleanly", broker.stop)
        suite.step("Apache Kafka, stopped: the dump tool reads all", dump_written, dumper, written)
        on_a_copy(suite, "Apache Kafka, stopped", written, default_kind(), lambda other: dumped(suite, dumper, other))
        suite.step("Apache Kafka, killed: restarts and accepts more records", start_and_kill, broker, written)
        on_a_copy(suite, "Apache Kafka, killed", written, default_kind())


def check_locked(broker):
    """Yeoul neither recovers nor opens the directory of a running Apache Kafka, which keeps running."""
    controller, client = reserve_ports(2)
    listeners = f"listeners=PLAINTEXT://127.0.0.1:{client},CONTROLLER://127.0.0.1:{controller}"
    properties = broker.home / "server.properties"
    for words in (["storage", "recover", "-c", properties], ["server", properties, "--override", listeners]):
        done = subprocess.run([yeoul_binary(), *words], capture_output=True, text=True, timeout=60)
        check(
            done.returncode == 1 and "another broker uses" in done.stderr,
            f"{words[0]} exited with {done.returncode}: {done.stderr}",
        )
    check(broker.answers(), "Apache Kafka stopped")


def dumped(suite, dumper, other):
    """Dumps a directory that Apache Kafka created and Yeoul continued."""
    suite.step("Apache Kafka, then Yeoul: only Kafka's files remain", check_plain, other.data)
    suite.step("Apache Kafka, then Yeoul: the dump tool reads all", lambda: dumper.dump_all(other.data) and None)


def transactions(suite, dumper):
    """Yeoul uses a directory with transactions that Apache Kafka's coordinator has ended, and an open one."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-") as home, Broker(home, "apache-kafka", PROPERTIES) as broker:
        written = Transactions()
        if suite.step("transactions: write", written.write, broker):
            suite.step("transactions: Apache Kafka serves them", written.check_served, broker)
            suite.step("transactions: stops cleanly", broker.stop)
            transactions_on_a_copy(suite, dumper, "transactions, stopped", written, broker)
            if not suite.nightly("transactions after kill -9 of Apache Kafka"):
                return
            suite.step("transactions: restarts", broker.restart)
            broker.kill()
            transactions_on_a_copy(suite, dumper, "transactions, killed", written, broker)


def transactions_on_a_copy(suite, dumper, title, written, broker):
    """Yeoul must serve the same, accept more records, and serve all of them after kill -9 and after a clean stop. Apache Kafka must serve
    them too."""
    seen = written.copy()
    with tempfile.TemporaryDirectory(prefix="yeoul-files-copy-") as home:
        shutil.copytree(broker.data, Path(home) / "data")
        us = Broker(home, properties=PROPERTIES)
        failed = len(suite.failed)
        if suite.step(f"{title}: Yeoul starts", us.start):
            suite.step(f"{title}: Yeoul serves the same", seen.check_served, us)
            suite.step(f"{title}: Yeoul accepts more records", seen.take_more, us)
            us.kill()
            transactions_back(suite, dumper, f"{title}, then Yeoul, killed", seen, us)
            suite.step(f"{title}: Yeoul starts after kill -9", us.start)
            suite.step(f"{title}: Yeoul serves the same after kill -9", seen.check_served, us)
            suite.step(f"{title}: Yeoul stops cleanly", us.stop)
            transactions_back(suite, dumper, f"{title}, then Yeoul, stopped", seen, us)
            suite.step(f"{title}: Yeoul starts again", us.start)
            suite.step(f"{title}: Yeoul serves the same again", seen.check_served, us)
        if len(suite.failed) > failed:
            suite.last_words_of(us)
        us.kill()


def transactions_back(suite, dumper, title, seen, us):
    """Starts Apache Kafka on a directory with transactions that Yeoul has used."""
    with tempfile.TemporaryDirectory(prefix="yeoul-files-back-") as home:
        shutil.copytree(us.data, Path(home) / "data")
        other = Broker(home, "apache-kafka", PROPERTIES)
        other.write_properties()
        if us.kind == "yeoul":
            suite.step(f"{title}: recover", recover, other.home)
            suite.step(f"{title}: the dump tool reads all", dump_transactions, dumper, other.data)
        if suite.step(f"{title}: Apache Kafka starts", other.start):
            suite.step(f"{title}: Apache Kafka serves the same", seen.check_served, other)
        other.kill()


def dump_transactions(dumper, data):
    """Dumps every file. The indexes of aborted transactions must not be empty."""
    text = dumper.dump_all(data)
    check("isControl: true" in text, "there is no transaction marker")
    aborted = sum(path.stat().st_size for path in kept(data, "txnindex"))
    check(aborted > 0, "the indexes contain no aborted transaction")


def main():
    suite = Suite("files")
    with KafkaTools() as tools:
        for part in (metadata.run, yeoul_first, kafka_first, transactions):
            part(suite, Dumper(tools))
    if suite.nightly("the files of a share group"):
        share_group.run(suite)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
