"""A load on plain sockets, which leaves the processor to the server.

A client is a generator. It yields the bytes of a request, and gets the body of the answer.
"""

import contextlib
import json
import math
import re
import select
import socket
import time

LENGTH = re.compile(rb"content-length: (\d+)", re.IGNORECASE)


def request(method, path, body=None, headers=""):
    text = "" if body is None else json.dumps(body)
    headers += f"Host: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: {len(text)}\r\n"
    return f"{method} {path} HTTP/1.1\r\n{headers}\r\n{text}".encode()


class Connection:
    def __init__(self, port, client):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.client = client

    def send(self, last_answer):
        """Sends the client's next request. Returns whether it has one."""
        try:
            data = self.client.send(last_answer)
        except StopIteration:
            return False
        self.sent_at = time.perf_counter()
        self.socket.sendall(data)
        return True

    def receive(self):
        """Returns the body of a successful answer. The node writes a head in one piece."""
        head, _, body = self.socket.recv(16384).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 2"), (head, body)
        length = LENGTH.search(head)
        if missing := int(length[1] if length else 0) - len(body):
            body += self.socket.recv(missing, socket.MSG_WAITALL)
        return body


def run(port, clients, seconds=math.inf):
    """Runs each client on its own connection, until it ends or the time is up. Returns the latencies in seconds."""
    with contextlib.ExitStack() as stack:
        poller = stack.enter_context(select.epoll())
        waiting = {}
        for client in clients:
            connection = Connection(port, client)
            stack.enter_context(connection.socket)
            if connection.send(None):
                poller.register(connection.socket, select.EPOLLIN)
                waiting[connection.socket.fileno()] = connection

        latencies = []
        end = time.perf_counter() + seconds
        while waiting:
            ready = poller.poll(60)
            assert ready, "no answer for a minute"
            for descriptor, _ in ready:
                connection = waiting[descriptor]
                answer = connection.receive()
                now = time.perf_counter()
                latencies.append(now - connection.sent_at)
                if now >= end or not connection.send(answer):
                    poller.unregister(descriptor)
                    del waiting[descriptor]
        return latencies
