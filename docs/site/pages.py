"""Maps the repository's files to the pages of the site. Links between Markdown files are relative, so they work in both."""

import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote

TOP = Path(__file__).resolve().parents[2]
DOCS = TOP / "docs"
IMAGES = (".svg", ".png")
# Code is matched too, so that what looks like a link inside it is left alone.
LINK = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`|\]\((?P<target>(?![a-z]+:)[^)\s#]+)(?P<anchor>#[^)\s]*)?\)", re.MULTILINE | re.DOTALL)
LANGUAGES = {".hpp": "cpp", ".ipp": "cpp", ".cu": "cuda", ".service": "ini", "": "sh", ".txt": "cmake"}

Navigation = list[dict[str, Any]]


def escaped(text: str) -> str:
    """Returns plain text as Markdown."""
    return re.sub(r"([\\*_\[\]|])", r"\\\1", text).replace("&", "&amp;").replace("<", "&lt;")


def is_in_manual(file: Path) -> bool:
    return DOCS in file.parents and file.relative_to(DOCS).parts[0] not in ("code", "site")


def address(file: Path) -> str:
    """Returns the path of a file's page, or of the picture, among the sources of the site."""
    if is_in_manual(file):
        return file.relative_to(DOCS).as_posix()
    path = "/".join(["source", *(part.lstrip(".") for part in file.relative_to(TOP).parts)])  # MkDocs ignores hidden files
    return f"{path}/README.md" if file.is_dir() else path if file.suffix in (".md", *IMAGES) else f"{path}.md"


def linked_file(source: Path, target: str) -> Path:
    file = ((source if source.is_dir() else source.parent) / unquote(target)).resolve()
    if not file.exists() or (file != TOP and TOP not in file.parents):
        raise LookupError(f"{source} links to {target}, which is not in the repository")
    return file / "README.md" if (file / "README.md").is_file() else file


def replace_links(source: Path, text: str, new_target: Callable[[Path], str]) -> str:
    def replace(link: re.Match[str]) -> str:
        return f"]({new_target(linked_file(source, link['target']))}{link['anchor'] or ''})" if link["target"] else link[0]

    return LINK.sub(replace, text)


def relinked(source: Path, text: str) -> str:
    """Returns Markdown whose links lead to pages of the site."""
    return replace_links(source, text, lambda file: os.path.relpath(address(file), os.path.dirname(address(source)) or "."))


def unescaped_pipes(text: str) -> str:
    """GitHub needs a backslash before a `|` in the code of a table's cell, which MkDocs would show."""
    lines = text.split("\n")
    code = re.compile(r"`[^`]*`")
    return "\n".join(code.sub(lambda found: found[0].replace("\\|", "|"), line) if line.startswith("|") else line for line in lines)


def markdown(file: Path) -> str:
    """Returns the page of a Markdown file, a folder or a source file."""
    if file.suffix == ".md":
        return file.read_text("utf-8")
    title = f"# {escaped(file.relative_to(TOP).as_posix())}\n\n"
    if file.is_dir():
        names = sorted(child.name for child in file.iterdir() if not child.name.startswith((".", "__pycache__")))
        return title + "".join(f"- [`{name}`]({name})\n" for name in names)
    return f"{title}`````{LANGUAGES.get(file.suffix, file.suffix[1:])}\n{file.read_text('utf-8').rstrip()}\n`````\n"


def is_text(file: Path) -> bool:
    """Whether a page has prose, in which links count."""
    return file.is_dir() or file.suffix == ".md"


def linked_sources() -> Iterator[Path]:
    """Yields the files outside the manual that it links to, also through other such files."""
    waiting = [page for page in sorted(DOCS.rglob("*.md")) if is_in_manual(page)]
    seen = set(waiting)
    while waiting:
        page = waiting.pop()
        for link in LINK.finditer(markdown(page)):
            if link["target"] and (file := linked_file(page, link["target"])) not in seen and not is_in_manual(file):
                seen.add(file)
                waiting += [file] if is_text(file) else []
                yield file


def navigation(index: str) -> Navigation:
    """Returns MkDocs' `nav`. Each `##` of the index is a tab, each `###` a section in it, and each `- [Title](PAGE)` a page."""
    tabs: Navigation = [{"Home": "README.md"}]
    tab: Navigation = []
    entries = tab
    for level, heading, title, target in re.findall(r"^(###?) (.*)$|^- \[(.*?)\]\((.*?)\)", index, re.MULTILINE):
        if level == "##":
            tab = entries = []
            tabs.append({heading: tab})
        elif level:
            entries = []
            tab.append({heading: entries})
        else:
            entries.append({title.replace("`", ""): address(linked_file(DOCS, target))})
    return tabs
