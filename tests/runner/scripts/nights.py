"""tests/nightly, with a tests/run that only prints its arguments."""


def prepare(clone, results):
    """Records a pass for each part, or its list in `results`, with a day for each entry."""
    lines = [
        f"2020-01-0{day}T00:00:00Z\t{part}\tabcdef12\t7{day}\t100%\t1\t{result}\n"
        for part in clone.run("tests/nightly", "list").split()
        for day, result in enumerate(results.get(part, ["passed"] * 3), 1)
    ]
    clone.write("tests/nightly.tsv", "date\tpart\tcommit\tseeds\textent\tseconds\tresult\n" + "".join(reversed(lines)))
    clone.write("tests/run", '#!/bin/sh\necho "ran $1 with $SEED"\nexit ${CODE:-0}\n')


def test_a_failed_part_runs_first_then_those_without_a_result_then_the_oldest(clone):
    """A failed part runs first, with its seed, then the parts without a result, and then the oldest."""
    prepare(
        clone,
        {
            "lag": ["failed", "passed"],
            "site": ["unfinished"],
            "sql": [],
            "soak": ["passed", "passed", "failed", "unfinished"],
        },
    )
    assert clone.run("tests/nightly", "status", code=1).splitlines()[1].split()[:3] == ["soak", "search", "failed"]
    assert "ran soak with 73" in clone.run("tests/nightly", "oldest", "2"), "the failed seed does not run"
    clone.run("tests/nightly", "status", code=3)
    for _ in range(3):
        clone.run("tests/nightly", "oldest")
    assert [(row[1], row[4]) for row in clone.rows("tests/nightly.tsv")[-4:]] == [
        ("soak", "2 min"),
        ("sql", "100%"),
        ("site", "100%"),
        ("lag", "100%"),
    ]
    clone.run("tests/nightly", "status")


def test_a_failure_a_machine_that_lacks_something_and_a_filter_that_matches_no_test_are_no_pass(clone):
    prepare(clone, {})
    clone.write("tests/replica.rs", "")
    clone.run("tests/nightly", "sql", "crashes", code=1, CODE="1")
    clone.run("tests/nightly", "kubernetes", code=3, CODE="3")
    assert "0 passed" in clone.run("tests/nightly", "replicas", code=1, CARGO_TARGET_DIR="target"), (
        "the test program does not run"
    )
    assert [row[-1] for row in clone.rows("tests/nightly.tsv")[-4:]] == ["failed", "failed", "not run", "failed"]


def test_neither_another_seed_nor_a_shorter_time_ends_the_failure_of_a_search(clone):
    prepare(clone, {})
    clone.run("tests/nightly", "soak", code=1, CODE="1", SEED="5", MINUTES="60")
    clone.run("tests/nightly", "soak", SEED="6")
    clone.run("tests/nightly", "status", code=1)
    clone.run("tests/nightly", "oldest", "1")
    assert clone.rows("tests/nightly.tsv")[-1][3:5] == ["5", "60 min"]
    clone.run("tests/nightly", "status")
