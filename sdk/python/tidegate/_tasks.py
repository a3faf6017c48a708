"""Helpers for tasks that must cope with a process that is paused or is shutting down."""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

# How often a stopwatch checks that the process is running. Of a longer interval, only twice this time counts.
TICK_SECONDS = 0.5


class Stopwatch:
    """Measures the time in which the event loop was able to run.

    Serverless platforms freeze a process between two calls, and a debugger or a blocking call stops the loop too. Such
    a pause says nothing about the cluster, so it must not use up the timeout of a request.
    """

    def __init__(self) -> None:
        self._seconds = 0.0
        self._read_at = time.monotonic()
        self._tick()

    def seconds(self) -> float:
        now = time.monotonic()
        self._seconds += min(now - self._read_at, 2 * TICK_SECONDS)
        self._read_at = now
        return self._seconds

    def close(self) -> None:
        self._timer.cancel()

    @contextlib.asynccontextmanager
    async def timeout(self, seconds: float) -> AsyncIterator[None]:
        """Like `asyncio.timeout`, but is extended once by the time for which the process was paused."""
        loop = asyncio.get_running_loop()
        end = self.seconds() + seconds
        async with asyncio.timeout(None) as limit:
            timer = loop.call_later(seconds, lambda: limit.reschedule(loop.time() + end - self.seconds()))
            try:
                yield
            finally:
                timer.cancel()

    def _tick(self) -> None:
        self.seconds()
        self._timer = asyncio.get_running_loop().call_later(TICK_SECONDS, self._tick)


def is_cancelled() -> bool:
    """Returns whether the current task has been asked to stop."""
    task = asyncio.current_task()
    return task is not None and task.cancelling() > 0


def ignore_cancellation() -> None:
    """Lets the current task continue after it has caught `CancelledError`."""
    task = asyncio.current_task()
    while task and task.uncancel():
        pass


async def despite_cancellation(attempt: Callable[[], Awaitable[T]]) -> T:
    """Repeats `attempt` if the current task is cancelled.

    `asyncio.run` and many shutdown routines cancel every task, including the client's own, and then wait for them.
    """
    while True:
        try:
            return await attempt()
        except asyncio.CancelledError:
            if not is_cancelled():
                raise
            ignore_cancellation()


def start_despite_cancellation(work: Callable[[], Awaitable[None]]) -> asyncio.Task[None]:
    """Starts a task that runs `work` even if the task is cancelled before its first step."""

    async def run() -> None:
        await despite_cancellation(lambda: asyncio.sleep(0))
        await work()

    # A coroutine can catch a cancellation only after it has started, so advance it to its first `await`.
    coroutine: Coroutine[Any, Any, None] = run()
    coroutine.send(None)
    return asyncio.create_task(coroutine)
