//! Keeps words that this project once coined out of its identifiers, comments, messages and documents.

use std::fs;

use super::{assert_none, documents, root, sources};

/// The forms of each rejected word, and the standard term to use instead.
const COINED: [(&[&str], &str); 11] = [
    (&["anew"], "again"),
    (&["bury", "buried", "burial", "burials"], "dead-letter"),
    (&["chores", "duties"], "background tasks"),
    (&["evidence"], "log end reports"),
    (&["lane", "lanes"], "per-key FIFO"),
    (&["mend", "mends", "mended", "mending"], "fix or repair"),
    (&["pulse", "pulses"], "keep-alive"),
    (&["rights"], "permissions"),
    (&["stamp", "stamps"], "store generation or producer sequence"),
    (&["standing"], "node lease"),
    (&["verdict", "verdicts"], "acknowledgement type or result"),
];

/// Splits prose, `snake_case` and `CamelCase` into words.
fn words(line: &str) -> impl Iterator<Item = &[u8]> {
    line.as_bytes().chunk_by(|a, b| {
        (a.is_ascii_alphabetic() && b.is_ascii_lowercase()) || (a.is_ascii_uppercase() && b.is_ascii_uppercase())
    })
}

fn word_complaints(path: &str, text: &str) -> Vec<String> {
    let lowercase = text.to_ascii_lowercase();
    let forms = COINED.iter().flat_map(|(forms, standard)| forms.iter().map(move |form| (form, standard)));

    let mut complaints = Vec::new();
    for (form, standard) in forms.filter(|(form, _)| lowercase.contains(**form)) {
        for (index, (line, lowercase)) in text.lines().zip(lowercase.lines()).enumerate() {
            if lowercase.contains(form) && words(line).any(|word| word.eq_ignore_ascii_case(form.as_bytes())) {
                complaints.push(format!("{path}:{}: write '{standard}' instead of '{form}'", index + 1));
            }
        }
    }
    complaints
}

#[test]
fn coined_words_stay_out() {
    let made_up = "NodeStanding\nLANE_BYTES\nfn mend_log\nA verdict.\ntimestamp, outstanding, Planes";
    assert_eq!(word_complaints("x.rs", made_up).len(), 4, "the rule can fail");

    let mut texts = sources();
    texts.remove(file!());
    for path in documents() {
        let text = fs::read_to_string(root().join(&path)).unwrap();
        texts.insert(path, text);
    }
    assert_none(&Vec::from_iter(texts.iter().flat_map(|(path, text)| word_complaints(path, text))));
}
