//! Parses a line into a command.
//!
//! Words are separated by ASCII white space, so a name, key or value can contain any other byte. Verbs are
//! upper case.

/// The number of words in the longest command.
const MAX_WORDS: usize = 4;

/// A client request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command<'a> {
    /// Create a bucket unless it exists.
    Create { bucket: &'a [u8] },
    /// Set a key.
    Put { bucket: &'a [u8], key: &'a [u8], value: &'a [u8] },
    /// Read a key.
    Get { bucket: &'a [u8], key: &'a [u8] },
    /// Remove a key.
    Delete { bucket: &'a [u8], key: &'a [u8] },
    /// Report all future changes.
    Subscribe { bucket: &'a [u8] },
}

impl<'a> Command<'a> {
    /// Parses a line without its terminator. Returns `None` for an unknown verb or the wrong number of words.
    pub(crate) fn parse(line: &'a [u8]) -> Option<Self> {
        let mut words = [&line[..0]; MAX_WORDS];
        let mut count = 0;
        for word in line.split(|byte| is_space(*byte)).filter(|word| !word.is_empty()) {
            *words.get_mut(count)? = word;
            count += 1;
        }
        let [verb, bucket, key, value] = words;
        match (verb, count) {
            (b"CREATE", 2) => Some(Self::Create { bucket }),
            (b"PUT", 4) => Some(Self::Put { bucket, key, value }),
            (b"GET", 3) => Some(Self::Get { bucket, key }),
            (b"DELETE", 3) => Some(Self::Delete { bucket, key }),
            (b"SUBSCRIBE", 2) => Some(Self::Subscribe { bucket }),
            _ => None,
        }
    }
}

/// Whether a line that is no command belongs to an HTTP request. Any web page can send one, with commands in its body.
pub(crate) fn is_http(line: &[u8]) -> bool {
    let starts_with =
        |word: &[u8]| line.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    starts_with(b"POST ") || starts_with(b"Host:")
}

/// Whether `byte` is ASCII white space, including the vertical tab.
pub(crate) fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | 0x0b | 0x0c)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn words_are_separated_by_white_space() {
        assert_eq!(Command::parse(b" \tCREATE  b\t"), Some(Command::Create { bucket: b"b" }));
        let put = Command::Put { bucket: b"b", key: b"\xff\xa0", value: b"\0" };
        assert_eq!(Command::parse(b"PUT b \xff\xa0 \0"), Some(put));
        assert_eq!(Command::parse(b"GET b k\r"), Some(Command::Get { bucket: b"b", key: b"k" }));
    }

    #[test]
    fn verbs_are_case_sensitive_and_have_a_fixed_arity() {
        for line in [
            "",
            " ",
            "create b",
            "Create b",
            "CREATE",
            "CREATE a b",
            "PUT b k",
            "PUT b k v w",
            "GET b",
            "GET b k v",
            "DELETE b",
            "SUBSCRIBE",
            "SUBSCRIBE a b",
            "FLY b",
            "CREATEb",
            "a b c d e f",
        ] {
            assert_eq!(Command::parse(line.as_bytes()), None, "{line:?}");
        }
    }

    proptest! {
        #[test]
        fn any_line_is_a_command_or_none(line in proptest::collection::vec(any::<u8>(), 0..64)) {
            if let Some(Command::Put { bucket, key, value }) = Command::parse(&line) {
                for word in [bucket, key, value] {
                    prop_assert!(!word.is_empty() && !word.iter().any(|byte| is_space(*byte)));
                }
            }
        }
    }
}
