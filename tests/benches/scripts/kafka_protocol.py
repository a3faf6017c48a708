"""Runs Kafka's own tools, whose clients have their default settings, including acks=all and idempotence."""

import itertools
import random
import re
import string
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from servers import java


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


class Tools:
    """The JVM of the clients. `produce` returns records per second."""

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
