#!/usr/bin/env python3
"""Generates the SDKs' types and API methods from openapi.json. With --check it fails if a file would change.

The output has no code for single fields: types exist only for the type checker, and each call is a row of a table.
A schema that these few rules cannot express is an error.
"""

import json
import keyword
import re
import sys
import textwrap
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).parent
DOCUMENT = json.loads((HERE / "../openapi/openapi.json").read_text())
SCHEMAS = DOCUMENT["components"]["schemas"]
NOTICE = "Generated from openapi.json by sdk/generate.py. Do not edit it: run `make openapi`."

# These responses are endless streams, which the clients read with `follow`.
STREAMS = {"followTopic", "openSocket"}
# The operations with these tags belong to other protocols, which have their own clients.
OTHER_PROTOCOLS = {"kafka-rest", "streams"}
# An exception, because administrators have no other way to delete a key of a topic with streams.
DELETE_STREAM = "deleteTopicStream"
# These operations are safe to retry, although they have no Idempotency-Key.
REPEATABLE_POSTS = set("""
    abortTransaction checkAcl commitTransaction createToken discardDeadLetters drainNode exportAccounts fetchPartitions
    heartbeat importAccounts initProducer leaveGroupByPost planReassignment pollGroup redriveDeadLetters searchTopic
    settleRecord settleRecords trimPartition undrainNode cancelJob retryJob retryFailedJobs deadLetterFailedJobs
""".split())
KEY = "Idempotency-Key"


@dataclass
class Operation:
    name: str
    summary: str
    method: str
    path: str
    parameters: list[dict]
    body_type: str | None
    body: dict | None
    result: dict | None
    is_json: bool
    may_be_empty: bool

    def of(self, place):
        return [parameter for parameter in self.parameters if parameter["in"] == place]

    @property
    def retry(self):
        """`key`: with an Idempotency-Key. `always`: as it is. `never`: only if the attempt has had no effect."""
        if any(parameter["name"] == KEY for parameter in self.parameters):
            return "key"
        return "always" if self.method != "POST" or self.name in REPEATABLE_POSTS else "never"


def read_operations():
    for path, methods in DOCUMENT["paths"].items():
        for method, given in methods.items():
            is_foreign = OTHER_PROTOCOLS & set(given["tags"]) and given["operationId"] != DELETE_STREAM
            if given["operationId"] in STREAMS or is_foreign:
                continue

            body_type, body = next(iter(given.get("requestBody", {}).get("content", {}).items()), (None, None))
            successes = [response for status, response in given["responses"].items() if status.startswith("2")]
            contents = [pair for response in successes for pair in response.get("content", {}).items()]
            result_type, result = next(iter(contents), (None, None))
            yield Operation(
                name=given["operationId"],
                summary=given["summary"],
                method=method.upper(),
                path=path,
                parameters=given.get("parameters", []),
                body_type=body_type,
                body=body and body["schema"],
                result=result and result["schema"],
                is_json=result_type == "application/json",
                may_be_empty=any("content" not in response for response in successes),
            )


def type_of(schema, words):
    """Renders a schema as a type. `words` holds the target language's type names."""
    if unknown := {"oneOf", "anyOf", "allOf", "properties", "prefixItems"} & schema.keys():
        sys.exit(f"sdk/generate.py does not know {unknown} in {schema}")
    if "$ref" in schema:
        return schema["$ref"].rsplit("/", 1)[1]
    if "enum" in schema:
        return words["enum"](list(map(json.dumps, schema["enum"])))

    kind = schema.get("type", "any")
    if isinstance(kind, list):
        return " | ".join(type_of({**schema, "type": one}, words) for one in kind)
    if kind in ("array", "object"):
        inner = schema["items"] if kind == "array" else schema.get("additionalProperties")
        return words[kind].format(type_of(inner if isinstance(inner, dict) else {}, words))
    return words[kind]


def reached(start):
    """All schemas that `start` refers to, directly or indirectly."""
    names = set()
    waiting = [start]
    while waiting:
        found = set(re.findall(r'"#/components/schemas/(\w+)"', json.dumps(waiting.pop()))) - names
        names |= found
        waiting.extend(SCHEMAS[name] for name in found)
    return {name: SCHEMAS[name] for name in sorted(names)}


def text_of(schema):
    return " ".join(schema.get("description", "").split())


OPERATIONS = list(read_operations())
if missing := REPEATABLE_POSTS - {operation.name for operation in OPERATIONS}:
    sys.exit(f"openapi.json lacks {missing}")
USED = reached([
    {"$ref": "#/components/schemas/Problem"},
    [operation.parameters for operation in OPERATIONS],
    [operation.body for operation in OPERATIONS if operation.body_type == "application/json"],
    [operation.result for operation in OPERATIONS if operation.is_json],
])

PYTHON = {
    "string": "str", "integer": "int", "number": "float", "boolean": "bool", "null": "None", "any": "Any",
    "array": "list[{}]", "object": "dict[str, {}]", "enum": lambda values: f"Literal[{', '.join(values)}]",
}
TYPESCRIPT = {
    "string": "string", "integer": "number", "number": "number", "boolean": "boolean", "null": "null", "any": "unknown",
    "array": "Array<{}>", "object": "{{ [name: string]: {} }}", "enum": " | ".join,
}


def python_docstring(text):
    """Formats the docstring of a class, wrapped at 120 columns."""
    escaped = text.replace("\\", "\\\\").replace('"', '\\"')
    indent = {"initial_indent": "    ", "subsequent_indent": "    "}
    return textwrap.fill(f'"""{escaped}"""', width=120, break_long_words=False, break_on_hyphens=False, **indent)


def python_types():
    yield f'"""The JSON objects of the API. {NOTICE}"""\n'
    yield "from typing import Any, Literal, NotRequired, TypeAlias, TypedDict"

    def field(schema, name):
        kind = re.sub(r"\b(?!Any|None|Literal)([A-Z]\w+)\b(?!\")", r'"\1"', type_of(schema["properties"][name], PYTHON))
        return kind if name in schema.get("required", []) else f"NotRequired[{kind}]"

    for name, schema in USED.items():
        yield "\n"
        fields = schema.get("properties")
        if fields is None:
            yield f"{name}: TypeAlias = {type_of(schema, PYTHON)}"
        elif any(keyword.iskeyword(it) or not it.isidentifier() for it in fields):
            yield f'{name} = TypedDict("{name}", {{'
            yield from (f'    "{it}": {field(schema, it)},' for it in fields)
            yield "})"
        else:
            yield f"class {name}(TypedDict):\n{python_docstring(text_of(schema))}\n"
            yield from (f"    {it}: {field(schema, it)}" for it in fields)


def snake_case(name):
    name = re.sub(r"(?<=[a-z])(?=[A-Z])|-", "_", name).lower()
    return f"{name}_" if keyword.iskeyword(name) else name


def python_call(operation, is_async):
    def kind(schema):
        return re.sub(r"\b(?!Any|None|Literal)([A-Z]\w+)\b(?!\")", r"types.\1", type_of(schema, PYTHON))

    def values(place):
        return "{" + ", ".join(f'"{it["name"]}": {snake_case(it["name"])}' for it in operation.of(place)) + "}"

    positional = [f"{snake_case(it['name'])}: {kind(it['schema'])}" for it in operation.of("path")]
    if operation.body:
        positional.append(f"body: {kind(operation.body) if operation.body_type == 'application/json' else 'bytes'}")
    named = [
        f"{snake_case(it['name'])}: {kind(it['schema'])}" + ("" if it.get("required") else " | None = None")
        for it in operation.of("query") + operation.of("header")
    ]
    results = [kind(operation.result) if operation.is_json else "bytes"] if operation.result else []
    result = " | ".join(results + ["None"] * operation.may_be_empty)

    arguments = [f'OPERATIONS["{operation.name}"]']
    arguments += [f"{place}={values(place)}" for place in ("path", "query", "header") if operation.of(place)]
    arguments += ["body=body"] * bool(operation.body)
    signature = ", ".join(["self", *positional, *["*"] * bool(named), *named])
    yield f"\n    {'async ' * is_async}def {snake_case(operation.name)}({signature}) -> {result}:"
    yield f'        """{operation.summary}."""'
    yield f"        result: {result} = {'await ' * is_async}self._send(Call({', '.join(arguments)}))"
    yield "        return result"


def python_calls():
    yield f'"""The operations of the API. {NOTICE}"""\n'
    yield "from collections.abc import Awaitable, Callable\nfrom typing import Any, Literal\n"
    yield "from . import types\nfrom ._transport import Call, Operation\n"
    yield "OPERATIONS = {"
    for it in OPERATIONS:
        yield f'    "{it.name}": Operation{(it.method, it.path, it.retry, it.is_json, it.body_type)!r},'
    yield "}"

    for name, result, is_async in [("Api", "Any", False), ("AsyncApi", "Awaitable[Any]", True)]:
        yield f'\n\nclass {name}:\n    """One method for each operation. Each returns the response body or raises an error."""\n'
        yield f"    def __init__(self, send: Callable[[Call], {result}]) -> None:\n        self._send = send"
        for operation in OPERATIONS:
            yield from python_call(operation, is_async)


def doc_comment(text, indent=""):
    """Formats a TypeScript doc comment, wrapped at 120 columns."""
    lines = textwrap.wrap(text.replace("*/", "* /"), 113 - len(indent), break_long_words=False, break_on_hyphens=False)
    if len(lines) <= 1:
        return f"{indent}/** {''.join(lines)} */"
    return "\n".join([f"{indent}/**", *(f"{indent} * {line}" for line in lines), f"{indent} */"])


def typescript_types():
    yield f"// The JSON objects of the API. {NOTICE}"
    for name, schema in USED.items():
        yield "\n" + doc_comment(text_of(schema))
        if "properties" not in schema:
            yield f"export type {name} = {type_of(schema, TYPESCRIPT)};"
            continue

        yield f"export type {name} = {{"
        for field, inner in schema["properties"].items():
            if text_of(inner):
                yield doc_comment(text_of(inner), "  ")
            yield f"  {field}{'?' * (field not in schema.get('required', []))}: {type_of(inner, TYPESCRIPT)};"
        yield "};"


def typescript_calls():
    def kind(schema):
        return re.sub(r"\b(?!Array)([A-Z]\w+)\b(?!\")", r"types.\1", type_of(schema, TYPESCRIPT))

    def group(operation, place, name):
        parameters = operation.of(place)
        fields = "; ".join(f"'{it['name']}'{'?' * (not it.get('required'))}: {kind(it['schema'])}" for it in parameters)
        return [f"{name}{'?' * (not any(it.get('required') for it in parameters))}: {{ {fields} }}"] * bool(parameters)

    yield f"// The operations of the API. {NOTICE}\n"
    yield "import type { CallOptions, Operation } from './operation.js';\nimport type * as types from './types.js';\n"
    yield "/** One function for each operation. Each returns the response body or throws an error. */\nexport interface Api {"
    for it in OPERATIONS:
        parts = group(it, "path", "path") + group(it, "query", "query") + group(it, "header", "headers")
        if it.body:
            parts.append(f"body: {kind(it.body) if it.body_type == 'application/json' else 'Uint8Array'} | string")
        request = f"{{ {'; '.join(parts)} }} & CallOptions" if parts else "CallOptions"
        is_optional = all(part.split(":")[0].endswith("?") for part in parts)

        results = [kind(it.result) if it.is_json else "Uint8Array"] if it.result else []
        result = " | ".join(results + ["undefined"] * it.may_be_empty)
        yield f"  /** {it.summary}. */\n  {it.name}(request{'?' * is_optional}: {request}): Promise<{result}>;"
    yield "}\n"

    yield "export const OPERATIONS: Record<keyof Api, Operation> = {"
    for it in OPERATIONS:
        body_type = [it.body_type] if it.body_type not in (None, "application/json") else []
        yield f"  {it.name}: {json.dumps([it.method, it.path, it.retry, it.is_json, *body_type])},"
    yield "};"


FILES = {
    "python/tidegate/types.py": python_types,
    "python/tidegate/api.py": python_calls,
    "typescript/src/types.ts": typescript_types,
    "typescript/src/api.ts": typescript_calls,
}
for name, lines in FILES.items():
    text = "\n".join(lines()) + "\n"
    if sys.argv[1:] != ["--check"]:
        (HERE / name).write_text(text)
    elif (HERE / name).read_text() != text:
        sys.exit(f"sdk/{name} differs from openapi.json: run `make openapi`")
