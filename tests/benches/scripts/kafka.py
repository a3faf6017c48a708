#!/usr/bin/env python3
"""`make bench WHAT=kafka`: Tidegate and Kafka take the same loads in turn, each from its own client. Tidegate syncs, and Kafka does not.

Usage: kafka.py FOLDER_OF_BINARIES [one-node] [many-partitions] [three-nodes] [groups]
KAFKA_HOME is a folder with Kafka's `libs`. ROUNDS=3 and SECONDS_EACH=4 change the rounds. The data is in TMPDIR.
A server is measured only after two rounds in a row agree within 10 %.
"""

import contextlib
import json
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from servers import JVM_WARM_UP_SECONDS, ORACLE, PORT, java, processor_seconds, start, start_kafka, warm_up

BINARIES = Path(sys.argv[1])
ROUNDS = int(os.environ.get("ROUNDS", 3))
SECONDS = int(os.environ.get("SECONDS_EACH", 4))


class Load(NamedTuple):
    partitions: int
    record_bytes: int
    batch_records: int
    connections: int


class Round(NamedTuple):
    records_per_second: float
    # The processor time of all nodes.
    microseconds_per_record: float


class Tidegate:
    def __init__(self, stack, nodes):
        self.nodes = nodes
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # Both servers delete old segments at the same interval.
        retention = "TIDEGATE_LOG_RETENTION_CHECK_INTERVAL_MS=5000"
        start(stack, ["env", retention, BINARIES / "tidegate", "dev", "--nodes", str(nodes), "--port", str(PORT), "--data-dir", folder])
        self.run("cluster", "health", "--exit-when-healthy", "--timeout", "60s")
        self.pids = [path.read_text().strip() for path in folder.glob("*/pid")]

    def run(self, *arguments, node=1):
        command = [BINARIES / "tidegate", *map(str, arguments), "--server", f"http://127.0.0.1:{PORT + node - 1}"]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout

    @contextlib.contextmanager
    def client(self, load):
        self.run("topic", "create", "t", "-p", load.partitions, "-r", self.nodes, "-c", "retention.bytes=268435456", "-c", "segment.bytes=268435456")
        leader = json.loads(self.run("topic", "describe", "t", "-o", "json"))["partitions"][0]["leader"]
        options = f"--topic t --form batches --warmup 0s --duration {SECONDS}s --no-verify -q -o json --record-bytes {load.record_bytes}"
        options += f" --records-per-request {load.batch_records} --connections {load.connections}"

        def produce():
            counts = json.loads(self.run("bench", "produce", *options.split(), node=leader))["produce"]
            assert not counts["errors"], counts["errors"]
            return counts["records"], counts["seconds"]

        yield produce
        self.run("topic", "delete", "t", "--yes")


class Kafka:
    address = f"127.0.0.1:{PORT + 101}"

    def __init__(self, stack, nodes):
        self.nodes = nodes
        self.pids = start_kafka(stack, nodes, PORT + 100)

    @contextlib.contextmanager
    def client(self, load):
        topic = f"of-{load.partitions}-{load.record_bytes}"
        arguments = [self.address, topic, load.partitions, self.nodes, load.record_bytes, load.batch_records]
        command = java(ORACLE / "KafkaLoad.java", *arguments)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

            def produce():
                print(SECONDS, file=client.stdin, flush=True)
                records, seconds = client.stdout.readline().split()
                return int(records), float(seconds)

            yield produce


def measure(server, produce):
    # One server's unwritten pages must not slow the other.
    os.sync()
    before = processor_seconds(server.pids)
    records, seconds = produce()
    return Round(records / seconds, (processor_seconds(server.pids) - before) * 1e6 / records)


def cells(rounds):
    rates = [one.records_per_second / 1e3 for one in rounds]
    cost = statistics.median(one.microseconds_per_record for one in rounds)
    return f"{statistics.median(rates):,.0f} k ({min(rates):,.0f} to {max(rates):,.0f}) | {cost:.2f}"


def compare(nodes, loads):
    with contextlib.ExitStack() as stack:
        kafka = Kafka(stack, nodes)
        tidegate = Tidegate(stack, nodes)
        for load in loads:
            with kafka.client(load) as to_kafka, tidegate.client(load) as to_tidegate:
                for _ in range(JVM_WARM_UP_SECONDS // SECONDS):
                    to_kafka()
                warm_up("Kafka", lambda: measure(kafka, to_kafka).records_per_second)
                warm_up("Tidegate", lambda: measure(tidegate, to_tidegate).records_per_second)
                ours, theirs = zip(*[(measure(tidegate, to_tidegate), measure(kafka, to_kafka)) for _ in range(ROUNDS)])

            ratio = statistics.median(our.records_per_second / their.records_per_second for our, their in zip(ours, theirs))
            batch = f"{load.batch_records} × {load.record_bytes:,} B"
            print(f"| {nodes} | {load.partitions:,} | {batch} | {cells(ours)} | {cells(theirs)} | {ratio:.2f} |", flush=True)


def groups():
    with contextlib.ExitStack() as stack:
        subprocess.run([BINARIES / "bench", "groups"], check=True, env={**os.environ, "KAFKA": Kafka(stack, 1).address})


LARGE_RECORDS = Load(partitions=1, record_bytes=1024, batch_records=96, connections=16)
SMALL_RECORDS = Load(partitions=1, record_bytes=100, batch_records=900, connections=16)
MANY_PARTITIONS = Load(partitions=1000, record_bytes=256, batch_records=10, connections=64)
PARTS = {
    "one-node": lambda: compare(1, [LARGE_RECORDS, SMALL_RECORDS]),
    "many-partitions": lambda: compare(1, [MANY_PARTITIONS]),
    "three-nodes": lambda: compare(3, [LARGE_RECORDS]),
    "groups": groups,
}

_, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
print("| nodes | partitions | batch | Tidegate, records/s | µs a record | Kafka, records/s | µs a record | ratio |\n" + "|---" * 8 + "|")
for part in sys.argv[2:] or PARTS:
    PARTS[part]()
