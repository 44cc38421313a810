"""Spring Kafka with the auto-configuration of Spring Boot: topics, listeners, transactions, retry topics and dead letters."""

from pathlib import Path

import pytest

from tests.compatibility.ecosystem.topics import Topic, crash, wait_for
from tests.harness.program import Program

RECORDS_A_STEP = 100
TRANSACTIONS = ["producer.transaction-id-prefix=shop-", "consumer.isolation-level=read_committed"]


def application(broker, profile, *settings):
    settings = [f"bootstrap-servers={broker.bootstrap}", "consumer.auto-offset-reset=earliest", *settings]
    flags = [
        f"--spring.profiles.active={profile}",
        "--logging.level.root=WARN",
        *(f"--spring.kafka.{setting}" for setting in settings),
    ]
    return Program(broker.home, profile, [str(Path(__file__).with_name("SpringShop.java")), *flags], "spring")


def test_a_failing_record_passes_the_retry_topic_and_ends_in_the_dead_letter_topic(broker):
    payments, retried, dead = (Topic(broker, f"payments{suffix}") for suffix in ("", "-retry", "-dlt"))
    receipts = Topic(broker, "receipts").create()
    payments.create().write(RECORDS_A_STEP, "fails-once", "fails-always")

    with application(broker, "retries") as shop:
        wait_for(shop, lambda: dead.exists() and dead.values(), "a payment reaches the dead-letter topic")
        wait_for(shop, lambda: len(receipts.values()) > RECORDS_A_STEP, "the other payments have receipts")
        shop.stop()

    receipts.check_once(payments.written[:-1])
    retried.check_once(["fails-once", "fails-always", "fails-always"])
    dead.check_once(["fails-always"])
    headers = dead.messages()[0].headers()
    assert b"card declined" in dict(headers)["kafka_exception-message"], f"the dead letter lacks its cause: {headers}"


@pytest.fixture(scope="module")
def orders(broker):
    return Topic(broker, "orders").create()


@pytest.fixture(scope="module")
def invoices(broker):
    """The application creates this topic."""
    return Topic(broker, "invoices", 5)


@pytest.fixture(scope="module")
def shop(broker, orders, invoices):
    """The application that copies orders to invoices in transactions."""
    with application(broker, "transactions", *TRANSACTIONS) as shop:
        wait_for(shop, invoices.exists, "invoices has 5 partitions")
        yield shop


def test_a_newtopic_bean_creates_its_topic(shop, invoices):
    assert invoices.exists()


def test_an_exception_in_a_listener_aborts_its_transaction(shop, orders, invoices):
    orders.write(RECORDS_A_STEP, "fails-once")

    invoices.wait_for_copy(shop, orders, "billing")
    assert invoices.values("read_uncommitted").count("fails-once") == 2


def test_transactions_continue_after_kill_9_of_the_broker(shop, orders, invoices, broker):
    orders.write(RECORDS_A_STEP)
    crash(broker)
    orders.write(RECORDS_A_STEP)

    invoices.wait_for_copy(shop, orders, "billing")
