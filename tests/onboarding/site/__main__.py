"""The site of the documentation: it builds, and its links work. At night, Chromium also searches it and draws its diagrams."""

import subprocess
import sys
import tempfile
from pathlib import Path

from tests.harness.broker import REPOSITORY
from tests.harness.checks import check, same
from tests.harness.suite import Suite
from tests.onboarding.site.links import dead_links
from tests.operations.console.browsers import installed_program

SECONDS_MAX = 600


def run(*words):
    return subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=SECONDS_MAX)


def builds(site):
    done = run(REPOSITORY / "packaging/site", site)
    check(done.returncode == 0 and "WARN" not in done.stdout, done.stdout)
    return f"{len(list(site.rglob('*.html')))} pages"


def links_work(site):
    dead = dead_links(site)
    check(not dead, "\n".join(["dead links:", *dead]))


def finds_dead_links(folder):
    (folder / "a.html").write_text(
        '<a id="여울" href="a.html#여울"><a href="#gone"><a href="b.html"><img src="//example.com/c.png">'
    )
    same(dead_links(folder), ["a.html: #gone", "a.html: //example.com/c.png", "a.html: b.html"])


def keeps_other_files(folder):
    (folder / "toc.html").write_text("Another book")
    done = run(REPOSITORY / "packaging/site", folder)
    check(
        done.returncode == 1
        and (folder / "toc.html").read_text() == "Another book"
        and "Choose an empty folder" in done.stdout,
        done.stdout,
    )


def works_in_chromium(site):
    done = run("node", installed_program("site.mjs"), site)
    check(done.returncode == 0, done.stdout)


def main():
    suite = Suite("site")
    with tempfile.TemporaryDirectory(prefix="yeoul-site-") as home:
        site = Path(home) / "site"
        suite.step(
            "the check finds a dead link, a dead anchor and an image from another host", finds_dead_links, Path(home)
        )
        suite.step("the build refuses a folder with other files", keeps_other_files, Path(home))
        if suite.step("all pages build without a warning", builds, site):
            suite.step("all links and anchors exist", links_work, site)
            suite.nightly_step(
                "Chromium draws all diagrams, and finds English and Korean words", works_in_chromium, site
            )
    return suite.end()


if __name__ == "__main__":
    sys.exit(main())
