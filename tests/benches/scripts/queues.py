#!/usr/bin/env python3
"""`make bench WHAT=queues`: 16 workers empty a queue of one partition with records of 1 KiB.

Tidegate syncs each lease and each acknowledgement. Kafka and NATS do not sync. Kafka's ShareConsumerPerformance works
on Kafka and on Tidegate; its time for joining is left out. `bench queue-round` works over HTTP and on NATS. Each round
has a new queue on the same records. KAFKA_HOME is a folder with Kafka's `libs`.
"""

import argparse
import contextlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from statistics import median

from kafka_protocol import Case, Server, Tools, tidegate
from servers import JVM_WARM_UP_SECONDS, PORT, start, start_kafka

# The records of a round, by the records of a receive.
RECORDS = {100: 300_000, 1: 20_000}
NAMES = (f"round-{number}" for number in itertools.count())
# Without the first two, Kafka's workers would wait for their assignments, and for each other.
KAFKA_SETTINGS = """
    group.share.heartbeat.interval.ms=100
    group.share.partition.max.record.locks=4000
    group.share.min.heartbeat.interval.ms=100
    group.share.assignment.interval.ms=0
    share.coordinator.state.topic.replication.factor=1
    share.coordinator.state.topic.min.isr=1
    log.retention.bytes=-1
"""


class Nats:
    """A server with JetStream, whose streams are on file."""

    def __init__(self, stack):
        program = shutil.which("nats-server", path=os.environ["PATH"] + ":/usr/sbin") or sys.exit("install nats-server")
        print(subprocess.check_output([program, "-v"], text=True), file=sys.stderr)
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        process = start(stack, [program, "-js", "-a", "127.0.0.1", "-p", str(PORT + 200), "-sd", folder])
        self.server = Server("NATS", f"127.0.0.1:{PORT + 200}", [process.pid])

    def send(self, messages):
        """Publishes pairs of a subject and a text, and waits for the answer to each."""
        with socket.create_connection(("127.0.0.1", PORT + 200), timeout=60) as connection:
            lines = "".join(f"PUB {subject} answers {len(text)}\r\n{text}\r\n" for subject, text in messages)
            connection.sendall(f'CONNECT {{"verbose":false}}\r\nSUB answers 1\r\n{lines}'.encode())
            answers = (line for line in connection.makefile() if line.startswith("{"))
            for answer in itertools.islice(answers, len(messages)):
                if '"error"' in answer:
                    sys.exit(f"nats-server says {answer}")

    def fill(self, case):
        self.send([(f"$JS.API.STREAM.CREATE.{case.topic}", json.dumps({"name": case.topic, "storage": "file"}))])
        for _ in range(case.records // 1000):
            self.send([(case.topic, "A" * case.record_bytes)] * 1000)

    def renew(self, stream):
        config = {"durable_name": stream, "ack_policy": "explicit", "max_ack_pending": -1}
        body = json.dumps({"stream_name": stream, "config": config})
        create = (f"$JS.API.CONSUMER.DURABLE.CREATE.{stream}.{stream}", body)
        with contextlib.suppress(SystemExit):
            self.send([(f"$JS.API.CONSUMER.DELETE.{stream}.{stream}", "")])
        self.send([create])


def call(method, queue, body=None):
    url = f"http://127.0.0.1:{PORT}/v1/queues/{queue}"
    urllib.request.urlopen(urllib.request.Request(url, body and json.dumps(body).encode(), method=method)).close()


class Contenders:
    """Each method plays a round, and returns the acknowledged records a second."""

    def __init__(self, stack, folder):
        self.bench = f"{folder}/bench"
        self.ours = tidegate(stack, 1, f"{folder}/tidegate")
        self.kafka = Server("Kafka", f"127.0.0.1:{PORT + 101}", start_kafka(stack, 1, PORT + 100, KAFKA_SETTINGS))
        self.nats = Nats(stack)
        self.tools = Tools(stack, [])

    def fill(self, case):
        for server in (self.ours, self.kafka):
            self.tools.administer("create", server, case)
            self.tools.produce(server, case)
        self.nats.fill(case)

    def thin(self, protocol, address, name, case, batch):
        command = [self.bench, "queue-round", protocol, address, name, str(case.records), str(batch)]
        return float(subprocess.check_output(command))

    def over_http(self, case, batch):
        name = next(NAMES)
        call("PUT", name, {"topics": [case.topic]})
        rate = self.thin("http", f"127.0.0.1:{PORT}", name, case, batch)
        call("DELETE", name)
        return rate

    def on_nats(self, case, batch):
        self.nats.renew(case.topic)
        return self.thin("nats", self.nats.server.address, case.topic, case, batch)

    def share(self, server, case, batch):
        name = next(NAMES)
        self.tools.administer("share-from-start", server, case._replace(topic=name))
        properties = ["--command-property", f"max.poll.records={batch}"]
        properties += ["--command-property", "share.acquire.mode=record_limit"]
        arguments = ["--group", name, "--threads", 16, "--timeout", 60_000, *properties]
        found = self.tools.run("ShareConsumerPerformance", server, case, arguments, r", ([\d.]+), \d+, \d+\n")
        return float(found[1])

    def all(self):
        return {
            "Tidegate, HTTP": (self.ours, self.over_http),
            "NATS JetStream": (self.nats.server, self.on_nats),
            "Kafka, share consumers": (self.kafka, lambda *work: self.share(self.kafka, *work)),
            "Tidegate, share consumers": (self.ours, lambda *work: self.share(self.ours, *work)),
        }


def compare(contenders, case, batch, rounds, warm_up_seconds):
    def play(server, step):
        os.sync()
        before = server.processor_seconds()
        rate = step(case, batch)
        return rate, (server.processor_seconds() - before) * 1e6 / case.records

    warm_at = time.monotonic() + warm_up_seconds
    while time.monotonic() < warm_at:
        print("Kafka warms up:", play(*contenders["Kafka, share consumers"]), file=sys.stderr)
    _, *played = [[play(*contender) for contender in contenders.values()] for _ in range(rounds + 1)]

    ours = [of_round[0][0] for of_round in played]
    for name, results in zip(contenders, zip(*played)):
        rates, times = zip(*results)
        ratios = [our / their for our, their in zip(ours, rates)]
        spread = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        print(f"| {batch} | {name} | {median(rates):,.0f} | {median(times):.1f} | {spread} |", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", help="it has the programs tidegate and bench")
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()

    print("| records a receive | server and client | records/s | server's µs a record | Tidegate over HTTP to it |")
    print("|---" * 5 + "|", flush=True)
    with contextlib.ExitStack() as stack:
        contenders = Contenders(stack, options.folder)
        for number, (batch, records) in enumerate(RECORDS.items()):
            case = Case(1, 1, 1024, records, f"jobs-{batch}")
            contenders.fill(case)
            compare(contenders.all(), case, batch, options.rounds, JVM_WARM_UP_SECONDS / (3 if number else 1))


if __name__ == "__main__":
    main()
