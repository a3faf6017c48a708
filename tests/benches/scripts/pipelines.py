#!/usr/bin/env python3
"""`make bench WHAT=pipelines`: the seconds until two examples have their right result, on Tidegate and on Kafka in turn.

Each server is one node that runs through all rounds, and the first round only warms it up. Tidegate syncs, and Kafka
does not. The time includes the start of the engine, and the writing of its input.
"""

import argparse
import contextlib
import os
import re
import subprocess
from pathlib import Path
from statistics import median

from kafka_protocol import kafka, tidegate
from servers import java

EXAMPLES = Path(__file__).resolve().parents[3] / "examples"


def play(example, server):
    """Returns the seconds to the result, and the processor seconds of the server."""
    before = server.processor_seconds()
    printed = subprocess.check_output([EXAMPLES / example / "run", "--bootstrap", server.address], text=True)
    used = server.processor_seconds() - before

    delete = java("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", server.address, "--delete")
    subprocess.run([*delete, "--topic", "[a-z].*|__debezium.*"], check=True)
    return float(re.search(r"ok after ([\d.]+) s", printed)[1]), used


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--examples", nargs="+", default=["flight-board", "postgres-cdc"])
    options = parser.parse_args()
    os.environ["TIDEGATE"] = options.program

    with contextlib.ExitStack() as stack:
        servers = [tidegate(stack, 1, options.program), kafka(stack, 1)]
        print("| example | Tidegate, s | Kafka | ratio | Tidegate, processor s | Kafka | ratio |\n" + "|---" * 7 + "|")
        for example in options.examples:
            _, *rounds = [[play(example, server) for server in servers] for _ in range(options.rounds + 1)]
            cells = []
            for figure in range(2):
                ours, theirs = ([sides[side][figure] for sides in rounds] for side in range(2))
                ratios = [our / their for our, their in zip(ours, theirs)]
                cells += [f"{median(ours):.1f}", f"{median(theirs):.1f}", f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"]
            print("|", " | ".join([example, *cells]), "|", flush=True)


main()
