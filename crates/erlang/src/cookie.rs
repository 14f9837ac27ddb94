//! The cookie that authenticates Erlang nodes, and its challenge-response digest.

use std::fmt;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use md5::{Digest, Md5};

use crate::error::ErlangError;

/// The maximum length of a cookie, which must fit in an atom.
const MAX_BYTES: usize = 255;

/// The shared secret of the nodes. Its `Debug` output hides the value.
#[derive(Clone)]
pub struct Cookie(String);

impl Cookie {
    /// Creates a cookie. Trailing whitespace is ignored, as in Erlang.
    ///
    /// # Errors
    /// `Cookie` if the trimmed text is empty, is longer than 255 characters, or is not printable ASCII.
    pub fn new(text: &str) -> Result<Self, ErlangError> {
        let text = text.trim_end_matches(['\n', '\r', ' ']);
        if text.is_empty() {
            return Err(ErlangError::Cookie("it is empty"));
        }
        if !text.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
            return Err(ErlangError::Cookie("it contains characters that are not printable ASCII"));
        }
        if text.len() > MAX_BYTES {
            return Err(ErlangError::Cookie("it has more than 255 characters"));
        }
        Ok(Self(text.to_owned()))
    }

    /// Reads the cookie from a file such as `~/.erlang.cookie`.
    ///
    /// # Errors
    /// `CookieExposed` if users other than the owner can read or write the file, `CookieFile`, or an error of
    /// [`Cookie::new`].
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, ErlangError> {
        let path = path.as_ref();
        let failed = |cause| ErlangError::CookieFile { path: path.to_owned(), cause };
        let file = File::open(path).map_err(failed)?;
        let facts = file.metadata().map_err(failed)?;
        if !facts.is_file() {
            return Err(failed(std::io::Error::other("it is not a regular file")));
        }
        if is_exposed(&facts) {
            return Err(ErlangError::CookieExposed(path.to_owned()));
        }
        let mut bytes = Vec::new();
        // Longer content would be rejected, so there is no need to read it.
        file.take(4 * MAX_BYTES as u64).read_to_end(&mut bytes).map_err(failed)?;
        Self::new(&mnemon_platform::text::decode(&bytes).map_err(failed)?)
    }

    /// Computes the MD5 digest for the peer's challenge.
    pub(crate) fn digest_for(&self, challenge: u32) -> [u8; 16] {
        Md5::new().chain_update(&self.0).chain_update(challenge.to_string()).finalize().into()
    }

    /// Checks the digest for a challenge in constant time.
    pub(crate) fn accepts(&self, challenge: u32, proof: &[u8; 16]) -> bool {
        let right = self.digest_for(challenge);
        right.iter().zip(proof).fold(0, |difference, (one, other)| difference | (one ^ other)) == 0
    }
}

fn is_exposed(facts: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::PermissionsExt;
    facts.permissions().mode() & 0o077 != 0
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Cookie")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_proof_is_that_of_erlang() {
        // erlang:md5(["secret", "4711"])
        let proof = [73, 27, 207, 149, 98, 217, 235, 210, 181, 208, 212, 17, 112, 163, 222, 126];
        let cookie = Cookie::new("secret\n").unwrap();
        assert_eq!(cookie.digest_for(4711), proof);
        assert!(cookie.accepts(4711, &proof) && !cookie.accepts(4712, &proof));
        assert!(!Cookie::new("Secret").unwrap().accepts(4711, &proof));
    }

    #[test]
    fn a_cookie_is_printable_and_never_shown() {
        for text in ["", "\n", " \r\n", "a\tb", "é", &"a".repeat(256)] {
            assert!(Cookie::new(text).is_err(), "{text:?}");
        }
        assert!(!format!("{:?}", Cookie::new("secret")).contains("secret"));
    }

    #[test]
    fn a_file_that_others_may_read_is_refused() {
        use std::os::unix::fs::PermissionsExt;
        let path = std::env::temp_dir().join(format!("mnemon-cookie-{}", std::process::id()));
        std::fs::write(&path, "secret\n").unwrap();
        let read_as = |mode| {
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
            Cookie::from_file(&path)
        };
        for mode in [0o644, 0o640, 0o604, 0o620] {
            assert!(matches!(read_as(mode), Err(ErlangError::CookieExposed(_))), "{mode:o}");
        }
        assert!(read_as(0o400).is_ok() && read_as(0o600).is_ok());
        std::fs::remove_file(&path).unwrap();
        assert!(matches!(Cookie::from_file(&path), Err(ErlangError::CookieFile { .. })));
        assert!(matches!(Cookie::from_file(std::env::temp_dir()), Err(ErlangError::CookieFile { .. })));
    }
}
