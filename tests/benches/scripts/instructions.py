#!/usr/bin/env python3
"""`make bench WHAT=instructions`: the instructions of a produce and a fetch, in this build and in an earlier one.

Callgrind counts them on a single node, without the kernel. They vary much less than rates on a shared machine.
Arguments: the two programs. REQUESTS=1920 changes the length.
"""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

import load
from servers import PORT, Node

REQUESTS = int(os.environ.get("REQUESTS", 1920))


class Load(NamedTuple):
    request: bytes
    connections: int = 1

    def run(self, requests):
        """Returns the number of the answers."""
        each = range(requests // self.connections)
        return len(load.run(PORT, [(self.request for _ in each) for _ in range(self.connections)]))


def produce(topic, records):
    return load.request("POST", f"/v1/topics/{topic}/records", {"records": [{"text": "x" * 256}] * records})


def fetch(target):
    return load.request("GET", f"/v1/topics/read/partitions/0/{target}")


LOADS = {
    "produce, one record of 256 B": Load(produce("written", 1)),
    "the same on 64 connections": Load(produce("written", 1), connections=64),
    "produce, 100 records": Load(produce("written", 100)),
    "fetch, the last record": Load(fetch("records?offset=99")),
    "fetch, 100 batches as JSON": Load(fetch("records?offset=0")),
    "fetch, 100 batches as stored": Load(fetch("batches?offset=0")),
}


def count(program):
    """Returns the instructions for one request of each load."""
    with contextlib.ExitStack() as stack:
        dumps = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        node = Node(stack, "valgrind", "--tool=callgrind", f"--callgrind-out-file={dumps}/dump", program)
        for topic in ("written", "read"):
            node.call("PUT", f"/v1/topics/{topic}", {"partitions": 1})
        Load(produce("read", 1)).run(100)

        def control(option):
            subprocess.run(["callgrind_control", option, str(node.process.pid)], check=True, capture_output=True)

        counts = []
        for number, one in enumerate(LOADS.values(), start=1):
            one.run(128)
            control("--zero")
            answers = one.run(REQUESTS)
            control("--dump")
            counts.append(int(re.search(r"totals: (\d+)", (dumps / f"dump.{number}").read_text())[1]) / answers)
        return counts


print("| request | instructions | the earlier build | earlier / this |\n|---|---|---|---|")
for name, ours, earlier in zip(LOADS, count(sys.argv[1]), count(sys.argv[2])):
    print(f"| {name} | {ours:,.0f} | {earlier:,.0f} | {earlier / ours:.3f} |")
