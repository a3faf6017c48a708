"""This suite measures how fast one node delivers new, synced records of 1 KiB to WebSocket subscribers. The other
servers store nothing. *Plain tungstenite* forwards prepared frames from memory, and gives an upper bound. NATS runs
without JetStream, and puts all pending messages into one frame, as Tidegate does by default."""

import functools

from ..clients import bench, read_table
from ..jobs import Job, Stage
from ..report import counted

TITLE = "Fan-out"
POSITION = 40
SERVERS = {
    "Batched": "Tidegate",
    "Tidegate": "Tidegate, one record per frame",
    "Plain": "plain tungstenite",
    "Nats": "NATS",
}
# The parts of `bench live`. Each always has five rounds of one second.
PARTS = {"fanout": "as fast as the subscribers read", "paced": "1,000 records per second"}


def measure(part, run):
    return read_table(bench(run, "live", part))[1:]


JOBS = [Job(name, Stage.OTHER, functools.partial(measure, part)) for part, name in PARTS.items()]


def describe(report, results):
    for part, name in PARTS.items():
        if not (rows := results.get(name)):
            continue
        cells = {(int(row[0]), SERVERS[row[1]]): row[2:6] for row in rows}
        servers = [server for server in SERVERS.values() if (1, server) in cells]
        counts = sorted({count for count, _ in cells})
        if "NATS" not in servers:
            report.notes.append("NATS was not measured, because `nats-server` is not installed or did not start.")

        if part == "fanout":
            text = "Each cell has the deliveries per second, and the server's CPU seconds per million deliveries."
            template = "{0}; {1} s"
            rates = {key: float(cell[0].removesuffix(" k")) for key, cell in cells.items()}
            plot = report.plot("fan-out", "Thousands of deliveries per second")
            for count in counts:
                plot[f"subscribers: {count:,}"] = {one: rates[count, one] for one in servers if "frame" not in one}
            if "NATS" in servers:
                for count in (1, 1000):
                    names = (f"streaming to {counted(count, 'WebSocket')}", f"向 {count:,} 个 WebSocket 实时推送")
                    report.headline(*names, "NATS", defaults=rates[count, "Tidegate"] / rates[count, "NATS"])
        else:
            text = """Each cell has p50 and p99 from publisher to subscriber, and the deliveries per second. A server
                with fewer than 1,000 deliveries per second and subscriber did not keep up."""
            template = "{2} ms; {3} ms; {0}"

        table = report.table(f"The publisher sends {name}. {text}", "subscribers", *servers)
        table += [[f"{count:,}", *(template.format(*cells[count, one]) for one in servers)] for count in counts]
