"""The load generators: programs that use Kafka's Java client, and the program `bench`."""

import functools
import json
import os
import shutil
import subprocess
import sys
import tempfile

import kafka_protocol
from servers import java

from .jobs import Job, Stage
from .processes import output, spawn
from .report import figures, spread

RECORD_BYTES = 1024
ROUND_SECONDS = 3
# A round of fewer records would fit in the buffer of Kafka's producer, which has 32 MiB.
LEAST_RECORDS = 32_000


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


class Producer:
    """Writes to a new topic of one side with Kafka's producer, and counts the acknowledged records."""

    def __init__(self, run, side, partitions, configs, topic=None):
        self.run = run
        self.side = side
        self.partitions = partitions
        self.topic = topic or next(run.topics)
        self.pids = (run.tools().jvm.pid,)
        self.acknowledged = 0
        self.rate = 0
        self.create(configs)
        self.require_replicas()

    def create(self, configs):
        self.side.create(self.run.tools(), self.topic, self.partitions, configs)

    def require_replicas(self):
        """A side that has dropped a follower would acknowledge writes with fewer copies."""
        if self.side.nodes > 1:
            self.run.tools().ask("in-sync", self.side.address, self.topic, self.side.nodes)

    def case(self, records):
        return kafka_protocol.Case(self.side.nodes, self.partitions, RECORD_BYTES, records, self.topic)

    def fill(self, records):
        self.run.tools().produce(self.side, self.case(records))
        self.acknowledged += records
        return self.case(records)

    def send(self):
        """Returns the records and the seconds of a round."""
        # The tool takes a number of records. With rounds of equal length, its startup costs each side the same share.
        records = max(self.run.scaled(LEAST_RECORDS, least=1000), self.run.scaled(self.rate * ROUND_SECONDS))
        return records, records / self.run.tools().produce(self.side, self.case(records))

    def step(self):
        records, seconds = self.send()
        self.acknowledged += int(records)
        self.rate = records / seconds
        return {"records": records, "rate": self.rate}

    def finish(self):
        """Exits if the topic has stored fewer records than were acknowledged."""
        tools = self.run.tools()
        self.require_replicas()
        if (stored := tools.count(self.side, self.topic, self.partitions)) < self.acknowledged:
            sys.exit(f"{self.side.name} acknowledged {self.acknowledged:,} records, but stored {stored:,}")
        # A larger topic stays until its cluster ends. Deleting it could keep the disk busy throughout the next job.
        if self.partitions < 100:
            tools.ask("delete", self.side.address, self.topic, 1, 1)


def search_path():
    return os.environ["PATH"] + ":/usr/sbin"


def nats_server():
    return shutil.which("nats-server", path=search_path())


def bench(run, *arguments, program=None):
    """Runs the program `bench`, which starts its own servers, and returns what it printed."""
    environment = os.environ | {"TIDEGATE": str(run.program), "PATH": search_path()}
    return output(program or run.bench, *arguments, env=environment)


def baseline_jobs(workloads):
    """Returns jobs for workloads of `bench`, given as names by id."""

    def measure(workload, run):
        file = run.stack.enter_context(tempfile.NamedTemporaryFile("r"))
        bench(run, "--only", workload, "--rounds", run.rounds, "--seconds", max(0.2, run.scale), "--json", file.name)
        return json.load(file)

    return [Job(name, Stage.OTHER, functools.partial(measure, workload)) for workload, name in workloads.items()]


def describe_baselines(report, results, text, workloads):
    table = report.table(text, "workload", "server", "MB/s", "p50, ms", "p99, ms", "Tidegate's throughput ratio")
    for name in filter(results.get, workloads.values()):
        report.notes += [f"Not measured: {absent}." for absent in results[name]["absent"]]
        for row in results[name]["rows"]:
            ours = row["results"][0]
            for side in row["results"]:
                rounds = [one | {"p50": one["p50_us"] / 1e3, "p99": one["p99_us"] / 1e3} for one in side["rounds"]]
                cells = [figures(field, rounds) for field in ("megabytes_per_second", "p50", "p99")]
                if side is ours:
                    table.append([name, "Tidegate", *cells, ""])
                else:
                    server = side["name"] + ("" if side["is_steady"] else " (unsteady)")
                    table.append([name, server, *cells, spread(ours["rounds"], rounds, "records_per_second")])


def read_table(text):
    """Returns the head and the rows of the Markdown table in a program's output."""
    lines = [line.strip().strip("|") for line in text.splitlines() if line.startswith("| ")]
    return [[cell.strip() for cell in line.split("|")] for line in lines]
