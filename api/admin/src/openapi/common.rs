//! Adds the parts of the OpenAPI document that are common to all operations and schemas.
//!
//! - Every operation has a problem as its `default` response. With a response for each status, generators would create
//!   a type for each.
//! - Response schemas allow additional fields, because later releases add some. Request schemas do not, because the
//!   node rejects unknown fields.
//! - The response headers for idempotent retries are declared on all operations that send them.
//! - Each operation's description ends with the permission that it requires when authentication is enabled.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_api::auth::rules::Need;
use tidegate_api::headers::PROBLEM_JSON;
use utoipa::Number;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::path::Operation;
use utoipa::openapi::schema::{AdditionalProperties, KnownFormat, SchemaFormat, Type};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    Components, ContentBuilder, ObjectBuilder, OpenApi, PathItem, Ref, RefOr, Required, Response, ResponseBuilder,
    Schema,
};

/// The largest integer that every JSON reader can represent: 2⁵³ − 1.
const INTEGER_MAX: isize = 9_007_199_254_740_991;

/// The OpenAPI extension that lists a streaming operation's frames, under `requestBody` and `responses`.
pub(super) const STREAM: &str = "x-tidegate-stream";

/// The name, type and description of each header.
type Headers = &'static [(&'static str, Kind, &'static str)];

/// Each entry has the name of a request parameter and a list of response headers. Those headers are added to the
/// documentation of the operations that accept the parameter.
const RESPONSE_HEADERS: &[(&str, Headers)] = &[
    (
        "Idempotency-Key",
        &[
            (
                "Idempotency-Replayed",
                Kind::Flag,
                "`true` if an earlier request with this key wrote the records; otherwise absent",
            ),
            ("Idempotency-Window", Kind::Integer, "Seconds for which the key is remembered; absent without a key"),
        ],
    ),
    ("Producer-Seq", NUMBERED),
    // Stored batches contain the producer's id, epoch and sequence.
    ("producers", NUMBERED),
];
const NUMBERED: Headers = &[
    (
        "Producer-Duplicate",
        Kind::Flag,
        "`true` if an earlier request of this producer wrote the records; otherwise absent",
    ),
    ("Producer-Next-Seq", Kind::Integer, "The producer's next sequence; absent without a producer"),
];

#[derive(Debug, Clone, Copy)]
enum Kind {
    Flag,
    Integer,
}

/// Adds what all operations have in common to `document`, such as the error response and the required permission.
pub(super) fn apply(document: &mut OpenApi) {
    let problem = ResponseBuilder::new()
        .description("The request failed. The body is a problem (RFC 9457)")
        .header(
            "Retry-After",
            header(Kind::Integer, "Seconds to wait before retrying the request; sent with 429 and 503"),
        )
        .content(PROBLEM_JSON, ContentBuilder::new().schema(Some(Ref::from_schema_name("Problem"))).build())
        .build();
    document
        .components
        .get_or_insert_with(Components::default)
        .responses
        .insert("Problem".to_owned(), RefOr::T(problem));
    // `Basic` is left out: a generated client that has one credential would send it by both schemes, and the last one
    // wins.
    document
        .components
        .get_or_insert_default()
        .add_security_scheme("bearer", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
    document.security = Some(vec![SecurityRequirement::new("bearer", [""; 0])]);
    for operation in document.paths.paths.values_mut().flat_map(operations) {
        operation.responses.responses.insert("default".to_owned(), RefOr::Ref(Ref::from_response_name("Problem")));
        declare_headers(operation);
        declare_access(operation);
        bound_headers(operation);
        // utoipa can mark a body as optional only by making its schema nullable.
        if operation.tags.iter().flatten().any(|tag| tag == "streams")
            && let Some(RefOr::T(body)) = &mut operation.request_body
        {
            body.required = Some(Required::False);
        }
    }
    let in_responses = references_of(document, "responses");
    for (name, schema) in document.components.iter_mut().flat_map(|components| &mut components.schemas) {
        if let RefOr::T(Schema::Object(object)) = schema
            && !object.properties.is_empty()
        {
            object.additional_properties = Some(Box::new(AdditionalProperties::FreeForm(
                in_responses.contains(&format!("#/components/schemas/{name}")),
            )));
        }
    }
}

fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    [&mut item.get, &mut item.put, &mut item.post, &mut item.delete, &mut item.patch, &mut item.head]
        .into_iter()
        .flatten()
}

fn header(kind: Kind, description: &str) -> Header {
    let schema = match kind {
        Kind::Flag => ObjectBuilder::new().schema_type(Type::Boolean),
        Kind::Integer => ObjectBuilder::new()
            .schema_type(Type::Integer)
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::Int64)))
            .minimum(Some(0))
            .maximum(Some(INTEGER_MAX)),
    };
    HeaderBuilder::new().schema(Some(schema.build())).description(Some(description)).build()
}

fn declare_access(operation: &mut Operation) {
    let (need, _) = operation.operation_id.as_deref().and_then(Need::of).unwrap_or((Need::Administrator, None));
    let before = operation.description.take().map(|text| text + "\n\n").unwrap_or_default();
    operation.description = Some(format!("{before}Access: `{}`", need.text()));
    if matches!(need, Need::Public | Need::Optional) {
        operation.security = Some(Vec::new());
    }
}

fn declare_headers(operation: &mut Operation) {
    let has = |name: &str| {
        operation.parameters.iter().flatten().any(|it| matches!(it, RefOr::T(parameter) if parameter.name == name))
    };
    // On a queue receive, the idempotency key only identifies the lease to return again.
    // The producers of streams have their own response headers.
    let is_exempt = operation.tags.iter().flatten().any(|tag| tag == "queues" || tag == "streams");
    let caused = RESPONSE_HEADERS.iter().filter(|(name, _)| has(name) && !is_exempt);
    let headers: Vec<_> = caused.flat_map(|(_, headers)| *headers).collect();
    if let Some(RefOr::T(answer)) = operation.responses.responses.get_mut("200") {
        for (name, kind, description) in headers {
            answer.headers.insert((*name).to_owned(), RefOr::T(header(*kind, description)));
        }
    }
}

/// Adds a `maximum` to the schema of each 64-bit integer response header that has none, because utoipa's annotations
/// cannot set one on a header.
fn bound_headers(operation: &mut Operation) {
    let responses = operation.responses.responses.values_mut().filter_map(|response| match response {
        RefOr::T(response) => Some(response),
        RefOr::Ref(_) => None,
    });
    for header in responses.flat_map(|response: &mut Response| response.headers.values_mut()) {
        if let RefOr::T(Header { schema: Some(RefOr::T(Schema::Object(schema))), .. }) = header
            && schema.format == Some(SchemaFormat::KnownFormat(KnownFormat::Int64))
        {
            schema.maximum.get_or_insert(Number::Int(INTEGER_MAX));
        }
    }
}

/// Returns every schema reference (`$ref`) that the operations use, directly or indirectly, in their requests or in
/// their responses. `field` selects which: it is `requestBody` or `responses`.
///
/// # Panics
/// If `document` cannot be serialized as JSON, which is not expected for any OpenAPI document.
pub(super) fn references_of(document: &OpenApi, field: &str) -> BTreeSet<String> {
    let document = serde_json::to_value(document).unwrap_or_else(|error| panic!("the document is JSON: {error}"));
    let mut found = BTreeSet::new();
    let items = document["paths"].as_object().into_iter().flat_map(|paths| paths.values()).filter_map(Value::as_object);
    for operation in items.flat_map(|item| item.values()) {
        collect(&document, &operation[field], &mut found);
        collect(&document, &operation[STREAM][field], &mut found);
    }
    found
}

pub(super) fn collect(document: &Value, node: &Value, found: &mut BTreeSet<String>) {
    match node {
        Value::Object(fields) => {
            for (field, value) in fields.iter().filter(|(field, _)| !matches!(field.as_str(), "example" | "examples")) {
                match value.as_str().and_then(|reference| reference.strip_prefix('#')) {
                    Some(pointer) if field == "$ref" => {
                        if found.insert(format!("#{pointer}")) {
                            collect(document, document.pointer(pointer).unwrap_or(&Value::Null), found);
                        }
                    }
                    _ => collect(document, value, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect(document, item, found)),
        _ => {}
    }
}
