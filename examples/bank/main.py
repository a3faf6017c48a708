"""A bank whose only truth is a log of entries: two tellers book transfers, and SQLite has the balances."""

import contextlib
import itertools
import random
import sqlite3
import time
from collections import Counter, defaultdict

import stage
from tidegate import Tidegate

PARTITIONS = 4
ACCOUNTS = 20
DEPOSIT = 1_000
CHECKED_TRANSFERS = 1_200


def request_transfers(tg, numbers, per_second):
    for number in numbers:
        source, target = random.sample(range(ACCOUNTS), 2)
        tg.produce("transfers", {"id": number, "from": source, "to": target, "amount": random.randint(-10, 500)}, key=str(source))
        time.sleep(1 / per_second)
    tg.flush()


def balances_in(path):
    with contextlib.suppress(sqlite3.OperationalError), contextlib.closing(sqlite3.connect(path)) as database:
        return database.execute("select account, balance, entries from balances order by account").fetchall()
    return []


def audit(tg):
    """Checks each account by its key, and returns the rows that the read model must have."""
    balances = Counter()
    counts = Counter()
    kinds = defaultdict(list)
    for listed in tg.keys.list("entries"):
        account = int(listed.key)
        for record in tg.keys.history("entries", listed.key):
            entry = record.value
            balances[account] += entry["amount"]
            counts[account] += 1
            kinds[entry["transfer"]].append(entry["kind"])
            assert entry["account"] == account, f"{entry} is in the history of account {account}"
            assert balances[account] >= 0, f"{entry} overdraws its account"
        latest = tg.keys.get("entries", listed.key)
        assert (latest.value, latest.key_end) == (entry, listed.key_end), f"{latest} is not the last entry of {listed}"

    outcomes = Counter(" ".join(sorted(kinds[number])) for number in range(CHECKED_TRANSFERS))
    assert outcomes.keys() == {"credit debit", "refusal"}, outcomes
    assert balances.total() == ACCOUNTS * DEPOSIT, balances
    print(f"{outcomes['credit debit']} transfers booked and {outcomes['refusal']} refused, each once; the total is {balances.total()}")
    return [(account, balances[account], counts[account]) for account in range(ACCOUNTS)]


def main(on):
    cluster = on.cluster()
    tg = on.client(cluster)
    tg.api.ensure_topic("transfers", {"partitions": 4})
    tg.api.ensure_topic("entries", {"partitions": PARTITIONS, "config": {"key.index": "history", "key.idle.ms": "-1"}})
    for account in range(ACCOUNTS):
        entry = {"transfer": None, "kind": "deposit", "account": account, "amount": DEPOSIT}
        tg.produce("entries", entry, key=str(account))
    tg.flush()

    database = on.folder / "balances.db"
    tellers = [on.python(f"teller-{number}", "teller.py", cluster.urls) for number in [1, 2]]
    read_model = on.python("read-model", "read_model.py", cluster.urls, database)
    entries = lambda: sum(count for _, _, count in balances_in(database))
    if not on.options.check:
        print(f"The read model is {database}")
        on.in_background(request_transfers, tg, itertools.count(), 10)
        return on.stay(lambda: f"{entries()} entries; balances: {[balance for _, balance, _ in balances_in(database)]}")

    tg.produce("transfers", {"id": -1, "from": 1, "to": 2, "amount": "not a number"})
    requests = on.in_background(request_transfers, tg, range(CHECKED_TRANSFERS), 150)
    for step, victim in enumerate([read_model, *tellers, *cluster.nodes, read_model], 1):
        on.until("more entries", lambda: entries() > 200 * step)
        victim.crash()
        print(f"killed {victim.name}")
    decided = lambda: {record.value["transfer"] for record in tg.follow("entries", start="earliest", idle_timeout=0)}
    on.until("all transfers", lambda: requests.done() and tg.api.get_group("tellers")["lag_records"] == 0)
    on.until("all entries", lambda: decided() >= set(range(CHECKED_TRANSFERS)))
    ends = lambda: [tg.api.fetch_records("entries", partition, at="latest") for partition in range(PARTITIONS)]
    on.until("the last transaction", lambda: all(it["last_stable_offset"] == it["high_watermark"] for it in ends()))

    expected = audit(tg)
    on.until("the read model", lambda: balances_in(database) == expected)
    rebuild = on.python("rebuild", "read_model.py", cluster.urls, on.folder / "rebuilt.db", 0)
    on.until("the rebuild", rebuild.has_ended)
    assert balances_in(on.folder / "rebuilt.db") == expected
    print("ok: the read model is equal to the log, and to a rebuild from offset 0")


stage.run(main)
