"""All pages and actions of the console in Chromium. The programs are in tests/harness/console/browser."""

import contextlib
import http.client
import json
import socket
import subprocess
import sys
from urllib.parse import quote

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from tests.harness.broker import REPOSITORY
from tests.harness.checks import wait_until
from tests.harness.console.chromium import RUN_SECONDS_MAX, address_of, chromium, node, perform
from tests.harness.console.members import commit, connect, offsets_of
from tests.harness.console.web import SECONDS_MAX, Browser, console_broker
from tests.harness.ports import reserve_server_port
from tests.harness.puts import PUTS
from tests.operations.console.erasures import erase
from tests.operations.console.shop import LONG_TOPIC, ODD_GROUP, Shop

# check.mjs finds a page of each kind by its links. These pages have no link, or they have content that strains the layout.
PATHS = [
    "/groups/invoice-export",
    "/groups/order-mails/reset?to=offset&offset=450",
    "/groups/order-mails/delete",
    "/groups/checkout/members",
    "/topics/orders/settings/retention.ms?value=8&unit=hours",
    "/search?q=order",
    "/topics/absent",
    "/connect",
    f"/topics/{LONG_TOPIC}",
    f"/groups/{quote(ODD_GROUP, safe='')}",
    "/sql?q=from+orders+limit+5",
    "/topics/orders/settings/cleanup.policy",
    "/topics/orders/settings/unclean.leader.election.enable",
    "/topics/orders",
    "/topics/orders?q=teapot",
    "/topics/orders?partition=99",
    "/topics/returns",
    "/topics/__consumer_offsets",
    "/groups/shipping",
    "/groups/fraud-model",
    "/groups/connect-cluster",
    "/groups/shipping/reset?to=oldest",
    "/groups/order-mails/reset?to=shift",
    "/groups?q=nothing",
    f"/groups/{quote(ODD_GROUP, safe='')}/reset?to=newest",
    f"/groups/{quote(ODD_GROUP, safe='')}/delete",
    *(
        f"/topics/{LONG_TOPIC}/{tab}"
        for tab in (
            "groups",
            "partitions",
            "table",
            "values",
            "settings?all=yes",
            "produce",
            "delete",
            "delete-messages",
            "add-partitions",
        )
    ),
]
LETTER = ("고객-1".encode(), '{"text": "안녕 <b>"}'.encode(), [("trace-id", b"7")])


def wait_for_rates(broker):
    def has_forecast():
        return Browser(broker).api("/groups/invoice-export")["forecast"]["kind"] == "loses_messages"

    wait_until(has_forecast, SECONDS_MAX, "the console predicts the loss of messages", 0.25)


@contextlib.contextmanager
def stock_page(broker):
    """The address of the inventory example's page."""
    port = reserve_server_port()

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(
        [sys.executable, "-B", REPOSITORY / "examples/inventory/shop/server.py", str(port), address_of(broker), "3600"]
    ) as server:
        try:
            wait_until(listens, SECONDS_MAX, "the stock page listens")
            yield f"http://127.0.0.1:{port}"
        finally:
            server.terminate()


def refuses_other_sites(address):
    for headers in ({"Host": "localhost.evil.example"}, {"Origin": "http://evil.example"}):
        for method, path in (("GET", "/stock/seoul"), ("POST", "/orders/1/cancel")):
            with contextlib.closing(
                http.client.HTTPConnection(address.removeprefix("http://"), timeout=SECONDS_MAX)
            ) as connection:
                connection.request(method, path, headers=headers)
                assert connection.getresponse().status == 403


class Person:
    """Does the actions of actions.mjs, and verifies their results with librdkafka."""

    def __init__(self, broker, process):
        self.broker, self.process = broker, process
        self.admin, self.producer = (kind({"bootstrap.servers": broker.bootstrap}) for kind in (AdminClient, Producer))
        self.consumer = Consumer(
            {"bootstrap.servers": broker.bootstrap, "group.id": "unused", "enable.auto.commit": False}
        )

    def do(self, *actions):
        perform(self.process, *actions)

    def topics(self):
        return self.admin.list_topics(timeout=SECONDS_MAX).topics

    def message(self, topic, index, offset):
        self.consumer.assign([TopicPartition(topic, index, offset)])
        found = wait_until(lambda: self.consumer.poll(0.1), SECONDS_MAX, f"{topic} has a message")
        self.consumer.unassign()
        return found.key(), found.value(), found.headers()

    def write_letter(self, value):
        self.producer.produce("letters", value, partition=1)
        assert self.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the message"

    def offsets(self):
        with contextlib.closing(connect(self.broker, "readers")) as connection:
            return offsets_of(connection, "readers")


@pytest.fixture(scope="module")
def broker():
    """The first test needs the broker without topics, so new tests go behind it."""
    with console_broker({"num.partitions": 1, "transaction.state.log.num.partitions": 1}) as broker:
        yield broker


@pytest.fixture(scope="module")
def person(broker):
    with chromium(address_of(broker)) as process:
        person = Person(broker, process)
        with contextlib.closing(person.consumer):
            yield person


def test_a_new_user_sees_the_first_message(person):
    person.do("firstMessage")
    assert person.message("greetings", 0, 0)[1] == b"hello"


def test_a_person_works_with_a_topic_from_its_creation_to_its_deletion(person):
    # Create a topic, then produce, download, repeat and search a message.
    person.do("createTopic", "produce", "produceAgain", "search")
    assert len(person.topics()["letters"].partitions) == 2
    assert [person.message("letters", 1, offset) for offset in (0, 1)] == [LETTER, LETTER]

    # Change a setting.
    person.do("changeSetting")
    (described,) = person.admin.describe_configs([ConfigResource("topic", "letters")]).values()
    assert described.result(SECONDS_MAX)["retention.ms"].value == str(8 * 3_600_000)

    # Skip a message with the keyboard.
    commit(person.broker, "readers", {("letters", 1): 1})
    person.do("skipMessage")
    assert person.offsets() == {("letters", 1): 2}
    assert person.message("letters.skipped", 0, 0) == LETTER

    # Reset offsets with the keyboard, and copy the command.
    commit(person.broker, "readers", {("letters", 1): 0})
    person.do("resetOffsets")
    assert person.offsets() == {("letters", 0): 0, ("letters", 1): 2}

    # Pages update themselves, report a lost broker, pause, and follow messages.
    person.do("openLivePage")
    person.write_letter("a new letter")
    person.do("updates", "startFollowing")
    person.write_letter("the newest letter")
    person.do("follow")

    # Erase a message, and delete a group, messages and a topic.
    person.do("deleteGroup", "eraseMessage", "deleteMessages")
    assert person.offsets() == {}
    assert person.consumer.get_watermark_offsets(TopicPartition("letters", 1), SECONDS_MAX) == (4, 4)

    person.do("deleteTopic")
    assert "letters" not in person.topics(), "the topic still exists"


def test_the_stock_page_shows_each_decision_and_tells_absent_and_unavailable_apart(person):
    """The suite `inventory` tests the shop behind this page."""
    person.admin.create_topics([NewTopic("stock", 1, config=PUTS)])["stock"].result(SECONDS_MAX)
    console = Browser(person.broker)
    console.api("/topics/stock/values", "POST", {"writes": [{"key": "item/seoul/sku-07", "add": 1}]})

    with stock_page(person.broker) as address:
        refuses_other_sites(address)
        person.do(f"openStock {address}", "stockShows sku-07 found 1", "stockShows sku-21 absent –", "examine")
        person.do("sell sku-07", "stockSays sku-07: sold.", "stockShows sku-07 sold-out 0")
        person.do("receive sku-21", "stockSays sku-21: the delivery has arrived.", "stockShows sku-21 found 10")
        person.do("stockExplains sku-07 -1 order", "examine", "chooseWarehouse busan", "stockShows sku-21 absent –")
        (order,) = console.api("/topics/stock/values?prefix=order/")["values"]
        assert json.loads(order["value"]["text"])["state"] == "paid"

        person.admin.delete_topics(["stock"])["stock"].result(SECONDS_MAX)
        person.do("stockShows sku-07 unavailable ?", "statesDiffer found absent unavailable", "closeStock")


def test_find_the_current_value_of_a_key_and_correct_it_in_its_partition(person):
    stock = NewTopic("shelf", 6, 1, config={"cleanup.policy": "compact", "yeoul.get.enable": "true"})
    person.admin.create_topics([stock])["shelf"].result(SECONDS_MAX)
    # librdkafka's default partitioner chooses partition 4, and Java's chooses 1.
    person.producer.produce("shelf", "11", "sku-1")
    assert person.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the message"

    person.do("correctValue")
    assert person.message("shelf", 4, 1)[:2] == (b"sku-1", b"0")


def test_the_keyboard_alone_finds_pages_opens_and_downloads_messages_and_a_phone_shows_their_keys(person):
    person.admin.create_topics([NewTopic("parcels", 1)])["parcels"].result(SECONDS_MAX)
    for number in range(3):
        person.producer.produce("parcels", f"parcel {number}", f"key-{number}")
    assert person.producer.flush(SECONDS_MAX) == 0, "the broker did not acknowledge the messages"

    person.do("useOnlyKeyboard", "readOnPhone")


def test_a_phone_shows_the_values_of_a_history(person):
    person.admin.create_topics([NewTopic("audited", 1, config=PUTS)])["audited"].result(SECONDS_MAX)
    put = {"id": "delivery-2027-01-05", "reason": "delivery", "writes": [{"key": "pen", "add": 12345}]}
    Browser(person.broker).api("/topics/audited/values", "POST", put)

    person.do("readHistoryOnPhone audited pen 12345")


@pytest.mark.parametrize("attention", ["hover", "focus", "selectText"])
def test_a_problem_leaves_the_overview_although_the_reader_attends_to_it(person, attention):
    console, name = Browser(person.broker), f"lost-{attention}"
    console.api("/topics", "POST", {"name": name}, 201)
    for _ in range(2):
        console.api(f"/topics/{name}/messages", "POST", {"value": "unread"}, 201)
    commit(person.broker, name, {(name, 0): 0})
    console.api(f"/topics/{name}/delete-messages", "POST", {"offsets": {"0": 2}})

    person.do(f"attendToProblem {name} {attention}")
    commit(person.broker, name, {(name, 0): 2})
    person.do(f"problemEnds {name}")


def test_save_preferences_sign_in_and_out_and_give_a_new_user_an_acl_and_a_quota(person):
    with console_broker(has_logins=True) as guarded:
        person.do("preferences", f"signIn {address_of(guarded)}", f"manageAccess {address_of(guarded)}")


@pytest.mark.nightly
def test_each_page_is_accessible_fits_the_window_and_can_be_read_without_javascript(broker):
    # A receipt and a topic with lookups add their links.
    browser, lookups = Browser(broker), {"cleanup.policy": "compact", "yeoul.get.enable": "true"}
    browser.api("/topics", "POST", {"name": "notes", "partitions": 1, "settings": lookups}, 201)
    for key in ("erased", "kept"):
        browser.api("/topics/notes/messages", "POST", {"key": key, "value": "note"}, 201)
    erase(browser, "notes", 0)

    with Shop(broker) as shop:
        shop.add_oddities()
        wait_for_rates(broker)
        command = node("check.mjs", broker, "--all", *PATHS)
        done = subprocess.run(command, capture_output=True, text=True, timeout=RUN_SECONDS_MAX)

    assert done.returncode == 0, done.stdout + done.stderr
    print(done.stdout)
