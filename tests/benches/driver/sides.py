"""The servers that are compared. They listen on loopback, keep their data in a temporary folder, and end with the
`ExitStack` that they are given."""

import contextlib
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers import PORT, format_kafka, java

from .clients import nats_server
from .processes import output, spawn

START_SECONDS = 300
EARLIER = "earlier build"
# Without retention, no segment is deleted during a round.
KEEP_ALL = {"retention.bytes": -1, "segment.bytes": 1 << 30}
KEEP_LITTLE = {"retention.bytes": 256 << 20, "segment.bytes": 256 << 20}


def pairs(configs):
    return [f"{name}={value}" for name, value in configs.items()]


class Side:
    """A cluster. `address` is for Kafka's clients, and `pids` are the processes of its nodes."""

    def __init__(self, stack, name, nodes, ports):
        # Otherwise the benchmark could measure a server that it has not started.
        for port in filter(is_listening, ports):
            sys.exit(f"port {port} is in use; set PORT to choose other ports")
        self.name = name
        self.nodes = nodes
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        stack.callback(empty, self.folder)
        self.log = self.folder / "output"
        self.running = stack.enter_context(contextlib.ExitStack())
        self.children = []

    def launch(self, command, **arguments):
        with self.log.open("a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self.children.append(spawn(self.running, command, cwd=self.folder, **streams, **arguments))

    def wait_until(self, is_ready):
        deadline = time.monotonic() + START_SECONDS
        while not is_ready():
            if time.monotonic() > deadline or any(child.poll() is not None for child in self.children):
                sys.exit(f"{self.name} did not start:\n{self.log.read_text(errors='replace')[-2000:]}")
            time.sleep(0.02)

    def stop(self):
        """Shuts the nodes down cleanly, and keeps their data for `start`."""
        for child in self.children:
            child.terminate()
        while self.children:
            # A JVM that has run its shutdown hooks exits with 128 plus the signal.
            if (code := self.children.pop().wait()) not in (0, 128 + signal.SIGTERM):
                sys.exit(f"{self.name} did not shut down cleanly; its exit code is {code}")
        self.running.close()


def empty(folder):
    """Removes the deepest folders in parallel. A disk that discards freed blocks needs milliseconds for each file."""
    leaves = [path for path, folders, _ in os.walk(folder) if not folders and Path(path) != folder]
    with ThreadPoolExecutor(32) as threads:
        list(threads.map(shutil.rmtree, leaves))


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Tidegate(Side):
    # Both sides check retention at the same interval, and neither delays a group's first rebalance.
    SETTINGS = {"TIDEGATE_LOG_RETENTION_CHECK_INTERVAL_MS": "5000", "TIDEGATE_GROUP_INITIAL_REBALANCE_DELAY_MS": "0"}

    def __init__(self, stack, program, nodes=1, name="Tidegate", port=PORT, open_files=None, settings=None):
        super().__init__(stack, name, nodes, [port, port + 20])
        self.program = program
        self.port = port
        self.address = f"127.0.0.1:{port + 20}"
        self.limit = ["sh", "-c", f'ulimit -n {open_files} && exec "$@"', "sh"] if open_files else []
        self.environment = os.environ | (self.SETTINGS if settings is None else settings)
        # The credential for `call`, if the node has accounts.
        self.token = None
        self.start()

    def start(self):
        if self.nodes == 1:
            arguments = ["serve", "--listen", f"127.0.0.1:{self.port}", "--kafka-listen", self.address]
        else:
            arguments = ["dev", "--nodes", self.nodes, "--port", self.port]
        self.launch([*self.limit, self.program, *arguments, "--data-dir", self.folder / "data"], env=self.environment)
        self.process = self.children[0]
        self.wait_until(self.is_ready)
        self.pids = [self.process.pid]
        if self.nodes > 1:
            self.command("cluster", "health", "--exit-when-healthy", "--timeout", "60s")
            self.pids = [int(path.read_text()) for path in self.folder.glob("data/*/pid")]
            if len(self.pids) != self.nodes:
                sys.exit(f"{self.name} has {self.nodes} nodes, but {len(self.pids)} process ids")

    def is_ready(self):
        try:
            return all(self.call("GET", "/readyz", node=node) is not None for node in range(1, self.nodes + 1))
        except OSError:
            return False

    def call(self, method, path, body=None, node=1, token=None):
        """Returns the body of a successful response."""
        token = token or self.token
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        connection = http.client.HTTPConnection("127.0.0.1", self.port + node - 1, timeout=60)
        with contextlib.closing(connection):
            connection.request(method, path, body and json.dumps(body), headers)
            response = connection.getresponse()
            if response.status >= 300:
                raise OSError(f"{method} {path}: {response.read()}")
            return response.read()

    def url(self, node=1):
        return f"http://127.0.0.1:{self.port + node - 1}"

    def command(self, *arguments):
        return output(self.program, *arguments, "--server", self.url())

    @staticmethod
    def durability(is_synced):
        return {"durability": "fsync" if is_synced else "replicated"}

    def create(self, tools, topic, partitions, configs):
        """Creates a topic with a replica on each node, and waits until each partition answers."""
        flags = [word for pair in pairs(configs) for word in ("-c", pair)]
        self.command("topic", "create", topic, "-p", partitions, "-r", self.nodes, *flags)
        tools.count(self, topic, partitions)


class Kafka(Side):
    SETTINGS = "group.initial.rebalance.delay.ms=0\nauto.create.topics.enable=false\n"
    # The options of Kafka's own start script.
    JVM = "-XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:MaxInlineLevel=15".split()

    def __init__(self, stack, nodes=1, port=PORT + 100, settings="", heap=("-Xmx1g", "-Xms1g")):
        super().__init__(stack, "Kafka", nodes, [port + 1])
        self.port = port
        self.address = f"127.0.0.1:{port + 1}"
        self.heap = heap
        self.files = list(format_kafka(self.folder, nodes, port, self.SETTINGS + settings))
        self.start()

    def start(self):
        for file in self.files:
            self.launch(java(*self.heap, *self.JVM, "kafka.Kafka", file))
        self.pids = [child.pid for child in self.children]
        self.wait_until(lambda: all(is_listening(self.port + node) for node in range(1, self.nodes + 1)))

    @staticmethod
    def durability(is_synced):
        return {"flush.messages": 1} if is_synced else {}

    def sync_all(self, tools, is_synced):
        """Sets the default of all topics, including those with offsets, transactions and share group state."""
        tools.ask("flush-interval", self.address, 1 if is_synced else 2**63 - 1)

    def create(self, tools, topic, partitions, configs):
        """Creates a topic with a replica on each node, and waits until each partition answers."""
        tools.ask("create", self.address, topic, partitions, self.nodes, *pairs(configs))


class Nats(Side):
    """NATS with a JetStream stream on file for the subjects `TOPIC.*`."""

    def __init__(self, stack, port, topic, is_synced):
        durability = "`sync_interval: always`" if is_synced else "not synced"
        super().__init__(stack, f"NATS {self.version()} JetStream, {durability}", 1, [port])
        self.port = port
        sync = "sync_interval: always" if is_synced else ""
        (self.folder / "nats.conf").write_text(f"listen: 127.0.0.1:{port}\njetstream {{\nstore_dir: data\n{sync}\n}}\n")
        self.launch([nats_server(), "-c", "nats.conf"])
        self.pids = [self.children[0].pid]
        self.wait_until(lambda: is_listening(port))

        config = json.dumps({"name": topic, "subjects": [f"{topic}.*"], "storage": "file"})
        create = f"PUB $JS.API.STREAM.CREATE.{topic} created {len(config)}\r\n{config}\r\n"
        with socket.create_connection(("127.0.0.1", port), timeout=60) as connection:
            connection.sendall(f'CONNECT {{"verbose":false}}\r\nSUB created 1\r\n{create}'.encode())
            if '"error"' in (response := next(line for line in connection.makefile() if line.startswith("{"))):
                sys.exit(f"nats-server says {response}")

    @staticmethod
    def version():
        program = nats_server() or sys.exit("install nats-server, for example with `.ci/setup peers`")
        return re.search(r"\d+\.\d+", output(program, "-v"))[0]

    @classmethod
    def can_sync(cls):
        return tuple(map(int, cls.version().split("."))) >= (2, 10)


class Redis(Side):
    """Redis with a sync before each response. It takes no snapshots, and does not rewrite its file."""

    def __init__(self, stack, port):
        program = shutil.which("redis-server") or sys.exit("install redis-server, for example with `.ci/setup peers`")
        version = re.search(r"v=(\d+\.\d+)", output(program, "--version"))[1]
        super().__init__(stack, f"Redis {version} Streams, `appendfsync always`", 1, [port])
        self.port = port
        flags = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0"
        self.launch([program, *flags.split(), "--save", ""])
        self.pids = [self.children[0].pid]
        self.wait_until(lambda: "Ready to accept" in self.log.read_text())


class StreamServer(Side):
    """The server of the crate `durable-streams`, which syncs a write-ahead log before each response by default."""

    VERSION = "0.1.5"

    def __init__(self, stack, port):
        program = shutil.which("durable-streams-server")
        program = program or sys.exit(f"install the peer with `cargo install --locked durable-streams@{self.VERSION}`")
        super().__init__(stack, f"durable-streams {self.VERSION}", 1, [port])
        self.port = port
        self.launch([program, "--host", "127.0.0.1", "--port", port, "--data-dir", "data"])
        self.pids = [self.children[0].pid]
        self.wait_until(lambda: is_listening(port))
