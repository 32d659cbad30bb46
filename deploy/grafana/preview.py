#!/usr/bin/env python3
"""Draws the upper rows of a dashboard as SVG, for readers who have no Grafana yet.

    preview.py DASHBOARD.json PROMETHEUS_URL MINUTES > preview.svg

Layout and queries come from the dashboard, the data from the last minutes in Prometheus. Grafana's own look differs.
"""

import html
import json
import re
import sys
import time
import urllib.parse
import urllib.request

COLUMN_PIXELS, ROW_PIXELS, ROWS = 50, 22, 20
GREEN, RED, GREY = "#73bf69", "#f2495c", "#9aa0ab"
COLOURS = [GREEN, "#fade2a", "#5794f2", "#ff9830"]


def series(panel, prometheus, start, end):
    """The legend and the points of each series. Times run from 0 to 1."""
    for target in panel["targets"]:
        query = re.sub(r"\$\w+", ".+", target["expr"].replace("$__rate_interval", "10s"))
        asked = urllib.parse.urlencode({"query": query, "start": start, "end": end, "step": (end - start) / 60})
        answer = json.load(urllib.request.urlopen(f"{prometheus}/api/v1/query_range?{asked}", timeout=30))
        for found in answer["data"]["result"]:
            legend = re.sub(r"{{(\w+)}}", lambda label: found["metric"][label[1]], target["legendFormat"])
            yield legend, [((at - start) / (end - start), float(value)) for at, value in found["values"]]


def text(x, y, content, size=11, colour=GREY, anchor="start"):
    style = f'font-size="{size}" fill="{colour}" text-anchor="{anchor}"'
    print(f'<text x="{x:.0f}" y="{y:.0f}" {style}>{html.escape(content)}</text>')


def amount(value, unit):
    if unit == "percentunit":
        return f"{value:.0%}"
    scale, prefix = next((it for it in [(1e9, "G"), (1e6, "M"), (1e3, "k")] if value >= it[0]), (1, ""))
    return f"{value / scale:.3g} {prefix}{'B/s' if unit == 'Bps' else ''}"


def draw_lines(lines, field, left, top, width, height):
    most = field.get("max") or max(value for _, points in lines for _, value in points) or 1
    for part in (0, 0.5, 1):
        y = top + height * (1 - part)
        print(f'<path d="M{left} {y:.0f}h{width}" stroke="#2c3039"/>')
        text(left - 6, y + 4, amount(most * part, field["unit"]), anchor="end")
    for number, ((legend, points), colour) in enumerate(zip(sorted(lines), COLOURS)):
        path = " ".join(f"{left + at * width:.0f},{top + height * (1 - value / most):.0f}" for at, value in points)
        print(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="1.5"/>')
        text(left + number * 100, top + height + 20, legend, colour=colour)


def draw_panel(panel, lines):
    place = panel["gridPos"]
    left, top = place["x"] * COLUMN_PIXELS + 3, place["y"] * ROW_PIXELS + 3
    width, height = place["w"] * COLUMN_PIXELS - 6, place["h"] * ROW_PIXELS - 6
    print(f'<rect x="{left}" y="{top}" width="{width}" height="{height}" rx="3" fill="#181b1f"/>')
    text(left + 8, top + 19, panel["title"], 12, "#d8d9e0")
    if panel["type"] == "stat":
        _, value = lines[0][1][-1]
        text(left + width / 2, top + 66, f"{value:g}", 38, RED if value else GREEN, "middle")
    else:
        draw_lines(lines, panel["fieldConfig"]["defaults"], left + 70, top + 36, width - 82, height - 66)


def main():
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    dashboard, prometheus, minutes = sys.argv[1:]
    end = time.time()
    size = f"0 0 {24 * COLUMN_PIXELS} {ROWS * ROW_PIXELS}"
    print(f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="{size}" font-family="sans-serif">')
    print('<rect width="100%" height="100%" fill="#111217"/>')
    for panel in json.load(open(dashboard))["panels"]:
        if panel["type"] in ("stat", "timeseries") and panel["gridPos"]["y"] + panel["gridPos"]["h"] <= ROWS:
            draw_panel(panel, list(series(panel, prometheus, end - 60 * float(minutes), end)))
    print("</svg>")


main()
