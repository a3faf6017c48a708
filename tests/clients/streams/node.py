"""A node on a free loopback port, which keeps its address and its data over restarts."""

import json
import signal
import socket
import subprocess
import time
import urllib.request


def wait_until(condition, seconds=60):
    """Returns whether the condition became true in time."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


class Node:
    def __init__(self, binary, data):
        # The bound socket keeps the port from other programs while the node is not running.
        self.reserved = socket.socket()
        self.reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reserved.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.reserved.getsockname()[1]}"
        self.command = [binary, "serve", "--data-dir", data, "--listen", self.address, "--log-level", "error"]

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop(signal.SIGKILL)

    def start(self):
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL)
        if not wait_until(lambda: self.process.poll() is not None or self.is_ready()) or self.process.poll() is not None:
            self.stop(signal.SIGKILL)
            raise SystemExit("the node did not start")

    def stop(self, number):
        """Sends the signal, and returns the exit code."""
        self.process.send_signal(number)
        return self.process.wait(60)

    def is_ready(self):
        try:
            self.call("GET", "/v1/topics")
        except OSError:
            return False
        return True

    def call(self, method, path, body=None):
        # The indentation puts line breaks between the tokens of JSON values.
        data = body and json.dumps(body, ensure_ascii=False, indent=1).replace("\n", "\r\n").encode()
        request = urllib.request.Request(f"http://{self.address}{path}", data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.urlopen(request, timeout=60) as response:
            return json.load(response)
