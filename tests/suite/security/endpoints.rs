//! Every operation and every frame with every kind of credential. The operations and frames come from the node's own
//! documents, so a new one is tested without a change here, or fails for want of a valid request.
//!
//! `TABLE=1` prints the statuses.

use std::collections::BTreeMap;

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use serde_json::{Value, json};
use tidegate_tests::http::{Answer, Request};
use tidegate_tests::issuer::{ALLOWED, Issuer, NOT_ALLOWED, seconds_from_now};
use tidegate_tests::live::Socket;
use tidegate_types::acl::scoped::{Protocol, ScopeRule};

use super::{Caller, Guarded, NULL, create, node_with, until};

const TOPIC: &str = "flights";
const GROUP: &str = "billing";
const QUEUE: &str = "mail";
const NO_HISTORY: &str = r#"{"logs":[],"removed":[]}"#;
const ANY_ID: &str = "0199f0a8-5b1e-7c3d-8f2a-1b2c3d4e5f60";
const EVERYTHING: [&str; 4] =
    ["allow all topic *", "allow all group *", "allow all transactional_id *", "allow all cluster"];
/// The only operations that need no credential.
const PUBLIC: [&str; 4] = ["getLiveness", "getOpenApi", "getReadiness", "getSignInMethods"];
/// The only operations that need a credential and no permission.
const FOR_EVERY_USER: &str = "getLimits listNodes getNode listTopics listTopicStats kafkaRestListTopics listGroups listGroupStats \
                              getCaller createToken listTokens revokeToken createTicket createSession deleteSession \
                              listQueues listTransactions getTransaction commitTransaction abortTransaction";
/// Operations that cannot succeed on a lone node, or on a topic without a key index. Their problem comes after the
/// check of the permission.
const REFUSED_LATER: [&str; 12] = [
    "addNode",
    "removeNode",
    "replaceNode",
    "revokeToken",
    "fetchKeyValue",
    "fetchKeyRecords",
    "listKeys",
    "deleteKey",
    "createTopicStream",
    "appendToTopicStream",
    "readTopicStream",
    "deleteTopicStream",
];
/// The operations on the topic `streams`, which their paths do not name.
const IN_STREAMS: [&str; 4] = ["createStream", "appendToStream", "readStream", "deleteStream"];
const PUSHES: &str = "--set=push.allowed.networks=127.0.0.1/32";
pub(super) const BATCH: &[u8] = include_bytes!("../../fixtures/produce-frames/java_4.4.0_plain.batches");

struct Table {
    node: Guarded,
    /// No token, an expired JWT, an expired token, a wrong audience, a wrong algorithm, a revoked token.
    strangers: [Caller; 6],
    _issuer: Issuer,
}

impl Table {
    fn new() -> Self {
        let issuer = Issuer::start().unwrap();
        let arguments = issuer.arguments();
        let node =
            node_with(&[TOPIC], &[&arguments[0], &arguments[1], "--set=super.users=User:admin;User:test/root", PUSHES]);
        let jwt = |field: &str, value: Value, algorithm| {
            let mut claims = issuer.claims("root");
            claims[field] = value;
            node.admin.with(&issuer.sign(&claims, algorithm))
        };
        jwt("name", json!("valid"), ALLOWED).must("GET", "/v1/cluster", &NULL).unwrap();
        let expired = node.admin.mint(&json!({"expires_in_ms": 1})).unwrap();
        let revoked = node.admin.mint(&json!({})).unwrap();
        node.admin.must("DELETE", &revoked.token_path().unwrap(), &NULL).unwrap();
        let old = jwt("exp", json!(seconds_from_now(-3_600)), ALLOWED);
        let foreign = jwt("aud", json!("another"), ALLOWED);
        let strangers = [node.admin.with(""), old, expired, foreign, jwt("name", json!("valid"), NOT_ALLOWED), revoked];
        Self { node, strangers, _issuer: issuer }
    }

    /// Two new users. The first has every permission but `access`, and the second no other.
    fn users(&self, id: &str, access: &str, group: &str) -> (Caller, Caller) {
        let permission = match access.split_once(' ') {
            Some((operation, "topic")) if IN_STREAMS.contains(&id) => format!("{operation} topic streams"),
            Some((operation, "topic")) => format!("{operation} topic {TOPIC}"),
            Some((operation, "group")) => format!("{operation} group {group}"),
            _ => access.replace("administrator", "alter cluster"),
        };
        let mut others = EVERYTHING.map(str::to_owned).to_vec();
        let mut own = Vec::new();
        if permission.contains(' ') {
            others.push(format!("deny {permission}"));
            own.push(format!("allow {permission}"));
        }
        match id {
            // A producer id and a transaction need `write` on any topic.
            _ if id.ends_with("Producer") || matches!(id, "beginTransaction" | "begin") => {
                others = vec!["allow read topic *".to_owned()]
            }
            "importQueue" => own.extend(["allow read topic *", "allow read group *"].map(str::to_owned)),
            "beginRestore" => own.push(format!("allow delete topic {TOPIC}")),
            "alterTopic" => own.push(format!("allow alter_configs topic {TOPIC}")),
            "deleteOffsets" | "planReassignment" => own.push(format!("allow describe topic {TOPIC}")),
            _ if access == "read group" && group == QUEUE => own.push("allow read topic *".to_owned()),
            _ if access == "read group" => own.push(format!("allow read topic {TOPIC}")),
            _ => {}
        }
        let user = |kind: &str, acls: Vec<String>| {
            self.node.admin.user(&format!("{kind}-{id}"), &Vec::from_iter(acls.iter().map(String::as_str))).unwrap()
        };
        (user("without", others), user("with", own))
    }

    /// Makes the state in which the request of an operation succeeds. Returns the cursor of the group's member.
    fn prepare(&self, id: &str, template: &str) -> Value {
        let admin = &self.node.admin;
        admin.call("POST", &format!("/v1/topics/{TOPIC}/restore/finish"), &json!({"history": NO_HISTORY})).unwrap();
        create(admin, TOPIC);
        admin.must("PUT", "/v1/security/users/alice", &json!({})).unwrap();
        if IN_STREAMS.contains(&id) {
            let stream = Request::new("PUT", "/v1/stream/p").header("content-type", "application/octet-stream");
            assert!(admin.send(stream).unwrap().status < 300);
        }
        if id == "createTopic" {
            admin.must("DELETE", &format!("/v1/topics/{TOPIC}"), &NULL).unwrap();
        }
        if template.contains("{queue}") {
            return self.prepare_queue(template.contains("/push"));
        }
        if !template.contains("{group}") {
            return NULL;
        }
        let member = format!("/v1/groups/{GROUP}/members/m");
        admin.call("DELETE", &member, &NULL).unwrap();
        let cursor = admin.must("PUT", &member, &json!({"topics": [TOPIC]})).unwrap()["cursor"].clone();
        if !template.contains("{member}") {
            admin.must("DELETE", &member, &NULL).unwrap();
        }
        cursor
    }

    /// Returns a receipt.
    fn prepare_queue(&self, pushes: bool) -> Value {
        let call = |method, rest: &str, body| {
            self.node.admin.call(method, &format!("/v1/queues/{QUEUE}{rest}"), &body).unwrap()
        };
        call("DELETE", "", NULL);
        call("PUT", "", json!({"topics": [TOPIC]}));
        create(&self.node.admin, TOPIC);
        let receipt = call("POST", "/receive", json!({})).json()["records"][0]["receipt"].take();
        if pushes {
            call("PATCH", "", json!({"push": {"url": "http://127.0.0.1:9"}}));
        }
        receipt
    }

    /// A valid request for an operation, on a topic and a group with these names.
    fn request(
        &self,
        (method, template, operation): (&str, &str, &Value),
        (topic, group): (&str, &str),
        cursor: &Value,
    ) -> Request {
        let id = operation["operationId"].as_str().unwrap();
        let moves = json!({"partitions": [{"topic": TOPIC, "partition": 0, "replicas": [1]}]});
        let begun = template
            .contains("{reassignment_id}")
            .then(|| self.node.admin.must("POST", "/v1/reassignments", &moves).unwrap());
        let number = begun.map(|begun| begun["reassignment_id"].to_string()).unwrap_or_default();
        let receipt = cursor.as_str().unwrap_or_default();
        let target = target(id, template, [topic, group, &number, receipt]);
        let request = Request::new(&method.to_uppercase(), &target);
        let Some((content_type, _)) =
            operation["requestBody"]["content"].as_object().and_then(|content| content.iter().next())
        else {
            return request;
        };
        let offsets = json!([{"topic": topic, "partition": 0, "next_offset": 0}]);
        let body = match id {
            "produceBatches" => return request.header("content-type", content_type).body(BATCH),
            "produceRaw" | "produceStream" | "produceValues" => json!({"value": 1}),
            _ if id.to_lowercase().contains("produce") => json!({"records": [{"value": 1}]}),
            "executeTransaction" | "writeTransactionStep" => json!({"produce": parts(topic)}),
            "commitTransaction" => json!({"steps": 0}),
            "createTopic" => json!({"name": topic, "partitions": 1}),
            "alterTopic" | "alterClusterConfig" => json!({"config": {}}),
            "beginRestore" => json!({"topic_id": ANY_ID, "partitions": 1}),
            "finishRestore" => json!({"history": NO_HISTORY}),
            "importAccounts" => json!({"export_id": ANY_ID, "first": 0, "last": true, "entries": []}),
            "trimPartition" => json!({"before_offset": 0}),
            "fetchPartitions" => json!({"partitions": offsets}),
            "joinGroup" => json!({"topics": [topic]}),
            "heartbeat" | "pollGroup" | "leaveGroupByPost" => json!({"cursor": cursor, "max_wait_ms": 0}),
            "commitOffsets" => json!({"offsets": offsets}),
            "commitMemberOffsets" => json!({"offsets": offsets, "cursor": cursor}),
            "resetOffsets" => json!({"topics": [topic], "at": "earliest"}),
            "electLeaders" => json!({"kind": "preferred"}),
            "addNode" | "replaceNode" => json!({"peer_address": "127.0.0.1:9"}),
            "createReassignment" => moves,
            "planReassignment" => json!({"topics": [topic]}),
            "checkAcl" => json!({"principal": "User:a", "operation": "describe", "resource_type": "cluster"}),
            "setQuota" => json!({"principal": "User:a", "rate": {}}),
            "createTicket" => json!({"path": "/"}),
            "importQueue" => json!({"import_id": 1, "part": 0, "sources": [], "data": "AQ=="}),
            "seekQueue" => json!({"to": "earliest"}),
            _ => json!({}),
        };
        request.header("content-type", content_type).header("prefer", "handling=lenient").body(body.to_string())
    }

    /// Returns the statuses for the strangers, for the user without the permission, and for the user with it.
    fn row(&self, route: (&str, &str, &Value)) -> Vec<u16> {
        let [id, description] = ["operationId", "description"].map(|field| route.2[field].as_str().unwrap());
        let access = description.rsplit_once("Access: ").unwrap().1.trim_matches('`');
        let group = if route.1.contains("{queue}") { QUEUE } else { GROUP };
        let (without, with) = self.users(id, access, group);
        let cursor = self.prepare(id, route.1);
        let mut template = route.1.to_owned();
        if template.contains("{transaction_id}") {
            self.node.admin.alter("add", &format!("with-{id}"), &["allow write topic other"]).unwrap();
            template = template.replace("{transaction_id}", &begin(&with));
        }
        let route = (route.0, template.as_str(), route.2);
        let [existing, missing] = [(TOPIC, group), ("flights-none", &format!("{group}-none"))]
            .map(|names| self.request(route, names, &cursor));
        super::until_audit_is_written(&self.node.admin);
        let version = || self.node.admin.must("GET", "/v1/cluster", &NULL).unwrap()["metadata_version"].clone();
        let before = version();
        let is_public = PUBLIC.contains(&id);
        let has_permission = access.contains(' ') || access == "administrator";
        assert_eq!(has_permission, !is_public && !FOR_EVERY_USER.split(' ').any(|known| known == id), "{id}: {access}");
        let mut statuses = Vec::new();
        for (caller, expected) in
            self.strangers.iter().map(|it| (it, 401)).chain(has_permission.then_some((&without, 403)))
        {
            let response = caller.send(existing.clone()).unwrap();
            statuses.push(response.status);
            assert_eq!(response.status, if is_public { 200 } else { expected }, "{id}: {}", response.text());
            if !is_public {
                assert!(
                    response.header("content-type") == Some("application/problem+json")
                        && !response.text().contains("secret of"),
                    "{id}"
                );
            }
        }
        if has_permission {
            assert_eq!(version(), before, "{id} has changed the metadata");
            let nobody = self.node.admin.user("nobody", &[]).unwrap();
            let [existing, missing] =
                [&existing, &missing].map(|request| comparable(&nobody.send(request.clone()).unwrap()));
            assert!(existing == missing && existing.starts_with("403"), "{id}: {existing} {missing}");
        }
        let response = with.send(existing).unwrap();
        let is_done = response.status < 300 || (REFUSED_LATER.contains(&id) && matches!(response.status, 404 | 409));
        assert!(is_done, "{id}: {}", response.text());
        statuses.push(response.status);
        statuses
    }
}

/// The path and the query of a valid request.
fn target(id: &str, template: &str, [topic, group, reassignment, receipt]: [&str; 4]) -> String {
    let job = format!("{topic}-0@0");
    let values = [
        ("topic", topic),
        ("group queue transactional_id", group),
        ("member", "m"),
        ("key", "k"),
        ("partition offset step", "0"),
        ("node_id", "1"),
        ("name", "p"),
        ("user", "alice"),
        ("token_id", "0000000000000000"),
        ("reassignment_id", reassignment),
        ("receipt", receipt),
        ("job", job.as_str()),
        ("ack_type", "ack"),
    ];
    let values = values.into_iter().flat_map(|(names, value)| names.split(' ').map(move |name| (name, value)));
    let path = values.fold(template.to_owned(), |path, (name, value)| path.replace(&format!("{{{name}}}"), value));
    let query = match id {
        "followTopic" => "?follow=false&at=earliest",
        "unbindProducerNames" => "?principal=User:alice",
        "produceBatches" => "?producers=drop",
        "deleteOffsets" => &format!("?topic={topic}"),
        _ => "",
    };
    path + query
}

fn begin(caller: &Caller) -> String {
    caller.must("POST", "/v1/transactions", &NULL).unwrap()["transaction_id"].as_str().unwrap().to_owned()
}

fn parts(topic: &str) -> Value {
    json!([{"topic": topic, "records": [{"value": 1}]}])
}

/// A response without what differs between two requests anyway.
fn comparable(response: &Answer) -> String {
    let mut body = response.json();
    let names = Vec::from_iter(response.headers.iter().map(|(name, _)| name));
    body["request_id"] = NULL;
    body["instance"] = NULL;
    format!("{} {names:?} {body}", response.status).replace("-none", "")
}

fn print(name: &str, statuses: &[u16]) {
    if std::env::var_os("TABLE").is_some() {
        eprintln!("{name:<30} {statuses:?}");
    }
}

/// Each operation returns 401 without a valid credential and 403 without its permission, the same for names that exist
/// and that do not. It succeeds with the permission that its documentation names.
#[test]
fn every_operation_needs_its_permission() {
    let table = Table::new();
    let document = table.strangers[0].must("GET", "/openapi.json", &NULL).unwrap();
    // The topics of groups and of the audit are created before the metadata is watched for changes.
    table.prepare("", "{group}");
    table.prepare("", "{queue}");
    super::audited(&table.node.admin, 0, &json!({}));
    let mut count = 0;
    for (template, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let id = operation["operationId"].as_str().unwrap();
            if id != "openSocket" {
                print(id, &table.row((method, template, operation)));
                count += 1;
            }
        }
    }
    assert!(count >= 85, "{count}");
    for (target, expected) in [
        ("/", 200),
        ("/docs/", 200),
        ("/asyncapi.json", 200),
        ("/v1/none", 401),
        ("/v1/topics/flights/raw", 401),
        ("/v1/ws", 401),
    ] {
        assert_eq!(super::status(&table.strangers[0], target), expected, "{target}");
    }
}

/// A valid frame of each kind, for subscription 0, and the permission that it needs itself.
fn frame(op: &str, token: &str) -> (Value, &'static str) {
    let (mut frame, access) = match op {
        "subscribe" => (json!({"id": 1, "sub": 1, "topic": TOPIC, "from": {"at": "earliest"}}), "read topic"),
        "join" => (json!({"id": 1, "sub": 1, "group": GROUP, "member_id": "s", "topics": [TOPIC]}), "read group"),
        "produce" => (json!({"id": 1, "topic": TOPIC, "records": [{"value": 1}]}), "write topic"),
        "execute" => (json!({"id": 1, "produce": parts(TOPIC)}), "write topic"),
        "begin" => (json!({"id": 1}), "write topic"),
        "receive" => (json!({"id": 1, "queue": QUEUE, "max_wait_ms": 0}), "read group"),
        "settle" => (json!({"id": 1, "queue": QUEUE}), "read group"),
        "step" => (json!({"id": 1, "transaction_id": "", "step": 0, "produce": parts(TOPIC)}), "write topic"),
        "commit" => (json!({"id": 1, "transaction_id": "", "steps": 0}), ""),
        "abort" => (json!({"id": 1, "transaction_id": ""}), ""),
        "auth" => (json!({"token": token}), ""),
        "ack" => (json!({"sub": 0, "cursor": "x"}), ""),
        "seek" => (json!({"sub": 0, "to": {"at": "earliest"}}), ""),
        "credit" | "pause" | "resume" | "unsubscribe" => (json!({"sub": 0}), ""),
        "hello" | "ping" | "pong" => (json!({}), ""),
        other => panic!("the frame {other} has no row"),
    };
    frame["op"] = op.into();
    (frame, access)
}

/// No frame is carried out without a valid credential, before or after `hello`, and none without its permission.
#[test]
fn every_frame_needs_its_permission() {
    let table = Table::new();
    let document = table.strangers[0].must("GET", "/openapi.json", &NULL).unwrap();
    table.node.admin.must("PUT", &format!("/v1/queues/{QUEUE}"), &json!({"topics": [TOPIC]})).unwrap();
    for op in ops(&document) {
        let (mut frame, access) = frame(op, &table.node.admin.token);
        let mut outcomes = Vec::new();
        let hellos = table
            .strangers
            .iter()
            .map(|it| Some(json!({"op": "hello", "token": Some(&it.token).filter(|it| !it.is_empty())})));
        for hello in hellos.chain([None]) {
            let mut socket = Socket::open(table.node.admin.address, false).unwrap();
            hello.iter().chain([&frame]).for_each(|frame| socket.send(frame).unwrap());
            let error = socket.frame().unwrap();
            let close = socket.frame().unwrap();
            let expected = if hello.is_some() || op == "hello" { 4401 } else { 4400 };
            assert!(error["op"] == "error" && close["code"] == expected, "{op}: {error} {close}");
            outcomes.push(expected);
        }
        if !access.is_empty() {
            let (without, with) = table.users(op, access, if frame["queue"] == QUEUE { QUEUE } else { GROUP });
            for (caller, answers) in [
                (without, &["error"][..]),
                (with, &["ok", "produced", "committed", "begun", "stepped", "jobs", "settled"]),
            ] {
                if let Some(id) = frame.get_mut("transaction_id") {
                    *id = begin(&caller).into();
                }
                let mut socket = caller.socket().unwrap();
                socket.send(&frame).unwrap();
                outcomes.push(
                    until(&mut socket, answers)["problem"]["status"]
                        .as_u64()
                        .map_or(200, |status| status.try_into().unwrap()),
                );
            }
            assert_eq!(outcomes[7..], [403, 200], "{op}");
        }
        print(op, &outcomes);
    }
    let all = format!("/v1/topics/{TOPIC}/partitions/0/records?offset=1&isolation=read_uncommitted");
    let page = table.node.admin.must("GET", &all, &NULL).unwrap();
    assert_eq!(page["records"].as_array().unwrap().len(), 3, "only one produce, execute and step have written");
}

/// The frames that a client can send.
fn ops(document: &Value) -> impl Iterator<Item = &str> {
    let frames = document["paths"]["/v1/ws"]["get"]["x-tidegate-stream"]["requestBody"].as_array().unwrap().iter();
    let schemas = frames.map(|frame| document.pointer(&frame["$ref"].as_str().unwrap()[1..]).unwrap());
    schemas.flat_map(|schema| schema["properties"]["op"]["enum"].as_array().unwrap()).map(|op| op.as_str().unwrap())
}

impl Table {
    /// A token of the administrator that may do everything with names that have this prefix.
    fn scoped(&self, prefix: &str) -> Caller {
        let names = json!([{"prefix": prefix}]);
        let scope = json!({"actions": ["all"], "topics": names, "groups": names, "transactional_ids": names, "cluster": prefix.is_empty()});
        self.node.admin.mint(&json!({"scope": scope, "can_mint": true})).unwrap()
    }

    /// Sends a request for resources of the administrator that are outside the token's scope.
    fn check_scoped_request(&self, (method, template, operation): (&str, &str, &Value), rule: ScopeRule) {
        let id = operation["operationId"].as_str().unwrap();
        let admin = &self.node.admin;
        let cursor = self.prepare(id, template);
        let transaction = begin(admin);
        let key = admin.token_path().unwrap();
        let key = key.rsplit('/').next().unwrap();
        let path = template.replace("{transaction_id}", &transaction).replace("{token_id}", key);
        let group = if template.contains("{queue}") { QUEUE } else { GROUP };
        let request = self.request((method, &path, operation), (TOPIC, group), &cursor);

        let response = self.scoped(if rule == ScopeRule::Refused { "" } else { "other" }).send(request).unwrap();
        let text = response.text();
        let secrets = [TOPIC, GROUP, QUEUE, &transaction, &format!(r#""id":"{key}""#)].map(|name| text.contains(name));
        let holds = match rule {
            ScopeRule::WithinScope | ScopeRule::Refused => response.status == 403,
            ScopeRule::OwnState if path != template => response.status == 404,
            // The examples of the document have such names.
            _ => response.status < 300 && (id == "getOpenApi" || !secrets.contains(&true)),
        };
        assert!(holds, "{id} is not {rule:?}: {text}");
    }

    fn check_scoped_frame(&self, op: &str, rule: ScopeRule) {
        let (mut frame, access) = frame(op, "");
        assert_eq!(rule == ScopeRule::WithinScope, !access.is_empty(), "{op}");
        let foreign = frame.get_mut("transaction_id").map(|id| *id = begin(&self.node.admin).into());
        if foreign.is_some() || rule == ScopeRule::WithinScope {
            let mut socket = self.scoped("other").socket().unwrap();
            socket.send(&frame).unwrap();
            let expected = if rule == ScopeRule::WithinScope { 403 } else { 404 };
            assert_eq!(until(&mut socket, &["error"])["problem"]["status"], expected, "{op}");
        }
    }
}

/// The tests of Kafka's protocol check that its requests keep their rules. `make docs` writes the table of the guide.
#[test]
fn every_operation_has_a_rule_for_scoped_tokens() {
    let table = Table::new();
    let document = table.strangers[0].must("GET", "/openapi.json", &NULL).unwrap();
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    let mut rule_of = |protocol, name: &str| {
        let rule = ScopeRule::of(protocol, name).unwrap_or_else(|| panic!("{name} has no rule for scoped tokens"));
        rows.entry((rule, protocol as usize)).or_default().push(format!("`{name}`"));
        rule
    };

    table.prepare("", "{group}");
    table.prepare("", "{queue}");
    for (template, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let rule = rule_of(Protocol::Http, operation["operationId"].as_str().unwrap());
            if template != "/v1/ws" {
                table.check_scoped_request((method, template, operation), rule);
            }
        }
    }
    ops(&document).for_each(|op| table.check_scoped_frame(op, rule_of(Protocol::Socket, op)));

    let mut kafka = tidegate_tests::kafka::Client::connect(table.node.process.kafka_address()).unwrap();
    for api in kafka.call(0, &ApiVersionsRequest::default()).unwrap().api_keys {
        rule_of(Protocol::Kafka, &format!("{:?}", ApiKey::try_from(api.api_key).unwrap()));
    }

    let mut text = "| rule | protocol | operations |\n|---|---|---|\n".to_owned();
    for ((rule, protocol), mut names) in rows {
        names.sort();
        let rule = ["open", "filtered", "within the scope", "own state", "refused"][rule as usize];
        text += &format!("| {rule} | {} | {} |\n", ["HTTP", "WebSocket", "Kafka"][protocol], names.join(", "));
    }
    tidegate_tests::tables::check_part("docs/guide/security.md", "scoped operations", &text).unwrap();
}
