"""The shop of `yeoul demo` in Chromium. Its actions are in tests/harness/console/browser/actions.mjs."""

import pytest

from tests.harness.console.chromium import address_of, chromium, perform
from tests.harness.console.web import Browser
from tests.harness.demo import running_demo

pytestmark = pytest.mark.yeoul_only


@pytest.fixture(scope="module")
def demo(tmp_path_factory):
    with running_demo(tmp_path_factory.mktemp("demo")) as demo:
        yield demo


def orders_of(demo):
    return sorted(it["value"]["text"] for it in Browser(demo).api("/topics/shop/values?prefix=order/")["values"])


def test_a_visitor_buys_whole_baskets_in_both_languages_and_a_lost_answer_sells_nothing_twice(demo):
    assert f"Buy a basket: {address_of(demo)}/shop\n" in demo.greeting

    with chromium(address_of(demo)) as browser:
        perform(browser, "openShop", "shopHas 10 5 3", "examine")
        perform(browser, "fillBasket 2 1 0", "buyTwice", "shopButton buy", "shopSays Sold.", "shopHas 8 4 3", "examine")
        perform(browser, "fillBasket 1 5 1", "shopButton buy", "shopSays Ink: only 4 in stock", "shopHas 8 4 3")
        assert orders_of(demo) == ["sold: 2 pen, 1 ink"]

        perform(browser, "fillBasket 0 0 3", "loseNextPut", "shopButton buy", "shopSays not confirmed", "shopHas 8 4 0")
        perform(browser, "openShop", "shopSays not confirmed", "shopButton buy", "shopSays Sold.", "shopHas 8 4 0")
        assert orders_of(demo) == ["sold: 2 pen, 1 ink", "sold: 3 paper"]

        perform(browser, "fillBasket 3 0 0", "shortenNextHold", "shopButton hold", "shopSays expired", "shopHas 8 4 0")
        perform(browser, "shopButton hold", "shopSays is held", "shopHas 5 4 0", "openShop", "shopSays is held")
        perform(browser, "loseNextPut", "shopButton buy", "shopSays not confirmed", "buyTwice", "shopSays Sold.")
        perform(browser, "shopHas 5 4 0", "shopExplains 0 delivery sale hold expired")
        assert orders_of(demo) == ["expired: 3 pen", "sold: 2 pen, 1 ink", "sold: 3 paper", "sold: 3 pen"]

        perform(browser, "chooseKorean", "openShop", "loseNextPut", "shopButton deliver", "shopHas 10 9 5")
        perform(browser, "shopButton deliver", "shopSays 입고되었습니다", "shopHas 10 9 5")
        perform(browser, "fillBasket 0 10 0", "shopButton buy", "shopSays 잉크 재고가 부족합니다", "examine")
