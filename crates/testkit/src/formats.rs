//! Pins the bytes of messages and log entries, which other versions of Mnemon must be able to read.
//!
//! Each type has a file in the `tests/formats` directory of its crate. A line holds the path to a variant, such as
//! `.Commit.ops.op.Put`, and the encoding of a sample value with that variant. A check fails if a sample's bytes
//! have changed, if the pinned bytes no longer decode, or if a variant at any depth has no line.
//!
//! `MNEMON_BLESS=1` appends the lines of new variants. It never changes an existing line.

mod sample;

use std::error::Error;
use std::fmt::Write as _;
use std::fs;

use mnemon_term::{RecordRef, from_record, to_record};
use serde::{Deserialize, Serialize};

use self::sample::{Coverage, Sampler};

type Encoded = Result<Vec<u8>, Box<dyn Error>>;

/// Pins a type that is encoded with postcard.
pub fn pin_postcard<T: Serialize + Deserialize<'static>>(name: &str) {
    postcard_codec::<T>().pin(name);
}

/// Pins a struct or tuple that is encoded as a record.
pub fn pin_record<T: Serialize + Deserialize<'static>>(name: &str) {
    let codec = Codec {
        sample: |sampler| Ok(to_record(&T::deserialize(sampler)?)?.into_bytes()),
        round_trip: |bytes| Ok(to_record(&from_record::<T>(RecordRef::parse(bytes)?)?)?.into_bytes()),
    };
    codec.pin(name);
}

/// Pins a type that is encoded as JSON.
pub fn pin_json<T: Serialize + Deserialize<'static>>(name: &str) {
    let codec = Codec {
        sample: |sampler| Ok(serde_json::to_vec(&T::deserialize(sampler)?)?),
        round_trip: |bytes| Ok(serde_json::to_vec(&serde_json::from_slice::<T>(bytes)?)?),
    };
    codec.pin(name);
}

/// Checks that a JSON text is written back unchanged. This is for types that have no samples, because they validate
/// their fields or use serde's `flatten` or `untagged`.
#[track_caller]
pub fn pin_json_text<'t, T: Serialize + Deserialize<'t>>(text: &'t str) {
    let value: T = serde_json::from_str(text).unwrap_or_else(|cause| panic!("{text}: {cause}"));
    assert_eq!(serde_json::to_string(&value).expect("it was JSON"), text);
}

/// Pins one message that is encoded without serde.
pub fn pin_bytes(name: &str, bytes: &[u8]) {
    let line = escape(bytes) + "\n";
    check_file(name, |pinned| {
        if pinned.is_empty() { Ok(line) } else { compare(pinned, &line).map(|()| String::new()) }
    });
}

fn check_file(name: &str, missing_lines: impl FnOnce(&str) -> Result<String, Box<dyn Error>>) {
    // Cargo runs a test in the directory of its crate.
    let file = format!("tests/formats/{name}.txt");
    let pinned = fs::read_to_string(&file).unwrap_or_default();
    let missing = missing_lines(&pinned).unwrap_or_else(|cause| panic!("{file}: {cause}"));
    if std::env::var_os("MNEMON_BLESS").is_some() {
        let written = fs::create_dir_all("tests/formats").and_then(|()| fs::write(&file, pinned + &missing));
        written.expect("the sources are writable");
    } else {
        assert!(missing.is_empty(), "{file} lacks these lines; MNEMON_BLESS=1 appends them:\n{missing}");
    }
}

fn compare(pinned: &str, now: &str) -> Result<(), Box<dyn Error>> {
    if pinned == now {
        Ok(())
    } else {
        Err(format!("the format has changed\npinned: {pinned}\n   now: {now}").into())
    }
}

/// Percent-encoding leaves names and JSON readable.
fn escape(bytes: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'%';
    bytes
        .iter()
        .map(|&byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") })
        .collect()
}

fn postcard_codec<T: Serialize + Deserialize<'static>>() -> Codec {
    Codec {
        sample: |sampler| Ok(postcard::to_vec(&T::deserialize(sampler)?)?),
        round_trip: |bytes| Ok(postcard::to_vec(&postcard::from_bytes::<T>(bytes)?)?),
    }
}

/// The encoding of one type.
struct Codec {
    sample: fn(Sampler<'_>) -> Encoded,
    round_trip: fn(&'static [u8]) -> Encoded,
}

impl Codec {
    fn pin(&self, name: &str) {
        check_file(name, |pinned| self.missing_lines(pinned));
    }

    /// Verifies the pinned lines, and returns lines for the variants that they do not cover.
    fn missing_lines(&self, pinned: &str) -> Result<String, Box<dyn Error>> {
        let coverage = Coverage::new();
        for line in pinned.lines() {
            let now = self.line(line.split_once(' ').map_or(line, |(path, _)| path), &coverage)?;
            compare(line, &now)?;
        }
        let mut missing = String::new();
        while let Some(path) = coverage.take_missing_path() {
            writeln!(missing, "{}", self.line(&path, &coverage)?)?;
        }
        Ok(missing)
    }

    fn line(&self, path: &str, coverage: &Coverage) -> Result<String, Box<dyn Error>> {
        let at_path = |cause| format!("{path}: {cause}");
        let bytes = &*(self.sample)(Sampler::new(path, coverage)).map_err(at_path)?.leak();
        if (self.round_trip)(bytes).map_err(at_path)? != bytes {
            return Err(format!("{path}: the bytes decode to a different value").into());
        }
        Ok(format!("{path} {}", escape(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a list of an enum with these variants against the pinned lines.
    macro_rules! check {
        ($pinned:expr, $($variants:tt)*) => {{
            #[derive(Serialize, Deserialize)]
            enum Message { $($variants)* }
            postcard_codec::<Vec<Message>>().missing_lines($pinned).ok()
        }};
    }

    #[test]
    fn only_appending_a_variant_keeps_the_pinned_lines() {
        let pinned = &check!("", Ping, Stop).unwrap();
        assert_eq!(pinned, ". %01%00\n.Stop %01%01\n");
        assert_eq!(check!(pinned, Ping, Stop).unwrap(), "");
        assert_eq!(check!(pinned, Ping, Stop, Batch(Vec<Self>)).unwrap(), ".Batch %01%02%01%00\n");
        assert_eq!(check!(pinned, Stop, Ping), None);
        assert_eq!(check!(pinned, Ping, New, Stop), None);
        assert_eq!(check!(pinned, Ping), None);
    }

    #[test]
    fn a_moved_added_or_narrowed_field_is_detected() {
        let pinned = &check!("", Vote { term: u64, index: u64, pre: bool, forced: bool }).unwrap();
        assert_eq!(check!(pinned, Vote { index: u64, term: u64, pre: bool, forced: bool }), None);
        assert_eq!(check!(pinned, Vote { term: u64, index: u64, forced: bool, pre: bool }), None);
        assert_eq!(check!(pinned, Vote { term: u8, index: u64, pre: bool, forced: bool }), None);
        assert_eq!(check!(pinned, Vote { term: u64, index: u64, pre: bool, forced: bool, new: u8 }), None);
    }
}
