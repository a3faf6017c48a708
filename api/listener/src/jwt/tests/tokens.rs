//! Tests which tokens are accepted, and which principal they identify.

use super::*;

/// Each claim is checked, at both sides of its limit.
#[tokio::test]
async fn claims_decide() {
    let key = Signer::new("a");
    let provider = Provider::start(&[key.jwk()]).await;
    let issuers = provider.issuers(provider.config());
    let many = |count: usize| (0..count).map(|number| number.to_string()).collect::<Vec<_>>();
    for (changes, expected) in [
        (json!({}), "corp/alice []"),
        (json!({"iss": null}), "(iss)"),
        (json!({"iss": format!("{ISSUER}/")}), "(iss)"),
        (json!({"iss": [ISSUER]}), "(iss)"),
        (json!({"aud": ["account", "tidegate"]}), "corp/alice"),
        (json!({"aud": "tidegate2"}), "(aud)"),
        (json!({"aud": []}), "(aud)"),
        (json!({"aud": null}), "(aud)"),
        (json!({"exp": null}), "(exp)"),
        (json!({"exp": "1900000000"}), "(exp)"),
        (json!({"exp": -1}), "(exp)"),
        (json!({"exp": NOW * 1000}), "(exp)"),
        (json!({"exp": NOW - 60}), "Expired"),
        (json!({"exp": 1_799_999_940.5}), "corp/alice"),
        (json!({"nbf": NOW + 60}), "corp/alice"),
        (json!({"nbf": NOW + 61}), "not valid yet"),
        (json!({"nbf": "now"}), "(nbf) is not a time"),
        (json!({"sub": null}), "principal claim"),
        (json!({"sub": 7}), "principal claim"),
        (json!({"sub": ""}), "principal claim"),
        (json!({"sub": "*"}), "principal claim"),
        (json!({"sub": "a\nb"}), "principal claim"),
        (json!({"sub": "a\u{85}b"}), "principal claim"),
        (json!({"sub": "é".repeat(128)}), "principal claim"),
        (json!({"sub": "x".repeat(255)}), "corp/xxx"),
        (json!({"groups": ["b", "a", "b"]}), r#"["corp/a", "corp/b"]"#),
        (json!({"groups": "a b"}), r#"["corp/a b"]"#),
        (json!({"groups": ["a", "*"]}), "groups is not a valid name"),
        (json!({"groups": ["a", 1]}), "groups is not a valid name"),
        (json!({"groups": {"a": 1}}), "groups is not a valid name"),
        (json!({"groups": many(256)}), "corp/255"),
        (json!({"groups": many(257)}), "more than 256 groups"),
        (json!({"filler": "x".repeat(12_000)}), "corp/alice"),
        (json!({"filler": "x".repeat(12_200)}), "longer than 16384 bytes"),
    ] {
        let found = words(issuers.verify(&key.sign(&json!({}), &changes)).await);
        assert!(found.contains(expected), "{changes}: {found}");
    }
}

/// The configuration selects the claims and the prefix.
#[test]
fn claims_are_found() {
    let nested = json!({"realm": {"roles": ["r"]}, "https://example.org/roles": ["u"], "clients": {"a.b": {"roles": ["c"]}}, "groups": "g"});
    for (principal, groups, changes, expected) in [
        ("sub", Some("realm.roles"), &nested, r#"alice ["r"]"#),
        ("sub", Some("https://example.org/roles"), &nested, r#"alice ["u"]"#),
        ("sub", Some("clients.a.b.roles"), &nested, r#"alice ["c"]"#),
        ("sub", Some("realm.none"), &nested, "alice []"),
        ("sub", None, &nested, "alice []"),
        ("user.name", None, &json!({"user": {"name": "bob"}}), "bob []"),
        ("email", None, &json!({"email": "a@b"}), "a@b []"),
        ("email", None, &json!({"email": "a@b", "email_verified": true}), "a@b []"),
        (
            "email",
            None,
            &json!({"email": "a@b", "email_verified": false}),
            r#"Invalid("the token's email address is not verified")"#,
        ),
    ] {
        let principal_claim = principal.to_owned();
        let groups_claim = groups.map(str::to_owned);
        let config = IssuerConfig { principal_claim, groups_claim, prefix: String::new(), ..config() };
        assert_eq!(words(Claims::of(&claims(changes), &config).map(|claims| claims.caller)), expected);
    }
}

/// A claim's values become keys and prefixes. A value that could reach another user's keys is rejected.
#[test]
fn claims_give_the_scope() {
    let templates = ["user/{sub}", "user/{sub}/*", "room/{app.rooms}:*", "mail/{email}"].map(str::to_owned);
    let config = IssuerConfig { scope: ScopeTemplate::parse(&templates, &["read".to_owned()]).unwrap(), ..config() };
    let rooms = |rooms: Value| json!({"app": {"rooms": rooms}});
    let own = r#"[Name("user/alice"), Prefix("user/alice/"), Name("mail/a@b")]"#;
    for (changes, expected) in [
        (json!({}), own),
        (rooms(json!(["b", "a", "b"])), r#"/"), Prefix("room/a:"), Prefix("room/b:"), Name"#),
        (rooms(json!("*")), r#"Prefix("room/*:")"#),
        (rooms(json!(["a:b"])), "separator"),
        (json!({"sub": "alice/x"}), "separator"),
        (rooms(json!([""])), "not a valid name"),
        (rooms(json!([1])), "not a valid name"),
        (rooms(json!(vec!["a"; 256])), "more than 256 keys"),
        (rooms(Value::Null), "lacks a claim"),
        (json!({"app": null}), "lacks a claim"),
        (json!({"email_verified": false}), "not verified"),
    ] {
        let payload = changed(claims(&json!({"app": {"rooms": []}, "email": "a@b"})), &changes);
        let found = format!("{:?}", Claims::of(&payload, &config).map(|claims| claims.caller.scope.unwrap().keys));
        assert!(found.contains(expected), "{changes}: {found}");
    }
}

/// Only a published key with an allowed algorithm counts.
#[tokio::test]
async fn headers_and_signatures_decide() {
    let first = Signer::new("first");
    let key = Signer::new("a");
    let forger = Signer::new("a");
    let provider = Provider::start(&[first.jwk(), key.jwk()]).await;
    provider.answer("/forged", 200, &json!({"keys": [forger.jwk()]}).to_string());
    let issuers = provider.issuers(provider.config());
    for (signer, header, expected) in [
        (&key, json!({"kid": null}), "corp/alice"),
        (&key, json!({"typ": "at+jwt", "other": [1]}), "corp/alice"),
        (&key, json!({"kid": "first"}), "signature is wrong"),
        (&key, json!({"kid": "b"}), "does not publish"),
        (&key, json!({"kid": 1}), "not a signed JWT"),
        (&key, json!({"alg": "none"}), "(alg)"),
        (&key, json!({"alg": null}), "(alg)"),
        (&key, json!({"alg": "HS256"}), "(alg)"),
        (&key, json!({"alg": "ES384"}), "(alg)"),
        (&key, json!({"alg": "RS256"}), "does not publish"),
        (&key, json!({"crit": ["other"], "other": 1}), "(crit)"),
        (&forger, json!({}), "signature is wrong"),
        (&forger, json!({"kid": null, "jwk": forger.jwk()}), "does not publish"),
        (&forger, json!({"jku": format!("{}/forged", provider.url)}), "signature is wrong"),
    ] {
        let found = words(issuers.verify(&signer.sign(&header, &json!({}))).await);
        assert!(found.contains(expected), "{header}: {found}");
    }
    assert_outcome(issuers.verify(&forger.sign(&json!({}), &json!({"exp": 1}))).await, "signature is wrong");
    let token = key.token();
    let unsigned = token.rsplit_once('.').unwrap().0;
    for malformed in
        ["", "..", "e30.W10.", unsigned, &format!("{unsigned}."), &format!("{token}."), &format!("{token}.a.b")]
    {
        assert_outcome(issuers.verify(malformed).await, "Invalid");
    }
}

/// A key that does not fit is skipped, and the other keys still count.
#[test]
fn keys_must_fit() {
    let key = Signer::new("a");
    let (signed, _) = token::parse(&key.token()).unwrap();
    let rsa = |bytes: usize| json!({"kty": "RSA", "n": URL_SAFE_NO_PAD.encode([vec![0], vec![255; bytes]].concat()), "e": "AQAB"});
    for (changes, is_usable, has_signed) in [
        (json!({"use": "sig", "alg": "ES256", "key_ops": ["verify"]}), true, true),
        (json!({"kid": null}), true, true),
        (json!({"kid": "b"}), true, false),
        (json!({"use": "enc"}), false, false),
        (json!({"key_ops": ["deriveKey"]}), false, false),
        (json!({"alg": "ES384"}), false, false),
        (json!({"alg": "ECDH-ES"}), false, false),
        (json!({"crv": "secp256k1"}), false, false),
        (json!({"y": null}), false, false),
        (json!({"kty": "oct", "k": "AAAA"}), false, false),
        (json!({"kty": "OKP", "crv": "Ed25519", "x": "AAAA"}), false, false),
        (rsa(128), false, false),
        (rsa(256), true, false),
        (rsa(512), true, false),
    ] {
        let keys = KeySet::parse(&json!({"keys": [7, {"kty": "AKP"}, changed(key.jwk(), &changes)]})).unwrap();
        assert_eq!((keys.count() == 1, keys.signer(&signed).unwrap().is_some()), (is_usable, has_signed), "{changes}");
    }
    assert_eq!(KeySet::parse(&json!({"keys": vec![key.jwk(); 256]})).unwrap().candidates(&signed).count(), 4);
}

/// One issuer's key does not sign for another issuer.
#[tokio::test]
async fn issuers_are_separate() {
    let ours = Signer::new("a");
    let theirs = Signer::new("a");
    let provider = Provider::start(&[ours.jwk()]).await;
    let other = Provider::start(&[theirs.jwk()]).await;
    let second = IssuerConfig { issuer: "jobs".to_owned(), prefix: "ci/".to_owned(), ..other.config() };
    let issuers = Issuers::new(vec![provider.config(), second], provider.clock.clone()).unwrap();
    assert_outcome(issuers.verify(&ours.token()).await, "corp/alice");
    assert_outcome(issuers.verify(&theirs.sign(&json!({}), &json!({"iss": "jobs"}))).await, "ci/alice");
    assert_outcome(issuers.verify(&theirs.token()).await, "signature is wrong");
}

/// A cached token needs no signature check, so a full queue refuses only other tokens. It ends at `expires_at`.
#[tokio::test]
async fn cached_tokens_pass_a_full_queue_and_expire() {
    let key = Signer::new("a");
    let provider = Provider::start(&[key.jwk()]).await;
    let issuers = provider.issuers(provider.config());
    let token = key.token();
    assert_eq!(issuers.verify(&token).await.unwrap().expires_at.millis(), (NOW + 660) * 1000);
    let _all = issuers.queued_checks.admit(QUEUED_CHECKS_MAX).unwrap();
    assert_outcome(issuers.verify(&key.sign(&json!({}), &json!({"sub": "bob"}))).await, "Unavailable");
    provider.clock.advance(Duration::from_millis(659_999));
    assert_outcome(issuers.verify(&token).await, "corp/alice");
    provider.clock.advance(Duration::from_millis(1));
    assert_outcome(issuers.verify(&token).await, "Expired");
}

/// The cache drops the tokens that are not used.
#[test]
fn the_cache_is_bounded() {
    let large = claims(&json!({"groups": (0..256).map(|number| format!("{number:255}")).collect::<Vec<_>>()}));
    let entry = Arc::new(Entry { issuer: 0, key: [0; 32], claims: Claims::of(&large, &config()).unwrap() });
    let mut cache = Cache::default();
    for number in 0..=255 {
        cache.insert([number; 32], Arc::clone(&entry));
        assert!(cache.get(&[0; 32]).is_some());
    }
    assert!(cache.get(&[1; 32]).is_none() && Arc::strong_count(&entry) < 110);
}
