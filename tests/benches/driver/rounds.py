"""Runs the sides of a comparison in turn, and holds the options and the report of one suite."""

import contextlib
import os
import resource
import signal
import sys
import time
from typing import Callable, NamedTuple

from servers import JVM_WARM_UP_SECONDS, TOLERANCE

from .processes import cpu_seconds
from .report import Report

# More warm-up rounds would fill the disk in rows without retention.
MOST_WARM_UPS = 4
MOST_SETTLE_SECONDS = 20
IDLE_CORES = 0.15


class Contender(NamedTuple):
    # The processes of the server.
    pids: list
    # Runs one round. Returns a dictionary with the number of `records`, their `rate` per second, and any other figures.
    step: Callable
    # The client's processes that outlive a round. This process, and children that end within a round, always count.
    client_pids: tuple = ()

    def client_seconds(self):
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return cpu_seconds(self.client_pids) + children.ru_utime + children.ru_stime + time.process_time()

    def measure(self):
        client = self.client_seconds()
        server = cpu_seconds(self.pids)
        begun = time.perf_counter()
        figures = self.step()
        seconds = time.perf_counter() - begun
        return figures | {
            "cpu_us": (cpu_seconds(self.pids) - server) * 1e6 / figures["records"],
            "client_cores": (self.client_seconds() - client) / seconds,
        }


def log(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


def settle(pids):
    """Waits for unwritten pages and background work, so that one side's round does not slow the next side's."""
    os.sync()
    deadline = time.monotonic() + MOST_SETTLE_SECONDS
    while time.monotonic() < deadline:
        before = cpu_seconds(pids)
        time.sleep(0.25)
        if cpu_seconds(pids) - before < 0.25 * IDLE_CORES * max(1, len(pids) / 2):
            return


class Run:
    def __init__(self, options):
        self.program = options.binaries / "tidegate"
        self.bench = options.binaries / "bench"
        self.baseline = options.baseline
        self.rounds = options.rounds
        self.scale = options.scale
        self.only = options.only
        self.with_kafka = not options.without_kafka
        self.report = Report()
        # Either of these keeps the results from being published. Failures also set the exit code.
        self.failures = []
        self.skipped = []

    def wants(self, row, needs_bench=False):
        """Whether to measure the row with this name."""
        return self.only.lower() in row.lower() and (not needs_bench or self.has_bench(row))

    def has_bench(self, row):
        if not self.bench.exists():
            self.skipped.append(row)
            self.report.notes.append(f'"{row}" was skipped, because the program `bench` is missing.')
        return self.bench.exists()

    def scaled(self, amount, least=1):
        return max(least, round(amount * self.scale))

    @contextlib.contextmanager
    def bounded(self, minutes):
        """Yields an `ExitStack`, and exits if the block takes too long. These blocks cannot be nested."""
        minutes = round(minutes * max(1, self.rounds / 5) * max(1, self.scale))
        signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"no result within {minutes} minutes"))
        with contextlib.ExitStack() as stack:
            signal.alarm(minutes * 60)
            try:
                yield stack
            finally:
                signal.alarm(0)

    def warm_jvm(self, step, share=1):
        """Repeats `step` for a fixed time, because early rounds of a JVM can agree at half of its later rate."""
        end = time.monotonic() + JVM_WARM_UP_SECONDS * share * min(1, self.scale)
        step()
        while time.monotonic() < end:
            step()

    def alternate(self, row, contenders, warm_ups=MOST_WARM_UPS):
        """Warms each contender up until two rounds agree, and then measures all in turn. Returns rounds by name."""
        pids = {pid for contender in contenders.values() for pid in contender.pids}

        def play(name, phase):
            settle(pids)
            figures = contenders[name].measure()
            log(f"{row}: {name}, {phase}: " + ", ".join(f"{key} {value:,.2f}" for key, value in figures.items()))
            return figures

        for name in contenders if warm_ups else ():
            last = play(name, "warm-up")["rate"]
            # A run at reduced scale only checks that the benchmark works.
            for _ in range(warm_ups - 1 if self.scale >= 1 else 0):
                previous, last = last, play(name, "warm-up")["rate"]
                if abs(last - previous) <= TOLERANCE * max(last, previous):
                    break

        rounds = self.report.samples[row] = {name: [] for name in contenders}
        for number in range(1, self.rounds + 1):
            for name in contenders:
                rounds[name].append(play(name, f"round {number}"))
        return rounds
