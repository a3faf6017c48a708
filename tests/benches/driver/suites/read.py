"""This suite measures how fast one node serves records of 1 KiB from the page cache. Reads do not depend on the
durability of the writes."""

import functools
import itertools

from ..clients import Producer, baseline_jobs, describe_baselines
from ..jobs import Job, Stage
from ..report import client_cell, counted, figures, ratio, spread
from ..rounds import Contender
from ..sides import KEEP_ALL

TITLE = "Read"
POSITION = 20
RECORDS = 600_000
WARM_UP_SECONDS = (45, 75)
GROUPS = (f"reader-{number}" for number in itertools.count())
ROWS = {f"Kafka's consumer, {counted(partitions, 'partition')}": partitions for partitions in (1, 1000)}
BASELINES = {
    "fetch-json": "JSON pages of 900 records, 8 connections",
    "fetch-batches": "ranges of 64 MiB of stored batches, 1 connection",
}


def consume(tools, side, case):
    """Reads the whole topic in a new group. The tool's last column is the rate without the time for joining."""
    arguments = ["--group", next(GROUPS), "--timeout", 60_000]
    rate = float(tools.run("ConsumerPerformance", side, case, arguments, rf", {case.records}, .*, ([\d.]+)\n")[1])
    return {"records": case.records, "rate": rate, "megabytes": rate * case.record_bytes / 1e6}


def compare(partitions, run):
    producers = [Producer(run, side, partitions, KEEP_ALL | side.durability(False)) for side in run.sides()]
    contenders = {}
    for one in producers:
        case = one.fill(run.scaled(RECORDS, least=1000))
        step = functools.partial(consume, run.tools(), one.side, case)
        contenders[one.side.name] = Contender(one.side.pids, step, one.pids)

    # The shared warm-up does not read. The last side is Kafka, if it runs.
    last = producers[-1].side.name
    run.warm_up(last, contenders[last], *WARM_UP_SECONDS)
    rounds = run.alternate(contenders)
    for producer in producers:
        producer.finish()
    return rounds


JOBS = [Job(name, Stage.OTHER_ONE_NODE, functools.partial(compare, count), count) for name, count in ROWS.items()]
JOBS += baseline_jobs(BASELINES)


def describe(report, results):
    table = report.table(
        "Kafka's `ConsumerPerformance` reads from both servers. A cell with two figures has Tidegate's, then Kafka's.",
        *["workload", "MB/s", "ratio", "server CPU, µs per record", "CPU ratio", "client CPU, cores"],
    )
    for name, partitions in ROWS.items():
        if not (rounds := results.get(name)):
            continue
        pair = (rounds["Tidegate"], rounds.get("Kafka"))
        costs = [figures("cpu_us", *pair), spread(*pair, "cpu_us"), client_cell(*pair)]
        table.append([name, figures("megabytes", *pair), spread(*pair, "rate"), *costs])
        report.headline(name, f"Kafka 官方消费者，{partitions:,} 个分区", "Kafka 4.4", defaults=ratio(*pair, "rate"))
        report.count_compilers(pair[1])

    text = "The next table compares HTTP reads with servers that send prepared bytes."
    describe_baselines(report, results, text, BASELINES)
