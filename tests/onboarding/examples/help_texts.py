"""The examples at the begin of `yeoul COMMAND --help`, with the files that they name."""

import re
import subprocess

from tests.harness.broker import yeoul_binary

EXAMPLES = re.compile(r"^Examples:\n(.*?)^Usage:", re.MULTILINE | re.DOTALL)
COMMANDS = re.compile(r"^(?:Commands|\w+ commands):\n(.*?)^\n", re.MULTILINE | re.DOTALL)
FILE = re.compile(r"^  (?:where|and) (\S+) is (.*)$", re.MULTILINE)


class Help:
    """The help of a command; `words` lead to it."""

    def __init__(self, *words):
        self.words = words
        done = subprocess.run([yeoul_binary(), *words, "--help"], check=True, capture_output=True, text=True)
        self.text = done.stdout

    def commands(self):
        """The names of the commands below this one, in the order of their definition. Their examples build on each other in that order."""
        names = re.findall(r"^  (\w\S*)", "".join(COMMANDS.findall(self.text)), re.MULTILINE)
        if self.words:
            return names
        # The program's help has sections, but the completion script has the original order.
        script = subprocess.run(
            [yeoul_binary(), "completion", "bash"], check=True, capture_output=True, text=True
        ).stdout
        return sorted(names, key=re.search(r'opts="(-.*)"', script)[1].split().index)

    def files(self):
        """(name, content) of the files that the examples read."""
        return FILE.findall(self.text)

    def examples(self):
        """The command lines, each in one line."""
        text = FILE.sub("", EXAMPLES.search(self.text)[1])
        return [line.strip() for line in text.replace("\\\n", " ").splitlines() if line.strip()]


def every_help(*words):
    """The help of a command, and of all commands below it."""
    text = Help(*words)
    yield text
    for name in text.commands():
        yield from every_help(*words, name)
