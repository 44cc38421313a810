"""`yeoul put --import`. The Rust tests of the command have the forms of the files."""

import json
import unicodedata
from collections import Counter

import pytest

from tests.harness.puts import Stock, delivery, hold

pytestmark = pytest.mark.yeoul_only


def sheet(count, **changed):
    """Adds 1 to each of `count` items. Item n is in line n + 2."""
    rows = {f"item{number}": 1 for number in range(count)} | changed
    return "key,add\n" + "".join(f"{key},{addend}\n" for key, addend in rows.items())


def run_import(stock, text, *words, name="march", **options):
    return stock.run("put", "--import", "-", "--id", name, *words, stdin=text, **options)


def test_a_repetition_adds_nothing_twice_and_a_changed_file_writes_nothing(cluster):
    stock = Stock(cluster, "imported")

    assert run_import(stock, sheet(299)).stdout == "Imported 299 of 299 rows.\n"
    again = run_import(stock, sheet(299).replace(",", ";"), "--output", "json")
    assert json.loads(again.stdout) == {"rows": 299, "written": 0, "repeated": 299, "refused": []}

    # The first file fills three parts, so a further row has a new part.
    for changed in (sheet(300), sheet(299, item298=2), sheet(299).replace("add\n", "add\nnew,1\n")):
        assert "other rows" in run_import(stock, changed, code=1).stderr
    assert Counter(stock.values().values()) == {"1": 299}


def test_a_fault_in_the_last_line_writes_nothing(cluster):
    stock = Stock(cluster, "checked")

    for last in ("item0,1", "pen,many", '"""pen""",1', ",1"):
        said = run_import(stock, sheet(300) + last, code=1).stderr
        assert "Nothing was written" in said
        assert "line 302" in said
    run_import(stock, sheet(1000), name="x" * 98, code=2)

    assert stock.records() == []


def test_a_value_with_a_sign_is_stored_only_as_a_text_of_json(cluster):
    stock = Stock(cluster, "signed")

    assert "line 3: the `value` -2 has a sign" in run_import(stock, "key,value\nink,1\npen,-2", code=1).stderr
    assert stock.records() == []

    done = run_import(stock, '{"key": "pen", "value": "-2"}\n{"key": "cap", "value": "+5"}')
    assert "Rows with a text: 1, first in line 2" in done.stderr
    assert stock.values() == {"pen": "-2", "cap": "+5"}


@pytest.mark.parametrize(
    ("rows", "cause"),
    [
        *((f"pen,{cell}", "no plain number") for cell in ("12개", "12 EA", "7.5", "₩12", "(3)", "N/A", "-", "１２")),
        ("ink,1\npen,many", "no plain number"),
        *((f"pen,3\n{label},3", "remove the row") for label in ("Grand Total", "Sub-total", "Seoul Total", "SUM")),
        *((f"pen,3\n{label},3", "remove the row") for label in ("총계", "총합계", "소 계:", "서울 요약")),
        (unicodedata.normalize("NFD", "잉크,3"), "decomposed letters"),
        ("pen,", "`pen` has no number"),
    ],
)
def test_a_cell_that_is_no_stock_or_no_product_stops_the_import(cluster, rows, cause):
    said = run_import(Stock(cluster, "never-created", is_new=False), f"key,value\n{rows}\n", code=1).stderr
    assert said.startswith("Nothing was written")
    assert cause in said


def test_a_count_does_not_replace_a_stock_to_which_a_hold_can_return_items(cluster):
    stock = Stock(cluster, "counted")
    stock.put(delivery(pen=10, ink=10, cap=10))
    for number, items in enumerate([{"pen": 3}, {"pen": 1, "cap": 1}, {"ink": 2}]):
        stock.put(hold(number, 3_600_000, **items))
    stock.put([{"key": "order/2", "value": "paid", "expires": {"after_ms": 3_600_000}}])
    before = stock.values()

    said = run_import(stock, "key,value\nink,7\npen,10", code=1).stderr
    assert [line.strip() for line in said.splitlines() if "+=" in line] == ["pen += 4"]
    assert stock.values() == before

    run_import(stock, "sep=;\r\nkey;value;add\r\nink;7\r\ncap;;1", name="others")
    run_import(stock, "key,value\npen,5", "--accept-holds")
    assert stock.values() == before | {"ink": "7", "cap": "10", "pen": "5"}


def test_a_refused_part_has_its_lines_and_the_others_are_written(cluster):
    stock = Stock(cluster, "partly")

    for _ in range(2):
        done = run_import(stock, sheet(250, item150=-1), code=3)
        assert "Lines 101 to 200: " in done.stderr
        assert "`item150`" in done.stderr
        assert done.stdout.startswith("Imported 150 of 250 rows.")
    assert Counter(stock.values().values()) == {"1": 150}

    mistyped = run_import(stock, "key,add\nitem0,1\nitme1,1", "--if-present", "--output", "json", name="april", code=3)
    assert json.loads(mistyped.stdout)["refused"] == [{"lines": [2, 3], "reason": "absent", "key": "itme1"}]


def test_an_import_that_has_stopped_continues(cluster, tmp_path):
    stock = Stock(cluster, "continued", {"max.message.bytes": 10_000})
    path = tmp_path / "재고.jsonl"
    rows = [*delivery(**{f"item{number}": 1 for number in range(250)}), {"key": "메모", "value": "x" * 20_000}]
    path.write_bytes("\n".join(json.dumps(row, ensure_ascii=False) for row in rows).encode("cp949"))
    command = ["put", "--import", path, "--id", "march", "--encoding", "cp949"]

    said = stock.run(*command, code=1).stderr
    assert "stopped at lines 200 to 251" in said
    assert "Remove the cause, and repeat" in said
    cluster.yeoul("topics", "alter", stock.name, "--config", "max.message.bytes=100000")

    cluster.until(lambda: stock.run(*command, code=None).returncode == 0, "the import continues")
    assert Counter(stock.values().values()) == {"1": 250, "x" * 20_000: 1}
