"""A worker of the campaign with the flights: flight_worker.py ADDRESS QUEUE strict|repaired FILE

It appends the number of each flight to FILE. A strict worker fails on flights without an arrival.
"""

import http.client
import json
import os
import sys

address, queue, mode, path = sys.argv[1:]
done = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
connection = http.client.HTTPConnection(address, timeout=60)


def call(action, body):
    connection.request("POST", f"/v1/queues/{queue}/{action}", json.dumps(body), {"Content-Type": "application/json"})
    answer = connection.getresponse()
    text = answer.read()
    if answer.status != 200:
        sys.exit(f"{action}: {text}")
    return json.loads(text)


while True:
    acks = {"ack": [], "nack": []}
    for record in call("receive", {"max_records": 10, "worker": str(os.getpid())})["records"]:
        flight = record["value"]
        if mode == "strict" and not isinstance(flight["row"]["arr_delay"], int):
            acks["nack"].append({"receipt": record["receipt"], "error": "the flight has no arrival"})
        else:
            os.write(done, b"%d\n" % flight["n"])
            acks["ack"].append(record["receipt"])
    call("settle", acks)
