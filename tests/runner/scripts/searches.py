"""tests/seeds, on a tiny simulation with a planted bug."""

from tests.runner.seeds import symptom_of

SIMULATION = """mod cluster { mod tests {
    #[test]
    fn one_cluster() {
        let has_bug = std::env::var("SEED").unwrap() == "100002" && std::env::var("WITNESS").is_ok();
        debug_assert!(!has_bug, "lost the record");
        println!("Run {{ }}");
    }
} }"""


def test_a_failed_seed_stays_listed_through_later_commits_until_a_replay_at_its_commit_explains_it(clone):
    clone.write("tests/simulation.rs", SIMULATION)
    clone.commit()
    clone.run("tests/seeds", "status", code=3)
    clone.write("tests/simulation.rs", SIMULATION.replace("100002", "7"))
    assert "Seed 100002 fails: lost the record" in clone.run(
        "tests/seeds", "search", "--count=5", code=1, WITNESS="1"
    ), "the bug is not named"
    clone.commit()
    clone.run("tests/seeds", "search", "--count=3")
    clone.run("tests/seeds", "search", "--count=1", "--first=100002", WITNESS="1")
    ranges = [
        (variables, int(first), int(last), int(failures))
        for _, _, variables, first, last, _, failures in clone.rows("tests/seeds.tsv")
    ]
    assert ranges == [("WITNESS", 100000, 100004, 1), ("-", 100005, 100007, 0), ("WITNESS", 100002, 100002, 0)]
    (advice,) = (line.split() for line in clone.run("tests/seeds", "status", code=1).splitlines() if "replay" in line)
    clone.run("rm", "-r", clone.cache / "seeds/programs")
    assert "lost the record" in clone.run(*advice, code=1), "the replay fails for another reason"
    clone.run("tests/seeds", "explain", "100002", "it passes now", "--commit=HEAD", code=2)
    clone.run("tests/seeds", "explain", "100002", "a planted bug")
    clone.run("tests/seeds", "status")


def test_a_seed_without_a_result_fails():
    assert symptom_of(0, "running 0 tests") == "exit code 0 without a result"
    assert symptom_of(-11, "") == "exit code -11 without a result"
