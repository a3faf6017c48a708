#!/usr/bin/env python3
"""Runs the tests of Kafka's clients. Each test must pass, or be listed in exceptions.txt. See README.md."""

import argparse
import collections
import contextlib
import os
import re
import signal
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import franz_go
import librdkafka
import scenarios
import targets
import tools
from jobs import HERE, PASSED, kill, running

SUITES = {"java": scenarios, "tools": tools, "franz-go": franz_go, "librdkafka": librdkafka}
SETTINGS = {"group.initial.rebalance.delay.ms": 0, "log.cleaner.backoff.ms": 1000}
SCOPES = {"all": list(targets.NODE_COUNTS), "tidegate": ["one-node", "three-nodes"], "single": ["one-node", "kafka"]}
SCOPES["kafkas"] = ["kafka", "three-kafkas"]
LISTED, PASSED_LATER, STALE = "listed", "passed at the second try", "passed though listed"


class Run:
    """One suite on one target."""

    def __init__(self, suite, target, options):
        self.suite = suite
        self.target = target
        self.options = options
        self.logs = options.logs / target / suite
        self.results = {}
        self.exceptions = []
        for line in (HERE / "exceptions.txt").read_text().splitlines():
            if line and not line.startswith("#"):
                of_suite, scope, pattern, _reason = line.split(maxsplit=3)
                if of_suite == suite and target in SCOPES.get(scope, [scope]):
                    self.exceptions.append(pattern)

    def is_listed(self, test):
        return any(re.fullmatch(f"((classic|consumer)/)?({pattern})", test) for pattern in self.exceptions)

    def run_job(self, job, target, attempt):
        """Notes the results of a job, and returns whether it has failed."""
        log = self.logs / f"{job.name.replace('/', '-')}.{attempt}.log"
        log.write_text("")
        start = time.monotonic()
        is_left_out = self.is_listed(job.name) and not self.options.listed
        results = {job.name: LISTED} if is_left_out else job.run(target, log)

        for test, result in results.items():
            if self.is_listed(test):
                result = STALE if result == PASSED and self.options.listed else LISTED
            elif result == PASSED and self.results.get(test, PASSED) != PASSED:
                result = PASSED_LATER
            self.results[test] = result
            seconds = time.monotonic() - start
            print(f"{self.target} {self.suite} {test}: {result} ({seconds:.0f} s)\n", end="", flush=True)
        return any(test in results for test in self.failures())

    def run_jobs(self, jobs, attempt, parallel):
        """Runs jobs on new clusters, and returns those that have failed."""
        with contextlib.ExitStack() as stack:
            clusters = {}
            for key, settings in {job.cluster: job.settings for job in jobs}.items():
                logs = self.logs / f"cluster-{len(clusters)}.{attempt}"
                settings = SETTINGS | settings | dict(pair.split("=", 1) for pair in self.options.set)
                clusters[key] = stack.enter_context(targets.start(self.target, settings, logs))

            pool = ThreadPoolExecutor(parallel)
            stack.callback(lambda: [kill(child) for child in list(running)])
            stack.callback(pool.shutdown, wait=False, cancel_futures=True)
            futures = [pool.submit(self.run_job, job, clusters[job.cluster], attempt) for job in jobs]
            failed = [job for job, future in zip(jobs, futures) if future.result()]

            for node in (node for cluster in clusters.values() for node in cluster.nodes):
                if node.process.poll() is not None or "panicked" in node.log.read_text():
                    self.results[str(node.log)] = "crashed"
            return failed

    def run(self):
        suite = SUITES[self.suite]
        jobs = [job for job in suite.jobs() if re.search(self.options.only, job.name)]
        parallel = self.options.parallel or suite.PARALLEL
        failed = self.run_jobs(jobs, 1, parallel)
        if suite.MEASURES_TIME and not self.options.once:
            self.run_jobs(failed, 2, max(1, parallel // 4))

    def failures(self):
        return [test for test, result in list(self.results.items()) if result not in (PASSED, PASSED_LATER, LISTED)]

    def report(self):
        counts = collections.Counter(self.results.values()).most_common()
        print(f"{self.target} {self.suite}:", ", ".join(f"{count} {result}" for result, count in counts) or "no tests")
        for test, result in sorted(self.results.items()):
            if result not in (PASSED, LISTED):
                print(f"    {test}: {result}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--targets", nargs="+", choices=targets.NODE_COUNTS, default=SCOPES["tidegate"])
    parser.add_argument("--suites", nargs="+", choices=SUITES, default=list(SUITES))
    parser.add_argument("--only", default="", metavar="REGEX", help="run only the jobs with such a name")
    parser.add_argument("--listed", action="store_true", help="also run the jobs in exceptions.txt")
    parser.add_argument("--once", action="store_true", help="do not repeat failed jobs")
    parser.add_argument("--parallel", type=int, help="the number of jobs at a time")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a config of the nodes")
    parser.add_argument("--logs", type=Path, default=Path(os.environ["KAFKA_HOME"]) / "suites/logs")
    options = parser.parse_args()
    options.logs = options.logs.resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    runs = [Run(suite, target, options) for target in options.targets for suite in options.suites]
    for run in runs:
        run.run()

    print(f"\nThe logs are in {options.logs}.")
    for run in runs:
        run.report()
    return any(run.failures() for run in runs) or not any(run.results for run in runs)


if __name__ == "__main__":
    sys.exit(main())
