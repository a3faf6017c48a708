"""Starts the servers that Kafka's clients are run against, on free ports of the loopback address.

    with targets.start("three-nodes", {"num.partitions": 4}) as target:
        print(target.bootstrap, target.nodes[0].url)

$TIDEGATE is the program, and $KAFKA_HOME/libs has Kafka's jars.
"""

import contextlib
import json
import os
import signal
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

NODE_COUNTS = {"kafka": 1, "three-kafkas": 3, "one-node": 1, "three-nodes": 3}
START_SECONDS = 300


def java(*arguments, classpath="."):
    """The command that runs a class or a source file with Kafka's jars, tuned for a short run."""
    options = ["-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
    return ["java", *options, "-cp", f"{os.environ['KAFKA_HOME']}/libs/*:{classpath}", *map(str, arguments)]


def reserve_address(stack):
    """An address that the system gives to nobody else until `stack` ends. A server can listen on it."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return "%s:%d" % holder.getsockname()


class Server:
    """A process that can be stopped, and started again with the same data and addresses."""

    def __init__(self, stack, number, folder, logs):
        self.id = number
        self.data = folder / str(number)
        self.log = logs / f"node-{number}.log"
        self.address = reserve_address(stack)
        self.peer_address = reserve_address(stack)
        self.command = None
        self.process = None
        stack.callback(self.stop)

    def start(self):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, how=signal.SIGKILL):
        if self.process:
            self.process.send_signal(how)
            self.process.wait()

    def until_ready(self):
        deadline = time.monotonic() + START_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(OSError):
                return self.probe()
            time.sleep(0.1)
        raise RuntimeError(f"node {self.id} has not started:\n{self.log.read_text()[-2000:]}")


class Node(Server):
    """A node of Tidegate."""

    def __init__(self, stack, *place):
        self.http_address = reserve_address(stack)
        self.url = f"http://{self.http_address}"
        super().__init__(stack, *place)

    def configure(self, voters, settings):
        own = {"node.id": self.id, "listeners": f"CLIENT://{self.http_address},KAFKA://{self.address}"}
        own["auto.create.topics.enable"] = "false"
        if len(voters) > 1:
            own["listeners"] += f",PEER://{self.peer_address}"
            own |= {"controller.quorum.voters": ",".join(voters), "cluster.secret": "the secret of a test"}
        flags = [f"--set={name}={value}" for name, value in (own | settings).items()]
        self.command = [os.environ["TIDEGATE"], "serve", "--data-dir", self.data, *flags]

    def probe(self):
        urllib.request.urlopen(f"{self.url}/readyz", timeout=10).close()

    def call(self, method, path, body=None, token=None, headers=None):
        """Sends JSON, and returns the JSON of a successful answer."""
        data = None if body is None else json.dumps(body).encode()
        headers = {"Content-Type": "application/json"} | (headers or {})
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        if token:
            request.add_header("Authorization", f"Bearer {token}")
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.read().decode()}") from None


class Broker(Server):
    """A node of Apache Kafka, with Tidegate's defaults for replicas and missing topics."""

    def configure(self, voters, settings):
        own = {
            "process.roles": "broker,controller",
            "node.id": self.id,
            "log.dirs": self.data,
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{self.peer_address}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(voters),
            "auto.create.topics.enable": "false",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "transaction.state.log.min.isr": 1,
            "share.coordinator.state.topic.min.isr": 1,
        }
        if len(voters) > 1:
            # Until it has read the metadata, the authorizer admits only super users. So no quorum would form.
            own["super.users"] = "User:ANONYMOUS"
        for topic in ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"]:
            own[f"{topic}.replication.factor"] = len(voters)
        properties = self.data.with_suffix(".properties")
        properties.write_text("".join(f"{name}={value}\n" for name, value in (own | settings).items()))

        storage_tool = java("kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAAg", "-c", properties)
        subprocess.run(storage_tool, check=True, stdout=subprocess.DEVNULL)
        self.command = java("kafka.Kafka", properties)

    def probe(self):
        socket.create_connection(tuple(self.address.split(":")), timeout=10).close()


class Target:
    """A running cluster."""

    def __init__(self, name, nodes):
        self.name = name
        self.nodes = nodes
        self.bootstrap = ",".join(node.address for node in nodes)


def is_kafka(name):
    return "kafka" in name


@contextlib.contextmanager
def start(name, settings=None, logs=None):
    """Runs a target of NODE_COUNTS with these configs of nodes and cluster. Its logs stay in the folder `logs`."""
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kafka-target-")))
        logs = Path(logs or folder)
        logs.mkdir(parents=True, exist_ok=True)
        kind = Broker if is_kafka(name) else Node
        nodes = [kind(stack, number + 1, folder, logs) for number in range(NODE_COUNTS[name])]

        for node in nodes:
            node.configure([f"{voter.id}@{voter.peer_address}" for voter in nodes], settings or {})
        for node in nodes:
            node.start()
        for node in nodes:
            node.until_ready()
        yield Target(name, nodes)
