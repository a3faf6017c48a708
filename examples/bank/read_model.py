"""Keeps the balances in SQLite. Its position is stored in the same commit, so each entry counts once.

Usage: read_model.py SERVERS DATABASE [IDLE_SECONDS]
"""

import sqlite3
import sys

from tidegate import Tidegate

servers, path, *idle = sys.argv[1:]
database = sqlite3.connect(path)
database.executescript("""
    pragma journal_mode = wal;
    create table if not exists balances (account integer primary key, balance integer not null, entries integer not null);
    create table if not exists position (id integer primary key, cursor text not null);
""")


def stop(gap):
    sys.exit(f"entries are missing: {gap}")


stored = database.execute("select cursor from position").fetchone()
start = {"cursor": stored[0]} if stored else {"start": "earliest"}
with Tidegate(servers) as tg:
    for record in tg.follow("entries", **start, on_gap=stop, idle_timeout=float(*idle or ["inf"])):
        database.execute(
            """insert into balances values (:account, :amount, 1)
            on conflict do update set balance = balance + :amount, entries = entries + 1""",
            record.value,
        )
        # The last of the records that have arrived together has the offsets after it.
        if record.cursor:
            database.execute("replace into position values (0, ?)", [record.cursor])
            database.commit()
