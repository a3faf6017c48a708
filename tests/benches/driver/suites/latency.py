"""This suite measures the time until a write is acknowledged, at equal durability. Kafka's producer sends records of 1
KiB to three partitions, with `linger.ms=0` and batches of up to 128 KiB. Both servers get the same fixed rate, which is
half of the slower server's peak in three rounds. Latency counts from the time at which a record was due to be sent."""

import functools

from ..clients import Producer
from ..jobs import Job, Stage
from ..report import client_cell, counted, figures, middle, spread
from ..rounds import Contender
from ..sides import KEEP_ALL

TITLE = "Latency"
POSITION = 30
PEAK_ROUNDS = 3
PEAK_SECONDS = 2
PARTITIONS = 3
ROWS = {
    f"{counted(nodes, 'node')}, {durability}": (nodes, is_synced)
    for nodes in (1, 3)
    for durability, is_synced in {"both synced": True, "neither synced": False}.items()
}


def send(producer, rate, seconds):
    """A rate of 0 has no limit."""
    line = producer.run.tools().ask("fixed-rate", producer.side.address, producer.topic, PARTITIONS, rate, seconds)[-1]
    records, measured, p50, p99 = map(float, line.split())
    producer.acknowledged += int(records)
    return {"records": records, "rate": measured / seconds, "p50": p50, "p99": p99}


def compare(is_synced, run):
    """Returns the rounds at the peak and at the fixed rate."""
    producers = [Producer(run, side, PARTITIONS, KEEP_ALL | side.durability(is_synced)) for side in run.sides()]

    def contenders(*load):
        return {
            one.side.name: Contender(one.side.pids, functools.partial(send, one, *load), one.pids) for one in producers
        }

    peaks = run.alternate(contenders(0, run.scaled(PEAK_SECONDS)), min(run.rounds, PEAK_ROUNDS))
    rate = max(1, round(min(middle(rounds, "rate") for rounds in peaks.values()) / 2))
    fixed = run.alternate(contenders(rate, run.round_seconds))
    for producer in producers:
        producer.finish()
    return {"peaks": peaks, "fixed": fixed}


JOBS = [
    Job(name, Stage.of(nodes), functools.partial(compare, is_synced), PARTITIONS)
    for name, (nodes, is_synced) in ROWS.items()
]


def describe(report, results):
    plot = report.plot("latency", "Write latency at half of the slower server's peak, in ms")
    table = report.table(
        "A cell with two figures has Tidegate's, then Kafka's. A ratio below 1 means that Tidegate responds sooner.",
        *["workload", "peak, records/s", "fixed rate", "p50, ms", "ratio", "p99, ms", "ratio", "client CPU, cores"],
    )
    for name in filter(results.get, ROWS):
        peaks, fixed = results[name]["peaks"], results[name]["fixed"]
        pair = (fixed["Tidegate"], fixed.get("Kafka"))
        cells = [name, figures("rate", peaks["Tidegate"], peaks.get("Kafka")), figures("rate", pair[0])]
        for percentile in ("p50", "p99"):
            cells += [figures(percentile, *pair), spread(*pair, percentile)]
            plot[f"{name}, {percentile}"] = {side: middle(rounds, percentile) for side, rounds in fixed.items()}
        table.append([*cells, client_cell(*pair)])
        report.count_compilers(pair[1])
