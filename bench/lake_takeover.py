"""The time from `kill -9` of one of two lake processes until its tables grow again, with the default flags.

    YEOUL=target/release/yeoul ~/.cache/yeoul/venv/bin/python -m bench.lake_takeover [--kills 5]

It needs the same programs and packages as bench/lake.py. The exit code is 1 if the goal is missed.
"""

import argparse
import sys

from bench.lake import report
from tests.harness.lake_sharing import killed, new_broker


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--kills", type=int, default=5)
    kills = parser.parse_args().kills
    with new_broker() as broker:
        seconds = [killed(broker, f"kill{number}") for number in range(kills)]
    return 0 if report(f"seconds until the tables grow again {seconds}, at most", max(seconds), 15) else 1


if __name__ == "__main__":
    sys.exit(main())
