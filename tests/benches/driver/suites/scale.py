"""This suite measures what idle partitions cost on one node, and what metadata changes cost in a large cluster."""

import contextlib
import functools
import os
import re
import time

from ..clients import bench, read_table
from ..jobs import Job, Stage
from ..processes import cpu_seconds, resident_kib
from ..report import figures, middle, number, ratio, spread
from ..rounds import log, log_round
from ..sides import EARLIER, Kafka, Tidegate

TITLE = "Scale"
POSITION = 60
# Partitions, and the limit of open files. The smaller size also fits a server with an open file for each partition.
SIZES = {"50,000 idle partitions, `ulimit -n 4096`": (50_000, 4096), "8,000 idle partitions": (8_000, None)}
# A round takes up to two minutes.
ROUNDS = {"Tidegate": 2, EARLIER: 2, "Kafka": 1}
# Kafka's controller rejects a request that creates more than 10,000 metadata records, and the topic itself is one.
TOPIC_PARTITIONS = 5_000
PAUSE_SECONDS = 3
# Tidegate's periodic scans of all partitions are up to ten seconds apart.
IDLE_SECONDS = 10
FIGURES = {
    "create": "creation, s",
    "kib": "KiB per partition",
    "idle": "idle CPU, % of a core",
    "restart": "restart, s",
    "restarted_kib": "KiB per partition after it",
    "sample": "write and read, s",
}
CONTROLLER = "controller"
CONTROLLER_PARTITIONS = 1_000_000
# The columns of `bench controller`, and their names on the page.
CHANGES = {"a node is fenced": "a node is fenced", "it is in sync again": "the node returns"}


def start(run, stack, name, open_files):
    if name == "Kafka":
        # These are Kafka's defaults. Frequent retention checks would count as idle CPU time, and without a controlled
        # shutdown, the restarted broker would wait for its old session to expire.
        settings = "log.retention.check.interval.ms=300000\ncontrolled.shutdown.enable=true"
        return Kafka(stack, settings=settings, heap=["-Xmx4g", "-Xms256m"])
    program = run.baseline if name == EARLIER else run.program
    return Tidegate(stack, program, name=name, open_files=open_files, settings={})


def play(run, side, partitions):
    """One round on a new node."""
    tools = run.tools()
    firsts = range(0, partitions, TOPIC_PARTITIONS)
    topics = {f"idle-{first}": min(TOPIC_PARTITIONS, partitions - first) for first in firsts}

    def timed(work, begun=None):
        begun = begun or time.perf_counter()
        for topic in topics.items():
            work(*topic)
        return time.perf_counter() - begun

    def pause():
        os.sync()
        time.sleep(run.scaled(PAUSE_SECONDS))

    # Costs that do not depend on the number of partitions arise here, and are subtracted.
    side.create(tools, "first", 1, {})
    tools.ask("sample", side.address, "first", 1)
    pause()
    empty_kib = resident_kib(side.pids)

    result = {"create": timed(lambda *topic: side.create(tools, *topic, {}))}
    pause()
    before = cpu_seconds(side.pids)
    time.sleep(run.scaled(IDLE_SECONDS))
    result["idle"] = (cpu_seconds(side.pids) - before) * 100 / run.scaled(IDLE_SECONDS)
    result["kib"] = (resident_kib(side.pids) - empty_kib) / partitions

    side.stop()
    begun = time.perf_counter()
    side.start()
    result["restart"] = timed(lambda *topic: tools.count(side, *topic), begun)
    pause()
    result["restarted_kib"] = (resident_kib(side.pids) - empty_kib) / partitions
    result["sample"] = timed(lambda *topic: tools.ask("sample", side.address, *topic))
    return result


def idle_partitions(size, open_files, run):
    names = ["Tidegate"] if open_files else ["Tidegate", *[EARLIER] * bool(run.baseline), *["Kafka"] * run.with_kafka]
    rounds = {name: [] for name in names}
    for turn, name in run.turns(names):
        if turn <= ROUNDS[name]:
            with contextlib.ExitStack() as stack:
                rounds[name].append(play(run, start(run, stack, name, open_files), run.scaled(size, least=100)))
            log_round(name, f"round {turn}", rounds[name][-1])
    return rounds


def controller(run):
    programs = {"Tidegate": run.bench}
    if run.baseline and (earlier := run.baseline.with_name("bench")).exists() and earlier != run.bench:
        programs[EARLIER] = earlier
    elif run.baseline:
        log("the earlier build's controller is not measured, because that build has no program `bench` beside it")

    rounds = {name: [] for name in programs}
    for turn, name in run.turns(programs):
        head, *rows = read_table(bench(run, "controller", program=programs[name]))
        (cells,) = (dict(zip(head, row)) for row in rows if int(row[0]) == CONTROLLER_PARTITIONS)
        costs = {}
        for column in CHANGES:
            ms, mb = re.fullmatch(r"([\d.]+) ms; ([\d.]+) MB", cells[column]).groups()
            costs |= {f"{column}, ms": float(ms), f"{column}, MB": float(mb)}
        rounds[name].append(costs)
        log_round(name, f"round {turn}", costs)
    return rounds


JOBS = [Job(name, Stage.SCALE, functools.partial(idle_partitions, *size)) for name, size in SIZES.items()]
JOBS.append(Job(CONTROLLER, Stage.SCALE, controller))


def describe(report, results):
    plot = report.plot("scale", "Resident memory per idle partition, in KiB")
    table = report.table(
        f"""Each round starts a new node, so Kafka is not warm here. Topics have up to {TOPIC_PARTITIONS:,} partitions.
        Creation and a restart after a clean shutdown end when every partition answers `ListOffsets`. Memory is the
        growth in resident memory over a node with one partition; Kafka's includes garbage in a heap of up to 4 GiB.
        Finally, a client writes a record to every 100th partition and reads it back. Kafka keeps a file open for each
        partition, so it is compared only at the smaller size. The rounds are long, so there are fewer of them.""",
        *["workload", "server", "rounds", *FIGURES.values()],
    )
    for name in filter(results.get, SIZES):
        sides = results[name]
        table += [[name, side, len(of), *(figures(field, of) for field in FIGURES)] for side, of in sides.items()]
        plot[name.partition(", ")[0]] = {side: middle(rounds, "kib") for side, rounds in sides.items()}
        if EARLIER in sides:
            ratios = [number(ratio(sides["Tidegate"], sides[EARLIER], field)) for field in FIGURES]
            table.append([name, "ratio to the earlier build", "", *ratios])

    if rounds := results.get(CONTROLLER):
        table = report.table(
            f"""The last table estimates what each of 100 nodes spends on a metadata change, with
            {CONTROLLER_PARTITIONS:,} partitions of three replicas. `make bench WHAT=controller` runs only the
            controller's state machine, fully optimised, without Raft or a disk. A cell with two figures has this
            build's, then the earlier build's.""",
            *["change", "time, ms", "ratio", "stored, MB", "ratio"],
        )
        pair = (rounds["Tidegate"], rounds.get(EARLIER))
        for column, name in CHANGES.items():
            fields = (f"{column}, ms", f"{column}, MB")
            table.append([name, *(cell for one in fields for cell in (figures(one, *pair), spread(*pair, one)))])
