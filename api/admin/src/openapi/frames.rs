//! Describes the frames of live streams, both as OpenAPI components and as AsyncAPI 3 messages.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};
use tidegate_api::live::schemas;
use tidegate_api::socket::{requests, transaction_frames, work};
use utoipa::ToSchema;
use utoipa::openapi::schema::Type;
use utoipa::openapi::{Components, ObjectBuilder, OpenApi, RefOr, Schema};

use super::common::{STREAM, collect};

const SOCKET: &str = "/v1/ws";
const EVENTS: &str = "/v1/topics/{topic}/stream";

/// Adds the schema of one stream frame (message) to `components`, and returns a `$ref` to it. `ops` lists the allowed
/// values of the frame's type field, `op`.
fn frame<T: ToSchema>(components: &mut Components, ops: &[&str]) -> Value {
    let mut schema = T::schema();
    let mut used = Vec::new();
    if let RefOr::T(Schema::Object(object)) = &mut schema {
        let op = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(ops.iter().copied()))
            .description(Some("The frame type."));
        object.properties.insert("op".to_owned(), op.into());
        object.required.insert(0, "op".to_owned());
    }
    T::schemas(&mut used);
    for (name, schema) in used {
        components.schemas.entry(name).or_insert(schema);
    }
    components.schemas.insert(T::name().into_owned(), schema);
    json!({"$ref": format!("#/components/schemas/{}", T::name())})
}

/// Adds the schemas of all stream frames (messages) to `document`, and lists them in the operations that use them.
pub(super) fn add_to(document: &mut OpenApi) {
    let all = document.components.get_or_insert_default();
    let events = vec![
        frame::<schemas::OkFrame>(all, &["ok"]),
        frame::<schemas::RecordsFrame>(all, &["records"]),
        frame::<schemas::CaughtUpFrame>(all, &["caught_up"]),
        frame::<schemas::GapFrame>(all, &["gap"]),
        frame::<schemas::ErrorFrame>(all, &["error"]),
        frame::<schemas::PingFrame>(all, &["ping"]),
        frame::<schemas::ReconnectFrame>(all, &["reconnect"]),
    ];
    let others = vec![
        frame::<schemas::ReadyFrame>(all, &["ready"]),
        frame::<schemas::CreditNeededFrame>(all, &["credit_needed"]),
        frame::<schemas::AssignFrame>(all, &["assign"]),
        frame::<schemas::AckedFrame>(all, &["acked"]),
        frame::<schemas::ProducedFrame>(all, &["produced"]),
        frame::<transaction_frames::BegunFrame>(all, &["begun"]),
        frame::<transaction_frames::SteppedFrame>(all, &["stepped"]),
        frame::<transaction_frames::CommittedFrame>(all, &["committed"]),
        frame::<transaction_frames::AbortedFrame>(all, &["aborted"]),
        frame::<work::JobsFrame>(all, &["jobs"]),
        frame::<work::SettledFrame>(all, &["settled"]),
        frame::<schemas::TokenExpiringFrame>(all, &["token_expiring"]),
        frame::<schemas::PongFrame>(all, &["pong"]),
    ];
    let requests = [
        frame::<requests::HelloFrame>(all, &["hello"]),
        frame::<requests::AuthFrame>(all, &["auth"]),
        frame::<requests::SubscribeFrame>(all, &["subscribe"]),
        frame::<requests::JoinFrame>(all, &["join"]),
        frame::<requests::CreditFrame>(all, &["credit"]),
        frame::<requests::AckFrame>(all, &["ack"]),
        frame::<requests::SeekFrame>(all, &["seek"]),
        frame::<requests::ProduceFrame>(all, &["produce"]),
        frame::<transaction_frames::ExecuteFrame>(all, &["execute"]),
        frame::<transaction_frames::BeginFrame>(all, &["begin"]),
        frame::<transaction_frames::StepFrame>(all, &["step"]),
        frame::<transaction_frames::CommitFrame>(all, &["commit"]),
        frame::<transaction_frames::AbortFrame>(all, &["abort"]),
        frame::<work::ReceiveFrame>(all, &["receive"]),
        frame::<work::SettleFrame>(all, &["settle"]),
        frame::<requests::ControlFrame>(all, &["pause", "resume", "unsubscribe"]),
        frame::<requests::ClientPingFrame>(all, &["ping", "pong"]),
    ];
    let responses = [events.clone(), others].concat();
    for (path, frames) in
        [(EVENTS, json!({"responses": events})), (SOCKET, json!({"requestBody": requests, "responses": responses}))]
    {
        if let Some(operation) = document.paths.paths.get_mut(path).and_then(|item| item.get.as_mut()) {
            operation.extensions.get_or_insert_default().insert(STREAM.to_owned(), frames);
        }
    }
}

/// Derives the AsyncAPI document from the OpenAPI document. `send` and `receive` are from the node's point of view.
pub(super) fn async_api(document: &OpenApi) -> Value {
    let document = json!(document);
    let name = |reference: &str| reference.rsplit('/').next().unwrap_or_default().to_owned();
    let mut channels = Map::new();
    let mut operations = Map::new();
    let mut used = BTreeSet::new();
    for (channel, path, server) in [("socket", SOCKET, "ws"), ("stream", EVENTS, "http")] {
        let operation = &document["paths"][path]["get"];
        let mut messages = Map::new();
        collect(&document, &operation[STREAM], &mut used);
        for (action, field) in [("receive", "requestBody"), ("send", "responses")] {
            let Some(frames) = operation[STREAM][field].as_array() else { continue };
            let names = frames.iter().map(|frame| name(frame["$ref"].as_str().unwrap_or_default()));
            messages.extend(names.clone().zip(frames.iter().map(|frame| json!({"payload": frame}))));
            let messages: Vec<_> =
                names.map(|name| json!({"$ref": format!("#/channels/{channel}/messages/{name}")})).collect();
            let operation =
                json!({"action": action, "channel": {"$ref": format!("#/channels/{channel}")}, "messages": messages});
            operations.insert(format!("{channel}-{action}"), operation);
        }
        let servers = json!([{"$ref": format!("#/servers/{server}")}]);
        let described =
            json!({"address": path, "description": operation["description"], "servers": servers, "messages": messages});
        channels.insert(channel.to_owned(), described);
    }
    channels["stream"]["parameters"] = json!({"topic": {"description": "The topic's name"}});
    let schemas: Map<_, _> =
        used.iter().map(|it| (name(it), document["components"]["schemas"][name(it)].clone())).collect();
    json!({
        "asyncapi": "3.0.0",
        "info": {"title": "Tidegate live streams", "version": document["info"]["version"], "license": {"name": "Apache-2.0"}},
        "defaultContentType": "application/json",
        "servers": {"ws": {"host": "127.0.0.1:8080", "protocol": "ws"}, "http": {"host": "127.0.0.1:8080", "protocol": "http"}},
        "channels": channels,
        "operations": operations,
        "components": {"schemas": schemas},
    })
}
