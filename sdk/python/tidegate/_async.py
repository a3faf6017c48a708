"""The client for asyncio."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from typing import Any, Self, Unpack

from ._follow import Follower, FollowOptions
from ._group import Batch, GroupOptions, Member
from ._producer import Delivery, Producer
from ._records import Job, Record, RecordOptions, encode, report
from ._transaction import Transaction, commit
from ._transport import TokenSource, Transport
from ._worker import Worker, WorkOptions
from .api import AsyncApi


class AsyncTidegate:
    """`Tidegate` for asyncio, with the same arguments and methods."""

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
        self.api = AsyncApi(self._transport.send)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def produce(self, topic: str, value: Any, **options: Unpack[RecordOptions]) -> Delivery:
        """Adds a record to its batch. Await the result to wait until the record is written."""
        record = encode(value, options)
        if self._producer.is_full():
            await self._producer.until_room()
        return self._producer.add(asyncio.get_running_loop(), topic, record)

    async def flush(self) -> None:
        """Waits until the records so far are written."""
        await self._producer.flush()

    async def consume(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> AsyncGenerator[Record, None]:
        """Reads as a member of a group. A record is committed after the loop has asked for the next one."""
        async with contextlib.aclosing(self.batches(topics, group=group, **options)) as batches:
            async for batch in batches:
                for record in batch.one_by_one():
                    yield record

    async def batches(
        self, topics: str | Sequence[str], *, group: str, **options: Unpack[GroupOptions]
    ) -> AsyncGenerator[Batch, None]:
        """As `consume`, with the records of one poll at a time."""
        member = self._join(topics, group, options)
        try:
            while (batch := await member.next_batch()) is not None:
                report(batch.gaps, options.get("on_gap"))
                if batch.records:
                    yield batch
        finally:
            await self._end(member)

    async def follow(self, topic: str, **options: Unpack[FollowOptions]) -> AsyncGenerator[Record, None]:
        """Reads all partitions without a group, and then waits for new records."""
        follower = self._follow(topic, options)
        try:
            while page := await follower.next_page():
                report(page.gaps, options.get("on_gap"))
                for record in page.records:
                    yield record
        finally:
            await self._end(follower)

    async def work(self, queue: str, handler: Callable[[Job], Awaitable[object]], **options: Unpack[WorkOptions]) -> None:
        """Runs a handler for each job of a queue. When it is cancelled, the running handlers finish first."""
        await Worker(self._transport, self._producer, queue, handler, options).run()

    @contextlib.asynccontextmanager
    async def transaction(self, batch: Batch | None = None) -> AsyncIterator[Transaction]:
        """Commits what the block adds, unless that raises an error.

        `batch` is committed with it. If the transaction fails, try another one, or the group gets the batch again.
        """
        transaction = Transaction(batch)
        yield transaction
        await self._commit(transaction)

    async def close(self) -> None:
        """Leaves the groups, and waits until all records are written."""
        try:
            await asyncio.gather(*map(self._end, list(self._readers)))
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
