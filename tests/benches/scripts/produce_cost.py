#!/usr/bin/env python3
"""`make bench WHAT=produce-cost`: what one synced record of 256 B costs outside the kernel, by layer.

Callgrind counts on 64 connections and 16 partitions. A function counts for the crate that defines it, with all code
that is inlined into it. Arguments: the folder of the programs, and optionally the path of durable-streams-server.
"""

import contextlib
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import load
from servers import PORT

PARTITIONS = 16
VALUE = "x" * 256
# The first pattern that matches a function's name decides.
LAYERS = {
    "allocator": r"^(_?mi_|_int_|__rust|(m|c|re)alloc$|free$)",
    "copying and clearing memory": r"^__mem",
    "HTTP: hyper, http, axum": r"^<?(hyper|http|axum|bytes|tower)",
    "tasks, channels, timers: tokio": r"^<?(tokio|mio|futures|parking_lot)",
    "connection and middleware": r"^<?(tidegate_api::(connection|middleware|serve)|tidegate_listener|metrics|uuid)",
    "handler": r"^<?tidegate_api",
    "the partition's task": r"^<?tidegate_cluster::partition",
    "gateway and encoding": r"^<?(tidegate_cluster|tidegate_model|tidegate_types|crc32c)",
    "log and journal": r"^<?tidegate_storage",
    "other": r"",
}
CALLS = {
    "allocations": r"(mi_(m|z|re)alloc_aligned|malloc|calloc|realloc)$",
    "clock readings": r"clock_gettime",
    "wake-ups of tasks": r"tokio::runtime::task::raw::poll",
}


def count(dump):
    """Returns the totals of a dump by row."""
    totals = Counter()
    lines = iter(dump.splitlines())
    for line in lines:
        if line.startswith("fn="):
            layer = next(name for name, pattern in LAYERS.items() if re.search(pattern, line[3:]))
        elif line.startswith("cfn="):
            called = [name for name, pattern in CALLS.items() if re.match(pattern, line[4:])]
        elif line.startswith("calls="):
            totals.update(dict.fromkeys(called, int(line[6:].split()[0])))
            next(lines)  # The inclusive cost of the call.
        elif line[:1].isdigit():
            totals.update(dict.fromkeys([layer, "instructions"], int(line.split()[1])))
    return totals


def clients(request_of, each):
    def client(first):
        return (request_of((first + sent) % PARTITIONS) for sent in range(each))

    return [client(first) for first in range(64)]


def measure(command, creations, request_of):
    """Returns the rows for one request. A server without `creations` prints its address."""
    with tempfile.TemporaryDirectory() as folder:
        options = "--tool=callgrind --quiet --compress-strings=no --compress-pos=no"
        command = ["valgrind", *options.split(), "--callgrind-out-file=dump", *command]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
            try:
                port = PORT if creations else int(server.stdout.readline().split(b":")[1])
                create(port, creations)
                load.run(port, clients(request_of, 10))
                subprocess.run(["callgrind_control", "--zero", str(server.pid)], check=True, capture_output=True)
                requests = len(load.run(port, clients(request_of, 60)))
                subprocess.run(["callgrind_control", "--dump", str(server.pid)], check=True, capture_output=True)
            finally:
                server.kill()
        return {row: total / requests for row, total in count(Path(folder, "dump.1").read_text()).items()}


def create(port, requests):
    """Sends the requests as soon as the server takes them."""
    for _ in range(240):
        with contextlib.suppress(OSError, AssertionError):
            return load.run(port, [(request for request in requests)])
        time.sleep(0.5)
    sys.exit("the server has not started")


def raw(method, path, body=""):
    head = f"Host: 127.0.0.1\r\nContent-Type: application/octet-stream\r\nContent-Length: {len(body)}"
    return f"{method} {path} HTTP/1.1\r\n{head}\r\n\r\n{body}".encode()


def main(programs, peer=None):
    columns = {}
    columns["Tidegate"] = measure(
        [f"{programs}/tidegate", "serve", "--listen", f"127.0.0.1:{PORT}"],
        [load.request("PUT", "/v1/topics/t", {"partitions": PARTITIONS})],
        lambda partition: raw("POST", f"/v1/topics/t/raw?partition={partition}", VALUE),
    )
    envelope = load.request("POST", "/v1/topics/t/partitions/0/records", {"records": [{"value": VALUE}]})
    columns["bare axum, with JSON"] = measure([f"{programs}/bench", "bare"], [], lambda _: envelope)
    if peer:
        columns["Durable Streams"] = measure(
            [peer, "--host", "127.0.0.1", "--port", str(PORT), "--data-dir", "data"],
            [raw("PUT", f"/s{stream}") for stream in range(PARTITIONS)],
            lambda stream: raw("POST", f"/s{stream}", VALUE),
        )

    print("| for one request |", " | ".join(columns), "|\n" + "|---" * (len(columns) + 1) + "|")
    for row in ["instructions", *LAYERS, *CALLS]:
        digits = 0 if row in ["instructions", *LAYERS] else 1
        print(f"| {row} |", " | ".join(f"{column.get(row, 0):,.{digits}f}" for column in columns.values()), "|")


if __name__ == "__main__":
    main(*sys.argv[1:])
