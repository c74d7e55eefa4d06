"""Runs Doxygen on the public headers, and writes the index of the C++ API and the fields of structs from its XML."""

import hashlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from pages import DOCS, TOP, escaped

FOLDER = TOP / "build/site-doxygen"
ADDRESS = "reference/cpp"  # of Doxygen's pages in the site


def build() -> None:
    """Builds Doxygen's pages and XML in FOLDER, unless their inputs are unchanged."""
    digest = hashlib.sha256(subprocess.run(["doxygen", "--version"], capture_output=True, check=True).stdout)
    digest.update(str(sorted(DOCS.glob("*/*.md"))).encode())
    for file in sorted([*TOP.glob("include/**/*"), *TOP.glob("examples/**/*"), *DOCS.glob("site/doxygen/*")]):
        if file.is_file():
            digest.update(bytes(file) + file.read_bytes())
    stamp = FOLDER / "inputs"
    if stamp.is_file() and stamp.read_text() == digest.hexdigest():
        return
    version = re.findall(r'#define COVEY_VERSION "(.*)"', (TOP / "include/covey/core/config.hpp").read_text("utf-8"))[0]
    settings = [f"-DFOLDER={FOLDER}", f"-DVERSION={version}", "-DMANUAL=../../"]
    subprocess.run(["cmake", *settings, "-P", DOCS / "site/doxygen/reference.cmake"], check=True)
    stamp.write_text(digest.hexdigest())


def compound(identifier: str) -> Element:
    return ElementTree.parse(FOLDER / f"xml/{identifier}.xml").getroot()[0]


def compounds(kind: str) -> dict[str, str]:
    """Returns the identifiers of the structs or groups, by name."""
    index = ElementTree.parse(FOLDER / "xml/index.xml")
    return {each.findtext("name", ""): each.attrib["refid"] for each in index.findall(f"compound[@kind='{kind}']")}


def plain(element: Element | None) -> str:
    return "" if element is None else " ".join("".join(element.itertext()).split())


def prose(element: Element | None) -> str:
    """Returns a comment as one line of Markdown."""

    def pieces(node: Element) -> Iterator[str]:
        if node.tag == "computeroutput":
            yield f"`{plain(node)}`"
            return
        yield escaped(node.text or "")
        for child in node:
            yield from pieces(child)
            yield (" " if child.tag == "para" else "") + escaped(child.tail or "")

    return "" if element is None else " ".join("".join(pieces(element)).split())


def link(name: str, target: str, root: str) -> str:
    return f'<a href="{root}{ADDRESS}/{target}"><code>{escaped(name)}</code></a>'


def fields(name: str, root: str) -> str:
    """Lists the fields of a struct in the order that designated initializers need. `root` leads from the page to the top of the site."""
    identifier = compounds("struct").get(name)
    if not identifier:
        raise LookupError(f"the public headers have no struct {name}")
    members = compound(identifier).findall(".//memberdef[@kind='variable'][@prot='public'][@static='no']")
    members.sort(key=lambda member: int(member.findall("location")[0].attrib["line"]))
    rows: list[tuple[list[str], str]] = []
    for member in members:
        value = plain(member.find("initializer")).replace("std::chrono::", "").removeprefix("{}")
        code = f"{plain(member.find('type'))} {member.findtext('name')}{plain(member.find('argsstring'))} {value}".strip()
        text = f"{prose(member.find('briefdescription'))} {prose(member.find('detaileddescription'))}".strip()
        if rows and rows[-1][1] == text:  # one comment for several fields
            rows[-1][0].append(f"`{code}`")
        else:
            rows.append(([f"`{code}`"], text))
    entries = [f"{', '.join(codes)}\n:   {text[:1].upper()}{text[1:]}" for codes, text in rows]
    return "\n\n".join([f"The fields of {link(name, identifier + '.html', root)}, in order:", *entries])


def names(group: Element, root: str) -> Iterator[str]:
    """Yields a link to each class, concept and other name of a module that Doxygen shows. Overloads count once."""
    page = f"{group.attrib['id']}.html"
    text = (FOLDER / "html" / page).read_text("utf-8")
    targets = {plain(each): f"{each.attrib['refid']}.html" for each in group if each.tag in ("innerclass", "innerconcept")}
    targets = {name: target for name, target in targets.items() if (FOLDER / "html" / target).is_file()}
    for member in group.iter("memberdef"):
        anchor = member.attrib["id"].rsplit("_1", 1)[1]
        if f' id="{anchor}"' in text:
            targets.setdefault(plain(member.find("qualifiedname")) or plain(member.find("name")), f"{page}#{anchor}")
    yield from (link(name, targets[name], root) for name in sorted(targets) if "operator" not in name and "<" not in name)


def index(root: str) -> str:
    """Lists the names of each module, so that the site's search finds them."""
    blocks = [f'<a href="{root}{ADDRESS}/index.html">Open the whole reference</a>, or choose a name below.']
    for _, identifier in sorted(compounds("group").items()):
        group = compound(identifier)
        blocks += [f"## {escaped(plain(group.find('title')))}", f'<a href="{root}{ADDRESS}/{identifier}.html">Overview and design</a>']
        blocks.append(", ".join(names(group, root)))
    return "\n\n".join(blocks)


def html_files() -> Iterator[tuple[Path, str]]:
    """Yields each file of Doxygen's pages, with its path in the site."""
    for file in sorted((FOLDER / "html").rglob("*")):
        if file.is_file():
            yield file, f"{ADDRESS}/{file.relative_to(FOLDER / 'html').as_posix()}"
