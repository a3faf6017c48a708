#!/usr/bin/env python3
"""`make bench WHAT=failover`: the time of a failover while a large topic is created or deleted, compared with an idle cluster.

Three nodes have default settings. A failover lasts from the SIGKILL of a partition's leader to the next acknowledged write.
The idle cluster has the large topic too, because its partitions also need new leaders. The empty one does not.
"""

import argparse
import contextlib
import http.client
import json
import signal
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from servers import PORT, processor_seconds, start

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program")
parser.add_argument("--partitions", type=int, default=5000)
parser.add_argument("--rounds", type=int, default=5)
parser.add_argument("--kill-controller", action="store_true", help="kill the leader that is also the controller")
parser.add_argument("--hang", action="store_true", help="send SIGSTOP, so that the node is silent as after a power cut")
options = parser.parse_args()

NODES = (1, 2, 3)


def request(node, method, path, body=None):
    """Returns the body of a successful response, and raises OSError otherwise."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT + node, timeout=120)) as connection:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        if response.status >= 300:
            raise OSError(f"{method} {path}: {response.read()}")
        return json.loads(response.read() or "{}")


def until(what, attempt, interval=0.02):
    deadline = time.monotonic() + 180
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if result := attempt():
                return result
        time.sleep(interval)
    sys.exit(f"timed out waiting until {what}")


def start_node(stack, folder, node):
    settings = {
        "node.id": node,
        "listeners": f"CLIENT://127.0.0.1:{PORT + node},PEER://127.0.0.1:{PORT + 10 + node}",
        "controller.quorum.voters": ",".join(f"{voter}@127.0.0.1:{PORT + 10 + voter}" for voter in NODES),
        "cluster.secret": "a secret for one benchmark",
        "log.dirs": f"{folder}/{node}",
    }
    config = folder / f"{node}.toml"
    config.write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items()))
    process = start(stack, [options.program, "serve", "--config", config])
    stack.callback(process.kill)
    return process


def create(node, topic, partitions):
    return request(node, "PUT", f"/v1/topics/{topic}", {"partitions": partitions, "replication_factor": len(NODES)})


def write(node, topic, partition):
    return request(node, "POST", f"/v1/topics/{topic}/partitions/{partition}/records?timeout_ms=1000", {"records": [{"value": 1}]})


def create_and_write(topic, partitions):
    """An acknowledged write shows that all replicas have opened the topic's logs."""
    until(f"{topic} exists", lambda: create(1, topic, partitions))
    for partition in range(partitions - len(NODES), partitions):
        until(f"{topic} accepts writes", lambda: write(1, topic, partition))


def has_large_topic(node):
    return any(topic["name"] == "large" for topic in request(node, "GET", "/v1/topics")["items"])


def are_idle(processes):
    """Whether the nodes together use less than a quarter of a core."""
    pids = [process.pid for process in processes.values()]
    before = processor_seconds(pids)
    time.sleep(1)
    return processor_seconds(pids) - before < 0.25


def measure(activity):
    """Returns the seconds of one failover in a new cluster."""
    with contextlib.ExitStack() as stack:
        background = stack.enter_context(ThreadPoolExecutor())
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        processes = {node: start_node(stack, folder, node) for node in NODES}
        until("all nodes vote", lambda: len(request(1, "GET", "/v1/cluster")["voters"]) == len(NODES))
        if activity in ("idle", "deletion"):
            create_and_write("large", options.partitions)
        create_and_write("probe", len(NODES))
        until("the nodes are idle", lambda: are_idle(processes))

        controller = request(1, "GET", "/v1/cluster")["controller"]
        leaders = [partition["leader"] for partition in request(1, "GET", "/v1/topics/probe")["partitions"]]
        victim = next(leader for leader in leaders if (leader == controller) == options.kill_controller)
        survivor = next(node for node in NODES if node not in (victim, controller))

        if activity == "creation":
            background.submit(create, survivor, "large", options.partitions)
        if activity == "deletion":
            background.submit(request, survivor, "DELETE", "/v1/topics/large")
        until("the change is committed", lambda: has_large_topic(survivor) == (activity in ("idle", "creation")))

        killed_at = time.monotonic()
        processes[victim].send_signal(signal.SIGSTOP if options.hang else signal.SIGKILL)
        until("a write succeeds", lambda: write(survivor, "probe", leaders.index(victim)))
        return time.monotonic() - killed_at


times = {"empty": [], "idle": [], "creation": [], "deletion": []}
for _ in range(options.rounds):
    for activity, seconds in times.items():
        seconds.append(measure(activity))
        print(f"{activity}: {seconds[-1]:.2f} s", file=sys.stderr)

medians = {activity: statistics.median(seconds) for activity, seconds in times.items()}
print("| cluster | failover in seconds | ratio to empty | ratio to idle |\n|---|---|---|---|")
for activity, median in medians.items():
    spread = f"{min(times[activity]):.2f} to {max(times[activity]):.2f}"
    print(f"| {activity} | {median:.2f} ({spread}) | {median / medians['empty']:.2f} | {median / medians['idle']:.2f} |")
