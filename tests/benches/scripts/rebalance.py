#!/usr/bin/env python3
"""`make bench WHAT=rebalance`: the latency of produces while three nodes become five, and three again.

The load has a fixed rate. Each command runs within one measurement, which follows one at rest. The load reads all its
acknowledged records back.
"""

import argparse
import json
import statistics
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("program")
parser.add_argument("--rounds", type=int, default=3)
parser.add_argument("--seconds", type=int, default=60, help="of a measurement with a command; one at rest takes half")
parser.add_argument("--rate", type=int, default=1_000, help="requests a second, each with one record of 1 KiB")
parser.add_argument("--mebibytes", type=int, default=640, help="of records before the load begins")
parser.add_argument("--throttle", default="8MiB", help="all five nodes share one disk, so this is below the commands' default")
OPTIONS = parser.parse_args()


def address(node, port):
    return f"127.0.77.{node}:{port}"


def command(words):
    return [OPTIONS.program, *words.split(), "--server", ",".join(address(node, 18080) for node in [1, 2, 3])]


def run(words):
    return subprocess.run(command(words), check=True, capture_output=True, text=True).stdout


def start(stack, folder, node):
    voters = ",".join(f"{voter}@{address(voter, 18081)}" for voter in [1, 2, 3])
    arguments = f"serve --node-id {node} --listen {address(node, 18080)} --peer-listen {address(node, 18081)}".split()
    settings = [f"--set=controller.quorum.voters={voters}", "--set=cluster.secret=only-for-this-benchmark"]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    process = subprocess.Popen([OPTIONS.program, *arguments, "--data-dir", folder / str(node), *settings], **quiet)
    stack.enter_context(process)
    stack.callback(process.kill)


def measure(name, words=None):
    """Returns p99 in ms."""
    load = f"bench produce --topic orders --records-per-request 1 --connections 32 --rate {OPTIONS.rate} -o json -q"
    throttled = f"{words} --throttle {OPTIONS.throttle}"
    seconds = OPTIONS.seconds if words else OPTIONS.seconds // 2
    with subprocess.Popen(command(f"{load} --duration {seconds}s --warmup 1s"), stdout=subprocess.PIPE) as bench:
        time.sleep(1.5)
        begun = time.monotonic()
        said = f"; {run(throttled).splitlines()[0]} in {time.monotonic() - begun:.1f} s" if words else ""
        if time.monotonic() - begun > OPTIONS.seconds:
            raise SystemExit("the command has outlasted the load; raise --seconds")
        result = json.load(bench.stdout)

    produce = result["produce"]
    if result["integrity"]["status"] != "equal" or produce["errors"]:
        raise SystemExit(f"{name}: {result['integrity']['status']} {produce['errors']}")
    latency = {share: microseconds / 1_000 for share, microseconds in produce["latency_us"].items()}
    figures = ", ".join(f"{share} {latency[share]:.1f} ms" for share in ["p50", "p99", "max"])
    print(f"{name}: {figures}, {produce['records']} records read back{said}", flush=True)
    return latency["p99"]


def one_round(stack, folder):
    """Returns the ratios to the p99 at rest."""
    for node in [1, 2, 3]:
        start(stack, folder, node)
    run("cluster health --exit-when-healthy --timeout 60s")
    run("topic create orders -p 15")
    run(f"bench produce --topic orders --records {OPTIONS.mebibytes * 1024} --duration 10m --no-verify")

    rest = measure("three nodes at rest")
    for node in [4, 5]:
        start(stack, folder, node)
    while run("node list").count("online") < 5:
        time.sleep(0.1)
    growing = measure("cluster rebalance", "cluster rebalance") / rest
    rest = measure("five nodes at rest")
    return {"3 to 5": growing, "5 to 3": measure("node decommission", "node decommission 4 5") / rest}


def main():
    rounds = []
    for _ in range(OPTIONS.rounds):
        with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
            rounds.append(one_round(stack, Path(folder)))
    for change in rounds[0]:
        ratios = sorted(ratios[change] for ratios in rounds)
        print(f"{change}: p99 is {statistics.median(ratios):.2f} times that at rest ({ratios[0]:.2f} to {ratios[-1]:.2f})")


if __name__ == "__main__":
    main()
