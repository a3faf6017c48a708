"""The blocking client.

It runs the asyncio client on a background thread, so batches and heartbeats are sent while the application is busy.
"""

import asyncio
import atexit
import contextlib
import contextvars
import functools
import inspect
import multiprocessing.util
import os
import signal
import ssl
import sys
import threading
from collections.abc import Callable, Coroutine, Generator, Iterator, Sequence
from concurrent.futures import Future
from queue import Queue
from typing import Any, Self, TypeVar, Unpack

from ._async import AsyncTidegate
from ._background import Background
from ._errors import TidegateError
from ._follow import Follower, FollowOptions
from ._group import Batch, GroupOptions, Member
from ._keys import Keys
from ._producer import Delivery
from ._records import Job, Record, RecordOptions, encode, report
from ._transaction import Transaction
from ._transport import TokenSource
from ._worker import CLOSE_IN_HANDLER, Exit, WorkOptions
from .api import Api

T = TypeVar("T")


class Tidegate:
    """A blocking client for a Tidegate cluster. It can be shared by threads, greenlets and forked processes.

    `servers` is a list or a comma-separated string of node addresses. `token` is a bearer token, or a function that
    returns a new one. `timeout` is how long a request is retried, in seconds (at most 300). `verify` is passed to
    httpx.
    """

    def __init__(
        self,
        servers: str | Sequence[str] = "http://127.0.0.1:8080",
        *,
        token: TokenSource | None = None,
        timeout: float = 120,
        verify: ssl.SSLContext | bool = True,
    ) -> None:
        self._new_client = functools.partial(AsyncTidegate, servers, token=token, timeout=timeout, verify=verify)
        # By process id. A child keeps its parent's entry, because closing that entry would break the parent's sockets.
        self._backgrounds: dict[int, Background] = {}
        self._is_closed = False
        self._background()
        self.api = Api(lambda call: self._run(lambda client: client._transport.send(call)))
        self.keys = Keys(lambda work: self._run(lambda client: work(client.keys)))

        # Otherwise a program that exits without calling `close` would lose its buffered records.
        atexit.register(self.close)
        multiprocessing.util.register_after_fork(self, flush_when_child_exits)
        if multiprocessing.parent_process():
            flush_when_child_exits(self)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def produce(self, topic: str, value: Any, **options: Unpack[RecordOptions]) -> Delivery:
        """Buffers a record to be sent in a batch. Records are written in order and without duplicates.

        `bytes` are stored unchanged, a `str` as text, `None` as a tombstone, and anything else as JSON. If the record
        cannot be written, `result()` raises the error. If you do not call `result()`, the next `produce`, `flush` or
        `close` raises it.
        """
        background = self._background()
        record = encode(value, options)
        producer = background.client._producer
        if producer.is_full():
            background.run(producer.until_room())
        return producer.add(background.loop, topic, record)

    def flush(self) -> None:
        """Waits until all records produced so far have been written."""
        self._run(AsyncTidegate.flush)

    def consume(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> Generator[Record, None, None]:
        """Reads records in a consumer group. A record is committed only after the loop requests the next one."""
        with contextlib.closing(self.batches(topics, group=group, **options)) as batches:
            for batch in batches:
                yield from batch.one_by_one()

    def batches(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> Generator[Batch, None, None]:
        """Like `consume`, but yields the records of each poll as one batch."""
        background = self._background()
        member = background.client._join(topics, group, options)
        try:
            while not self._is_closed and (batch := background.run(member.next_batch())) is not None:
                report(batch.gaps, options.get("on_gap"))
                if batch.records:
                    yield batch
        finally:
            end_reader(background, member)

    def follow(self, topic: str, **options: Unpack[FollowOptions]) -> Generator[Record, None, None]:
        """Streams a topic's records without a consumer group, and keeps waiting for new records."""
        background = self._background()
        follower = background.client._follow(topic, options)
        try:
            while not self._is_closed and (page := background.run(follower.next_page())):
                report(page.gaps, options.get("on_gap"))
                yield from page.records
        finally:
            end_reader(background, follower)

    def work(self, queue: str, handler: Callable[[Job], object], **options: Unpack[WorkOptions]) -> None:
        """Runs a handler for each job in a queue, on a thread pool.

        A job is acknowledged when its handler returns. If the handler raises an exception, the delivery counts as
        failed. Ctrl-C, `SIGTERM` and `close` stop the worker after the running handlers have finished.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("a handler with `async def` needs AsyncTidegate")
        background = self._background()
        sigterm: Future[None] = Future()

        async def work() -> None:
            if task := asyncio.current_task():
                sigterm.add_done_callback(lambda _: background.loop.call_soon_threadsafe(task.cancel))
            await background.client.work(queue, lambda job: threads.call(handler, job), **options)

        with contextlib.closing(HandlerThreads(options.get("concurrency", 1))) as threads, exit_after_sigterm(sigterm):
            try:
                background.run(work())
            except Exit as carrier:
                raise carrier.__cause__ or carrier from None

    @contextlib.contextmanager
    def transaction(self, batch: Batch | None = None) -> Iterator[Transaction]:
        """Atomically commits everything that the `with` block adds, unless the block raises an exception.

        If `batch` is given, its offsets are committed in the same transaction. If the transaction fails, you can retry
        with a new one; otherwise the batch is redelivered to the group.
        """
        transaction = Transaction(batch)
        yield transaction
        self._run(lambda client: client._commit(transaction))

    def close(self) -> None:
        """Leaves all consumer groups, lets running handlers finish, and waits until all records are written."""
        background = self._backgrounds.get(os.getpid())
        if background and background.client._producer.is_in_job():
            raise RuntimeError(CLOSE_IN_HANDLER)

        atexit.unregister(self.close)
        try:
            if background and background.is_usable():
                background.run(background.client.close())
        finally:
            self._is_closed = True
            if background:
                background.stop()

    def _background(self) -> Background:
        """Returns this process's thread and connections, and creates them on the first call after a fork."""
        if self._is_closed:
            raise TidegateError("closed", "the client is closed")
        if background := self._backgrounds.get(os.getpid()):
            return background

        created = Background(self._new_client())
        created.thread.start()
        background = self._backgrounds.setdefault(os.getpid(), created)
        if background is not created:
            created.stop()
        return background

    def _run(self, work: Callable[[AsyncTidegate], Coroutine[Any, Any, T]]) -> T:
        background = self._background()
        return background.run(work(background.client))

    def _flush_if_used(self) -> None:
        if not self._is_closed and os.getpid() in self._backgrounds:
            self.flush()


def end_reader(background: Background, reader: Member | Follower) -> None:
    if not background.is_usable():
        return
    # The garbage collector can finalise a generator on any thread.
    if threading.current_thread() is background.thread:
        background.loop.create_task(background.client._end(reader))
    else:
        background.run(background.client._end(reader))


class HandlerThreads:
    """The threads of one worker.

    Python stops a `ThreadPoolExecutor` as soon as the main thread ends, which would fail the jobs of a worker that runs
    on another thread.
    """

    def __init__(self, count: int) -> None:
        self._count = count
        self._process = os.getpid()
        self._calls: Queue[Callable[[], object] | None] = Queue()
        for _ in range(count):
            threading.Thread(target=self._serve, name="tidegate-work", daemon=True).start()

    async def call(self, handler: Callable[[Job], object], job: Job) -> None:
        """Runs the handler in the calling task's context, which identifies the job to the producer."""
        context = contextvars.copy_context()
        ended: Future[None] = Future()

        def run() -> None:
            if not ended.set_running_or_notify_cancel():
                return
            try:
                ended.set_result(context.run(call_handler, handler, job))
            except BaseException as error:
                ended.set_exception(error)

        self._calls.put(run)
        await asyncio.wrap_future(ended)

    def close(self) -> None:
        for _ in range(self._count):
            self._calls.put(None)

    def _serve(self) -> None:
        # A greenlet keeps running after `fork`, and the child must not handle the parent's jobs.
        while (call := self._calls.get()) and os.getpid() == self._process:
            call()


def call_handler(handler: Callable[[Job], object], job: Job) -> None:
    """Calls the handler, and wraps exceptions that cannot propagate through the event loop."""
    try:
        result = handler(job)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError("the handler returned a coroutine, which needs AsyncTidegate")
    except StopIteration as error:
        raise RuntimeError("the handler raised StopIteration") from error
    except (SystemExit, KeyboardInterrupt) as error:
        raise Exit from error


@contextlib.contextmanager
def exit_after_sigterm(sigterm: Future[None]) -> Iterator[None]:
    """Completes the future at `SIGTERM`, and then exits after the block. Does nothing if the signal has a handler."""

    def handle(*_: object) -> None:
        # A second signal ends the process. Raising `SystemExit` here could interrupt a job's greenlet.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if os.getpid() != process:
            os.kill(os.getpid(), signal.SIGTERM)
        sigterm.set_result(None)

    process = os.getpid()
    if signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        # Only the main thread may handle signals.
        with contextlib.suppress(ValueError):
            signal.signal(signal.SIGTERM, handle)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGTERM) is handle:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if sigterm.done():
            sys.exit(128 + signal.SIGTERM)


def flush_when_child_exits(client: Tidegate) -> None:
    """A child process of `multiprocessing` may exit without running `atexit`, but always runs these finalisers."""
    multiprocessing.util.Finalize(None, client._flush_if_used, exitpriority=0)
