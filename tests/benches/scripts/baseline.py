#!/usr/bin/env python3
"""`make bench WHAT=baseline`: produces and fetches of this build and of an earlier one, on three nodes each, in turn.

Arguments: the two programs. ROUNDS=6 and SECONDS_EACH=2 change the length, NODES=1 the size of the clusters, and
ONLY=produce the loads. The client is always this build.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

PROGRAM = sys.argv[1]
BASELINE = sys.argv[2]
PORT = int(os.environ.get("PORT", 18280))
ROUNDS = int(os.environ.get("ROUNDS", 6))
NODES = int(os.environ.get("NODES", 3))
SECONDS = os.environ.get("SECONDS_EACH", "2")
LOADS = {
    "produce, one record of 256 B, 64 connections": "produce --topic written --form raw --connections 64 --record-bytes 256",
    "produce, one record of 256 B, one connection": "produce --topic written --form raw --connections 1 --record-bytes 256",
    "produce, 100 JSON records of 100 B": "produce --topic written --records-per-request 100 --record-bytes 100",
    "produce, batches of 100 KB": "produce --topic written --form batches",
    "fetch, JSON pages of 100 KB": "consume --topic read",
    "fetch, batches of 100 KB": "consume --topic read --form batches",
}


@dataclass
class Cluster:
    port: int
    folder: Path

    def run(self, words, node=1):
        server = f"http://127.0.0.1:{self.port + node - 1}"
        return subprocess.run([PROGRAM, *words.split(), "--server", server], check=True, stdout=subprocess.PIPE, text=True).stdout

    def leader(self, topic):
        return int(self.run(f"partition list {topic}").splitlines()[1].split()[2])

    def processor_seconds(self):
        stats = [Path(f"/proc/{int(file.read_text())}/stat").read_text().split() for file in self.folder.glob("*/pid")]
        return sum(int(stat[13]) + int(stat[14]) for stat in stats) / os.sysconf("SC_CLK_TCK")


@dataclass
class Figures:
    rate: float
    microseconds: float
    p50: float


@contextmanager
def started(program, port):
    with tempfile.TemporaryDirectory() as folder:
        command = [program, "dev", "--nodes", str(NODES), "--port", str(port), "--data-dir", f"{folder}/nodes"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
            try:
                cluster = Cluster(port, Path(folder, "nodes"))
                cluster.run("cluster health --exit-when-healthy --timeout 30s -q")
                cluster.run(f"topic create read -p 1 -r {NODES}")
                cluster.run("bench produce --topic read --records 200000 --no-verify -q")
                yield cluster
            finally:
                process.terminate()


def measure(cluster, load):
    kind, _, topic, *_ = load.split()
    cluster.run(f"topic create written -p 1 -r {NODES}")
    leader = cluster.leader(topic)

    before = cluster.processor_seconds()
    output = cluster.run(f"bench {load} --duration {SECONDS}s --warmup 0s --no-verify -q -o json", leader)
    seconds = cluster.processor_seconds() - before

    cluster.run("topic delete written --yes")
    os.sync()
    result = json.loads(output)[kind]
    microseconds = seconds * 1e6 / result["records"]
    return Figures(rate=result["records_per_second"], microseconds=microseconds, p50=result["latency_us"]["p50"])


def summary(ratios):
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


with ExitStack() as stack:
    ours = stack.enter_context(started(PROGRAM, PORT))
    theirs = stack.enter_context(started(BASELINE, PORT + 100))
    print("| load | records/s | rate, to the earlier build | processor time | p50 |\n|---|---|---|---|---|")
    for name, load in LOADS.items():
        if os.environ.get("ONLY", "") not in name:
            continue

        # The first round warms up. The two builds take turns at going first.
        rounds = []
        for number in range(ROUNDS + 1):
            order = [ours, theirs] if number % 2 else [theirs, ours]
            figures = {cluster.port: measure(cluster, load) for cluster in order}
            rounds.append((figures[ours.port], figures[theirs.port]))
        del rounds[0]

        rate = statistics.median(new.rate for new, _ in rounds)
        rates = summary([new.rate / old.rate for new, old in rounds])
        times = summary([new.microseconds / old.microseconds for new, old in rounds])
        latencies = summary([new.p50 / old.p50 for new, old in rounds])
        print(f"| {name} | {rate:,.0f} | {rates} | {times} | {latencies} |", flush=True)
