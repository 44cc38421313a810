"""Two lake processes share a bucket, with each kind of catalog."""

import signal
import urllib.error
from contextlib import ExitStack, suppress
from unittest.mock import patch

import pytest

from tests.data.lake.bucket import logins
from tests.data.lake.servlet.proxy import Proxy
from tests.data.lake.sharing import OFTEN
from tests.harness.checks import wait_until
from tests.harness.commands import yeoul
from tests.harness.iceberg_servlet import Servlet
from tests.harness.lake_sharing import new_broker, sharing
from tests.harness.lakes import PATIENCE_SECONDS, Lake, create_topic, producer_for, send
from tests.harness.object_stores import SeaweedFs

pytestmark = pytest.mark.nightly

DAY_MS = 86_400_000
KINDS = {"days": {"partition_by": "day(_timestamp)"}, "keys": {"mode": "upsert"}}


@pytest.fixture(scope="module")
def broker():
    with new_broker("yeoul", properties={"log.retention.ms": "-1", "auto.create.topics.enable": "false"}) as broker:
        yield broker


@pytest.fixture(scope="module")
def servlet(broker):
    with Servlet(broker.home) as servlet:
        yield servlet


@pytest.fixture(scope="module")
def server(broker):
    with SeaweedFs(broker.home / "seaweedfs", "tables") as server:
        yield server


@pytest.mark.parametrize("name", ["built-in", "external"])
def test_s3_a_pause_recreated_topics_and_a_kill_leave_each_row_once(request, broker, server, name):
    catalog = ("--catalog", request.getfixturevalue("servlet").url) if name == "external" else ()
    environment, secret = logins(server)
    prices = []

    def write(producer, price):
        for n in range(len(prices), len(prices) + 10):
            producer.begin_transaction()
            for kind in KINDS:
                send(
                    producer,
                    f"{name}-{kind}",
                    {"n": n, "price": price},
                    key=str(n % 7),
                    timestamp=(20_000 + n % 2) * DAY_MS,
                )
            send(producer, f"{name}-days", f"broken {n}")
            (producer.commit_transaction if n % 5 else producer.abort_transaction)()
            prices.append(price)

    def verify(lake):
        def select(columns, table):
            def is_complete():
                with suppress(urllib.error.HTTPError):
                    return lake.complete(f"{name}-{table}")

            wait_until(is_complete, PATIENCE_SECONDS, "the table exists")
            return sorted(connection.execute(f'select {columns} from lake.topics."{name}-{table}"').fetchall())

        connection, rows = lake.duckdb().execute(secret), [(n, price) for n, price in enumerate(prices) if n % 5]
        assert select("n, price::double", "days") == rows
        assert select("n, price::double", "keys") == sorted({row[0] % 7: row for row in rows}.values())
        assert select("decode(_value)", "days.errors") == sorted((f"broken {n}",) for n, _ in rows)

    def create():
        for kind, settings in KINDS.items():
            create_topic(broker, f"{name}-{kind}", format="json", **settings)
        producer = producer_for(broker, **{"transactional.id": name})
        producer.init_transactions()
        return producer

    producer, flags = create(), ("--topics", f"{name}-.*", *OFTEN, *catalog)
    with ExitStack() as stack:
        first, second = (
            stack.enter_context(Lake(broker, *flags, location=f"{server.url}/{name}", environment=environment))
            for _ in range(2)
        )
        wait_until(
            lambda: f'sharing the topics with ["{second.url}"]' in first.last_words(),
            PATIENCE_SECONDS,
            "the processes meet",
        )
        write(producer, 1)
        verify(second)
        write(producer, 1.5)
        first.process.send_signal(signal.SIGSTOP)
        verify(second)
        for kind in KINDS:
            yeoul("topics", "--bootstrap-server", broker.bootstrap, "--delete", "--topic", f"{name}-{kind}")
        write(producer := create(), 2)
        for kind in KINDS:
            second.accept_recreation(f"{name}-{kind}", *catalog)
        verify(second)
        first.process.send_signal(signal.SIGCONT)
        write(producer, 3)
        verify(first)
        write(producer, 1e300)
        second.kill()
        verify(first)


def test_a_table_is_incomplete_if_the_catalogs_response_lacks_the_owners_commit(broker, servlet):
    with Proxy(servlet, broker.home) as proxy, sharing(broker, "cached", 1) as case:

        def start(token):
            config = broker.home / token
            config.write_text(
                f"token={token}\nwarehouse=our house\nssl.truststore.type=PEM\nssl.truststore.location={proxy.certificate}"
            )
            lake = case.start("--catalog", proxy.url, "--catalog-config", config)
            case.count(lake)
            return lake

        start(proxy.new_token())
        other = start(token := proxy.new_token())
        old, answer = servlet.send("GET", "/v1/namespaces/topics/tables/cached-0"), proxy.answer
        case.send()

        with patch.object(proxy, "answer", lambda *request: old if f"Bearer {token}" in request else answer(*request)):
            assert other.metadata("cached-0")["properties"]["yeoul.complete"] == "false"

        case.count(other)


def test_a_process_without_a_broker_leaves_the_table_to_its_successor(broker, servlet):
    with sharing(broker, "cut", 1) as case:
        case.count(former := case.start("--catalog", servlet.url))
        case.count(case.start("--catalog", servlet.url, "--group", "successor"))
        broker.kill()
        head = servlet.metadata("cut-0")["current-snapshot-id"]

        for _ in range(2):
            assert former.metadata("cut-0")["properties"]["yeoul.complete"] == "false"
        assert servlet.metadata("cut-0")["current-snapshot-id"] == head, (
            "a process without a broker has taken the table back"
        )

        broker.restart()
        case.verify(former)
