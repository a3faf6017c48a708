"""Appends numbers with the published Python client, which has no idempotent producer and never retries.

It prints `begun` once it is writing, goes on until a while after its input is closed, and prints the number of messages.
Usage: client.py STREAM_URL
"""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from durable_streams import DurableStream, stream

BEFORE_KILL = 20
AFTER_KILL = 100
LAST = -1


def follow(url):
    received = []
    with stream(url, offset="-1", live="sse") as response:
        for item in response.iter_json():
            if item == LAST:
                break
            received.append(item)
    return received


def main(url):
    killed = threading.Event()
    threading.Thread(target=lambda: (sys.stdin.read(), killed.set()), daemon=True).start()
    handle = DurableStream.create(url, content_type="application/json")
    live = ThreadPoolExecutor().submit(follow, url)

    count = 0
    left = AFTER_KILL
    while left > 0:
        handle.append(count)
        count += 1
        left -= killed.is_set()
        if count == BEFORE_KILL:
            print("begun", flush=True)
        time.sleep(0.002)
    handle.append(LAST)

    assert live.result(60) == list(range(count)), live.result()
    print(count)


main(sys.argv[1])
