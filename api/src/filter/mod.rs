//! Server-side record filters: by key, by headers, by text, and by CEL expression. A record must match all conditions.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use regex::bytes::{Regex, RegexBuilder};
use tidegate_cluster::expression::{Expression, TooExpensive};
use tidegate_cluster::{Gateway, Limit, LimitKind, Permit};
use tidegate_types::record::schedule::Schedule;
use tidegate_types::{Clock, PartitionIndex, Record};

use crate::error::ApiError;

/// The time limit for filtering records in one go. The scan then returns, so that other work can use the thread.
pub(crate) const SCAN_TIME: Duration = Duration::from_millis(100);
const HEADERS_MAX: usize = 32;
const TEXT_CHARACTERS_MAX: usize = 256;
/// The memory limit of the compiled regular expression for a text search.
const TEXT_BYTES: usize = 256 << 10;

/// The filter conditions of a request, before validation.
#[derive(Debug, Default)]
pub(crate) struct FilterFields {
    pub(crate) key: Option<String>,
    pub(crate) key_prefix: Option<String>,
    pub(crate) contains: Option<String>,
    /// The headers that a record must have, each as `name:value`.
    pub(crate) header: Option<Vec<String>>,
    pub(crate) filter: Option<String>,
    pub(crate) skip_expired: Option<bool>,
}

/// Declares a request type that has the fields of [`FilterFields`] in the place of `..FilterFields`. The first argument
/// is utoipa's attribute: `param` for a query, `schema` for JSON.
///
/// `#[serde(flatten)]` would hide unknown fields and parameters from the checks that refuse them.
macro_rules! with_filter_fields {
    (
        $utoipa:ident;
        $(#[$($attribute:tt)*])*
        $visibility:vis struct $name:ident {
            $($(#[$($field_attribute:tt)*])* $field_visibility:vis $field:ident: $field_type:ty,)*
            ..FilterFields,
            $($later_fields:tt)*
        }
    ) => {
        $(#[$($attribute)*])*
        $visibility struct $name {
            $($(#[$($field_attribute)*])* $field_visibility $field: $field_type,)*
            /// Only records with this key.
            #[$utoipa(nullable = false)]
            key: Option<String>,
            /// Only records whose key starts with this text.
            #[$utoipa(nullable = false)]
            key_prefix: Option<String>,
            /// Only records whose key, value or header values contain this text, ignoring case.
            #[$utoipa(nullable = false, max_length = 256)]
            contains: Option<String>,
            /// Only records with all of these headers, each given as `name:value`.
            #[$utoipa(nullable = false, max_items = 32)]
            header: Option<Vec<String>>,
            /// Only records for which this CEL expression is true, such as `value.total > 100`.
            #[$utoipa(nullable = false, max_length = 2000)]
            filter: Option<String>,
            /// Whether to skip records whose `tg-expires-at` header is in the past.
            #[$utoipa(nullable = false, default = false)]
            skip_expired: Option<bool>,
            $($later_fields)*
        }

        impl $name {
            /// Takes the conditions of the filter out of the request.
            pub(crate) fn take_filter(&mut self) -> $crate::filter::FilterFields {
                $crate::filter::FilterFields {
                    key: self.key.take(),
                    key_prefix: self.key_prefix.take(),
                    contains: self.contains.take(),
                    header: self.header.take(),
                    filter: self.filter.take(),
                    skip_expired: self.skip_expired.take(),
                }
            }
        }
    };
}
pub(crate) use with_filter_fields;

/// How many records a filter has evaluated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct FilterCounts {
    pub(crate) scanned: u64,
    /// Records for which the expression failed, for example because a field is missing. They do not match.
    pub(crate) errors: u64,
}

impl std::ops::Add for FilterCounts {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { scanned: self.scanned + other.scanned, errors: self.errors + other.errors }
    }
}

/// A validated and compiled filter.
#[derive(Debug)]
pub(crate) struct Filter {
    /// The filter in the caller's token, which restricts the records that the caller may read.
    of_token: Option<Expression>,
    key: Option<String>,
    key_prefix: Option<String>,
    text: Option<Regex>,
    headers: Vec<(String, String)>,
    expression: Option<Expression>,
    /// The clock that decides whether a record has expired.
    clock: Option<Arc<dyn Clock>>,
    permit: Permit,
}

impl FilterFields {
    /// Compiles the request's conditions together with the filter in the caller's token.
    ///
    /// # Errors
    /// As [`FilterFields::compile_with`].
    pub(crate) fn compile(self, caller: &Gateway, place: char) -> Result<Option<Arc<Filter>>, ApiError> {
        self.compile_with(caller.read_filter().as_deref(), caller.limit(LimitKind::Filters), caller.clock(), place)
    }

    /// Compiles the filter; `None` if there are no conditions. `place` prefixes field names in errors: `?` for a query,
    /// `/` for JSON.
    ///
    /// # Errors
    /// 422 `validation-failed`; 503 `overloaded` if the filter does not fit in `memory`.
    pub(crate) fn compile_with(
        self,
        of_token: Option<&str>,
        memory: &Limit,
        clock: &Arc<dyn Clock>,
        place: char,
    ) -> Result<Option<Arc<Filter>>, ApiError> {
        let Self { key, key_prefix, contains, header, filter, skip_expired } = self;
        let split = |text: &String| text.split_once(':').map(|(name, value)| (name.to_owned(), value.to_owned()));
        let headers: Option<Vec<_>> = header.iter().flatten().map(split).collect();
        let Some(headers) = headers.filter(|headers| headers.len() <= HEADERS_MAX) else {
            let detail = format!("specify at most {HEADERS_MAX} headers, each as name:value");
            return Err(ApiError::invalid(format!("{place}header"), "header-condition", detail));
        };
        let invalid = |detail| ApiError::invalid(format!("{place}filter"), "invalid-expression", detail);
        let of_token = of_token.map(Expression::compile).transpose().map_err(invalid)?;
        let expression = filter.as_deref().map(Expression::compile).transpose().map_err(invalid)?;
        let too_long = || {
            ApiError::invalid(
                format!("{place}contains"),
                "too-long",
                format!("the search text must have at most {TEXT_CHARACTERS_MAX} characters"),
            )
        };
        let text = contains.map(|text| text_finder(&text).ok_or_else(too_long)).transpose()?;
        let is_empty =
            key.is_none() && key_prefix.is_none() && text.is_none() && headers.is_empty() && expression.is_none();
        let clock = (skip_expired == Some(true)).then(|| Arc::clone(clock));
        if is_empty && clock.is_none() && of_token.is_none() {
            return Ok(None);
        }

        let permit = memory.empty_permit();
        let mut filter = Filter { of_token, key, key_prefix, text, headers, expression, clock, permit };
        filter.permit.grow(filter.memory())?;
        Ok(Some(Arc::new(filter)))
    }

    #[cfg(test)]
    pub(crate) fn compile_unlimited(self) -> Result<Option<Arc<Filter>>, ApiError> {
        let clock = Arc::new(tidegate_types::time::SystemClock::new()) as _;
        self.compile_with(None, &Limit::new(LimitKind::Filters, usize::MAX), &clock, '?')
    }
}

/// Compiles the regular expression that searches records for `text`; `None` if the text is too long.
fn text_finder(text: &str) -> Option<Regex> {
    let text = Some(text).filter(|text| text.chars().count() <= TEXT_CHARACTERS_MAX)?;
    RegexBuilder::new(&regex::escape(text)).case_insensitive(true).dfa_size_limit(TEXT_BYTES / 2).build().ok()
}

impl Filter {
    /// The key that a record must have, if the request names one.
    pub(crate) fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    /// Whether the filter accepts every record of its key.
    pub(crate) fn is_only_key(&self) -> bool {
        let Self { of_token, key, key_prefix, text, headers, expression, clock, permit: _ } = self;
        let has_expression = of_token.is_some() || expression.is_some();
        key.is_some()
            && key_prefix.is_none()
            && text.is_none()
            && headers.is_empty()
            && !has_expression
            && clock.is_none()
    }

    /// Whether the filter includes a CEL expression or a text search. Either can be slow even on a small input, so the
    /// filter must not run on an async runtime thread.
    pub(crate) fn is_expensive(&self) -> bool {
        self.of_token.is_some() || self.expression.is_some() || self.text.is_some()
    }

    /// An estimate of the filter's memory in bytes.
    fn memory(&self) -> usize {
        let texts =
            self.headers.iter().flat_map(|(name, value)| [name, value]).chain(&self.key).chain(&self.key_prefix);
        texts.map(String::len).sum::<usize>()
            + self.text.as_ref().map_or(0, |_| TEXT_BYTES)
            + self.expression.iter().chain(&self.of_token).map(Expression::memory).sum::<usize>()
    }

    /// Whether a record matches. Counts it in `tally`.
    ///
    /// # Errors
    /// [`TooExpensive`]; the record is not counted.
    pub(crate) fn matches(
        &self,
        partition: PartitionIndex,
        record: &Record<'_>,
        tally: &mut FilterCounts,
    ) -> Result<bool, TooExpensive> {
        let has = |(name, value): &(String, String)| {
            record.headers.iter().any(|it| it.name == name && it.value == Some(value.as_bytes()))
        };
        let texts = || [record.value, record.key].into_iter().chain(record.headers.iter().map(|it| it.value)).flatten();
        let expiry = || Schedule::of(record.headers).ok()?.expires_at;
        // The key is tested first, because that is much cheaper than the token's filter. All other conditions come
        // after the token's filter, so that their errors and their cost reveal nothing about hidden records.
        let holds = self.matches_key(record.key)
            && self.is_allowed(partition, record)?
            && self.headers.iter().all(has)
            && self.clock.as_ref().is_none_or(|clock| expiry().is_none_or(|expiry| clock.bounds().earliest < expiry))
            && self.text.as_ref().is_none_or(|wanted| texts().any(|text| wanted.is_match(text)));
        let result = match &self.expression {
            Some(expression) if holds => expression.evaluate(partition, record)?,
            _ => Some(holds),
        };
        tally.scanned += 1;
        tally.errors += u64::from(result.is_none());
        Ok(result == Some(true))
    }

    fn matches_key(&self, key: Option<&[u8]>) -> bool {
        self.key.as_ref().is_none_or(|wanted| key == Some(wanted.as_bytes()))
            && self.key_prefix.as_ref().is_none_or(|prefix| key.is_some_and(|key| key.starts_with(prefix.as_bytes())))
    }

    /// Whether the token's filter lets the caller read a record.
    ///
    /// If that filter is too expensive for the record, the caller normally gets an error, because the token might allow
    /// the record. With a condition on the key, the record is hidden instead: only records with a matching key get
    /// here, so the error would let the caller find out the key of a record that it may not read.
    fn is_allowed(&self, partition: PartitionIndex, record: &Record<'_>) -> Result<bool, TooExpensive> {
        let Some(filter) = &self.of_token else { return Ok(true) };
        match filter.evaluate(partition, record) {
            Err(_) if self.key.is_some() || self.key_prefix.is_some() => Ok(false),
            result => Ok(result? == Some(true)),
        }
    }
}
