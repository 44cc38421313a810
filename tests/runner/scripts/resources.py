"""The ports and the CPU time that the suites share."""

import subprocess
import sys

from tests.harness.ports import reserve_ports
from tests.runner.times import grown


def test_no_port_is_reserved_twice_in_one_process_or_in_two():
    first = reserve_ports(3)
    second = reserve_ports(100)
    printed = subprocess.check_output(
        [sys.executable, "-c", "from tests.harness.ports import reserve_ports; print(*reserve_ports(100))"]
    )
    assert len({*first, *second, *map(int, printed.split())}) == 203
    assert second == list(range(second[0], second[0] + 100))


def test_the_report_names_the_suites_whose_share_of_the_cpu_time_has_grown():
    recorded = {"cluster": 800, "lag": 100, "site": 1, "compile": 10}
    assert not list(grown(recorded, {"cluster": 1600, "lag": 200, "site": 5, "compile": 900})), (
        "a slower machine or a build is reported"
    )
    assert [step for step, _ in grown(recorded, recorded | {"lag": 130, "new": 20})] == ["lag", "new"]
