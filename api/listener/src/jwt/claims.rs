//! Validates a JWT's claims: its audience, its validity period, and the principal and groups that it identifies.

use std::time::Duration;

use serde_json::Value;
use tidegate_model::security::Scope;
use tidegate_types::Timestamp;

use super::config::IssuerConfig;
use super::token::JwtError;

const NAME_BYTES_MAX: usize = 255;
/// The maximum number of user groups in a JWT. A token with more is rejected, because ignoring some of its groups could
/// bypass an ACL that denies access to one of them.
const GROUPS_MAX: usize = 256;
/// The upper bound for time claims: the start of the year 10000, in seconds. A larger value is rejected, because it was
/// probably given in milliseconds by mistake.
const SECONDS_MAX: f64 = 253_402_300_800.0;

/// The caller that a valid token names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verified {
    /// The user name: the issuer's configured prefix followed by the principal claim, without `User:`.
    pub name: String,
    /// The user's group names, each with the issuer's configured prefix and without `Group:`. Sorted and deduplicated.
    pub groups: Vec<String>,
    /// The scope that the issuer's configuration derives from the claims, if any.
    pub scope: Option<Scope>,
    /// The first moment at which the token is refused: `exp` plus the clock skew.
    pub expires_at: Timestamp,
}

/// A token's identity and validity period, extracted as the issuer's configuration specifies.
#[derive(Debug)]
pub(super) struct Claims {
    pub(super) caller: Verified,
    /// The time from which the token is accepted: its `nbf` claim minus the allowed clock skew.
    not_before: Option<Timestamp>,
}

impl Claims {
    /// Runs all checks on the payload that do not depend on the current time.
    pub(super) fn of(payload: &Value, config: &IssuerConfig) -> Result<Self, JwtError> {
        check_audience(payload, config)?;
        let skew = i64::try_from(config.clock_skew.as_millis()).unwrap_or(i64::MAX);
        let end = millis(&payload["exp"]).ok_or(JwtError::Invalid("the token has no valid expiry (exp)"))?;
        let start = payload
            .get("nbf")
            .map(|start| millis(start).ok_or(JwtError::Invalid("the token's start (nbf) is not a time")));
        let not_before = start.transpose()?.map(|start| Timestamp::from_millis(start.saturating_sub(skew)));

        let name = find(payload, &config.principal_claim).and_then(|claim| prefixed(claim, config));
        let name = name.ok_or(JwtError::Invalid("the token's principal claim is missing or not a valid name"))?;
        // Some providers let users enter any email address without verifying it.
        if (config.principal_claim == "email" || config.scope.as_ref().is_some_and(|scope| scope.uses("email")))
            && payload.get("email_verified").is_some_and(|is| *is != true && *is != "true")
        {
            return Err(JwtError::Invalid("the token's email address is not verified"));
        }
        let groups = groups(payload, config)?;
        let values_of = |path: &str| find(payload, path).filter(|claim| !claim.is_null()).map(items);
        let scope = config.scope.as_ref().map(|scope| scope.fill(values_of)).transpose()?;
        Ok(Self {
            caller: Verified { name, groups, scope, expires_at: Timestamp::from_millis(end.saturating_add(skew)) },
            not_before,
        })
    }

    /// The caller, if the token is valid at the time `now`.
    pub(super) fn at(&self, now: Timestamp) -> Result<Verified, JwtError> {
        if now >= self.caller.expires_at {
            return Err(JwtError::Expired);
        }
        if self.not_before.is_some_and(|start| now < start) {
            return Err(JwtError::Invalid("the token is not valid yet (nbf)"));
        }
        Ok(self.caller.clone())
    }
}

fn check_audience(payload: &Value, config: &IssuerConfig) -> Result<(), JwtError> {
    let is_own = |claim: &Value| items(claim).iter().any(|audience| config.audience.iter().any(|own| audience == own));

    // A token that is meant for another service is refused, whichever claim is configured (RFC 7519, 4.1.3).
    if payload.get("aud").is_some_and(|claim| !is_own(claim)) {
        return Err(JwtError::Invalid("the token's audience (aud) is not this cluster"));
    }

    match find(payload, &config.audience_claim) {
        Some(claim) if is_own(claim) => Ok(()),
        Some(_) => Err(JwtError::Invalid("the token's audience claim is not this cluster")),
        None => Err(JwtError::Invalid(
            "the token has no audience (aud), or lacks the claim that the issuer's audience.claim names",
        )),
    }
}

/// Whether a token says that the claim at `path` has to be fetched from elsewhere.
///
/// `_claim_names` is from OpenID Connect Core 1.0, 5.6.2. `hasgroups` is from the access token claims reference of
/// Microsoft Entra.
fn is_elsewhere(payload: &Value, path: &str) -> bool {
    let contains_path =
        |name: &String| path.strip_prefix(name.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    let is_distributed = payload["_claim_names"].as_object().is_some_and(|names| names.keys().any(contains_path));
    let has_groups = payload.get("hasgroups").is_some_and(|has| *has != false && *has != "false");
    is_distributed || (path == "groups" && has_groups)
}

fn groups(payload: &Value, config: &IssuerConfig) -> Result<Vec<String>, JwtError> {
    // Without its groups, the caller would evade an ACL that denies one of them.
    if config.groups_claim.as_ref().is_some_and(|path| is_elsewhere(payload, path)) {
        return Err(JwtError::Invalid("the issuer has left the groups out of the token (_claim_names or hasgroups)"));
    }

    let groups = config.groups_claim.as_ref().and_then(|path| find(payload, path)).map_or(&[][..], items);
    if groups.len() > GROUPS_MAX {
        return Err(JwtError::Invalid("the token has more than 256 groups"));
    }
    let groups: Option<Vec<_>> = groups.iter().map(|group| prefixed(group, config)).collect();
    let mut groups = groups.ok_or(JwtError::Invalid("one of the token's groups is not a valid name"))?;
    groups.sort_unstable();
    groups.dedup();
    Ok(groups)
}

/// The items of a claim that is a list or a single value.
fn items(claim: &Value) -> &[Value] {
    match claim {
        Value::Null => &[],
        Value::Array(items) => items,
        one => std::slice::from_ref(one),
    }
}

/// Converts a time claim from seconds since 1970, which may have a fraction, to milliseconds.
fn millis(claim: &Value) -> Option<i64> {
    let seconds = claim.as_f64().filter(|seconds| *seconds < SECONDS_MAX)?;
    i64::try_from(Duration::try_from_secs_f64(seconds).ok()?.as_millis()).ok()
}

/// Looks up a claim by its dotted path. A name may itself contain dots, as `https://example.org/roles` does.
fn find<'v>(object: &'v Value, path: &str) -> Option<&'v Value> {
    object
        .get(path)
        .or_else(|| path.match_indices('.').find_map(|(at, _)| find(object.get(&path[..at])?, &path[at + 1..])))
}

/// Prepends the issuer's prefix to the claim, if the claim is a valid name. `*` is not a valid name, because it matches
/// everyone in ACLs.
fn prefixed(claim: &Value, config: &IssuerConfig) -> Option<String> {
    let is_name =
        |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len()) && *name != "*" && !name.contains(char::is_control);
    claim.as_str().filter(is_name).map(|name| format!("{}{name}", config.prefix))
}
