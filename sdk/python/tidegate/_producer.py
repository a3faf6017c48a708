"""Collects records in batches, and writes each batch once.

Each topic has one request under way, which keeps the order. Records that come meanwhile form the next batch. Any thread
may add records; everything else runs on the client's loop.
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

# A topic takes batches of 1 MiB by default.
BATCH_BYTES = 900_000
BATCH_RECORDS = 5_000
# With so many bytes unsent, `produce` waits.
BUFFER_BYTES = 32 << 20
# One record, or the size of a batch, can cause these. The other records are then sent without it.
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
    """A batch without an answer."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.records: list[bytes] = []
        self.bytes = 0
        self.outcomes: Future[list[Outcome]] = Future()
        # A caller that gives up must not cancel it for the others.
        self.outcomes.set_running_or_notify_cancel()
        # The records whose outcome the program has, or waits for.
        self.awaited: set[int] = set()

    def unseen_errors(self) -> list[TidegateError]:
        outcomes = enumerate(self.outcomes.result())
        return [it for index, it in outcomes if isinstance(it, TidegateError) and index not in self.awaited]


class Delivery:
    """The outcome of one record. `result()` waits for it; asyncio awaits the object."""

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
        # The batches with errors that no call may have raised yet.
        self._failed: list[Pending] = []
        # The last error that another call than `result` has raised. The owner of its record may not know of it.
        self.last_raised: TidegateError | None = None
        self._is_closed = False

    def is_full(self) -> bool:
        return self._bytes >= BUFFER_BYTES

    def add(self, loop: asyncio.AbstractEventLoop, topic: str, record: bytes) -> Delivery:
        """Raises the error of an earlier record instead, if nobody has seen it."""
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
        """As `flush`, but also raises an error that another call has raised since `last_raised` was this."""
        await self.flush()
        if self.last_raised and self.last_raised is not raised_before:
            raise self.last_raised

    async def is_confirmed(self, raised_before: TidegateError | None) -> bool:
        """Whether `confirm` would succeed. An error stays for the next call."""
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

        # Records share their error, and `confirm` has to tell this raising from an earlier one.
        self.last_raised = copy.copy(errors[0]).with_traceback(errors[0].__traceback__)
        self.last_raised.add_note(f"It belongs to an earlier call of `produce`. Records that have failed: {len(errors)}")
        return self.last_raised

    def _start(self, topic: str) -> None:
        task = asyncio.create_task(self._send_all(topic))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send_all(self, topic: str) -> None:
        outage = None
        while batch := self._next_batch(topic):
            outcomes = [outage] * len(batch.records) if outage else await self._send(topic, batch.records)
            # Each further batch would wait as long, and would leave a gap in the order if it were written.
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
            error = TidegateError("bad-answer", f"the results are {json.dumps(results)[:200]}", may_have_effect=True)
        except TidegateError as raised:
            error = raised
        except Exception as cause:
            error = TidegateError("bad-answer", repr(cause), may_have_effect=True)

        # The halves have new keys, so no attempt may have written them.
        if error.code in CODES_OF_RECORDS and len(records) > 1 and not error.may_have_effect:
            half = len(records) // 2
            return await self._send(topic, records[:half]) + await self._send(topic, records[half:])
        return [error] * len(records)
