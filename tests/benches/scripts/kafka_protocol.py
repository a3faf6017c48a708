#!/usr/bin/env python3
"""`make bench WHAT=kafka-protocol`: Kafka's own tools measure Tidegate and Kafka in turn.

Tidegate syncs, and Kafka does not. The clients have their default settings, which include acks=all and idempotence.
In a round, the consumer reads what the producer has just written. Processor time and resident memory are those of all
nodes. KAFKA_HOME is a folder with Kafka's `libs`. The data is in TMPDIR.
"""

import argparse
import contextlib
import itertools
import os
import random
import re
import resource
import string
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import NamedTuple

from servers import JVM_WARM_UP_SECONDS, PORT, java, start, start_kafka, warm_up

NO_JOIN_DELAY = "group.initial.rebalance.delay.ms=0"
HEAD = (
    "| nodes | partitions | bytes | tool | Tidegate, records/s | Kafka | ratio "
    "| Tidegate, µs a record | Kafka | ratio | Tidegate, MiB | Kafka | ratio |\n" + "|---" * 13 + "|"
)


class Case(NamedTuple):
    nodes: int
    partitions: int
    record_bytes: int
    # The number of records in a round.
    records: int
    topic: str


class Server(NamedTuple):
    name: str
    address: str
    pids: list

    def processor_seconds(self):
        # Linux's clock of a process. The ticks in /proc are too coarse for a consumer's round.
        return sum(time.clock_gettime(~pid << 3 | 2) for pid in self.pids)

    def resident_mib(self):
        statuses = [Path(f"/proc/{pid}/status").read_text() for pid in self.pids]
        return sum(int(re.search(r"VmRSS:\s*(\d+)", status)[1]) for status in statuses) / 1024


class Round(NamedTuple):
    records_per_second: float
    microseconds_per_record: float
    resident_mib: float


def kafka(stack, nodes):
    settings = f"{NO_JOIN_DELAY}\nlog.retention.bytes=-1\nlog.segment.bytes={1 << 30}\nauto.create.topics.enable=false"
    return Server("Kafka", f"127.0.0.1:{PORT + 101}", start_kafka(stack, nodes, PORT + 100, settings))


def tidegate(stack, nodes, program):
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    setting = "TIDEGATE_" + NO_JOIN_DELAY.upper().replace(".", "_")
    start(stack, ["env", setting, program, "dev", f"--nodes={nodes}", f"--port={PORT}", "--data-dir", folder])
    health = f"cluster health --exit-when-healthy --timeout 60s --server http://127.0.0.1:{PORT}"
    subprocess.run([program, *health.split()], check=True, stdout=subprocess.DEVNULL)
    return Server("Tidegate", f"127.0.0.1:{PORT + 20}", [int(path.read_text()) for path in folder.glob("*/pid")])


class Tools:
    """The JVM of the clients. `produce`, `consume` and `latency` return records a second."""

    def __init__(self, stack, producer_configs):
        self.producer_configs = producer_configs
        self.payloads = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "payloads"
        command = java(
            "-Xms1g", "-XX:+UseParallelGC", "-Duser.language=en", Path(__file__).with_name("KafkaTools.java")
        )
        self.jvm = stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        )
        stack.callback(self.jvm.kill)

    def run(self, tool, server, case, arguments, pattern):
        """Returns the match of `pattern` in the tool's output."""
        common = ["--bootstrap-server", server.address, "--topic", case.topic, "--num-records", case.records]
        print(tool, *common, *arguments, sep="\t", file=self.jvm.stdin, flush=True)
        output = "".join(itertools.takewhile(lambda line: line != "done\n", self.jvm.stdout))
        return re.search(pattern, output) or sys.exit(f"{tool} has failed against {server.name}:\n{output}")

    def administer(self, action, server, case):
        print(
            action, server.address, case.topic, case.partitions, case.nodes, sep="\t", file=self.jvm.stdin, flush=True
        )
        if "done\n" not in self.jvm.stdout:
            sys.exit(f"{server.name} does not {action} the topic")

    def produce(self, server, case, *configs):
        # With --record-size, the tool spends most of its time on random letters.
        lines = ("".join(random.choices(string.ascii_uppercase, k=case.record_bytes)) for _ in range(100))
        self.payloads.write_text("\n".join(lines))
        arguments = ["--throughput", -1, "--payload-file", self.payloads, "--command-property", "acks=all", *configs]
        summary = rf"\b{case.records} records sent, ([\d.]+) records/sec.*99th"
        return float(self.run("ProducerPerformance", server, case, arguments + self.producer_configs, summary)[1])

    def consume(self, server, case):
        """The last column has the rate without the time of joining."""
        summary = rf", {case.records}, .*, ([\d.]+)\n"
        arguments = ["--group", case.topic, "--timeout", 60_000]
        return float(self.run("ConsumerPerformance", server, case, arguments, summary)[1])

    def use_each_partition(self, server, case):
        """A consumer fetches first from the partitions that its group has never read. If all of them are empty, that
        fetch waits for 500 ms, and the other partitions with it."""
        few = case._replace(records=2 * case.partitions)
        self.produce(server, few, "partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner")
        self.consume(server, few)

    def latency(self, server, case):
        """One record is on its way at a time, so the rate is the inverse of the mean latency."""
        arguments = ["--producer-acks", "all", "--record-size", case.record_bytes]
        found = self.run("EndToEndLatency", server, case, arguments, r"Avg latency: ([\d.]+) ms\n(.*)")
        print(f"{server.name}: {found[1]} ms. {found[2]}", file=sys.stderr)
        return 1e3 / float(found[1])


def measure(step, server, case):
    # One server's unwritten pages must not slow the other.
    os.sync()
    before = server.processor_seconds()
    rate = step(server, case)
    return Round(rate, (server.processor_seconds() - before) * 1e6 / case.records, server.resident_mib())


def cells(ours, theirs):
    """Each measure has the two medians, and the median, least and greatest ratio of a round."""
    for our, their, digits in zip(zip(*ours), zip(*theirs), Round(0, 3, 0)):
        ratios = [one / other for one, other in zip(our, their)]
        yield from (f"{median(values):,.{digits}f}" for values in (our, their))
        yield f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def compare(tools, steps, servers, case, rounds, jvm_seconds):
    def play(server):
        return [measure(step, server, case) for step in steps]

    ours, theirs = servers
    for server in servers:
        tools.administer("create", server, case)
        tools.use_each_partition(server, case)

    warm_at = time.monotonic() + jvm_seconds
    while time.monotonic() < warm_at:
        for step in steps:
            step(theirs, case)
    for server in (theirs, ours):
        warm_up(server.name, lambda server=server: play(server)[0].records_per_second)

    our_rounds, their_rounds = zip(*[(play(ours), play(theirs)) for _ in range(rounds)])
    for step, our, their in zip(steps, zip(*our_rounds), zip(*their_rounds)):
        row = [case.nodes, case.partitions, case.record_bytes, step.__name__, *cells(our, their)]
        print("|", " | ".join(map(str, row)), "|", flush=True)

    for server in servers:
        tools.administer("delete", server, case)


def cases(options, tools, nodes):
    """The cases with their steps. Those with many partitions come last, because a server may keep their memory."""
    for partitions, kind, size in itertools.product(sorted(options.partitions), options.only, options.bytes):
        topic = f"{kind}-{partitions}-{size}"
        if kind == "rate":
            records = int(options.scale * 300e6 / (size + 100) / nodes)
            yield Case(nodes, partitions, size, records, topic), [tools.produce, tools.consume]
        else:
            records = max(10, int(options.scale * 2000 / nodes / (1 + partitions // 100)))
            yield Case(nodes, partitions, size, records, topic), [tools.latency]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--partitions", type=int, nargs="+", default=[1, 1000])
    parser.add_argument("--bytes", type=int, nargs="+", default=[100, 1024], help="the sizes of records")
    parser.add_argument("--only", nargs="+", choices=["rate", "latency"], default=["rate", "latency"])
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--scale", type=float, default=1, help="multiplies the number of records in a round")
    parser.add_argument("--producer", nargs="+", default=[], metavar="NAME=VALUE", help="for ProducerPerformance")
    options = parser.parse_args()

    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    print(HEAD, flush=True)
    for nodes in options.nodes:
        with contextlib.ExitStack() as stack:
            servers = [tidegate(stack, nodes, options.program), kafka(stack, nodes)]
            tools = Tools(stack, options.producer)
            for number, (case, steps) in enumerate(cases(options, tools, nodes)):
                # After the first case, the JVMs have compiled most of their code.
                compare(tools, steps, servers, case, options.rounds, JVM_WARM_UP_SECONDS / (9 if number else 1))


if __name__ == "__main__":
    main()
