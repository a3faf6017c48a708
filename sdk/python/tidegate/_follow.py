"""Reads a topic over a streaming HTTP response, and reconnects from the last cursor if the stream breaks."""

import asyncio
import json
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Any, Literal, NamedTuple, TypedDict

import httpx

from ._errors import TidegateError
from ._records import Gap, Record, fields_of
from ._transport import Call, Operation, Transport, backoff, log, persist
from .api import AsyncApi

STREAM = Operation("GET", "/v1/topics/{topic}/stream", "always", False, None)
# A stream that is silent for this long is reopened. A node sends keep-alives much more often.
SILENCE_SECONDS = 45.0


class FollowOptions(TypedDict, total=False):
    # Where to start reading. `state` starts with the latest record of each key. The default is `latest`.
    start: Literal["earliest", "latest", "state"]
    # Start at this offset in each partition, instead of at `start`.
    offset: int
    # Start at the first record with at least this timestamp, in ms since 1970-01-01 UTC, instead of at `start`.
    timestamp: int
    # Resume after the record that had this `cursor`. Overrides `start`, `offset` and `timestamp`.
    cursor: str
    # Read only these partitions. The default is all, including partitions that are added later.
    partitions: Sequence[int]
    # Only records with this key are returned.
    key: str
    # Read only the partition that `key` hashes to. Records of the key in other partitions are missed.
    key_partition_only: bool
    # A CEL expression. Only records for which it is true are returned.
    filter: str
    # End the loop once it has caught up and then received no record for this many seconds.
    idle_timeout: float
    # Called when records are missing, for example because of retention. By default, a warning is logged.
    on_gap: Callable[[Gap], object]


class Page(NamedTuple):
    """The records and gaps of one stream frame."""

    records: list[Record]
    gaps: list[Gap]


class Follower:
    def __init__(self, transport: Transport, topic: str, options: FollowOptions) -> None:
        if unknown := options.keys() - FollowOptions.__annotations__.keys():
            raise TypeError(f"follow has no option {', '.join(unknown)}")
        self._transport = transport
        self._topic = topic
        self._options = options
        self._cursor = options.get("cursor")
        self._has_begun = False
        self._failures = 0
        self._idle_since: float | None = None
        self._response: httpx.Response | None = None
        self._frames: AsyncGenerator[Any, None] | None = None
        self._is_closed = False

    async def next_page(self) -> Page | None:
        """Returns the next page, or `None` after the idle timeout or `close`."""
        if self._idle_since is not None:
            self._idle_since = time.monotonic()
        while not self._is_closed:
            frames = self._frames = self._frames or await self._open()
            idle_seconds = self._idle_seconds()
            try:
                async with asyncio.timeout(min(idle_seconds, SILENCE_SECONDS)):
                    frame = await anext(frames)
            except (TimeoutError, StopAsyncIteration, httpx.HTTPError, ValueError) as error:
                if isinstance(error, TimeoutError) and idle_seconds <= SILENCE_SECONDS:
                    return None
                await self._reopen(error)
                continue

            page = await self._take(frame)
            if page.records or page.gaps:
                return page
        return None

    async def close(self) -> None:
        """Closes the stream, which also interrupts a pending `next_page`."""
        self._is_closed = True
        await self._end_stream()

    async def _end_stream(self) -> None:
        response, self._response, self._frames = self._response, None, None
        if response:
            await response.aclose()

    def _idle_seconds(self) -> float:
        timeout = self._options.get("idle_timeout", float("inf"))
        return float("inf") if self._idle_since is None else self._idle_since + timeout - time.monotonic()

    def _query(self) -> dict[str, Any]:
        options = self._options
        start = {"at": options.get("start"), "offset": options.get("offset"), "timestamp": options.get("timestamp")}
        partitions = options.get("partitions")
        # A cursor holds only a position, so every request repeats the conditions.
        return {
            **({"cursor": self._cursor} if self._cursor else start),
            "format": "ndjson",
            "partitions": None if partitions is None else ",".join(map(str, partitions)),
            "key": options.get("key"),
            "key_partition_only": options.get("key_partition_only"),
            "filter": options.get("filter"),
        }

    async def _open(self) -> AsyncGenerator[Any, None]:
        call = Call(STREAM, {"topic": self._topic}, self._query())
        response = await (persist(lambda: self._transport.stream(call)) if self._has_begun else self._transport.stream(call))
        if not response.headers.get("content-type", "").endswith("ndjson"):
            await response.aclose()
            raise TidegateError("unexpected-response", "the response is not a record stream; check the address and proxy")
        self._has_begun = True
        self._response = response
        return frames_of(response)

    async def _reopen(self, cause: Exception) -> None:
        await self._end_stream()
        if self._is_closed:
            return
        log.info("the stream ended (%r); reconnecting", cause)
        self._idle_since = None
        self._transport.change_server()
        await asyncio.sleep(backoff(self._failures))
        self._failures += 1

    async def _take(self, frame: Any) -> Page:
        page = Page([], [])
        match frame["op"]:
            case "records":
                self._failures = 0
                for given in frame["records"]:
                    if whole := await self._fetch(given) if "omitted" in given else given:
                        page.records.append(Record(*fields_of(self._topic, whole)))
                    else:
                        page.gaps.append(Gap(self._topic, given["partition"], given["offset"], given["offset"] + 1, "retention"))
            case "caught_up":
                self._idle_since = time.monotonic()
            case "gap":
                page.gaps.append(Gap(self._topic, frame["partition"], frame["from"], frame["to"], frame["reason"]))
            case "error":
                error = TidegateError.of_problem(frame["problem"])
                # After `unauthenticated`, reopening the stream fetches a new token.
                if not error.retryable and error.code != "unauthenticated":
                    raise error
                await self._reopen(error)

        self._cursor = frame.get("cursor", self._cursor)
        if page.records:
            page.records[-1].cursor = self._cursor
        return page

    async def _fetch(self, omitted: Any) -> Any:
        """Fetches a record that was too large for the stream. Returns `None` if it has been deleted."""
        api = AsyncApi(self._transport.send)
        partition = omitted["partition"]
        offset = omitted["offset"]
        page = await persist(
            lambda: api.fetch_records(self._topic, partition, offset=offset, max_records=1, offset_reset="earliest")
        )
        return next((record for record in page["records"] if record["offset"] == offset), None)


async def frames_of(response: httpx.Response) -> AsyncGenerator[Any, None]:
    # `aiter_lines` of httpx also splits at U+2028 and other characters that JSON leaves as they are.
    rest = bytearray()
    async for part in response.aiter_bytes():
        *ends, begun = part.split(b"\n")
        for end in ends:
            line, rest = rest + end, bytearray()
            if line:
                yield json.loads(line)
        rest += begun
