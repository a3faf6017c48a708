"""Collects records into batches, and writes the batches without duplicates.

To preserve order, each topic has at most one request in flight. Records added in the meantime form the next batch. Any
thread may add records; everything else runs on the client's event loop.
"""

import asyncio
import contextlib
import copy
import json
import os
import threading
import weakref
from collections import deque
from collections.abc import Generator, Iterator, Sequence
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any, NamedTuple

from ._errors import TidegateError
from ._tasks import start_despite_cancellation
from ._transport import Call, Transport, log
from .api import OPERATIONS
from .types import ProduceResult

# Topics accept batches of up to 1 MiB by default.
BATCH_BYTES = 900_000
BATCH_RECORDS = 5_000
# `produce` accepts no record while this many bytes are waiting to be written.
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

    def __init__(self, loop: asyncio.AbstractEventLoop, topic: str) -> None:
        self.loop = loop
        self.process = os.getpid()
        self.topic = topic
        self.records: list[bytes] = []
        self.bytes = 0
        self.is_sent = False
        self.outcomes: Future[list[Outcome]] = Future()
        # One caller's cancellation must not cancel the future for the other callers.
        self.outcomes.set_running_or_notify_cancel()
        # The future's result, for child processes. Another thread may have held the future's lock during the fork.
        self.known_outcomes: list[Outcome] | None = None
        # Indexes of the records whose result the application has received or is waiting for.
        self.awaited: set[int] = set()
        # For each record that a job's handler has produced, where its error is reported.
        self.jobs: dict[int, Errors] = {}


class Failure(NamedTuple):
    batch: Pending
    record_index: int
    error: TidegateError

    def is_unseen(self) -> bool:
        return self.record_index not in self.batch.awaited


class Errors:
    """The failed records of one job, or of the rest of the application."""

    def __init__(self) -> None:
        self.failures: list[Failure] = []
        # The last error raised by a method other than `result`. The code that produced the record may not have seen it.
        self.last_raised: TidegateError | None = None
        self.has_ended = False

    def raise_unseen(self) -> None:
        errors = [failure.error for failure in self.failures if failure.is_unseen()]
        self.failures.clear()
        if not errors:
            return

        # Copy the error: records share one error object, and `confirm` tells each raise apart by identity.
        self.last_raised = copy.copy(errors[0]).with_traceback(errors[0].__traceback__)
        self.last_raised.add_note(f"This error comes from an earlier `produce` call. Failed records: {len(errors)}")
        raise self.last_raised


class Delivery:
    """The pending result of producing one record. Call `result()` to wait for it or, with asyncio, await it."""

    __slots__ = ("_batch", "_index")

    def __init__(self, batch: Pending, index: int) -> None:
        self._batch = batch
        self._index = index

    def result(self) -> ProduceResult:
        """Returns the partition and the offset, or raises the record's error."""
        if self._batch.process != os.getpid():
            outcome = self._outcome_at_fork()
        elif asyncio._get_running_loop() is self._batch.loop and not self._batch.outcomes.done():
            raise RuntimeError("with asyncio, await the delivery; result() would block the loop that writes it")
        else:
            with self._waiting():
                outcome = self._batch.outcomes.result()[self._index]
        if isinstance(outcome, TidegateError):
            raise outcome
        return outcome

    def __await__(self) -> Generator[Any, None, ProduceResult]:
        if self._batch.process == os.getpid():
            with self._waiting():
                yield from asyncio.wrap_future(self._batch.outcomes).__await__()
        return self.result()

    def _outcome_at_fork(self) -> Outcome:
        """Returns the outcome in a child process, which cannot wait because only the parent receives the response."""
        if self._batch.known_outcomes is not None:
            return self._batch.known_outcomes[self._index]
        detail = (
            "the record was produced before the fork, so the parent process writes it and receives its result; "
            "wait for the result in the parent, or call flush() before the fork"
        )
        return TidegateError("closed", detail, may_have_effect=True)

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
        self._job: ContextVar[Errors | None] = ContextVar("tidegate job", default=None)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._is_closed = False
        self._reset()

    def _reset(self) -> None:
        self._process = os.getpid()
        self._lock = threading.Lock()
        # The batches that are not sent yet. A topic is listed while its task runs.
        self._waiting: dict[str, deque[Pending]] = {}
        self._pending: dict[Pending, None] = {}
        self._bytes = 0
        self._tasks: set[asyncio.Task[None]] = set()
        # The errors of records that were produced outside a job's handler.
        self._shared = Errors()
        weakref.finalize(self, report_unwritten, self._pending, self._process)

    @property
    def last_raised(self) -> TidegateError | None:
        return self._shared.last_raised

    def is_full(self) -> bool:
        return self._bytes >= BUFFER_BYTES

    def is_in_job(self) -> bool:
        return self._current_job() is not None

    @contextlib.contextmanager
    def job(self) -> Iterator[None]:
        """Reports the errors of the records that the current task produces only to this task and its subtasks."""
        errors = Errors()
        self._job.set(errors)
        try:
            yield
        finally:
            errors.has_ended = True

    def add(self, loop: asyncio.AbstractEventLoop, topic: str, record: bytes) -> Delivery:
        """Buffers a record. If an earlier record failed and its error was never raised, raises that instead."""
        if loop is not self._loop:
            self._change_loop(loop)
        job = self._current_job()

        with self._lock:
            if self._shared.failures or job and job.failures:
                self._raise_unseen()
            if self._is_closed:
                raise TidegateError("closed", "the client is closed")

            waiting = self._waiting.get(topic)
            if waiting is None:
                waiting = deque()
                loop.call_soon_threadsafe(self._start, topic, waiting)
                self._waiting[topic] = waiting
            if not waiting or waiting[-1].bytes + len(record) > BATCH_BYTES or len(waiting[-1].records) == BATCH_RECORDS:
                waiting.append(Pending(loop, topic))
                self._pending[waiting[-1]] = None

            batch = waiting[-1]
            index = len(batch.records)
            batch.records.append(record)
            batch.bytes += len(record)
            self._bytes += len(record)
            if job:
                batch.jobs[index] = job
            return Delivery(batch, index)

    async def until_room(self) -> None:
        while self.is_full() and (batches := self._batches()):
            await asyncio.wrap_future(batches[0].outcomes)

    async def flush(self) -> None:
        await self._until_answered()
        with self._lock:
            self._raise_unseen()

    async def confirm(self, raised_before: TidegateError | None) -> None:
        """Like `flush`, but also re-raises an error that another call has raised since `raised_before`."""
        await self.flush()
        if (job := self._current_job()) and job.last_raised:
            raise job.last_raised
        if self.last_raised and self.last_raised is not raised_before:
            raise self.last_raised

    async def is_confirmed(self, raised_before: TidegateError | None) -> bool:
        """Returns whether `confirm` would succeed. Any error is left for the next call to raise."""
        await self._until_answered()
        with self._lock:
            job = self._current_job() or Errors()
            has_raised = job.last_raised or self.last_raised is not raised_before
            return not has_raised and not any(map(Failure.is_unseen, job.failures + self._shared.failures))

    async def close(self) -> None:
        self._is_closed = True
        await self.flush()

    def _current_job(self) -> Errors | None:
        job = self._job.get()
        return None if job is None or job.has_ended else job

    def _raise_unseen(self) -> None:
        if job := self._current_job():
            job.raise_unseen()
        self._shared.raise_unseen()

    def _change_loop(self, loop: asyncio.AbstractEventLoop) -> None:
        """Gives up the batches of an event loop that no longer runs, because nothing would ever complete them."""
        if self._process != os.getpid():
            # The parent process writes these records.
            self._reset()

        with self._lock:
            self._loop = loop
            stranded = [batch for batch in self._pending if batch.loop is not loop and not batch.loop.is_running()]
            for batch in stranded:
                self._waiting.pop(batch.topic, deque()).clear()

        for batch in stranded:
            detail = "the event loop stopped before the record was written; await flush() before the loop stops"
            self._finish(batch, [TidegateError("closed", detail, may_have_effect=batch.is_sent)] * len(batch.records))

    async def _until_answered(self) -> None:
        self._change_loop(asyncio.get_running_loop())
        for batch in self._batches():
            await asyncio.wrap_future(batch.outcomes)

    def _batches(self) -> list[Pending]:
        with self._lock:
            return list(self._pending)

    def _start(self, topic: str, waiting: deque[Pending]) -> None:
        task = start_despite_cancellation(lambda: self._send_all(topic, waiting))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send_all(self, topic: str, waiting: deque[Pending]) -> None:
        outage = None
        while batch := self._next_batch(topic, waiting):
            outcomes = [outage] * len(batch.records) if outage else await self._send(topic, batch.records)
            # Fail the remaining batches too. Each would wait just as long, and writing one would break the order.
            if outcomes and isinstance(outcomes[-1], TidegateError) and outcomes[-1].retryable:
                outage = outcomes[-1]
            self._finish(batch, outcomes)

    def _next_batch(self, topic: str, waiting: deque[Pending]) -> Pending | None:
        with self._lock:
            if waiting:
                waiting[0].is_sent = True
                return waiting.popleft()
            if self._waiting.get(topic) is waiting:
                del self._waiting[topic]
            return None

    def _finish(self, batch: Pending, outcomes: Sequence[Outcome]) -> None:
        failures = [Failure(batch, index, it) for index, it in enumerate(outcomes) if isinstance(it, TidegateError)]
        with self._lock:
            if batch.outcomes.done():
                return
            for failure in failures:
                batch.jobs.get(failure.record_index, self._shared).failures.append(failure)
            self._bytes -= batch.bytes
            self._pending.pop(batch, None)
            batch.records = []
            batch.known_outcomes = list(outcomes)
            batch.outcomes.set_result(batch.known_outcomes)

        # Log the error too, because the application may never make another call that would raise it.
        if unseen := [failure.error for failure in failures if failure.is_unseen()]:
            log.error("writing to %s failed for %d record(s): %s", batch.topic, len(unseen), unseen[0])

    async def _send(self, topic: str, records: list[bytes]) -> list[Outcome]:
        body = b'{"records":[' + b",".join(records) + b"]}"
        call = Call(OPERATIONS["produceRecords"], {"topic": topic}, body=body, survives_cancellation=True)
        try:
            answer = await self._transport.send(call)
            results: list[Outcome] = answer["results"]
            if len(results) == len(records):
                return results
            error = TidegateError("unexpected-response", f"wrong result count: {json.dumps(results)[:200]}", may_have_effect=True)
        except TidegateError as raised:
            error = raised
        except Exception as cause:
            error = TidegateError("unexpected-response", repr(cause), may_have_effect=True)

        # The halves get new idempotency keys, so split only if no attempt can have written the records.
        if may_concern_one_record(error) and len(records) > 1 and not error.may_have_effect:
            half = len(records) // 2
            return await self._send(topic, records[:half]) + await self._send(topic, records[half:])
        return [error] * len(records)


def may_concern_one_record(error: TidegateError) -> bool:
    # A `forbidden` error without an operation comes from a scoped token's rule for keys or headers.
    return error.code in CODES_OF_RECORDS or error.code == "forbidden" and "operation" not in error.problem


def report_unwritten(pending: dict[Pending, None], process: int) -> None:
    """Runs when the program exits, or when the producer is garbage collected."""
    count = sum(len(batch.records) for batch in list(pending))
    if count and process == os.getpid():
        log.error("%d record(s) may be lost, because the client was not closed or flushed", count)
