//! Tests that the OpenAPI document is suitable for client generators. General rules are in `openapi/redocly.yaml`.
//!
//! Each rule is a function that returns a document's violations. Each test first applies its rule to an invalid
//! document, to prove that the rule can fail.

use serde_json::{Map, Value, json};
use tidegate_types::json_pointer;

use super::common::references_of;
use super::{document, document_json};

/// The largest integer that every JSON reader can represent: 2⁵³ − 1.
const INTEGER_MAX: u64 = (1 << 53) - 1;

/// Names that no schema may have, because they would clash with common types in the languages of generated clients.
const RESERVED_NAMES: [&str; 12] = [
    "Record", "Error", "Object", "Request", "Response", "Function", "Map", "Set", "Date", "Promise", "Client",
    "Options",
];

/// The schemas of JSON merge patches (RFC 7396), which are the only schemas that may allow `null`.
const PATCHES: [&str; 2] = ["/components/schemas/AlterClusterConfig/", "/components/schemas/AlterTopic/"];

fn object<'v>(value: &'v Value, pointer: &str) -> impl Iterator<Item = (&'v String, &'v Value)> {
    value.pointer(pointer).and_then(Value::as_object).into_iter().flatten()
}

/// All objects in the document with their JSON pointers, except in examples.
fn objects(document: &Value) -> Vec<(String, &Map<String, Value>)> {
    let mut found = Vec::new();
    let mut open = vec![(String::new(), document)];
    while let Some((at, value)) = open.pop() {
        match value {
            Value::Object(fields) => {
                found.push((at.clone(), fields));
                let fields = fields.iter().filter(|(name, _)| !matches!(name.as_str(), "example" | "examples"));
                open.extend(fields.map(|(name, value)| (format!("{at}/{}", json_pointer::escape(name)), value)));
            }
            Value::Array(items) => {
                open.extend(items.iter().enumerate().map(|(place, item)| (format!("{at}/{place}"), item)))
            }
            _ => {}
        }
    }
    found
}

fn operations(document: &Value) -> Vec<(String, &Value)> {
    const METHODS: [&str; 8] = ["get", "put", "post", "delete", "patch", "head", "options", "trace"];
    let items = object(document, "/paths")
        .flat_map(|(path, item)| object(item, "").map(move |(method, it)| (path, method, it)));
    items
        .filter(|(_, method, _)| METHODS.contains(&method.as_str()))
        .map(|(path, method, it)| (format!("{method} {path}"), it))
        .collect()
}

/// Reports operations that have several request or response media types, or a body that is not a named component.
/// Client generators need the name for the body's class.
fn body_complaints(document: &Value) -> Vec<String> {
    let mut complaints = Vec::new();
    for (name, operation) in operations(document) {
        let taken: Vec<_> = object(operation, "/requestBody/content").collect();
        let responses = object(operation, "/responses").filter(|(status, _)| status.starts_with('2'));
        let given: Vec<_> = responses.flat_map(|(_, response)| object(response, "/content")).collect();
        if taken.len() > 1 {
            complaints.push(format!("{name} takes several media types"));
        }
        if given.iter().any(|(media_type, _)| *media_type != given[0].0) {
            complaints.push(format!("{name} gives several media types"));
        }
        let unnamed = taken.iter().chain(&given).filter(|(_, media)| media.pointer("/schema/$ref").is_none());
        complaints.extend(unnamed.map(|(media_type, _)| format!("{name}: its {media_type} is no named component")));
        if operation.pointer("/responses/default/$ref").and_then(Value::as_str)
            != Some("#/components/responses/Problem")
        {
            complaints.push(format!("{name} doesn't say that it may return a problem"));
        }
        let declared = object(operation, "/responses").filter(|(status, _)| status.starts_with(['4', '5']));
        complaints.extend(declared.map(|(status, _)| format!("{name} declares {status} beside `default`")));
    }
    complaints
}

/// Reports unions, tuples and unnamed objects in schemas, because each client generator would name them differently.
fn inline_complaints(document: &Value) -> Vec<String> {
    let mut complaints = Vec::new();
    for (at, fields) in objects(document) {
        for keyword in
            ["anyOf", "oneOf", "allOf", "prefixItems"].into_iter().filter(|keyword| fields.contains_key(*keyword))
        {
            complaints.push(format!("{at} is an {keyword}"));
        }
        let is_named = at.strip_prefix("/components/schemas/").is_some_and(|name| !name.contains('/'));
        if fields.get("type") == Some(&json!("object")) && fields.contains_key("properties") && !is_named {
            complaints.push(format!("{at} is an object without a name"));
        }
        let is_nullable = fields.get("type").is_some_and(Value::is_array);
        if is_nullable && !PATCHES.iter().any(|patch| at.starts_with(patch)) {
            complaints.push(format!("{at} may be null: what is optional is left out"));
        }
    }
    let reserved = object(document, "/components/schemas").filter(|(name, _)| RESERVED_NAMES.contains(&name.as_str()));
    complaints.extend(reserved.map(|(name, _)| format!("{name} is the name of a common type")));
    complaints
}

/// Reports schemas that client generators mishandle. A string schema with the format `byte` or a `contentEncoding`
/// makes some generated clients encode the text twice or send `null`. A parameter whose type is a named enum produces a
/// Go client that does not compile.
fn ambiguity_complaints(document: &Value) -> Vec<String> {
    let mut complaints = Vec::new();
    for (at, fields) in objects(document) {
        if fields.get("format") == Some(&json!("byte")) || fields.contains_key("contentEncoding") {
            complaints.push(format!("{at} is to be plain text: its description says that it holds base64"));
        }
        if fields.contains_key("in") && fields.get("schema").is_some_and(|schema| schema.get("$ref").is_some()) {
            complaints.push(format!("{at}: the schema of a parameter has a name"));
        }
    }
    complaints
}

/// Reports integer schemas that have no maximum, or whose maximum is beyond the exact range of a double.
fn integer_complaints(document: &Value) -> Vec<String> {
    let is_integer = |fields: &Map<String, Value>| fields.get("type") == Some(&json!("integer"));
    let is_bounded = |fields: &Map<String, Value>| {
        fields.get("format") == Some(&json!("int32"))
            || fields.get("maximum").and_then(Value::as_u64).is_some_and(|maximum| maximum <= INTEGER_MAX)
    };
    let unbounded = objects(document).into_iter().filter(|(_, fields)| is_integer(fields) && !is_bounded(fields));
    unbounded.map(|(at, _)| format!("{at} is an integer without a maximum of at most {INTEGER_MAX}")).collect()
}

fn made_up(operation: &Value, schemas: &Value) -> Value {
    json!({"paths": {"/a": {"get": operation}}, "components": {"schemas": schemas}})
}

fn current() -> Value {
    serde_json::from_str(&document_json()).unwrap()
}

/// Each request and response body has one media type and a named schema. Each operation's default response is the
/// standard error body.
#[test]
fn bodies_have_a_name_and_one_media_type() {
    let body = json!({"content": {"a/b": {"schema": {"type": "string"}}, "a/c": {"schema": {"$ref": "#/x"}}}});
    let bad = made_up(&json!({"requestBody": body, "responses": {"200": body, "404": {}}}), &json!({}));
    assert_eq!(body_complaints(&bad).len(), 6, "each rule can fail: {:?}", body_complaints(&bad));
    assert_eq!(body_complaints(&current()), [""; 0]);
}

/// All types have names, and only merge patches use `null`.
#[test]
fn schemas_are_plain() {
    let bad = json!({"Record": {"type": "object", "properties": {
        "a": {"type": ["string", "null"]}, "b": {"oneOf": []}, "c": {"type": "object", "properties": {}}, "d": {"prefixItems": []}}}});
    assert_eq!(inline_complaints(&made_up(&json!({}), &bad)).len(), 5, "each rule can fail");
    assert_eq!(inline_complaints(&current()), [""; 0]);
}

/// Every integer in the API has a maximum that JavaScript can represent exactly.
#[test]
fn integers_are_bounded() {
    let bad = json!({"A": {"properties": {"a": {"type": "integer", "format": "int64"}, "b": {"type": "integer", "maximum": 1_u64 << 53},
        "c": {"type": "integer", "format": "int32"}, "d": {"type": "integer", "maximum": INTEGER_MAX}}}});
    assert_eq!(integer_complaints(&made_up(&json!({}), &bad)).len(), 2, "the rule can fail");
    assert_eq!(integer_complaints(&current()), [""; 0]);
}

/// All generators read the schemas in the same way.
#[test]
fn schemas_are_unambiguous() {
    let parameter =
        json!({"parameters": [{"in": "query", "name": "at", "schema": {"$ref": "#/components/schemas/End"}}]});
    let schemas =
        json!({"A": {"type": "string", "format": "byte"}, "B": {"type": "string", "contentEncoding": "base64"}});
    assert_eq!(ambiguity_complaints(&made_up(&parameter, &schemas)).len(), 3, "each rule can fail");
    assert_eq!(ambiguity_complaints(&current()), [""; 0]);
}

/// The Go generator (oapi-codegen 2) names an operation's response type `<Operation>Response`, so no schema may have
/// such a name.
#[test]
fn schemas_are_not_named_as_answers() {
    let current = current();
    let paths = current["paths"].as_object().unwrap().values().flat_map(|item| item.as_object().unwrap().values());
    let responses: Vec<_> = paths
        .filter_map(|operation| Some(format!("{}response", operation["operationId"].as_str()?.to_lowercase())))
        .collect();
    assert!(responses.len() > 20, "{responses:?}");
    for (name, _) in object(&current, "/components/schemas") {
        assert!(!responses.contains(&name.to_lowercase()), "{name}");
    }
}

/// Responses may have additional fields, so today's clients can read the responses of later releases. Requests may not
/// have additional fields.
#[test]
fn only_responses_allow_additional_fields() {
    let document = document();
    let requests = references_of(&document, "requestBody");
    let responses = references_of(&document, "responses");
    let current = current();
    let mut checked = 0;
    for (name, schema) in
        object(&current, "/components/schemas").filter(|(_, schema)| schema.get("properties").is_some())
    {
        let reference = format!("#/components/schemas/{name}");
        let in_request = requests.contains(&reference);
        let in_response = responses.contains(&reference);
        assert!(in_request != in_response, "{name}: requests and responses need different schemas");
        assert_eq!(schema["additionalProperties"], in_response, "{name}");
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}
