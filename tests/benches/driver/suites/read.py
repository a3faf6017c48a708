"""This suite measures how fast one node serves records of 1 KiB from the page cache. Reads do not depend on the
durability of the writes."""

import functools
import itertools

from kafka_protocol import Case

from ..clients import Tools, compare_with_baselines
from ..report import counted, figures, ratio, spread
from ..rounds import Contender
from ..sides import KEEP_ALL, Kafka, Tidegate

TITLE = "Read"
POSITION = 20
RECORDS = 1_000_000
GROUPS = (f"reader-{number}" for number in itertools.count())
BASELINES = {
    "fetch-json": "JSON pages of 900 records, 8 connections",
    "fetch-batches": "ranges of 64 MiB of stored batches, 1 connection",
}


def consume(tools, side, case):
    """Reads the whole topic in a new group. The tool's last column is the rate without the time for joining."""
    arguments = ["--group", next(GROUPS), "--timeout", 60_000]
    rate = float(tools.run("ConsumerPerformance", side, case, arguments, rf", {case.records}, .*, ([\d.]+)\n")[1])
    return {"records": case.records, "rate": rate, "megabytes": rate * case.record_bytes / 1e6}


def compare(run, name, partitions):
    case = Case(1, partitions, 1024, run.scaled(RECORDS, least=1000), "read")
    with run.bounded(20) as stack:
        sides = [Tidegate(stack, run.program), *([Kafka(stack)] if run.with_kafka else [])]
        tools = Tools(stack)
        contenders = {}
        for side in sides:
            side.create(tools, case.topic, partitions, KEEP_ALL)
            tools.produce(side, case)
            contenders[side.name] = Contender(side.pids, functools.partial(consume, tools, side, case), [tools.jvm.pid])
        run.warm_jvm(contenders[sides[-1].name].step)
        return run.alternate(name, contenders)


def measure(run):
    table = run.report.table(
        "Kafka's `ConsumerPerformance` reads from both servers. A cell with two figures has Tidegate's, then Kafka's.",
        *["workload", "MB/s", "ratio", "server CPU, µs per record", "CPU ratio", "client CPU, cores"],
    )
    for partitions in (1, 1000):
        name = f"Kafka's consumer, {counted(partitions, 'partition')}"
        if not run.wants(name):
            continue
        rounds = compare(run, name, partitions)
        pair = (rounds["Tidegate"], rounds.get("Kafka"))
        costs = [figures("cpu_us", *pair), spread(*pair, "cpu_us"), figures("client_cores", *pair)]
        table.append([name, figures("megabytes", *pair), spread(*pair, "rate"), *costs])
        run.report.headline(name, f"Kafka 官方消费者，{partitions:,} 个分区", "Kafka 4.4", defaults=ratio(*pair, "rate"))

    compare_with_baselines(run, "The next table compares HTTP reads with servers that send prepared bytes.", BASELINES)
