"""Reads and writes single keys of a topic that has a key index."""

import asyncio
import math
from base64 import b64decode, urlsafe_b64encode
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator, Mapping
from dataclasses import dataclass
from typing import Any, Generic, NamedTuple, TypedDict, TypeVar, Unpack

from ._errors import TidegateError
from ._producer import Producer
from ._records import Record, RecordOptions, encode, fields_of
from ._transport import Call, Transport
from .api import OPERATIONS

T = TypeVar("T")
Query = Mapping[str, Any]

# Keys are always sent in base64url, because a path cannot carry arbitrary bytes or a segment such as `..`.
ENCODING = {"key_encoding": "base64url"}
# The pause after an empty page that is not the last one, which a new leader can return.
EMPTY_PAGE_SECONDS = 0.1


class HistoryOptions(TypedDict, total=False):
    """Where a history starts, and how many records each request fetches. `tail` counts the key's last records."""

    offset: int
    timestamp: int
    tail: int
    max_records: int


@dataclass(frozen=True, slots=True)
class KeyState:
    """A key's latest record. If the key does not exist or was deleted, `record` is `None` and `key_end` is 0."""

    record: Record | None
    key_end: int

    @property
    def value(self) -> Any:
        return self.record.value if self.record else None


class ListedKey(NamedTuple):
    key: str | bytes
    partition: int
    key_end: int


@dataclass
class Page(Generic[T]):
    items: list[T]
    # The query for the next page, or `None` after the last page.
    next: Query | None


def base64url(key: str | bytes) -> str:
    return urlsafe_b64encode(key.encode() if isinstance(key, str) else key).decode().rstrip("=")


def history_query(options: HistoryOptions) -> Query:
    if unknown := options.keys() - HistoryOptions.__annotations__.keys():
        raise TypeError(f"unknown history option: {', '.join(unknown)}")
    return options


def list_query(prefix: str | bytes, page_size: int | None) -> Query:
    return {"prefix": base64url(prefix) or None, "limit": page_size}


class AsyncKeys:
    """The asyncio version of `Keys`, with the same methods."""

    def __init__(self, transport: Transport, producer: Producer) -> None:
        self._transport = transport
        self._producer = producer

    async def get(self, topic: str, key: str | bytes) -> KeyState:
        """Returns the key's latest record and its `key_end`."""
        state = KeyState(None, 0)
        # Read to the end, because a new leader's first page can lack the key's last records.
        async for record in self.history(topic, key, tail=1):
            state = KeyState(None, 0) if record.json.get("tombstone") else KeyState(record, record.offset + 1)
        return state

    async def history(
        self, topic: str, key: str | bytes, **options: Unpack[HistoryOptions]
    ) -> AsyncGenerator[Record, None]:
        """Yields the key's records, oldest first, and ends after the latest one."""
        query: Query | None = history_query(options)
        while query is not None:
            page = await self._history_page(topic, key, query)
            query = page.next
            for record in page.items:
                yield record

    async def append(self, topic: str, value: Any, *, expected_key_end: int, **options: Unpack[RecordOptions]) -> int:
        """Writes a record only if its key still has this `key_end`, and returns the new one. See `Keys.append`."""
        body = b'{"records":[' + encode(value, options, expected_key_end) + b"]}"
        await self._producer.flush()
        response = await self._transport.send(Call(OPERATIONS["produceRecords"], {"topic": topic}, body=body))
        return 0 if value is None else int(response["results"][0]["offset"]) + 1

    async def delete(self, topic: str, key: str | bytes, *, expected_key_end: int | None = None) -> None:
        """Writes a tombstone for the key. With `expected_key_end`, raises `key-changed` if the key has changed."""
        path = {"topic": topic, "key": base64url(key)}
        await self._producer.flush()
        query = {**ENCODING, "expected_key_end": expected_key_end}
        await self._transport.send(Call(OPERATIONS["deleteKey"], path, query))

    async def list(
        self, topic: str, prefix: str | bytes = "", *, page_size: int | None = None
    ) -> AsyncGenerator[ListedKey, None]:
        """Yields the keys that start with `prefix`, sorted by their bytes. Deleted keys are not listed."""
        query: Query | None = list_query(prefix, page_size)
        while query is not None:
            page = await self._list_page(topic, query)
            query = page.next
            for listed in page.items:
                yield listed

    async def _history_page(self, topic: str, key: str | bytes, query: Query) -> Page[Record]:
        path = {"topic": topic, "key": base64url(key)}
        for _ in range(math.ceil(self._transport.timeout / EMPTY_PAGE_SECONDS)):
            page = await self._transport.send(Call(OPERATIONS["fetchKeyRecords"], path, {**query, **ENCODING}))
            query = {"offset": page["next_offset"], "max_records": query.get("max_records")}
            if page["records"] or page["caught_up"]:
                records = [Record(*fields_of(topic, given)) for given in page["records"]]
                return Page(records, None if page["caught_up"] else query)
            await asyncio.sleep(EMPTY_PAGE_SECONDS)
        raise TidegateError("timeout", "the partition's leader does not know the end of its log yet", retryable=True)

    async def _list_page(self, topic: str, query: Query) -> Page[ListedKey]:
        page = await self._transport.send(Call(OPERATIONS["listKeys"], {"topic": topic}, {**query, **ENCODING}))
        keys = [
            ListedKey(b64decode(it["key_base64"]) if "key_base64" in it else it["key"], it["partition"], it["key_end"])
            for it in page["items"]
        ]
        token = page.get("next_page_token")
        return Page(keys, {**query, "page_token": token} if token else None)


class Keys:
    """The operations on single keys of a topic whose `key.index` is `lookup` or `history`.

    A key's `key_end` is the offset after its last record, or 0 if the key does not exist or was deleted.
    """

    def __init__(self, run: Callable[[Callable[[AsyncKeys], Coroutine[Any, Any, Any]]], Any]) -> None:
        self._run = run

    def get(self, topic: str, key: str | bytes) -> KeyState:
        """Returns the key's latest record and its `key_end`."""
        state: KeyState = self._run(lambda keys: keys.get(topic, key))
        return state

    def history(self, topic: str, key: str | bytes, **options: Unpack[HistoryOptions]) -> Generator[Record, None, None]:
        """Yields the key's records, oldest first, and ends after the latest one."""
        return self._pages(history_query(options), lambda keys, query: keys._history_page(topic, key, query))

    def append(self, topic: str, value: Any, *, expected_key_end: int, **options: Unpack[RecordOptions]) -> int:
        """Writes a record only if its key still has this `key_end`, and returns the new one.

        Otherwise raises `key-changed`. The other arguments are the same as for `Tidegate.produce`. The record is sent
        after all buffered records and in its own request, so that a failed condition cannot fail other records.
        """
        key_end: int = self._run(lambda keys: keys.append(topic, value, expected_key_end=expected_key_end, **options))
        return key_end

    def delete(self, topic: str, key: str | bytes, *, expected_key_end: int | None = None) -> None:
        """Writes a tombstone for the key. With `expected_key_end`, raises `key-changed` if the key has changed."""
        self._run(lambda keys: keys.delete(topic, key, expected_key_end=expected_key_end))

    def list(
        self, topic: str, prefix: str | bytes = "", *, page_size: int | None = None
    ) -> Generator[ListedKey, None, None]:
        """Yields the keys that start with `prefix`, sorted by their bytes. Deleted keys are not listed."""
        return self._pages(list_query(prefix, page_size), lambda keys, query: keys._list_page(topic, query))

    def _pages(
        self, first: Query, fetch: Callable[[AsyncKeys, Query], Coroutine[Any, Any, Page[T]]]
    ) -> Generator[T, None, None]:
        page: Page[T] = Page([], first)
        while (query := page.next) is not None:
            page = self._run(lambda keys: fetch(keys, query))
            yield from page.items
