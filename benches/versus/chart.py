"""Draws the ratios of `shapes` as bars, in SVG."""

from __future__ import annotations

import math
from html import escape

LEFT, UNIT, ROW, TOP = 330, 120, 24, 36
FASTER, SLOWER, INK = "#2a7f62", "#c2571a", "#222"


def bars(ratios: list[tuple[str, float]]) -> str:
    """One bar for each title, and a line where both servers are equally fast."""
    width, bottom = LEFT + UNIT * math.ceil(max(it for _, it in ratios)) + 50, TOP + ROW * len(ratios)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 10}" font-family="sans-serif"',
        '  font-size="13">',
        "<title>The rate of Conclave, as a multiple of that of OpenBao</title>",
        '<rect width="100%" height="100%" fill="#fff"/>',
    ]
    for place, (title, ratio) in enumerate(sorted(ratios, key=lambda it: -it[1])):
        y, length, colour = TOP + ROW * place, round(UNIT * ratio), FASTER if ratio >= 1 else SLOWER
        parts += [
            f'<text x="{LEFT - 8}" y="{y + 13}" text-anchor="end" fill="{INK}">{escape(title)}</text>',
            f'<rect x="{LEFT}" y="{y}" width="{length}" height="{ROW - 7}" fill="{colour}"/>',
            f'<text x="{LEFT + max(length, UNIT) + 6}" y="{y + 13}" fill="{INK}">{ratio:.2f}</text>',
        ]
    parts += [
        f'<path d="M{LEFT + UNIT} {TOP - 8}V{bottom}" stroke="{INK}" stroke-dasharray="4 3"/>',
        f'<text x="{LEFT + UNIT}" y="{TOP - 14}" text-anchor="middle" fill="{INK}">OpenBao = 1</text>',
    ]
    return "\n".join([*parts, "</svg>\n"])
