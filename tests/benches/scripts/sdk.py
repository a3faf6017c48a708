#!/usr/bin/env python3
"""`make bench WHAT=sdk`: our clients over HTTP beside kafka-python and kafkajs on Kafka's protocol, on one node.

Each client writes JSON objects of 100 bytes with keys to three partitions, and then reads and parses them in a group.
Each write is synced. A reader's time begins with its first record. Kafka's clients get large batches, and kafka-python
gets a CRC in C.
"""

import argparse
import contextlib
import shutil
import subprocess
import tempfile
from pathlib import Path
from statistics import median

from kafka_protocol import tidegate
from servers import PORT

HERE = Path(__file__).parent
ROOT = HERE.resolve().parents[2]


def install(folder):
    """Returns the command and the name of the peer for each language."""
    run = lambda *command: subprocess.run(command, check=True, cwd=folder, stdout=subprocess.DEVNULL)
    run("python3", "-m", "venv", "venv")
    run("venv/bin/pip", "install", "-q", "--disable-pip-version-check", "kafka-python==3.0.12", "crc32c==2.8", ROOT / "sdk/python")
    (folder / "package.json").write_text("{}")
    run("npm", "install", "--no-audit", "--no-fund", "kafkajs@2.2.4", ROOT / "sdk/typescript")
    shutil.copy(HERE / "sdk_client.mjs", folder)
    # Without -P, `import kafka` would find the script of that name.
    return {
        "Python": ([folder / "venv/bin/python", "-P", HERE / "sdk_client.py"], "kafka-python"),
        "TypeScript": (["node", folder / "sdk_client.mjs"], "kafkajs"),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--records", type=int, default=300_000)
    options = parser.parse_args()

    with contextlib.ExitStack() as stack:
        languages = install(Path(stack.enter_context(tempfile.TemporaryDirectory())))
        addresses = {"ours": f"127.0.0.1:{PORT}", "peer": tidegate(stack, 1, options.program).address}

        def play(command, side, topic):
            """Returns the records a second of the producer and of the consumer."""
            create = [options.program, "topic", "create", topic, "--partitions", "3", "--server", addresses["ours"]]
            subprocess.run(create, check=True, capture_output=True)
            printed = subprocess.check_output([*command, side, addresses[side], topic, str(options.records)], text=True)
            return [float(rate) for rate in printed.split()]

        print("| client | work | records/s | beside | records/s | ratio |\n" + "|---" * 6 + "|")
        for name, (command, peer) in languages.items():
            rounds = [[play(command, side, f"{name}-{side}-{n}") for side in addresses] for n in range(options.rounds)]
            for place, work in enumerate(["produce", "consume"]):
                ours, theirs = ([sides[side][place] for sides in rounds] for side in range(2))
                ratios = [our / their for our, their in zip(ours, theirs)]
                spread = f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
                print(f"| {name} | {work} | {median(ours):,.0f} | {peer} | {median(theirs):,.0f} | {spread} |", flush=True)


main()
