"""A queue worker. It receives jobs, and keeps extending each job's lease while the handler runs."""

import asyncio
import contextlib
import os
import socket
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple, TypedDict

from ._errors import Reject, RetryAfter, TidegateError
from ._producer import Producer
from ._records import Job, fields_of
from ._tasks import despite_cancellation, ignore_cancellation, is_cancelled
from ._transport import Transport, log, persist
from .api import AsyncApi
from .types import ReceiveRecords, SettleRecords

RECEIVE_SECONDS = 20.0
# How long a stopping worker tries to release the jobs that it has not handled. Otherwise their leases expire.
RELEASE_SECONDS = 5.0
CLOSE_IN_HANDLER = "a handler cannot close the client, because `close` waits for all handlers"


class WorkOptions(TypedDict, total=False):
    # The maximum number of handlers that run concurrently. The default is 1.
    concurrency: int
    # The lease duration. Overrides the queue's setting.
    lease_ms: int
    # Stop the worker when no handler has run for this many seconds.
    idle_timeout: float


class Exit(Exception):
    """Carries a `SystemExit` out of a handler's thread. The worker stops without acknowledging the job."""


class Receive(NamedTuple):
    request: ReceiveRecords
    idempotency_key: str


class Worker:
    def __init__(
        self,
        transport: Transport,
        producer: Producer,
        queue: str,
        handler: Callable[[Job], Awaitable[object]],
        options: WorkOptions,
    ) -> None:
        if unknown := options.keys() - WorkOptions.__annotations__.keys():
            raise TypeError(f"a worker has no option {', '.join(unknown)}")
        if options.get("concurrency", 1) < 1:
            raise ValueError("concurrency must be at least 1")
        self._transport = transport
        self._api = AsyncApi(transport.send)
        self._producer = producer
        self._queue = queue
        self._handler = handler
        self._options = options
        self._running: set[asyncio.Task[None]] = set()
        self._idle_since = time.monotonic()
        self._failure: Exception | None = None
        # The request whose response the worker is waiting for.
        self._unanswered: Receive | None = None
        # The receipts of the jobs whose task has not started.
        self._unstarted: set[str] = set()
        self._has_ended = asyncio.Event()
        self._receiving = asyncio.create_task(self._receive_all())

    async def run(self) -> None:
        """Processes jobs until it is cancelled or closed, and then waits for the running handlers to finish."""
        try:
            await self._receiving
        except asyncio.CancelledError:
            if is_cancelled():
                raise
        finally:
            await self._stop()
        if self._failure:
            raise self._failure

    async def close(self) -> None:
        self._receiving.cancel()
        await self._has_ended.wait()

    def is_in_handler(self) -> bool:
        return asyncio.current_task() in self._running

    async def _receive_all(self) -> None:
        # Fail at startup on a wrong address or queue name. After that, the worker retries through outages.
        await self._api.get_queue(self._queue)
        self._idle_since = time.monotonic()
        while await self._step():
            pass

    async def _stop(self) -> None:
        """Waits for the running handlers. Releases all other jobs, so that stopping does not count as their failure."""
        try:
            if self._unanswered and self._receiving.cancelled():
                await self._release_unanswered(self._unanswered)
            if self._running:
                await asyncio.wait(self._running)
            async with self._releasing():
                await self._release(list(self._unstarted))
        finally:
            self._has_ended.set()

    async def _release_unanswered(self, receive: Receive) -> None:
        """The cancelled request may have leased jobs. Repeating it with the same key returns these jobs."""
        request: ReceiveRecords = {**receive.request, "max_wait_ms": 0}
        async with self._releasing():
            received = await self._api.receive_records(self._queue, request, idempotency_key=receive.idempotency_key)
            await self._release([job["receipt"] for job in received["records"]])

    async def _release(self, receipts: list[str]) -> None:
        if receipts:
            await self._api.settle_records(self._queue, {"release": receipts})

    @contextlib.asynccontextmanager
    async def _releasing(self) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(RELEASE_SECONDS):
                yield
        except (TidegateError, TimeoutError) as error:
            log.warning("unhandled jobs could not be released, so their leases will expire: %r", error)

    async def _step(self) -> bool:
        """Receives jobs or waits for a free slot. Returns whether the worker should continue."""
        room = self._options.get("concurrency", 1) - len(self._running)
        if room == 0:
            await asyncio.wait(self._running, return_when=asyncio.FIRST_COMPLETED)
            return True

        idle_timeout = self._options.get("idle_timeout", float("inf"))
        left = idle_timeout if self._running else self._idle_since + idle_timeout - time.monotonic()
        request: ReceiveRecords = {"max_records": room, "worker": f"{socket.gethostname()}/{os.getpid()}"}
        request["max_wait_ms"] = round(1000 * min(RECEIVE_SECONDS, max(left, 0.1 if self._running else 0)))
        if "lease_ms" in self._options:
            request["lease_ms"] = self._options["lease_ms"]

        key = uuid.uuid4().hex
        self._unanswered = Receive(request, key)
        received = await persist(lambda: self._api.receive_records(self._queue, request, idempotency_key=key))
        self._unanswered = None

        for given in received["records"]:
            fields = fields_of(given["topic"], given)
            job = Job(*fields, queue=self._queue, id=given["id"], delivery=given["delivery"], receipt=given["receipt"])
            self._unstarted.add(job.receipt)
            task = asyncio.create_task(self._handle(job, received["lease_ms"] / 1000))
            self._running.add(task)
            task.add_done_callback(self._running.discard)
        return bool(self._running) or time.monotonic() < self._idle_since + idle_timeout

    async def _handle(self, job: Job, lease_seconds: float) -> None:
        self._unstarted.discard(job.receipt)
        keeping = asyncio.create_task(self._keep_lease(job, lease_seconds))
        try:
            with self._producer.job():
                acks = await self._run_handler(job)
            keeping.cancel()
            await despite_cancellation(lambda: self._settle(self._api, job, acks))
        except (TidegateError, Exit) as error:
            self._failure = self._failure or error
            self._receiving.cancel()
        finally:
            keeping.cancel()
            self._idle_since = time.monotonic()

    async def _run_handler(self, job: Job) -> SettleRecords:
        raised_before = self._producer.last_raised
        try:
            await self._handler(job)
            # A job's output must be written before the job is acknowledged. A failed record from outside a handler's
            # context, such as from a thread that a handler has started, could belong to any running job.
            await despite_cancellation(lambda: self._producer.confirm(raised_before))
            return {"ack": [job.receipt]}
        except Exit:
            raise
        except Reject as error:
            return {"reject": [{"receipt": job.receipt, "error": reason_of(error)}]}
        except RetryAfter as error:
            delay_ms = max(0, round(error.seconds * 1000))
            return {"nack": [{"receipt": job.receipt, "error": reason_of(error), "delay_ms": delay_ms}]}
        except (Exception, asyncio.CancelledError) as error:
            if isinstance(error, asyncio.CancelledError) and is_cancelled():
                ignore_cancellation()
                return {"release": [job.receipt]}
            log.exception("job %s failed on delivery attempt %d", job.id, job.delivery)
            return {"nack": [{"receipt": job.receipt, "error": reason_of(error)}]}

    async def _keep_lease(self, job: Job, lease_seconds: float) -> None:
        api = AsyncApi(self._transport.hurried(lease_seconds / 4))
        try:
            while True:
                await asyncio.sleep(lease_seconds / 3)
                if await self._settle(api, job, {"extend": [{"receipt": job.receipt}]}) in ("lease-over", "lease-lost"):
                    return log.warning("the lease of job %s has ended, so the job may be redelivered", job.id)
        except TidegateError as error:
            log.warning("the lease of job %s could not be extended: %s", job.id, error)

    async def _settle(self, api: AsyncApi, job: Job, acks: SettleRecords) -> str | None:
        """Returns the outcome, or `None` during an outage, which must not keep the worker from stopping."""
        try:
            return (await api.settle_records(self._queue, acks))["results"][0]["outcome"]
        except TidegateError as error:
            if not error.retryable:
                raise
            log.warning("job %s may be delivered again: %s", job.id, error)
            return None


def reason_of(error: BaseException) -> str:
    return (str(error) or type(error).__name__)[:128].encode(errors="replace").decode()
