#!/usr/bin/env python3
"""`make bench WHAT=latency`: Kafka's producer at a fixed rate, while retention and compaction run.

The rate is half of the most that a node of Tidegate takes from this client. Kafka then gets the same rate. Tidegate
syncs, and Kafka does not. Only one server runs at a time.
"""

import argparse
import contextlib
import itertools
import math
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import NamedTuple

from servers import JVM_WARM_UP_SECONDS, PORT, java, start, start_kafka

WINDOW_SECONDS = 10
COLOURS = {"Tidegate": "#0b6e99", "Kafka": "#c2571a"}
TITLES = {"p50": "p50", "p99": "p99", "p999": "p99.9"}
# The plot has a panel for each percentile, and a logarithmic scale from 0.1 ms to 10 s.
PANEL_WIDTH = 250
PANEL_STEP = 300
DECADES = range(-1, 5)


class Window(NamedTuple):
    records: float
    p50: float
    p99: float
    p999: float


def run(client, port, rate, seconds):
    """Returns the windows of one load. A rate of 0 has no limit."""
    windows = math.ceil(seconds / WINDOW_SECONDS)
    print(f"127.0.0.1:{port}", rate, windows, WINDOW_SECONDS, file=client.stdin, flush=True)
    lines = list(itertools.takewhile(lambda line: line != "done\n", client.stdout))
    if len(lines) != windows:
        sys.exit("the client has failed")
    return [Window(*map(float, line.split())) for line in lines]


@contextlib.contextmanager
def node(program):
    """A new node of Tidegate. Yields its folder."""
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        setting = "TIDEGATE_LOG_RETENTION_CHECK_INTERVAL_MS=5000"
        start(stack, ["env", setting, program, "dev", "--nodes=1", f"--port={PORT}", "--data-dir", folder])
        yield folder


def stored_mebibytes(folder, topic):
    return sum(file.stat().st_size for file in Path(folder).rglob(f"{topic}-*/*.log")) >> 20


def panel(left, field, results, minutes):
    def height(millis):
        return 240 - 40 * (min(max(math.log10(millis), DECADES[0]), DECADES[-1]) - DECADES[0])

    yield f'<text x="{left}" y="25" font-weight="bold">{TITLES[field]}, ms</text>'
    for millis in (10**decade for decade in DECADES):
        yield f'<path d="M{left} {height(millis):.0f}h{PANEL_WIDTH}" stroke="#ddd"/>'
        yield f'<text x="{left - 5}" y="{height(millis) + 4:.0f}" text-anchor="end">{millis:g}</text>'
    yield f'<text x="{left}" y="258">0</text>'
    yield f'<text x="{left + PANEL_WIDTH}" y="258" text-anchor="end">{minutes:g} min</text>'

    for name, windows in results.items():
        step = PANEL_WIDTH / len(windows)
        heights = (height(getattr(window, field)) for window in windows)
        points = " ".join(f"{left + (number + 0.5) * step:.0f},{y:.0f}" for number, y in enumerate(heights))
        yield f'<polyline points="{points}" fill="none" stroke="{COLOURS[name]}" stroke-width="1.5"/>'


def plot(results, minutes):
    yield '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 920 290" font-family="sans-serif" font-size="12">'
    yield '<rect width="920" height="290" fill="#fff"/>'
    for number, field in enumerate(TITLES):
        yield from panel(50 + number * PANEL_STEP, field, results, minutes)
    for number, (name, colour) in enumerate(COLOURS.items()):
        yield f'<text x="{50 + 70 * number}" y="280" fill="{colour}" font-weight="bold">{name}</text>'
    yield "</svg>\n"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--plot", type=Path, help="the SVG file to write")
    options = parser.parse_args()

    results = {}
    command = java("-Xms1g", Path(__file__).with_name("FixedRate.java"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        with node(options.program):
            # The first window warms the client up, and fills its buffer.
            _, *full = run(client, PORT + 20, 0, 3 * WINDOW_SECONDS)
            rate = round(median(window.records for window in full) / WINDOW_SECONDS / 2)

        os.sync()
        with node(options.program) as folder:
            run(client, PORT + 20, rate, WINDOW_SECONDS)
            results["Tidegate"] = run(client, PORT + 20, rate, options.minutes * 60)
            sizes = [stored_mebibytes(folder, topic) for topic in ["kept", "compacted"]]
            print(f"{rate:,} records/s. At the end, the node's two topics have {sizes[0]} and {sizes[1]} MiB.")

        os.sync()
        with contextlib.ExitStack() as stack:
            start_kafka(stack, 1, PORT + 100)
            run(client, PORT + 101, rate, JVM_WARM_UP_SECONDS)
            results["Kafka"] = run(client, PORT + 101, rate, options.minutes * 60)

    print("| median and worst window, ms |", " | ".join(TITLES.values()), "|\n|---|---|---|---|")
    for name, windows in results.items():
        columns = ([getattr(window, field) for window in windows] for field in TITLES)
        print(f"| {name} |", " | ".join(f"{median(column):.1f}; {max(column):.0f}" for column in columns), "|")
    if options.plot:
        options.plot.write_text("\n".join(plot(results, options.minutes)))


if __name__ == "__main__":
    main()
