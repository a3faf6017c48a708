"""Runs benchmark suites and prints their tables.

Without a suite's name, it runs the suites that have no saved results for this build, and then writes
docs/BENCHMARKS.md and the tables in the READMEs. Only complete runs of one clean commit are published.

KAFKA_HOME is a folder with Kafka's `libs`. The data is in TMPDIR, which needs 20 GiB. The servers listen on loopback,
on ports from PORT (18280) to PORT + 200.
"""

import argparse
import datetime
import hashlib
import json
import os
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from . import page, plot, suites
from .rounds import Run

ROOT = Path(__file__).resolve().parents[3]
ROUNDS = 5
GENERATED = ["docs/BENCHMARKS.md", "docs/plots", *page.READMES]


def parse(names):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binaries", type=absolute, help="the folder with the programs tidegate and bench")
    add("suites", nargs="*", help=", ".join(names))
    add("--baseline", type=absolute, help="an earlier tidegate to compare with; a bench beside it is used too")
    add("--results", type=absolute, default=ROOT / "target/bench", help="the folder for saved results")
    add("--again", action="store_true", help="also run the suites that have saved results")
    add("--rounds", type=int, default=ROUNDS)
    add("--scale", type=float, default=1, help="multiplies durations, warm-ups, records and idle partitions")
    add("--only", default="", metavar="TEXT", help="run only the rows whose name contains this text")
    add("--without-kafka", action="store_true", help="start no Kafka broker; Kafka's clients are still used")
    options = parser.parse_intermixed_args()
    if unknown := set(options.suites) - set(names):
        parser.error(f"there is no suite {', '.join(unknown)}; choose from {', '.join(names)}")
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    for program in filter(None, [options.binaries / "tidegate", options.baseline]):
        if not program.is_file():
            parser.error(f"{program} is not a program")
    return options


def absolute(text):
    return Path(text).resolve()


def describe_build(options):
    def git(*arguments):
        return subprocess.check_output(["git", "-C", ROOT, *arguments], text=True).strip()

    def digest(program):
        return program and hashlib.sha256(program.read_bytes()).hexdigest()

    return {
        "commit": git("rev-parse", "HEAD"),
        "is_clean": not git("status", "--porcelain", "--", ".", *(f":!{path}" for path in GENERATED)),
        "binary": digest(options.binaries / "tidegate"),
        "baseline": digest(options.baseline),
    }


def describe_machine():
    times = []
    with tempfile.TemporaryFile(buffering=0) as file:
        for _ in range(200):
            begun = time.perf_counter()
            file.write(b"x" * 4096)
            os.fdatasync(file.fileno())
            times.append(time.perf_counter() - begun)
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 30
    return (
        f"{len(os.sched_getaffinity(0))} cores ({model[1] if model else os.uname().machine}) and {memory_gib} GiB of "
        f"memory, and a synced append of 4 KiB took {median(times) * 1e6:.0f} µs"
    )


def measure(name, suite, options, build):
    """Runs a suite, prints and saves its results, and returns its failures."""
    run = Run(options)
    result = {
        "title": suite.TITLE,
        "text": suite.__doc__,
        "build": build,
        "machine": describe_machine(),
        "date": datetime.date.today().isoformat(),
        "rounds": options.rounds,
        "is_complete": False,
    }
    try:
        suite.measure(run)
        result["is_complete"] = is_full_size(options) and not run.failures and not run.skipped
    finally:
        # After an error, the rows that were finished are still worth reading.
        result |= run.report.as_json()
        print("\n".join(page.section(result, with_plots=False)), flush=True)
        options.results.mkdir(parents=True, exist_ok=True)
        path = options.results / (f"{name}.json" if result["is_complete"] else f"{name}.partial.json")
        path.write_text(json.dumps(result, indent=1))
    return run.failures


def is_full_size(options):
    return options.rounds >= ROUNDS and options.scale == 1 and not options.only and not options.without_kafka


def saved(options, name):
    path = options.results / f"{name}.json"
    return json.loads(path.read_text()) if path.exists() else None


def publish(results):
    if reason := page.refusal(results):
        sys.exit(f"docs/BENCHMARKS.md was not written, because {reason}")

    documents = {"docs/BENCHMARKS.md": page.render(results)}
    for result in results.values():
        documents |= {f"docs/{page.plot_path(one)}": plot.render(one) for one in result["plots"] if one["groups"]}
    for name in page.READMES:
        text = (ROOT / name).read_text()
        if page.BEGIN in text:
            documents[name] = page.splice(text, page.summary(results, name))
        else:
            print(f"{name} was not changed, because it has no line {page.BEGIN}", file=sys.stderr)

    (ROOT / "docs/plots").mkdir(exist_ok=True)
    for name, text in documents.items():
        (ROOT / name).write_text(text)
        print(f"wrote {name}", file=sys.stderr)


def main():
    known = suites.discover()
    options = parse(list(known))
    build = describe_build(options)
    publishes = not options.suites and is_full_size(options)
    if publishes and not build["is_clean"]:
        sys.exit("the page names a commit, so commit your changes first, or run a single suite")

    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    failures = []
    with tempfile.TemporaryDirectory(prefix="tidegate-bench-") as folder:
        # This also removes the data of child processes that were killed.
        tempfile.tempdir = os.environ["TMPDIR"] = folder
        for name in options.suites or known:
            if publishes and not options.again and (saved(options, name) or {}).get("build") == build:
                print(f"{name}: using the saved results of this build", file=sys.stderr)
            else:
                failures += measure(name, known[name], options, build)

    if failures:
        sys.exit("\n".join(failures))
    if publishes:
        publish({name: saved(options, name) for name in known})
