//! The shared cluster secret, and proofs that a node has it.
//!
//! The secret is never sent. Each side proves that it has the secret with an HMAC over values unique to the
//! connection: the TLS exported keying material and both greetings, with their random nonces. This channel
//! binding makes a proof invalid on any other connection. A man in the middle has a separate TLS session with
//! each node, and so cannot relay it.
//!
//! During a rotation, a node signs with one secret and also accepts a second one. Two nodes can connect if
//! each accepts the secret that the other signs with.
//!
//! Editors add byte order marks and change line endings, so a node accepts each such form of a secret. It signs
//! with the form that it was given, which is the only one that nodes of earlier versions accept.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use parking_lot::RwLock;
use ring::hmac;

/// The secret shared by the nodes of a cluster. Clones share their keys, so
/// [`Links::replace_secret`](crate::Links::replace_secret) also applies to multicast discovery.
#[derive(Clone)]
pub struct Secret(Arc<RwLock<Keys>>);

#[derive(Clone)]
struct Keys {
    /// The key that this node signs with.
    own: hmac::Key,
    /// The other keys whose signatures are valid.
    accepted: Vec<hmac::Key>,
    is_empty: bool,
}

/// An HMAC that proves knowledge of the secret, in its wire form.
pub(crate) type Proof = [u8; 32];

/// The side that produces a proof. A proof is valid for one side only, which prevents reflection attacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Dialler,
    Acceptor,
}

/// The values that bind a proof to one connection.
#[derive(Clone, Copy)]
pub(crate) struct Binding<'a> {
    /// Keying material exported from the TLS session.
    pub(crate) session: &'a [u8; 32],
    /// The dialler's greeting, as it was sent.
    pub(crate) dialler: &'a [u8],
    /// The acceptor's greeting, as it was sent.
    pub(crate) acceptor: &'a [u8],
}

impl Secret {
    /// Creates a secret from `text`, ignoring surrounding white space such as a file's trailing newline.
    /// Anyone who can reach a node's port can test guesses, so use a long random secret.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self::accepting(text, "")
    }

    /// Like [`Secret::new`], but also accepts nodes that prove the secret `accepted`, unless it is empty.
    #[must_use]
    pub fn accepting(text: &str, accepted: &str) -> Self {
        let key = |text: &str| hmac::Key::new(hmac::HMAC_SHA256, text.as_bytes());
        let (text, accepted) = (text.trim(), accepted.trim());
        let mut forms: BTreeSet<String> = [text, accepted].into_iter().flat_map(saved_forms).collect();
        forms.remove(text);
        let accepted = forms.iter().map(|form| key(form.as_str())).collect();
        Self(Arc::new(RwLock::new(Keys { own: key(text), accepted, is_empty: text.is_empty() })))
    }

    /// Replaces the keys of this secret and of its clones.
    pub(crate) fn replace(&self, new: &Self) {
        let keys = new.0.read().clone();
        *self.0.write() = keys;
    }

    /// Generates the text of a new secret from 256 random bits.
    ///
    /// # Errors
    /// Fails if the operating system cannot provide random bytes.
    pub fn random_text() -> Result<String, ring::error::Unspecified> {
        let bytes: [u8; 32] = ring::rand::generate(&ring::rand::SystemRandom::new())?.expose();
        Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
    }

    /// Derives the seed with which the nodes of a cluster hash keys. It differs from every proof and signature.
    #[must_use]
    pub fn hash_seed(&self) -> [u64; 4] {
        let tag = self.sign(b"hash seed");
        let words = tag.as_ref().as_chunks::<8>().0;
        std::array::from_fn(|index| u64::from_le_bytes(words[index]))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.read().is_empty
    }

    pub(crate) fn sign(&self, bytes: &[u8]) -> hmac::Tag {
        hmac::sign(&self.0.read().own, bytes)
    }

    /// Whether `tag` is a valid HMAC of `bytes` under this secret or the accepted one.
    pub(crate) fn has_signed(&self, bytes: &[u8], tag: &[u8]) -> bool {
        let keys = self.0.read();
        std::iter::once(&keys.own).chain(&keys.accepted).any(|key| hmac::verify(key, bytes, tag).is_ok())
    }

    pub(crate) fn prove(&self, side: Side, binding: &Binding<'_>) -> Proof {
        let tag = self.sign(&binding.bytes(side));
        let mut proof = Proof::default();
        proof.copy_from_slice(tag.as_ref());
        proof
    }

    /// Whether `proof` shows that `side` has an accepted secret. Each comparison takes constant time.
    pub(crate) fn is_proved(&self, side: Side, binding: &Binding<'_>, proof: &Proof) -> bool {
        self.has_signed(&binding.bytes(side), proof)
    }
}

/// The secret with and without a byte order mark, and with each line ending. An empty secret has no forms.
fn saved_forms(text: &str) -> Vec<String> {
    let plain = text.trim_start_matches('\u{feff}').trim().replace("\r\n", "\n").replace('\r', "\n");
    if plain.is_empty() {
        return Vec::new();
    }
    let unmarked = ["\n", "\r\n", "\r"].map(|ending| plain.replace('\n', ending));
    unmarked.into_iter().flat_map(|form| [format!("\u{feff}{form}"), form]).chain([text.to_owned()]).collect()
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(not shown)")
    }
}

impl Binding<'_> {
    fn bytes(&self, side: Side) -> Vec<u8> {
        let side: &[u8] = match side {
            Side::Dialler => b"dialler",
            Side::Acceptor => b"accepts",
        };
        // The length prefix makes the boundary between the two greetings unambiguous.
        let length = u32::try_from(self.dialler.len()).unwrap_or(u32::MAX).to_be_bytes();
        [side, self.session, &length, self.dialler, self.acceptor].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_holds_for_its_secret_side_and_connection_alone() {
        let binding = Binding { session: &[1; 32], dialler: b"ab", acceptor: b"c" };
        let secret = Secret::new("cobalt\n");
        let proof = secret.prove(Side::Dialler, &binding);
        assert!(Secret::new("cobalt").is_proved(Side::Dialler, &binding, &proof));
        assert!(!Secret::new("nickel").is_proved(Side::Dialler, &binding, &proof));
        assert!(!secret.is_proved(Side::Acceptor, &binding, &proof));
        let others = [
            Binding { session: &[2; 32], ..binding },
            Binding { dialler: b"a", acceptor: b"bc", ..binding },
            Binding { acceptor: b"d", ..binding },
        ];
        for other in others {
            assert!(!secret.is_proved(Side::Dialler, &other, &proof));
        }
    }

    #[test]
    fn clones_accept_a_second_secret_until_it_is_removed() {
        let secret = Secret::new("cobalt");
        let clone = secret.clone();
        let accepts = |text: &str| clone.has_signed(b"query", Secret::new(text).sign(b"query").as_ref());
        secret.replace(&Secret::accepting("cobalt", "nickel\n"));
        assert!(accepts("cobalt") && accepts("nickel") && !accepts("iron"));
        secret.replace(&Secret::accepting("nickel", "\n"));
        assert!(accepts("nickel") && !accepts("cobalt") && !accepts(""));
    }

    #[test]
    fn a_secret_is_accepted_in_any_saved_form_and_signs_as_given() {
        let forms = ["co\nbalt", "\u{feff}co\nbalt", "\u{feff}co\r\nbalt", "co\rbalt"];
        for form in forms {
            let tag = Secret::new(form).sign(b"query");
            assert!(forms.iter().all(|other| Secret::new(other).has_signed(b"query", tag.as_ref())));
            let verbatim = hmac::Key::new(hmac::HMAC_SHA256, form.as_bytes());
            assert!(hmac::verify(&verbatim, b"query", tag.as_ref()).is_ok());
        }
        for empty in ["", "\u{feff}"] {
            let tag = Secret::new(empty).sign(b"query");
            assert!(!Secret::accepting("cobalt", "\u{feff}\r\n").has_signed(b"query", tag.as_ref()));
        }
    }

    #[test]
    fn hash_seed_depends_on_the_secret_alone() {
        let seed = Secret::new("cobalt").hash_seed();
        assert_eq!(seed, Secret::new("cobalt\n").hash_seed());
        assert!(Secret::new("nickel").hash_seed().iter().all(|word| !seed.contains(word)));
    }

    #[test]
    fn secret_is_not_shown() {
        assert!(!format!("{:?}", Secret::new("cobalt")).contains("cobalt"));
        assert!(Secret::new(" \n").is_empty());
    }

    #[test]
    fn the_encoding_is_pinned() {
        let (secret, binding) =
            (Secret::new("cobalt"), Binding { session: &[1; 32], dialler: b"ab", acceptor: b"c" });
        let proofs = [Side::Dialler, Side::Acceptor].map(|side| secret.prove(side, &binding));
        mnemon_testkit::formats::pin_bytes("proofs", &proofs.concat());
        mnemon_testkit::formats::pin_bytes("hash_seed", &secret.hash_seed().map(u64::to_le_bytes).concat());
    }
}
