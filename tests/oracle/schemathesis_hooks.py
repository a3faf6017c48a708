"""Settings for schemathesis: how stored batches are sent and read, and which requests to avoid."""

import gc

import requests
import schemathesis
from schemathesis.openapi.checks import UseAfterFree

BATCHES = "application/vnd.tidegate.batches"
VALUE_PATHS = ("/records/{offset}", "/keys/{key}", "/stream/{name}", "/streams/{name}")
# Creating thousands of partitions takes seconds and tests no more than a few.
PARTITIONS_MAX = 8
# The user that sends the generated requests.
CALLER = "User:test/root"

# With the default threshold, collecting garbage takes a sixth of the run.
gc.set_threshold(200_000)


def write_bytes(ctx, value):
    return value if isinstance(value, bytes) else str(value).encode("utf-8", "surrogatepass")


schemathesis.serializer(BATCHES)(write_bytes)
schemathesis.serializer("application/x-ndjson")(write_bytes)


@schemathesis.deserializer(BATCHES)
def read_batches(ctx, response):
    return response.content.decode("latin-1")


@schemathesis.hook
def before_call(context, case, kwargs):
    body = case.body
    if isinstance(body, dict) and type(body.get("partitions")) is int and PARTITIONS_MAX < body["partitions"] <= 10_000:
        case.body = {**body, "partitions": PARTITIONS_MAX}
    # schemathesis reuses names from responses. With a quota for the caller, most later requests would only get 429.
    if case.path == "/v1/security/quotas" and isinstance(body, dict) and body.get("principal") == CALLER:
        case.body = {**body, "principal": "User:other"}
    # A write with a timeout of 0 correctly gets 504, but here every 5xx counts as an error.
    if case.query and "timeout_ms" in case.query and str(case.query["timeout_ms"]).isdigit():
        case.query["timeout_ms"] = max(30_000, int(case.query["timeout_ms"]))
    if isinstance(body, dict) and type(body.get("timeout_ms")) is int and 0 < body["timeout_ms"] < 30_000:
        case.body = {**body, "timeout_ms": 30_000}
    # The events of an open stream last for a minute.
    if case.query and case.query.get("live") == "sse":
        case.query["live"] = "long-poll"
    # schemathesis copies numbers from responses into headers, which must be strings.
    for name, value in list((case.headers or {}).items()):
        if not isinstance(value, (str, bytes)):
            case.headers[name] = str(value)


@schemathesis.hook
def after_call(context, case, response):
    # A record's value has its own content type, but the contract describes it as bytes. So JSON values must not be parsed.
    if response.status_code == 200 and case.method == "GET" and case.path.endswith(VALUE_PATHS):
        response.headers["content-type"] = ["application/octet-stream"]
    # A topic correctly answers 503 until its restore is finished.
    if response.status_code == 204 and case.path.endswith("/restore") and response.request.method == "PUT":
        url = response.request.url.partition("?")[0] + "/finish"
        headers = {"Authorization": response.request.headers["Authorization"]}
        requests.post(url, json={"history": '{"logs":[],"removed":[]}'}, headers=headers, timeout=30).raise_for_status()


@schemathesis.hook
def filter_failure(context, failure, case, response):
    # DELETE cancels a reassignment, whose result can still be read.
    return not (isinstance(failure, UseAfterFree) and case.path.startswith("/v1/reassignments/"))
