//! "Did you mean": finds the known name that is most similar to an unknown one.

/// Returns the name in `known` with the smallest edit distance from `wrong`. Returns `None` if every name differs in
/// more than about a third of its characters, or if `wrong` is longer than 64 bytes.
pub fn nearest<'a>(wrong: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    // The comparison takes time proportional to the product of both lengths, so long input is not compared.
    const COMPARED_BYTES_MAX: usize = 64;
    if wrong.len() > COMPARED_BYTES_MAX {
        return None;
    }
    known
        .into_iter()
        .map(|name| (strsim::damerau_levenshtein(wrong, name), name))
        .filter(|(distance, name)| *distance <= name.len().max(3) / 3)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The most similar name is suggested, and none if no name is similar or the input is long.
    #[test]
    fn similar_names_are_suggested() {
        let known = ["cleanup.policy", "retention.bytes", "retention.ms"];
        assert_eq!(nearest("retention.mss", known), Some("retention.ms"));
        assert_eq!(nearest("cleanup-policy", known), Some("cleanup.policy"));
        assert_eq!(nearest("x", known), None);
        assert_eq!(nearest(&"retention.ms".repeat(1000), known), None);
    }
}
