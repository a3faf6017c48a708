"""The Python client in the conformance script, tests/suite/sdk/conformance.rs, which describes its lines.

Usage: driver.py python|asyncio SERVERS DIRECT_SERVERS KEY
"""

import asyncio
import logging
import os
import sys
import threading
import time
import traceback

from tidegate import AsyncTidegate, Tidegate, TidegateError

NAME, SERVERS, DIRECT, KEY = sys.argv[1:]
LARGE = "x" * 2_000_000
logging.basicConfig(level=logging.WARNING)
has_input_ended = threading.Event()
backend = Tidegate(DIRECT, token=KEY)


def token():
    return backend.api.create_token({"expires_in_ms": 3_000})["token"]


def say(what, detail):
    os.write(1, f"{what} {detail}\n".encode())


def die(*_):
    traceback.print_exc()
    os._exit(1)


def wrong_uses(tg, client):
    """Each returns something to wait for."""
    return {
        "missing-topic": lambda: tg.produce("missing", 1),
        "large-record": lambda: tg.produce(NAME, LARGE),
        "invalid-filter": lambda: tg.consume(NAME, group=f"{NAME}-invalid", filter="value >"),
        "missing-queue": lambda: tg.work("missing", print),
        "wrong-token": lambda: client(SERVERS, token="tg_wrong").api.get_topic(NAME),
        "no-server": lambda: client("127.0.0.1:9", timeout=1).api.get_topic(NAME),
    }


def blocking():
    tg = Tidegate(SERVERS, token=token)
    for name, use in wrong_uses(tg, Tidegate).items():
        try:
            result = use()
            next(result) if hasattr(result, "__next__") else result.result()
        except TidegateError as error:
            say("refused", f"{name} {error.code}")

    def consume():
        for record in tg.consume(NAME, group=f"{NAME}-group"):
            say("consumed", record.value["n"])

    def follow():
        for record in Tidegate(DIRECT, token=token).follow(NAME, start="earliest"):
            say("followed", record.value["n"])

    def work():
        tg.work(f"{NAME}-queue", lambda job: say("worked", job.value["n"]), concurrency=16)

    def copy():
        for batch in tg.batches(NAME, group=f"{NAME}-copier"):
            with tg.transaction(batch) as transaction:
                for record in batch:
                    transaction.produce(f"{NAME}-copy", record.value, key=record.key)

    threading.excepthook = lambda raised: (traceback.print_exception(raised.exc_value), os._exit(1))
    for role in (consume, follow, work, copy):
        threading.Thread(target=role, daemon=True).start()

    count = 0
    while not has_input_ended.wait(0.05):
        tg.produce(NAME, {"n": count}, key=str(count % 7))
        count += 1
    tg.flush()
    say("produced", count)
    time.sleep(600)


async def concurrent():
    async def next_token():
        return await asyncio.to_thread(token)

    tg = AsyncTidegate(SERVERS, token=next_token)
    for name, use in wrong_uses(tg, AsyncTidegate).items():
        try:
            result = use()
            await (anext(result) if hasattr(result, "__anext__") else result)
        except TidegateError as error:
            say("refused", f"{name} {error.code}")

    async def consume():
        async for record in tg.consume(NAME, group=f"{NAME}-group"):
            say("consumed", record.value["n"])

    async def follow():
        async for record in AsyncTidegate(DIRECT, token=next_token).follow(NAME, start="earliest"):
            say("followed", record.value["n"])

    async def handle(job):
        say("worked", job.value["n"])

    async def copy():
        async for batch in tg.batches(NAME, group=f"{NAME}-copier"):
            async with tg.transaction(batch) as transaction:
                for record in batch:
                    transaction.produce(f"{NAME}-copy", record.value, key=record.key)

    async def produce():
        count = 0
        while not has_input_ended.is_set():
            tg.produce(NAME, {"n": count}, key=str(count % 7))
            await asyncio.sleep(0.05)
            count += 1
        await tg.flush()
        say("produced", count)

    await asyncio.gather(consume(), follow(), tg.work(f"{NAME}-queue", handle, concurrency=16), copy(), produce())


threading.Thread(target=lambda: (sys.stdin.read(), has_input_ended.set()), daemon=True).start()
try:
    blocking() if NAME == "python" else asyncio.run(concurrent())
finally:
    die()
