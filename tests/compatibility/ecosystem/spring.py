"""Spring Kafka with the auto-configuration of Spring Boot: topics, listeners, transactions, retry topics and dead letters."""

from pathlib import Path

from tests.compatibility.ecosystem.topics import Topic, crash, wait_for
from tests.compatibility.systems.program import Program
from tests.harness.checks import check, same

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


def rollback(shop, orders, invoices):
    orders.write(RECORDS_A_STEP, "fails-once")
    note = invoices.wait_for_copy(shop, orders, "billing")
    same(invoices.values("read_uncommitted").count("fails-once"), 2)
    return note


def through_crash(shop, orders, invoices, broker):
    orders.write(RECORDS_A_STEP)
    crash(broker)
    orders.write(RECORDS_A_STEP)
    return invoices.wait_for_copy(shop, orders, "billing")


def retries(broker):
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
    check(b"card declined" in dict(headers)["kafka_exception-message"], f"the dead letter lacks its cause: {headers}")


def run(suite, broker):
    orders, invoices = Topic(broker, "orders").create(), Topic(broker, "invoices", 5)
    with application(broker, "transactions", *TRANSACTIONS) as shop:
        if suite.step(
            "spring: a NewTopic bean creates its topic", wait_for, shop, invoices.exists, "invoices has 5 partitions"
        ):
            suite.step("spring: an exception in a listener aborts its transaction", rollback, shop, orders, invoices)
            suite.step(
                "spring: transactions continue after kill -9 of the broker",
                through_crash,
                shop,
                orders,
                invoices,
                broker,
            )
    suite.step("spring: a failing record passes the retry topic and ends in the dead-letter topic", retries, broker)
