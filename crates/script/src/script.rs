//! A script's source text and the digest by which clients call it.

use sha1::{Digest, Sha1};

use crate::ScriptError;

/// The maximum script length in bytes. It keeps out long-string delimiters of 1 GiB, which overflow the
/// lexer's 32-bit arithmetic (CVE-2025-46819).
pub(crate) const MAX_SCRIPT_BYTES: usize = 64 << 20;

/// A script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    digest: String,
    source: Vec<u8>,
    /// The offset of the Lua code, after any shebang line.
    body: usize,
    writes: bool,
}

/// The digest of some bytes, in hexadecimal.
pub(crate) fn sha1hex(bytes: &[u8]) -> String {
    Sha1::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Script {
    /// Parses a script, whose first line may be a `#!lua` shebang with `flags=`.
    ///
    /// # Errors
    /// Returns `Invalid` for another language, an unknown flag or a script that is too long. The Lua syntax
    /// is checked by [`Interpreter::check`](crate::Interpreter::check).
    pub fn new(text: &[u8]) -> Result<Self, ScriptError> {
        if text.len() > MAX_SCRIPT_BYTES {
            return Err(ScriptError::Invalid(format!("a script must not exceed {MAX_SCRIPT_BYTES} bytes")));
        }
        let (mut writes, mut body) = (true, 0);
        if text.starts_with(b"#!") {
            let end = text.iter().position(|byte| *byte == b'\n').unwrap_or(text.len());
            let first = String::from_utf8_lossy(&text[..end]);
            let mut words = first.split_whitespace();
            let engine = words.next().unwrap_or_default();
            if engine != "#!lua" {
                return Err(ScriptError::Invalid(format!("Unexpected engine in script shebang: {engine}")));
            }
            for word in words {
                let Some(flags) = word.strip_prefix("flags=") else {
                    return Err(ScriptError::Invalid(format!("Unknown lua shebang option: {word}")));
                };
                for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
                    match flag {
                        "no-writes" => writes = false,
                        "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                        _ => {
                            return Err(ScriptError::Invalid(format!(
                                "Unexpected flag in script shebang: {flag}"
                            )));
                        }
                    }
                }
            }
            body = end;
        }
        Ok(Self { digest: sha1hex(text), source: text.to_vec(), body, writes })
    }

    /// The SHA-1 digest by which clients call the script.
    #[must_use]
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Whether the script may write, which is true unless it has the `no-writes` flag.
    #[must_use]
    pub fn writes(&self) -> bool {
        self.writes
    }

    /// The original source text.
    #[must_use]
    pub fn source(&self) -> &[u8] {
        &self.source
    }

    pub(crate) fn text(&self) -> &[u8] {
        &self.source[self.body..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shebang_sets_script_flags() {
        let script = Script::new(b"#!lua name=x").unwrap_err();
        assert_eq!(script.to_string(), "Unknown lua shebang option: name=x");
        let script = Script::new(b"#!lua flags=no-writes,allow-oom\nreturn 1").unwrap();
        assert!(!script.writes() && script.text() == b"\nreturn 1", "lines keep their numbers");
        assert!(Script::new(b"#!python\n").is_err() && Script::new(b"#!lua flags=x\n").is_err());
        assert_eq!(Script::new(b"return 1").unwrap().digest(), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    }
}
