"""Builds the site with packaging/site, and checks its pages."""

import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.harness.broker import REPOSITORY
from tests.harness.console.chromium import installed_program
from tests.onboarding.site.links import dead_links

SECONDS_MAX = 600


def run(*words):
    return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS_MAX)


def test_the_check_finds_a_dead_link_a_dead_anchor_and_an_image_from_another_host(tmp_path):
    (tmp_path / "a.html").write_text(
        '<a id="여울" href="a.html#여울"><a href="#gone"><a href="b.html"><img src="//example.com/c.png">'
    )

    assert dead_links(tmp_path) == ["a.html: #gone", "a.html: //example.com/c.png", "a.html: b.html"]


def test_the_build_refuses_a_folder_with_other_files(tmp_path):
    (tmp_path / "toc.html").write_text("Another book")

    done = run(REPOSITORY / "packaging/site", tmp_path)

    assert done.returncode == 1, done.stdout
    assert (tmp_path / "toc.html").read_text() == "Another book", done.stdout
    assert "Choose an empty folder" in done.stdout, done.stdout


@pytest.fixture(scope="module")
def build():
    """The folder of the site, and the output of its build."""
    with tempfile.TemporaryDirectory(prefix="yeoul-site-") as home:
        site = Path(home) / "site"
        done = run(REPOSITORY / "packaging/site", site)
        assert done.returncode == 0, done.stdout
        yield site, done.stdout


def test_all_pages_build_without_a_warning(build):
    site, printed = build

    assert "WARN" not in printed, printed
    print(f"{len(list(site.rglob('*.html')))} pages")


def test_all_links_and_anchors_exist(build):
    site, _ = build

    dead = dead_links(site)

    assert not dead, "\n".join(["dead links:", *dead])


@pytest.mark.nightly
def test_chromium_draws_all_diagrams_and_finds_english_and_korean_words(build):
    site, _ = build

    done = run("node", installed_program("site.mjs"), site)

    assert done.returncode == 0, done.stdout
