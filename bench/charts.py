"""Draws bar charts as SVG. A chart follows the reader's color scheme, and has its own background in case the page does not."""

import statistics
from html import escape

from bench.figures import NAMES, shown

MARGIN, PANEL_WIDTH, TITLE_HEIGHT, LINE_HEIGHT = 20, 400, 28, 24
LABEL_WIDTH, BAR_WIDTH_MAX, BAR_HEIGHT = 135, 175, 16
STYLE = """
svg { font: 13px system-ui, sans-serif; --paper: #fff; --ink: #1f2328; --faint: #59636e; --yeoul: #0072b2; --before: #a6cee3 }
@media (prefers-color-scheme: dark) { svg { --paper: #0d1117; --ink: #e6edf3; --faint: #9198a1; --yeoul: #4db2f0; --before: #2d5875 } }
text { fill: var(--ink) } path { stroke: var(--ink) } .paper { fill: var(--paper) } .title, text.yeoul { font-weight: 600 }
.hint { fill: var(--faint); font-size: 11px; font-weight: 400 }
rect.yeoul { fill: var(--yeoul) } rect.before { fill: var(--before) } rect.apache-kafka { fill: #d9822b } rect.minimal { fill: #8c959f }
"""


def chart(panels):
    """Draws two panels in a line. A panel is (title, figure, {variant: [value of each round]})."""
    parts, top, width = [], MARGIN, 2 * PANEL_WIDTH + 3 * MARGIN
    for first in range(0, len(panels), 2):
        pair = panels[first : first + 2]
        for place, content in enumerate(pair):
            parts += [
                f'<g transform="translate({MARGIN + place * (PANEL_WIDTH + MARGIN)} {top})">',
                *panel(*content),
                "</g>",
            ]
        top += TITLE_HEIGHT + LINE_HEIGHT * max(len(columns) for _, _, columns in pair) + MARGIN
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{top}" viewBox="0 0 {width} {top}">',
            f"<style>{STYLE}</style>",
            f'<rect class="paper" width="{width}" height="{top}" rx="8"/>',
            *parts,
            "</svg>\n",
        ]
    )


def panel(title, figure, columns):
    """Yields a bar from zero to each median, with a line for the range of the rounds."""
    yield f'<text class="title" y="14">{escape(title)}<tspan class="hint" dx="10">{"more" if figure.more else "less"} is better</tspan></text>'
    stretch = BAR_WIDTH_MAX / (max(map(max, columns.values())) or 1)
    for line, (variant, values) in enumerate(columns.items()):
        top, median = TITLE_HEIGHT + line * LINE_HEIGHT, statistics.median(values)
        low, high = (LABEL_WIDTH + value * stretch for value in (min(values), max(values)))
        yield f'<text class="{variant}" y="{top + 13}">{NAMES[variant]}</text>'
        yield f'<rect class="{variant}" x="{LABEL_WIDTH}" y="{top}" width="{max(1, median * stretch):.1f}" height="{BAR_HEIGHT}" rx="2"/>'
        if high - low > 2:
            yield f'<path d="M{low:.1f} {top + BAR_HEIGHT // 2}H{high:.1f}"/>'
        yield f'<text class="{variant}" x="{high + 7:.1f}" y="{top + 13}">{shown(median)} {figure.unit}</text>'
