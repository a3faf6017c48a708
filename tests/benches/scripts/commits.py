#!/usr/bin/env python3
"""`make bench WHAT=commits`: transactions of Tidegate and Kafka in turn. Tidegate syncs, and Kafka does not.

A transaction has 1 KiB for each of two partitions, and one offset of the client's own group.
Kafka runs twice: with its defaults, and with backoffs of 1 ms in broker and client. Its better rate counts.

Usage: commits.py PROGRAM [--alone | --tuned]
--alone leaves Kafka out, and --tuned its defaults. KAFKA_HOME is a folder with Kafka's `libs`. The data is in TMPDIR.
ROUNDS=3, SECONDS_EACH=2, WARM_UP_SECONDS=45 for each broker, and TOLERANCE=0.1 for the warm-up change the length.
"""

import contextlib
import itertools
import os
import subprocess
import sys
import time
from statistics import median
from typing import NamedTuple

import load
from servers import JVM_WARM_UP_SECONDS, ORACLE, PORT, Node, java, processor_seconds, start_kafka, warm_up

ROUNDS = int(os.environ.get("ROUNDS", 3))
SECONDS = int(os.environ.get("SECONDS_EACH", 2))
MOST_CLIENTS = 64
RECORDS = [{"text": "x" * 1024}]
KEYS = itertools.count()


class Round(NamedTuple):
    rate: float
    p50_seconds: float
    # The server's processor time for one transaction.
    cost_seconds: float


def execute(client, next_offset, headers=""):
    offset = {"topic": "input", "partition": 0, "next_offset": next_offset}
    body = {
        "produce": [{"topic": "output", "partition": partition, "records": RECORDS} for partition in (0, 1)],
        "group": {"id": f"client-{client}", "offsets": [offset]},
    }
    return load.request("POST", "/v1/transactions/execute", body, headers)


def without_key(client):
    return itertools.cycle([execute(client, offset) for offset in (1, 2)])


def with_key(client):
    requests = itertools.cycle([execute(client, offset, "Idempotency-Key: @\r\n") for offset in (1, 2)])
    return (request.replace(b"@", b"%d" % next(KEYS), 1) for request in requests)


def plain(_client):
    return itertools.repeat(load.request("POST", "/v1/topics/plain/partitions/0/records", {"records": RECORDS}))


class Tidegate:
    def __init__(self, name, node, requests_of):
        self.name = name
        self.pids = [node.process.pid]
        self.requests_of = requests_of
        self.not_visible = 0

    def client(self, number):
        for request in self.requests_of(number):
            answer = yield request
            self.not_visible += b'"visible":false' in answer

    def run(self, clients, seconds):
        """Returns the number of the answers, and their median latency."""
        latencies = load.run(PORT, map(self.client, range(clients)), seconds)
        return len(latencies), median(latencies)


class Kafka:
    def __init__(self, name, stack, client, port, broker_backoff_ms, client_backoff_ms):
        self.name = name
        self.pids = start_kafka(stack, 1, port, f"add.partitions.to.txn.retry.backoff.ms={broker_backoff_ms}")
        self.client = client
        self.target = f"127.0.0.1:{port + 1} {client_backoff_ms}"

    def run(self, clients, seconds):
        print(self.target, clients, seconds, file=self.client.stdin, flush=True)
        commits, p50 = self.client.stdout.readline().split()
        return int(commits), float(p50)


def warm_brokers(stack):
    command = java(ORACLE / "KafkaCommits.java")
    client = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    brokers = [Kafka("Kafka, backoffs of 1 ms", stack, client, PORT + 100, broker_backoff_ms=1, client_backoff_ms=1)]
    if "--tuned" not in sys.argv:
        brokers.append(Kafka("Kafka, defaults", stack, client, PORT + 120, broker_backoff_ms=20, client_backoff_ms=100))

    for broker in reversed(brokers):
        # The first run creates all producers.
        broker.run(MOST_CLIENTS, 1)
        # With short backoffs, many clients mostly repeat their requests, and leave the compiler no processor.
        clients = 2 if broker is brokers[0] else MOST_CLIENTS
        rates = [broker.run(clients, 5)[0] // 5 for _ in range(0, JVM_WARM_UP_SECONDS, 5)]
        print(f"{broker.name} has begun with {rates} a second", file=sys.stderr)
    return brokers


def measure(server, clients):
    # One server's unwritten pages must not slow the other.
    os.sync()
    before = processor_seconds(server.pids)
    begun = time.perf_counter()
    count, p50 = server.run(clients, SECONDS)
    return Round(count / (time.perf_counter() - begun), p50, (processor_seconds(server.pids) - before) / count)


def compare(clients, ours, brokers):
    """Prints a row for each server, and returns their rounds."""
    rounds = {server: [] for pair in itertools.zip_longest(ours, brokers) for server in pair if server}
    for server in rounds:
        warm_up(server.name, lambda: measure(server, clients).rate)
    for server in list(rounds) * ROUNDS:
        rounds[server].append(measure(server, clients))

    best = max((median(one.rate for one in rounds[broker]) for broker in brokers), default=None)
    for server in ours + brokers:
        rates, p50s, costs = zip(*rounds[server])
        rate = f"{median(rates):,.0f} ({min(rates):,.0f} to {max(rates):,.0f})"
        times = f"{median(p50s) * 1e6:,.0f} | {median(costs) * 1e6:,.0f}"
        ratio = f"{median(rates) / best:.2f}" if best else ""
        print(f"| {clients} | {server.name} | {rate} | {times} | {ratio} |", flush=True)
    return rounds


def main(stack):
    node = Node(stack, sys.argv[1])
    for topic in ("input", "output", "plain"):
        node.call("PUT", f"/v1/topics/{topic}", {"partitions": 2})
    node.call("POST", "/v1/topics/input/partitions/0/records", {"records": RECORDS * 2})

    ours = [Tidegate("`execute`", node, without_key), Tidegate("`execute` with a key", node, with_key)]
    produce = Tidegate("a plain produce of 1 KiB", node, plain)
    # The first transaction creates the internal topics.
    ours[0].run(1, 0)
    brokers = [] if "--alone" in sys.argv else warm_brokers(stack)

    print("| clients | load | a second | p50, µs | processor, µs | to Kafka's better rate |\n" + "|---" * 6 + "|")
    compare(MOST_CLIENTS, ours, brokers)
    rounds = compare(1, [*ours, produce], brokers)

    print()
    for server in ours:
        ratio = median(one.p50_seconds / other.p50_seconds for one, other in zip(rounds[server], rounds[produce]))
        print(f"{server.name}: one client's p50 is {ratio:.2f} times the p50 of a plain produce.")
        print(f"{server.name}: {server.not_visible:,} commits were answered before they were visible.")


if __name__ == "__main__":
    with contextlib.ExitStack() as servers:
        main(servers)
