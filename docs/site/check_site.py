"""Checks a built site: each link leads to a file and an anchor in it, and no page loads anything from another host.

Usage: check_site.py FOLDER
"""

import html
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote

REFERENCE = re.compile(r'<(\w+)\s(?:[^<>]*?\s)?(?:href|src)="([^"]*)"')
TAG = re.compile(r"<\w+\s[^<>]*>")
NAME = re.compile(r'\s(?:id|name)="([^"]*)"')


def problems(site: Path) -> Iterator[str]:
    texts = {str(page): page.read_text("utf-8") for page in sorted(site.rglob("*.html")) if page != site / "404.html"}
    anchors = {page: {html.unescape(name) for name in NAME.findall(" ".join(TAG.findall(text)))} for page, text in texts.items()}
    if not texts:
        yield f"{site} has no pages"
    for page, text in texts.items():
        for tag, reference in sorted(set(REFERENCE.findall(text))):
            if re.match(r"[a-z]+:|//", reference):
                if tag != "a" and not reference.startswith(("data:", "javascript:")):
                    yield f"{page}: loads {reference} from another host"
                continue
            path, _, anchor = unquote(html.unescape(reference)).partition("#")
            target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
            if target not in texts and not os.path.exists(target):
                yield f"{page}: link to missing file {reference}"
            elif anchor and target in anchors and anchor not in anchors[target]:
                yield f"{page}: link to missing anchor {reference}"


if __name__ == "__main__":
    sys.exit("\n".join(problems(Path(sys.argv[1]).resolve())) or 0)
