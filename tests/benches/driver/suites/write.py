"""This suite measures write throughput with `acks=all`. Each partition has a replica on every node. Rows for *Kafka's
producer* run `ProducerPerformance` with default settings and records of 1 KiB against both servers. In the row for
*batches*, each server gets batches of the same size from its own client: `tidegate bench` or Kafka's Java producer."""

import json
from typing import NamedTuple

from servers import ORACLE, PORT

from ..clients import Producer, Program, baseline_jobs, describe_baselines
from ..jobs import Job, Stage
from ..processes import output
from ..report import ABSENT, client_cell, counted, figures, number, ratio, spread
from ..rounds import Contender
from ..sides import EARLIER, KEEP_ALL, Kafka, Tidegate, pairs

TITLE = "Write"
POSITION = 10
DURABILITIES = {"synced": True, "not synced": False}
# The durability of Tidegate and of Kafka in each column.
COLUMNS = {
    "both synced": ("synced", "synced"),
    "neither synced": ("not synced", "not synced"),
    "each side's default": ("synced", "not synced"),
}
BASELINES = {
    "json-1": "one JSON record of 1 KiB per request, 64 connections",
    "batches-100k": "stored batches of 100 KB, with records of 1 KiB",
    "batches-small": "stored batches with records of 100 B",
}
CONNECTIONS = 64
CLIENT_WARM_UP_SECONDS = 10


class Row(NamedTuple):
    nodes: int
    partitions: int
    record_bytes: int = 1024
    # Zero selects Kafka's producer for both sides.
    batch_records: int = 0

    def names(self):
        """The row's name in English and in Chinese."""
        batch = f"{self.batch_records} × {self.record_bytes:,} B"
        english = f"batches of {batch}" if self.batch_records else "Kafka's producer"
        chinese = f"批量写入 {batch}" if self.batch_records else "Kafka 官方生产者"
        return (
            f"{english}, {counted(self.nodes, 'node')}, {counted(self.partitions, 'partition')}",
            f"{chinese}，{self.nodes} 个节点，{self.partitions:,} 个分区",
        )

    def writer(self, run, side, is_synced):
        configs = KEEP_ALL | side.durability(is_synced)
        if not self.batch_records:
            return Producer(run, side, self.partitions, configs)
        return (KafkaBatches if isinstance(side, Kafka) else HttpBatches)(run, side, self, configs)

    def measure(self, run):
        """Returns the rounds of each side and durability. All take turns, so that any two can be compared."""
        writers = {
            f"{side.name}, {durability}": self.writer(run, side, is_synced)
            for durability, is_synced in DURABILITIES.items()
            for side in run.sides()
        }
        if run.baseline and self.batch_records:
            earlier = Tidegate(run.stack, run.baseline, name=EARLIER, port=PORT + 40)
            writers = {f"{EARLIER}, synced": self.writer(run, earlier, True)} | writers

        rounds = run.alternate({name: Contender(one.side.pids, one.step, one.pids) for name, one in writers.items()})
        for writer in writers.values():
            writer.finish()

        for one in (one for of_side in rounds.values() for one in of_side):
            one["megabytes"] = one["rate"] * self.record_bytes / 1e6
            one["cpu_ms_per_mb"] = one["cpu_us"] * 1e3 / self.record_bytes
        return rounds


class HttpBatches(Producer):
    def __init__(self, run, side, row, configs):
        super().__init__(run, side, row.partitions, configs)
        self.row = row
        self.pids = ()

    def send(self):
        flags = f"""--topic {self.topic} --form batches --warmup 0s --duration {self.run.round_seconds}s
            --record-bytes {self.row.record_bytes} --records-per-request {self.row.batch_records}
            --connections {CONNECTIONS} --no-verify -q -o json --server {self.side.url()}"""
        # An earlier build gets its load from the current client, so that only the server differs.
        counts = json.loads(output(self.run.program, "bench", "produce", *flags.split()))["produce"]
        if counts["errors"]:
            raise SystemExit(f"{self.side.name} has rejected requests: {counts['errors']}")
        return counts["records"], counts["seconds"]


class KafkaBatches(Producer):
    def __init__(self, run, side, row, configs):
        self.row = row
        super().__init__(run, side, row.partitions, configs)
        self.pids = (self.client.jvm.pid,)
        seconds = CLIENT_WARM_UP_SECONDS
        run.warm_up("Kafka's client", Contender(side.pids, self.step), seconds, seconds)

    def create(self, configs):
        sizes = [self.partitions, self.row.nodes, self.row.record_bytes, self.row.batch_records]
        arguments = [self.side.address, self.topic, *sizes, *pairs(configs)]
        self.client = Program(self.run.stack, ORACLE / "KafkaLoad.java", *arguments)
        # The client creates the topic. This waits for it, so that the creation is not part of the warm-up.
        self.client.numbers(0)

    def send(self):
        return self.client.numbers(self.run.round_seconds)


ROWS = [Row(1, 1), Row(1, 1000), Row(3, 1), Row(3, 1000), Row(1, 1000, record_bytes=256, batch_records=10)]
# In reverse, the comparison with the earlier build runs before another row has left its partitions on the shared node.
JOBS = [Job(row.names()[0], Stage.of(row.nodes), row.measure, row.partitions) for row in reversed(ROWS)]
JOBS += baseline_jobs(BASELINES)


def describe(report, results):
    plot = report.plot("write", "Write throughput: Tidegate divided by Kafka")
    ratios = report.table(
        "Each cell has the ratio of throughput, and then the ratio of server CPU time per MB.", "workload", *COLUMNS
    )
    details = report.table(
        "These are the figures behind the ratios. Each cell has Tidegate's figure, and then Kafka's.",
        *["workload", "durability", "MB/s", "server CPU, ms per MB", "server CPU, cores", "client CPU, cores"],
    )
    changes = report.table(
        "The next table compares synced writes with those of the earlier build.",
        *["workload", "throughput ratio", "server CPU, ms per MB: now / earlier", "CPU ratio"],
    )
    for row in ROWS:
        name = row.names()[0]
        if not (rounds := results.get(name)):
            continue
        columns = [(rounds[f"Tidegate, {our}"], rounds.get(f"Kafka, {their}")) for our, their in COLUMNS.values()]
        cells = [
            f"{spread(*pair, 'rate')}; CPU {number(ratio(*pair, 'cpu_us'))}" if pair[1] else ABSENT for pair in columns
        ]
        ratios.append([name, *cells])
        throughputs = [ratio(*pair, "rate") for pair in columns]
        plot[name] = dict(zip(COLUMNS, throughputs))
        report.headline(*row.names(), "Kafka 4.4", *throughputs)

        for durability, pair in zip(DURABILITIES, columns):
            costs = [figures(field, *pair) for field in ("megabytes", "cpu_ms_per_mb", "server_cores")]
            details.append([name, durability, *costs, client_cell(*pair)])
            report.count_compilers(pair[1])
        if earlier := rounds.get(f"{EARLIER}, synced"):
            pair = (rounds["Tidegate, synced"], earlier)
            changes.append([name, spread(*pair, "rate"), figures("cpu_ms_per_mb", *pair), spread(*pair, "cpu_us")])

    text = """The last table compares synced writes over HTTP with programs that do less work, such as a handler that
        only parses the request, or a loop that only appends to a file and syncs it."""
    describe_baselines(report, results, text, BASELINES)
