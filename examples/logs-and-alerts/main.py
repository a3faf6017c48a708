"""rsyslog ships log files, Quix Streams counts their errors, and a queue pushes the alerts."""

import itertools
import json
import os
import random
import time
from collections import Counter

import stage
import webhook

SERVICES = ["checkout", "login", "search"]
LINES_PER_SECOND = 10
# As in count_errors.py.
WINDOW_MS = 10_000
THRESHOLD = 10
ODD_LINES = ["Traceback (most recent call last):", {"time": 2**62, "service": "login", "level": "INFO"}]


def write_logs(folder, start_ms, steps, pause):
    """Each service has a bad time now and then. Returns the lines."""
    lines = []
    for step in steps:
        now = start_ms + step * 1000 // LINES_PER_SECOND
        for place, service in enumerate(SERVICES):
            share = 0.3 if now // WINDOW_MS % 4 == place else 0.01
            lines.append({"time": now, "service": service, "level": "ERROR" if random.random() < share else "INFO"})
            with (folder / f"{service}.log").open("a") as file:
                print(json.dumps(lines[-1]), file=file)
        time.sleep(pause)
    return lines


def check(on, tg, lines, pushed):
    end = lines[-1]["time"] // WINDOW_MS * WINDOW_MS
    errors = Counter((it["service"], it["time"] // WINDOW_MS * WINDOW_MS) for it in lines if it["level"] == "ERROR")
    expected = sorted((*window, count) for window, count in errors.items() if count >= THRESHOLD and window[1] < end)
    as_rows = lambda alerts: sorted((it["service"], it["start"], it["errors"]) for it in alerts)
    stored = lambda topic: [record.value for record in tg.follow(topic, start="earliest", idle_timeout=0)]

    total = len(lines) + len(ODD_LINES)
    on.until("all lines", lambda: tg.api.get_offsets("logs", 0)["latest_offset"] >= total)
    shipped = [line for line in stored("logs") if line not in ODD_LINES]
    by_service = lambda line: line["service"]
    assert sorted(shipped, key=by_service) == sorted(lines, key=by_service)
    print(f"{len(lines):,} lines, each once and in the order of its file")

    committed = lambda: [it.get("next_offset") for it in tg.api.get_group("count-errors")["partitions"] if it["topic"] == "logs"]
    on.until("all alerts", lambda: len(pushed) >= len(expected) and committed() == [total])
    assert as_rows(stored("alerts")) == as_rows(pushed.values()) == expected
    print(f"ok: {len(expected)} alerts, each once")


def main(on):
    cluster = on.cluster(1, {"value.encoding": "json"})
    tg = on.client(cluster)
    for topic in ["logs", "alerts"]:
        tg.api.ensure_topic(topic, {"partitions": 1})

    # A push can come twice, with the same id.
    pushed = {}

    def page(record):
        if record["id"] not in pushed and not on.options.check:
            print("ALERT: {service} has logged {errors} errors in ten seconds".format(**record["value"]))
        pushed[record["id"]] = record["value"]
        return 204, {}

    port = on.port()
    queue = tg.api.ensure_queue("pager", {"topics": ["alerts"], "push": {"url": f"http://127.0.0.1:{port}/alerts"}})
    on.in_background(webhook.serve, port, queue["signing_secret"], page)

    files = on.folder / "files"
    files.mkdir()
    (files / "crash.log").write_text(f"{ODD_LINES[0]}\n{json.dumps(ODD_LINES[1])}\n")
    environment = os.environ | {"FOLDER": str(on.folder), "FILES": f"{files}/*.log", "BOOTSTRAP": cluster.bootstrap}
    on.start("rsyslog", "rsyslogd", "-n", "-iNONE", "-f", os.path.abspath("rsyslog.conf"), env=environment)
    counter = on.python("count-errors", "count_errors.py", cluster.bootstrap, on.folder / "state")

    now = int(time.time() * 1000)
    if not on.options.check:
        on.in_background(write_logs, files, now, itertools.count(), 1 / LINES_PER_SECOND)
        print(f"The logs are in {files}")
        return on.stay(lambda: f"{len(pushed)} alerts so far")

    # Ten minutes pass in twenty seconds.
    writing = on.in_background(write_logs, files, now - 600_000, range(600 * LINES_PER_SECOND), 0.003)
    for step, victim in enumerate([*cluster.nodes, counter], 1):
        on.until("more alerts", lambda: len(pushed) >= 8 * step)
        victim.crash()
        print(f"killed {victim.name}")
    check(on, tg, on.until("the end of the logs", lambda: writing.done() and writing.result()), pushed)


stage.run(main)
