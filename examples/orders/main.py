"""A saga of three services takes orders to their end, and a queue pushes each end to a mailer."""

import itertools
import random
import time
from collections import Counter, defaultdict

import stage
import webhook

STOCK = {"tea": 100_000, "teapot": 20}
# Seconds, and orders in each of them. The payment service manages less than 100.
LOAD = [(2, 20), (2, 200), (2, 20)]
ENDINGS = {"placed reserved paid shipped", "placed reserved declined cancelled", "placed cancelled"}


def place_orders(tg, load):
    """Returns their number."""
    pauses = (1 / rate for seconds, rate in load for _ in range(seconds * rate))
    for number, pause in enumerate(pauses, 1):
        order = {"id": f"order-{number}", "state": "placed", "item": random.choice(list(STOCK))}
        order["card"] = "expired" if number % 7 == 0 else "valid"
        order["email"] = "nobody" if number % 100 == 0 else f"customer-{number}@example.org"
        tg.produce("orders", order, key=order["id"])
        time.sleep(pause)
    tg.flush()
    return number


class Mailer:
    """It fails each tenth first attempt, and refuses bad addresses for good."""

    def __init__(self):
        self.sent = {}
        self.failed = set()

    def handle(self, record):
        # A push can come twice, with the same id. A real mailer keeps the ids in its database.
        if record["id"] in self.sent:
            return 204, {}
        if "@" not in record["value"]["email"]:
            return 422, {"Tidegate-Retry": "never"}
        if record["id"] not in self.failed and record["key"].endswith("3"):
            self.failed.add(record["id"])
            return 500, {}
        self.sent[record["id"]] = record["key"]
        return 204, {}


def check(tg, count, mailer):
    states = defaultdict(list)
    left = Counter(STOCK)
    for record in tg.follow("orders", start="earliest", filter="has(value.id)", idle_timeout=0):
        states[record.key].append(record.value["state"])
        left[record.value["item"]] -= record.value["state"] == "shipped"
    endings = Counter(map(" ".join, states.values()))
    assert endings.keys() == ENDINGS and len(states) == count, endings
    for ending, orders in endings.most_common():
        print(f"{orders:5} {ending.replace(' ', ' → ')}")

    stock = Counter()
    for record in tg.follow("stock", start="earliest", idle_timeout=0):
        stock[record.key] += record.value
        assert stock[record.key] >= 0
    assert stock == left, (stock, left)

    dead = [record.key for record in tg.follow("mail.dlq", start="earliest", idle_timeout=0)]
    assert sorted([*mailer.sent.values(), *dead]) == sorted(states) and len(dead) == count // 100 and len(mailer.failed) > 0
    print(f"ok: {len(mailer.sent)} mails, {len(mailer.failed)} of them after a retry; {len(dead)} dead letters; the stock is right")


def main(on):
    cluster = on.cluster()
    tg = on.client(cluster)
    tg.api.ensure_topic("orders", {"partitions": 3})
    tg.api.ensure_topic("stock", {"partitions": 1, "config": {"retention.ms": "-1"}})
    for item, count in STOCK.items():
        tg.produce("stock", count, key=item).result()

    port = on.port()
    settings = {"topics": ["orders"], "filter": "value.state in ['shipped', 'cancelled']", "backoff": {"first_ms": 200}}
    queue = tg.api.ensure_queue("mail", settings | {"push": {"url": f"http://127.0.0.1:{port}/mail", "timeout_ms": 3_000}})
    mailer = Mailer()
    on.in_background(webhook.serve, port, queue["signing_secret"], mailer.handle)

    services = [on.python(name, "services.py", cluster.urls, name) for name in ["inventory", "payment", "shipping"]]
    on.until("the services", lambda: len(tg.api.list_groups()["items"]) == len(services))
    if not on.options.check:
        on.in_background(place_orders, tg, itertools.cycle([(20, 20), (5, 200)]))
        return on.stay(lambda: f"{len(mailer.sent)} mails sent; payment is {tg.api.get_group('payment')['lag_records']} events behind")

    tg.produce("orders", {"state": "placed", "item": "tea"})
    placing = on.in_background(place_orders, tg, LOAD)
    for step, victim in enumerate([*services, *cluster.nodes], 1):
        on.until("more mails", lambda: len(mailer.sent) > 60 * step)
        victim.crash()
        print(f"killed {victim.name}; payment is {tg.api.get_group('payment')['lag_records']} events behind")

    count = on.until("all orders", lambda: placing.done() and placing.result())
    totals = lambda: tg.api.get_queue("mail")["status"]["totals"]
    on.until("all mails", lambda: totals()["acknowledged"] + totals()["dead"] >= count)
    check(tg, count, mailer)


stage.run(main)
