"""The live board of `yeoul demo` in Chromium. Its actions are in tests/harness/console/browser/actions.mjs."""

import subprocess

import pytest

from tests.harness.checks import wait_until
from tests.harness.console.chromium import address_of, chromium, perform
from tests.harness.console.web import SECONDS_MAX, Browser
from tests.harness.demo import running_demo
from tests.harness.sql_shell import DUCKDB

pytestmark = pytest.mark.yeoul_only


def has_runner(demo):
    commands = subprocess.run(["ps", "-Aww", "-o", "args="], capture_output=True, text=True, check=True).stdout
    return f"views run {demo.directory}" in commands


def test_the_board_asks_for_duckdb_then_moves_with_each_sale_and_its_runner_ends_with_the_demo(tmp_path):
    programs = tmp_path / "programs"
    programs.mkdir()

    with running_demo(tmp_path, str(programs)) as demo, chromium(address_of(demo)) as browser:
        console = Browser(demo)
        console.get("/shop").says("The board needs DuckDB", "install.duckdb.org")
        (programs / "duckdb").symlink_to(DUCKDB)
        wait_until(lambda: console.request("GET", "/api/v1/topics/board/values").status == 200, SECONDS_MAX, "views")

        perform(browser, "openShop", "boardHas low Paper 3", "boardHas best", "boardHasBars 0")
        perform(browser, "fillBasket 1 2 0", "shopButton buy", "boardHas best Ink 2 Pen 1", "boardHasBars 1")
        perform(browser, "boardHas low Ink 3 Paper 3", "fillBasket 3 0 0", "shopButton hold", "shopButton buy")
        perform(browser, "boardHas best Pen 4 Ink 2", "shopButton deliver", "boardHas low", "examine")

        # Other clients can put any text.
        writes = [{"key": "order/1", "value": "sold: 3 <i>x</i>, many, 1 "}, {"key": "stock/odd", "value": "few"}]
        console.api("/topics/shop/values", "POST", {"writes": writes})
        perform(browser, "chooseKorean", "openShop", "boardHas best 펜 4 <i>x</i> 3 잉크 2", "examine", "closeStock")

        assert has_runner(demo)
        demo.process.kill()
        wait_until(lambda: not has_runner(demo), SECONDS_MAX, "the runner has ended", 0.1)
