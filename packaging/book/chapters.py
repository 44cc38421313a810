"""The preprocessor of mdBook. It takes the chapters from docs/README.md, so that the index is the only list of pages.

A linked file outside docs/ becomes a chapter too, so the site works without the repository. All paths are relative to the repository.
"""

import base64
import json
import mimetypes
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

INDEX, KOREAN_INDEX = Path("docs/README.md"), Path("docs/README.ko.md")
# The first two alternatives consume code, in which brackets are not a link.
LINK = re.compile(
    r"^ *```(?s:.*?)^ *```|`[^`\n]*`|\]\((?![a-z]+:)(?P<file>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)", re.MULTILINE
)
SECTION = re.compile(r"^(###?) (.*)\n((?:(?!#).*\n)*)", re.MULTILINE)
IMAGES = {".png", ".svg"}


def markdown(path):
    """The text of a page, the entries of a folder, or any other file as a block of code."""
    if path.is_dir():
        return f"# `{path}/`\n\n" + "".join(
            f"- `{entry.name}`\n" for entry in sorted(path.iterdir()) if entry.name != "__pycache__"
        )
    text = path.read_text(encoding="utf-8")
    return (
        text if path.suffix == ".md" else f"# `{path}`\n\n``````{path.suffix[1:] or 'text'}\n{text.rstrip()}\n``````\n"
    )


def target(page, link):
    """The file that a link of a page names. A folder stands for its README, as on GitHub. Exits if the link is dead."""
    path = Path(os.path.normpath(page.parent / link))
    if not path.exists() or not path.resolve().is_relative_to(Path.cwd()):
        sys.exit(f"{page} links to {link}, but the repository has no {path}. Correct the link.")
    return path / "README.md" if (path / "README.md").exists() else path


def linked(page, text=None):
    """The targets of all links in a page, or in a part of its text, without images."""
    links = LINK.finditer(markdown(page) if text is None else text) if page.suffix == ".md" else []
    return [path for link in links if link["file"] and (path := target(page, link["file"])).suffix not in IMAGES]


def location(path):
    """The place of a file in the book. book.toml excludes source/ from the search."""
    path = path.with_name(path.name.replace("README.", "index."))
    if path.is_relative_to("docs") and path.suffix:
        return path.relative_to("docs")
    name = str(path).lstrip(".")  # web servers hide folders such as .github
    return Path("repository", name) if path.suffix == ".md" else Path("source", f"{name}.md")


def address(page, path):
    """The URL of a file on a page. mdBook copies only the images in docs/, so the page embeds other images."""
    if path.suffix in IMAGES and not path.is_relative_to("docs"):
        return f"data:{mimetypes.guess_type(path)[0]};base64,{base64.b64encode(path.read_bytes()).decode()}"
    return os.path.relpath(location(path), location(page).parent)


def content(page):
    """The Markdown of a page, with links that work in the book."""

    def moved(link):
        return f"]({address(page, target(page, link['file']))}{link['anchor'] or ''})" if link["file"] else link[0]

    text = LINK.sub(moved, markdown(page)) if page.suffix == ".md" else markdown(page)
    return f'<div lang="ko">\n\n{text}\n</div>\n' if is_korean(page) else text


def is_korean(page):
    return page.name.endswith(".ko.md")


def parts():
    """(title, pages) for each section of the index, and for the Korean pages. Only the first column of a table lists pages."""
    group = None
    for level, title, text in SECTION.findall(markdown(INDEX)):
        group = title if level == "##" else group
        if pages := linked(INDEX, "\n".join(re.findall(r"^\|[^|]*", text, re.MULTILINE))):
            yield title if level == "##" else f"{group}: {title.lower()}", pages
    yield "한국어", [KOREAN_INDEX, *filter(is_korean, linked(KOREAN_INDEX))]


def reachable():
    """All files that links lead to, from the index on."""
    pages = [INDEX]
    for page in pages:
        pages.extend(path for path in linked(page) if path not in pages)
    return set(pages)


def item(name, text, path, children):
    """A chapter in mdBook's JSON. mdBook indents and folds only chapters that have a number."""
    for child in children:
        child["Chapter"]["number"] = [1, 1]
    return {
        "Chapter": dict(
            name=name, content=text, number=[1], sub_items=children, path=path, source_path=path, parent_names=[]
        )
    }


def chapters(pages, unplaced):
    """The chapters of those pages that are in `unplaced`, which then loses them. The README of a folder in docs/ lists its subchapters."""
    for page in filter(unplaced.__contains__, pages):
        unplaced.remove(page)
        children = []
        if page.match("docs/*/*/README.md"):
            children = [path for path in linked(page) if path.parent == page.parent]
        title = re.search(r"^# (.*)", markdown(page), re.MULTILINE)
        name = title[1].replace("`", "") if title else str(page)
        yield item(name, content(page), str(location(page)), list(chapters(children, unplaced)))


def book():
    """The book in mdBook's JSON. Exits if no index lists a page of docs/."""
    unplaced = reachable() | set(Path("docs").rglob("*.md")) - {Path("docs/SUMMARY.md")}
    items = list(chapters([INDEX], unplaced))
    for title, pages in parts():
        items += [{"PartTitle": title}, *chapters(pages, unplaced)]
    if missing := sorted(str(page) for page in unplaced if page.is_relative_to("docs") and page.is_file()):
        sys.exit(
            f"No index lists {', '.join(missing)}. Add a row to {INDEX}, {KOREAN_INDEX} or docs/internals/decisions/README.md."
        )
    others = sorted(unplaced, key=location)
    listing = "# Files of the repository\n\n" + "".join(f"- [`{path}`]({location(path)})\n" for path in others)
    return {
        "items": [
            *items,
            "Separator",
            item("Files of the repository", listing, "files.md", list(chapters(others, unplaced))),
        ]
    }


def install_mermaid():
    """Installs the script that draws the diagrams, unless it is up to date. mdBook then copies it into the site."""
    folder = Path(__file__).parent
    lock, installed = folder / "package-lock.json", folder / "node_modules" / ".yeoul-lock.json"
    if installed.exists() and installed.read_bytes() == lock.read_bytes():
        return
    if not shutil.which("npm"):
        sys.exit(
            "npm is missing. The site needs it once, to download Mermaid for the diagrams. Install Node.js with npm."
        )
    subprocess.run(
        ["npm", "ci", "--ignore-scripts", "--loglevel=error", "--no-audit", "--no-fund"],
        cwd=folder,
        stdout=sys.stderr,
        check=True,
    )
    shutil.copy(lock, installed)


# mdBook first calls the program with `supports RENDERER`, and the exit code 0 means yes.
if __name__ == "__main__" and len(sys.argv) == 1:
    context, _ = json.load(sys.stdin.buffer)
    if context["mdbook_version"].startswith("0.4."):
        sys.exit("The site needs mdBook 0.5. Install it with: cargo install --locked mdbook@0.5.2")
    os.chdir(context["root"])
    install_mermaid()
    json.dump(book(), sys.stdout)
