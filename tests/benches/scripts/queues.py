"""The workers of the queue benchmark: Kafka's share consumers, and `bench queue-round` for HTTP and NATS.

Each round has a new queue on the same records.
"""

import contextlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import urllib.request

from kafka_protocol import Server
from servers import PORT, start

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
    """Each method plays a round, and returns the acknowledged records per second.

    A subclass sets `bench`, `tools` and `nats`.
    """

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
