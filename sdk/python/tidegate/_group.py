"""A consumer group member. Each poll commits the previous batch; heartbeats keep the session alive in between."""

import asyncio
import contextlib
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Literal, TypedDict

from ._errors import TidegateError
from ._producer import Producer
from ._records import Gap, Record, fields_of
from ._transport import Transport, log, persist
from .api import AsyncApi
from .types import JoinGroup, OffsetItem, PollGroup, PollResponse

POLL_SECONDS = 20.0
# The timeout for leaving the group. If leaving fails, the group removes the member after its session timeout.
LEAVE_SECONDS = 10.0
RECORDS_MAX = 5_000
# The batch size grows while the application processes each batch within this time, and shrinks otherwise.
BATCH_SECONDS = 1.0
LOST_CODES = {"unknown-member", "fenced-member-epoch"}


class GroupOptions(TypedDict, total=False):
    # Where to start reading if the group has no committed offset. The default is `earliest`.
    start: Literal["earliest", "latest"]
    # A CEL expression. The group skips the records that do not match it and commits past them.
    filter: str
    # End the loop after this many seconds without a record.
    idle_timeout: float
    max_records: int
    session_timeout_ms: int
    max_poll_interval_ms: int
    # Called when records are missing, for example because of retention. By default, a warning is logged.
    on_gap: Callable[[Gap], object]


@dataclass
class Batch:
    """The records of one poll. Pass it to `transaction` to commit its offsets atomically with your output."""

    records: list[Record]
    # Ranges of missing offsets that precede the records.
    gaps: list[Gap]
    group: str
    member_id: str
    from_cursor: str
    cursor: str
    # How many of the records the application has processed.
    handled: int = 0
    # The partitions may have been reassigned to other members, so the batch must not be committed.
    is_lost: bool = False
    # A transaction for this batch has started but not committed, so a poll must not commit the batch's offsets.
    lacks_results: bool = False
    # The member is leaving the group, so the remaining records are left to another member.
    is_closed: bool = False

    def __iter__(self) -> Iterator[Record]:
        return iter(self.records)

    def __len__(self) -> int:
        return len(self.records)

    def one_by_one(self) -> Iterator[Record]:
        """Yields each record, and counts it as processed when the next one is requested."""
        for record in self.records:
            if self.is_lost or self.is_closed:
                return
            yield record
            self.handled += 1


class Member:
    def __init__(
        self,
        transport: Transport,
        producer: Producer,
        topics: str | Sequence[str],
        group: str,
        options: GroupOptions,
    ) -> None:
        if unknown := options.keys() - GroupOptions.__annotations__.keys():
            raise TypeError(f"a group has no option {', '.join(unknown)}")
        self._transport = transport
        self._api = AsyncApi(transport.send)
        self._producer = producer
        self._topics = [topics] if isinstance(topics, str) else list(topics)
        self._group = group
        self._options = options

        self._id: str | None = None
        self._cursor = ""
        self._has_joined = False
        self._has_partitions = False
        self._heartbeat_seconds = 0.0
        self._stuck_seconds = 0.0
        self._heartbeats: asyncio.Task[None] | None = None
        self._batch: Batch | None = None
        self._delivered_at = 0.0
        self._raised_before: TidegateError | None = None
        self._records = 10
        self._closing: asyncio.Task[None] | None = None

    async def next_batch(self) -> Batch | None:
        """Commits the previous batch and returns the next one with records or gaps, or `None` on idle timeout."""
        if self._batch is not None and not self._closing:
            await self._finish(self._batch)

        idle_since = time.monotonic()
        idle_timeout = self._options.get("idle_timeout", float("inf"))
        while not self._closing:
            wait = min(POLL_SECONDS, max(0.0, idle_since + idle_timeout - time.monotonic()))
            from_cursor, polled = await (persist(lambda: self._poll(wait)) if self._has_joined else self._poll(wait))
            if polled is None or self._closing:
                continue

            records = [Record(*fields_of(given["topic"], given)) for given in polled["records"]]
            gaps = [Gap(it["topic"], it["partition"], it["from_offset"], it["to_offset"], it["reason"]) for it in polled["skipped"]]
            if records or gaps:
                self._batch = Batch(records, gaps, self._group, self._id or "", from_cursor, polled["cursor"])
                self._delivered_at = time.monotonic()
                self._raised_before = self._producer.last_raised
                self._heartbeats = asyncio.create_task(self._keep_alive(self._batch))
                return self._batch

            self._cursor = polled["cursor"]
            if polled.get("scanned_records") or bool(polled["assignment"]) != self._has_partitions:
                idle_since = time.monotonic()
            elif time.monotonic() >= idle_since + idle_timeout:
                break
            self._has_partitions = bool(polled["assignment"])
        return None

    async def close(self) -> None:
        """Commits the processed records and leaves the group. Failures are logged, not raised."""
        self._closing = self._closing or asyncio.create_task(self._close())
        await asyncio.shield(self._closing)

    async def _finish(self, batch: Batch) -> None:
        # The wait for acknowledgements does not count, because a smaller batch would not shorten it.
        is_fast = time.monotonic() - self._delivered_at < BATCH_SECONDS
        self._records = min(RECORDS_MAX, 4 * self._records) if is_fast else max(1, self._records // 2)

        # Records produced while processing the batch must be written before its offsets are committed.
        try:
            await self._producer.confirm(self._raised_before)
        except BaseException:
            batch.is_lost = True
            raise
        self._stop_heartbeats()
        self._batch = None
        self._cursor = batch.cursor
        if batch.is_lost or batch.lacks_results:
            await self._leave(None)

    async def _poll(self, wait: float) -> tuple[str, PollResponse | None]:
        """Returns the cursor that was sent and the response, which is `None` if the member must rejoin."""
        member = self._id or await self._join()
        request: PollGroup = {"cursor": self._cursor, "max_wait_ms": round(wait * 1000), "sends_heartbeats": True}
        request["max_records"] = self._options.get("max_records", self._records)
        if "filter" in self._options:
            request["filter"] = self._options["filter"]
        try:
            return self._cursor, await self._api.poll_group(self._group, member, request)
        except TidegateError as error:
            if error.code not in LOST_CODES:
                raise
            log.warning("%s; rejoining the group", error)
            await self._leave(None)
            return "", None

    async def _join(self) -> str:
        if not self._has_joined:
            # Fail early on a missing topic. Its name is probably misspelled, and the group would wait for it.
            await asyncio.gather(*map(self._api.get_topic, self._topics))

        member = uuid.uuid4().hex
        start = self._options.get("start", "earliest")
        request: JoinGroup = {"topics": self._topics, "offset_reset": start, "join_id": member, "client_id": "python"}
        if "session_timeout_ms" in self._options:
            request["session_timeout_ms"] = self._options["session_timeout_ms"]
        if "max_poll_interval_ms" in self._options:
            request["max_poll_interval_ms"] = self._options["max_poll_interval_ms"]
        joined = await self._api.join_group(self._group, member, request)

        self._id = member
        self._cursor = joined["cursor"]
        self._has_joined = True
        self._has_partitions = bool(joined["assignment"])
        self._heartbeat_seconds = joined["session_timeout_ms"] / 4000
        self._stuck_seconds = joined["max_poll_interval_ms"] / 1000
        return member

    async def _keep_alive(self, batch: Batch) -> None:
        api = AsyncApi(self._transport.hurried(self._heartbeat_seconds))
        handled = 0
        progressed_at = time.monotonic()
        while True:
            await asyncio.sleep(self._heartbeat_seconds)
            if batch.handled != handled:
                handled = batch.handled
                progressed_at = time.monotonic()
            if time.monotonic() - progressed_at >= self._stuck_seconds:
                log.warning("no record was processed within max_poll_interval_ms; the partitions will be reassigned")
                batch.is_lost = True
                return

            try:
                await api.heartbeat(batch.group, batch.member_id, {"cursor": batch.cursor})
            except TidegateError as error:
                log.warning("a heartbeat failed: %s", error)
                if error.code in LOST_CODES:
                    batch.is_lost = True
                    return

    def _stop_heartbeats(self) -> None:
        if self._heartbeats:
            self._heartbeats.cancel()

    async def _leave(self, cursor: str | None) -> None:
        member, self._id = self._id, None
        try:
            async with asyncio.timeout(LEAVE_SECONDS):
                if member:
                    await self._api.leave_group(self._group, member, cursor=cursor)
        except (TidegateError, TimeoutError) as error:
            log.warning("the member could not leave its group, so records may be redelivered: %r", error)

    async def _close(self) -> None:
        batch = self._batch
        if batch is None:
            return await self._leave(self._cursor)

        batch.is_closed = True
        handled = batch.records[: batch.handled]
        cursor = None
        try:
            # This may run in the finaliser of a generator, where a raised error would be lost.
            if handled and not batch.is_lost and await self._producer.is_confirmed(self._raised_before):
                if len(handled) == len(batch):
                    cursor = batch.cursor
                else:
                    await self._commit_handled(batch, handled)
        finally:
            self._stop_heartbeats()
            await self._leave(cursor)

    async def _commit_handled(self, batch: Batch, handled: list[Record]) -> None:
        last = {(record.topic, record.partition): record for record in handled}
        offsets = [OffsetItem(topic=it.topic, partition=it.partition, next_offset=it.offset + 1) for it in last.values()]
        with contextlib.suppress(TidegateError, TimeoutError):
            async with asyncio.timeout(LEAVE_SECONDS):
                await self._api.commit_member_offsets(
                    batch.group, batch.member_id, {"cursor": batch.cursor, "offsets": offsets}
                )
                return
        log.warning("the last processed records could not be committed, so they will be redelivered")
