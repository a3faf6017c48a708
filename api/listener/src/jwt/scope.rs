//! Derives a scope from a JWT's claims, so that each user of an identity provider can use only their own record keys.
//!
//! A claim's value must not be able to reach another user's keys. With the template `user/{sub}/*`, the user `ann/x`
//! would get a part of the keys of `ann`, so a value that contains a separator is rejected. With the two templates
//! `{sub}/*` and `room/{rooms}/*`, the user `room` would get all rooms, so such a configuration is rejected.

use serde_json::Value;
use tidegate_model::security::{NamePattern, Operation, Scope};

use super::token::JwtError;

const VALUE_BYTES_MAX: usize = 255;
const PATTERNS_MAX: usize = 256;

/// The scope that all tokens of an issuer get, with placeholders for their claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScopeTemplate {
    actions: Vec<Operation>,
    keys: Vec<KeyTemplate>,
}

/// A key or a key prefix, written as `before{claim}after`. A prefix also ends with `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct KeyTemplate {
    before: String,
    claim: String,
    after: String,
    is_prefix: bool,
}

impl KeyTemplate {
    fn parse(text: &str) -> Result<Self, String> {
        let body = text.strip_suffix('*').unwrap_or(text);
        let is_prefix = body.len() < text.len();
        let malformed = || format!("scope.keys: '{text}' must name exactly one claim, as in user/{{sub}}/*");
        let (before, rest) = body.split_once('{').ok_or_else(malformed)?;
        let (claim, after) = rest.split_once('}').ok_or_else(malformed)?;
        if claim.is_empty() || [before, claim, after].iter().any(|part| part.contains(['{', '}'])) {
            return Err(malformed());
        }
        if is_prefix && after.is_empty() {
            return Err(format!(
                "scope.keys: '{text}' needs a separator, such as /, before the *; otherwise ann could use the keys of \
                 anna"
            ));
        }
        Ok(Self { before: before.to_owned(), claim: claim.to_owned(), after: after.to_owned(), is_prefix })
    }

    /// Whether a value in this template could produce a key that belongs to another value in `other`.
    fn reaches(&self, other: &Self) -> bool {
        other.before.starts_with(&self.before) && (self.before != other.before || self.claim != other.claim)
    }

    fn with(&self, value: &str) -> NamePattern {
        let text = format!("{}{value}{}", self.before, self.after);
        if self.is_prefix { NamePattern::Prefix(text) } else { NamePattern::Name(text) }
    }
}

impl ScopeTemplate {
    /// Parses an issuer's `scope.keys` and `scope.actions`. Returns `None` if `keys` is empty.
    ///
    /// # Errors
    /// The first problem, as a sentence that begins with `scope.keys` or `scope.actions`.
    pub fn parse(keys: &[String], actions: &[String]) -> Result<Option<Self>, String> {
        let allowed = [Operation::Read, Operation::Write, Operation::Delete];
        let actions: Option<Vec<Operation>> =
            actions.iter().map(|name| allowed.into_iter().find(|action| action.as_str() == name.as_str())).collect();
        let Some(actions) = actions.filter(|actions| !actions.is_empty()) else {
            return Err("scope.actions: list one or more of read, write and delete".to_owned());
        };
        let keys = keys.iter().map(|text| KeyTemplate::parse(text)).collect::<Result<Vec<_>, _>>()?;
        if keys.iter().any(|key| keys.iter().any(|other| key.reaches(other))) {
            return Err("scope.keys: two templates can produce the same key; start each with its own text, such as \
                        user/ and room/"
                .to_owned());
        }
        Ok((!keys.is_empty()).then_some(Self { actions, keys }))
    }

    /// Whether a template uses this claim.
    pub(super) fn uses(&self, claim: &str) -> bool {
        self.keys.iter().any(|key| key.claim == claim)
    }

    /// Builds a token's scope. `values_of` returns a claim's values, or `None` if the token lacks the claim. The scope
    /// covers all topics, because ACLs decide which topics the user may access.
    pub(super) fn fill<'v>(&self, values_of: impl Fn(&str) -> Option<&'v [Value]>) -> Result<Scope, JwtError> {
        let mut keys = Vec::new();
        for template in &self.keys {
            let values = values_of(&template.claim)
                .ok_or(JwtError::Invalid("the token lacks a claim that the issuer's scope.keys names"))?;
            if keys.len() + values.len() > PATTERNS_MAX {
                return Err(JwtError::Invalid("the token's claims name more than 256 keys"));
            }
            let texts: Option<Vec<&str>> =
                values.iter().map(|value| value.as_str().filter(|text| self.accepts(text))).collect();
            let mut texts = texts.ok_or(JwtError::Invalid(
                "a claim that the issuer's scope.keys names is not a valid name, or contains a separator",
            ))?;
            // A renewed token must have an equal scope, even if the provider lists the values in another order.
            texts.sort_unstable();
            texts.dedup();
            keys.extend(texts.into_iter().map(|text| template.with(text)));
        }
        let topics = vec![NamePattern::Prefix(String::new())];
        Ok(Scope { actions: self.actions.clone(), topics, keys: Some(keys), ..Scope::default() })
    }

    /// Whether a claim's value may become part of a key. A separator is the first character after any placeholder.
    fn accepts(&self, value: &str) -> bool {
        let mut separators = self.keys.iter().filter_map(|key| key.after.chars().next());
        (1..=VALUE_BYTES_MAX).contains(&value.len())
            && !value.contains(char::is_control)
            && !separators.any(|separator| value.contains(separator))
    }
}
