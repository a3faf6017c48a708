#!/usr/bin/env python3
"""Runs cases.py with the ten clients that install.sh has installed, and prints a table of the results."""

import argparse
import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

import cases
import targets
from drivers import CLIENTS, INSTALLED
from over_http import Api, until

SETTINGS = {
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 500,
    # Leaders change only between writes: some clients neither wait for the replicas nor number their batches.
    "auto.leader.rebalance.enable": "false",
}
LOGS = INSTALLED / "logs"
FAILED = "FAILED"


def tidegate(api, *arguments, **options):
    command = [os.environ["TIDEGATE"], *arguments, "--server", api.node().url]
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE, **options).stdout.strip()


class Run:
    def __init__(self, clients):
        self.clients = clients
        self.results = {}

    def each(self, case, *arguments, closes=True):
        """Runs a case with all clients at once."""
        results = self.results.setdefault(case.__name__, {})

        def run(client):
            try:
                results[client.name] = case(client, *arguments) or "ok"
                if closes:
                    client.close()
            except Exception:
                results[client.name] = FAILED
                print(f"{client.name}: {traceback.format_exc()}", flush=True)
                client.stop()
                client.start(LOGS)

        print(f"{case.__name__}: {case.__doc__}", flush=True)
        with ThreadPoolExecutor(len(self.clients)) as pool:
            list(pool.map(run, [client for client in self.clients if results.get(client.name) != FAILED]))

    def records(self):
        with targets.start("three-nodes", SETTINGS, LOGS / "records") as target:
            api = Api(target)
            for case in [cases.write, cases.read, cases.keys, cases.transactions, cases.compaction, cases.same_name]:
                self.each(case, api)

            with targets.start("three-nodes", SETTINGS, LOGS / "restored") as new, tempfile.TemporaryDirectory() as to:
                restored = Api(new)
                tidegate(api, "backup", "create", to, "--quiet")
                tidegate(restored, "backup", "restore", to, "--quiet")
                self.each(cases.restore, restored, api)
                restored.check_nodes()
            api.check_nodes()

    def leaders(self):
        with targets.start("three-nodes", SETTINGS, LOGS / "leaders") as target:
            api = Api(target)
            topics = [api.create(f"{client.name}.leader") for client in self.clients]
            self.each(cases.leader, api, closes=False)

            for node in target.nodes:
                node.stop()
                others = [other.id for other in target.nodes if other is not node]
                for topic in topics:
                    until("a new leader", lambda: api.partitions(topic)[0].get("leader") in others)
                self.each(cases.leader, api, closes=False)
                api.start_again(node)

            self.each(cases.leader, api)
            api.check_nodes()

    def logins(self):
        with targets.start("one-node", SETTINGS | {"auth.required": "true"}, LOGS / "logins") as target:
            admin = until("the first key", (target.nodes[0].data / "admin.token").read_text).strip()
            api = Api(target, admin)
            as_admin = os.environ | {"TIDEGATE_TOKEN": admin}
            api.call("PUT", "security/users/app", {"password": cases.PASSWORD})
            tidegate(api, "acl", "add", "User:app", "read,write", "topic:app.*", env=as_admin)
            tidegate(api, "acl", "add", "User:app", "read", "group:app.*", env=as_admin)
            self.each(cases.login, api, tidegate(api, "user", "key", "app", env=as_admin))
            api.check_nodes()

    def report(self):
        print(f"\nThe logs are in {LOGS}.\n{'':16}", *(f"{case:7}" for case in self.results))
        for client in self.clients:
            cells = (results[client.name].ljust(max(7, len(case))) for case, results in self.results.items())
            print(f"{client.name:16}", *cells)


def main():
    names = [client.name for client in CLIENTS]
    parts = ["records", "leaders", "logins"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", nargs="+", choices=names, default=names)
    parser.add_argument("--parts", nargs="+", choices=parts, default=parts)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir()

    run = Run([client for client in CLIENTS if client.name in options.clients])
    with contextlib.ExitStack() as stack:
        for client in run.clients:
            client.start(LOGS)
            stack.callback(client.stop)
        for part in options.parts:
            getattr(run, part)()

    run.report()
    return any(FAILED in results.values() for results in run.results.values())


if __name__ == "__main__":
    sys.exit(main())
