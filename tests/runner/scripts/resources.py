"""The ports and the CPU time that the suites share."""

import subprocess
import sys

from tests.harness.checks import check, same
from tests.harness.ports import reserve_ports
from tests.runner.times import grown


def ports():
    first = reserve_ports(3)
    second = reserve_ports(100)
    printed = subprocess.check_output(
        [sys.executable, "-c", "from tests.harness.ports import reserve_ports; print(*reserve_ports(100))"]
    )
    same(len({*first, *second, *map(int, printed.split())}), 203)
    same(second, list(range(second[0], second[0] + 100)))


def growth():
    recorded = {"cluster": 800, "lag": 100, "site": 1, "compile": 10}
    check(
        not list(grown(recorded, {"cluster": 1600, "lag": 200, "site": 5, "compile": 900})),
        "a slower machine or a build is reported",
    )
    same([step for step, _ in grown(recorded, recorded | {"lag": 130, "new": 20})], ["lag", "new"])


def run(suite):
    suite.step("no port is reserved twice, in one process or in two", ports)
    suite.step("the report names the suites whose share of the CPU time has grown", growth)
