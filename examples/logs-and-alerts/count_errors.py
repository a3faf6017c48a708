"""Writes an alert for each service that logs many errors in ten seconds. Usage: count_errors.py BOOTSTRAP STATE_FOLDER"""

import json
import sys
import time

from quixstreams import Application

app = Application(
    broker_address=sys.argv[1],
    state_dir=sys.argv[2],
    consumer_group="count-errors",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.5,
    # After a crash, the next process takes over within ten seconds.
    consumer_extra_config={"session.timeout.ms": 6_000},
    producer_extra_config={"transaction.timeout.ms": 10_000},
)


def parse(text):
    """Returns no line for a stack trace or the like, which would otherwise stop the app at each start."""
    try:
        line = json.loads(text)
        line = {"time": int(line["time"]), "service": str(line["service"]), "level": line["level"]}
    except (ValueError, KeyError, TypeError, OverflowError):
        return []
    # After a line from the future, all others of its service would be late.
    return [line] if 0 <= line["time"] < 1000 * (time.time() + 10) else []


lines = app.dataframe(app.topic("logs", value_deserializer="bytes")).apply(parse, expand=True)
lines = lines.set_timestamp(lambda line, *_: line["time"])

# A window closes at the first later line of its service, so all lines are kept until here.
errors = lines.group_by("service").apply(lambda line: int(line["level"] == "ERROR"))
windows = errors.tumbling_window(10_000).sum().final()

alerts = windows.filter(lambda window: window["value"] >= 10)
alerts = alerts.apply(lambda it, service, *_: {"service": service, "start": it["start"], "errors": it["value"]}, metadata=True)
alerts.to_topic(app.topic("alerts", key_serializer="str"))
app.run()
