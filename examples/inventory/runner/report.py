"""The figures of a run, as a table and as a chart."""

import os
import re
import time
from statistics import median

from runner.install import EXAMPLE

# For each figure: its format, its English name and its Korean name.
ROWS = {
    "code": ("{:,.0f}", "lines of code", "코드 줄 수"),
    "programs": ("{:,.0f}", "processes to operate", "운영할 프로세스 수"),
    "memory": ("{:,.0f}", "memory, MiB", "메모리 (MiB)"),
    "peak": ("{:,.0f}", "memory at the peak, MiB", "최대 메모리 (MiB)"),
    "delay": ("{:,.0f}", "delay, median, ms", "반영 지연 중앙값 (ms)"),
    "slowest": ("{:,.0f}", "delay, maximum, ms", "반영 지연 최댓값 (ms)"),
    "query": ("{:,.1f}", "one query, ms", "조회 1회 (ms)"),
    "new rule": ("{:,.1f}", "a new rule for the history, s", "새 규칙 소급 적용 (초)"),
}
CHARTED = ["code", "programs", "memory", "delay", "query", "new rule"]
KOREAN = {"kappa": "카파", "lambda": "람다", "lake": "레이크", "views": "뷰"}
COLORS = {"kappa": "#0072b2", "lambda": "#d55e00", "lake": "#009e73", "views": "#cc79a7"}


def measurements(figures, supervisor):
    return {
        name: {
            "code": lines_of_code(name),
            "programs": len(supervisor.programs(name)),
            "memory": found["memory"] / 2**20,
            "peak": max(found["memory"], supervisor.peak_bytes[name]) / 2**20,
            "delay": median(found["delays"]) * 1000,
            "slowest": max(found["delays"]) * 1000,
            "query": median(found["queries"]) * 1000,
            "new rule": found["new rule"],
        }
        for name, found in figures.items()
    }


def lines_of_code(name):
    """The lines of the architecture's folder, without empty lines and comments."""
    text = "\n".join(path.read_text() for path in (EXAMPLE / name).iterdir() if path.suffix in (".java", ".py", ".sql"))
    return sum(not re.match(r'\s*($|#|--|//|/?\*|""")', line) for line in text.splitlines())


def table(measured, korean=False):
    rows = [["", *(KOREAN[name] if korean else name for name in measured)]]
    for key, (form, *titles) in ROWS.items():
        cells = [form.format(figures[key]) for figures in measured.values()]
        rows.append([titles[korean], *cells])
    rows.insert(1, ["-" * 29, *["------:"] * len(measured)])
    return "\n".join(f"| {row[0]:29} | {' | '.join(f'{cell:>7}' for cell in row[1:])} |" for row in rows)


def panel(key, measured, korean):
    """One figure, with a bar for each architecture. Each scale is linear and starts at zero."""
    form, *titles = ROWS[key]
    largest = max(figures[key] for figures in measured.values())
    yield f'<text font-weight="bold">{titles[korean]}</text>'
    for row, (name, figures) in enumerate(measured.items()):
        y, width = 26 + 26 * row, max(1, 160 * figures[key] / largest)
        yield f'<text y="{y}">{KOREAN[name] if korean else name}</text>'
        yield f'<rect x="60" y="{y - 14}" width="{width:.0f}" height="18" fill="{COLORS[name]}"/>'
        yield f'<text x="{66 + width:.0f}" y="{y}">{form.format(figures[key])}</text>'


def chart(measured, caption, korean):
    panels = [
        f'<g transform="translate({20 + number % 3 * 295} {30 + number // 3 * 150})">{"".join(panel(key, measured, korean))}</g>'
        for number, key in enumerate(CHARTED)
    ]
    return "\n".join(
        [
            '<svg xmlns="http://www.w3.org/2000/svg" width="900" height="340" viewBox="0 0 900 340" font-family="sans-serif" '
            'font-size="14" fill="#222">',
            '<rect width="900" height="340" fill="#fff"/>',
            *panels,
            f'<text x="20" y="324" font-size="12" fill="#555">{caption}</text>',
            "</svg>\n",
        ]
    )


def update_pages(measured, events):
    day, cores, load = time.strftime("%Y-%m-%d"), len(os.sched_getaffinity(0)), os.getloadavg()[1]
    captions = {
        "": f"{events:,} events, {cores} cores, load average {load:.1f}, {day}. Less is better.",
        ".ko": f"이벤트 {events:,}건, {cores}코어, 평균 부하 {load:.1f}, {day} 측정. 모두 작을수록 좋습니다.",
    }
    for language, caption in captions.items():
        (EXAMPLE / f"comparison{language}.svg").write_text(chart(measured, caption, bool(language)), "utf-8")
        page = EXAMPLE / f"README{language}.md"
        figures = f"<!-- figures -->\n{table(measured, bool(language))}\n\n{caption}\n<!-- end of figures -->"
        page.write_text(
            re.sub(r"<!-- figures -->.*<!-- end of figures -->", figures, page.read_text("utf-8"), flags=re.DOTALL),
            "utf-8",
        )
