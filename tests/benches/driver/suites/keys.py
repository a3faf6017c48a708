"""This suite measures topics with `key.index=history`. They have four partitions, all writes are synced, and keys are
16 random-looking bytes. Values have 256 B unless a table says otherwise."""

import contextlib
import functools
import itertools
import json
import os
import signal
import sys
import time
from http.client import HTTPException

import subscribers
from load import request
from servers import PORT

from ..clients import bench
from ..jobs import Job, Stage
from ..processes import resident_kib
from ..report import client_cell, figures, number, ratio, spread
from ..rounds import Contender, log_round, settle
from ..sides import EARLIER, Nats, Redis, Tidegate

TITLE = "Keys"
POSITION = 55
PARTITIONS = 4
VALUE_BYTES = 256
CONNECTIONS = 64
BATCH_RECORDS = 100
ROUND_SECONDS = 2
INDEXED = {"key.index": "history", "key.idle.ms": "-1"}
LOOKUP = {"key.index": "lookup"}
UNLIMITED = 1 << 60
WAIT_SECONDS = 120

READ = "one key's 50 records out of a million"
READ_KEYS = 20_000
KEY_RECORDS = 50
# The number of keys that a round reads.
READS = {"Tidegate": 100, EARLIER: 2}
LIVE = "1,000 subscribers of one key each"
SUBSCRIBERS = 1_000
LIVE_RATE = 1_000
ONE_PARTITION = f"{EARLIER}, with `partitions=`"
# The form of the requests, and the number of keys.
APPENDS = {
    "single records, 100,000 keys": ("record", 100_000),
    f"batches of {BATCH_RECORDS}, 100,000 keys": ("batch", 100_000),
    f"batches of {BATCH_RECORDS}, every key new": ("batch", UNLIMITED),
}
CONDITIONAL = "conditional appends"
# `bench key-round` gives each connection 16 keys for conditional appends.
CONDITIONAL_KEYS = 16 * CONNECTIONS
MEMORY = "10 million keys: memory and restart"
FAILOVER = "10 million keys: failover"
MANY_KEYS = 10_000_000
SMALL_VALUE_BYTES = 16
SAMPLED_KEYS = 2_000
LEAST_FAILOVERS = 5


def key_name(index):
    """The keys of `bench key-round`."""
    return f"{index * 0x9E3779B97F4A7C15 % 2**64:016x}"


def until(attempt):
    """Repeats a request until it succeeds, and returns its result."""
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            return attempt()
        except (OSError, HTTPException):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.002)


def call(side, *arguments, **options):
    return json.loads(side.call(*arguments, **options))


def create(run, side, config):
    """Creates a topic with a replica on each node, and returns its name when each partition answers."""
    topic = next(run.topics)
    body = {"partitions": PARTITIONS, "replication_factor": side.nodes, "config": config}
    side.call("PUT", f"/v1/topics/{topic}", body)
    for partition in range(PARTITIONS):
        until(lambda: side.call("GET", f"/v1/topics/{topic}/partitions/{partition}/offsets"))
    if config:
        until(lambda: side.call("GET", f"/v1/topics/{topic}/keys"))
    return topic


class Writer:
    """Runs `bench key-round`. Each round continues with the keys at which the last one stopped."""

    def __init__(self, run, side, topic, form, keys=UNLIMITED):
        self.run = run
        self.side = side
        self.first = 0
        self.fields = {"form": form, "address": f"127.0.0.1:{side.port}", "topic": topic, "keys": keys}
        self.fields |= {"partitions": PARTITIONS, "connections": CONNECTIONS, "batch_records": BATCH_RECORDS}
        self.fields |= {"value_bytes": VALUE_BYTES, "records": UNLIMITED, "seconds": ROUND_SECONDS * run.scale}

    def step(self, **fields):
        text = json.dumps(self.fields | {"first": self.first} | fields)
        records, seconds = map(float, bench(self.run, "key-round", text).split())
        self.first += max(int(records), CONDITIONAL_KEYS)
        return {"records": records, "seconds": seconds, "rate": records / seconds}

    def fill(self, records, **fields):
        result = self.step(records=records, seconds=UNLIMITED, token=self.side.token, connections=8, **fields)
        log_round(self.side.name, "filled", result)

    def contender(self):
        return Contender(self.side.pids, self.step)


class Backend:
    """A node with accounts, and an ordinary user that creates a token for each visitor's key."""

    def __init__(self, run, name):
        self.is_earlier = name == EARLIER
        program, port = (run.baseline, PORT + 40) if self.is_earlier else (run.program, PORT)
        self.side = Tidegate(run.stack, program, name=name, port=port, settings={"TIDEGATE_AUTH_REQUIRED": "true"})
        self.side.token = until((self.side.folder / "data/admin.token").read_text).strip()
        self.side.command("user", "create", "backend", "--token", self.side.token)
        self.side.command("acl", "add", "User:backend", "read", "topic:topic-*", "--token", self.side.token)
        self.api_key = call(self.side, "POST", "/v1/security/users/backend/keys", {"name": "bench"})["token"]
        self.config = {} if self.is_earlier else INDEXED

    def token(self, key):
        scope = {"filter": f'key == "{key}"'} if self.is_earlier else {"keys": [{"name": key}]}
        body = {"scope": {"actions": ["read"], "topics": [{"prefix": "topic-"}]} | scope, "expires_in_ms": 3_600_000}
        return call(self.side, "POST", "/v1/security/tokens", body, token=self.api_key)["token"]

    def history(self, topic, key, token):
        if self.is_earlier:
            path = f"/v1/topics/{topic}/export.ndjson?key={key}&key_partition_only=true"
            return list(map(json.loads, self.side.call("GET", path, token=token).splitlines()))
        return call(self.side, "GET", f"/v1/topics/{topic}/keys/{key}/records?at=earliest", token=token)["records"]


def backends(run):
    return [Backend(run, name) for name in ["Tidegate", *[EARLIER] * bool(run.baseline)]]


def reader(run, backend):
    """Fills a topic. Each round then reads keys that were not read before."""
    keys = run.scaled(READ_KEYS)
    topic = create(run, backend.side, backend.config)
    Writer(run, backend.side, topic, "batch", keys).fill(keys * KEY_RECORDS)
    names = map(key_name, itertools.cycle(range(keys)))
    tokens = {}

    def prepare():
        tokens.clear()
        tokens.update((key, backend.token(key)) for key in itertools.islice(names, READS[backend.side.name]))

    def step():
        begun = time.perf_counter()
        for key, token in tokens.items():
            if [record["key"] for record in backend.history(topic, key, token)] != [key] * KEY_RECORDS:
                sys.exit(f"{backend.side.name} did not return the {KEY_RECORDS} records of the key {key}")
        seconds = time.perf_counter() - begun
        return {"records": len(tokens), "rate": len(tokens) / seconds, "ms": seconds * 1e3 / len(tokens)}

    return Contender(backend.side.pids, step, prepare=prepare)


def read(run):
    return run.alternate({one.side.name: reader(run, one) for one in backends(run)}, warm_up_seconds=0)


def live_requests(side, path, keys):
    value = subscribers.MARK.decode() * VALUE_BYTES
    header = f"Authorization: Bearer {side.token}\r\n"
    return [request("POST", f"{path}/records", {"records": [{"key": key, "text": value}]}, header) for key in keys]


def live_contender(run, side, streams, requests):
    count = run.scaled(LIVE_RATE * ROUND_SECONDS)

    def step():
        seconds = subscribers.publish(side.port, streams, requests, VALUE_BYTES, LIVE_RATE, count)
        return {"records": count, "seconds": seconds, "rate": count / seconds}

    return Contender(side.pids, step)


def audience(run, backend, tokens, names_partition):
    """Subscribes to each key of a new topic. Each round then writes to the keys in turn."""
    side = backend.side
    path = f"/v1/topics/{create(run, side, backend.config)}"
    results = call(side, "POST", f"{path}/records", {"records": [{"key": key, "text": "x"} for key in tokens]})
    streams = []
    for (key, token), result in zip(tokens.items(), results["results"]):
        query = f"key={key}" + (f"&partitions={result['partition']}" if names_partition else "")
        streams.append(subscribers.subscribe(run.stack, side.port, f"{path}/stream?{query}", token))
    return live_contender(run, side, streams, live_requests(side, path, tokens))


def writes_only(run, backend, keys):
    """The writes of `audience` without its subscribers."""
    side = backend.side
    requests = live_requests(side, f"/v1/topics/{create(run, side, backend.config)}", keys)
    return live_contender(run, side, [], requests)


def live(run):
    contenders = {}
    for backend in backends(run):
        tokens = {key: backend.token(key) for key in map(key_name, range(run.scaled(SUBSCRIBERS)))}
        contenders[backend.side.name] = audience(run, backend, tokens, names_partition=False)
        contenders[f"{backend.side.name}, without subscribers"] = writes_only(run, backend, tokens)
        if backend.is_earlier:
            contenders[ONE_PARTITION] = audience(run, backend, tokens, names_partition=True)
    return run.alternate(contenders, warm_up_seconds=0)


def appends(form, keys, run):
    side = Tidegate(run.stack, run.program, settings={})
    configs = {"Tidegate": INDEXED, "Tidegate with `key.index=lookup`": LOOKUP, "Tidegate without an index": {}}
    topics = {name: create(run, side, config) for name, config in configs.items()}
    contenders = {name: Writer(run, side, topic, form, keys).contender() for name, topic in topics.items()}
    return run.alternate(contenders, warm_up_seconds=0)


def conditional(run):
    ours = Tidegate(run.stack, run.program, settings={})
    topic = create(run, ours, INDEXED)
    forms = {ours: "conditional"}
    if Nats.can_sync():
        forms[Nats(run.stack, PORT + 100, topic, is_synced=True)] = "nats"
    forms[Nats(run.stack, PORT + 101, topic, is_synced=False)] = "nats"
    forms[Redis(run.stack, PORT + 102)] = "redis"
    contenders = {side.name: Writer(run, side, topic, form).contender() for side, form in forms.items()}
    return run.alternate(contenders, warm_up_seconds=0)


class ManyKeys:
    """A cluster whose only topic has one record for each of `keys` keys."""

    def __init__(self, run, keys, **options):
        self.side = Tidegate(run.stack, run.program, settings={}, **options)
        self.keys = keys
        self.topic = create(run, self.side, INDEXED)
        self.path = f"/v1/topics/{self.topic}"
        if keys:
            Writer(run, self.side, self.topic, "batch").fill(keys, value_bytes=SMALL_VALUE_BYTES, batch_records=1000)

    def read(self, key, node=1):
        return call(self.side, "GET", f"{self.path}/keys/{key}/records?at=earliest", node=node)

    def sample(self, count):
        """Reads keys from all parts of the log. Returns the earliest of them in each partition, with its `key_end`."""
        probes = {}
        for key in map(key_name, range(0, self.keys or count, max(1, self.keys // count))):
            page = until(lambda: self.read(key))
            if self.keys and not page["records"]:
                sys.exit(f"the key {key} is missing")
            probes.setdefault(page["partition"], (key, page["key_end"]))
        return probes

    def await_key(self, key, key_end, node=1):
        if (found := until(lambda: self.read(key, node))["key_end"]) != key_end:
            sys.exit(f"the key {key} ended at {key_end} before the kill, and at {found} after it")

    def restart(self, probes):
        """Kills the only node. Returns the seconds from its start until it has served a key of each partition."""
        self.side.running.close()
        self.side.children.clear()
        begun = time.perf_counter()
        self.side.start()
        for probe in probes.values():
            self.await_key(*probe)
        return time.perf_counter() - begun

    def fail_over(self):
        """Kills a leader. Returns the seconds until a key was read and a conditional append to it has succeeded."""
        side = self.side
        # The death of the controller would add an election of the metadata quorum to only some of the rounds.
        controller = call(side, "GET", "/v1/cluster")["controller"]
        partition = next(one for one in call(side, "GET", self.path)["partitions"] if one["leader"] != controller)
        folder = side.folder / f"data/{partition['leader']}"
        key, key_end = self.sample(100)[partition["partition"]]
        body = {"records": [{"key": key, "text": "x", "expected_key_end": key_end}]}
        settle([int(path.read_text()) for path in side.folder.glob("data/*/pid")])

        begun = time.perf_counter()
        os.kill(int((folder / "pid").read_text()), signal.SIGKILL)
        self.await_key(key, key_end, controller)
        until(lambda: side.call("POST", f"{self.path}/records", body, node=controller))
        seconds = time.perf_counter() - begun

        side.launch([side.program, "serve", "--config", folder / "node.toml"], env=side.environment)
        until(lambda: side.call("GET", "/readyz", node=partition["leader"]))
        side.command("cluster", "health", "--exit-when-healthy", "--timeout", "60s")
        with contextlib.suppress(OSError):
            side.call("POST", "/v1/leader-elections", {"kind": "preferred"})
        return seconds


def memory(run):
    node = ManyKeys(run, run.scaled(MANY_KEYS, least=1000))
    probes = node.sample(run.scaled(SAMPLED_KEYS, least=100))
    now, peak = (resident_kib(node.side.pids, field) / 1024 for field in ("VmRSS", "VmHWM"))
    result = {"mib": now, "peak_mib": peak, "restart": max(node.restart(probes) for _ in range(run.rounds))}
    log_round("Tidegate", "all rounds", result)
    return result


def failover(run):
    clusters = {
        "full": ManyKeys(run, run.scaled(MANY_KEYS, least=1000), nodes=3),
        "empty": ManyKeys(run, 0, nodes=3, port=PORT + 40),
    }
    rounds = {name: [] for name in clusters}
    # A failover takes only about a tenth of a second, so single rounds vary widely.
    for turn, name in run.turns(clusters, max(run.rounds, LEAST_FAILOVERS)):
        rounds[name].append({"seconds": clusters[name].fail_over()})
        log_round(name, f"round {turn}", rounds[name][-1])
    return rounds


MEASURES = {READ: read, LIVE: live} | {name: functools.partial(appends, *row) for name, row in APPENDS.items()}
MEASURES |= {CONDITIONAL: conditional, MEMORY: memory, FAILOVER: failover}
JOBS = [Job(name, Stage.OTHER, measure) for name, measure in MEASURES.items()]


def describe(report, results):
    table = report.table(
        f"""Each reader has a token for only its key: with `scope.keys` now, and with `scope.filter` in the earlier
        build, which has no index and exports the key's partition with `key=`. The subscribers use server-sent events,
        and {LIVE_RATE:,} records per second are written to their keys; the CPU time includes these writes. Appends use
        {CONNECTIONS} connections. For conditional appends, each connection has 16 keys, subjects or streams; Redis gets
        each entry's id from the client. A ratio divides the figure in the workload's first row by that in its own row.
        """,
        *["workload", "server", "per second", "ratio", "server CPU, µs each", "CPU ratio", "client CPU, cores"],
    )
    for name in filter(results.get, [READ, LIVE, *APPENDS, CONDITIONAL]):
        ours = results[name]["Tidegate"]
        for side, rounds in results[name].items():
            speed, cpu = ("", "") if rounds is ours else (spread(ours, rounds, "rate"), ratio(ours, rounds, "cpu_us"))
            costs = [figures("cpu_us", rounds), cpu and f"{cpu:.3f}", client_cell(rounds)]
            table.append([name, side, figures("rate", rounds), speed, *costs])
    if CONDITIONAL in results and not any("sync_interval" in side for side in results[CONDITIONAL]):
        report.notes.append("**Not measured:** NATS with a sync for each write, which needs version 2.10 or later.")

    table = report.table(
        f"""The last table has {MANY_KEYS:,} keys, each with one value of {SMALL_VALUE_BYTES} B. Memory is measured
        after all writes and {SAMPLED_KEYS:,} reads. A restart follows `kill -9`, keeps the page cache, and ends when a
        key of each partition was read. A failover on three nodes lasts from the kill of a leader that is not the
        controller until a read and a conditional append have succeeded.""",
        *["measurement", "result"],
    )
    if one := results.get(MEMORY):
        table.append(["resident memory / its peak, MiB", f"{number(one['mib'])} / {number(one['peak_mib'])}"])
        table.append(["slowest restart, s", number(one["restart"])])
    if rounds := results.get(FAILOVER):
        pair = (rounds["full"], rounds["empty"])
        table.append(["failover / with an empty topic, s", figures("seconds", *pair)])
        table.append(["ratio of the failovers", spread(*pair, "seconds")])
