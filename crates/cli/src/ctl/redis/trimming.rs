//! Rewrites the stream commands that Redis replicates in a form which it accepts only from its master.

/// Removes `LIMIT` from an `XADD` or `XTRIM` whose threshold Redis has made exact. Returns `None` for other commands.
pub(super) fn without_limit<'w>(words: &[&'w [u8]]) -> Option<Vec<&'w [u8]>> {
    let is = |at: usize, names: &[&str]| {
        words.get(at).is_some_and(|word| names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes())))
    };
    let mut at = is(0, &["XADD", "XTRIM"]).then_some(2)?;
    while !is(at, &["LIMIT"]) {
        at += if is(at, &["MAXLEN", "MINID"]) && !is(at + 1, &["~"]) {
            2 + usize::from(is(at + 1, &["="]))
        } else {
            is(at, &["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]).then_some(1)?
        };
    }
    Some([&words[..at], words.get(at + 2..)?].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_option_is_removed() {
        for (command, expected) in [
            (
                "XADD s NOMKSTREAM MAXLEN = 5 LIMIT 9 1-1 limit 2",
                Some("XADD s NOMKSTREAM MAXLEN = 5 1-1 limit 2"),
            ),
            ("xtrim limit limit 9 minid = 3-0", Some("xtrim limit minid = 3-0")),
            ("XADD s MAXLEN 5 1-1 LIMIT 2", None),
            ("XTRIM s MAXLEN ~ 5 LIMIT 9", None),
            ("HSET h LIMIT 9", None),
        ] {
            let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
            assert_eq!(
                without_limit(&words).map(|words| words.join(&b' ')),
                expected.map(Vec::from),
                "{command}"
            );
        }
    }
}
