"""Runs benchmark suites and prints their tables.

Without a suite's name, it runs all jobs that have no saved results, and then writes docs/BENCHMARKS.md and the tables
in the READMEs. Results are saved after each job, and belong to the measured binaries. The same command therefore
continues a run that was interrupted, and repeats the jobs that have failed.

KAFKA_HOME is a folder with Kafka's `libs`. The data is in TMPDIR, which needs 20 GiB. The servers listen on loopback,
on ports from PORT (18280) to PORT + 200.
"""

import argparse
import datetime
import hashlib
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
from .clients import nats_server
from .jobs import Results, run_all
from .report import Report
from .rounds import Run, log

ROOT = Path(__file__).resolve().parents[3]
ROUNDS = 5
GENERATED = ["docs/BENCHMARKS.md", "docs/plots", *page.READMES]


def parse(names):
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binaries", type=absolute, help="the folder with the programs tidegate and bench")
    add("suites", nargs="*", help=f"measure only these, even if they have saved results: {', '.join(names)}")
    add("--baseline", type=absolute, help="an earlier tidegate to compare with; a bench beside it is used too")
    add("--baseline-commit", metavar="COMMIT", help="the commit of that build, which the page then names")
    add("--results", type=absolute, default=ROOT / "target/bench", help="the folder for saved results")
    add("--again", action="store_true", help="also run the jobs that have saved results")
    add("--publish", type=absolute, metavar="FILE", help="only write the page from this file, even if jobs are missing")
    add("--rounds", type=int, default=ROUNDS)
    add("--scale", type=float, default=1, help="multiplies durations, warm-ups, records and idle partitions")
    add("--only", default="", metavar="TEXT", help="run only the jobs whose name contains this text")
    add("--without-kafka", action="store_true", help="start no Kafka broker; Kafka's clients are still used")
    options = parser.parse_intermixed_args()
    if unknown := set(options.suites) - set(names):
        parser.error(f"there is no suite {', '.join(unknown)}; choose from {', '.join(names)}")
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    programs = [options.binaries / "tidegate", options.binaries / "bench", options.baseline]
    for file in [options.publish] if options.publish else filter(None, programs):
        if not file.is_file():
            parser.error(f"{file} does not exist")
    return options


def absolute(text):
    return Path(text).resolve()


def git(*arguments):
    return subprocess.check_output(["git", "-C", ROOT, *arguments], text=True).strip()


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


def open_results(options):
    """The file's name depends on the binaries and not on the commit, so a change to the documents keeps the results."""
    programs = (options.binaries / "tidegate", options.baseline)
    binary, baseline = (program and hashlib.sha256(program.read_bytes()).hexdigest() for program in programs)
    key = repr([binary, baseline, options.rounds, float(options.scale), options.without_kafka])
    results = Results(options.results / f"{hashlib.sha256(key.encode()).hexdigest()[:12]}.json")
    if not results.facts.get("is_clean"):
        results.facts = {
            "commit": git("rev-parse", "HEAD"),
            "is_clean": not git("status", "--porcelain", "--", ".", *(f":!{path}" for path in GENERATED)),
            "is_full_size": options.rounds >= ROUNDS and options.scale == 1 and not options.without_kafka,
            "baseline": baseline and f"the binary whose SHA-256 hash begins with `{baseline[:12]}`",
            "rounds": options.rounds,
            "machine": describe_machine(),
            "date": datetime.date.today().isoformat(),
        }
    if baseline and options.baseline_commit:
        results.facts["baseline"] = f"commit `{git('rev-parse', '--verify', options.baseline_commit)[:12]}`"
    return results


def reports(chosen, results):
    for name, suite in chosen.items():
        report = Report(suite.TITLE, suite.__doc__)
        suite.describe(report, results.of(name))
        if missing := [job.name for job in suite.JOBS if job.name not in results.of(name)]:
            report.notes.append(f"**Not measured:** {'; '.join(missing)}.")
        yield report


def publish(known, results):
    if reason := page.refusal(results.facts):
        sys.exit(f"docs/BENCHMARKS.md was not written, because {reason}")

    sections = list(reports(known, results))
    documents = {"docs/BENCHMARKS.md": page.render(results.facts, sections)}
    for report in sections:
        documents |= {f"docs/{page.plot_path(one)}": plot.render(one) for one in report.plots if one["groups"]}
    for name in page.READMES:
        text = (ROOT / name).read_text()
        if page.BEGIN in text:
            documents[name] = page.splice(text, page.summary(sections, name))
        else:
            print(f"{name} was not changed, because it has no line {page.BEGIN}", file=sys.stderr)

    (ROOT / "docs/plots").mkdir(exist_ok=True)
    for name, text in documents.items():
        (ROOT / name).write_text(text)
        print(f"wrote {name}", file=sys.stderr)


def measure(options, chosen, jobs, results):
    """Runs the jobs, prints the tables of the chosen suites, and returns the errors."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)

    def tables():
        return "\n".join(line for report in reports(chosen, results) for line in page.section(report, with_plots=False))

    def perform(suite, job):
        results.path.with_suffix(".md").write_text(tables())
        log(f"== {suite}: {job.name}")
        return run.perform(job)

    results.save()
    log(f"{len(jobs)} jobs; the results are in {results.path}, and the tables so far in the .md file beside it")
    with tempfile.TemporaryDirectory(prefix="tidegate-bench-") as folder, Run(options) as run:
        # This also removes the data of child processes that were killed.
        tempfile.tempdir = os.environ["TMPDIR"] = folder
        errors = run_all(jobs, results, perform)
    results.path.with_suffix(".md").write_text(tables())
    print(tables())
    return errors


def main():
    known = suites.discover()
    options = parse(list(known))
    if options.publish:
        return publish(known, Results(options.publish))

    results = open_results(options)
    publishes = not options.suites and not options.only and results.facts["is_full_size"]
    if publishes and not results.facts["is_clean"]:
        sys.exit("the page names a commit, so commit your changes first, or run a single suite")
    if publishes and not nats_server():
        sys.exit("the page compares with NATS, so install nats-server first, for example with `.ci/setup peers`")

    chosen = {name: known[name] for name in options.suites or known}
    jobs = [
        (name, job)
        for name, suite in chosen.items()
        for job in suite.JOBS
        if options.only.lower() in job.name.lower()
        if options.suites or options.again or job.name not in results.of(name)
    ]
    try:
        errors = measure(options, chosen, jobs, results)
    except KeyboardInterrupt:
        sys.exit(f"interrupted; the finished jobs are saved in {results.path}")
    if errors:
        sys.exit("\n".join(["These jobs have failed:", *errors]))
    if publishes:
        publish(known, results)
