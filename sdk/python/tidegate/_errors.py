"""The client's error type, and the exceptions that a queue handler raises to reject or delay a job."""

from collections.abc import Mapping
from typing import Any


class TidegateError(Exception):
    """A request failed.

    `code` is the error code that the node returned, or one of the client's own: `unreachable`, `timeout`,
    `unexpected-response`, `token-failed`, `queue-full` and `closed`. `problem` holds all fields of the node's error
    response. If `may_have_effect` is true, the request may have taken effect despite the error.
    """

    def __init__(
        self,
        code: str,
        detail: str,
        *,
        retryable: bool = False,
        may_have_effect: bool = False,
        problem: Mapping[str, Any] | None = None,
    ) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail
        self.retryable = retryable
        self.may_have_effect = may_have_effect
        self.problem = problem or {}

    @classmethod
    def of_problem(cls, problem: Mapping[str, Any]) -> "TidegateError":
        return cls(
            str(problem["code"]),
            str(problem.get("detail", "")),
            retryable=problem.get("retryable") is True,
            may_have_effect=problem.get("side_effects") != "none",
            problem=problem,
        )

    @property
    def key_end(self) -> int | None:
        """For `key-changed`, the key's current `key_end`."""
        return self.problem.get("key_end")

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class Reject(Exception):
    """Raise this in a handler to dead-letter the job immediately, without further retries."""


class RetryAfter(Exception):
    """Raise this in a handler to retry the job after the given delay instead of the queue's backoff."""

    def __init__(self, seconds: float, reason: str = "") -> None:
        super().__init__(reason)
        self.seconds = seconds
