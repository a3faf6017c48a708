"""The three services of a shop. Each is a group that answers the events of an order with the next one.

Usage: services.py SERVERS inventory|payment|shipping
"""

import sys
import time
from collections import Counter

from tidegate import Tidegate, TidegateError

servers, service = sys.argv[1:]
tg = Tidegate(servers)
stock = Counter()
stock_offset = 0


def inventory(transaction, orders):
    """Reserves an item, and puts it back if the payment is declined. The topic `stock` has each change."""
    global stock_offset
    page = {"caught_up": False}
    while not page["caught_up"]:
        page = tg.api.fetch_records("stock", 0, offset=stock_offset)
        stock_offset = page["next_offset"]
        for record in page["records"]:
            stock[record["key"]] += record["value"]

    # No second instance can have sold the same items meanwhile.
    transaction.expect("stock", 0, stock_offset)
    left = stock.copy()
    for order in orders:
        change = 1 if order["state"] == "declined" else -1 if left[order["item"]] > 0 else 0
        left[order["item"]] += change
        transaction.produce("stock", change, key=order["item"], partition=0)
        yield "reserved" if change < 0 else "cancelled"


def payment(transaction, orders):
    for order in orders:
        # This stands for a call to a provider, which gets the order's id as its idempotency key.
        time.sleep(0.01)
        yield "paid" if order["card"] == "valid" else "declined"


def shipping(transaction, orders):
    for order in orders:
        yield "shipped"


handle, states = {
    "inventory": (inventory, ["placed", "declined"]),
    "payment": (payment, ["reserved"]),
    "shipping": (shipping, ["paid"]),
}[service]

# The node passes over other states, and over records that are no orders.
wanted = f"value.state in {states} && ['id', 'item', 'card', 'email'].all(field, type(value[field]) == string)"
for batch in tg.batches("orders", group=service, filter=wanted, max_records=20, session_timeout_ms=3_000):
    orders = [record.value for record in batch]
    try:
        # The events count as read only if their answers are written.
        with tg.transaction(batch) as transaction:
            for order, state in zip(orders, handle(transaction, orders)):
                transaction.produce("orders", order | {"state": state}, key=order["id"])
    except TidegateError as error:
        print(f"{service}: {error}; the batch comes again", file=sys.stderr)
