#!/usr/bin/env python3
"""Measures backup and restore beside an earlier build, in turn. Usage: backup.py TIDEGATE BASELINE (MIB=512 ROUNDS=5)."""

import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack

MIB = int(os.environ.get("MIB", 512))
ROUNDS = int(os.environ.get("ROUNDS", 5))
# A thousand records of about 1 KiB.
LINES = (b'{"text":"' + b"x" * 1030 + b'"}\n') * 1000


class Node:
    """A node with one topic of eight partitions, and three groups."""

    def __init__(self, binary, stack):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        self.binary = binary
        self.root = stack.enter_context(tempfile.TemporaryDirectory())
        self.seconds = {"create": [], "restore": []}

        command = [binary, "serve", "--data-dir", f"{self.root}/data", "--listen", self.address]
        process = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        stack.callback(process.terminate)
        self.wait_until_ready()

        self.run("topic", "create", "t", "--partitions", "8")
        for _ in range(MIB):
            self.call("/v1/topics/t/values", LINES, "application/x-ndjson")
        for group in "abc":
            self.call(f"/v1/groups/{group}/offsets/reset", b'{"topics":["t"],"at":"latest","dry_run":false}')

    def wait_until_ready(self):
        for _ in range(300):
            try:
                return self.call("/readyz")
            except OSError:
                time.sleep(0.1)
        sys.exit(f"{self.binary} is not ready")

    def call(self, path, body=None, content_type="application/json"):
        urllib.request.urlopen(urllib.request.Request(f"http://{self.address}{path}", body, {"Content-Type": content_type})).read()

    def run(self, *words):
        subprocess.run([self.binary, *words, "--server", f"http://{self.address}"], check=True, capture_output=True)

    def measure(self, verb):
        os.sync()
        start = time.monotonic()
        self.run("backup", verb, f"{self.root}/backup")
        self.seconds[verb].append(time.monotonic() - start)

    def round(self):
        self.measure("create")
        self.run("topic", "delete", "t", "--yes")
        self.measure("restore")
        shutil.rmtree(f"{self.root}/backup")


def main():
    with ExitStack() as stack:
        ours = Node(sys.argv[1], stack)
        baseline = Node(sys.argv[2], stack)
        for _ in range(ROUNDS):
            ours.round()
            baseline.round()

    for verb in ours.seconds:
        rate = MIB / statistics.median(ours.seconds[verb])
        before = MIB / statistics.median(baseline.seconds[verb])
        print(f"{verb}: {rate:.0f} MiB/s, baseline {before:.0f} MiB/s, ratio {rate / before:.2f}")


if __name__ == "__main__":
    main()
