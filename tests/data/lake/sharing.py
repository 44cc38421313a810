"""Several lake processes share the topics, and take over from each other."""

import signal
import time
import urllib.error
from pathlib import Path

import pytest
import requests

from tests.data.lake.erasure import Erasures
from tests.data.lake.logins import TABLES, SecuredLake
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.lake_erasures import DISABLE, NO_GRACE
from tests.harness.lake_sharing import killed, new_broker, sharing
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send, summary
from tests.harness.ports import reserve_port
from tests.harness.security.listeners import PASSWORD, USER, SecuredBroker

pytestmark = pytest.mark.nightly

OFTEN = ("--commit-interval-ms", "300")


@pytest.fixture(scope="module")
def broker():
    with new_broker() as broker:
        yield broker


@pytest.fixture
def secured_broker(tmp_path):
    with SecuredBroker(tmp_path) as broker:
        yield broker


def test_the_tables_of_a_killed_process_grow_again_without_a_query(broker):
    print(f"after {killed(broker)} s")


def test_a_paused_process_loses_its_tables_returns_and_doubles_no_row(broker):
    with sharing(broker, "paused") as case:
        first, second = case.pair(*OFTEN)
        with case.traffic():
            case.wait_for_growth(first)
            first.process.send_signal(signal.SIGSTOP)
            case.wait_for_growth(second)
            first.log.write_text("")
            first.process.send_signal(signal.SIGCONT)
            case.wait_for_shares(first, second)
            case.wait_for_growth(first)
        case.verify(first, second)
        broker.kill()
        broker.restart()
        case.verify(first, second)


def test_a_single_process_does_not_wait_for_its_killed_predecessor(broker):
    with sharing(broker, "restarted", 1) as case:
        lake = case.start()
        case.verify(lake)
        lake.kill()
        lake = case.start()
        began = time.monotonic()
        lake.complete(case.topics[0])

        seconds = time.monotonic() - began
        assert seconds < 3, f"the new process waited {seconds:.1f} s"

        print(f"{seconds:.2f} s")


def test_writers_of_two_groups_double_no_row_and_another_location_gets_all_rows(broker):
    def has_settled():
        conflicts = sum(lake.log.read_text().count("the same --group") for lake in lakes)
        return conflicts and time.monotonic() - first_seen.setdefault(conflicts, time.monotonic()) > 12

    first_seen = {}
    with sharing(broker, "strangers", 2) as case:
        lakes = case.start(*OFTEN), case.start(*OFTEN, "--group", "other"), case.start(*OFTEN, folder="-elsewhere")
        with case.traffic():
            wait_until(has_settled, PATIENCE_SECONDS, "one writer of each table stands by")
            for lake in lakes:
                case.wait_for_growth(lake)
        case.verify(*lakes)


def test_a_table_is_incomplete_if_its_owner_is_unreachable(broker):
    with sharing(broker, "address", 2) as case:
        first, url = case.start(), f"http://127.0.0.1:{reserve_port()}"
        case.verify(first)
        second = case.start("--advertised-url", url)
        (topic,) = wait_until(lambda: case.peers_share(first), PATIENCE_SECONDS, "the second process has a topic")
        case.verify(second)
        wait_until(
            lambda: f"{url} does not answer" in first.last_words(), PATIENCE_SECONDS, "the lake warns without a query"
        )

        for lake, count in (first, 1), (second, 0):
            metrics = requests.get(f"{lake.url}/metrics", timeout=PATIENCE_SECONDS).text
            assert f"yeoul_lake_discovery_problems {count}" in metrics, metrics

        properties = first.metadata(topic)["properties"]
        assert properties["yeoul.complete"] == "false", properties
        assert url in properties["yeoul.incomplete-reason"], properties

        second.url += f"/owner/1/commit/{topic}?"
        # The owner refuses a wrong token.
        with pytest.raises(urllib.error.HTTPError) as refusal:
            second.get("")
        assert refusal.value.code == 404


def test_two_processes_erase_rows_also_of_deleted_and_disabled_topics():
    with new_broker("yeoul") as broker, Lake(broker, *NO_GRACE) as first, Lake(broker, *NO_GRACE) as second:
        case = Erasures(broker, first)
        kept = {topic: case.fill(topic) for topic in ("t-a", "t-b", "t-deleted", "t-disabled")}
        case.admin(*DISABLE, "t-disabled")
        first.stop()
        second.stop()
        late = {path: path.read_bytes() for path in Path(first.location).glob("*/t-*/data/*.parquet")}
        ids = {"t-deleted": case.erase("t-deleted")}
        case.admin("topics", "--delete", "--topic", "t-deleted")
        first.start()
        second.start()
        for topic in kept:
            case.verify(topic, ids.get(topic) or case.erase(topic), kept[topic])

        # The store completes repeated requests after the receipts.
        late = {path: content for path, content in late.items() if not path.exists()}
        assert {path.parts[-3] for path in late} == set(kept)

        for path, content in late.items():
            path.write_bytes(content)
        wait_until(
            lambda: not any(path.exists() for path in late), PATIENCE_SECONDS, "the owners delete the late files"
        )
        assert {topic: case.rows(topic) for topic in kept} == kept

        lag = yeoul("lag", "--bootstrap-server", broker.bootstrap).stdout
        assert [line.split()[1:] for line in lag.splitlines() if line.startswith("yeoul-lake-")] == [["2", *"-----"]]

        status = yeoul("status", "--bootstrap-server", broker.bootstrap, code=None)
        assert status.returncode in (0, 1), status.stderr
        assert "yeoul-lake-" not in status.stdout


def test_with_tls_and_logins_each_catalog_has_the_newest_rows(secured_broker):
    broker = secured_broker
    create_topic(broker, "t-secured")

    with SecuredLake(broker) as first, SecuredLake(broker) as second:
        wait_until(lambda: first.last_words().count("sharing the topics") >= 2, PATIENCE_SECONDS, "the processes meet")
        for rows, lake in enumerate([first, second], 1):
            send(producer_for(broker), "t-secured", {"n": rows})
            metadata = lake.ask(f"{TABLES}/t-secured", (USER, PASSWORD)).json()["metadata"]
            assert metadata["properties"]["yeoul.complete"] == "true"
            assert summary(metadata)["total-records"] == str(rows)
            assert lake.ask(f"{TABLES}/t-secured", None).status_code == 401


def test_a_lake_works_without_a_coordinator_and_warns():
    with (
        new_broker(properties={"offsets.topic.replication.factor": "3"}) as broker,
        sharing(broker, "alone", 1) as case,
    ):
        lake = case.start()
        case.verify(lake)
        wait_until(lambda: "cannot share topics" in lake.last_words(), PATIENCE_SECONDS, "the lake warns")
