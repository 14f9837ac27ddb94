//! Keeps project-specific jargon out of identifiers, because readers search for the standard terms.
//!
//! Only identifiers are checked. Comments and strings may use any word except a few archaic ones, and so may
//! deprecated exported names.

use std::fs;
use std::path::PathBuf;

use crate::tidy::{rust_files, workspace};

/// Words that mean nothing to a newcomer, each with the term to use.
const PRIVATE_WORDS: &[(&str, &str)] = &[
    ("aloud", "with replies: `CLIENT REPLY` is a reply mode"),
    ("beneath", "below"),
    ("bury", "tombstone"),
    ("buried", "tombstone"),
    ("course", "job, as in `SchemaJob`"),
    ("deed", "audited action"),
    ("desk", "system state, as of OTP's `sys`"),
    ("dice", "random source"),
    ("door", "acceptor or listener"),
    ("duty", "watch over a worker"),
    ("errand", "cast"),
    ("keeper", "controller, as in `StorageController`"),
    ("ledger", "state, as in `LogState`"),
    ("mood", "state, as in `CommitterState`"),
    ("postman", "notifier"),
    ("recast", "mapping"),
    ("refill", "bulk load"),
    ("rehearsal", "overlay"),
    ("roster", "registry, as in `ClientRegistry`"),
    ("seat", "slot, or the thread in it"),
    ("shelf", "directory, index or state: what it is"),
    ("speech", "transport"),
    ("sweep", "scan; prune"),
    ("taker", "handler of requests, receiver of a reply"),
    ("voice", "reply mode"),
];

/// Archaic English, which must not appear in comments or pages.
const OLD_PHRASES: [&str; 4] = ["whoever", "in vain", "for ever", "beneath"];

/// Files that contain deprecated names.
const FOR_OLD_PROGRAMS: &str = "old_names.rs";

/// The identifiers of a Rust source, excluding comments and strings.
fn identifiers(source: &str) -> Vec<&str> {
    let is_word = |char: char| char.is_alphanumeric() || char == '_';
    let mut found = Vec::new();
    let mut rest = source;
    while let Some(first) = rest.chars().next() {
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if rest.starts_with("/*") {
            rest.find("*/").map_or(rest.len(), |end| end + 2)
        } else if let Some(length) = raw_text(rest) {
            length
        } else if first == '"' {
            text(rest)
        } else if first == '\'' {
            character(rest)
        } else if is_word(first) {
            let end = rest.find(|char| !is_word(char)).unwrap_or(rest.len());
            found.push(&rest[..end]);
            end
        } else {
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    found
}

/// The length of the raw string at the start of `source`, if there is one.
fn raw_text(source: &str) -> Option<usize> {
    let opened = ["r", "br", "cr"].iter().find_map(|prefix| source.strip_prefix(prefix))?;
    let hashes = opened.len() - opened.trim_start_matches('#').len();
    let content = opened[hashes..].strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(hashes));
    let length = content.find(&end).map_or(content.len(), |at| at + end.len());
    Some(source.len() - content.len() + length)
}

/// The length of the string literal at the start of `source`.
fn text(source: &str) -> usize {
    let mut escaped = false;
    for (at, char) in source.char_indices().skip(1) {
        match char {
            '"' if !escaped => return at + 1,
            '\\' => escaped = !escaped,
            _ => escaped = false,
        }
    }
    source.len()
}

/// The length of the character literal at the start of `source`, or 1 if the quote starts a lifetime.
fn character(source: &str) -> usize {
    let mut chars = source.char_indices().skip(1);
    match chars.next() {
        Some((_, '\\')) => {
            source[2..].char_indices().skip(1).find(|(_, char)| *char == '\'').map_or(1, |(at, _)| at + 3)
        }
        Some(_) => chars.next().filter(|(_, char)| *char == '\'').map_or(1, |(at, _)| at + 1),
        None => 1,
    }
}

/// Splits a name into lower-case words, so that `LogState` and `log_state` are equal.
fn words(name: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut before = '_';
    for char in name.chars() {
        if char == '_' || (char.is_uppercase() && !before.is_uppercase()) {
            words.push(String::new());
        }
        if char != '_' {
            words.last_mut().expect("there is a first word").extend(char.to_lowercase());
        }
        before = char;
    }
    words
}

/// The identifiers of a source that contain a jargon word.
fn privately_named(path: &str, source: &str) -> Vec<String> {
    let mut found = Vec::new();
    for name in identifiers(source) {
        for word in words(name) {
            if let Some((_, term)) = PRIVATE_WORDS.iter().find(|(private, _)| *private == word) {
                found.push(format!("{path}: `{name}` says `{word}`; the field's term: {term}"));
            }
        }
    }
    found.dedup();
    found
}

/// The sources of all crates, without their tests.
fn sources() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(workspace().join("crates")).expect("crates/ can be read") {
        let directory = entry.expect("a directory entry can be read").path().join("src");
        if directory.is_dir() {
            rust_files(&directory, &mut files);
        }
    }
    files.retain(|file| !file.ends_with(FOR_OLD_PROGRAMS));
    assert!(files.len() > 500, "only {} files found", files.len());
    files.sort();
    files
}

#[test]
fn comments_and_pages_are_in_plain_english() {
    let pages =
        fs::read_dir(workspace().join("docs")).expect("docs/ can be read").flatten().map(|page| page.path());
    for file in pages.filter(|page| page.is_file()).chain(sources()) {
        let text = fs::read_to_string(&file).expect("it is UTF-8").to_lowercase();
        let words: Vec<&str> = text.split(|char: char| !char.is_alphanumeric() && char != '_').collect();
        let text = words.join(" ");
        for phrase in OLD_PHRASES {
            assert!(!text.contains(&format!(" {phrase} ")), "{} says {phrase:?}", file.display());
        }
    }
}

#[test]
fn names_in_the_sources_are_the_terms_of_the_field() {
    let found: Vec<String> = sources()
        .iter()
        .flat_map(|file| {
            let source = fs::read_to_string(file).expect("a source file is UTF-8");
            privately_named(&file.to_string_lossy(), &source)
        })
        .collect();
    assert!(found.is_empty(), "{} names:\n{}", found.len(), found.join("\n"));
}

#[test]
fn a_private_word_is_found_in_names_and_nowhere_else() {
    for named in [
        "struct Postman;",
        "fn wake_postman() {}",
        "let x = '\\''; postman::run(x);",
        "const POSTMAN: u8 = 1;",
    ] {
        assert_eq!(privately_named("a.rs", named).len(), 1, "{named}");
    }
    for unnamed in [
        "// The postman.\nfn wake() {}",
        "/* postman */ fn wake() {}",
        "let name = \"postman \\\" postman\";",
        "let name = r#\"a \" postman\"#;",
        "fn f<'postmans>(of: &'postmans str) {}",
        "struct Postmanual;",
    ] {
        assert_eq!(privately_named("a.rs", unnamed), Vec::<String>::new(), "{unnamed}");
    }
}
