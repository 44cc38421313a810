"""The messages that the troubleshooting guide quotes. The Java client needs a JVM, so they appear only at night."""

import re

import pytest

from tests.harness.documents import blocks, quoted_messages
from tests.onboarding.examples.terminal import new_terminal

pytestmark = pytest.mark.yeoul_only

TROUBLESHOOTING = "docs/how-to/troubleshooting.md"
SYMPTOMS = "tests/onboarding/examples/symptoms.md"
QUOTED = quoted_messages(TROUBLESHOOTING)


def test_the_translation_quotes_the_same_messages():
    translated = quoted_messages(TROUBLESHOOTING.replace(".md", ".ko.md"))

    assert list(translated.values()) == list(QUOTED.values())


def test_the_guides_producer_reports_a_rejected_record():
    """The guide shows only acknowledged payments, but a reader also copies the code for a failure."""
    (program,) = [
        block.commands for block in blocks("docs/tutorials/production.md") if "cat > pay.py" in block.commands
    ]
    with new_terminal() as terminal:
        terminal.run(
            "yeoul server\nyeoul topics create payments --config max.message.bytes=20\npython3 -m venv .venv\n"
        )
        printed = terminal.run(f"export BROKERS=$BOOTSTRAP_SERVERS\n{program.rstrip()} || echo exit code $?\n")
    assert printed.splitlines() == ["not acknowledged: Broker: Message size too large", "exit code 1"]


@pytest.mark.nightly
@pytest.mark.parametrize("section", QUOTED)
def test_the_messages_of(section):
    """Causes the faults of a section of the troubleshooting guide. Each source must print the messages that the section quotes."""
    messages = QUOTED[section]
    with new_terminal() as terminal:
        printed = "".join(terminal.run(block.commands) for block in blocks(SYMPTOMS) if block.section == section)
    for source, message in messages:
        lines = "\n".join(re.findall(f"^{source}: (.*)", printed, re.MULTILINE))
        assert re.search(re.escape(message).replace("…", ".*"), lines), (
            f"{source} did not print {message!r}, but:\n{lines}"
        )
    print(f"{len(messages)} messages")
