//! A simple parser of Rust for the tidy rules: names, modules, imports, and functions with their length.

use std::collections::BTreeSet;

/// A Rust source in which spaces replace comments, strings and characters. Line breaks stay.
pub(super) struct Code {
    text: String,
}

/// A function with its number of lines, from `fn` to the closing brace.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Function {
    pub(super) name: String,
    pub(super) lines: usize,
}

/// One name that a `use` declaration brings into a module.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Import {
    /// The name it has there; `*` for all names of the path.
    pub(super) name: String,
    pub(super) path: Vec<String>,
    /// Whether other modules can use it from there.
    pub(super) is_public: bool,
}

impl Code {
    pub(super) fn of(source: &str) -> Self {
        let bytes = source.as_bytes();
        let mut text = String::with_capacity(source.len());
        let mut copied = 0;
        let mut at = 0;
        // Tests are not optimised, so this loop makes no call for most bytes.
        while at < bytes.len() {
            let length = match bytes[at] {
                b'/' | b'"' | b'\'' => blank_len(&source[at..], None),
                b'b' | b'c' | b'r' if at + 1 < bytes.len() && matches!(bytes[at + 1], b'"' | b'#' | b'r') => {
                    blank_len(&source[at..], source[..at].chars().next_back())
                }
                _ => 0,
            };
            if length == 0 {
                at += 1;
                continue;
            }

            text.push_str(&source[copied..at]);
            let blanks =
                Vec::from_iter(source[at..at + length].split('\n').map(|line| " ".repeat(line.chars().count())));
            text.push_str(&blanks.join("\n"));
            at += length;
            copied = at;
        }
        text.push_str(&source[copied..]);
        Self { text }
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &str> {
        self.text.lines()
    }

    /// Removes the modules that are compiled for unit tests only.
    pub(super) fn without_tests(mut self) -> Self {
        const MARK: &str = "#[cfg(test)]";
        let mut from = 0;
        while let Some(start) = self.text[from..].find(MARK).map(|at| from + at) {
            let after = &self.text[start + MARK.len()..];
            let item = after.find("mod ").filter(|at| !after[..*at].contains([';', '{', '}']));
            let length = item.map_or(MARK.len(), |_| MARK.len() + item_len(after));
            self.text.replace_range(start..start + length, "");
            from = start;
        }
        self
    }

    /// Identifiers, numbers, `::` and each other character that is no space, in order.
    fn tokens(&self) -> Vec<&str> {
        let mut tokens = Vec::new();
        let mut rest = self.text.trim_start();
        while let Some(c) = rest.chars().next() {
            let length = match c {
                _ if is_word(c) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
                ':' if rest.starts_with("::") => 2,
                _ => c.len_utf8(),
            };
            tokens.push(&rest[..length]);
            rest = rest[length..].trim_start();
        }
        tokens
    }

    /// Identifiers, numbers, `::` and `!`, in order.
    fn words(&self) -> Vec<&str> {
        let mut tokens = self.tokens();
        tokens.retain(|token| matches!(*token, "::" | "!") || token.starts_with(is_word));
        tokens
    }

    /// What its `use` declarations import, and all paths that stand elsewhere.
    pub(super) fn imports_and_paths(&self) -> (Vec<Import>, BTreeSet<Vec<String>>) {
        let tokens = self.tokens();
        let mut imports = Vec::new();
        let mut paths = BTreeSet::new();
        let mut at = 0;
        while at < tokens.len() {
            // `use<'a>` in a type is no import.
            if tokens[at] == "use" && tokens.get(at + 1) != Some(&"<") {
                let is_public = at > 0 && matches!(tokens[at - 1], "pub" | ")");
                at = import_tree(&tokens, at + 1, &[], is_public, &mut imports);
            } else if tokens[at].starts_with(is_word) {
                let start = at;
                while tokens.get(at + 1) == Some(&"::")
                    && tokens.get(at + 2).is_some_and(|next| next.starts_with(is_word))
                {
                    at += 2;
                }
                let is_field = start > 0 && tokens[start - 1] == ".";
                if !is_field {
                    paths.insert(tokens[start..=at].iter().step_by(2).map(|&segment| segment.to_owned()).collect());
                }
            }
            at += 1;
        }
        (imports, paths)
    }

    /// Whether the source contains this path (`fs`, `SystemTime::now`, `todo!`).
    pub(super) fn mentions(&self, path: &str) -> bool {
        let wanted = Self { text: path.to_owned() };
        let wanted = wanted.words();
        // The search in the text is much faster than splitting it.
        wanted.iter().all(|word| self.text.contains(word))
            && self.words().windows(wanted.len()).any(|seen| seen == wanted)
    }

    /// Names of the modules that the source declares in files of their own.
    pub(super) fn modules(&self) -> Vec<&str> {
        let declared = self.text.split("mod ").skip(1).filter_map(|after| after.split_once(';'));
        declared.map(|(name, _)| name.trim()).filter(|name| !name.is_empty() && name.chars().all(is_word)).collect()
    }

    /// Names of all declared items, including methods and inner items.
    pub(super) fn declared(&self) -> BTreeSet<&str> {
        const KINDS: [&str; 8] = ["struct", "enum", "trait", "fn", "type", "const", "static", "mod"];
        self.words().windows(2).filter(|pair| KINDS.contains(&pair[0])).map(|pair| pair[1]).collect()
    }

    pub(super) fn functions(&self) -> Vec<Function> {
        let starts = self.text.match_indices("fn ").filter(|(at, _)| !self.text[..*at].ends_with(is_word));
        starts.filter_map(|(at, _)| function(&self.text[at..])).collect()
    }
}

/// The length of the item at the front of `text`: up to its semicolon or closing brace.
fn item_len(text: &str) -> usize {
    let mut depth = 0;
    for (at, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 && matches!(c, '}' | ';') {
            return at + 1;
        }
    }
    text.len()
}

/// Reads the part of a `use` declaration that begins at `at`, behind the path `before`. Returns where it ends.
fn import_tree(tokens: &[&str], mut at: usize, before: &[String], is_public: bool, imports: &mut Vec<Import>) -> usize {
    let mut path = before.to_vec();
    while let Some(&token) = tokens.get(at) {
        match token {
            "{" => {
                while !matches!(tokens.get(at), None | Some(&"}")) {
                    at = import_tree(tokens, at + 1, &path, is_public, imports);
                }
                return at + 1;
            }
            "*" => {
                imports.push(Import { name: "*".to_owned(), path, is_public });
                return at + 1;
            }
            "::" => {}
            "," | ";" | "}" | "as" => break,
            segment => path.push(segment.to_owned()),
        }
        at += 1;
    }
    let renamed = tokens.get(at) == Some(&"as");
    let own = path.iter().rev().find(|segment| *segment != "self");
    let name = if renamed { tokens.get(at + 1).map(|name| (*name).to_owned()) } else { own.cloned() };
    if path.len() > before.len() {
        imports.extend(name.map(|name| Import { name, path, is_public }));
    }
    if renamed { at + 2 } else { at }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The number of bytes at the front of `rest` that are not code.
fn blank_len(rest: &str, before: Option<char>) -> usize {
    let after_word = before.is_some_and(is_word);
    if rest.starts_with("//") {
        return rest.find('\n').unwrap_or(rest.len());
    }
    if rest.starts_with("/*") {
        return rest.find("*/").map_or(rest.len(), |end| end + 2);
    }
    if rest.starts_with('"') {
        return quoted_len(rest, 1);
    }
    if !after_word && (rest.starts_with("b\"") || rest.starts_with("c\"")) {
        return quoted_len(rest, 2);
    }
    if !after_word && (rest.starts_with("r\"") || rest.starts_with("r#") || rest.starts_with("br")) {
        return raw_len(rest);
    }
    if rest.starts_with('\'') {
        return character_len(rest);
    }
    0
}

fn quoted_len(rest: &str, open: usize) -> usize {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(open) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return at + 1,
            _ => {}
        }
    }
    rest.len()
}

fn raw_len(rest: &str) -> usize {
    let after = rest.trim_start_matches('b').trim_start_matches('r');
    let hashes = after.len() - after.trim_start_matches('#').len();
    let open = rest.len() - after.len() + hashes;
    if !rest[open..].starts_with('"') {
        return 0; // `r#type`, `break`, …
    }
    let close = format!("\"{}", "#".repeat(hashes));
    rest[open + 1..].find(&close).map_or(rest.len(), |end| open + 1 + end + close.len())
}

/// The length of a character literal; 0 for a lifetime.
fn character_len(rest: &str) -> usize {
    let mut chars = rest.char_indices().skip(1);
    match chars.next() {
        Some((_, '\\')) => rest[3..].find('\'').map_or(rest.len(), |end| 3 + end + 1),
        Some(_) => chars.next().filter(|(_, c)| *c == '\'').map_or(0, |(at, _)| at + 1),
        None => 0,
    }
}

fn function(text: &str) -> Option<Function> {
    let name: String = text["fn ".len()..].chars().take_while(|c| is_word(*c)).collect();
    let open = text.find(['{', ';']).filter(|at| text[*at..].starts_with('{'))?;
    let mut depth = 0;
    for (at, c) in text[open..].char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            let lines = text[..=open + at].lines().count();
            return (!name.is_empty()).then_some(Function { name, lines });
        }
    }
    None
}

/// Comments and strings are not taken for code.
#[test]
fn comments_and_strings_are_not_code() {
    let code = Code::of(
        r##"
// std::fs in a comment
fn one<'a>(x: &'a str) -> char { let _ = "std::fs \" {"; let _ = br#"fs " {"#; '{' }
fn two();
fn three() {
    let c = '\'';
    four::five()
}
mod six;
#[cfg(test)]
mod tests { use std::fs; }
"##,
    );
    let lengths: Vec<_> = code.functions().into_iter().map(|f| (f.name, f.lines)).collect();
    assert_eq!(lengths, [("one".to_owned(), 1), ("three".to_owned(), 4)]);
    assert_eq!(code.modules(), ["six"]);
    assert!(code.declared().contains("three") && !code.declared().contains("five"));
    assert!(
        code.mentions("fs") && code.mentions("four::five") && !code.mentions("four::fi") && !code.mentions("five!")
    );
    assert!(!code.without_tests().mentions("fs"));
}
