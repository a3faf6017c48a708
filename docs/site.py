#!/usr/bin/env python3
"""Builds the documents into a site with search, and fails if one of its links is broken. Usage: site.py FOLDER

The order of the pages is that of the tables in guide/README.md. A link to a file outside of `docs` leads below
REPOSITORY_URL, such as https://example.org/tidegate/blob/main. Without that variable it becomes plain text.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

DOCS = Path(__file__).resolve().parent
LINK = re.compile(r"\[((?:[^\[\]]|\[[^\]]*\])*)\]\(([^)\s]+)\)")
# The preprocessor `index` would rename README.md, and not the links to it.
SETTINGS = """
[book]
title = "Tidegate"
[build]
use-default-preprocessors = false
[output.html]
no-section-label = true
fold.enable = true
print.enable = false
"""
FIRST_PAGE = """# Tidegate

A distributed, durable event log that anybody uses with plain HTTP and WebSocket.

[Get started](guide/getting-started.md), [set up a production cluster](guide/production.md), or see
[all pages](guide/README.md).
"""


def relinked(page):
    def replace(link):
        text, target = link.groups()
        path = Path(os.path.normpath(page.parent / target))
        if "://" in target or path.is_relative_to(DOCS):
            return link[0]
        repository = os.environ.get("REPOSITORY_URL")
        return f"[{text}]({repository}/{path.relative_to(DOCS.parent)})" if repository else text

    return LINK.sub(replace, page.read_text())


def summary():
    """The table of contents. It must have each page."""

    def entry(page, indent=""):
        listed.add(page)
        return f"{indent}- [{page.read_text().splitlines()[0].removeprefix('# ')}]({page.relative_to(DOCS)})"

    listed = {DOCS / "guide/README.md"}
    lines = ["[Tidegate](index.md)", "[All pages](guide/README.md)"]
    for line in (DOCS / "guide/README.md").read_text().splitlines():
        lines += [line[1:]] if line.startswith("## ") else []
        for _, target in LINK.findall(line) if line.startswith("| [") else []:
            page = (DOCS / "guide" / target).resolve()
            lines += [entry(page)] if page not in listed else []
            if page.name == "README.md":
                lines += [entry(other, "  ") for other in sorted(set(page.parent.glob("*.md")) - listed)]
    if missing := set(DOCS.rglob("*.md")) - listed:
        sys.exit(f"guide/README.md lacks: {', '.join(page.name for page in missing)}")
    return "\n".join(lines)


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.ids = set()
        self.links = []
        self.feed(path.read_text())

    def handle_starttag(self, _tag, attributes):
        self.ids |= {value for name, value in attributes if name == "id"}
        self.links += [value for name, value in attributes if name in ("href", "src")]


def broken_links(site):
    pages = {path: Page(path) for path in site.rglob("*.html") if path.name != "404.html"}
    for path, page in pages.items():
        for link in filter(lambda link: not link.scheme, map(urlsplit, page.links)):
            target = (path.parent / unquote(link.path)).resolve() if link.path else path
            if not target.exists() or (link.fragment and unquote(link.fragment) not in pages[target].ids):
                yield f"{path.relative_to(site)}: {link.geturl()}"


def main():
    site = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as name:
        source = Path(name, "src")
        shutil.copytree(DOCS, source, ignore=shutil.ignore_patterns("*.py"))
        for page in DOCS.rglob("*.md"):
            (source / page.relative_to(DOCS)).write_text(relinked(page))
        (source / "SUMMARY.md").write_text(summary())
        (source / "index.md").write_text(FIRST_PAGE)
        Path(name, "book.toml").write_text(SETTINGS)
        subprocess.run(["mdbook", "build", name, "--dest-dir", site], check=True)

    if broken := list(broken_links(site)):
        sys.exit("\n".join(["broken links:", *broken]))
    print(f"{site / 'index.html'}: no link is broken")


if __name__ == "__main__":
    main()
