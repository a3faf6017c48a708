"""A transaction. It is collected in memory, and committed by one request."""

from typing import Any, Unpack

from ._errors import TidegateError
from ._group import Batch
from ._records import Job, RecordOptions, encode
from ._transport import Call, Transport, encode_json
from .api import OPERATIONS


class Transaction:
    """Records, and the input that has led to them. All is committed at the end of its `with` block, or nothing."""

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
        """Lets the transaction fail with `offset-mismatch` if the partition has a record at or after `offset`.

        Call it before you produce the records with that `partition`.
        """
        self._conditions[topic, partition] = offset
        self._parts.setdefault((topic, partition), [])

    def produce(self, topic: str, value: Any, **options: Unpack[RecordOptions]) -> None:
        """Adds a record, as `Tidegate.produce` does."""
        if self._has_ended:
            raise ValueError("the transaction has ended")
        partition = options.pop("partition") if (topic, options.get("partition")) in self._conditions else None
        self._parts.setdefault((topic, partition), []).append(encode(value, options))

    def ack(self, job: Job) -> None:
        """Acknowledges a job of a queue with the records."""
        if self._jobs and self._jobs[0].queue != job.queue:
            raise ValueError("the jobs of a transaction belong to one queue")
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
            raise TidegateError("unknown-member", "the batch may belong to another member now")
        group = {"id": batch.group, "member_id": batch.member_id, "from_cursor": batch.from_cursor, "cursor": batch.cursor}
        fields.append(b'"group":' + encode_json(group).encode())
    if jobs := transaction._jobs:
        fields.append(b'"queue":' + encode_json({"name": jobs[0].queue, "ack": [job.receipt for job in jobs]}).encode())

    if fields:
        await transport.send(Call(OPERATIONS["executeTransaction"], body=b"{" + b",".join(fields) + b"}"))
    if batch is not None:
        batch.lacks_results = False
