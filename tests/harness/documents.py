"""The commands in documents, and the output that the documents show for them.

```sh               commands. `sh nightly` runs only with NIGHTLY=1
```text output      directly after commands: they must print these lines, apart from the parts in `VARYING`
```text unordered   the same, in any order
```text measured    the same, with any numbers
"""

import difflib
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check

BLOCK = re.compile(
    r"^```sh(?P<nightly> nightly)?\n(?P<commands>.*?)^```$(?:\n\n```text (?P<kind>output|unordered|measured)\n(?P<output>.*?)^```$)?",
    re.MULTILINE | re.DOTALL,
)
CODE = re.compile(r"^ *```(?P<language>.*)\n(?P<code>(?s:.*?))^ *```$", re.MULTILINE)
# The languages of diagrams and of sample output, which a twin can translate.
TRANSLATABLE = ["", "text", "mermaid"]
COMMENT = re.compile(r" +# .*")
CONSOLE_COMMAND = re.compile(r"^ *\$ (?:.*\\\n)*.*", re.MULTILINE)
COMMAND_IN_TEXT = re.compile(r"`(yeoul [\w-]+ [^`\n]+)`")
# The Korean index has its own contents.
NO_TWINS = ["docs/README.ko.md"]
MESSAGE = re.compile(r"^\| (Java|librdkafka|yeoul|broker) \| `+ ?(.+?) ?`+ \|$", re.MULTILINE)
NUMBER = re.compile(r"-?\d[\d.,]* ?([kKMG]i?B|B|[KMG]|ms|s)?\b")
# A client that starts between the kill of a leader and the next election warns about its retries.
RETRY = re.compile(r"^ *WARN .*\. Retrying\s*$", re.MULTILINE)
# The number of progress reports of `yeoul erase --wait` depends on the speed of the machine.
PROGRESS = re.compile(r"^Erasure \S+ is pending: .*(\n  .*)*", re.MULTILINE)
# (pattern, meaning) of the parts of an output that differ between runs
VARYING = [
    (r"(?<=TopicId: )\S+", "the id of a topic"),
    (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "the id of a member"),
    (r'(?<="timestamp":) ?\d+|\d{4}-\d\d-\d\dT[\d:.]+Z', "a timestamp"),
    (r'(Erasure |--status |[iI]d": ")[\w-]{22}|^[\w-]{22}(?= .* complete )', "the id of an erasure, or of its topic"),
    (r"^Backup \S+ of cluster \S+", "the ids of a backup and of its cluster"),
    (r'(?<="avg_throughput":)[\d.E]+', "the rate of a producer"),
]


class Block(NamedTuple):
    """Commands under the heading `section`. `kind` and `output` are None if the document shows no output."""

    place: str
    section: str
    commands: str
    is_nightly: bool
    kind: str | None
    output: str | None

    def check_output(self, printed: str) -> None:
        """Fails with the difference if the document shows other lines."""
        if self.kind:
            difference = list(
                difflib.unified_diff(self.stable(self.output), self.stable(printed), "shown", "printed", lineterm="")
            )
            check(not difference, "\n".join(["the document shows another output", *difference]))

    def stable(self, text: str) -> list[str]:
        """The lines without their alignment, and without the parts that differ between runs."""
        if "local-cluster kill" in self.commands:
            text = RETRY.sub("", text)
        text = PROGRESS.sub("", text)
        for pattern, _ in VARYING:
            text = re.sub(pattern, "…", text, flags=re.MULTILINE)
        if self.kind == "measured":
            text = NUMBER.sub("…", text)
        lines = [" ".join(line.split()) for line in text.splitlines() if line.strip()]
        return sorted(lines) if self.kind == "unordered" else lines


def blocks(name: str) -> Iterator[Block]:
    """The blocks of a document, in order."""
    text = (REPOSITORY / name).read_text()
    for found in BLOCK.finditer(text):
        line = text.count("\n", 0, found.start()) + 2
        section = ["", *re.findall(r"^## (.*)", text[: found.start()], re.MULTILINE)][-1]
        yield Block(
            f"{name}:{line}", section, found["commands"], bool(found["nightly"]), found["kind"], found["output"]
        )


def quoted_messages(name: str) -> dict[str, list[tuple[str, str]]]:
    """{section: [(source, message)]} from the tables of a document. In a message, `…` stands for any text."""
    sections = (REPOSITORY / name).read_text().split("\n## ")
    return {section.partition("\n")[0]: messages for section in sections if (messages := MESSAGE.findall(section))}


def twins() -> dict[str, str]:
    """{English page: Korean twin} for each `.ko.md` file of the repository."""
    files = [*REPOSITORY.glob("*.ko.md")]
    for folder in REPOSITORY.glob("[!.]*/"):
        if folder.name != "target":
            files += folder.rglob("*.ko.md")

    names = sorted(str(path.relative_to(REPOSITORY)) for path in files if "node_modules" not in path.parts)
    return {name.replace(".ko.md", ".md"): name for name in names if name not in NO_TWINS}


def untranslated_lines(text: str) -> list[str]:
    """What a twin must repeat: the lines of code and of checked output in order, and the commands inside sentences."""
    lines = []
    for language, code in CODE.findall(text):
        if language == "console":
            lines += CONSOLE_COMMAND.findall(COMMENT.sub("", code))
        elif language in TRANSLATABLE:
            lines += [line for line in code.splitlines() if line.startswith("yeoul ")]
        elif language == "sh":
            lines += ["```sh", *COMMENT.sub("", code).splitlines()]
        else:
            lines += [f"```{language}", *code.splitlines()]

    # Korean has another word order, so the commands of sentences are a set.
    return [*lines, *sorted(set(COMMAND_IN_TEXT.findall(text)))]


def check_translation(name: str, translation: str) -> None:
    """Fails unless both documents have the same commands and show the same output."""
    original = untranslated_lines((REPOSITORY / name).read_text())
    translated = untranslated_lines((REPOSITORY / translation).read_text())

    difference = list(difflib.unified_diff(original, translated, name, translation, lineterm=""))
    check(not difference, "\n".join(["the twin has other commands or another output", *difference]))


def write_outputs(name: str, outputs: Iterable[str | None]) -> None:
    """Replaces the outputs that a document shows. `outputs` has an entry for each block, and None keeps its output."""
    remaining = iter(outputs)

    def rewritten(found: re.Match[str]) -> str:
        printed = next(remaining)
        if printed is None or not found["kind"]:
            return found[0]
        lines = "".join(f"{line.rstrip()}\n" for line in printed.strip("\n").splitlines())
        return f"{found.string[found.start() : found.start('output')]}{lines}```"

    path = REPOSITORY / name
    path.write_text(BLOCK.sub(rewritten, path.read_text()))
