"""Collects records into batches, and writes the batches without duplicates.

To preserve order, each topic has at most one request in flight. Records added in the meantime form the next batch. Any
thread may add records; everything else runs on the client's event loop.
"""

import asyncio
import contextlib
import copy
import json
import threading
from collections import deque
from collections.abc import Generator, Iterator
from concurrent.futures import Future
from typing import Any

from ._errors import TidegateError
from ._transport import Call, Transport
from .api import OPERATIONS
from .types import ProduceResult

# Topics accept batches of up to 1 MiB by default.
BATCH_BYTES = 900_000
BATCH_RECORDS = 5_000
# `produce` blocks while this many bytes are waiting to be written.
BUFFER_BYTES = 32 << 20
# Errors that one bad record or an oversized batch can cause. The batch is then split, so that the other records
# succeed.
CODES_OF_RECORDS = {
    "body-too-large",
    "malformed-body",
    "partition-not-found",
    "record-rejected",
    "record-too-large",
    "validation-failed",
}

Outcome = ProduceResult | TidegateError


class Pending:
    """A batch that has not received a response yet."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.records: list[bytes] = []
        self.bytes = 0
        self.outcomes: Future[list[Outcome]] = Future()
        # One caller's cancellation must not cancel the future for the other callers.
        self.outcomes.set_running_or_notify_cancel()
        # Indexes of the records whose result the application has received or is waiting for.
        self.awaited: set[int] = set()

    def unseen_errors(self) -> list[TidegateError]:
        outcomes = enumerate(self.outcomes.result())
        return [it for index, it in outcomes if isinstance(it, TidegateError) and index not in self.awaited]


class Delivery:
    """The pending result of producing one record. Call `result()` to wait for it or, with asyncio, await it."""

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: Pending, index: int) -> None:
        self._batch = batch
        self._index = index

    def result(self) -> ProduceResult:
        """Returns the partition and the offset, or raises the record's error."""
        if asyncio._get_running_loop() is self._batch.loop and not self._batch.outcomes.done():
            raise RuntimeError("with asyncio, await the delivery; result() would block the loop that writes it")
        with self._waiting():
            outcome = self._batch.outcomes.result()[self._index]
        if isinstance(outcome, TidegateError):
            raise outcome
        return outcome

    def __await__(self) -> Generator[Any, None, ProduceResult]:
        with self._waiting():
            yield from asyncio.wrap_future(self._batch.outcomes).__await__()
        return self.result()

    @contextlib.contextmanager
    def _waiting(self) -> Iterator[None]:
        self._batch.awaited.add(self._index)
        try:
            yield
        except BaseException:
            self._batch.awaited.discard(self._index)
            raise


class Producer:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._lock = threading.Lock()
        # The batches that are not sent yet. A topic is listed while its task runs.
        self._waiting: dict[str, deque[Pending]] = {}
        self._pending: dict[Pending, None] = {}
        self._bytes = 0
        self._tasks: set[asyncio.Task[None]] = set()
        # Failed batches whose errors may not have been raised to the application yet.
        self._failed: list[Pending] = []
        # The last error raised by a method other than `result`. The code that produced the record may not have seen it.
        self.last_raised: TidegateError | None = None
        self._is_closed = False

    def is_full(self) -> bool:
        return self._bytes >= BUFFER_BYTES

    def add(self, loop: asyncio.AbstractEventLoop, topic: str, record: bytes) -> Delivery:
        """Buffers a record. If an earlier record failed and its error was never raised, raises that instead."""
        with self._lock:
            if self._failed and (error := self._take_error()):
                raise error
            if self._is_closed:
                raise TidegateError("closed", "the client is closed")
            waiting = self._waiting.get(topic)
            if waiting is None:
                waiting = self._waiting[topic] = deque()
                loop.call_soon_threadsafe(self._start, topic)
            if not waiting or waiting[-1].bytes + len(record) > BATCH_BYTES or len(waiting[-1].records) == BATCH_RECORDS:
                waiting.append(Pending(loop))
                self._pending[waiting[-1]] = None

            batch = waiting[-1]
            batch.records.append(record)
            batch.bytes += len(record)
            self._bytes += len(record)
            return Delivery(batch, len(batch.records) - 1)

    async def until_room(self) -> None:
        while self.is_full() and (batches := self._batches()):
            await asyncio.wrap_future(batches[0].outcomes)

    async def flush(self) -> None:
        await self._until_answered()
        with self._lock:
            if error := self._take_error():
                raise error

    async def confirm(self, raised_before: TidegateError | None) -> None:
        """Like `flush`, but also re-raises an error that another call has raised since `raised_before`."""
        await self.flush()
        if self.last_raised and self.last_raised is not raised_before:
            raise self.last_raised

    async def is_confirmed(self, raised_before: TidegateError | None) -> bool:
        """Returns whether `confirm` would succeed. Any error is left for the next call to raise."""
        await self._until_answered()
        with self._lock:
            return self.last_raised is raised_before and not any(batch.unseen_errors() for batch in self._failed)

    async def close(self) -> None:
        self._is_closed = True
        await self.flush()

    async def _until_answered(self) -> None:
        for batch in self._batches():
            await asyncio.wrap_future(batch.outcomes)

    def _batches(self) -> list[Pending]:
        with self._lock:
            return list(self._pending)

    def _take_error(self) -> TidegateError | None:
        errors = [error for batch in self._failed for error in batch.unseen_errors()]
        self._failed.clear()
        if not errors:
            return None

        # Copy the error: records share one error object, and `confirm` tells each raise apart by identity.
        self.last_raised = copy.copy(errors[0]).with_traceback(errors[0].__traceback__)
        self.last_raised.add_note(f"This error comes from an earlier `produce` call. Failed records: {len(errors)}")
        return self.last_raised

    def _start(self, topic: str) -> None:
        task = asyncio.create_task(self._send_all(topic))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send_all(self, topic: str) -> None:
        outage = None
        while batch := self._next_batch(topic):
            outcomes = [outage] * len(batch.records) if outage else await self._send(topic, batch.records)
            # Fail the remaining batches too. Each would wait just as long, and writing one would break the order.
            if isinstance(outcomes[-1], TidegateError) and outcomes[-1].retryable:
                outage = outcomes[-1]

            batch.records = []
            with self._lock:
                batch.outcomes.set_result(list(outcomes))
                if any(isinstance(outcome, TidegateError) for outcome in outcomes):
                    self._failed.append(batch)
                self._bytes -= batch.bytes
                del self._pending[batch]

    def _next_batch(self, topic: str) -> Pending | None:
        with self._lock:
            if self._waiting[topic]:
                return self._waiting[topic].popleft()
            del self._waiting[topic]
            return None

    async def _send(self, topic: str, records: list[bytes]) -> list[Outcome]:
        body = b'{"records":[' + b",".join(records) + b"]}"
        try:
            answer = await self._transport.send(Call(OPERATIONS["produceRecords"], {"topic": topic}, body=body))
            results: list[Outcome] = answer["results"]
            if len(results) == len(records):
                return results
            error = TidegateError("unexpected-response", f"wrong result count: {json.dumps(results)[:200]}", may_have_effect=True)
        except TidegateError as raised:
            error = raised
        except Exception as cause:
            error = TidegateError("unexpected-response", repr(cause), may_have_effect=True)

        # The halves get new idempotency keys, so split only if no attempt can have written the records.
        if error.code in CODES_OF_RECORDS and len(records) > 1 and not error.may_have_effect:
            half = len(records) // 2
            return await self._send(topic, records[:half]) + await self._send(topic, records[half:])
        return [error] * len(records)
