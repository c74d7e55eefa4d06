"""Formats the tables that all.py prints, with each figure's goal."""

import re

from results import Row, differences, few_runs, figure, grouped, has_baseline, is_loss, joined, markdown, ratio, runs, setup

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
        cells += [figure(first, "peer"), ratio(first) or ("worse" if is_loss(first) else "no worse")] if text else []
        cells.append(", ".join(dict.fromkeys(goal(samples[0]) for samples in columns.values())))
        tables.setdefault(tuple(header), []).append(cells)
    return "\n\n".join(markdown(header, body) for header, body in tables.items())
