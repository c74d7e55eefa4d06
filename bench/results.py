"""Reads, stores and formats the rows of results.csv."""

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


def higher_is_better(row: Row) -> bool:
    return row["unit"].endswith("/s") or row["unit"] == "efficiency"


def is_loss(samples: list[Row]) -> bool:
    ours, theirs = median(samples, "covey"), median(samples, "peer")
    return ours < theirs if higher_is_better(samples[0]) else ours > theirs
