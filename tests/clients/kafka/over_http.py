"""The HTTP side of the tests with Kafka's clients and engines."""

import http.client
import time

WAIT_SECONDS = 240


def until(what, attempt):
    """Repeats `attempt` until it returns something true. Failed requests are repeated too."""
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        try:
            if last := attempt():
                return last
        except (OSError, http.client.HTTPException) as error:
            last = error
        time.sleep(0.25)
    raise AssertionError(f"waited in vain for {what}: {last}")


class Api:
    """Calls a running node of a target."""

    def __init__(self, target, token=None):
        self.nodes = target.nodes
        self.token = token

    def node(self):
        return next(node for node in self.nodes if node.process.poll() is None)

    def call(self, method, path, body=None, headers=None):
        return self.node().call(method, f"/v1/{path}", body, token=self.token, headers=headers)

    def get(self, path):
        return until(path, lambda: self.call("GET", path))

    def create(self, topic, partitions=1, config=None):
        """Creates a topic, and returns its name when all nodes know it."""
        body = {"partitions": partitions, "replication_factor": len(self.nodes), "config": config or {}}
        until(topic, lambda: self.call("PUT", f"topics/{topic}", body))
        for node in self.nodes:
            until(topic, lambda: node.call("GET", f"/v1/topics/{topic}", token=self.token))
        return topic

    def write(self, topic, records):
        """Writes records once, also while nodes fail. Returns the partition and offset of each."""
        key = {"Idempotency-Key": str(time.monotonic_ns())}
        return until(topic, lambda: self.call("POST", f"topics/{topic}/records", {"records": records}, key))["results"]

    def read(self, topic, partition=0, offset=0, encoding="base64"):
        """All committed records of a partition from an offset on."""
        records = []
        while True:
            page = self.get(f"topics/{topic}/partitions/{partition}/records?offset={offset}&encoding={encoding}")
            records += page["records"]
            offset = page["next_offset"]
            if page["caught_up"]:
                return records

    def partitions(self, topic):
        return self.get(f"topics/{topic}")["partitions"]

    def start_again(self, node):
        """Starts a node, and waits until all its replicas are in sync."""
        node.start()
        node.until_ready()
        for topic in self.get("topics")["items"] + self.get("topics?prefix=__")["items"]:
            until("replicas in sync", lambda: all(map(is_in_sync, self.partitions(topic["name"]))))

    def check_nodes(self):
        for node in self.nodes:
            assert node.process.poll() is None and "panicked" not in node.log.read_text(), f"see {node.log}"


def is_in_sync(partition):
    return len(partition["in_sync_replicas"]) == len(partition["replicas"])
