"""What a new user copies works: the commands in README.md, in other documents, and in the examples of `yeoul COMMAND --help`.

tests/run alone examples README.md     one document
tests/run alone examples help          the examples of the commands
tests/run alone examples symptoms      the messages that the troubleshooting guide quotes, with NIGHTLY=1
tests/run alone examples --page docs/questions.md      writes the printed output into the document and its translation
"""

import itertools
import re
import sys
import tempfile
from contextlib import contextmanager

from tests.harness.broker import default_kind
from tests.harness.checks import Failure, check, same
from tests.harness.suite import Suite
from tests.onboarding.examples.documents import blocks, check_translation, quoted_messages, write_outputs
from tests.onboarding.examples.help_texts import every_help
from tests.onboarding.examples.replacements import GIVEN, REJECTED
from tests.onboarding.examples.terminal import Terminal

GUIDE = [
    "docs/concepts/concepts.md",
    "docs/concepts/topics.md",
    "docs/tutorials/production.md",
    "docs/how-to/troubleshooting.md",
]
DOCUMENTS = [
    "README.md",
    "docs/start.md",
    "docs/start.ko.md",
    "docs/questions.md",
    "docs/tutorials/demo.md",
    "docs/tutorials/local-cluster.md",
    *[f"docs/how-to/operate/{page}.md" for page in ["scaling", "two-brokers", "erasure", "tiering"]],
    *[f"docs/how-to/analyze/{page}.md" for page in ["sql", "upsert", "get"]],
    "docs/how-to/develop/schemas.md",
    *GUIDE,
    "examples/README.md",
    "tests/onboarding/examples/kafka-quickstart.md",
]
# The commands of the second page need the cluster of the first.
SEQUELS = {"docs/tutorials/local-cluster.md": ["docs/how-to/operate/cluster.md"]}
# A translation has the same blocks, so they run only once.
TRANSLATIONS = {name: name.replace(".md", ".ko.md") for name in ["README.md", "docs/questions.md", *GUIDE]}
# A reader can begin at any section of these documents, and repeat it.
WITH_INDEPENDENT_SECTIONS = ["docs/questions.md"]
TROUBLESHOOTING = "docs/how-to/troubleshooting.md"
SYMPTOMS = "tests/onboarding/examples/symptoms.md"
HELP = "--help"
PAGE = "--page"


def follow(suite, name, rewrites):
    """Runs the blocks of a document one after the other, as a user does who begins there."""
    outputs = dict.fromkeys(blocks(name))

    def run(terminal, block):
        outputs[block] = terminal.run(block.commands)
        if not rewrites:
            block.check_output(outputs[block])

    def repeat(terminal, part):
        terminal.stop_servers()
        for block in part:
            block.check_output(terminal.run(block.commands))

    sequel = [block for page in SEQUELS.get(name, []) if not rewrites for block in blocks(page)]
    wanted = [block for block in [*outputs, *sequel] if not block.is_nightly or suite.nightly(block.place)]
    for section, group in itertools.groupby(wanted, lambda block: name in WITH_INDEPENDENT_SECTIONS and block.section):
        part = list(group)
        with new_terminal() as terminal:
            for block in part:
                suite.step(f"{block.place}: {block.commands.splitlines()[0]}", run, terminal, block)
            if section and not rewrites:
                suite.nightly_step(f"{name}: a second run in the same home: {section}", repeat, terminal, part)
    translation = TRANSLATIONS.get(name)
    if rewrites:
        for page in filter(None, [name, translation]):
            write_outputs(page, outputs.values())
    if translation:
        suite.step(f"{translation} has the same commands and output", check_translation, name, translation)


@contextmanager
def new_terminal():
    """A terminal in a home of its own."""
    with tempfile.TemporaryDirectory(prefix="yeoul-examples-") as home, Terminal(home) as terminal:
        yield terminal


def call(terminal, example):
    """Runs an example of `--help` after what it expects. One that a single broker must reject fails with the expected error."""
    given = [commands.format(**terminal.values) for pattern, commands, _ in GIVEN if pattern.search(example)]
    expected = next((error for pattern, error, _ in REJECTED if pattern.search(example)), None)
    try:
        terminal.run("\n".join([*given, example]))
    except Failure as failure:
        check(expected and expected in str(failure), str(failure))
    else:
        check(not expected, f"it works now, so remove it from REJECTED: {example}")


def call_all(terminal, examples):
    """Runs the examples of one command."""
    for example in examples:
        call(terminal, example)
    return f"{len(examples)} examples"


def follow_help(suite):
    """Runs the examples of each command, in the order of their definition."""
    known = set()
    with new_terminal() as terminal:
        for text in every_help():
            terminal.write(text.files())
            new = [example for example in text.examples() if example not in known]
            known.update(new)
            if new:
                suite.step(" ".join(["yeoul", *text.words, HELP]), call_all, terminal, new)


def provoke(section, messages):
    """Causes the faults of a section of the troubleshooting guide. Each source must print the messages that the section quotes."""
    with new_terminal() as terminal:
        printed = "".join(terminal.run(block.commands) for block in blocks(SYMPTOMS) if block.section == section)
    for source, message in messages:
        lines = "\n".join(re.findall(f"^{source}: (.*)", printed, re.MULTILINE))
        check(
            re.search(re.escape(message).replace("…", ".*"), lines),
            f"{source} did not print {message!r}, but:\n{lines}",
        )
    return f"{len(messages)} messages"


def reject_payment():
    """The guide shows only acknowledged payments, but a reader also copies the code for a failure."""
    (program,) = [
        block.commands for block in blocks("docs/tutorials/production.md") if "cat > pay.py" in block.commands
    ]
    with new_terminal() as terminal:
        terminal.run(
            "yeoul server\nyeoul topics create payments --config max.message.bytes=20\npython3 -m venv .venv\n"
        )
        printed = terminal.run(f"export BROKERS=$BOOTSTRAP_SERVERS\n{program.rstrip()} || echo exit code $?\n")
    same(printed.splitlines(), ["not acknowledged: Broker: Message size too large", "exit code 1"])


def follow_symptoms(suite):
    """Checks the messages of the troubleshooting guide. The Java client needs a JVM, so they appear only at night."""
    quoted, translation = quoted_messages(TROUBLESHOOTING), TRANSLATIONS[TROUBLESHOOTING]
    suite.step(
        f"{translation} quotes the same messages",
        same,
        list(quoted_messages(translation).values()),
        list(quoted.values()),
    )
    suite.step("the guide's producer reports a rejected record", reject_payment)
    for section, messages in quoted.items():
        suite.nightly_step(f"the messages of: {section}", provoke, section, messages)


def main(words):
    suite = Suite("examples")
    if default_kind() != "yeoul":
        print("-     the documents are Yeoul's own", flush=True)
        return suite.end()
    for name in [word for word in words if word != PAGE] or [*DOCUMENTS, "symptoms", "help"]:
        if name == "help":
            follow_help(suite)
        elif name == "symptoms":
            follow_symptoms(suite)
        else:
            follow(suite, name, PAGE in words)
    return suite.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
