"""Runs the sides of a comparison in turn, and keeps the servers and the client that jobs share."""

import contextlib
import itertools
import os
import resource
import signal
import sys
import time
import traceback
from typing import Callable, NamedTuple

import queues

from .clients import ROUND_SECONDS, Producer, Tools
from .processes import compiler_seconds, cpu_seconds, disk_seconds
from .sides import KEEP_LITTLE, Kafka, Tidegate

JOB_MINUTES = 15
IDLE_CORES = 0.15
IDLE_DISK_SHARE = 0.25
# A JVM is warm when its JIT compilers use less than this share of its CPU time. Agreeing rates prove less, because
# two early rounds can agree at half of the later rate.
WARM_COMPILER_SHARE = 0.05
# The least and the greatest warm-up of new Kafka brokers, by their number. All of them compile on the same cores.
BROKER_WARM_UP_SECONDS = {1: (45, 75), 3: (90, 150)}
# The greatest further warm-up for each workload.
WORKLOAD_WARM_UP_SECONDS = 10


class Contender(NamedTuple):
    # The processes of the server.
    pids: list
    # Runs one round. Returns a dictionary with the number of `records`, their `rate` per second, and any other figures.
    # These include `seconds` if the client pauses outside of the time that it measures.
    step: Callable
    # The client's processes that outlive a round. This process, and children that end within a round, always count.
    client_pids: tuple = ()
    # Runs before each round, and is not measured.
    prepare: Callable = lambda: None

    def client_seconds(self):
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return cpu_seconds(self.client_pids) + children.ru_utime + children.ru_stime + time.process_time()

    def measure(self):
        self.prepare()
        client = self.client_seconds()
        server = cpu_seconds(self.pids)
        compiler = compiler_seconds(self.pids)
        begun = time.perf_counter()
        figures = self.step()
        seconds = figures.get("seconds", time.perf_counter() - begun)
        client_cores = (self.client_seconds() - client) / seconds
        server_cores = (cpu_seconds(self.pids) - server) / seconds

        # Work that a server puts off until after its responses counts too.
        settle(self.pids)
        server = cpu_seconds(self.pids) - server
        return figures | {
            "cpu_us": server * 1e6 / figures["records"],
            "client_cores": client_cores,
            "server_cores": server_cores,
            "compiler_share": max(0, compiler_seconds(self.pids) - compiler) / server,
        }


def log(text):
    print(time.strftime("%H:%M:%S"), text, file=sys.stderr, flush=True)


def log_round(name, phase, figures):
    log(f"{name}, {phase}: " + ", ".join(f"{key} {value:,.2f}" for key, value in figures.items()))


def settle(pids, most_seconds=5):
    """Waits for unwritten pages and background work, so that one side's round does not slow the next side's."""
    os.sync()
    deadline = time.monotonic() + most_seconds
    while time.monotonic() < deadline:
        cpu, disk = cpu_seconds(pids), disk_seconds()
        time.sleep(0.25)
        is_cpu_idle = cpu_seconds(pids) - cpu < 0.25 * IDLE_CORES * max(1, len(pids) / 2)
        if is_cpu_idle and disk_seconds() - disk < 0.25 * IDLE_DISK_SHARE:
            return


class Run(contextlib.ExitStack):
    """The options, and the shared processes. These start on first use, and end after a failure."""

    def __init__(self, options):
        super().__init__()
        self.program = options.binaries / "tidegate"
        self.bench = options.binaries / "bench"
        self.baseline = options.baseline
        self.rounds = options.rounds
        self.scale = options.scale
        self.with_kafka = not options.without_kafka
        self.round_seconds = self.scaled(ROUND_SECONDS)
        self.topics = (f"topic-{number}" for number in itertools.count())
        self.clusters = contextlib.ExitStack()
        self.callback(self.reset)
        self.shared_tools = None
        self.shared_sides = []
        self.nodes = 0
        # This stack ends with the current job.
        self.stack = None

    def reset(self):
        self.clusters.close()
        self.shared_tools = None
        self.shared_sides = []

    def perform(self, job):
        if job.stage.nodes != self.nodes:
            self.reset()
            self.nodes = job.stage.nodes

        minutes = round(JOB_MINUTES * max(1, self.rounds / 5) * max(1, self.scale))
        signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"no result within {minutes} minutes"))
        try:
            with contextlib.ExitStack() as self.stack:
                self.stack.callback(signal.alarm, 0)
                signal.alarm(minutes * 60)
                return job.measure(self)
        except (Exception, SystemExit):
            log(f"{job.name} has FAILED:\n{traceback.format_exc()}")
            self.reset()
            raise

    def tools(self):
        self.shared_tools = self.shared_tools or Tools(self.clusters)
        return self.shared_tools

    def sides(self):
        """Returns the warm clusters of the job's stage: Tidegate, and then Kafka unless it is left out."""
        if not self.shared_sides:
            self.shared_sides = [Tidegate(self.clusters, self.program, self.nodes)]
            if self.with_kafka:
                settings = queues.KAFKA_SETTINGS if self.nodes == 1 else ""
                self.shared_sides.append(Kafka(self.clusters, self.nodes, settings=settings))
            # Kafka is first, so that the client is warm for Tidegate.
            for side in reversed(self.shared_sides):
                self.warm_side(side)
        return self.shared_sides

    def warm_side(self, side):
        """Runs the code of both durabilities in the servers and in the client."""
        producers = [Producer(self, side, 3, KEEP_LITTLE | side.durability(is_synced)) for is_synced in (False, True)]
        turns = itertools.cycle(producers)
        least, most = BROKER_WARM_UP_SECONDS[side.nodes] if isinstance(side, Kafka) else (5, 5)
        self.warm_up(side.name, Contender(side.pids, lambda: next(turns).step()), least, most)
        for producer in producers:
            producer.finish()

    def warm_up(self, name, contender, least_seconds, most_seconds):
        """Plays rounds until the server's JIT compilers are nearly idle, within these limits."""
        begun = time.monotonic()
        while True:
            figures = contender.measure()
            log_round(name, "warm-up", figures)
            is_warm = figures["compiler_share"] < WARM_COMPILER_SHARE
            if time.monotonic() - begun >= (least_seconds if is_warm else most_seconds) * min(1, self.scale):
                return

    def scaled(self, amount, least=1):
        return max(least, round(amount * self.scale))

    def turns(self, names, rounds=None):
        """Yields each round's number with each name. The order reverses, so that no side always follows another."""
        for number in range(1, (rounds or self.rounds) + 1):
            yield from ((number, name) for name in list(names)[:: 1 if number % 2 else -1])

    def alternate(self, contenders, rounds=None, warm_up_seconds=WORKLOAD_WARM_UP_SECONDS):
        """Warms each contender up for this workload, and then measures all in turn. Returns the rounds by name."""
        # Topics of this job or the last one may still be being created or deleted.
        settle({pid for one in contenders.values() for pid in one.pids}, most_seconds=self.scaled(30))
        for name, contender in contenders.items():
            self.warm_up(name, contender, min(2, warm_up_seconds), warm_up_seconds)

        results = {name: [] for name in contenders}
        for number, name in self.turns(contenders, rounds):
            results[name].append(contenders[name].measure())
            log_round(name, f"round {number}", results[name][-1])
        return results
