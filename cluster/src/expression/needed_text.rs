//! A prefilter that rejects records without parsing their JSON. For example, `value.city == "Bern"` cannot be true if
//! the value does not contain the text `"Bern"`.

use cel::IdedExpr;
use cel::common::ast::{Expr, LiteralValue, operators};
use memchr::memmem::Finder;

/// The strings that a record's value must contain for the expression to be true.
pub(super) enum NeededText {
    Text {
        text: Box<Finder<'static>>,
        /// Searchers for the quoted JSON field names on the path to the string. For `value.city == "Bern"`, the only
        /// name is `"city"`.
        names: Vec<Finder<'static>>,
    },
    All(Vec<Self>),
    Any(Vec<Self>),
}

impl NeededText {
    /// Derives the required strings from an expression. Returns `None` if it requires no particular string.
    pub(super) fn of(tree: &IdedExpr) -> Option<Self> {
        let Expr::Call(call) = &tree.expr else { return None };
        match (call.func_name.as_str(), call.target.as_deref(), call.args.as_slice()) {
            (operators::LOGICAL_AND, None, parts) => {
                let needed: Vec<_> = parts.iter().filter_map(Self::of).collect();
                (!needed.is_empty()).then_some(Self::All(needed))
            }
            (operators::LOGICAL_OR, None, parts) => parts.iter().map(Self::of).collect::<Option<_>>().map(Self::Any),
            (operators::EQUALS, None, [left, right]) => {
                Self::text(left, right, quoted).or_else(|| Self::text(right, left, quoted))
            }
            ("contains" | "startsWith" | "endsWith", Some(field), [part]) => Self::text(field, part, str::to_owned),
            _ => None,
        }
    }

    fn text(mut field: &IdedExpr, literal: &IdedExpr, spell: fn(&str) -> String) -> Option<Self> {
        let Expr::Literal(LiteralValue::String(literal)) = &literal.expr else { return None };
        let finder = |text: String| Finder::new(&text).into_owned();
        let mut names = Vec::new();
        while let Expr::Select(select) = &field.expr {
            names.push(finder(quoted(&select.field)));
            field = &select.operand;
        }
        let is_of_value = !names.is_empty() && is_value(field);
        is_of_value.then(|| Self::Text { text: Box::new(finder(spell(literal.inner()))), names })
    }

    /// Whether a text search of the record's `value`, without parsing it, proves that the record does not match the
    /// filter.
    pub(super) fn rules_out(&self, value: &[u8]) -> bool {
        // A value with JSON escapes could contain the string in escaped form.
        self.is_missing_in(value) && memchr::memchr(b'\\', value).is_none()
    }

    /// Whether the record's value lacks a string that the filter requires, so that the record can be skipped unparsed.
    /// For `value.city == "Bern"`, this is true if the value contains `"city"` but not `Bern`. If the field name is
    /// absent too, the result is false, so that the filter is evaluated and the missing field is reported as an error.
    fn is_missing_in(&self, value: &[u8]) -> bool {
        match self {
            Self::Text { text, names } => {
                text.find(value).is_none() && names.iter().all(|name| name.find(value).is_some())
            }
            Self::All(parts) => parts.iter().any(|part| part.is_missing_in(value)),
            Self::Any(parts) => parts.iter().all(|part| part.is_missing_in(value)),
        }
    }

    /// The estimated memory use in bytes, excluding the strings.
    pub(super) fn memory(&self) -> usize {
        match self {
            Self::Text { names, .. } => (1 + names.len()) * size_of::<Finder<'_>>(),
            Self::All(parts) | Self::Any(parts) => parts.iter().map(Self::memory).sum(),
        }
    }
}

pub(super) fn is_value(node: &IdedExpr) -> bool {
    matches!(&node.expr, Expr::Ident(name) if name == "value")
}

fn quoted(text: &str) -> String {
    format!("\"{text}\"")
}
