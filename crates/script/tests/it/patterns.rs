//! Compares the pattern matcher with Lua's. Proptest prints and saves the seed of a failure.

use std::cell::RefCell;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::{assert_same_as_lua, interpreter, raised};

const SEARCHES: &str = "
    local text, pattern, template, number = unpack(ARGV)
    local function all()
        local found = ''
        for a, b, c in text:gmatch(pattern) do found = found .. show(a, b, c) end
        return found
    end
    return try(string.find, text, pattern) .. try(string.find, text, pattern, number)
        .. try(string.find, text, pattern, number, true) .. try(string.match, text, pattern, number) .. try(all)
        .. try(string.gsub, text, pattern, template) .. try(string.gsub, text, pattern, template, number)
        .. try(string.gsub, text, pattern, show) .. try(string.gsub, text, pattern, show, number)
        .. try(string.gsub, text, pattern, {a = 'A', b = false, ab = {}, [''] = 1.5, [2] = 'two'})";

/// Well-formed pattern items that are likely to match the generated text.
const LIKELY: &str =
    "a b . a* b+ .- .* a? .? (a*) (.-) (.) ((a)b?) (.(.*)) () %1 %2 [ab]+ [^a]- %bab %f[a] ( ) ^ $";
/// Fragments of pattern items. Random sequences of them are often malformed.
const PARTS: &str =
    "a b 1 . * + - ? ( ) [ [^ ] ] % ^ $ %b %b() %baa %f %f[%z] %0 %1 %a %W %z %] [a-b] [a- \0 é";

fn joined(parts: &'static str, most: usize) -> impl Strategy<Value = String> {
    vec(select(parts.split(' ').collect::<Vec<_>>()), 0..=most).prop_map(|parts| parts.concat())
}

fn compare(letters: &'static str, items: &'static str) {
    let interpreter = RefCell::new(interpreter());
    let config = ProptestConfig::with_cases(ProptestConfig::default().cases * 16);
    let cases = (joined(letters, 10), joined(items, 6), joined("x % %% %0 %1 %2", 3), -24..24_i32);
    proptest!(config, |((text, pattern, template, halves) in cases)| {
        let number = (f64::from(halves) / 2.0).to_string();
        let arguments = [&text, &pattern, &template, &number].map(String::as_bytes);
        assert_same_as_lua(&mut interpreter.borrow_mut(), SEARCHES, &arguments);
    });
}

#[test]
fn random_patterns_match_as_in_lua() {
    compare("a a b", LIKELY);
}

#[test]
fn malformed_patterns_fail_as_in_lua() {
    compare("a a b 1 ( ) ] - ^ $ % \0 é", PARTS);
}

#[test]
fn every_class_has_the_bytes_that_it_has_in_lua() {
    let (mut interpreter, bytes) = (interpreter(), Vec::from_iter(0..=u8::MAX));
    for name in 0..=u8::MAX {
        assert_same_as_lua(
            &mut interpreter,
            "return try(string.gsub, ARGV[1], ARGV[2], '')",
            &[&bytes, &[b'%', name]],
        );
    }
}

#[test]
fn a_pattern_has_as_many_captures_as_in_lua() {
    for count in [32, 33] {
        assert_same_as_lua(&mut interpreter(), SEARCHES, &[b"aa", &b"(a?)".repeat(count), b"%9", b"1"]);
    }
}

#[test]
fn a_malformed_pattern_names_the_line_of_the_script() {
    for call in ["find('[')", "match('[')", "gmatch('[')()", "gsub('[', '')", "gsub('[', {})"] {
        assert_eq!(
            raised(&format!("\nlocal v = ('a'):{call}")),
            "ERR user_script:2: malformed pattern (missing ']')"
        );
    }
}
