"""Writes the reference of peerd's commands from what `peerd COMMAND --help` prints."""

import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pages import escaped

SECTION = re.compile(r"^([A-Z]\w+|Options .*):\n((?:  .*\n)+)", re.MULTILINE)
ENTRY = re.compile(r"^  (\S+(?: \S+)?)(.*\n(?:   .*\n)*)", re.MULTILINE)
NOTE = re.compile(r" ?\[(required|-?[\d.]+ to [^]]+|(?:one of|default|variable|needs|not with): [^]]+)\]")


@dataclass(frozen=True)
class Option:
    """An option such as `-n,--peers N`, or a positional argument."""

    name: str
    text: str
    notes: tuple[str, ...]
    heading: str  # empty unless it stands under a heading of its own


@dataclass
class Command:
    path: tuple[str, ...]
    summary: str
    usage: str
    options: list[Option]
    groups: dict[str, list["Command"]]
    footer: str

    @property
    def name(self) -> str:
        return " ".join(("peerd", *self.path))

    def walk(self) -> Iterator["Command"]:
        yield self
        for group in self.groups.values():
            for command in group:
                yield from command.walk()


def read(peerd: Path, *path: str) -> Command:
    text = subprocess.run([peerd, *path, "--help"], capture_output=True, text=True, check=True).stdout
    head = re.match(r"(.*?)\nUsage: (.*?)\n", text, re.DOTALL)
    if not head:
        raise ValueError(f"the help of peerd {' '.join(path)} has no line that begins with `Usage:`")
    rest = text[head.end() :]
    command = Command(path, " ".join(head[1].split()), head[2], [], {}, SECTION.sub("", rest).strip("\n"))
    for heading, body in SECTION.findall(rest):
        for name, words in ENTRY.findall(body):
            words = " ".join(words.split())
            if not heading.startswith(("Options", "Arguments")):
                command.groups.setdefault(heading, []).append(read(peerd, *path, name))
            elif name != "-h,--help":
                command.options.append(Option(name, NOTE.sub("", words), tuple(NOTE.findall(words)), heading if " " in heading else ""))
    return command


def common_options(top: Command) -> list[Option]:
    """Returns the options that most commands have, with the same meaning."""
    leaves = [command for command in top.walk() if not command.groups]
    counts = Counter(option for command in leaves for option in command.options)
    return [option for option, count in counts.items() if 2 * count > len(leaves)]


def prose(text: str) -> str:
    """Returns help text as Markdown, with its options as code."""
    pieces = re.split(r"(`[^`]*`|(?<![\w-])--[a-z][a-z-]*)", text)
    return "".join(f"`{piece.strip('`')}`" if i % 2 else escaped(piece) for i, piece in enumerate(pieces))


def definitions(options: list[Option]) -> Iterator[str]:
    heading = ""
    for option in options:
        if option.heading != heading:
            heading = option.heading
            yield f"**{prose(heading)}:**"
        notes = f" *({prose('; '.join(option.notes))})*" if option.notes else ""
        yield f"`{option.name.replace(',--', ', --')}`\n:   {prose(option.text)}{notes}"


def link(command: Command) -> str:
    return f"[`{command.name}`](#{command.name.replace(' ', '-')})"


def overview(commands: list[Command]) -> str:
    return "\n".join(["| Command | Purpose |", "| --- | --- |", *(f"| {link(each)} | {prose(each.summary)} |" for each in commands)])


def section(command: Command, common: list[Option]) -> Iterator[str]:
    yield f"### {command.name}"
    yield f"{prose(command.summary)}."
    yield from map(overview, command.groups.values())
    if not command.groups:
        yield f"```text\n{command.usage}\n```"
    has_common = set(common) <= set(command.options)
    yield from definitions([option for option in command.options if not has_common or option not in common])
    if has_common:
        yield "It also takes the [common options](#common-options)."
    if command.footer:
        yield f"```text\n{command.footer}\n```"


def markdown(top: Command) -> str:
    common = common_options(top)
    blocks = ["## Common options", *definitions(common)]
    for heading, group in top.groups.items():
        blocks += [f"## {heading}", overview(group)]
        blocks += [block for command in group for each in command.walk() for block in section(each, common)]
    blocks += ["## Examples and exit codes", *definitions(top.options), f"```text\n{top.footer}\n```"]
    return "\n\n".join(blocks)
