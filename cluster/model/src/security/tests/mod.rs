//! Tests ACLs, scopes, tokens and quotas against simple models and tables of expected results.

mod kafka;
mod passwords;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::time::Duration;

use proptest::prelude::*;
use tidegate_types::Timestamp;

use super::entry::AccountRecord;
use super::identity::Subject;
use super::principal::Principal;
use super::quota::RequestKind::{Ending, Ordinary};
use super::quota::{Meters, Refusal, admit, charge};
use super::*;

const OPERATIONS: [Operation; 5] =
    [Operation::Read, Operation::Write, Operation::Delete, Operation::Describe, Operation::All];

fn user(name: &str) -> Principal {
    Principal::user(name).unwrap()
}

fn with_acls(acls: Vec<Acl>) -> Accounts {
    Accounts::default().apply(&AccountChange::AlterAcls { add: acls, remove: Vec::new() }).unwrap().0
}

fn subject(accounts: &Accounts, scope: Option<Scope>) -> Subject {
    let identity =
        Identity { scope, ..Identity::new(Method::Jwt, user("a"), vec![Principal::group("g").unwrap()], None) };
    Subject::new(&identity, Some([10, 0, 0, 1].into()), accounts, &[])
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let principal = prop::sample::select(&["User:a", "User:ab", "User:*", "Group:g", "Group:a"][..]);
    let host = prop::option::weighted(0.3, (1..3_u8).prop_map(|last| IpAddr::from([10, 0, 0, last])));
    let fields = (principal, "[ab]{1,3}|\\*", any::<bool>(), prop::sample::select(&OPERATIONS[..]), 0..4, host, 0..6);
    fields.prop_map(|(principal, name, is_prefix, operation, effect, host, kind)| Acl {
        principal: Principal::parse(principal).unwrap(),
        resource_type: if kind == 0 { ResourceType::Group } else { ResourceType::Topic },
        pattern_type: if is_prefix && name != "*" { PatternType::Prefixed } else { PatternType::Literal },
        name,
        operation,
        permission: if effect == 0 { Permission::Deny } else { Permission::Allow },
        host,
    })
}

fn any_scope() -> impl Strategy<Value = Scope> {
    let pattern = prop_oneof!["[ab]{1,2}".prop_map(NamePattern::Name), "[ab]{0,2}".prop_map(NamePattern::Prefix)];
    let fields =
        (prop::collection::vec(prop::sample::select(&OPERATIONS[..]), 1..3), prop::collection::vec(pattern, 0..3));
    fields.prop_map(|(actions, topics)| Scope { actions, topics, ..Scope::default() })
}

/// The rules for a topic, as a search through all ACLs.
fn model(acls: &[Acl], operation: Operation, name: &str) -> bool {
    let matching = acls.iter().filter(|acl| {
        let is_named = if acl.pattern_type == PatternType::Prefixed {
            name.starts_with(&acl.name)
        } else {
            acl.name == name || acl.name == "*"
        };
        let is_own = ["User:a", "User:*", "Group:g"].contains(&acl.principal.name())
            && acl.host.is_none_or(|host| host == IpAddr::from([10, 0, 0, 1]));
        is_named && is_own && acl.resource_type == ResourceType::Topic
    });
    let (allowing, denying): (Vec<&Acl>, Vec<&Acl>) = matching.partition(|acl| acl.permission == Permission::Allow);
    allowing.iter().any(|acl| [operation, Operation::All].contains(&acl.operation) || operation == Operation::Describe)
        && !denying.iter().any(|acl| [operation, Operation::All, Operation::Describe].contains(&acl.operation))
}

/// All names of `a`, `b` and `c` with 1 to 4 letters.
fn names() -> Vec<String> {
    let longer = |names: &Vec<String>| {
        Some(names.iter().flat_map(|name| ["a", "b", "c"].map(|letter| format!("{name}{letter}"))).collect())
    };
    std::iter::successors(Some(vec![String::new()]), longer).take(5).flatten().filter(|name| !name.is_empty()).collect()
}

fn token(number: u8, name: &str, parent: Option<u8>, now: i64) -> Token {
    let created_at = Timestamp::from_millis(now);
    let expires_at = Some(Timestamp::from_millis(now + 1_000));
    Token {
        hash: [number; 32],
        kind: TokenKind::Token,
        principal: user(name),
        groups: Vec::new(),
        name: None,
        parent: parent.map(|parent| TokenId::of(&[parent; 32])),
        password: None,
        created_at,
        expires_at,
        scope: None,
        rate: Rate::default(),
        can_mint: true,
    }
}

fn any_change() -> impl Strategy<Value = AccountChange> {
    let name = || prop::sample::select(&["a", "ab"][..]);
    let minted = (0..12_u8, name(), prop::option::of(0..12_u8), 0..2_000_000_i64);
    prop_oneof![
        name().prop_map(|name| AccountChange::PutUser {
            principal: user(name),
            groups: None,
            password: None,
            now: Timestamp::default()
        }),
        name().prop_map(|name| AccountChange::DeleteUser(user(name))),
        minted
            .clone()
            .prop_map(|(number, name, parent, now)| AccountChange::CreateToken(token(number, name, parent, now))),
        minted.prop_map(|(number, name, parent, _)| AccountChange::CreateToken(token(number, name, parent, 0))),
        (0..12_u8).prop_map(|number| AccountChange::RevokeToken(TokenId::of(&[number; 32]))),
        (prop::collection::vec(any_acl(), 0..4), prop::collection::vec(any_acl(), 0..9))
            .prop_map(|(add, remove)| AccountChange::AlterAcls { add, remove }),
        (name(), 0..3_u64).prop_map(|(name, max)| AccountChange::SetQuota(
            user(name),
            Rate { in_flight: NonZeroU64::new(max), ..Rate::default() }
        )),
    ]
}

proptest! {
    /// The index decides as a search through all ACLs does, and the explanation agrees.
    #[test]
    fn the_index_follows_the_model(acls in prop::collection::vec(any_acl(), 0..24)) {
        let accounts = with_acls(acls.clone());
        let subject = subject(&accounts, None);
        let names = names();
        let cases = names.iter().flat_map(|name| OPERATIONS[..4].iter().map(move |operation| (name, *operation)));
        for (name, operation) in cases {
            let expected = model(&acls, operation, name);
            prop_assert_eq!(subject.operations(&accounts, Resource::topic(name)).has(operation), expected, "{} {:?}", name, operation);
            let reason = subject.explain(&accounts, operation, Resource::topic(name)).reason;
            prop_assert_eq!(reason == AccessReason::Allowed, expected);
        }
        for prefix in ["", "a", "ab", "bba"] {
            let expected =
                names.iter().filter(|name| name.starts_with(prefix)).all(|name| model(&acls, Operation::Read, name));
            prop_assert_eq!(subject.reads_all(&accounts, prefix), expected, "{}", prefix);
        }
        let mut listed: Vec<&Acl> = Vec::new();
        while let Some(next) = accounts.acls().list(None, listed.last().copied()).next() {
            listed.push(next);
        }
        prop_assert_eq!(listed.len(), accounts.acls().count());
        prop_assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(&acls));
    }

    /// A scope that is accepted as a subset allows nothing that its parent does not.
    #[test]
    fn subsets_allow_no_more(parent in any_scope(), child in any_scope()) {
        let is_subset = names()
            .iter()
            .all(|name| parent.operations(Resource::topic(name)).covers(child.operations(Resource::topic(name))));
        prop_assert!(parent.exceeded_by(&child).is_some() || is_subset);
        prop_assert_eq!(parent.exceeded_by(&parent), None);
    }

    /// The changed records restore the same accounts, and no token outlives its parent.
    #[test]
    fn records_restore_the_accounts(changes in prop::collection::vec(any_change(), 0..40)) {
        let mut accounts = Accounts::default();
        let mut stored = BTreeMap::new();
        for change in &changes {
            let Ok((next, keys)) = accounts.apply(change) else { continue };
            accounts = next;
            let encode = |key: &[u8]| accounts.record(key).map(|record| serde_json::to_vec(&record).unwrap());
            stored.extend(keys.iter().map(|key| (key.clone(), encode(key))));
            let mut restored = Accounts::default();
            stored.values().flatten().for_each(|bytes| restored.restore(serde_json::from_slice(bytes).unwrap()));
            prop_assert_eq!(&restored, &accounts);
            let present = stored.iter().filter(|(_, record)| record.is_some()).map(|(key, _)| key.clone());
            prop_assert_eq!(BTreeSet::from_iter(accounts.keys()), present.collect());
            let mut parents = accounts.tokens(None, None).filter_map(|token| token.parent);
            prop_assert!(parents.all(|parent| accounts.token(parent).is_some()));
        }
    }
}

/// Expired tokens are removed by later ones, chains of tokens end, and a revoked token mints nothing.
#[test]
fn tokens_are_bounded() {
    let create =
        |accounts: &Accounts, token| accounts.apply(&AccountChange::CreateToken(token)).map(|(accounts, _)| accounts);
    let chain = (0..8_u8).fold(Accounts::default(), |all, n| create(&all, token(n, "a", n.checked_sub(1), 0)).unwrap());
    assert_eq!(create(&chain, token(8, "a", Some(7), 0)), Err(AccountRejection::TooManyGenerations));
    assert_eq!(create(&chain, token(8, "a", Some(9), 0)), Err(AccountRejection::OriginRevoked));
    let count = |now| create(&chain, token(8, "b", None, now)).unwrap().tokens(None, None).count();
    assert_eq!([600_999, 601_000].map(count), [9, 1]);
    let heavy = Token { name: Some("x".repeat(64 << 20)), ..token(8, "a", None, 0) };
    let full = create(&chain, heavy).unwrap();
    assert_eq!(
        ["a", "b"].map(|name| create(&full, token(9, name, None, 0)).err()),
        [Some(AccountRejection::TooManyTokens), None]
    );
}

/// A user's last token exceeded the limit, and comes first in the export. All parts are still accepted, once each and
/// in order.
#[test]
fn every_export_can_be_imported() {
    let apply = |accounts: &Accounts, change| accounts.apply(&change).map(|(accounts, _)| accounts);
    let heavy = Token { name: Some("x".repeat(64 << 20)), ..token(2, "a", None, 0) };
    let tokens = [token(3, "a", None, 0), token(1, "a", Some(3), 0), heavy];
    let source = tokens
        .into_iter()
        .fold(Accounts::default(), |all, token| apply(&all, AccountChange::CreateToken(token)).unwrap());
    let part = |first: u32| {
        let entries = Vec::from_iter(source.export().nth(first as usize));
        AccountChange::Import(ImportPart { export_id: uuid::Uuid::nil(), first, is_last: first == 2, entries })
    };

    assert_eq!(apply(&Accounts::default(), part(1)).err(), Some(AccountRejection::ImportHasGap));
    let restored = [0, 1, 0, 2].into_iter().fold(Accounts::default(), |all, first| apply(&all, part(first)).unwrap());
    assert!(restored.export().eq(source.export()));
}

/// Minting a token and using a ticket wake no subscription. A revocation does.
#[test]
fn only_changes_of_permissions_begin_a_revision() {
    let ticket = Token {
        kind: TokenKind::Ticket { path: "/".to_owned(), redeem_by: Timestamp::from_millis(9) },
        ..token(2, "a", Some(1), 0)
    };
    let [revoke, redeem] = [1, 2].map(|number| AccountChange::RevokeToken(TokenId::of(&[number; 32])));
    let mut accounts = Accounts::default();
    let is_kept =
        [AccountChange::CreateToken(token(1, "a", None, 0)), AccountChange::CreateToken(ticket), redeem, revoke].map(
            |change| {
                let before = accounts.revision.clone();
                accounts = accounts.apply(&change).unwrap().0;
                accounts.revision.is(&before)
            },
        );
    assert_eq!(is_kept, [true, true, true, false]);
}

/// The stored form of changes and records does not change.
#[test]
fn accounts_keep_their_bytes() {
    let acl = concat!(
        r#"{"principal":"User:a","resource_type":"topic","pattern_type":"prefixed","name":"t","#,
        r#""operation":"alter_configs","permission":"deny","host":"::1"}"#
    );
    let hash = format!("{:?}", [1; 32]).replace(' ', "");
    let salt = format!("{:?}", [2; 16]).replace(' ', "");
    let scram =
        format!(r#"{{"mechanism":"sha256","salt":{salt},"iterations":4096,"stored_key":{hash},"server_key":{hash}}}"#);
    let password = format!(r#"{{"id":{salt},"is_hashed_by_node":true,"credentials":[{scram}]}}"#);
    let change = format!(r#"{{"set":[{scram}],"delete":["sha512"]}}"#);
    let token = [
        &format!(r#"{{"hash":{hash},"kind":{{"ticket":{{"path":"/","redeem_by":3}}}},"principal":"User:a","groups":["Group:g"],"#),
        &format!(r#""name":"n","parent":7,"password":{salt},"created_at":1,"expires_at":2,"#),
        r#""scope":{"actions":["read"],"topics":[{"name":"t"}],"groups":[{"prefix":"g"}],"cluster":true},"#,
        r#""rate":{"requests_per_second":1,"bytes_in_per_second":2,"bytes_out_per_second":3,"in_flight":4},"can_mint":false}"#,
    ]
    .concat();
    for json in [
        format!(r#"{{"put_user":{{"principal":"User:a","groups":["Group:g"],"password":{password},"now":5}}}}"#),
        format!(r#"{{"alter_scram":{{"principal":"User:a","change":{change},"new_id":{salt},"now":5}}}}"#),
        r#"{"delete_user":"User:a"}"#.to_owned(),
        format!(r#"{{"create_admin":{{"key":{token},"is_first":true}}}}"#),
        format!(r#"{{"create_token":{token}}}"#),
        format!(
            r#"{{"create_token":{}}}"#,
            token.replace(r#""ticket":{"path":"/","redeem_by":3}"#, r#""reusable_ticket":{"path":"/"}"#)
        ),
        r#"{"revoke_token":7}"#.to_owned(),
        format!(r#"{{"alter_acls":{{"add":[{acl}],"remove":[]}}}}"#),
        r#"{"set_quota":["User:*",{"in_flight":4}]}"#.to_owned(),
    ] {
        assert_eq!(serde_json::to_string(&serde_json::from_str::<AccountChange>(&json).unwrap()).unwrap(), json);
    }
    for (json, key) in [
        (format!(r#"{{"user":{{"principal":"User:a","password":{password},"created_at":5}}}}"#), "uUser:a"),
        (format!(r#"{{"token":{token}}}"#), "t0101010101010101"),
        (format!(r#"{{"acls":[{acl}]}}"#), "aUser:a\0tpt"),
        (r#"{"quota":["User:*",{"in_flight":4}]}"#.to_owned(), "qUser:*"),
    ] {
        let mut accounts = Accounts::default();
        accounts.restore(serde_json::from_str::<AccountRecord>(&json).unwrap());
        assert_eq!(serde_json::to_string(&accounts.record(key.as_bytes()).unwrap()).unwrap(), json);
    }
}

/// Over time a rate admits its number of requests and one burst. A refusal by one meter uses up nothing in another.
#[test]
fn meters_keep_their_rates() {
    let all = Meters::default();
    let ms = Duration::from_millis;
    let meter = |owner: &str, rate| all.of(owner.to_owned(), rate, Duration::ZERO);
    let requests = |max| Rate { requests_per_second: NonZeroU64::new(max), ..Rate::default() };
    let chain = quota::MeterChain::from([meter("user", requests(100)), meter("token", requests(10))]);
    assert_eq!((0..=10_000).filter(|now| admit(&chain, ms(*now), Ordinary, false).is_ok()).count(), 110);
    assert_eq!(
        admit(&chain, ms(10_000), Ordinary, false).unwrap_err(),
        Refusal { retry_after: ms(100), quota: QuotaKind::Requests }
    );
    assert_eq!((0..200).filter(|_| admit(&chain[..1].into(), ms(10_000), Ordinary, false).is_ok()).count(), 99);

    let bytes = quota::MeterChain::from([meter(
        "user",
        Rate { bytes_in_per_second: NonZeroU64::new(1_000), in_flight: NonZeroU64::new(1), ..Rate::default() },
    )]);
    assert_eq!(
        [Direction::Out, Direction::In].map(|direction| charge(&bytes, ms(0), direction, 5_000)),
        [ms(0), ms(4_000)]
    );
    assert_eq!(
        admit(&bytes, ms(1_000), Ordinary, true).unwrap_err(),
        Refusal { retry_after: ms(3_000), quota: QuotaKind::BytesIn }
    );
    let held = admit(&bytes, ms(4_000), Ordinary, true).unwrap();
    assert_eq!(admit(&bytes, ms(4_000), Ordinary, true).unwrap_err().quota, QuotaKind::InFlight);
    drop(held);
    assert!(admit(&bytes, ms(4_000), Ordinary, true).is_ok());
}

/// Commits and aborts pass a quota that is used up. They delay the next request, and a flood of them is refused.
#[test]
fn endings_overdraw_a_quota() {
    let one = NonZeroU64::new(1);
    for rate in [Rate { requests_per_second: one, ..Rate::default() }, Rate { in_flight: one, ..Rate::default() }] {
        let chain = quota::MeterChain::from([Meters::default().of("user".to_owned(), rate, Duration::ZERO)]);
        let first = admit(&chain, Duration::ZERO, Ordinary, true).unwrap();
        let endings = Vec::from_iter((0..200).filter_map(|_| admit(&chain, Duration::ZERO, Ending, true).ok()));
        assert_eq!(endings.len(), 100);

        drop(first);
        assert!(admit(&chain, Duration::from_secs(100), Ordinary, true).is_err());
    }
}

/// A flood of refusals is cut off, and neither delays nor pushes out a change.
#[test]
fn the_audit_queue_prefers_changes() {
    let queue = audit::AuditQueue::default();
    (0..2_000).for_each(|ms| queue.push(AuditKind::Refusal, &ms.to_string(), Duration::from_millis(ms), || vec![0]));
    queue.push(AuditKind::Change, "a", Duration::from_millis(1_999), || vec![1]);
    let taken = [0, 1, 2].map(|_| queue.take().map(|(kind, events)| (kind, events.len())));
    assert_eq!(taken, [Some((AuditKind::Change, 1)), Some((AuditKind::Refusal, 200)), None]);
}
