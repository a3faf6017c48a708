"""Copies the changes of a table in PostgreSQL through a compacted topic into a second database."""

import os
import signal
import string
import subprocess
import time
from pathlib import Path

import httpx
import stage

TABLE = "create table orders (id serial primary key, customer text not null, cents int not null, state text not null default 'new')"
ROWS = "insert into orders (customer, cents) select 'customer ' || n % 1000, n from generate_series(1, 20000) n"
SUMMARY = "select count(*) || ' rows, MD5 ' || md5(coalesce(string_agg(orders::text, '' order by id), '')) from orders"
PROGRESS = "select 'last order ' || max(id) || ', ' || count(*) filter (where state = 'paid') || ' paid' from orders"


def sql(database, command):
    return subprocess.check_output(["psql", "-XAtq", "-d", database, "-c", command], text=True).strip()


def start_postgres(on):
    """Returns its port and its password."""
    port = on.port()
    password = os.urandom(16).hex()
    os.environ.update(PGHOST="127.0.0.1", PGPORT=str(port), PGUSER="postgres", PGPASSWORD=password)
    folder = on.folder / "postgres"
    folder.mkdir(0o700)
    (folder / "password").write_text(password)

    # PostgreSQL refuses to run as root.
    options = {"cwd": folder}
    if os.geteuid() == 0:
        options["user"] = "nobody"
        on.folder.chmod(0o711)
        subprocess.run(["chown", "-R", "nobody", folder], check=True)
    create = ["initdb", "--no-sync", "--no-locale", "-U", "postgres", "--auth=scram-sha-256", "--pwfile=password", "data"]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL, **options)
    # The data is thrown away. With syncs, the shop would be slower than the pipeline.
    serve = ["postgres", "-D", "data", "-h", "127.0.0.1", "-p", port, "-k", "", "-c", "wal_level=logical", "-c", "fsync=off"]
    on.start("postgres", *serve, stop_signal=signal.SIGQUIT, **options)
    on.until("PostgreSQL", lambda: subprocess.run(["pg_isready", "-q"]).returncode == 0)

    for database in ["shop", "copy"]:
        sql("postgres", f"create database {database}")
        sql(database, TABLE)
    sql("shop", ROWS)
    return port, password


def start_connect(on, bootstrap, port, password):
    url = f"http://127.0.0.1:{on.port()}"
    values = {"BOOTSTRAP": bootstrap, "CONNECT": url, "PLUGINS": stage.INSTALLED / "plugins"}
    values |= {"POSTGRES_PORT": port, "POSTGRES_PASSWORD": password}
    filled = lambda name: string.Template(Path(name).read_text()).substitute(values)

    (on.folder / "worker.properties").write_text(filled("worker.properties"))
    worker = on.java("connect", "org.apache.kafka.connect.cli.ConnectDistributed", on.folder / "worker.properties")
    on.until_served(f"{url}/health")
    with httpx.Client(headers={"content-type": "application/json"}, timeout=120, trust_env=False) as connect:
        for name in ["source", "sink"]:
            answer = connect.put(f"{url}/connectors/{name}/config", content=filled(f"{name}.json"))
            assert answer.is_success, answer.text
    return worker


def until_equal(on):
    wanted = sql("shop", SUMMARY)
    on.until("equal tables", lambda: time.sleep(0.2) or sql("copy", SUMMARY) == wanted)
    print(f"both tables have {wanted}")


def main(on):
    cluster = on.cluster(1, {"value.encoding": "json"})
    port, password = start_postgres(on)
    began = time.monotonic()
    worker = start_connect(on, cluster.bootstrap, port, password)
    until_equal(on)

    pgbench = ["pgbench", "--no-vacuum", "--file=changes.sql", "--random-seed=1"]
    if not on.options.check:
        on.start("shop", *pgbench, "--rate=5", "--time=86400", "shop")
        print(f"Change the table: psql postgres://postgres:{password}@127.0.0.1:{port}/shop")
        return on.stay(lambda: "; ".join(f"{database}: {sql(database, PROGRESS)}" for database in ["shop", "copy"]))

    shop = on.start("shop", *pgbench, "--transactions=20000", "shop")
    for node in cluster.nodes:
        for victim, last_id in [(node, 22_000), (worker, 26_000)]:
            on.until("changes in the copy", lambda: int(sql("copy", "select max(id) from orders")) > last_id)
            victim.crash()
            print(f"killed {victim.name}")
    on.until("the end of the changes", shop.has_ended)
    assert shop.child.returncode == 0
    until_equal(on)
    print(f"ok after {time.monotonic() - began:.1f} s")


stage.run(main, is_portable=True)
