"""Sends HTTP requests: adds the token, fails over between servers, and retries when that is safe."""

import asyncio
import contextlib
import functools
import inspect
import json
import logging
import random
import ssl
import time
import uuid
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote

import httpx

from ._errors import TidegateError
from ._tasks import Stopwatch, despite_cancellation, ignore_cancellation

log = logging.getLogger("tidegate")
T = TypeVar("T")
TokenSource = str | Callable[[], str] | Callable[[], Awaitable[str]]
# Starts the timeout of one attempt.
Limit = Callable[[], contextlib.AbstractAsyncContextManager[object]]

# A node remembers an Idempotency-Key for twice as long.
TIMEOUT_MAX = 300.0
# How long a server has to respond, in addition to the request's `max_wait_ms`.
ANSWER_SECONDS = 35.0
CONNECT_SECONDS = 5.0
# If the last attempt had less time than this and timed out, the previous error is more informative and is raised.
SHORT_ATTEMPT_SECONDS = 1.0
# How long a metadata version is sent with requests. The time is limited because the address may later belong to a new
# cluster, which would never reach the old version.
VERSION_SECONDS = 10.0

encode_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


class Operation(NamedTuple):
    method: str
    path: str
    # `key`: retried with an Idempotency-Key. `always`: retried unchanged. `never`: retried only if it had no effect.
    retry: str
    returns_json: bool
    body_type: str | None


@dataclass
class Call:
    operation: Operation
    path: Mapping[str, object] = field(default_factory=dict)
    query: Mapping[str, Any] = field(default_factory=dict)
    header: Mapping[str, object] = field(default_factory=dict)
    # JSON, or bytes that are sent as they are.
    body: Any = None
    answer_seconds: float = ANSWER_SECONDS
    # Whether a cancellation of the task fails only the current attempt. Closing the transport still ends the call.
    survives_cancellation: bool = False

    def wait(self) -> float:
        """The request's `max_wait_ms`, in seconds."""
        fields = self.body if isinstance(self.body, dict) else self.query
        return float(fields.get("max_wait_ms") or 0) / 1000


def backoff(failures: int) -> float:
    return min(2.0, 0.02 * 2.0 ** min(failures, 10)) * random.uniform(0.5, 1)


async def persist(attempt: Callable[[], Awaitable[T]]) -> T:
    """Retries a reader's request for as long as its errors are retryable."""
    while True:
        try:
            return await attempt()
        except TidegateError as error:
            if not error.retryable:
                raise
            log.warning("%s; retrying", error)
            await asyncio.sleep(backoff(10))


def parse_servers(servers: str | Sequence[str]) -> list[str]:
    addresses = [address.strip() for address in (servers.split(",") if isinstance(servers, str) else servers)]
    urls = [address if "://" in address else f"http://{address}" for address in addresses]
    try:
        are_valid = [url.scheme in ("http", "https") and url.host and not url.userinfo for url in map(httpx.URL, urls)]
    except httpx.InvalidURL:
        are_valid = []
    if not are_valid or not all(are_valid):
        raise ValueError("each server must be an address without a password, such as http://127.0.0.1:8080")
    return [url.rstrip("/") for url in urls]


def parse_token(given: object) -> str:
    """Strips a token, which may come from a file, and validates it here because httpx's error would reveal it."""
    token = given.strip() if isinstance(given, str) else None
    if token is None or not token.isascii() or not token.isprintable():
        raise ValueError("the token must be a string of printable ASCII characters")
    return token


@dataclass
class LoopResources:
    """The parts of a transport that work on only one event loop."""

    http: httpx.AsyncClient
    renewing: asyncio.Lock = field(default_factory=asyncio.Lock)


class Transport:
    def __init__(
        self, servers: str | Sequence[str], token: TokenSource | None, timeout: float, verify: ssl.SSLContext | bool
    ) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"the timeout must be more than 0 and at most {TIMEOUT_MAX:.0f} seconds")
        self.timeout = timeout
        self._servers = parse_servers(servers)
        self._current = 0

        self._source = token
        self._token = parse_token(token) if isinstance(token, str) else None
        self._version = 0
        self._version_until = 0.0

        is_local = all(httpx.URL(url).host in ("localhost", "127.0.0.1", "::1") for url in self._servers)
        self._trusts_environment = not is_local
        self._verify = httpx.create_ssl_context(verify=verify, trust_env=self._trusts_environment)
        self._by_loop: dict[asyncio.AbstractEventLoop, LoopResources] = {}
        self._is_closed = False

    async def close(self) -> None:
        self._is_closed = True
        if resources := self._by_loop.get(asyncio.get_running_loop()):
            await resources.http.aclose()

    async def send(self, call: Call) -> Any:
        """Returns the response body. Raises the last error if no attempt succeeds before the timeout."""
        return await self._repeat(call, is_stream=False)

    def hurried(self, seconds: float) -> Callable[[Call], Awaitable[Any]]:
        """Returns a `send` that fails over to the next server if there is no response within `seconds`."""
        return lambda call: self.send(replace(call, answer_seconds=seconds))

    async def stream(self, call: Call) -> httpx.Response:
        """Returns a response whose body has not been read yet."""
        response: httpx.Response = await self._repeat(call, is_stream=True)
        return response

    def change_server(self) -> None:
        self._current = (self._current + 1) % len(self._servers)

    def _resources(self) -> LoopResources:
        """Returns the running loop's connections. A program that calls `asyncio.run` twice has two loops."""
        loop = asyncio.get_running_loop()
        if loop not in self._by_loop:
            for closed in [other for other in list(self._by_loop) if other.is_closed()]:
                self._by_loop.pop(closed, None)
            http = httpx.AsyncClient(
                headers={"user-agent": "tidegate-python", "accept-encoding": "identity"},
                limits=httpx.Limits(max_connections=None),
                timeout=httpx.Timeout(None, connect=CONNECT_SECONDS),
                trust_env=self._trusts_environment,
                verify=self._verify,
            )
            self._by_loop[loop] = LoopResources(http)
        return self._by_loop[loop]

    async def _repeat(self, call: Call, is_stream: bool) -> Any:
        headers = {name: value for name, value in call.header.items() if value is not None}
        if call.operation.retry == "key" and "Producer-Id" not in headers:
            headers.setdefault("Idempotency-Key", uuid.uuid4().hex)
        if call.operation.body_type:
            headers["content-type"] = call.operation.body_type
        body = call.body if call.body is None or isinstance(call.body, bytes) else encode_json(call.body).encode()

        with contextlib.closing(Stopwatch()) as watch:
            return await self._attempts(replace(call, header=headers, body=body), call.wait(), is_stream, watch)

    async def _attempts(self, call: Call, wait: float, is_stream: bool, watch: Stopwatch) -> Any:
        end = self.timeout + wait
        is_unclear = False
        failures = 0
        earlier: TidegateError | None = None
        while True:
            left = end - watch.seconds()
            if not is_unclear:
                # The idempotency key expires on the node even while this process is paused, so use the wall clock.
                key_expiry = time.time() + TIMEOUT_MAX + wait

            # A retry gets no extension, because after a long pause it could reach the node with an expired key.
            timeout = asyncio.timeout if is_unclear else watch.timeout
            try:
                return await self._attempt(
                    call, is_stream, left, lambda: timeout(min(end - watch.seconds(), call.answer_seconds + wait))
                )
            except TidegateError as error:
                if is_unclear and call.operation.method == "DELETE" and error.problem.get("status") == 404:
                    return None
                is_unclear |= error.may_have_effect
                error.may_have_effect = is_unclear

                asked = error.problem.get("retry_after_ms", 0) / 1000 if error.code == "quota-exceeded" else 0
                pause = max(backoff(failures), asked)
                is_safe = call.operation.retry != "never" or not is_unclear
                if not (error.retryable and is_safe) or watch.seconds() + pause >= end:
                    if earlier and left < SHORT_ATTEMPT_SECONDS and error.code == "timeout":
                        earlier.may_have_effect = is_unclear
                        raise earlier from error
                    raise
                log.info("%s; retrying", error)

                earlier = error
                failures += 1
                sleep = functools.partial(asyncio.sleep, pause)
                await (despite_cancellation(sleep) if call.survives_cancellation else sleep())
                if is_unclear and time.time() > key_expiry:
                    raise

    async def _attempt(self, call: Call, is_stream: bool, token_seconds: float, limit: Limit) -> Any:
        is_new_token = self._token is None
        place = self._current
        request = None
        try:
            token = await self._current_token(token_seconds)
            request = self._request(self._servers[place], call, token)
            return self._read(call, await self._exchange(request, is_stream, limit), is_stream)
        except asyncio.CancelledError:
            if not call.survives_cancellation:
                raise
            ignore_cancellation()
            detail = "the request was cancelled"
            raise TidegateError("closed", detail, retryable=True, may_have_effect=request is not None) from None
        except TidegateError as error:
            if request and error.problem.get("status", 503) >= 500 and place == self._current:
                self.change_server()
            if error.problem.get("status") == 401 and callable(self._source):
                self._token = None if self._token == token else self._token
                error.retryable = not is_new_token or error.problem.get("reason") == "expired"
            raise

    async def _current_token(self, seconds: float) -> str | None:
        source = self._source
        if self._token is not None or not callable(source):
            return self._token
        try:
            async with asyncio.timeout(seconds), self._resources().renewing:
                if self._token is None:
                    token = source() if inspect.iscoroutinefunction(source) else await asyncio.to_thread(source)
                    self._token = parse_token(await token if inspect.isawaitable(token) else token)
                return self._token
        except Exception as error:
            raise TidegateError("token-failed", f"the `token` function failed: {error!r}", retryable=True) from error

    def _request(self, server: str, call: Call, token: str | None) -> httpx.Request:
        if self._is_closed:
            raise TidegateError("closed", "the client is closed")
        names = {name: quote(str(value), safe="") for name, value in call.path.items()}
        if invalid := {"", ".", ".."} & set(names.values()):
            raise ValueError(f"{invalid.pop()!r} is not a valid name")

        headers = {name: str(value) for name, value in call.header.items()}
        if token:
            headers["authorization"] = f"Bearer {token}"
        if time.monotonic() < self._version_until:
            headers["metadata-version"] = str(self._version)

        url = server + call.operation.path.format(**names)
        query = {name: value for name, value in call.query.items() if value is not None}
        http = self._resources().http
        return http.build_request(call.operation.method, url, params=query, headers=headers, content=call.body)

    async def _exchange(self, request: httpx.Request, is_stream: bool, limit: Limit) -> httpx.Response:
        server = request.url.netloc.decode()
        try:
            async with limit():
                response = await self._resources().http.send(request, stream=is_stream)
                if not response.is_success:
                    await response.aread()
                return response
        except TimeoutError as error:
            detail = f"{server} did not respond in time"
            raise TidegateError("timeout", detail, retryable=True, may_have_effect=True) from error
        except httpx.HTTPError as error:
            was_sent = not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
            detail = f"{server}: {error or type(error).__name__}"
            retryable = "CERTIFICATE_VERIFY_FAILED" not in detail
            raise TidegateError("unreachable", detail, retryable=retryable, may_have_effect=was_sent) from error

    def _read(self, call: Call, response: httpx.Response, is_stream: bool) -> Any:
        # Later requests carry this version, so that any node waits until it knows of this request's metadata changes.
        version = response.headers.get("metadata-version", "")
        if version.isdecimal() and (int(version) > self._version or time.monotonic() >= self._version_until):
            self._version = int(version)
            self._version_until = time.monotonic() + VERSION_SECONDS

        status = response.status_code
        content_type = response.headers.get("content-type", "no content")
        try:
            if response.is_success and is_stream:
                return response
            if status == 204:
                return None
            if response.is_success and not call.operation.returns_json:
                return response.content
            if response.is_success:
                return json.loads(response.content)
            if content_type.startswith("application/problem+json"):
                raise TidegateError.of_problem(json.loads(response.content))
        except (ValueError, KeyError, TypeError):
            pass

        detail = f"{response.url.netloc.decode()} returned {status} with {content_type}; check the address and proxy"
        retryable = status >= 500 or status in (408, 429)
        raise TidegateError("unexpected-response", detail, retryable=retryable, may_have_effect=not 400 <= status < 500)
