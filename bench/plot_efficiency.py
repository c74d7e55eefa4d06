"""Plots the rows of bench_efficiency for plot.py: efficiency against task length, one panel per cluster."""

import html
import math
from typing import NamedTuple

COLORS = ["#2b6cb0", "#c05621", "#2f855a", "#805ad5", "#b7791f", "#4a5568", "#d53f8c"]
SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1.0}
TICKS = ["1 us", "10 us", "100 us", "1 ms", "10 ms", "100 ms", "1 s", "10 s"]
COLUMNS, PANEL_WIDTH, PANEL_HEIGHT, HEADER = 2, 430, 220, 56
LEFT, RIGHT, TOP, BOTTOM = 50, 400, 28, 190


class Point(NamedTuple):
    decade: float
    efficiency: float
    goal: float | None


def decade(length: str) -> float:
    """Returns the base-10 logarithm of a length such as "10 ms", in seconds."""
    value, unit = length.split()
    return math.log10(float(value) * SECONDS[unit])


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" {attributes}>{html.escape(content)}</text>'


def draw_panel(title: str, lines: dict[str, list[Point]], colors: dict[str, str]) -> list[str]:
    points = [point for line in lines.values() for point in line]
    low = min(point.decade for point in points) - 0.2
    high = max(point.decade for point in points) + 0.2
    ceiling = max(1.0, *(point.efficiency for point in points))

    def x(value: float) -> float:
        return round(LEFT + (RIGHT - LEFT) * (value - low) / (high - low), 1)

    def y(value: float) -> float:
        return round(BOTTOM - (BOTTOM - TOP) * value / ceiling, 1)

    out = [text(LEFT, TOP - 10, title, 'font-weight="bold"')]
    for level in (0, 0.25, 0.5, 0.75, 1):
        out.append(f'<path d="M{LEFT},{y(level)} H{RIGHT}" stroke="#e2e8f0"/>')
        out.append(text(LEFT - 6, y(level) + 4, f"{level:g}", 'text-anchor="end"'))
    out += [text(x(decade(tick)), BOTTOM + 15, tick, 'text-anchor="middle"') for tick in TICKS if low <= decade(tick) <= high]
    for at, goal in sorted({(point.decade, point.goal) for point in points if point.goal}):
        out.append(f'<path d="M{x(at) - 8:.1f},{y(goal)} h16" stroke="#c53030" stroke-dasharray="3 2"/>')
    for name, line in lines.items():
        path = " ".join(f"{x(point.decade)},{y(point.efficiency)}" for point in sorted(line))
        out.append(f'<polyline points="{path}" fill="none" stroke="{colors[name]}" stroke-width="1.5"/>')
        out += [f'<circle cx="{x(point.decade)}" cy="{y(point.efficiency)}" r="2.5" fill="{colors[name]}"/>' for point in line]
    return out


def draw_efficiency(rows: list[dict[str, str]]) -> str:
    """Returns an SVG image of rows named "CLUSTER: WORKLOAD at LENGTH". A range of lengths becomes a horizontal line."""
    panels: dict[str, dict[str, list[Point]]] = {}
    colors: dict[str, str] = {}
    for row in rows:
        cluster, trial = row["benchmark"].split(": ")
        name, lengths = trial.split(" at ")
        goal = float(row["goal"].split()[1]) if row["goal"] else None
        colors.setdefault(name, COLORS[len(colors) % len(COLORS)])
        line = panels.setdefault(f"{cluster}, {row['compiler']}", {}).setdefault(name, [])
        line += [Point(decade(length), float(row["covey"]), goal) for length in lengths.split(" to ")]
    width, height = COLUMNS * PANEL_WIDTH, HEADER + math.ceil(len(panels) / COLUMNS) * PANEL_HEIGHT
    out = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="11">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
        text(12, 22, "Parallel efficiency against task length (peers x threads; dashes are goals)", 'font-size="15"'),
    ]
    out += [text(12 + 80 * i, 44, name, f'fill="{color}" font-weight="bold"') for i, (name, color) in enumerate(colors.items())]
    for i, title in enumerate(sorted(panels, reverse=True)):
        out.append(f'<g transform="translate({i % COLUMNS * PANEL_WIDTH},{HEADER + i // COLUMNS * PANEL_HEIGHT})">')
        out += [*draw_panel(title, panels[title], colors), "</g>"]
    return "\n".join([*out, "</svg>"]) + "\n"
