"""Runs the commands of the documents, and compares their output with what the documents show."""

import pytest

from tests.harness.documents import blocks, check_translation, twins, untranslated_lines, write_outputs
from tests.harness.scale import NIGHTLY
from tests.onboarding.examples.terminal import new_terminal

pytestmark = pytest.mark.yeoul_only

GUIDE = [
    "docs/concepts/concepts.md",
    "docs/tutorials/production.md",
    "docs/how-to/troubleshooting.md",
    "docs/how-to/develop/keys.md",
]
DOCUMENTS = [
    "README.md",
    "docs/start.md",
    "docs/questions.md",
    "docs/tutorials/demo.md",
    *[f"docs/how-to/operate/{page}.md" for page in ["two-brokers", "erasure", "backup"]],
    *[f"docs/how-to/analyze/{page}.md" for page in ["sql", "views", "lake"]],
    *[f"docs/how-to/develop/{page}.md" for page in ["schemas", "share-groups"]],
    *GUIDE,
    "examples/README.md",
    *[f"tests/onboarding/examples/kafka-{page}.md" for page in ["quickstart", "course"]],
]
# packaging/release runs these with the program of the archive.
ON_REQUEST = ["packaging/archive-readme.md"]
# The commands of the second page need the cluster of the first.
SEQUELS = {"docs/start.md": ["docs/how-to/operate/cluster.md"]}
# The other sections need an engine, a bucket or root. tests/data/lake/page.py runs the first one.
ONLY_SECTION = {"docs/how-to/analyze/lake.md": "Keep the current state"}
# A translation has the same blocks, so they run only once.
TRANSLATIONS = twins()
# A reader can begin at any section of these documents, and repeat it.
WITH_INDEPENDENT_SECTIONS = ["docs/questions.md"]


def parts():
    """A parameter for each document, or for each of its independent sections. The path of the document is its area."""
    for name in [*DOCUMENTS, *ON_REQUEST]:
        is_divided = name in WITH_INDEPENDENT_SECTIONS
        for section in dict.fromkeys(block.section for block in blocks(name)) if is_divided else [None]:
            marks = [pytest.mark.area(name), *([pytest.mark.on_request] if name in ON_REQUEST else [])]
            if section and all(block.is_nightly for block in blocks(name) if block.section == section):
                marks.append(pytest.mark.nightly)
            yield pytest.param(name, section, marks=marks, id=f"{name}: {section}" if section else name)


@pytest.mark.parametrize(("name", "section"), list(parts()))
def test_the_commands_of(name, section, subtests, request):
    """Runs the blocks one after the other, as a user does who begins there. With `--page`, writes their output."""
    rewrites = request.config.getoption("page")
    own = list(blocks(name))
    sequel = [block for page in SEQUELS.get(name, []) if not rewrites for block in blocks(page)]
    chosen = ONLY_SECTION.get(name, section)
    part = [block for block in [*own, *sequel] if chosen in (None, block.section) and (NIGHTLY or not block.is_nightly)]
    assert part, f"{name} has no commands"

    outputs = dict.fromkeys(own)
    with new_terminal() as terminal:
        for block in part:
            with subtests.test(f"{block.place}: {block.commands.splitlines()[0]}"):
                outputs[block] = terminal.run(block.commands)
                if not rewrites:
                    block.check_output(outputs[block])

        if section and NIGHTLY and not rewrites:
            with subtests.test("a second run in the same home"):
                terminal.stop_servers()
                for block in part:
                    block.check_output(terminal.run(block.commands))

    if rewrites:
        for page in filter(None, [name, TRANSLATIONS.get(name)]):
            write_outputs(page, outputs.values())


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.area(name)) for name in TRANSLATIONS])
def test_the_translation_has_the_same_commands_and_output(name):
    check_translation(name, TRANSLATIONS[name])


def test_the_search_finds_twins_at_each_depth():
    assert {"README.md", "docs/how-to/operate/cluster.md", "examples/inventory/README.md"} <= TRANSLATIONS.keys()


@pytest.mark.parametrize(
    ("page", "must_be_equal"),
    [
        ("```sh\nyeoul get stock pen\n```", True),
        ("```text output\npen\n```", True),
        ("```console\n$ yeoul get \\\n  stock pen\n```", True),
        ("```text\nyeoul get stock pen\n```", True),
        ("Run `yeoul get stock pen`.", True),
        ("```sh\nyeoul get stock  # a pen\n```", False),
        ("```console\n$ yeoul lag  # a pen\npen\n```", False),
        ("```mermaid\npen\n```", False),
    ],
)
def test_a_twin_can_translate_comments_diagrams_and_sample_output_but_no_command(page, must_be_equal):
    is_noticed = untranslated_lines(page.replace("pen", "펜")) != untranslated_lines(page)

    assert is_noticed == must_be_equal
