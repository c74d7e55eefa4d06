"""Plots the rows of bench_group_collectives for plot.py: time against size, one panel per operation and setup."""

import math
import re
from typing import NamedTuple

NAME = re.compile(r"(by memory, )?(\d+) ranks, (.*?)(?: of (\d+ (?:B|KiB|MiB)))?")
SIZES = ["8 B", "2 KiB", "32 KiB", "512 KiB", "8 MiB"]
TIMES = {-1: "0.1 µs", 1: "10 µs", 3: "1 ms", 5: "100 ms"}  # by power of ten of microseconds
OURS, THEIRS, TEXT, FAINT = "#2b6cb0", "#c05621", "#1a202c", "#718096"
MARGIN, HEADER, PANEL_WIDTH, PANEL_HEIGHT = 50, 56, 220, 125
LEFT, RIGHT, TOP, BOTTOM = 18, 196, 18, 102


class Point(NamedTuple):
    size: str
    ours: float
    theirs: float


def text(x: float, y: float, words: str, color: str = FAINT, anchor: str = "middle") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{color}">{words}</text>'


def x_of(size: str) -> float:
    return LEFT + (RIGHT - LEFT) * (SIZES.index(size) / (len(SIZES) - 1) if size else 0.5)


def y_of(decade: float) -> float:
    return BOTTOM - (BOTTOM - TOP) * (decade - min(TIMES)) / (max(TIMES) - min(TIMES))


def panel(operation: str, points: list[Point], has_axis: bool) -> list[str]:
    out = [text(LEFT, TOP - 5, operation, TEXT, "start")]
    for decade, label in TIMES.items():
        out.append(f'<path d="M{LEFT} {y_of(decade):.0f}H{RIGHT}" stroke="#e2e8f0"/>')
        out += [text(LEFT - 8, y_of(decade) + 3, label, anchor="end")] if has_axis else []
    for color, times in ((THEIRS, [p.theirs for p in points]), (OURS, [p.ours for p in points])):
        line = [(x_of(p.size), y_of(math.log10(time))) for p, time in zip(points, times, strict=True) if time > 0]
        path = " ".join(f"{x:.0f},{y:.1f}" for x, y in line)
        out.append(f'<polyline points="{path}" fill="none" stroke="{color}" stroke-width="1.5"/>')
        out += [f'<circle cx="{x:.0f}" cy="{y:.1f}" r="2" fill="{color}"/>' for x, y in line]
    for p in points:
        out.append(text(x_of(p.size), BOTTOM + 12, p.size))
        if p.theirs > 0:
            out.append(text(x_of(p.size), y_of(math.log10(max(p.ours, p.theirs))) - 5, f"{p.ours / p.theirs:.1f}x", OURS))
    return out


def draw_collectives(rows: list[dict[str, str]]) -> str:
    panels: dict[tuple[str, str], list[Point]] = {}
    for row in rows:
        if match := NAME.fullmatch(row["benchmark"]):
            setup = f"{match[2]} ranks, {'shared memory' if match[1] else 'TCP'}"
            panels.setdefault((setup, match[3]), []).append(Point(match[4] or "", float(row["covey"]), float(row["peer"])))
    setups = list(dict.fromkeys(setup for setup, _ in panels))
    operations = list(dict.fromkeys(operation for _, operation in panels))
    width, height = MARGIN + PANEL_WIDTH * len(setups), HEADER + PANEL_HEIGHT * len(operations)
    out = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" font-family="sans-serif" font-size="10">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
        text(12, 20, "covey, and its time as a multiple of Open MPI's", OURS, "start"),
        text(280, 20, "Open MPI", THEIRS, "start"),
    ]
    out += [text(MARGIN + PANEL_WIDTH * (i + 0.5), HEADER - 10, f'<tspan font-size="13">{setup}</tspan>', TEXT) for i, setup in enumerate(setups)]
    for (setup, operation), points in panels.items():
        column, line = setups.index(setup), operations.index(operation)
        out.append(f'<g transform="translate({MARGIN + PANEL_WIDTH * column} {HEADER + PANEL_HEIGHT * line})">')
        out += [*panel(operation, points, column == 0), "</g>"]
    return "\n".join([*out, "</svg>", ""])
