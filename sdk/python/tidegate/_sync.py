"""The blocking client.

It runs the asyncio client on a background thread, so batches and heartbeats are sent while the application is busy.
"""

import asyncio
import atexit
import contextlib
import inspect
import os
import ssl
import threading
from collections.abc import Callable, Coroutine, Generator, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Self, TypeVar, Unpack

from ._async import AsyncTidegate
from ._errors import TidegateError
from ._follow import Follower, FollowOptions
from ._group import Batch, GroupOptions, Member
from ._producer import Delivery
from ._records import Job, Record, RecordOptions, encode, report
from ._transaction import Transaction
from ._transport import TokenSource
from ._worker import Exit, WorkOptions
from .api import Api

T = TypeVar("T")


class Tidegate:
    """A blocking client for a Tidegate cluster. It is thread-safe. After `fork`, create a new client in the child.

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
        self._client = AsyncTidegate(servers, token=token, timeout=timeout, verify=verify)
        self._loop = asyncio.new_event_loop()
        self._loop.set_default_executor(LastingExecutor())
        self._thread = threading.Thread(target=self._loop.run_forever, name="tidegate", daemon=True)
        self._thread.start()
        self._process = os.getpid()
        self._is_closed = False
        self.api = Api(lambda call: self._run(self._client._transport.send(call)))
        # Otherwise a program that exits without calling `close` would lose its buffered records.
        atexit.register(self.close)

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
        self._check()
        record = encode(value, options)
        producer = self._client._producer
        if producer.is_full():
            self._run(producer.until_room())
        return producer.add(self._loop, topic, record)

    def flush(self) -> None:
        """Waits until all records produced so far have been written."""
        self._run(self._client.flush())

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
        member = self._client._join(topics, group, options)
        try:
            while not self._is_closed and (batch := self._run(member.next_batch())) is not None:
                report(batch.gaps, options.get("on_gap"))
                if batch.records:
                    yield batch
        finally:
            self._end(member)

    def follow(self, topic: str, **options: Unpack[FollowOptions]) -> Generator[Record, None, None]:
        """Streams all partitions of a topic without a consumer group, and keeps waiting for new records."""
        follower = self._client._follow(topic, options)
        try:
            while not self._is_closed and (page := self._run(follower.next_page())):
                report(page.gaps, options.get("on_gap"))
                yield from page.records
        finally:
            self._end(follower)

    def work(self, queue: str, handler: Callable[[Job], object], **options: Unpack[WorkOptions]) -> None:
        """Runs a handler for each job in a queue, on a thread pool. Ctrl-C lets the running handlers finish.

        A job is acknowledged when its handler returns. If the handler raises an exception, the delivery counts as
        failed.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("a handler with `async def` needs AsyncTidegate")
        with ThreadPoolExecutor(options.get("concurrency", 1), "tidegate-work") as threads:

            async def start(job: Job) -> None:
                await self._loop.run_in_executor(threads, call_handler, handler, job)

            try:
                self._run(self._client.work(queue, start, **options))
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
        self._run(self._client._commit(transaction))

    def close(self) -> None:
        """Leaves all consumer groups, and waits until all buffered records have been written."""
        if self._is_closed or self._process != os.getpid():
            return
        atexit.unregister(self.close)
        try:
            self._run(self._client.close())
        finally:
            self._is_closed = True
            asyncio.run_coroutine_threadsafe(end_other_tasks(), self._loop).result()
            self._loop.call_soon_threadsafe(self._loop.stop)
            self._thread.join()
            self._loop.close()

    def _check(self) -> None:
        if self._is_closed:
            raise TidegateError("closed", "the client is closed")
        if self._process != os.getpid():
            raise TidegateError("closed", "the client belongs to the parent process; create one after the fork")

    def _end(self, reader: Member | Follower) -> None:
        if self._is_closed:
            return
        # The garbage collector can finalise a generator on any thread.
        if threading.current_thread() is self._thread:
            self._loop.create_task(self._client._end(reader))
        else:
            self._run(self._client._end(reader))

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        """Runs a coroutine on the event loop and waits for it. Ctrl-C cancels it and waits for it to finish."""
        try:
            self._check()
        except TidegateError:
            work.close()
            raise
        has_ended = threading.Event()
        tasks: list[asyncio.Task[T]] = []

        def start() -> None:
            tasks.append(self._loop.create_task(work))
            tasks[0].add_done_callback(lambda _: has_ended.set())

        self._loop.call_soon_threadsafe(start)
        try:
            has_ended.wait()
        except BaseException:
            self._loop.call_soon_threadsafe(lambda: tasks[0].cancel())
            has_ended.wait()
            raise
        if tasks[0].cancelled():
            raise TidegateError("closed", "the client is closed")
        return tasks[0].result()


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


async def end_other_tasks() -> None:
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    await asyncio.get_running_loop().shutdown_asyncgens()
