#!/usr/bin/env python3
"""`make bench WHAT=overload`: three nodes get a multiple of the load that saturates them.

One user produces over HTTP and Kafka's protocol, has readers that read nothing, and has a queue whose endpoint hangs.
Another user writes small records. Node 3 is restarted once. The exit code is 1 if a goal is missed.
"""

import argparse
import asyncio
import collections
import contextlib
import json
import os
import re
import socket
import struct
import sys
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

from servers import PORT, processor_seconds, start

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program")
parser.add_argument("--seconds", type=int, default=300)
parser.add_argument("--factor", type=int, default=5)
parser.add_argument("--record-bytes", type=int, default=500_000)
parser.add_argument("--slow-readers", type=int, default=100)
options = parser.parse_args()

NODES = (1, 2, 3)
PARTITIONS = 12
STEP_SECONDS = 8
RETRY_SECONDS = 0.2
# The sizing guide's rows for a node, HTTP, Kafka's protocol, replication, and pushes with their records.
MEMORY_MIB_MAX = 45 + 672 + 512 + 96 + 320
FAILURES = (OSError, asyncio.IncompleteReadError)


def port_of(node, listener):
    return PORT + node + {"http": 0, "peer": 10, "kafka": 20}[listener]


class Http:
    def __init__(self, token, streams):
        self.token = token
        self.reader, self.writer = streams

    def send(self, method, path, body=b""):
        kind = "application/octet-stream" if "/raw" in path else "application/json"
        body = body if isinstance(body, bytes) else json.dumps(body).encode()
        head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {self.token}\r\n"
        self.writer.write(f"{head}Content-Type: {kind}\r\nContent-Length: {len(body)}\r\n\r\n".encode())
        self.writer.write(body)

    async def call(self, method, path, body=b""):
        self.send(method, path, body)
        head = await self.reader.readuntil(b"\r\n\r\n")
        length = re.search(rb"content-length: (\d+)", head)
        return int(head[9:12]), await self.reader.readexactly(int(length[1]) if length else 0)


class Kafka:
    def __init__(self, token, streams):
        self.token = token
        self.reader, self.writer = streams

    def send(self, key, version, *parts):
        self.writer.write(struct.pack(">ihhih", 10 + sum(map(len, parts)), key, version, 1, -1))
        for part in parts:
            self.writer.write(part)

    async def call(self, key, version, *parts):
        self.send(key, version, *parts)
        return await self.reader.readexactly(int.from_bytes(await self.reader.readexactly(4), "big"))

    async def log_in(self):
        login = b"\0heavy\0" + self.token.encode()
        await self.call(17, 1, b"\0\5PLAIN")
        await self.call(36, 0, struct.pack(">i", len(login)), login)


@contextlib.asynccontextmanager
async def connected(protocol, node, token):
    streams = await asyncio.open_connection("127.0.0.1", port_of(node, protocol.__name__.lower()))
    connection = protocol(token, streams)
    try:
        if protocol is Kafka:
            await connection.log_in()
        yield connection
    finally:
        connection.writer.transport.abort()


def one_partition(partition):
    """The beginning of a Kafka request's list of topics."""
    return struct.pack(">ih4sii", 1, 4, b"load", 1, partition)


def varint(number):
    number = number << 1 ^ number >> 63
    groups = [number >> shift & 127 for shift in range(0, max(number.bit_length(), 1), 7)]
    return bytes([group | 128 for group in groups[:-1]] + groups[-1:])


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def batch_of(value):
    """A record batch in Kafka's format, with one record that has no key."""
    record = bytes(3) + varint(-1) + varint(len(value)) + value + varint(0)
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + varint(len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


@dataclass
class Cluster:
    stack: contextlib.ExitStack
    folder: Path
    processes: dict = field(default_factory=dict)
    tokens: dict = field(default_factory=dict)
    leaders: list = field(default_factory=list)
    batch: bytes = b""
    written: int = 0
    refusals: collections.Counter = field(default_factory=collections.Counter)

    def start(self, node):
        listeners = {"CLIENT": "http", "PEER": "peer", "KAFKA": "kafka"}
        settings = {
            "node.id": node,
            "listeners": ",".join(f"{name}://127.0.0.1:{port_of(node, kind)}" for name, kind in listeners.items()),
            "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{port_of(voter, 'peer')}" for voter in NODES),
            "cluster.secret": "a secret for one benchmark",
            "log.dirs": f"{self.folder}/{node}",
            "auth.required": True,
            "push.allowed.networks": "127.0.0.0/8",
            "log.retention.check.interval.ms": 2000,
        }
        config = self.folder / f"{node}.toml"
        config.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
        self.processes[node] = start(self.stack, [options.program, "serve", "--config", config])

    async def call(self, method, path, body=b"", user="admin", node=1):
        """Repeats a request until it succeeds."""
        response = None
        for _ in range(300):
            with contextlib.suppress(*FAILURES):
                async with connected(Http, node, self.tokens.get(user, "")) as http:
                    response = await http.call(method, path, body)
                if response[0] < 300:
                    return response[1]
            await asyncio.sleep(RETRY_SECONDS)
        sys.exit(f"{method} {path}: {response}")

    async def is_in_sync(self):
        """Also notes the leaders."""
        partitions = json.loads(await self.call("GET", "/v1/topics/load"))["partitions"]
        self.leaders = [partition.get("leader") or 1 for partition in partitions]
        return all(len(partition["in_sync_replicas"]) == len(NODES) for partition in partitions)

    def cpu_seconds(self):
        return processor_seconds(process.pid for process in self.processes.values())

    def peaks(self):
        """The most memory in MiB and the most open files of any node."""
        folders = [Path(f"/proc/{process.pid}") for process in self.processes.values()]
        memory = max(int(re.search(r"VmHWM:\s*(\d+)", (it / "status").read_text())[1]) for it in folders)
        return memory // 1024, max(len(os.listdir(it / "fd")) for it in folders)


async def set_up(cluster):
    for node in NODES:
        cluster.start(node)
    for node in NODES:
        await cluster.call("GET", "/readyz", node=node)
    cluster.tokens["admin"] = next(cluster.folder.glob("*/admin.token")).read_text().strip()

    for user in ("heavy", "modest"):
        acl = {"principal": f"User:{user}", "permission": "allow", "operation": "all", "pattern_type": "literal", "name": "*"}
        await cluster.call("PUT", f"/v1/security/users/{user}", {})
        await cluster.call("PATCH", "/v1/security/acls", {"add": [{**acl, "resource_type": it} for it in ("topic", "group")]})
        cluster.tokens[user] = json.loads(await cluster.call("POST", f"/v1/security/users/{user}/keys", {}))["token"]

    config = {"retention.bytes": str(32 << 20), "segment.bytes": str(16 << 20), "file.delete.delay.ms": "0"}
    await cluster.call("PUT", "/v1/topics/load", {"partitions": PARTITIONS, "replication_factor": 3, "config": config})
    await cluster.call("PUT", "/v1/topics/small", {"partitions": 3, "replication_factor": 3})
    cluster.batch = batch_of(os.urandom(options.record_bytes))
    await cluster.is_in_sync()


async def produce(cluster, number):
    """Half of the producers use each protocol. Those with HTTP ignore who leads."""
    partition = number // 2 % PARTITIONS
    protocol = Kafka if number % 2 else Http
    value = bytes(options.record_bytes)
    head = struct.pack(">hhi", -1, -1, 30_000) + one_partition(partition) + struct.pack(">i", len(cluster.batch))
    while True:
        node = cluster.leaders[partition] if protocol is Kafka else NODES[number // 2 % len(NODES)]
        try:
            async with connected(protocol, node, cluster.tokens["heavy"]) as connection:
                while True:
                    if protocol is Kafka:
                        code = struct.unpack_from(">h", await connection.call(0, 3, head, cluster.batch), 22)[0]
                    else:
                        code = (await connection.call("POST", f"/v1/topics/load/raw?partition={partition}", value))[0]
                    if code not in (0, 200):
                        cluster.refusals[f"{protocol.__name__} {code}"] += 1
                        break
                    cluster.written += options.record_bytes
        except FAILURES:
            cluster.refusals[f"{protocol.__name__} closed"] += 1
        await asyncio.sleep(RETRY_SECONDS)


async def read_nothing(cluster, number):
    partition = number // 2 % PARTITIONS
    protocol = Kafka if number % 2 else Http
    while True:
        offsets = json.loads(await cluster.call("GET", "/v1/topics/load"))["partitions"][partition]
        first = offsets.get("earliest_offset") or 0
        with contextlib.suppress(*FAILURES):
            async with connected(protocol, cluster.leaders[partition], cluster.tokens["heavy"]) as connection:
                connection.writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
                connection.writer.transport.pause_reading()
                if protocol is Kafka:
                    limits = struct.pack(">iiiib", -1, 500, 1, 16 << 20, 0)
                    connection.send(1, 4, limits, one_partition(partition), struct.pack(">qi", first, 16 << 20))
                else:
                    connection.send("GET", f"/v1/topics/load/partitions/{partition}/records?offset={first}&max_bytes={16 << 20}")
                await asyncio.sleep(60)


async def write_small(cluster, results):
    """Appends the time, the latency and the status of each write."""
    while True:
        begun = time.monotonic()
        try:
            async with connected(Http, 1, cluster.tokens["modest"]) as http:
                status, _ = await http.call("POST", f"/v1/topics/small/raw?partition={len(results) % 3}", b"small")
        except FAILURES:
            status = 0
        results.append((begun, time.monotonic() - begun, status))
        await asyncio.sleep(0.1)


async def add_hanging_endpoint(cluster, stack):
    """The endpoint takes 64 records, so that the queue sends many at a time, and then never responds."""
    taken = 0

    async def serve(reader, writer):
        nonlocal taken
        with contextlib.suppress(*FAILURES, asyncio.CancelledError):
            while taken < 64:
                head = await reader.readuntil(b"\r\n\r\n")
                await reader.readexactly(int(re.search(rb"content-length: (\d+)", head)[1]))
                taken += 1
                writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
            while await reader.read(1 << 20):
                pass

    server = await asyncio.start_server(serve, "127.0.0.1", PORT + 30)
    stack.callback(server.close)
    push = {"url": f"http://127.0.0.1:{PORT + 30}", "concurrency": 256, "timeout_ms": 900_000}
    await cluster.call("PUT", "/v1/queues/hanging", {"topics": ["load"], "dead_letter_topic": "", "push": push}, "heavy")


@dataclass
class Goodput:
    megabytes: float
    seconds: float
    cpu_seconds: float

    def __str__(self):
        return f"{self.megabytes / self.seconds:.0f} MB/s, {self.per_cpu_second():.1f} MB for each CPU second"

    def per_cpu_second(self):
        return self.megabytes / self.cpu_seconds


async def measure(cluster, seconds, peaks):
    written = cluster.written
    cpu_seconds = cluster.cpu_seconds()
    begun = time.monotonic()
    while time.monotonic() < begun + seconds:
        await asyncio.sleep(1)
        await cluster.is_in_sync()
        peaks.append(cluster.peaks())
    megabytes = (cluster.written - written) / 1e6
    return Goodput(megabytes=megabytes, seconds=time.monotonic() - begun, cpu_seconds=cluster.cpu_seconds() - cpu_seconds)


async def restart(cluster):
    """Returns when the node is in sync again, or after five minutes."""
    cluster.processes[3].terminate()
    while cluster.processes[3].poll() is None:
        await asyncio.sleep(RETRY_SECONDS)
        await cluster.is_in_sync()

    cluster.start(3)
    deadline = time.monotonic() + 300
    while not await cluster.is_in_sync() and time.monotonic() < deadline:
        await asyncio.sleep(1)
    return time.monotonic() < deadline


async def main(stack):
    cluster = Cluster(stack=stack, folder=Path(stack.enter_context(tempfile.TemporaryDirectory())))
    await set_up(cluster)
    tasks = []
    peaks = []

    def add_producers(count):
        tasks.extend(asyncio.create_task(produce(cluster, number)) for number in range(len(tasks), count))

    steps = {}
    for count in (4, 8, 16, 32, 64, 128):
        add_producers(count)
        await asyncio.sleep(1)
        steps[count] = await measure(cluster, STEP_SECONDS, peaks)
        print(f"{count} producers: {steps[count]}", flush=True)
        if cluster.refusals and len(steps) == 1:
            sys.exit(f"produces fail without any overload: {dict(cluster.refusals)}")
    peak = max(step.per_cpu_second() for step in steps.values())
    fastest = max(step.megabytes / step.seconds for step in steps.values())
    saturating = next(count for count, step in steps.items() if step.megabytes / step.seconds >= 0.95 * fastest)

    add_producers(options.factor * saturating)
    print(f"{saturating} producers saturate the nodes; the overload has {len(tasks)}", flush=True)
    small = []
    tasks += [asyncio.create_task(read_nothing(cluster, number)) for number in range(options.slow_readers)]
    tasks.append(asyncio.create_task(write_small(cluster, small)))
    await add_hanging_endpoint(cluster, stack)

    before = await measure(cluster, options.seconds / 2, peaks)
    stopped_at = time.monotonic()
    has_recovered = await restart(cluster)
    recovered_at = time.monotonic()
    after = await measure(cluster, options.seconds / 2, peaks)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)

    limits = json.loads(await cluster.call("GET", "/v1/limits"))
    files_max = 384 + len(tasks) + 200 + limits["response_files"] + limits["push_connections"]
    outside = [(latency, status) for at, latency, status in small if at + latency < stopped_at or at > recovered_at]
    failed = sum(status != 200 for _, status in outside)
    ratio = min(before.per_cpu_second(), after.per_cpu_second()) / peak
    memory, files = map(max, zip(*peaks))
    goals = [
        (ratio >= 0.8, f"goodput for each CPU second: {ratio:.2f} of the peak (before the restart {before}; after it {after})"),
        (memory <= MEMORY_MIB_MAX, f"memory: {memory} MiB of at most {MEMORY_MIB_MAX}"),
        (files <= files_max, f"open files: {files} of at most {files_max}"),
        (failed == 0, f"the other user's writes: {failed} of {len(outside)} failed; the longest took {max(outside)[0]:.1f} s"),
        (has_recovered, f"node 3 was in sync again {recovered_at - stopped_at:.0f} s after its stop"),
    ]
    print(f"failed produces: {dict(cluster.refusals)}")
    for is_met, text in goals:
        print("met:   " if is_met else "MISSED:", text)
    return all(is_met for is_met, _ in goals)


with contextlib.ExitStack() as stack:
    is_met = asyncio.run(main(stack))
sys.exit(0 if is_met else 1)
