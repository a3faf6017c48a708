"""The client for asyncio."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Self, Unpack

from ._errors import TidegateError
from ._follow import Follower, FollowOptions
from ._group import Batch, GroupOptions, Member
from ._keys import AsyncKeys
from ._producer import Delivery, Producer
from ._records import Job, Record, RecordOptions, encode, report
from ._transaction import Transaction, commit
from ._transport import TokenSource, Transport
from ._worker import CLOSE_IN_HANDLER, Worker, WorkOptions
from .api import AsyncApi


class AsyncTidegate:
    """The asyncio version of `Tidegate`, with the same arguments and methods."""

    def __init__(
        self,
        servers: str | Sequence[str] = "http://127.0.0.1:8080",
        *,
        token: TokenSource | None = None,
        timeout: float = 120,
        verify: ssl.SSLContext | bool = True,
    ) -> None:
        self._transport = Transport(servers, token, timeout, verify)
        self._producer = Producer(self._transport)
        self._readers: set[Member | Follower] = set()
        self._workers: set[Worker] = set()
        self.api = AsyncApi(self._transport.send)
        self.keys = AsyncKeys(self._transport, self._producer)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def produce(self, topic: str, value: Any, **options: Unpack[RecordOptions]) -> Delivery:
        """Buffers a record to be sent in a batch, whether or not you await the result.

        Awaiting the result waits until the record is written. Raises `queue-full` if 32 MiB of records are buffered.
        """
        record = encode(value, options)
        if self._producer.is_full():
            raise TidegateError("queue-full", "the buffer is full; await flush() before producing more", retryable=True)
        return self._producer.add(asyncio.get_running_loop(), topic, record)

    async def flush(self) -> None:
        """Waits until all records produced so far have been written."""
        await self._producer.flush()

    async def consume(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> AsyncGenerator[Record, None]:
        """Reads records in a consumer group. A record is committed only after the loop requests the next one."""
        async with contextlib.aclosing(self.batches(topics, group=group, **options)) as batches:
            async for batch in batches:
                for record in batch.one_by_one():
                    yield record

    async def batches(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> AsyncGenerator[Batch, None]:
        """Like `consume`, but yields the records of each poll as one batch."""
        member = self._join(topics, group, options)
        try:
            while (batch := await member.next_batch()) is not None:
                report(batch.gaps, options.get("on_gap"))
                if batch.records:
                    yield batch
        finally:
            await self._end(member)

    async def follow(self, topic: str, **options: Unpack[FollowOptions]) -> AsyncGenerator[Record, None]:
        """Streams a topic's records without a consumer group, and keeps waiting for new records."""
        follower = self._follow(topic, options)
        try:
            while page := await follower.next_page():
                report(page.gaps, options.get("on_gap"))
                for record in page.records:
                    yield record
        finally:
            await self._end(follower)

    async def work(self, queue: str, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkOptions]) -> None:
        """Runs a handler for each job in a queue. If cancelled, waits for the running handlers to finish."""
        worker = Worker(self._transport, self._producer, queue, handler, options)
        self._workers.add(worker)
        try:
            await worker.run()
        finally:
            self._workers.discard(worker)

    @contextlib.asynccontextmanager
    async def transaction(self, batch: Batch | None = None) -> AsyncIterator[Transaction]:
        """Atomically commits everything that the `with` block adds, unless the block raises an exception.

        If `batch` is given, its offsets are committed in the same transaction. If the transaction fails, you can retry
        with a new one; otherwise the batch is redelivered to the group.
        """
        transaction = Transaction(batch)
        yield transaction
        await self._commit(transaction)

    async def close(self) -> None:
        """Leaves all consumer groups, lets running handlers finish, and waits until all records are written."""
        if any(worker.is_in_handler() for worker in self._workers):
            raise RuntimeError(CLOSE_IN_HANDLER)

        try:
            await asyncio.gather(*map(self._end, list(self._readers)), *map(Worker.close, list(self._workers)))
        finally:
            try:
                await self._producer.close()
            finally:
                await self._transport.close()

    async def _commit(self, transaction: Transaction) -> None:
        await self.flush()
        await commit(transaction, self._transport)

    def _join(self, topics: str | Sequence[str], group: str, options: GroupOptions) -> Member:
        member = Member(self._transport, self._producer, topics, group, options)
        self._readers.add(member)
        return member

    def _follow(self, topic: str, options: FollowOptions) -> Follower:
        follower = Follower(self._transport, topic, options)
        self._readers.add(follower)
        return follower

    async def _end(self, reader: Member | Follower) -> None:
        try:
            await reader.close()
        finally:
            self._readers.discard(reader)
