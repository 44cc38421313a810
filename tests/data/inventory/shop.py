"""`run serve`: the shop decides each request at once, and the broker ends the holds."""

import contextlib
import json
import re
import signal
import subprocess
import types
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.data.inventory.runs import started
from tests.harness.checks import wait_until
from tests.harness.console.web import SECONDS_MAX, Browser

pytestmark = [pytest.mark.yeoul_only, pytest.mark.area("serve")]


class Shop:
    """A client of the shop that has printed this greeting."""

    def __init__(self, greeting):
        self.greeting = greeting
        self.port, self.console_port = map(int, re.findall(r"(?:ready|Console): http://127.0.0.1:(\d+)", greeting))

    def send(self, path, body=None):
        """Returns the status and the JSON."""
        answer = Browser(types.SimpleNamespace(http_port=self.port)).request("POST", path, body)
        return answer.status, answer.json()

    def post(self, path, **items):
        """Returns the status, and the state of the order or the delivery. The items are in Seoul."""
        items = {f"seoul/{sku}": quantity for sku, quantity in items.items()}
        status, answer = self.send(path, json.dumps({"items": items}) if items else None)
        return status, answer.get("state")

    def stock(self, sku):
        console = Browser(types.SimpleNamespace(http_port=self.console_port))
        return int(console.api(f"/topics/stock/value?key=item/seoul/{sku}")["value"]["text"])


@contextlib.contextmanager
def serving(cache, hold_seconds):
    """The shop must install nothing, and Ctrl-C must leave nothing."""
    with started("serve", "--hold-seconds", hold_seconds, YEOUL_CACHE=str(cache)) as run:
        greeting = ""
        while "Ctrl-C" not in greeting:
            line = run.stdout.readline()
            assert line, run.stderr.read()
            greeting += line

        shop = Shop(greeting)
        products = [{"key": f"item/seoul/{sku}", "value": "0"} for sku in ("pen", "ink", "pad", "cap")]
        Browser(types.SimpleNamespace(http_port=shop.console_port)).api(
            "/topics/stock/values", "POST", {"writes": products}
        )
        yield shop

        run.send_signal(signal.SIGINT)
        _, progress = run.communicate()
    assert run.returncode == 128 + signal.SIGINT, progress
    assert list(cache.iterdir()) == []


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("cache"), 3600) as shop:
        yield shop


def test_the_printed_commands_hold_pay_cancel_list_and_explain(shop):
    commands = re.findall(r"^  (.*)", shop.greeting, re.MULTILINE)

    *answers, listed, history = (subprocess.check_output(it, shell=True, stderr=subprocess.DEVNULL) for it in commands)

    assert [json.loads(it)["state"] for it in answers] == ["held", "paid", "cancelled"]
    assert re.search(rb"^item/busan/sku-07 +10$", listed, re.MULTILINE), listed
    rows = [line.split()[1:4] for line in history.decode().splitlines()[1:]]
    assert rows == [["+10", "10", "delivery"], ["-2", "8", "order"], ["+2", "10", "cancelled"]]


def test_a_delivery_creates_an_item_of_the_page_but_no_mistyped_one(shop):
    assert shop.post("/deliveries/mistyped", **{"sku-O1": 1, "sku-21": 1}) == (409, "rejected")
    assert shop.post("/deliveries/new", **{"sku-21": 2}) == (200, "received")
    assert shop.stock("sku-21") == 2


def test_each_of_30_buyers_for_10_baskets_gets_the_decision(shop):
    shop.post("/deliveries/rush", pen=25, ink=10)

    with ThreadPoolExecutor(30) as pool:
        decisions = Counter(pool.map(lambda buyer: shop.post(f"/orders/rush-{buyer}", pen=2, ink=1), range(30)))

    assert decisions == {(200, "held"): 10, (409, "rejected"): 20}
    assert (shop.stock("pen"), shop.stock("ink")) == (5, 0)


def test_each_request_has_its_effect_once_however_often_it_arrives(shop):
    def thrice(path, **items):
        with ThreadPoolExecutor(3) as pool:
            (outcome,) = set(pool.map(lambda _: shop.post(path, **items), range(3)))
        return outcome, shop.stock("pad")

    assert thrice("/deliveries/pads", pad=5) == ((200, "received"), 5)
    assert thrice("/orders/again", pad=2) == ((200, "held"), 3)
    assert thrice("/orders/again/pay") == ((200, "paid"), 3)
    assert thrice("/orders/again/cancel") == ((200, "cancelled"), 5)
    assert thrice("/orders/again/pay") == ((409, "cancelled"), 5)
    assert thrice("/orders/again", pad=2) == ((409, "cancelled"), 5)
    assert thrice("/orders/again", pad=1) == ((400, None), 5)


def test_a_rejected_order_names_the_short_item_and_stays_rejected_after_a_delivery(shop):
    status, order = shop.send("/orders/early", '{"items": {"seoul/sku-02": 1, "seoul/cap": 1}}')
    assert (status, order["short"]) == (409, ["seoul/cap"])

    shop.post("/deliveries/caps", cap=1)

    assert shop.send("/orders/early", '{"items": {"seoul/sku-02": 1, "seoul/cap": 1}}') == (409, order)
    assert shop.post("/orders/early/cancel") == (404, None)
    assert (shop.stock("sku-02"), shop.stock("cap")) == (10, 1)


@pytest.mark.parametrize(
    ("body", "field"),
    [
        ('{"items": {"seoul/sku-03": 1}, "qty": 1}', "`qty`"),
        ('{"items": {"seoul/sku-03": -1}}', "`items.seoul/sku-03`"),
        ('{"items": {"seoul/sku-03": true}}', "`items.seoul/sku-03`"),
        ('{"items": {"seoul/sku-03": "1"}}', "`items.seoul/sku-03`"),
        ('{"items": {"sku 03": 1}}', "`items.sku 03`"),
        ('{"items": {"paris/sku-03": 1}}', "`items.paris/sku-03`"),
        ('{"items": {}}', "`items`"),
        ('{"items":', "JSON"),
    ],
)
def test_an_invalid_order_gets_400_with_its_field_and_the_shop_continues(shop, body, field):
    status, answer = shop.send("/orders/invalid", body)

    assert status == 400
    assert field in answer["error"]
    assert shop.post("/orders/invalid/pay") == (404, None)
    assert shop.stock("sku-03") == 10


@pytest.mark.parametrize("path", ["/orders/a.b", "/orders/a.b/pay", "/deliveries/"])
def test_an_invalid_id_gets_400_with_the_rule_for_ids(shop, path):
    status, answer = shop.send(path, '{"items": {"seoul/sku-03": 1}}')

    assert status == 400
    assert "The id needs" in answer["error"]


def test_the_broker_returns_the_items_of_an_expired_hold_but_not_those_of_a_decided_order(tmp_path):
    with serving(tmp_path, 1) as shop:
        shop.post("/deliveries/pens", pen=7)
        shop.post("/orders/paid", pen=1)
        # On a slow machine, the hold expires first.
        is_paid = shop.post("/orders/paid/pay") == (200, "paid")
        shop.post("/orders/cancelled", pen=2)
        shop.post("/orders/cancelled/cancel")
        assert shop.post("/orders/forgotten", pen=4) == (200, "held")

        def has_expired():
            return shop.post("/orders/forgotten", pen=4) == (409, "expired")

        wait_until(has_expired, SECONDS_MAX, "the hold expires", 0.1)

        assert shop.post("/orders/forgotten/pay") == (409, "expired")
        assert shop.stock("pen") == (6 if is_paid else 7)
