"""Subscribers of one key each over server-sent events, and a publisher that sends at a fixed rate."""

import contextlib
import select
import socket
import sys
import time

from load import Connection, request

PUBLISHERS = 64
SILENCE_SECONDS = 60
# A value is a number of these bytes, which occur nowhere else in a stream. Counting them needs no parser.
MARK = b"@"


def subscribe(stack, port, path, token):
    """Opens a stream, and returns its socket when it has caught up."""
    stream = stack.enter_context(socket.create_connection(("127.0.0.1", port), SILENCE_SECONDS))
    stream.sendall(request("GET", path, headers=f"Authorization: Bearer {token}\r\n"))
    received = b""
    while b"caught_up" not in received:
        received += stream.recv(4096) or sys.exit(f"{path} has ended: {received}")
        if not received.startswith(b"HTTP/1.1 200"):
            sys.exit(f"{path}: {received}")
    return stream


def publish(port, streams, requests, value_bytes, rate, count):
    """Sends `count` requests, of which `requests[n]` has a record for `streams[n]`, if there are any streams.

    Returns the seconds until each subscriber has received its records. Exits if one receives a different number.
    """
    with contextlib.ExitStack() as stack:
        poller = stack.enter_context(select.epoll())
        idle = [Connection(port, None) for _ in range(PUBLISHERS)]
        publishers = {stack.enter_context(one.socket).fileno(): one for one in idle}
        numbers = {stream.fileno(): number for number, stream in enumerate(streams)}
        for descriptor in [*publishers, *numbers]:
            poller.register(descriptor, select.EPOLLIN)

        missing = [0] * len(requests)
        sent = received = 0
        begun = time.perf_counter()
        while sent < count or (streams and received < count * value_bytes) or len(idle) < PUBLISHERS:
            while idle and sent < min(count, (time.perf_counter() - begun) * rate):
                idle.pop().socket.sendall(requests[sent % len(requests)])
                missing[sent % len(requests)] += value_bytes
                sent += 1
            for descriptor, _ in poller.poll(1 / rate if idle and sent < count else 1):
                if descriptor in publishers:
                    publishers[descriptor].receive()
                    idle.append(publishers[descriptor])
                    continue
                number = numbers[descriptor]
                marks = (streams[number].recv(65536) or sys.exit("a stream has ended")).count(MARK)
                received += marks
                missing[number] -= marks
                if missing[number] < 0:
                    sys.exit("a subscriber has received a record twice, or another key's record")
            if time.perf_counter() - begun > count / rate + SILENCE_SECONDS:
                sys.exit(f"only {received // value_bytes:,} of {count:,} records were delivered")
        return time.perf_counter() - begun
