"""Draws the two charts as SVG. Each is a grid of panels."""

import math
from html import escape

import results as r
from data import Data

COLUMNS, PANEL_WIDTH, MARGIN, HEADER, FOOTER = 3, 250, 16, 44, 24
BAR_WIDTH, BAR_STEP = 165, 19
PLOT_LEFT, PLOT_WIDTH, PLOT_BOTTOM, PLOT_HEIGHT = 40, 150, 135, 100
COLOURS = ["#0969da", "#e16f24", "#8c959f"]
BOLD, NOTE = 'font-weight="bold"', 'fill="#57606a"'
CENTRED, RIGHT = 'text-anchor="middle"', 'text-anchor="end"'


def text(x: float, y: float, content: str, *styles: str) -> str:
    attributes = " ".join([f'x="{x:.0f}" y="{y:.0f}"', *styles])
    return f"<text {attributes}>{escape(content)}</text>"


def bar(x: float, y: float, width: float, colour: str) -> str:
    return f'<rect x="{x:.0f}" y="{y:.0f}" width="{width:.1f}" height="14" fill="{colour}"/>'


def grid(title: str, header: list[str], panels: list[list[str]], panel_height: int, footer: str) -> str:
    width = COLUMNS * PANEL_WIDTH + MARGIN
    height = HEADER + math.ceil(len(panels) / COLUMNS) * panel_height + FOOTER
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" role="img"',
        f'viewBox="0 0 {width} {height}" fill="#1f2328"',
        'font-family="Helvetica, Arial, sans-serif" font-size="13">',
        f"<title>{title}</title>",
        '<rect width="100%" height="100%" fill="#fff"/>',
        *header,
    ]
    for index, panel in enumerate(panels):
        row, column = divmod(index, COLUMNS)
        x, y = MARGIN + column * PANEL_WIDTH, HEADER + row * panel_height
        lines += [f'<g transform="translate({x} {y})">', *panel, "</g>"]
    return "\n".join([*lines, text(MARGIN, height - 12, footer, NOTE), "</svg>\n"])


def peers(data: Data) -> str:
    def panel(quantity: str, load: r.Workload, column: str) -> list[str]:
        figures = [load.figure(data, server, column) for server in r.SERVERS]
        longest = max(figure.median for figure in figures) or 1
        shapes = [text(0, 14, quantity, BOLD), text(0, 30, load.label, NOTE)]
        for index, figure in enumerate(figures):
            y, width = 38 + index * BAR_STEP, BAR_WIDTH * figure.median / longest
            shapes += [bar(0, y, width, COLOURS[index]), text(width + 5, y + 12, str(figure))]
        return shapes

    panels = []
    for paced, saturated in zip(r.PACED, r.SATURATED, strict=True):
        panels += [panel("CPU µs per delivery", load, r.CPU) for load in (saturated, paced)]
        panels.append(panel("Median latency, ms", paced, r.P50))
    panels += [
        panel("CPU µs", r.CONNECT, r.CONNECT_CPU),
        panel("CPU µs per second", r.IDLE, r.IDLE_CPU),
        panel("Memory, KiB", r.IDLE, r.MEMORY),
    ]
    legend, x = [text(MARGIN, 26, "Lower is better.")], 140
    for index, name in enumerate(r.SERVERS.values()):
        legend += [bar(x, 14, 14, COLOURS[index]), text(x + 20, 26, name)]
        x += 44 + 7 * len(name)
    footer = f"Each panel has its own scale. {r.provenance(data)}."
    return grid("Roomcast compared with other servers", legend, panels, 108, footer)


def overload(data: Data) -> str:
    def place(load: float, percent: float) -> tuple[int, int]:
        return round(PLOT_LEFT + PLOT_WIDTH * load / 10), round(PLOT_BOTTOM - PLOT_HEIGHT * percent / 100)

    def panel(name: str, curve: r.Curve) -> list[str]:
        shapes = [text(0, 14, name + curve.marks, BOLD)]
        for percent in (0, 50, 100):
            x, y = place(0, percent)
            shapes.append(f'<path d="M{x} {y}h{PLOT_WIDTH}" stroke="#d0d7de"/>')
            shapes.append(text(x - 4, y + 4, f"{percent}%", NOTE, RIGHT))
        for load in (1, 5, 10):
            shapes.append(text(place(load, 0)[0], PLOT_BOTTOM + 16, f"{load}×", NOTE, CENTRED))
        points = [place(*point) for point in curve.points]
        path = " ".join(f"{x},{y}" for x, y in points)
        shapes.append(f'<polyline points="{path}" fill="none" stroke="{COLOURS[0]}" stroke-width="2"/>')
        shapes += [f'<circle cx="{x}" cy="{y}" r="3" fill="{COLOURS[0]}"/>' for x, y in points]
        x, y = points[-1]
        return [*shapes, text(x + 6, y + 4, f"{curve.points[-1][1]:.0f}%")]

    title = "Useful throughput in percent of its peak, by offered load in multiples of the capacity"
    panels = [panel(name, curve) for name, curve in r.curves(data).items()]
    return grid(title, [text(MARGIN, 26, title)], panels, 170, f"{r.provenance(data)}.")
