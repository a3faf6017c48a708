"""The Python client for Tidegate. `Tidegate` is the blocking client, and `AsyncTidegate` is for asyncio."""

from ._async import AsyncTidegate
from ._errors import Reject, RetryAfter, TidegateError
from ._group import Batch
from ._keys import KeyState, ListedKey
from ._producer import Delivery
from ._records import Gap, Job, Record, RecordOptions
from ._sync import Tidegate
from ._transaction import Transaction

__all__ = [
    "AsyncTidegate", "Batch", "Delivery", "Gap", "Job", "KeyState", "ListedKey", "Record", "RecordOptions", "Reject",
    "RetryAfter", "Tidegate", "TidegateError", "Transaction",
]
