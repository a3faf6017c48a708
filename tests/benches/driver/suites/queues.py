"""This suite measures queues, transactions and push delivery on one node. Tidegate syncs each delivery, acknowledgement
and commit. A synced Kafka has `log.flush.interval.messages=1`, which also applies to its internal topics."""

import asyncio
import functools
import time
from types import SimpleNamespace

import commits
import push
import queues
from servers import ORACLE

from ..clients import Producer, Program, nats_server
from ..jobs import Job, Stage
from ..report import client_cell, counted, figures, ratio, spread
from ..rounds import Contender, log_round
from ..sides import KEEP_ALL

TITLE = "Queues and transactions"
POSITION = 50
SYNCED = "Kafka, synced"
UNSYNCED = "Kafka, not synced"
# The size of the backlog, by the number of records that a worker takes at a time.
RECORDS = {100: 300_000, 1: 6_000}
CLIENTS = 64
CLIENT_BACKOFF_MS = 100
WORKERS = {
    batch: (f"queue workers, {counted(batch, 'record')} at a time", f"消费队列，每次 {batch} 条消息") for batch in RECORDS
}
TRANSACTIONS = (f"transactions, {CLIENTS} clients", f"事务，{CLIENTS} 个客户端")
PUSH = "push endpoints"
PUSH_ROUNDS = 2
PUSH_SECONDS = 8
# The shared warm-up runs neither share groups nor transactions.
WARM_UP_SECONDS = (25, 45)
FIGURES = ["per second", "Tidegate's ratio", "server CPU, µs each", "client CPU, cores"]


def kafka_contenders(run, kafka, step, client_pids):
    """One warm broker plays both durabilities. Its setting is changed before a round, outside of the measurement."""

    def contender(is_synced):
        return Contender(kafka.pids, step, client_pids, functools.partial(kafka.sync_all, run.tools(), is_synced))

    contenders = {SYNCED: contender(True), UNSYNCED: contender(False)}
    run.warm_up(UNSYNCED, contenders[UNSYNCED], *WARM_UP_SECONDS)
    return contenders


def alternate(run, contenders):
    rounds = run.alternate(contenders, warm_up_seconds=0)
    # Other jobs set the durability of their topics, and rely on the broker's default.
    for kafka in run.sides()[1:]:
        kafka.sync_all(run.tools(), False)
    return rounds


class Workers(queues.Contenders):
    """The workers of each protocol, on servers that the caller has started."""

    def __init__(self, run):
        self.bench = run.bench
        self.tools = run.tools()
        self.nats = queues.Nats(run.stack) if nats_server() else None


def empty_queues(batch, run):
    ours, *brokers = run.sides()
    workers = Workers(run)
    topic = next(run.topics)
    producers = [Producer(run, side, 1, KEEP_ALL, topic) for side in run.sides()]
    for producer in producers:
        case = producer.fill(1000 * run.scaled(RECORDS[batch] / 1000))

    def step(work, *server):
        def play():
            rate = work(*server, case, batch)
            return {"records": case.records, "rate": rate, "seconds": case.records / rate}

        return play

    client_pids = [workers.tools.jvm.pid]
    contenders = {
        "Tidegate, HTTP": Contender(ours.pids, step(workers.over_http)),
        "Tidegate, share consumers": Contender(ours.pids, step(workers.share, ours), client_pids),
    }
    for kafka in brokers:
        contenders |= kafka_contenders(run, kafka, step(workers.share, kafka), client_pids)
    if workers.nats:
        workers.nats.fill(case)
        contenders["NATS JetStream, not synced"] = Contender(workers.nats.server.pids, step(workers.on_nats))

    rounds = alternate(run, contenders)
    for producer in producers:
        producer.finish()
    return rounds


def commit(run):
    def timed(work, *arguments):
        begun = time.perf_counter()
        count, p50 = work(*arguments, CLIENTS, run.round_seconds)
        return {"records": count, "rate": count / (time.perf_counter() - begun), "p50": p50 * 1e3}

    node, *brokers = run.sides()
    for topic in ("input", "output"):
        node.call("PUT", f"/v1/topics/{topic}", {"partitions": 2})
    node.call("POST", "/v1/topics/input/partitions/0/records", {"records": commits.RECORDS * 2})
    ours = commits.Tidegate(node.name, node, commits.without_key)
    # The first transaction creates the internal topics.
    ours.run(1, 0)

    contenders = {"Tidegate, HTTP": Contender(node.pids, functools.partial(timed, ours.run))}
    for kafka in brokers:
        client = Program(run.stack, ORACLE / "KafkaCommits.java")
        step = functools.partial(timed, client.numbers, kafka.address, CLIENT_BACKOFF_MS)
        contenders |= kafka_contenders(run, kafka, step, [client.jvm.pid])
    return alternate(run, contenders)


def deliver(run):
    options = SimpleNamespace(program=run.program, queues=run.scaled(500, least=30), rate=200)
    rounds = {"healthy": [], "failing": []}
    for turn, kind in run.turns(rounds, min(run.rounds, PUSH_ROUNDS)):
        endpoints = push.Run(options, is_troubled=kind == "failing")
        letters = asyncio.run(endpoints.play(run.scaled(PUSH_SECONDS, least=2)))
        if good := sum(not value["is_bad"] for value in letters):
            raise SystemExit(f"{good} records that their endpoints would accept have become dead letters")
        rounds[kind].append({f"p{percent}": push.percentile_ms(endpoints.delays, percent) for percent in (50, 99)})
        log_round(kind, f"round {turn}", rounds[kind][-1])
    return rounds | {"queues": options.queues, "rate": options.rate}


JOBS = [
    *(Job(WORKERS[batch][0], Stage.OTHER_ONE_NODE, functools.partial(empty_queues, batch)) for batch in RECORDS),
    Job(TRANSACTIONS[0], Stage.OTHER_ONE_NODE, commit),
    Job(PUSH, Stage.OTHER, deliver),
]


def describe(report, results):
    table = report.table(
        """Sixteen queue workers receive and acknowledge a backlog of 1 KiB records from one partition. Kafka's workers
        are share consumers. A transaction writes 1 KiB to each of two partitions and commits one offset; over HTTP,
        this is one request. A ratio divides the throughput in the workload's first row by that in its own row.""",
        *["workload", "server", *FIGURES],
    )
    for names in (*WORKERS.values(), TRANSACTIONS):
        if not (rounds := results.get(names[0])):
            continue
        ours = rounds["Tidegate, HTTP"]
        for side, theirs in rounds.items():
            relative = "" if theirs is ours else spread(ours, theirs, "rate")
            costs = [figures("cpu_us", theirs), client_cell(theirs)]
            table.append([names[0], side, figures("rate", theirs), relative, *costs])
        synced, defaults = (ratio(ours, rounds.get(side), "rate") for side in (SYNCED, UNSYNCED))
        report.headline(*names, "Kafka 4.4", synced=synced, defaults=defaults)
        report.count_compilers(rounds.get(SYNCED), rounds.get(UNSYNCED))

    if rounds := results.get(PUSH):
        pair = (rounds["failing"], rounds["healthy"])
        table = report.table(
            f"""In the last table, {rounds["queues"]} queues push {rounds["rate"]} records per second in total, each to
            its own endpoint, for {len(pair[0])} rounds. It shows the delay from a produce request to a healthy
            endpoint, with and without a fifth of the endpoints being down, slow or rate-limited, or rejecting
            records.""",
            *["percentile", "some endpoints fail, ms", "all are healthy, ms", "ratio"],
        )
        table += [[one, figures(one, pair[0]), figures(one, pair[1]), spread(*pair, one)] for one in ("p50", "p99")]
