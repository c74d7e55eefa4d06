"""MkDocs' hooks. They add the navigation, the linked files of the repository, and what is generated from the source.

A line `<!-- generate: WHAT -->` in a page is replaced. WHAT is `commands`, `cpp`, or `fields` and the full name of a struct.
"""

import os
import re
from pathlib import Path

import commands
import cpp_api
import pages
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

# The files outside the manual, by their address in the site.
sources: dict[str, Path] = {}


def on_config(config: MkDocsConfig) -> None:
    cpp_api.build()
    config.nav = pages.navigation((pages.DOCS / "README.md").read_text("utf-8"))


def on_files(files: Files, config: MkDocsConfig) -> None:
    sources.update((pages.address(file), file) for file in pages.linked_sources())
    copied = [*((pages.DOCS / "site" / name, name) for name in ("style.css", "search.js")), *cpp_api.html_files()]
    for address, file in sources.items():
        if file.suffix in pages.IMAGES:
            copied.append((file, address))
        else:
            files.append(File.generated(config, address, content=pages.markdown(file), inclusion=InclusionLevel.NOT_IN_NAV))
    for file, address in copied:
        files.append(File.generated(config, address, abs_src_path=str(file)))


def generated(words: list[str], root: str) -> str:
    if words == ["commands"]:
        return commands.markdown(commands.read(Path(os.environ["COVEY_SITE_PEERD"])))
    if words == ["cpp"]:
        return cpp_api.index(root)
    if len(words) == 2 and words[0] == "fields":
        return cpp_api.fields(words[1], root)
    raise LookupError(f"cannot generate `{' '.join(words)}`; docs/site/hooks.py lists the choices")


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    address = page.file.src_uri
    source = sources.get(address, pages.DOCS / address)
    if source.suffix != ".md" or pages.TOP / "include" in source.parents:
        page.meta["search"] = {"exclude": True}  # code and design notes would crowd out the manual
    if not pages.is_text(source):
        page.meta["hide"] = ["navigation", "toc"]
        return markdown
    root = "../" * address.count("/")
    try:
        markdown = pages.unescaped_pipes(pages.relinked(source, markdown))
        return re.sub(r"(?m)^<!-- generate: (.*) -->$", lambda line: generated(line[1].split(), root), markdown)
    except LookupError as error:
        raise PluginError(f"{address}: {error}") from error
