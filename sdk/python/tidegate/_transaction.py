"""Transactions that are built in memory and committed with a single request."""

from typing import Any, Unpack

from ._errors import TidegateError
from ._group import Batch
from ._records import Job, RecordOptions, encode
from ._transport import Call, Transport, encode_json
from .api import OPERATIONS


class Transaction:
    """Output records and the input that they were derived from, committed atomically when the `with` block ends."""

    def __init__(self, batch: Batch | None) -> None:
        self._batch = batch
        if batch is not None:
            batch.lacks_results = True
        # The records of each part, by its topic and its partition. Only a part with a condition has a partition.
        self._parts: dict[tuple[str, int | None], list[bytes]] = {}
        self._conditions: dict[tuple[str, int | None], int] = {}
        self._jobs: list[Job] = []
        self._has_ended = False

    def expect(self, topic: str, partition: int, offset: int) -> None:
        """Makes the transaction fail with `offset-mismatch` if the partition has a record at or after `offset`.

        Call this before you produce records to that `partition`.
        """
        self._conditions[topic, partition] = offset
        self._parts.setdefault((topic, partition), [])

    def produce(
        self, topic: str, value: Any, *, expected_key_end: int | None = None, **options: Unpack[RecordOptions]
    ) -> None:
        """Adds a record to the transaction. The arguments are the same as for `Tidegate.produce`.

        With `expected_key_end`, the transaction fails with `key-changed` unless the key had this `key_end` before it.
        """
        if self._has_ended:
            raise ValueError("the transaction has ended; produce records inside its `with` block")
        partition = options.pop("partition") if (topic, options.get("partition")) in self._conditions else None
        self._parts.setdefault((topic, partition), []).append(encode(value, options, expected_key_end))

    def ack(self, job: Job) -> None:
        """Acknowledges a queue job as part of the transaction."""
        if self._jobs and self._jobs[0].queue != job.queue:
            raise ValueError("all jobs in a transaction must come from the same queue")
        self._jobs.append(job)

    def _encode_part(self, topic: str, partition: int | None) -> bytes:
        head: dict[str, object] = {"topic": topic}
        if partition is not None:
            head |= {"partition": partition, "expected_offset": self._conditions[topic, partition]}
        return encode_json(head)[:-1].encode() + b',"records":[' + b",".join(self._parts[topic, partition]) + b"]}"


async def commit(transaction: Transaction, transport: Transport) -> None:
    transaction._has_ended = True
    fields = []
    if transaction._parts:
        fields.append(b'"produce":[' + b",".join(transaction._encode_part(*part) for part in transaction._parts) + b"]")
    if (batch := transaction._batch) is not None:
        if batch.is_lost:
            raise TidegateError("unknown-member", "cannot commit the batch: its partitions may have been reassigned")
        group = {"id": batch.group, "member_id": batch.member_id, "from_cursor": batch.from_cursor, "cursor": batch.cursor}
        fields.append(b'"group":' + encode_json(group).encode())
    if jobs := transaction._jobs:
        fields.append(b'"queue":' + encode_json({"name": jobs[0].queue, "ack": [job.receipt for job in jobs]}).encode())

    if fields:
        await transport.send(Call(OPERATIONS["executeTransaction"], body=b"{" + b",".join(fields) + b"}"))
    if batch is not None:
        batch.lacks_results = False
