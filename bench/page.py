"""Renders stored benchmark results as docs/reference/benchmarks.md and as the README's headline figures. Used by all.py."""

import csv
import re
import statistics
from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from pathlib import Path

import comparisons

Row = dict[str, str]

BENCH = Path(__file__).resolve().parent
RESULTS = BENCH / "results.csv"
# Figures with neither a goal nor a baseline are stored, but shown only if they match this.
ALSO_SHOWN = re.compile(
    r": mixed at |^calls: utilization|^the same, only|: one process$|: threads at |never talk|^(CPU|elapsed) time at |^round trip, set to "
)
# A figure that is its own baseline.
NEVER_SHOWN = "fsync of the disk"
# Programs with too many comparisons for a table. It shows those with a goal, and the plot shows all.
ONLY_GOALS = {"group_collectives"}
# Patterns in a figure's stored name, and what is shown instead. The table's header or the text above it states the rest.
SHORTER = {
    r"^by memory, |, beside .*| over TCP$| by a peer in a second|^2,000 inputs of 1 ms, |(?<= takes 100), 2 processes": "",
    r"utilisation but for first and last twentieth": "utilization",
    r"questions": "steal requests",
    r"number (\d+) takes 100": r"slow input \1",
    r"two processes are faster by": "speed-up on two processes",
    r"two processes, of the time of one with two threads": "time against two threads",
    r"two searches that never talk are faster by": "speed-up of two independent searches, without covey",
    r"^4 stages on (\d+) workers with": r"\1 workers,",
    r"^step with two hidden layers of": "width",
    r"^PPO, |, against the pool$": "",
    r"the fabric's thread while it is connected and idle": "idle connected thread",
}
# The end of a figure's name that becomes a column, in tables without a baseline.
COLUMN = re.compile(r" at (\d+ (?:peers|ms|us))$")
MIN_RUNS = 3
# The other programs repeat their measurements at least MIN_RUNS times by default.
MEASURE_ONCE = {"efficiency", "idle", "spread"}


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
    number = f"{value:,.0f}" if abs(value) >= 100 else f"{value:.4g}" if value < 0 else f"{value:.3g}"
    return number + (unit[-2:] if unit in ("/s", "1/s") else f" {'µs' if unit == 'us' else unit}".rstrip())


def median(samples: list[Row], column: str) -> float:
    return statistics.median(float(row[column]) for row in samples)


def figure(samples: list[Row], column: str) -> str:
    return quantity(median(samples, column), samples[0]["unit"])


def has_baseline(row: Row) -> bool:
    return float(row["peer"]) != 0


def setup(row: Row) -> tuple[str, str]:
    """Returns the processes and transport of a comparison, and the baseline's name. Both are empty without a baseline."""
    if not has_baseline(row):
        return "", ""
    found = comparisons.setup_of(row["program"], row["benchmark"], row["peer_name"])
    return (found.text, found.shown_as or found.baseline) if found else ("Setup not described", row["peer_name"])


def undescribed(rows: list[Row]) -> Iterator[str]:
    """Yields a message for each comparison whose processes and transport are unknown."""
    for program, name, baseline in grouped(filter(has_baseline, rows), "program", "benchmark", "peer_name"):
        if comparisons.setup_of(program, name, baseline) is None:
            yield f'{program}: "{name}" against {baseline} has no setup; add it to SETUPS in bench/comparisons.py'


def runs(samples: list[Row]) -> int:
    """Returns a lower bound of the runs behind a figure. Simulations are deterministic, so their seeds do not count."""
    total = 0
    for row in samples:
        given = re.search(r"--(?:repeat|rounds|seeds) (\d+)", row.get("command", ""))
        default = 1 if row["program"] in MEASURE_ONCE else MIN_RUNS
        total += int(given[1]) if given and not row["program"].endswith("_sim") else default
    return total


def few_runs(samples: list[Row]) -> str:
    count = runs(samples)
    return "" if count >= MIN_RUNS else "1 run" if count == 1 else f"{count} runs"


def differences(row: Row) -> list[str]:
    return comparisons.differences_of(row["program"], row["benchmark"]) if has_baseline(row) else []


def joined(*parts: str) -> str:
    return "; ".join(filter(None, parts))


def ratio(samples: list[Row]) -> str:
    """Formats covey's figure divided by the baseline's. Negative figures have no ratio."""
    return f"{median(samples, 'covey') / median(samples, 'peer'):.2f}x" if median(samples, "peer") > 0 else ""


def outcome(samples: list[Row]) -> str:
    """Formats the ratio, and marks a loss. Rates should be high, and all other figures low."""
    ours, theirs = median(samples, "covey"), median(samples, "peer")
    is_worse = ours < theirs if samples[0]["unit"].endswith("/s") else ours > theirs
    return ", ".join(filter(None, [ratio(samples), "worse" if is_worse else ""])) or "no worse"


def cell(samples: list[Row]) -> str:
    text = figure(samples, "covey")
    if samples[0]["goal"].endswith(" x") and samples[0]["unit"] != "x" and not has_baseline(samples[0]):
        return f"{text} (baseline not measured)"
    missed = sum(row["met"] == "NO" for row in samples)
    return f"**{text}**" if 2 * missed >= len(samples) else text


def goal(row: Row) -> str:
    return re.sub(r" x$", "x", row["goal"]).replace("<= ", "≤").replace(">= ", "≥").partition(" ")[0] or "none"


def shown_name(row: Row) -> str:
    name = row["benchmark"]
    for pattern, replacement in SHORTER.items():
        name = re.sub(pattern, replacement, name)
    return name


def table(rows: list[Row]) -> str:
    """Formats one program's figures, with a table for each baseline and setup, and missed goals in bold."""
    shown = [r for r in rows if (r["goal"] or has_baseline(r) or ALSO_SHOWN.search(r["benchmark"])) and r["benchmark"] != NEVER_SHOWN]
    shown = [r for r in shown if r["goal"] or r["program"] not in ONLY_GOALS]
    threads_vary = any(len(grouped(same, "threads")) > 1 for same in grouped(shown, "benchmark").values())
    compilers_vary = len(grouped(shown, "compiler")) > 1

    # The samples of each line, by column.
    lines: dict[tuple[tuple[str, str], str, str], dict[str, list[Row]]] = {}
    for row in shown:
        name = shown_name(row)
        column = None if has_baseline(row) else COLUMN.search(name)
        label = joined(name[: column.start()] if column else name, *differences(row), row["compiler"] if compilers_vary else "")
        line = lines.setdefault((setup(row), label, row["threads"] if threads_vary else ""), {})
        line.setdefault(column[1].replace("us", "µs") if column else "covey", []).append(row)

    # If no figure has a baseline and all have equally few runs, the headers say so instead of every line.
    run_counts = {few_runs(samples) for columns in lines.values() for samples in columns.values()}
    common_runs = run_counts.pop() if len(run_counts) == 1 and not any(map(has_baseline, shown)) else ""

    tables: dict[tuple[str, ...], list[list[str]]] = {}
    for ((text, baseline), label, threads), columns in lines.items():
        first = next(iter(columns.values()))
        header = [text or joined("Figure", common_runs), *(["Threads"] if threads else []), *columns, *([baseline, "Ratio"] if text else []), "Goal"]
        own_runs = "" if common_runs else few_runs(min(columns.values(), key=runs))
        cells = [joined(label, own_runs), *([threads] if threads else []), *map(cell, columns.values())]
        cells += [figure(first, "peer"), ratio(first) or outcome(first)] if text else []
        cells.append(", ".join(dict.fromkeys(goal(samples[0]) for samples in columns.values())))
        tables.setdefault(tuple(header), []).append(cells)
    return "\n\n".join(markdown(header, body) for header, body in tables.items())


def provenance(rows: list[Row]) -> str:
    paragraphs = []
    for (hardware, compiler), on_machine in grouped(rows, "hardware", "compiler").items():
        commits = [
            ", ".join(program for (program,) in grouped(same, "program")) + f": `{commit}`. {note}".rstrip()
            for (commit, note), same in grouped(on_machine, "commit", "note").items()
        ]
        paragraphs.append(f"{hardware}, {compiler}:\n\n" + "\n".join(f"- {line}" for line in commits))
    return "\n\n".join(paragraphs)


def section(rows: list[Row], program: str, plots: list[str]) -> str:
    own = [row for row in rows if row["program"] == program]
    if not own:
        return "Not measured."
    commands = ", ".join(f"`{command}`" for (command,) in grouped(own, "command"))
    images = [f"![Plot of the {program} results](../../bench/plots/{program}_{plot}.svg)" for plot in plots]
    return "\n\n".join([f"{commands}:", table(own), *images])


def samples_of(rows: list[Row], program: str, name: str) -> list[Row]:
    """Returns the samples of a figure's first thread count and compiler."""
    matches = [row for row in rows if (row["program"], row["benchmark"]) == (program, name)]
    return next(iter(grouped(matches, "threads", "compiler").values()), [])


def rival_figure(samples: list[Row]) -> str:
    return f"{setup(samples[0])[1]}: {figure(samples, 'peer')}"


def headlines(rows: list[Row]) -> Iterator[tuple[comparisons.Headline, list[Row], str]]:
    """Yields each measured headline with its samples and conditions."""
    for headline in comparisons.HEADLINES:
        if samples := samples_of(rows, headline.program, headline.figure):
            yield headline, samples, joined(setup(samples[0])[0], *differences(samples[0]), few_runs(samples))


def summary(rows: list[Row], for_readme: bool = False) -> str:
    lines = []
    for headline, samples, conditions in headlines(rows):
        if for_readme and not (headline.in_readme and has_baseline(samples[0])):
            continue
        rival = [rival_figure(samples), outcome(samples)] if has_baseline(samples[0]) else ["none", " "]
        if other := samples_of(rows, headline.program, headline.beside):
            rival[0] += f" ({rival_figure(other)})"
        lines.append([headline.label, figure(samples, "covey"), *rival, conditions or " "])
    return markdown(["Benchmark", "covey", "Best rival measured", "Ratio", "Setup"], lines)


def generated(rows: list[Row]) -> dict[Path, str]:
    """Returns the text of each generated file. In the template, {{PROGRAM PLOT...}} stands for a program's results."""
    template = (BENCH / "page.md.in").read_text("utf-8")
    template = template.replace("{{summary}}", summary(rows)).replace("{{provenance}}", provenance(rows))
    placeholder = re.compile(r"\{\{(\w+)([\w ]*)\}\}")
    described = {match[1] for match in placeholder.finditer(template)}
    for (program,) in grouped(rows, "program"):
        if program not in described:
            template += f"\n## {program}\n\n{section(rows, program, [])}\n"
    readme = BENCH.parent / "README.md"
    block = re.compile(r"(?<=<!-- figures -->\n).*?(?=<!-- /figures -->)", re.DOTALL)
    return {
        BENCH.parent / "docs/reference/benchmarks.md": placeholder.sub(lambda match: section(rows, match[1], match[2].split()), template),
        readme: block.sub(lambda _: f"\n{summary(rows, for_readme=True)}\n\n", readme.read_text("utf-8")),
    }
