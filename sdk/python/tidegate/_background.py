"""The thread on which the blocking client runs the asyncio client."""

import asyncio
import contextlib
import functools
import os
import selectors
import sys
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, TypeVar

from ._async import AsyncTidegate
from ._errors import TidegateError

T = TypeVar("T")

# The event loop that each of the clients' greenlets runs.
greenlet_loops: dict[object, asyncio.AbstractEventLoop] = {}


class Background:
    """An asyncio client with its own event loop and thread. It works only in the process that created it."""

    def __init__(self, client: AsyncTidegate) -> None:
        self.client = client
        self.loop = new_greenlet_loop() if "greenlet" in sys.modules else asyncio.new_event_loop()
        self.loop.set_default_executor(LastingExecutor())
        self.thread = threading.Thread(target=self._run_loop, name="tidegate", daemon=True)
        self._process = os.getpid()
        self._lock = threading.RLock()
        self._is_stopped = False

    def is_usable(self) -> bool:
        return not self._is_stopped and self._process == os.getpid()

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the event loop and waits for it. Ctrl-C cancels it and waits for it to finish."""
        has_ended = threading.Event()
        tasks: list[asyncio.Task[T]] = []

        def start() -> None:
            tasks.append(self.loop.create_task(work))
            tasks[0].add_done_callback(lambda _: has_ended.set())

        if not self._schedule(start):
            work.close()
            raise TidegateError("closed", "the client is closed, or the call was started by the parent process")

        try:
            has_ended.wait()
        except BaseException:
            try:
                self._schedule(lambda: tasks[0].cancel())
                has_ended.wait()
            finally:
                # After a second Ctrl-C, the task must stop waiting too. Otherwise `close` would wait for it.
                self._schedule(lambda: tasks[0].cancel())
            raise
        if tasks[0].cancelled():
            raise TidegateError("closed", "the client is closed")
        return tasks[0].result()

    def stop(self) -> None:
        """Cancels the remaining tasks, and ends the thread."""
        with self._lock:
            if self._is_stopped:
                return
            self._is_stopped = True

        asyncio.run_coroutine_threadsafe(end_other_tasks(), self.loop).result()
        self.loop.call_soon_threadsafe(self.loop.stop)
        self.thread.join()
        self.loop.close()

    def _schedule(self, callback: Callable[[], object]) -> bool:
        """Schedules a callback, unless the loop would never run it."""
        # Check before taking the lock, because another thread may have held the lock when the process was forked.
        if not self.is_usable():
            return False
        with self._lock:
            if not self._is_stopped:
                self.loop.call_soon_threadsafe(callback)
            return not self._is_stopped

    def _run_loop(self) -> None:
        # gevent and eventlet replace threads with greenlets, which all share one thread. asyncio records the running
        # loop per thread, so the application would see this loop, and Django would refuse to query its database.
        greenlet = sys.modules.get("greenlet")
        if greenlet is None or greenlet.getcurrent().parent is None:
            return self.loop.run_forever()

        switch_loops_with_greenlets(threading.get_native_id())
        greenlet_loops[greenlet.getcurrent()] = self.loop
        try:
            self.loop.run_forever()
        finally:
            del greenlet_loops[greenlet.getcurrent()]


def new_greenlet_loop() -> asyncio.AbstractEventLoop:
    """Returns a loop that stops in a child process. Unlike a thread, a greenlet keeps running after `fork`."""
    process = os.getpid()

    class Selector(selectors.DefaultSelector):
        def select(self, timeout: float | None = None) -> Any:
            events = super().select(timeout)
            if os.getpid() != process:
                threading.Event().wait()
            return events

    return asyncio.SelectorEventLoop(Selector())


@functools.cache
def switch_loops_with_greenlets(_thread_id: int) -> None:
    """Makes a client's loop the running loop only while its greenlet runs. Takes effect once for each thread."""

    def trace(event: str, greenlets: tuple[object, object]) -> None:
        origin, target = greenlets
        if origin in greenlet_loops or target in greenlet_loops:
            asyncio._set_running_loop(greenlet_loops.get(target))
        if earlier_trace:
            earlier_trace(event, greenlets)

    earlier_trace = sys.modules["greenlet"].settrace(trace)


class LastingExecutor(ThreadPoolExecutor):
    """An executor that keeps working while the interpreter exits.

    Python shuts down thread pools before `atexit` runs, but the final flush may still need DNS lookups and a token.
    """

    def submit(self, function: Callable[..., T], /, *arguments: Any, **named: Any) -> Future[T]:
        with contextlib.suppress(RuntimeError):
            return super().submit(function, *arguments, **named)
        future: Future[T] = Future()
        try:
            future.set_result(function(*arguments, **named))
        except Exception as error:
            future.set_exception(error)
        return future


async def end_other_tasks() -> None:
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()
