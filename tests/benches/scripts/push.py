"""Measures how much failing push endpoints delay the healthy ones.

Each queue has its own topic and endpoint. In a troubled run, a fifth of the endpoints are down, slow, rate-limited or
refuse some records. The delay is the time from the start of a produce request until the record reaches its endpoint,
and both kinds of run measure it on the same four fifths. A run fails if a healthy endpoint misses a record.
"""

import asyncio
import collections
import contextlib
import json
import random
import re
import socket
import time

from servers import PORT, Node

TROUBLES = ["closed", "bad gateway", "slow", "rate-limited", "refuses with 404", "refuses with 422"]
WARM_UP_SECONDS = 5
DRAIN_SECONDS = 30
SLOW_SECONDS = 5
# A rate-limited endpoint accepts one request in this time.
RATE_LIMIT_SECONDS = 10
# The share of the records that an endpoint with the trouble "refuses" does not accept.
BAD_SHARE = 0.2


def trouble_of(queue):
    """What is wrong with a queue's endpoint in a troubled run; `None` for four of five."""
    return None if queue % 5 else TROUBLES[queue // 5 % len(TROUBLES)]


async def read_message(reader):
    """Returns the head and the body of an HTTP request or response."""
    head = await reader.readuntil(b"\r\n\r\n")
    length = re.search(rb"content-length: (\d+)", head, re.IGNORECASE)
    return head, await reader.readexactly(int(length[1]) if length else 0)


class Run:
    """The producer and all endpoints. They share one process, and therefore one clock."""

    def __init__(self, options, is_troubled):
        self.options = options
        self.is_troubled = is_troubled
        # The send times of the measured records that have not arrived yet, by record number.
        self.awaited = {}
        self.delays = []
        self.statuses = collections.Counter()
        self.limited_until = collections.defaultdict(float)
        self.idle_connections = []

    def trouble(self, queue):
        return trouble_of(queue) if self.is_troubled else None

    def create_queues(self, node, open_port, closed_port):
        node.call("PATCH", "/v1/cluster/config", {"config": {"push.allowed.networks": "127.0.0.1/32"}})
        for queue in range(self.options.queues):
            port = closed_port if self.trouble(queue) == "closed" else open_port
            push = {"url": f"http://127.0.0.1:{port}/"}
            # With the default limit and backoff, no record could become a dead letter during a run.
            retries = {"max_deliveries": 2, "backoff": {"first_ms": 1_000}}
            node.call("PUT", f"/v1/topics/t{queue}", {"partitions": 1})
            node.call("PUT", f"/v1/queues/q{queue}", {"topics": [f"t{queue}"], "push": push, **retries})

    async def status_for(self, value):
        now = time.monotonic()
        queue = value["queue"]
        trouble = self.trouble(queue)
        if value["number"] in self.awaited:
            self.delays.append(now - self.awaited.pop(value["number"]))

        if trouble == "bad gateway":
            return 502
        if trouble == "slow":
            await asyncio.sleep(SLOW_SECONDS)
        if trouble == "rate-limited":
            if now < self.limited_until[queue]:
                return 429
            self.limited_until[queue] = now + RATE_LIMIT_SECONDS
        return int(trouble[-3:]) if value["is_bad"] else 200

    async def serve(self, reader, writer):
        ends = (asyncio.IncompleteReadError, asyncio.CancelledError, ConnectionError)
        with contextlib.closing(writer), contextlib.suppress(*ends):
            while True:
                _, body = await read_message(reader)
                status = await self.status_for(json.loads(body)["data"]["records"][0]["value"])
                self.statuses[status] += 1
                retry_after = f"retry-after: {RATE_LIMIT_SECONDS // 2}\r\n" if status == 429 else ""
                writer.write(f"HTTP/1.1 {status} Status\r\n{retry_after}content-length: 0\r\n\r\n".encode())

    async def produce(self, value):
        self.idle_connections = [streams for streams in self.idle_connections if not streams[0].at_eof()]
        idle = self.idle_connections
        reader, writer = idle.pop() if idle else await asyncio.open_connection("127.0.0.1", PORT)

        body = json.dumps({"records": [{"value": value}]})
        headers = f"host: 127.0.0.1:{PORT}\r\ncontent-type: application/json\r\ncontent-length: {len(body)}\r\n"
        writer.write(f"POST /v1/topics/t{value['queue']}/records HTTP/1.1\r\n{headers}\r\n{body}".encode())
        head, response = await read_message(reader)
        if head[9:12] != b"200":
            raise OSError(f"a produce request has failed: {response}")
        self.idle_connections.append((reader, writer))

    async def load(self, seconds):
        """Sends the same records in each run, at a rate that does not depend on the responses."""
        chance = random.Random(1)
        rate = self.options.rate
        begun = time.monotonic()
        requests = []
        for number in range(round((WARM_UP_SECONDS + seconds) * rate)):
            await asyncio.sleep(begun + number / rate - time.monotonic())
            queue = chance.randrange(self.options.queues)
            is_bad = chance.random() < BAD_SHARE and (self.trouble(queue) or "").startswith("refuses")
            if number >= WARM_UP_SECONDS * rate and trouble_of(queue) is None:
                self.awaited[number] = time.monotonic()
            requests.append(asyncio.create_task(self.produce({"queue": queue, "number": number, "is_bad": is_bad})))
        await asyncio.gather(*requests)

        deadline = time.monotonic() + DRAIN_SECONDS
        while self.awaited and time.monotonic() < deadline:
            await asyncio.sleep(0.1)
        if self.awaited:
            raise TimeoutError(f"{len(self.awaited)} records have not reached their healthy endpoints")

    def dead_letters(self, node):
        """Returns the values of all dead letters."""
        values = []
        for queue in range(self.options.queues):
            offset = 0
            while offset is not None:
                page = json.loads(node.call("GET", f"/v1/queues/q{queue}/records?state=dead&offset={offset}"))
                values += [record["value"] for record in page["records"]]
                offset = page.get("next_offset")
        return values

    async def play(self, seconds):
        """Returns the values of the run's dead letters."""
        with contextlib.ExitStack() as stack:
            # A socket that is bound but does not listen refuses connections.
            closed = stack.enter_context(socket.socket())
            closed.bind(("127.0.0.1", 0))
            server = await asyncio.start_server(self.serve, "127.0.0.1", 0, backlog=1_024)
            stack.callback(server.close)

            node = Node(stack, self.options.program)
            self.create_queues(node, server.sockets[0].getsockname()[1], closed.getsockname()[1])
            await self.load(seconds)
            for _, writer in self.idle_connections:
                writer.close()
            return await asyncio.to_thread(self.dead_letters, node)


def percentile_ms(delays, percent):
    return sorted(delays)[(len(delays) - 1) * percent // 100] * 1_000
