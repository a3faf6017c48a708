"""The load generators: programs that use Kafka's Java client, and the program `bench`."""

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median

import kafka_protocol
from servers import java

from .processes import output, spawn
from .report import figures, spread

SCRIPTS = Path(kafka_protocol.__file__).parent


class Program:
    """A Java program that runs a round for each line of its input, so that all rounds use the same warm JVM."""

    def __init__(self, stack, *arguments):
        command = java("-Duser.language=en", *arguments)
        self.jvm = spawn(stack, command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def numbers(self, *words):
        """Sends a line, and returns the numbers in the next line of the output."""
        print(*words, file=self.jvm.stdin, flush=True)
        line = self.jvm.stdout.readline() or sys.exit("the Java client has failed")
        return list(map(float, line.split()))

    def ask(self, *words):
        """Sends a line, and returns the lines of the output up to `done`."""
        print(*words, sep="\t", file=self.jvm.stdin, flush=True)
        lines = []
        while (line := self.jvm.stdout.readline()) != "done\n":
            lines.append(line or sys.exit(f"the Java client has failed in `{words[0]}`"))
        return [line for line in lines if line.strip()]


class Tools(kafka_protocol.Tools):
    """Kafka's own performance tools, and administration through its protocol."""

    ask = Program.ask

    def __init__(self, stack):
        super().__init__(stack, [])

    def run(self, tool, server, case, arguments, pattern):
        found = super().run(tool, server, case, arguments, pattern)
        if "Exiting before consuming" in found.string:
            sys.exit(f"{tool} did not receive all records from {server.name}:\n{found.string}")
        return found

    def count(self, side, topic, partitions):
        """Waits until each partition answers, and returns the number of records that were ever stored in the topic."""
        return int(self.ask("count", side.address, topic, partitions)[-1])

    def require(self, side, topic, partitions, acknowledged):
        """Exits if the topic has stored fewer records than were acknowledged."""
        if (stored := self.count(side, topic, partitions)) < acknowledged:
            sys.exit(f"{side.name} acknowledged {acknowledged:,} records for {topic}, but stored {stored:,}")

    def delete(self, side, topic):
        self.ask("delete", side.address, topic, 1, 1)


def bench(run, *arguments, program=None):
    """Runs the program `bench`, which starts its own servers, and returns what it printed."""
    environment = os.environ | {"TIDEGATE": str(run.program), "PATH": os.environ["PATH"] + ":/usr/sbin"}
    return output(program or run.bench, *arguments, env=environment)


def compare_with_baselines(run, text, workloads):
    """Adds a table for workloads of `bench`, given as names by id."""
    head = ["workload", "server", "MB/s", "p50, ms", "p99, ms", "Tidegate's throughput ratio"]
    table = run.report.table(text, *head)
    for workload, name in workloads.items():
        if not run.wants(name, needs_bench=True):
            continue
        with run.bounded(15) as stack:
            file = stack.enter_context(tempfile.NamedTemporaryFile("r"))
            seconds = max(0.2, 2 * run.scale)
            bench(run, "--only", workload, "--rounds", run.rounds, "--seconds", seconds, "--json", file.name)
            report = json.load(file)

        run.report.notes += [f"Not measured: {absent}." for absent in report["absent"]]
        for row in report["rows"]:
            run.report.samples[name] = row["results"]
            ours = row["results"][0]
            for side in row["results"]:
                rounds = [one | {"p50": one["p50_us"] / 1e3, "p99": one["p99_us"] / 1e3} for one in side["rounds"]]
                cells = [figures(field, rounds) for field in ("megabytes_per_second", "p50", "p99")]
                if side is ours:
                    table.append([name, "Tidegate", *cells, ""])
                else:
                    table.append([name, side["name"], *cells, spread(ours["rounds"], rounds, "records_per_second")])


def read_table(text):
    """Returns the head and the rows of the Markdown table in a program's output."""
    lines = [line.strip().strip("|") for line in text.splitlines() if line.startswith("| ")]
    return [[cell.strip() for cell in line.split("|")] for line in lines]


def median_cell(cells):
    """Merges cells of several rounds, such as "1.5 ms; 0.80 MB", into one with the median of each number."""
    pattern = r"\d+(?:\.\d+)?"
    columns = zip(*(re.findall(pattern, cell) for cell in cells))

    def replace(found):
        return f"{median(map(float, next(columns))):,.{len(found[0].partition('.')[2])}f}"

    return re.sub(pattern, replace, cells[0])
