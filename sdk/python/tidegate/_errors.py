"""The errors of the client, and those with which a handler ends a job."""

from collections.abc import Mapping
from typing import Any


class TidegateError(Exception):
    """A call has failed.

    `code` is that of the node's problem, or one of the client's own: `unreachable`, `timeout`, `bad-answer`,
    `token-failed` and `closed`. `problem` has all fields of the node's answer. With `may_have_effect`, the request may
    have been carried out all the same.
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

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"


class Reject(Exception):
    """A handler raises this to make a dead letter of its job at once."""


class RetryAfter(Exception):
    """A handler raises this to choose the time until the next delivery, in place of the queue's backoff."""

    def __init__(self, seconds: float, reason: str = "") -> None:
        super().__init__(reason)
        self.seconds = seconds
