"""Transactions over HTTP. Each has 1 KiB for each of two partitions, and one offset of the client's own group."""

import itertools
from statistics import median

import load
from servers import PORT

RECORDS = [{"text": "x" * 1024}]


def execute(client, next_offset, headers=""):
    offset = {"topic": "input", "partition": 0, "next_offset": next_offset}
    body = {
        "produce": [{"topic": "output", "partition": partition, "records": RECORDS} for partition in (0, 1)],
        "group": {"id": f"client-{client}", "offsets": [offset]},
    }
    return load.request("POST", "/v1/transactions/execute", body, headers)


def without_key(client):
    return itertools.cycle([execute(client, offset) for offset in (1, 2)])


class Tidegate:
    def __init__(self, name, node, requests_of):
        self.name = name
        self.pids = [node.process.pid]
        self.requests_of = requests_of
        self.not_visible = 0

    def client(self, number):
        for request in self.requests_of(number):
            answer = yield request
            self.not_visible += b'"visible":false' in answer

    def run(self, clients, seconds):
        """Returns the number of the answers, and their median latency."""
        latencies = load.run(PORT, map(self.client, range(clients)), seconds)
        return len(latencies), median(latencies)
