"""Writes docs/reference/reports/clients.md: the result of every check of every client, and the APIs that each client used."""

from dataclasses import dataclass

from tests.harness.broker import KAFKA_VERSION, REPOSITORY
from tests.harness.schema import apis

PAGE = REPOSITORY / "docs/reference/reports/clients.md"
PASSED, FAILED = "passed", "failed"
SIGNS = {PASSED: "✓", FAILED: "**✗**"}
TITLES = {"yeoul": "Yeoul", "apache-kafka": f"Apache Kafka {KAFKA_VERSION}"}
# Not clients of the list. The remaining calls come from Kafka's tools, which have their own names.
NO_TOOLS = {"operators", "peer"}
TOOLS = "kafka-tools"
# The version from Debian. The suite selects the versions of the other clients.
NOT_PINNED = "kcat"
# Sent only if something takes long.
BY_CHANCE = {"Heartbeat", "OffsetForLeaderEpoch"}
HEAD = """# Tested clients

`tests/run clients` runs the same checks with ten Kafka clients that are independent of Yeoul, against Yeoul and against Apache Kafka. Each
client also reads the records of all other clients, if it supports their codecs. With Yeoul, each client also reads past
[erased records](../../how-to/operate/erasure.md).

| sign | meaning |
|---|---|
| ✓ | passed |
| **✗** | failed |
| a letter | The client does not support the function. The list below the table contains the reason |

[tools.md](tools.md) shows how the suite uses Apache Kafka's command lines. `tests/run clients --page` generates this page. The suite fails if the
page is out of date.
"""
APIS = """
## API versions

The newest version of each API that the clients used during the checks. [apis.md](apis.md) lists all APIs. This table omits {by_chance},
because clients send them only if a check takes long enough.

"""


@dataclass
class Results:
    """The results with one broker: the description of each client, the outcome of each check,
    and the newest version of each API by client."""

    told: dict
    outcomes: dict
    used: dict


def table(head, rows):
    """A Markdown table with centered columns after the first one."""
    lines = [head, ["---", *[":-:"] * (len(head) - 1)], *rows]
    return "".join("| " + " | ".join(map(str, line)) + " |\n" for line in lines)


def checks(results):
    """The table of results, and the reasons for skipped checks."""
    clients = list(results.told)
    titles = list(next(iter(results.outcomes.values())))
    reasons = reasons_of(results)
    rows = [[title, *[sign(results.outcomes[client][title], reasons) for client in clients]] for title in titles]
    told = "".join(f"- {letter}: {reason}\n" for reason, letter in reasons.items())
    return table(["check", *clients], rows) + "\n" + told


def reasons_of(results):
    """A letter for each reason, in the order of the table."""
    reasons = {}
    for outcomes in results.outcomes.values():
        for outcome in outcomes.values():
            if outcome not in SIGNS:
                reasons.setdefault(outcome, chr(ord("a") + len(reasons)))
    return reasons


def sign(outcome, reasons):
    """The sign or letter for an outcome."""
    return SIGNS.get(outcome) or reasons[outcome]


def used(results):
    """The table of API versions by client."""
    columns = {client: results.used[client] for client in results.told} | {TOOLS: by_tools(results)}
    keys = sorted({key for versions in columns.values() for key in versions})
    chosen = [key for key in keys if apis()[key] not in BY_CHANCE]
    rows = [[apis()[key], *[versions.get(key, "") for versions in columns.values()]] for key in chosen]
    return table(["API", *columns], rows)


def by_tools(results):
    """The newest API versions that Kafka's tools use."""
    together = {}
    for client, versions in results.used.items():
        if client not in results.told and client not in NO_TOOLS:
            together |= {key: max(version, together.get(key, 0)) for key, version in versions.items()}
    return together


def lines_of(results):
    """A line for each client with its description and version."""
    return {client: f"- {client}: {told}\n" for client, told in results.told.items()}


def section(kind, results):
    """The section with the results of one broker."""
    return f"\n## Against {TITLES[kind]}\n\n{checks(results)}"


def page(yeoul, kafka):
    """The whole page."""
    alike = f"\n## Against {TITLES['apache-kafka']}\n\nAll checks have the same results.\n"
    kafka_section = alike if yeoul.outcomes == kafka.outcomes else section("apache-kafka", kafka)
    apis_used = APIS.format(by_chance=" and ".join(sorted(BY_CHANCE))) + used(yeoul)
    return HEAD + "\n" + "".join(lines_of(yeoul).values()) + section("yeoul", yeoul) + kafka_section + apis_used


def write(yeoul, kafka):
    """Writes the page."""
    PAGE.write_text(page(yeoul, kafka))


def is_fresh(kind, results):
    """Returns whether the results of one broker are up to date. The API versions are those with Yeoul."""
    said = PAGE.read_text() if PAGE.exists() else ""
    if kind == "yeoul":
        pinned = [line for client, line in lines_of(results).items() if client != NOT_PINNED]
        return all(part in said for part in (*pinned, section(kind, results), used(results)))
    return section(kind, results) in said or checks(results) in said and "All checks have the same results." in said
