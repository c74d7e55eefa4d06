"""Renders stored benchmark results as docs/reference/benchmarks.md and as the README's table. Used by all.py."""

import re
from collections.abc import Iterator
from pathlib import Path

import comparisons
import results
from comparisons import Figure
from results import BENCH, Row, figure, grouped, joined, markdown, median

TABLE = re.compile(r"^\{\{\n(.*?)^\}\}$", re.MULTILINE | re.DOTALL)
README_TABLE = re.compile(r"(?<=<!-- figures -->\n).*?(?=<!-- /figures -->)", re.DOTALL)
# The end of a stored name that only tells one baseline from another.
BASELINE_SUFFIX = re.compile(r", (beside|against) .*")
NOT_MEASURED = "not measured"


def parse(block: str) -> list[Figure]:
    """Reads a table of the template, whose lines are `LABEL | PROGRAM | STORED NAME`, with an optional `| THREADS`."""
    return [Figure(*line.split(" | ")) for line in block.splitlines()]


def name_of(row: Row) -> str:
    return BASELINE_SUFFIX.sub("", row["benchmark"])


def samples_of(rows: list[Row], wanted: Figure) -> list[Row]:
    """Returns a figure's rows for all its baselines."""
    matches = [row for row in rows if row["program"] == wanted.program and name_of(row) == wanted.name]
    return [row for row in matches if row["threads"] == (wanted.threads or matches[0]["threads"])]


def processor(row: Row) -> str:
    return re.sub(r"^\d+ CPUs \(|\), .*|\(R\)| Processor @", "", row["hardware"])


def by_run(samples: list[Row]) -> Iterator[tuple[list[Row], str]]:
    """Yields the rows of each run, and what tells it from the others. Figures of different runs must not share a line."""
    runs = grouped(samples, "hardware", "compiler", "commit").values()
    for run in runs:
        yield run, f"{processor(run[0])}, {run[0]['compiler']}" if len(runs) > 1 else ""


def own(run: list[Row]) -> list[Row]:
    """Returns covey's samples, which a run repeats for each baseline."""
    return [row for row in run if row["peer_name"] == run[0]["peer_name"]]


def baselines(run: list[Row]) -> list[list[Row]]:
    """Returns the samples of each baseline, the best first."""
    each = grouped(filter(results.has_baseline, run), "peer_name").values()
    return sorted(each, key=lambda samples: median(samples, "peer"), reverse=results.higher_is_better(run[0]))


def rivals(run: list[Row]) -> list[list[Row]]:
    return [samples for samples in baselines(run) if samples[0]["peer_name"] in comparisons.RIVALS]


def named(samples: list[Row]) -> str:
    return f"{results.setup(samples[0])[1]}: {figure(samples, 'peer')}"


def with_ratios(compared: list[list[Row]]) -> str:
    return joined(*(named(samples) + (f" ({ratio})" if (ratio := results.ratio(samples)) else "") for samples in compared))


def table(rows: list[Row], figures: list[Figure]) -> str:
    """Formats the figures without empty columns, followed by the commands that measured them."""
    lines = []
    shown: list[Row] = []
    for wanted in figures:
        samples = samples_of(rows, wanted)
        shown += samples
        if not samples:
            lines.append([wanted.label, NOT_MEASURED, "", ""])
        for run, host in by_run(samples):
            others = [each for each in baselines(run) if each not in rivals(run)]
            label = joined(wanted.label, host, results.few_runs(own(run)))
            lines.append([label, figure(own(run), "covey"), with_ratios(rivals(run)), with_ratios(others)])
    header = ["Figure", "covey", "Rival", "Baseline"]
    used = [i for i in range(len(header)) if any(line[i] for line in lines)]
    text = markdown([header[i] for i in used], ([line[i] or " " for i in used] for line in lines))
    commands = ", ".join(f"`{command}`" for (command,) in grouped(shown, "command"))
    return f"{text}\n\nFrom {commands}." if commands else text


def hardware(rows: list[Row]) -> str:
    hosts = sorted(grouped(rows, "hardware", "compiler").items())
    lines = ([*host, ", ".join(program for (program,) in grouped(same, "program"))] for host, same in hosts)
    return markdown(["Host", "Compiler", "Benchmarks"], lines)


def page(rows: list[Row]) -> str:
    """Fills the template. A program that is neither in it nor in ONLY_STORED gets a section with all its figures."""
    template = (BENCH / "page.md.in").read_text("utf-8")
    described = {wanted.program for block in TABLE.findall(template) for wanted in parse(block)} | comparisons.ONLY_STORED
    text = TABLE.sub(lambda block: table(rows, parse(block[1])), template).replace("{{hardware}}", hardware(rows))
    for (program,), same in grouped(rows, "program").items():
        if program not in described:
            figures = [Figure(name, program, name) for name in dict.fromkeys(map(name_of, same))]
            text += f"\n## {program}\n\n{table(rows, figures)}\n"
    return text


def difference(samples: list[Row]) -> str:
    """Says how covey compares with a rival, in the same way for times and rates. Negative figures have no factor."""
    low, high = sorted([median(samples, "covey"), median(samples, "peer")])
    if low <= 0:
        return "worse" if results.is_loss(samples) else "no worse"
    factor = high / low
    return f"{factor:.{2 if factor < 10 else 0}f}x {'slower' if results.is_loss(samples) else 'faster'}"


def headline_cells(run: list[Row], has_limit: bool) -> list[str]:
    """Returns covey's figure, the best rival's, their difference and the limit."""
    rival = [NOT_MEASURED, " "]
    if found := rivals(run):
        best, *others = found
        rival = [named(best) + "".join(f" ({named(each)})" for each in others), difference(best)]
    limits = [named(each) for each in baselines(run) if has_limit and each not in found]
    return [figure(own(run), "covey"), *rival, joined(*limits) or " "]


def headlines(rows: list[Row]) -> str:
    lines = []
    for wanted, has_limit in comparisons.HEADLINES:
        for run, host in by_run(samples_of(rows, wanted)):
            if compared := baselines(run) if has_limit else rivals(run):
                row = compared[0][0]
                setup = joined(results.setup(row)[0], *results.differences(row), host, results.few_runs(own(run)))
                lines.append([wanted.label, *headline_cells(run, has_limit), setup])
    return markdown(["Benchmark", "covey", "Best rival (others)", "covey is", "Limit", "Setup"], lines)


def generated(rows: list[Row]) -> dict[Path, str]:
    """Returns the text of each generated file."""
    readme = BENCH.parent / "README.md"
    return {
        BENCH.parent / "docs/reference/benchmarks.md": page(rows),
        readme: README_TABLE.sub(lambda _: f"\n{headlines(rows)}\n\n", readme.read_text("utf-8")),
    }
