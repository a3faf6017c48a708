"""This suite measures queues, transactions and push delivery on one node. Tidegate syncs each delivery, acknowledgement
and commit. A synced Kafka has `log.flush.interval.messages=1`, which also applies to its internal topics."""

import asyncio
import functools
import os
import shutil
import time
from types import SimpleNamespace

import commits
import push
import queues
from kafka_protocol import Case
from servers import ORACLE, PORT

from ..clients import Program, Tools
from ..report import counted, figures, ratio, spread
from ..rounds import Contender, log
from ..sides import KEEP_ALL, Kafka, Tidegate

TITLE = "Queues and transactions"
POSITION = 50
SYNCED = "Kafka, synced"
UNSYNCED = "Kafka, not synced"
COMMIT_SECONDS = 3
PUSH_SECONDS = 60
FIGURES = ["per second", "Tidegate's ratio", "server CPU, µs each", "client CPU, cores"]


def brokers(run, stack, settings):
    if not run.with_kafka:
        return []
    return [
        Kafka(stack, name=SYNCED, settings=Kafka.SYNC_ALL + settings),
        Kafka(stack, name=UNSYNCED, port=PORT + 120, settings=settings),
    ]


def add_rows(run, table, names, rounds):
    """The first side is the one that the others are compared with."""
    ours = next(iter(rounds.values()))
    for side, theirs in rounds.items():
        relative = "" if theirs is ours else spread(ours, theirs, "rate")
        costs = [figures("cpu_us", theirs), figures("client_cores", theirs)]
        table.append([names[0], side, figures("rate", theirs), relative, *costs])
    synced, defaults = (ratio(ours, rounds.get(side), "rate") for side in (SYNCED, UNSYNCED))
    run.report.headline(*names, "Kafka 4.4", synced=synced, defaults=defaults)


class Workers(queues.Contenders):
    """The workers of each protocol, on servers that the caller has started."""

    def __init__(self, run, stack):
        self.bench = run.bench
        self.tools = Tools(stack)
        is_installed = shutil.which("nats-server", path=os.environ["PATH"] + ":/usr/sbin")
        self.nats = queues.Nats(stack) if is_installed and run.bench.exists() else None
        if not is_installed:
            run.report.notes.append("NATS was not measured, because `nats-server` is not installed.")


def empty_queues(run, name, batch, records):
    case = Case(1, 1, 1024, 1000 * run.scaled(records / 1000), "jobs")
    with run.bounded(40) as stack:
        ours = Tidegate(stack, run.program)
        theirs = brokers(run, stack, queues.KAFKA_SETTINGS)
        workers = Workers(run, stack)
        for side in [ours, *theirs]:
            side.create(workers.tools, case.topic, 1, KEEP_ALL)
            workers.tools.produce(side, case)

        def contender(pids, work):
            client_pids = [workers.tools.jvm.pid]
            return Contender(pids, lambda: {"records": case.records, "rate": work(case, batch)}, client_pids)

        contenders = {}
        if run.has_bench(f"{name}, HTTP"):
            contenders["Tidegate, HTTP"] = contender(ours.pids, workers.over_http)
        contenders["Tidegate, share consumers"] = contender(ours.pids, functools.partial(workers.share, ours))
        for side in theirs:
            contenders[side.name] = contender(side.pids, functools.partial(workers.share, side))
            run.warm_jvm(contenders[side.name].step)
        if workers.nats:
            workers.nats.fill(case)
            contenders["NATS JetStream, not synced"] = contender(workers.nats.server.pids, workers.on_nats)
        return run.alternate(name, contenders)


def commit(run, name, clients):
    # Short backoffs are faster for one client. With many clients, they cause so many retries that the defaults win.
    broker_backoff_ms, client_backoff_ms = (1, 1) if clients == 1 else (20, 100)
    seconds = run.scaled(COMMIT_SECONDS)

    def timed(work, *arguments):
        begun = time.perf_counter()
        count, p50 = work(*arguments, clients, seconds)
        return {"records": count, "rate": count / (time.perf_counter() - begun), "p50": p50 * 1e3}

    with run.bounded(20) as stack:
        node = Tidegate(stack, run.program)
        for topic in ("input", "output"):
            node.call("PUT", f"/v1/topics/{topic}", {"partitions": 2})
        node.call("POST", "/v1/topics/input/partitions/0/records", {"records": commits.RECORDS * 2})
        ours = commits.Tidegate(node.name, node, commits.without_key)
        # The first transaction creates the internal topics.
        ours.run(1, 0)

        contenders = {"Tidegate, HTTP": Contender(node.pids, functools.partial(timed, ours.run))}
        for side in brokers(run, stack, f"add.partitions.to.txn.retry.backoff.ms={broker_backoff_ms}"):
            client = Program(stack, ORACLE / "KafkaCommits.java")
            step = functools.partial(timed, client.numbers, side.address, client_backoff_ms)
            contenders[side.name] = Contender(side.pids, step, [client.jvm.pid])
            run.warm_jvm(step, share=2)
        return run.alternate(name, contenders)


def deliver(run, name):
    options = SimpleNamespace(program=run.program, queues=run.scaled(500, least=30), rate=100)
    rounds = run.report.samples[name] = {"healthy": [], "failing": []}
    for kind in list(rounds) * run.rounds:
        endpoints = push.Run(options, is_troubled=kind == "failing")
        with run.bounded(10):
            letters = asyncio.run(endpoints.play(run.scaled(PUSH_SECONDS, least=2)))
        if good := sum(not value["is_bad"] for value in letters):
            raise SystemExit(f"{good} records that their endpoints would accept have become dead letters")
        rounds[kind].append({f"p{percent}": push.percentile_ms(endpoints.delays, percent) for percent in (50, 99)})
        log(f"{name}: {kind}: {rounds[kind][-1]}")

    table = run.report.table(
        f"""In the last table, {options.queues} queues push {options.rate} records per second in total, each to its own
        endpoint. It shows the delay from a produce request to a healthy endpoint, with and without a fifth of the
        endpoints being down, slow or rate-limited, or rejecting records.""",
        *["percentile", "some endpoints fail, ms", "all are healthy, ms", "ratio"],
    )
    pair = (rounds["failing"], rounds["healthy"])
    table += [[one, figures(one, pair[0]), figures(one, pair[1]), spread(*pair, one)] for one in ("p50", "p99")]


def measure(run):
    text = """Sixteen workers receive and acknowledge a backlog of 1 KiB records from one partition. Kafka's workers are
        share consumers. A ratio divides the throughput in the workload's first row by the throughput in its own row."""
    table = run.report.table(text, "workload", "server", *FIGURES)
    for batch, records in queues.RECORDS.items():
        names = (f"queue workers, {counted(batch, 'record')} at a time", f"消费队列，每次 {batch} 条消息")
        if run.wants(names[0]):
            add_rows(run, table, names, empty_queues(run, names[0], batch, records))

    text = """A transaction writes 1 KiB to each of two partitions and commits one offset. With one client, Kafka's
        retry backoffs are shortened to 1 ms, which makes it faster."""
    table = run.report.table(text, "workload", "server", *FIGURES)
    for clients in (1, 64):
        names = (f"transactions, {counted(clients, 'client')}", f"事务，{clients} 个客户端")
        if run.wants(names[0]):
            add_rows(run, table, names, commit(run, names[0], clients))

    if run.wants("push endpoints"):
        deliver(run, "push endpoints")
