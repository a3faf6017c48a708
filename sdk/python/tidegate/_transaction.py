"""A transaction. It is collected in memory, and committed by one request."""

from typing import Any, Unpack

from ._errors import TidegateError
from ._group import Batch
from ._records import Job, RecordOptions, encode
from ._transport import Call, Transport, encode_json
from .api import OPERATIONS


class Transaction:
    """Records, and the input that has led to them. All is committed at the end of its `with` block, or nothing."""

    def __init__(self) -> None:
        self._records: dict[str, list[bytes]] = {}
        self._batch: Batch | None = None
        self._jobs: list[Job] = []

    def produce(self, topic: str, value: Any, **options: Unpack[RecordOptions]) -> None:
        """Adds a record, as `Tidegate.produce` does."""
        self._records.setdefault(topic, []).append(encode(value, options))

    def consume(self, batch: Batch) -> None:
        """Commits a batch of a group with the records. If the transaction fails, the group gets the batch again."""
        if self._batch:
            raise ValueError("a transaction has one batch")
        self._batch = batch

    def ack(self, job: Job) -> None:
        """Acknowledges a job of a queue with the records."""
        if self._jobs and self._jobs[0].queue != job.queue:
            raise ValueError("the jobs of a transaction belong to one queue")
        self._jobs.append(job)


def abandon(transaction: Transaction) -> None:
    """No poll may commit the batch without its results."""
    if transaction._batch:
        transaction._batch.is_lost = True


async def commit(transaction: Transaction, transport: Transport) -> None:
    fields = []
    if transaction._records:
        head = '{{"topic":{},"records":['.format
        parts = (head(encode_json(topic)).encode() + b",".join(it) + b"]}" for topic, it in transaction._records.items())
        fields.append(b'"produce":[' + b",".join(parts) + b"]")
    if batch := transaction._batch:
        if batch.is_lost:
            raise TidegateError("unknown-member", "the batch may belong to another member now")
        group = {"id": batch.group, "member_id": batch.member_id, "from_cursor": batch.from_cursor, "cursor": batch.cursor}
        fields.append(b'"group":' + encode_json(group).encode())
    if jobs := transaction._jobs:
        fields.append(b'"queue":' + encode_json({"name": jobs[0].queue, "ack": [job.receipt for job in jobs]}).encode())

    if fields:
        await transport.send(Call(OPERATIONS["executeTransaction"], body=b"{" + b",".join(fields) + b"}"))
