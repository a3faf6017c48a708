"""A worker of the bank (tests/src/campaigns/bank.rs): reads transfers and books both sides, exactly once.

Usage: bank_worker.py NAME BATCH ADDRESS...

It sends only what curl could send: one request on each connection, to any node. Its only state is a cursor in memory.
It prints a line before each transaction, and one with the answer.
"""

import http.client
import json
import os
import random
import sys
import time

NAME, BATCH, *ADDRESSES = sys.argv[1:]
MEMBER = f"/v1/groups/bank/members/{NAME}"
JOIN = {"topics": ["transfers"], "offset_reset": "earliest", "session_timeout_ms": 3000, "max_poll_interval_ms": 3000}
LOST_PLACE = ("unknown-member", "fenced-member-epoch", "partition-not-assigned")
PARENT = os.getppid()


def call(method, path, body):
    """Repeats a request until its answer is final, and returns that answer."""
    while os.getppid() == PARENT:
        connection = http.client.HTTPConnection(random.choice(ADDRESSES), timeout=15)
        try:
            connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            answer = json.loads(response.read())
            if response.status < 300 or answer["code"] in (*LOST_PLACE, "offset-changed"):
                return answer
            if response.status < 503 and not answer["retryable"]:
                sys.exit(f"{NAME}: {method} {path}: {answer}")
        except (OSError, http.client.HTTPException):
            pass
        finally:
            connection.close()
        time.sleep(0.02)
    sys.exit(f"{NAME}: the campaign has ended")


def entry(transfer, side, sign):
    account = transfer[side]
    value = {"transfer": transfer["id"], "account": account, "amount": sign * transfer["amount"]}
    return {"key": account, "value": value}


def work(cursor):
    """Books the transfers after the cursor. Returns the next cursor, or None if the worker has to join again."""
    page = call("POST", f"{MEMBER}/poll", {"cursor": cursor, "max_records": int(BATCH), "max_wait_ms": 500})
    if "code" in page:
        return None
    transfers = [record["value"] for record in page["records"]]
    if not transfers:
        return page["cursor"]

    produce = [
        {"topic": "debits", "records": [entry(transfer, "from", -1) for transfer in transfers]},
        {"topic": "credits", "records": [entry(transfer, "to", 1) for transfer in transfers]},
    ]
    group = {"id": "bank", "member_id": NAME, "from_cursor": cursor, "cursor": page["cursor"]}
    print("sent", flush=True)
    answer = call("POST", "/v1/transactions/execute", {"produce": produce, "group": group})
    print(answer.get("code", "committed"), flush=True)

    if "code" not in answer:
        return page["cursor"]
    return answer["cursor"] if answer["code"] == "offset-changed" else None


cursor = None
while True:
    cursor = work(cursor) if cursor else call("PUT", MEMBER, JOIN).get("cursor")
