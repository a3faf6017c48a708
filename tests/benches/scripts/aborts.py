#!/usr/bin/env python3
"""`make bench WHAT=aborts`: memory, start time and fetch rate with many aborted and open transactions in a partition.

An aborted transaction stands before each plain record, so no two are adjacent. Kafka's library writes that segment,
because requests would take minutes. The open transactions come by HTTP. The files are in the page cache.

Usage: aborts.py PROGRAM
KAFKA_HOME is a folder with Kafka's `libs`. ABORTED=1000000, OPEN=10000 and SECONDS_EACH=2 change the sizes.
"""

import contextlib
import json
import os
import random
import subprocess
import sys
import time
from signal import SIGKILL, SIGTERM

import load
from servers import ORACLE, PORT, Node, java

ABORTED = int(os.environ.get("ABORTED", 1_000_000))
OPEN = int(os.environ.get("OPEN", 10_000))
SECONDS = int(os.environ.get("SECONDS_EACH", 2))
PARTITION = "/v1/topics/t/partitions/0"
FIRST_PAGE = f"{PARTITION}/records?offset=0&max_bytes=1000"
PAGE = {"records": "max_bytes=1000000&max_records=10000", "batches": "max_bytes=1000000"}
STOPS = {"a clean stop": SIGTERM, "`kill -9`": SIGKILL}


def unstable(page):
    """The number of the offsets that open transactions hold back."""
    ends = json.loads(page)
    return ends["high_watermark"] - ends["last_stable_offset"]


class Case:
    def __init__(self, stack, name):
        self.name = name
        self.node = Node(stack, sys.argv[1])
        self.node.call("PUT", "/v1/topics/t", {"partitions": 1})
        self.node.until(FIRST_PAGE)

    def report(self, step, figure):
        print(f"| {self.name} | {step} | {figure} | {self.node.resident_mib()} |", flush=True)

    @contextlib.contextmanager
    def timed(self, step):
        begun = time.perf_counter()
        yield
        self.report(step, f"{time.perf_counter() - begun:.2f} s")

    def start(self, how):
        with self.timed(f"start {how}, until the first fetch"):
            self.node.start()
            self.node.until(FIRST_PAGE)

    def fill(self, aborts_each):
        self.node.stop(SIGKILL)
        segment = self.node.data / "t-0" / f"{0:020}.log"
        subprocess.run(java(ORACLE / "KafkaAborts.java", segment, ABORTED, aborts_each), check=True)
        os.sync()

        self.start("that rebuilds all indexes")
        self.end = ABORTED * (1 + 2 * aborts_each)
        assert json.loads(self.node.call("GET", FIRST_PAGE))["last_stable_offset"] == self.end

    def restart(self, stop):
        # A killed node has written since its last checkpoint.
        self.node.call("POST", f"{PARTITION}/records", {"records": [{"text": "last"}]})
        self.node.stop(STOPS[stop])
        self.start(f"after {stop}")

    def fetch(self):
        """One client reads pages at random offsets. Only the time of its requests counts."""
        for form in ("records", "batches"):
            records = 0
            seconds = 0
            while seconds < SECONDS:
                begun = time.perf_counter()
                page = self.node.call("GET", f"{PARTITION}/{form}?offset={random.randrange(self.end)}&{PAGE[form]}")
                seconds += time.perf_counter() - begun
                records += page.count(b"kept value")
                assert b"aborted value" not in page
            self.report(f"`GET …/{form}`", f"{records / seconds:,.0f} records/s")

    def open_transactions(self):
        numbers = iter(range(OPEN))
        step = {"produce": [{"topic": "t", "records": [{"text": "aborted value"}]}]}

        def client():
            for _ in numbers:
                begun = yield load.request("POST", "/v1/transactions", {"timeout_ms": 60_000})
                yield load.request("PUT", f"/v1/transactions/{json.loads(begun)['transaction_id']}/steps/0", step)

        # The first transaction creates the internal topic.
        self.node.call("POST", "/v1/transactions", {"timeout_ms": 1})
        with self.timed("begin them, with one record each"):
            load.run(PORT, [client() for _ in range(64)])


def measure_log(stack, name, aborts_each):
    case = Case(stack, name)
    case.fill(aborts_each)
    for stop in STOPS:
        case.restart(stop)
    case.fetch()
    return case


print("| partition | step | figure | resident, MiB |\n" + "|---" * 4 + "|")
with contextlib.ExitStack() as stack:
    measure_log(stack, f"{ABORTED:,} plain records", aborts_each=0)

with contextlib.ExitStack() as stack:
    case = measure_log(stack, f"and {ABORTED:,} aborted", aborts_each=1)
    case.name = f"and {OPEN:,} open"
    for stop in STOPS:
        case.open_transactions()
        case.fetch()
        assert unstable(case.node.call("GET", FIRST_PAGE)) == OPEN, "some have ended"

        case.restart(stop)
        with case.timed("then, until all are aborted"):
            case.node.until(FIRST_PAGE, lambda page: unstable(page) == 0)
