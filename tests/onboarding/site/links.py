"""Finds the dead links in a folder of HTML pages."""

import os
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    """The anchors of a page, and (tag, URL) of its links, images, scripts and styles."""

    def __init__(self, path):
        super().__init__()
        self.anchors, self.links = {""}, set()
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        self.anchors.update(value for name, value in attributes if name == "id")
        self.links.update((tag, value) for name, value in attributes if name in ("href", "src") and tag != "base")


def dead_links(folder):
    """A line for each missing file, missing anchor and resource from another host. It does not follow links to other hosts."""
    files = {path for path in folder.rglob("*") if path.is_file()}
    pages = {path: Page(path) for path in files if path.suffix == ".html"}

    def works(path, tag, url):
        if url.scheme or url.netloc:
            return tag == "a" or url.scheme == "data"
        target = Path(os.path.normpath(path.parent / unquote(url.path))) if url.path else path
        return unquote(url.fragment) in pages[target].anchors if target in pages else target in files

    return sorted(
        f"{path.relative_to(folder)}: {unquote(url)}"
        for path, page in pages.items()
        for tag, url in page.links
        if not works(path, tag, urlsplit(url))
    )
