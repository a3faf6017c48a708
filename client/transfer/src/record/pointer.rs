//! Finds a field in a JSON value by its name or by a JSON pointer (RFC 6901).

use serde_json::value::RawValue;
use tidegate_types::json_pointer;

use super::object::Fields;

/// Returns the content of a field, or `None` if there is no such field. A `name` that begins with `/` is a JSON
/// pointer.
pub(super) fn find<'j>(json: &'j RawValue, name: &str) -> Option<&'j RawValue> {
    match name.strip_prefix('/') {
        None => field(json, name),
        Some(path) => path.split('/').try_fold(json, |json, token| field(json, &json_pointer::unescape(token))),
    }
}

/// Returns the field `name` of a JSON object (the last, if it is repeated), or the element at index `name` of an array.
fn field<'j>(json: &'j RawValue, name: &str) -> Option<&'j RawValue> {
    if json.get().starts_with('[') {
        let is_index = name == "0" || !name.starts_with(['0', '+']);
        let index: usize = name.parse().ok().filter(|_| is_index)?;
        return serde_json::from_str::<Vec<&RawValue>>(json.get()).ok()?.get(index).copied();
    }
    let fields: Fields<'_> = serde_json::from_str(json.get()).ok()?;
    fields.0.into_iter().rev().find(|(known, _)| known == name).map(|(_, content)| content)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pointers follow RFC 6901. Other names are names of fields.
    #[test]
    fn names_and_pointers() {
        let json: Box<RawValue> =
            serde_json::from_str(r#"{"user":{"id":7,"id":8},"a/b":{"~1":[1,[2, 3]]},"":{"":4},"a":null,"01":5}"#)
                .unwrap();
        for (name, wanted) in [
            ("/user/id", Some("8")),
            ("/a~1b/~01/1/0", Some("2")),
            ("/a~1b/~01/1", Some("[2, 3]")),
            ("/a~1b/~01/01", None),
            ("/a~1b/~01/-", None),
            ("/01", Some("5")),
            ("//", Some("4")),
            ("", Some("{\"\":4}")),
            ("/a", Some("null")),
            ("/a/b", None),
            ("a/b", Some("{\"~1\":[1,[2, 3]]}")),
            ("user.id", None),
        ] {
            assert_eq!(find(&json, name).map(RawValue::get), wanted, "{name}");
        }
    }
}
