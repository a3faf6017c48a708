"""This suite compares the Durable Streams protocol on one node with the Rust server of that protocol. Both have their
default settings, and sync each write before they respond. An append has 256 B."""

import contextlib
import functools
import os
import resource
import select
import socket
import sys
import time

from load import Connection
from servers import PORT

from ..jobs import Job, Stage
from ..processes import resident_kib
from ..report import client_cell, figures, number, ratio, spread
from ..rounds import Contender, log_round
from ..sides import StreamServer, Tidegate
from .keys import CONNECTIONS, ROUND_SECONDS, UNLIMITED, VALUE_BYTES, Writer, key_name

TITLE = "Durable Streams"
POSITION = 56
MANY_STREAMS = 100_000
READ_STREAMS = 64
READ_MESSAGES = 1_000
READERS = 10_000
LIVE_RATE = 1_000
SILENCE_SECONDS = 30
OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
SPARE_FILES = 2_000

CREATE = "creating streams"
MANY = f"appends over {MANY_STREAMS:,} streams"
FEW = "appends over 16 streams"
READ = f"reading a stream of {READ_MESSAGES:,} appends"
LIVE = f"{READERS:,} live readers"


def both_sides(run, settings=()):
    resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    return [Tidegate(run.stack, run.program, settings=dict(settings)), StreamServer(run.stack, PORT + 100)]


def within_limit(side, streams, files_each=1):
    """The peer keeps a file open for each stream, so the machine's limit may allow it fewer streams."""
    return min(streams, (OPEN_FILES - SPARE_FILES) // files_each) if isinstance(side, StreamServer) else streams


def send(run, side, form, count, streams=UNLIMITED):
    """Sends `count` requests that are not measured."""
    result = Writer(run, side, "s", form, streams).step(records=count, seconds=UNLIMITED)
    log_round(side.name, "filled", result)


def create(run):
    contenders = {}
    for side in both_sides(run):
        most = within_limit(side, UNLIMITED) // (run.rounds + 1)
        step = functools.partial(Writer(run, side, "s", "stream-creation").step, records=most)
        contenders[side.name] = Contender(side.pids, step)
    return run.alternate(contenders, warm_up_seconds=0)


def footprint(side):
    files = sum(len(names) for _, _, names in os.walk(side.folder / "data"))
    open_files = len(os.listdir(f"/proc/{side.pids[0]}/fd"))
    return {"mib": resident_kib(side.pids) / 1024, "files": files, "open_files": open_files}


def appends(streams, run):
    sides = both_sides(run)
    counts = {side: within_limit(side, run.scaled(streams, least=16)) for side in sides}
    for side, count in counts.items():
        send(run, side, "stream-creation", count)
        send(run, side, "stream-append", count, count)
    contenders = {side.name: Writer(run, side, "s", "stream-append", counts[side]).contender() for side in sides}
    results = run.alternate(contenders, warm_up_seconds=0)
    return {
        side.name: [one | footprint(side) | {"streams": counts[side]} for one in results[side.name]] for side in sides
    }


def read(run):
    contenders = {}
    messages = run.scaled(READ_MESSAGES)
    for side in both_sides(run):
        send(run, side, "stream-creation", READ_STREAMS)
        send(run, side, "stream-append", READ_STREAMS * messages, READ_STREAMS)
        reader = Writer(run, side, "s", "stream-read", READ_STREAMS)
        contenders[side.name] = Contender(
            side.pids, functools.partial(reader.step, batch_records=messages, connections=4)
        )
    return run.alternate(contenders, warm_up_seconds=0)


def request(method, number, query="", body=""):
    headers = f"Host: localhost\r\nContent-Type: text/plain\r\nContent-Length: {len(body)}"
    return f"{method} /v1/stream/s-{key_name(number)}{query} HTTP/1.1\r\n{headers}\r\n\r\n{body}".encode()


class Audience:
    """One reader of server-sent events for each stream. They connect again for each round, because a response ends
    after a minute."""

    def __init__(self, run, side):
        self.side = side
        self.count = within_limit(side, run.scaled(READERS), files_each=2)
        self.appends = min(self.count, run.scaled(2 * LIVE_RATE * ROUND_SECONDS))
        self.sockets = run.stack.enter_context(contextlib.ExitStack())
        self.readers = []
        send(run, side, "stream-creation", self.count)

    def connect(self):
        for number in range(self.count):
            reader = self.sockets.enter_context(
                socket.create_connection(("127.0.0.1", self.side.port), SILENCE_SECONDS)
            )
            reader.sendall(request("GET", number, "?offset=now&live=sse"))
            received = b""
            while b"upToDate" not in received:
                received += reader.recv(4096) or sys.exit(f"{self.side.name} has ended a reader: {received}")
            self.readers.append(reader)

    def publish(self, poller, idle):
        """Appends once to each of the first streams. Returns the seconds from each request to its reader."""
        publishers = {one.socket.fileno(): one for one in idle}
        readers = {reader.fileno(): reader for reader in self.readers}
        for descriptor in [*publishers, *readers]:
            poller.register(descriptor, select.EPOLLIN)

        sent_at = {}
        latencies = []
        begun = time.perf_counter()
        while len(latencies) < self.appends:
            while idle and len(sent_at) < min(self.appends, (time.perf_counter() - begun) * LIVE_RATE):
                append = request("POST", len(sent_at), body="@" * VALUE_BYTES)
                sent_at[self.readers[len(sent_at)].fileno()] = time.perf_counter()
                idle.pop().socket.sendall(append)
            for descriptor, _ in poller.poll(1 / LIVE_RATE):
                if descriptor in publishers:
                    publishers[descriptor].receive()
                    idle.append(publishers[descriptor])
                elif b"@" in (readers[descriptor].recv(4096) or sys.exit(f"{self.side.name} has ended a reader")):
                    latencies.append(time.perf_counter() - sent_at[descriptor])
            if time.perf_counter() - begun > self.appends / LIVE_RATE + SILENCE_SECONDS:
                sys.exit(f"{self.side.name} has delivered only {len(latencies):,} of {self.appends:,} appends")
        return sorted(latencies), time.perf_counter() - begun

    def step(self):
        idle = [Connection(self.side.port, None) for _ in range(CONNECTIONS)]
        for one in idle:
            self.sockets.enter_context(one.socket)
        latencies, seconds = self.publish(self.sockets.enter_context(select.epoll()), idle)
        mib = resident_kib(self.side.pids) / 1024
        self.sockets.close()
        self.readers.clear()

        p50, p99 = (latencies[int(len(latencies) * share)] * 1e3 for share in (0.5, 0.99))
        sizes = {"records": len(latencies), "seconds": seconds, "rate": len(latencies) / seconds, "readers": self.count}
        return sizes | {"p50": p50, "p99": p99, "mib": mib}


def live(run):
    # By default, a node reserves half of its open files for partitions.
    audiences = {side.name: Audience(run, side) for side in both_sides(run, {"TIDEGATE_LIMIT_PARTITIONS": "1000"})}
    contenders = {name: Contender(one.side.pids, one.step, prepare=one.connect) for name, one in audiences.items()}
    return run.alternate(contenders, warm_up_seconds=0)


MEASURES = {CREATE: create, MANY: functools.partial(appends, MANY_STREAMS), FEW: functools.partial(appends, 16)}
MEASURES |= {READ: read, LIVE: live}
JOBS = [Job(name, Stage.OTHER, measure) for name, measure in MEASURES.items()]


def describe(report, results):
    pairs = {name: list(sides.values()) for name, sides in results.items()}
    table = report.table(
        f"""Writes use {CONNECTIONS} connections, and reads 4. The streams that are read were written in turn. Each cell
        has Tidegate's figure first, and a ratio divides it by the figure of durable-streams {StreamServer.VERSION}.""",
        *["workload", "per second", "ratio", "server CPU, µs each", "CPU ratio", "client CPU, cores"],
    )
    for name in filter(pairs.get, [CREATE, MANY, FEW, READ]):
        pair = pairs[name]
        costs = [figures("cpu_us", *pair), number(ratio(*pair, "cpu_us")), client_cell(*pair)]
        table.append([name, figures("rate", *pair), spread(*pair, "rate"), *costs])

    table = report.table(
        f"""Each live reader follows a stream of its own over server-sent events, while {LIVE_RATE:,} appends per second
        are written. The latency runs from sending an append until its reader has it, and includes the sync.""",
        *["measurement", "Tidegate / durable-streams"],
    )
    if pair := pairs.get(MANY):
        table.append(
            [f"{MANY_STREAMS:,} streams: those that the limit of open files allows", figures("streams", *pair)]
        )
        for text, field in [("resident memory, MiB", "mib"), ("files", "files"), ("open files", "open_files")]:
            table.append([f"{MANY_STREAMS:,} streams: {text}", figures(field, *pair)])
    if pair := pairs.get(LIVE):
        table.append([f"{LIVE}: those that the limit of open files allows", figures("readers", *pair)])
        for text, field in [("p50, ms", "p50"), ("p99, ms", "p99"), ("resident memory, MiB", "mib")]:
            table.append([f"{LIVE}: {text}", figures(field, *pair)])
