"""This suite measures what idle partitions cost on one node, and what metadata changes cost in a large cluster."""

import os
import re
import resource
import time
from pathlib import Path

from ..clients import Tools, bench, median_cell, read_table
from ..processes import cpu_seconds, resident_kib
from ..report import figures, middle
from ..rounds import log
from ..sides import Kafka, Tidegate

TITLE = "Scale"
POSITION = 60
EARLIER = "earlier build"
# Partitions, and Tidegate's limit of open files. The smaller size also fits a server with an open file per partition.
SIZES = {50_000: 4096, 9_000: None}
# Kafka's controller rejects a request that creates more than 10,000 metadata records, and the topic itself is one.
TOPIC_PARTITIONS = {Tidegate: 10_000, Kafka: 5_000}
IDLE_SECONDS = 15
FIGURES = {
    "create": "creation, s",
    "kib": "KiB per partition",
    "idle": "idle CPU, % of a core",
    "restart": "restart, s",
    "restarted_kib": "KiB per partition after it",
    "sample": "write and read, s",
}
KAFKA_ERRORS = "Too many open files|Map failed|OutOfMemoryError|insufficient memory"


class Attempt:
    """One round on a new node. If it fails, `phase` says where."""

    def __init__(self, run, name, partitions, open_files):
        self.run = run
        self.name = name
        self.partitions = partitions
        self.open_files = open_files
        self.phase = "startup"
        self.cause = None

    def start(self, stack):
        if self.name == "Kafka":
            # The other suites check retention far more often than by default, which would count as idle CPU time.
            settings = "log.retention.check.interval.ms=300000"
            return Kafka(stack, settings=settings, heap="4g", open_files=max(4 * self.partitions, 100_000))
        program = self.run.baseline if self.name == EARLIER else self.run.program
        return Tidegate(stack, program, name=self.name, open_files=self.open_files, settings={})

    def timed(self, phase, work, topics):
        self.phase = phase
        begun = time.perf_counter()
        for topic, partitions in topics.items():
            work(topic, partitions)
        return time.perf_counter() - begun

    def rest(self, side):
        """Returns the resident KiB after a pause, and the percentage of a core used in the pause's second half."""
        seconds = self.run.scaled(IDLE_SECONDS)
        os.sync()
        time.sleep(seconds)
        before = cpu_seconds(side.pids)
        time.sleep(seconds)
        return resident_kib(side.pids), (cpu_seconds(side.pids) - before) * 100 / seconds

    def play(self):
        with self.run.bounded(20) as stack:
            side = self.start(stack)
            if isinstance(side, Kafka):
                files = resource.prlimit(side.pids[0], resource.RLIMIT_NOFILE)[1]
                stack.callback(self.find_cause, side, files)
            tools = Tools(stack)
            # Costs that do not depend on the number of partitions arise here, and are subtracted.
            side.create(tools, "first", 1, {})
            tools.ask("sample", side.address, "first", 1)
            time.sleep(self.run.scaled(5))
            empty_kib = resident_kib(side.pids)

            size = TOPIC_PARTITIONS[type(side)]
            topics = {f"idle-{first}": min(size, self.partitions - first) for first in range(0, self.partitions, size)}
            result = {"create": self.timed("creation", lambda *topic: side.create(tools, *topic, {}), topics)}
            kib, result["idle"] = self.rest(side)
            result["kib"] = (kib - empty_kib) / self.partitions

            self.phase = "restart"
            side.stop()
            begun = time.perf_counter()
            side.start()
            self.timed("restart", lambda *topic: tools.count(side, *topic), topics)
            result["restart"] = time.perf_counter() - begun
            result["restarted_kib"] = (self.rest(side)[0] - empty_kib) / self.partitions
            result["sample"] = self.timed("the sample", lambda *one: tools.ask("sample", side.address, *one), topics)
            return result

    def find_cause(self, side, files):
        with side.log.open(errors="replace") as lines:
            found = next(filter(None, (re.search(KAFKA_ERRORS, line) for line in lines)), None)
        if found:
            maps = int(Path("/proc/sys/vm/max_map_count").read_text())
            self.cause = f"{found[0]}, with limits of {files:,} open files and {maps:,} memory mappings"

    def describe(self, error):
        """A table cell for a failure. It has no paths, because it may be published."""
        cause = self.cause or re.sub(r"(?<![\w:/])/\S+", "…", " ".join(str(error).split())).replace("|", ",")[:200]
        return f"**failed** during {self.phase}: {cause}"


def idle_partitions(run, name, partitions, open_files):
    """Returns the rounds and the failures of each side. A side that has failed gets no further rounds."""
    sides = ["Tidegate", *["Kafka"] * run.with_kafka, *[EARLIER] * bool(run.baseline)]
    rounds = run.report.samples[name] = {side: [] for side in sides}
    failures = {}
    for side in sides * run.rounds:
        if side in failures:
            continue
        attempt = Attempt(run, side, partitions, open_files)
        try:
            rounds[side].append(attempt.play())
            log(f"{name}: {side}: {rounds[side][-1]}")
        except (SystemExit, OSError) as error:
            log(f"{name}: {side}: {error}")
            failures[side] = attempt.describe(error)
    if "Tidegate" in failures:
        run.failures.append(f"{name}: Tidegate {failures['Tidegate']}")
    return rounds, failures


def controller(run):
    programs = {"Tidegate": run.bench}
    if run.baseline and (earlier := run.baseline.with_name("bench")).exists() and earlier != run.bench:
        programs[EARLIER] = earlier
    rounds = run.report.samples["controller"] = {side: [] for side in programs}
    for side in list(programs) * run.rounds:
        with run.bounded(10):
            rounds[side].append(read_table(bench(run, "controller", program=programs[side])))

    text = """The last table estimates the cost of metadata changes for 100 nodes. `make bench WHAT=controller` runs
        only the controller's state machine, without Raft or a disk, for topics with 100 partitions and three replicas.
        A cell has the time that each node spends on a change, and the bytes that it stores."""
    for side, tables in rounds.items():
        head, *rows = zip(*tables)
        table = run.report.table(text if side == "Tidegate" else "The earlier build has these costs:", *head[0])
        table += [[median_cell(cells) for cells in zip(*row)] for row in rows]


def measure(run):
    plot = run.report.plot("scale", "Resident memory per idle partition, in KiB")
    table = run.report.table(
        """Each round starts a new node, so Kafka is not warm here. Creation and a restart after a clean shutdown end
        when every partition answers `ListOffsets`. Memory is the growth in resident memory over a node with one
        partition. Finally, a client writes a record to every 100th partition and reads it back. Tidegate's topics have
        up to 10,000 partitions, and Kafka's 5,000. Kafka has a heap of up to 4 GiB. A limit of open files in the first
        column does not apply to Kafka.""",
        *["workload", "server", *FIGURES.values()],
    )
    for size, open_files in SIZES.items():
        limit = f", `ulimit -n {open_files}`" if open_files else ""
        if not run.wants(f"{size:,} idle partitions{limit}"):
            continue
        partitions = run.scaled(size, least=100)
        name = f"{partitions:,} idle partitions{limit}"
        rounds, failures = idle_partitions(run, name, partitions, open_files)
        for side, results in rounds.items():
            if side in failures:
                table.append([name, side, failures[side], *[""] * (len(FIGURES) - 1)])
            else:
                table.append([name, side, *(figures(field, results) for field in FIGURES)])
        served = [side for side in rounds if side not in failures]
        plot[f"{partitions:,} partitions"] = {side: middle(rounds[side], "kib") for side in served}

    if run.wants("controller", needs_bench=True):
        controller(run)
