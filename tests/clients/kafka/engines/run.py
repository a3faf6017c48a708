#!/usr/bin/env python3
"""Runs Streams and Connect with exactly-once on three nodes. Each node is killed in turn, and then the engine.

Both engines write 1, 2, 3, … for each key. HTTP reads them: none may be missing, repeated or out of order.
"""

import argparse
import collections
import contextlib
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import targets
from over_http import Api, until

INSTALLED = Path(os.environ["KAFKA_HOME"]) / "engines"
PARTITIONS = 3
WORDS = "the tide comes in and goes out through one gate twice a day".split()


class Program:
    """A Java program with a file of properties."""

    def __init__(self, stack, path, main, settings):
        self.log = path.with_suffix(".log")
        properties = path.with_suffix(".properties")
        properties.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        options = ["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={path.parent}"]
        options += [f"-Dorg.slf4j.simpleLogger.{it}" for it in ["showDateTime=true", "dateTimeFormat=HH:mm:ss.SSS"]]
        self.command = ["java", *options, "-cp", f"{INSTALLED}/libs/*:{INSTALLED}/classes", main, properties]
        self.start()
        stack.callback(self.kill)

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self):
        assert self.process.poll() in (None, -signal.SIGKILL), f"the engine has given up: see {self.log}"
        self.process.kill()
        self.process.wait()


class Output:
    """Follows the committed records of a topic, and checks that each key counts up by one."""

    def __init__(self, api, topic):
        self.api = api
        self.topic = api.create(topic, PARTITIONS)
        self.rewind()

    def rewind(self):
        self.offsets = [0] * PARTITIONS
        self.counts = collections.Counter()

    def read(self):
        for partition, offset in enumerate(self.offsets):
            for record in self.api.read(self.topic, partition, offset, encoding="text"):
                self.counts[record["key"]] += 1
                assert int(record["text"]) == self.counts[record["key"]], f"{record} at the counts {self.counts}"
                self.offsets[partition] = record["offset"] + 1
        return self.counts

    def until_progress(self, event):
        """Waits until each partition has committed records that are written from now on."""
        paths = [f"topics/{self.topic}/partitions/{partition}/offsets" for partition in range(PARTITIONS)]
        ends = [self.api.get(path)["latest_offset"] + 10 for path in paths]
        until(f"records after {event}", lambda: self.read() and all(at > end for at, end in zip(self.offsets, ends)))
        print(f"    {self.counts.total()} records after {event}", flush=True)

    def until_counts(self, expected):
        self.rewind()
        until(f"the counts {expected}", lambda: self.read() == expected)


def kill_nodes(api, output, rounds):
    output.until_progress("the start")
    for node in api.nodes * rounds:
        node.stop()
        output.until_progress(f"the kill of node {node.id}")
        api.start_again(node)


def write_sentences(api, is_done):
    """Returns how often it has written each word."""
    written = collections.Counter()
    while not is_done.wait(0.2):
        sentences = [random.choices(WORDS, k=4) for _ in range(PARTITIONS)]
        api.write("sentences", [{"partition": at, "text": " ".join(words)} for at, words in enumerate(sentences)])
        written.update(word for words in sentences for word in words)
    return written


def streams(stack, target, folder, rounds):
    api = Api(target)
    api.create("sentences", PARTITIONS)
    output = Output(api, "counts")
    settings = {
        "bootstrap.servers": target.bootstrap,
        "application.id": "word-count",
        "processing.guarantee": "exactly_once_v2",
        "default.key.serde": "org.apache.kafka.common.serialization.Serdes$StringSerde",
        "default.value.serde": "org.apache.kafka.common.serialization.Serdes$StringSerde",
        "state.dir": folder / "state",
        "session.timeout.ms": 15_000,
        # Without the cache, each change of a count is a record.
        "statestore.cache.max.bytes": 0,
    }
    program = Program(stack, folder / "word-count", "WordCount", settings)
    is_done = threading.Event()
    writer = stack.enter_context(ThreadPoolExecutor()).submit(write_sentences, api, is_done)
    stack.callback(is_done.set)

    kill_nodes(api, output, rounds)
    program.kill()
    shutil.rmtree(folder / "state")
    program.start()
    output.until_progress("the kill of Streams and the loss of its state")

    is_done.set()
    output.until_counts(writer.result())
    until("the end of the input", lambda: api.get("groups/word-count")["lag_records"] == 0)
    assert output.read() == writer.result(), output.counts
    return f"{output.counts.total()} words, each counted once"


class Worker(Program):
    def __init__(self, stack, path, target):
        self.address = targets.reserve_address(stack)
        settings = {
            "bootstrap.servers": target.bootstrap,
            "group.id": "connect",
            "listeners": f"http://{self.address}",
            "exactly.once.source.support": "enabled",
            "consumer.isolation.level": "read_committed",
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "plugin.discovery": "service_load",
            "scheduled.rebalance.max.delay.ms": 0,
        }
        settings |= {f"{kind}.storage.topic": f"connect-{kind}" for kind in ["config", "offset", "status"]}
        super().__init__(stack, path, "org.apache.kafka.connect.cli.ConnectDistributed", settings)

    def call(self, method, path, body=None):
        url = f"http://{self.address}/{path}"
        data = body and json.dumps(body).encode()
        request = urllib.request.Request(url, data, {"Content-Type": "application/json"}, method=method)
        with until(url, lambda: urllib.request.urlopen(request, timeout=120)) as answer:
            return json.loads(answer.read() or "null")

    def tasks(self):
        return self.call("GET", "connectors/source/status")["tasks"]


def connect(stack, target, folder, rounds):
    api = Api(target)
    output = Output(api, "lines")
    workers = [Worker(stack, folder / f"worker-{number}", target) for number in (1, 2)]
    for worker in workers:
        worker.call("GET", "health")

    # With these boundaries, a transaction is open at nearly each kill.
    source = {"connector.class": "LineSource", "tasks.max": PARTITIONS, "exactly.once.support": "required"}
    source |= {"transaction.boundary": "interval", "transaction.boundary.interval.ms": 500}
    worker.call("PUT", "connectors/source/config", source)
    worker.call("PUT", "connectors/sink/config", {"connector.class": "LineSink", "topics": "lines"})

    kill_nodes(api, output, rounds)
    busy = until("a task", worker.tasks)[0]["worker_id"]
    survivor, killed = sorted(workers, key=lambda worker: worker.address == busy)
    killed.kill()
    output.until_progress("the kill of a worker")

    survivor.call("PUT", "connectors/source/stop")
    until("the end of the tasks", lambda: not survivor.tasks())
    offsets = survivor.call("GET", "connectors/source/offsets")["offsets"]
    output.until_counts({offset["partition"]["key"]: offset["offset"]["line"] for offset in offsets})

    lines = {f"{key} {line + 1}" for key, count in output.counts.items() for line in range(count)}
    printed = re.compile(r"^sink: (\d+ \d+)$", re.MULTILINE)
    until("the sink", lambda: {line for it in workers for line in printed.findall(it.log.read_text())} == lines)
    return f"{len(lines)} lines, each written once; the sink has got them all"


def main():
    engines = {"streams": streams, "connect": connect}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engines", nargs="+", choices=engines, default=list(engines))
    parser.add_argument("--rounds", type=int, default=2, help="how often each node is killed")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    for name in options.engines:
        folder = INSTALLED / "logs" / name
        shutil.rmtree(folder, ignore_errors=True)
        print(f"{name}: the logs are in {folder}", flush=True)
        with targets.start("three-nodes", logs=folder) as target, contextlib.ExitStack() as stack:
            summary = engines[name](stack, target, folder, options.rounds)
            Api(target).check_nodes()
        print(f"{name}: ok, {summary}", flush=True)


if __name__ == "__main__":
    main()
