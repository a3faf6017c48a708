#!/usr/bin/env python3
"""Runs the share consumers of Java and confluent-kafka on a queue with order per key, backoff and dead letters.

A worker rejects the values that are multiples of 50, and releases the other multiples of 10 at their first delivery.
It prints each delivery. The nodes are killed in turn during the second half of the records.
"""

import collections
import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import targets
from over_http import Api, until

HERE = Path(__file__).resolve().parent
CLIENTS = {
    "java": targets.java(HERE / "Worker.java"),
    "confluent-kafka": [Path(os.environ["KAFKA_HOME"]) / "clients/python/venv/bin/python", HERE / "worker.py"],
}
BACKOFF_MS = 300
KEYS = 23
PART = 300

Delivery = collections.namedtuple("Delivery", "time value count")


def check(deliveries, dead_letters, records):
    """Returns the shortest pause after a release."""
    assert sorted(dead_letters) == list(range(0, records, 50)), f"the dead letters are {dead_letters}"
    assert {delivery.value for delivery in deliveries} == set(range(records)), "a record is missing"

    pauses = []
    last = {}
    for delivery in sorted(deliveries):
        before = last.get(delivery.value % KEYS)
        assert not before or before.value <= delivery.value, f"{delivery} has come after {before}"
        if before and before.value == delivery.value:
            assert before.count < delivery.count, f"{delivery} has come after {before}"
            pauses.append(delivery.time - before.time)
        last[delivery.value % KEYS] = delivery

    # A killed node can lose the response with a first delivery, and the worker then does not release that record.
    first = {delivery.value for delivery in deliveries if delivery.count == 1}
    assert first >= set(range(records // 2)), "a first delivery was lost before any node was killed"

    released = {value for value in first if value % 10 == 0} - set(dead_letters)
    repeated = {delivery.value for delivery in deliveries if delivery.count > 1}
    assert released <= repeated, f"these released records were not delivered again: {released - repeated}"
    assert min(pauses) >= BACKOFF_MS, f"the pauses are {pauses}"
    return min(pauses)


def run(name, command, target):
    api = Api(target)
    api.create(name, partitions=3)
    backoff = {"first_ms": BACKOFF_MS, "factor": 1}
    settings = {"topics": [name], "order": "key", "lease_ms": 10_000, "max_deliveries": 20, "backoff": backoff}
    until("the queue", lambda: api.call("PUT", f"queues/{name}", settings))

    def status():
        return api.get(f"queues/{name}")["status"]

    with contextlib.ExitStack() as stack:
        outputs = [stack.enter_context(tempfile.TemporaryFile("w+")) for _ in range(2)]
        for output in outputs:
            worker = stack.enter_context(subprocess.Popen([*command, target.bootstrap, name], stdout=output))
            stack.callback(worker.kill)
        until("the workers", lambda: status()["share_consumers"] == len(outputs))

        records = 0
        for victim in [None, None, None, *target.nodes]:
            api.write(name, [{"key": str(n % KEYS), "text": str(n)} for n in range(records, records + PART)])
            records += PART
            if victim:
                victim.stop()
            until("the records", lambda: sum(status()["totals"].values()) == records)
            if victim:
                api.start_again(victim)

        lines = [line.split() for output in outputs if not output.seek(0) for line in output]
    dead_letters = [int(record["text"]) for record in api.read(f"{name}.dlq", encoding="text")]
    pause = check([Delivery(*map(int, words)) for words in lines], dead_letters, records)
    api.check_nodes()
    print(f"{name}: {records} records in {len(lines)} deliveries, each key in order; {len(dead_letters)} dead letters;")
    print(f"    the shortest pause after a release was {pause} ms; {len(target.nodes)} nodes were killed")


with targets.start("three-nodes") as three:
    for client in sys.argv[1:] or CLIENTS:
        run(client, CLIENTS[client], three)
