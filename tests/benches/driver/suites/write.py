"""This suite measures write throughput with `acks=all`. Each partition has a replica on every node. Rows for *Kafka's
producer* run `ProducerPerformance` with default settings and records of 1 KiB against both servers. In rows for
*batches*, each server gets batches of the same size from its own client: `tidegate bench` or Kafka's Java producer."""

import contextlib
import json
from typing import NamedTuple

from kafka_protocol import Case
from servers import ORACLE, PORT

from ..clients import Program, Tools, compare_with_baselines
from ..processes import output
from ..report import ABSENT, counted, figures, number, ratio, spread
from ..rounds import Contender
from ..sides import KEEP_ALL, KEEP_LITTLE, Kafka, Tidegate, pairs

TITLE = "Write"
POSITION = 10
# The records of one round of Kafka's producer, divided by the number of nodes.
RECORDS = 300_000
ROUND_SECONDS = 3
DURABILITIES = {"synced": True, "not synced": False}
# The durability of Tidegate and of Kafka in each column.
COLUMNS = {
    "both synced": ("synced", "synced"),
    "neither synced": ("not synced", "not synced"),
    "each side's default": ("synced", "not synced"),
}
EARLIER = "earlier build"
BASELINES = {
    "json-1": "one JSON record per request, 64 connections",
    "json-100": "100 JSON records per request, 16 connections",
    "batches-100k": "stored batches of 100 KB, 16 connections",
}


class Row(NamedTuple):
    nodes: int
    partitions: int
    record_bytes: int = 1024
    # Zero selects Kafka's producer for both sides.
    batch_records: int = 0
    connections: int = 16

    def names(self):
        """The row's name in English and in Chinese."""
        batch = f"{self.batch_records} × {self.record_bytes:,} B"
        english = f"batches of {batch}" if self.batch_records else "Kafka's producer"
        chinese = f"批量写入 {batch}" if self.batch_records else "Kafka 官方生产者"
        return (
            f"{english}, {counted(self.nodes, 'node')}, {counted(self.partitions, 'partition')}",
            f"{chinese}，{self.nodes} 个节点，{self.partitions:,} 个分区",
        )


SMALL_BATCHES = Row(1, 1000, record_bytes=256, batch_records=10, connections=64)
ROWS = [
    Row(1, 1),
    Row(1, 1000),
    Row(1, 1, batch_records=96),
    Row(1, 1, record_bytes=100, batch_records=900),
    SMALL_BATCHES,
    Row(3, 1),
    Row(3, 1000),
]


class Writer:
    """Writes to a new topic of one side, and counts the acknowledged records."""

    def __init__(self, run, stack, tools, side, row, topic, configs):
        self.run = run
        self.tools = tools
        self.side = side
        self.row = row
        self.topic = topic
        self.acknowledged = 0
        self.client_pids = ()
        if row.batch_records and isinstance(side, Kafka):
            sizes = [row.partitions, row.nodes, row.record_bytes, row.batch_records]
            self.client = Program(stack, ORACLE / "KafkaLoad.java", side.address, topic, *sizes, *pairs(configs))
            self.client_pids = (self.client.jvm.pid,)
            self.send = self.kafka_batches
            run.warm_jvm(self.step, share=1 / 3)
            return

        side.create(tools, topic, row.partitions, configs)
        if row.batch_records:
            self.send = self.http_batches
        else:
            self.client_pids = (tools.jvm.pid,)
            self.send = self.kafka_producer

    def kafka_producer(self):
        records = self.run.scaled(RECORDS / self.row.nodes, least=1000)
        case = Case(self.row.nodes, self.row.partitions, self.row.record_bytes, records, self.topic)
        return records, records / self.tools.produce(self.side, case)

    def kafka_batches(self):
        return self.client.numbers(self.run.scaled(ROUND_SECONDS))

    def http_batches(self):
        flags = f"""--topic {self.topic} --form batches --warmup 0s --duration {self.run.scaled(ROUND_SECONDS)}s
            --record-bytes {self.row.record_bytes} --records-per-request {self.row.batch_records}
            --connections {self.row.connections} --no-verify -q -o json --server {self.side.url()}"""
        # An earlier build gets its load from the current client, so that only the server differs.
        counts = json.loads(output(self.run.program, "bench", "produce", *flags.split()))["produce"]
        if counts["errors"]:
            raise SystemExit(f"{self.side.name} has rejected requests: {counts['errors']}")
        return counts["records"], counts["seconds"]

    def step(self):
        records, seconds = self.send()
        self.acknowledged += int(records)
        return {"records": records, "rate": records / seconds}

    def finish(self):
        self.tools.require(self.side, self.topic, self.row.partitions, self.acknowledged)
        self.tools.delete(self.side, self.topic)


def warm_up(run, stack, tools, side):
    """Runs the code of both durabilities in the broker and in the client."""
    for is_synced in DURABILITIES.values():
        configs = KEEP_LITTLE | side.durability(is_synced)
        writer = Writer(run, stack, tools, side, Row(side.nodes, 1), f"warm-up-{is_synced}", configs)
        run.warm_jvm(writer.step, share=0.75 if isinstance(side, Kafka) else 0)
        writer.finish()


def compare(run, tools, sides, row):
    """Returns the rounds of each side and durability. All take turns, so that any two can be compared."""
    with contextlib.ExitStack() as stack:
        if run.baseline and row == SMALL_BATCHES:
            sides = [*sides, Tidegate(stack, run.baseline, name=EARLIER, port=PORT + 40)]
        # A few seconds of large batches are several GB.
        retention = KEEP_LITTLE if row.batch_records and row.partitions == 1 else KEEP_ALL
        writers = {}
        for durability, is_synced in DURABILITIES.items():
            for side in sides:
                topic = f"write-{ROWS.index(row)}-{durability.replace(' ', '-')}"
                configs = retention | side.durability(is_synced)
                writers[f"{side.name}, {durability}"] = Writer(run, stack, tools, side, row, topic, configs)

        contenders = {name: Contender(one.side.pids, one.step, one.client_pids) for name, one in writers.items()}
        rounds = run.alternate(row.names()[0], contenders)
        for writer in writers.values():
            writer.finish()

    for one in (one for of_side in rounds.values() for one in of_side):
        one["megabytes"] = one["rate"] * row.record_bytes / 1e6
        one["cpu_ms_per_mb"] = one["cpu_us"] * 1e3 / row.record_bytes
    return rounds


class Tables:
    def __init__(self, report):
        self.report = report
        self.plot = report.plot("write", "Write throughput: Tidegate divided by Kafka")
        self.ratios = report.table(
            "Each cell has the ratio of throughput, and then the ratio of server CPU time per MB.", "workload", *COLUMNS
        )
        self.details = report.table(
            "These are the figures behind the ratios. Each cell has Tidegate's figure, and then Kafka's.",
            *["workload", "durability", "MB/s", "server CPU, ms per MB", "client CPU, cores"],
        )
        self.changes = report.table(
            "The next table compares Tidegate with the earlier build.",
            *["workload", "durability", "throughput ratio", "server CPU, ms per MB: now / earlier", "CPU ratio"],
        )

    def add(self, row, rounds):
        name = row.names()[0]
        columns = [(rounds[f"Tidegate, {our}"], rounds.get(f"Kafka, {their}")) for our, their in COLUMNS.values()]
        cells = [
            f"{spread(*pair, 'rate')}; CPU {number(ratio(*pair, 'cpu_us'))}" if pair[1] else ABSENT for pair in columns
        ]
        self.ratios.append([name, *cells])
        throughputs = [ratio(*pair, "rate") for pair in columns]
        self.plot[name] = dict(zip(COLUMNS, throughputs))
        self.report.headline(*row.names(), "Kafka 4.4", *throughputs)

        for durability in DURABILITIES:
            ours, kafka, earlier = (rounds.get(f"{side}, {durability}") for side in ("Tidegate", "Kafka", EARLIER))
            fields = ("megabytes", "cpu_ms_per_mb", "client_cores")
            self.details.append([name, durability, *(figures(field, ours, kafka) for field in fields)])
            if earlier:
                costs = [figures("cpu_ms_per_mb", ours, earlier), spread(ours, earlier, "cpu_us")]
                self.changes.append([name, durability, spread(ours, earlier, "rate"), *costs])


def measure(run):
    tables = Tables(run.report)
    for nodes in (1, 3):
        if not (rows := [row for row in ROWS if row.nodes == nodes and run.wants(row.names()[0])]):
            continue
        with run.bounded(90) as stack:
            sides = [Tidegate(stack, run.program, nodes), *([Kafka(stack, nodes)] if run.with_kafka else [])]
            tools = Tools(stack)
            for side in sides:
                warm_up(run, stack, tools, side)
            for row in rows:
                tables.add(row, compare(run, tools, sides, row))

    text = """The last table compares synced writes of 1 KiB records over HTTP with programs that do less work, such as
        a handler that only parses the request, or a loop that only appends to a file and syncs it."""
    compare_with_baselines(run, text, BASELINES)
