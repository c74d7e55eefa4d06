"""Renders stored benchmark results as docs/benchmarks.md and as the README's headline table. Used by all.py."""

import csv
import re
import statistics
from collections.abc import Iterable, Sequence
from operator import itemgetter
from pathlib import Path

Row = dict[str, str]

BENCH = Path(__file__).resolve().parent
RESULTS = BENCH / "results.csv"
# Figures without a goal are stored, but shown only if they match this.
ALSO_SHOWN = re.compile(r"x256 rate$|: mixed at |^fsync |^steps, one")
# Label, program, and a pattern for the figure's name. The first match is used.
HEADLINES = [
    ("Call round trip, shared memory", "call", r"by memory, polling x1 p50"),
    ("Call round trip, loopback TCP", "call", r"polling x1 p50"),
    ("Call rate, shared memory", "call", r"by memory, polling x256 rate"),
    ("`map` efficiency, 1 s functions on 16 workers", "efficiency", r"8x2 memory: map at 1000 ms"),
    ("One thread: {name}", "fork_join", r"fib\(.*"),
    ("Local actor call", "actor", r"ask"),
    ("`get` of 1 GiB from a process on the same host", "object", r"get 1024 MiB of another process"),
]


def read(path: Path) -> list[Row]:
    with path.open(newline="", encoding="utf-8") as file:
        return list(csv.DictReader(file))


def store(new: list[Row]) -> None:
    """Replaces the stored rows of every program that occurs in `new`."""
    programs = {row["program"] for row in new}
    rows = [row for row in read(RESULTS) if row["program"] not in programs] + new
    with RESULTS.open("w", newline="", encoding="utf-8") as file:
        writer = csv.DictWriter(file, list(new[0]), lineterminator="\n")
        writer.writeheader()
        writer.writerows(sorted(rows, key=itemgetter("program")))


def grouped(rows: Iterable[Row], *columns: str) -> dict[tuple[str, ...], list[Row]]:
    groups: dict[tuple[str, ...], list[Row]] = {}
    for row in rows:
        groups.setdefault(tuple(row[column] for column in columns), []).append(row)
    return groups


def markdown(header: Sequence[str], lines: Iterable[Sequence[str]]) -> str:
    return "\n".join("|" + "|".join(cells) + "|" for cells in [header, ["---"] * len(header), *lines])


def quantity(value: float, unit: str) -> str:
    number = f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
    return f"{number} {'µs' if unit == 'us' else unit}".strip()


def ratio(samples: list[Row]) -> float | None:
    """Returns covey's figure divided by the baseline's, if the goal is a ratio and the baseline was measured."""
    ratios = [float(row["covey"]) / float(row["peer"]) for row in samples if row["goal"].endswith(" x") and float(row["peer"]) > 0]
    return statistics.median(ratios) if ratios else None


def cell(samples: list[Row]) -> str:
    if not samples:
        return "not measured"
    goal, unit = samples[0]["goal"], samples[0]["unit"]
    text = quantity(statistics.median(float(row["covey"]) for row in samples), unit)
    if (relative := ratio(samples)) is not None:
        text += f" ({relative:.2f}x)"
    elif goal.endswith(" x") and unit != "x":
        return f"{text} (baseline not measured)"
    missed = sum(row["met"] == "NO" for row in samples)
    return f"**{text}**" if 2 * missed >= len(samples) else text


def table(rows: list[Row]) -> str:
    """Formats one program's figures, with a column per compiler and missed goals in bold."""
    compilers = [compiler for (compiler,) in grouped(rows, "compiler")]
    shown = [row for row in rows if row["goal"] or ALSO_SHOWN.search(row["benchmark"])]
    threads_vary = any(len(grouped(same, "threads")) > 1 for same in grouped(shown, "benchmark").values())
    lines = []
    for (name, threads, goal), samples in grouped(shown, "benchmark", "threads", "goal").items():
        label = f"{name}, {threads} threads" if threads_vary and threads != "1" else name
        limit = re.sub(r" x$", "x", goal).replace("<= ", "≤").replace(">= ", "≥").partition(" ")[0]
        lines.append([label, *(cell([row for row in samples if row["compiler"] == c]) for c in compilers), limit or "none"])
    return markdown(["Figure", *compilers, "Goal"], lines)


def provenance(rows: list[Row]) -> str:
    runs = grouped(rows, "commit", "hardware", "note")
    return "\n\n".join(
        ("All figures" if len(runs) == 1 else ", ".join(f"`{program}`" for (program,) in grouped(same, "program")))
        + f": commit `{commit}`, on {hardware}. {note}".rstrip()
        for (commit, hardware, note), same in runs.items()
    )


def section(rows: list[Row], program: str, plots: list[str]) -> str:
    own = [row for row in rows if row["program"] == program]
    if not own:
        return "Not measured."
    commands = "\n".join(command for (command,) in grouped(own, "command"))
    images = [f"![Plot of the {program} results](../bench/plots/{program}_{plot}.svg)" for plot in plots]
    return "\n\n".join([f"```sh\n{commands}\n```", table(own), *images])


def headlines(rows: list[Row]) -> str:
    lines, used = [], []
    for label, program, pattern in HEADLINES:
        matches = [row for row in rows if row["program"] == program and row["goal"] and re.fullmatch(pattern, row["benchmark"])]
        for row in matches[:1]:
            relative = ratio([row])
            baseline = " " if relative is None else f"{relative:.2f}x the time of {row['peer_name']}"
            lines.append([label.format(name=row["benchmark"]), quantity(float(row["covey"]), row["unit"]), baseline])
            used.append(row)
    setups = "; ".join(", ".join(setup) for setup in grouped(used, "hardware", "compiler"))
    return markdown(["Benchmark", "covey", "Compared with"], lines) + f"\n\nMeasured on {setups}."


def generated(rows: list[Row]) -> dict[Path, str]:
    """Returns the text of each generated file. In the template, {{PROGRAM PLOT...}} stands for a program's results."""
    template = (BENCH / "page.md.in").read_text("utf-8").replace("{{provenance}}", provenance(rows))
    placeholder = re.compile(r"\{\{(\w+)([\w ]*)\}\}")
    described = {match[1] for match in placeholder.finditer(template)}
    for (program,) in grouped(rows, "program"):
        if program not in described:
            template += f"\n## {program}\n\n{section(rows, program, [])}\n"
    readme = BENCH.parent / "README.md"
    block = re.compile(r"(?<=<!-- figures -->\n).*?(?=<!-- /figures -->)", re.DOTALL)
    return {
        BENCH.parent / "docs/benchmarks.md": placeholder.sub(lambda match: section(rows, match[1], match[2].split()), template),
        readme: block.sub(lambda _: f"\n{headlines(rows)}\n", readme.read_text("utf-8")),
    }
