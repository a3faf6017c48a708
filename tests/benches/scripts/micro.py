#!/usr/bin/env python3
"""`make bench WHAT=micro`: filters, groups, waiting polls, new partitions and heartbeats, beside an earlier build.

Each measurement has new nodes. The builds take turns, and each uses its own command line.
"""

import argparse
import csv
import io
import json
import select
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
import zipfile
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path

PORT = 18380
POLLS = 5_000
# The allocator returns free memory after a second.
PURGE_SECONDS = 3
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program")
parser.add_argument("baseline")
parser.add_argument("parts", nargs="*", help="filters, groups, polls, partitions or heartbeats; by default all")
parser.add_argument("--flights", help="the path of flights.csv.zip; filters need it")
parser.add_argument("--partitions", type=int, default=10_000)
parser.add_argument("--rounds", type=int, default=5)
OPTIONS = parser.parse_intermixed_args()
FOLDERS = tempfile.TemporaryDirectory()


@dataclass
class Node:
    program: str
    pid: int
    folder: Path

    def run(self, words, **options):
        command = [self.program, *words.split(), "-q", "--server", f"127.0.0.1:{PORT}"]
        return subprocess.run(command, check=True, **({"stdout": subprocess.DEVNULL} | options))

    def call(self, path, body=None, method=None):
        headers = {"Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{PORT}/v1/{path}", data, headers, method=method)
        with urllib.request.urlopen(request) as response:
            return response.read()

    def resident_kibibytes(self):
        return int(Path(f"/proc/{self.pid}/status").read_text().partition("VmRSS:")[2].split()[0])


@contextmanager
def started(program, nodes=1):
    # The folders stay to the end: ext4 without a journal creates files slowly for minutes after many were deleted.
    folder = tempfile.mkdtemp(dir=FOLDERS.name)
    words = f"serve --listen 127.0.0.1:{PORT}" if nodes == 1 else f"dev --nodes {nodes} --port {PORT}"
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([program, *words.split(), "--data-dir", f"{folder}/data"], **quiet) as process:
        try:
            node = Node(program, process.pid, Path(folder, "data"))
            node.run("cluster health --exit-when-healthy --timeout 30s")
            yield node
        finally:
            process.terminate()


def seconds_of(action, *arguments):
    begun = time.monotonic()
    action(*arguments)
    return time.monotonic() - begun


@cache
def flights():
    def value(text):
        return None if text == "NA" else int(text) if text.lstrip("-").isdigit() else text

    with zipfile.ZipFile(OPTIONS.flights) as archive:
        rows = csv.DictReader(io.TextIOWrapper(archive.open("flights.csv")))
        lines = (json.dumps({name: value(text) for name, text in row.items()}, separators=",:") for row in rows)
        return "\n".join(lines).encode()


def filters(program):
    queries = {"contains": ["N14228"], "filter": ['value.tailnum == "N14228"', "value.dep_delay > 600"]}
    with started(program) as node:
        node.run("topic create flights -p 4")
        node.run("produce flights", input=flights())
        figures = {}
        for name, texts in queries.items():
            for text in texts:
                path = f"topics/flights/export.ndjson?{urllib.parse.urlencode({name: text})}"
                assert node.call(path), "no flight matches"
                figures[f"export with {name}={text}, s"] = seconds_of(node.call, path)
        return figures


def groups(program):
    with started(program) as node:
        node.run("topic create read -p 4")
        node.run("bench produce --topic read --records 1000000 --record-bytes 100 --duration 5m --no-verify")
        # The node's first group creates the topic of the offsets.
        node.run("consume read --group first --limit 1")
        plain = seconds_of(node.run, "consume read")
        grouped = seconds_of(node.run, "consume read --group readers")
        return {"plain reading, s": plain, "reading as a group, s": grouped, "rate of the group to plain": plain / grouped}


def polls(program):
    with started(program) as node, ExitStack() as stack:
        node.run("topic create idle -p 1")
        requests = []
        for number in range(POLLS):
            member = f"groups/g{number}/members/m"
            cursor = json.loads(node.call(member, {"topics": ["idle"]}, "PUT"))["cursor"]
            body = json.dumps({"cursor": cursor, "max_wait_ms": 25_000})
            head = f"POST /v1/{member}/poll HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json"
            requests.append(f"{head}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())

        time.sleep(PURGE_SECONDS)
        before = node.resident_kibibytes()
        answers = select.poll()
        for request in requests:
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", PORT)))
            connection.sendall(request)
            answers.register(connection, select.POLLIN)
        assert not answers.poll(PURGE_SECONDS * 1000), "a poll does not wait"
        return {"a waiting poll, KiB": (node.resident_kibibytes() - before) / POLLS}


def write_once_open(node, path, seconds=120):
    deadline = time.monotonic() + seconds
    while True:
        try:
            return node.call(path, {"records": [{"value": "a"}]})
        except urllib.error.HTTPError as error:
            if error.code < 500 or time.monotonic() > deadline:
                raise
            time.sleep(0.05)


def partitions(program):
    def create(node):
        node.run(f"topic create many -p {OPTIONS.partitions} -r 3 --timeout 10m")
        # The creation waits only for one node. Each node leads one of three partitions in a row.
        for partition in [0, 1, 2, *range(OPTIONS.partitions - 3, OPTIONS.partitions)]:
            write_once_open(node, f"topics/many/partitions/{partition}/records")

    with started(program, nodes=3) as node:
        return {f"{OPTIONS.partitions} new partitions with three replicas, s": seconds_of(create, node)}


def heartbeats(program):
    def idle_percent(nodes, seconds=5):
        with started(program, nodes) as node:
            # Linux's clock of a process is finer than the ticks in /proc.
            clocks = [~int(file.read_text()) << 3 | 2 for file in node.folder.glob("*/pid")]
            before = sum(map(time.clock_gettime, clocks))
            time.sleep(seconds)
            return (sum(map(time.clock_gettime, clocks)) - before) / seconds / nodes * 100

    return {f"an idle node among {nodes}, % of a core": idle_percent(nodes) for nodes in [3, 9]}


def main():
    parts = {part.__name__: part for part in [filters, groups, polls, partitions, heartbeats]}
    for name in OPTIONS.parts or parts:
        rounds = [(parts[name](OPTIONS.program), parts[name](OPTIONS.baseline)) for _ in range(OPTIONS.rounds)]
        for figure in rounds[0][0]:
            ours, theirs = (statistics.median(side[figure] for side in sides) for sides in zip(*rounds))
            ratios = sorted(new[figure] / old[figure] for new, old in rounds)
            spread = f"{statistics.median(ratios):.3f} ({ratios[0]:.3f} to {ratios[-1]:.3f})"
            print(f"{figure}: {ours:.3f}, before {theirs:.3f}; ratio {spread}", flush=True)


if __name__ == "__main__":
    with FOLDERS:
        main()
