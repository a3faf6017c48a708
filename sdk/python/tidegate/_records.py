"""The record types that applications use, and their conversion to and from the API's JSON."""

from base64 import b64decode, b64encode
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypedDict

from ._transport import encode_json, log


class RecordOptions(TypedDict, total=False):
    """Optional fields of a new record. `delay_ms`, `deliver_at`, `ttl_ms` and `priority` apply only to queues."""

    key: str | bytes | None
    headers: Mapping[str, str | bytes | None]
    partition: int
    timestamp: int
    delay_ms: int
    deliver_at: int
    ttl_ms: int
    priority: int


OPTIONS = frozenset(RecordOptions.__annotations__)


@dataclass(slots=True)
class Record:
    """A record read from a topic. `timestamp` is in milliseconds since 1970-01-01 UTC.

    `value` is the parsed value for JSON, `str` for text, `None` for a tombstone, and `bytes` otherwise. If a header
    name occurs more than once, `headers` holds the last value. `json` is the record as the node sent it.
    """

    topic: str
    partition: int
    offset: int
    timestamp: int
    key: str | bytes | None
    value: Any
    headers: dict[str, str | bytes | None]
    json: dict[str, Any]
    # A position to resume from. Set only by `follow`, on the last record of each batch that it receives.
    cursor: str | None = None


@dataclass(slots=True)
class Job(Record):
    """A record that a queue has leased to this worker. `id` stays the same when the job is redelivered."""

    queue: str = ""
    id: str = ""
    delivery: int = 1
    receipt: str = ""


@dataclass(frozen=True, slots=True)
class Gap:
    """A jump in a reader's offset, for example because retention deleted records before they were read."""

    topic: str
    partition: int
    from_offset: int
    to_offset: int
    reason: str


def report(gaps: list[Gap], on_gap: Callable[[Gap], object] | None) -> None:
    for gap in gaps:
        if on_gap:
            on_gap(gap)
        else:
            log.warning("records are missing: %s", gap)


def encode(value: Any, options: RecordOptions, expected_key_end: int | None = None) -> bytes:
    """Encodes a record. Raises `TypeError` or `ValueError` if the value cannot be serialized as JSON."""
    if not OPTIONS.issuperset(options):
        raise TypeError(f"unknown record option: {', '.join(options.keys() - OPTIONS)}")
    fields: dict[str, Any] = {name: given for name, given in options.items() if given is not None}
    if expected_key_end is not None:
        fields["expected_key_end"] = expected_key_end

    if isinstance(value, str):
        fields["text"] = value
    elif isinstance(value, bytes | bytearray | memoryview):
        fields["base64"] = b64encode(value).decode()
    elif value is None:
        fields["tombstone"] = True
    else:
        fields["value"] = value

    key = fields.get("key", "")
    if isinstance(key, bytes):
        fields["key_base64"] = b64encode(fields.pop("key")).decode()
    elif not isinstance(key, str):
        raise TypeError(f"the key must be str or bytes, not {type(key).__name__}")
    if "headers" in fields:
        fields["headers"] = [encode_header(name, given) for name, given in fields["headers"].items()]
    return encode_json(fields).encode()


def encode_header(name: str, value: str | bytes | None) -> dict[str, str]:
    if isinstance(value, bytes):
        return {"name": name, "base64": b64encode(value).decode()}
    return {"name": name} if value is None else {"name": name, "value": value}


def content(given: Mapping[str, Any]) -> Any:
    """The value of a record or of a header."""
    if "value" in given:
        return given["value"]
    return b64decode(given["base64"]) if "base64" in given else given.get("text")


def fields_of(topic: str, given: Any) -> tuple[str, int, int, int, str | bytes | None, Any, dict[str, Any], Any]:
    """The fields of a `Record`, in their order."""
    key = b64decode(given["key_base64"]) if "key_base64" in given else given.get("key")
    headers = {header["name"]: content(header) for header in given["headers"]} if "headers" in given else {}
    return topic, given["partition"], given["offset"], given["timestamp"], key, content(given), headers, given
