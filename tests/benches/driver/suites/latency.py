"""This suite measures the time until a write is acknowledged, at equal durability. Kafka's producer sends records of 1
KiB with `linger.ms=0`, half to a topic with retention and half to a compacted topic. Both servers get the same fixed
rate, which is half of the slower server's peak. Latency counts from the time at which a record was due to be sent."""

import functools

from ..clients import SCRIPTS, Program, Tools
from ..report import counted, figures, middle, spread
from ..rounds import Contender
from ..sides import Kafka, Tidegate

TITLE = "Latency"
POSITION = 30
PEAK_WINDOW_SECONDS = 2
ROUND_SECONDS = 10
PARTITIONS = 2
SEGMENT = {"segment.bytes": 64 << 20}
# FixedRate.java writes to these topics.
TOPICS = {"kept": SEGMENT | {"retention.bytes": 64 << 20}, "compacted": SEGMENT | {"cleanup.policy": "compact"}}


class Sender:
    def __init__(self, client, side):
        self.client = client
        self.side = side
        self.acknowledged = 0

    def send(self, rate, windows, seconds):
        """Returns the figures of the last window. A rate of 0 has no limit."""
        lines = [list(map(float, line.split())) for line in self.client.ask(self.side.address, rate, windows, seconds)]
        sent = sum(int(line[0]) for line in lines)
        self.acknowledged += sent
        records, p50, p99, p999 = lines[-1]
        return {"records": sent, "rate": records / seconds, "p50": p50, "p99": p99, "p99.9": p999}


def compare(run, name, nodes, is_synced):
    """Returns the rounds at the peak and at the fixed rate."""
    with run.bounded(30) as stack:
        sides = [Tidegate(stack, run.program, nodes), *([Kafka(stack, nodes)] if run.with_kafka else [])]
        tools = Tools(stack)
        client = Program(stack, "-Xms1g", SCRIPTS / "FixedRate.java")
        senders = [Sender(client, side) for side in sides]
        for side in sides:
            for topic, configs in TOPICS.items():
                side.create(tools, topic, PARTITIONS, configs | side.durability(is_synced))

        def contenders(*load):
            return {
                one.side.name: Contender(one.side.pids, functools.partial(one.send, *load), [client.jvm.pid])
                for one in senders
            }

        # The first window fills the producer's buffer, and would overstate the peak.
        unlimited = contenders(0, 2, run.scaled(PEAK_WINDOW_SECONDS))
        run.warm_jvm(unlimited[sides[-1].name].step)
        peaks = run.alternate(f"{name}, peak", unlimited, warm_ups=1)
        rate = max(1, round(min(middle(rounds, "rate") for rounds in peaks.values()) / 2))
        fixed = run.alternate(name, contenders(rate, 1, run.scaled(ROUND_SECONDS)), warm_ups=1)

        for sender in senders:
            for topic in TOPICS:
                # The records alternate between the topics, and each load writes one more to each before it begins.
                tools.require(sender.side, topic, PARTITIONS, sender.acknowledged // 2)
        return peaks, fixed


def measure(run):
    plot = run.report.plot("latency", "Write latency at half of the slower server's peak, in ms")
    table = run.report.table(
        "A cell with two figures has Tidegate's, then Kafka's. A ratio below 1 means that Tidegate responds sooner.",
        *["workload", "peak, records/s", "fixed rate", "p50, ms", "ratio", "p99, ms", "ratio", "client CPU, cores"],
    )
    for nodes in (1, 3):
        for durability, is_synced in {"both synced": True, "neither synced": False}.items():
            name = f"{counted(nodes, 'node')}, {durability}"
            if not run.wants(name):
                continue
            peaks, fixed = compare(run, name, nodes, is_synced)
            pair = (fixed["Tidegate"], fixed.get("Kafka"))
            cells = [name, figures("rate", peaks["Tidegate"], peaks.get("Kafka")), figures("rate", pair[0])]
            for percentile in ("p50", "p99"):
                cells += [figures(percentile, *pair), spread(*pair, percentile)]
                plot[f"{name}, {percentile}"] = {side: middle(rounds, percentile) for side, rounds in fixed.items()}
            table.append([*cells, figures("client_cores", *pair)])
