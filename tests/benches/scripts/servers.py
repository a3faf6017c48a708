"""Starts servers, and holds the settings that all benchmarks share."""

import contextlib
import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ORACLE = Path(__file__).resolve().parents[2] / "oracle"
PORT = int(os.environ.get("PORT", 18280))


def java(*arguments):
    """The command that runs a class or a source file with Kafka's jars."""
    return ["java", "-Xmx1g", "-cp", f"{os.environ['KAFKA_HOME']}/libs/*", *map(str, arguments)]


def start(stack, command):
    """Starts a server that ends with `stack`."""
    child = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    stack.callback(child.terminate)
    return child


def format_kafka(folder, nodes, port, setting):
    """Prepares brokers for the ports after `port`, and yields their configuration files."""
    voters = ",".join(f"{node}@127.0.0.1:{port + 10 + node}" for node in range(1, nodes + 1))
    for node in range(1, nodes + 1):
        properties = folder / f"{node}.properties"
        properties.write_text(f"""
            process.roles=broker,controller
            node.id={node}
            log.dirs={folder}/{node}
            listeners=PLAINTEXT://127.0.0.1:{port + node},CONTROLLER://127.0.0.1:{port + 10 + node}
            controller.listener.names=CONTROLLER
            controller.quorum.voters={voters}
            min.insync.replicas={min(nodes, 2)}
            offsets.topic.replication.factor={nodes}
            controlled.shutdown.enable=false
            log.retention.bytes=268435456
            log.segment.bytes=268435456
            log.retention.check.interval.ms=5000
            log.initial.task.delay.ms=0
            # With 0, the broker would look for deleted logs every millisecond.
            log.segment.delete.delay.ms=1000
            transaction.state.log.replication.factor={nodes}
            transaction.state.log.min.isr={min(nodes, 2)}
            {setting}
        """)
        storage_tool = java("kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAAg", "-c", properties)
        subprocess.run(storage_tool, check=True, capture_output=True)
        yield properties


class Node:
    """A single node on PORT, which ends with `stack`."""

    def __init__(self, stack, *program):
        self.stack = stack
        self.data = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.command = [*program, "serve", "--data-dir", self.data, "--listen", f"127.0.0.1:{PORT}"]
        self.start()

    def start(self):
        self.process = start(self.stack, self.command)
        self.until("/readyz")

    def call(self, method, path, body=None):
        """Returns the body of a successful answer."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT, timeout=60)) as connection:
            connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            answer = connection.getresponse()
            if answer.status >= 300:
                raise OSError(f"{method} {path}: {answer.read()}")
            return answer.read()

    def until(self, path, is_meant=lambda body: True):
        """Repeats a GET until it succeeds with such a body."""
        deadline = time.monotonic() + 120
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                if is_meant(self.call("GET", path)):
                    return
            time.sleep(0.01)
        sys.exit(f"the node does not answer {path} as expected; its exit code is {self.process.poll()}")
