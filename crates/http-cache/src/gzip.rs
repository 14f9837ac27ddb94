//! Decoding of gzip bodies. The HTTP client's own decoder stops after the first member.

use std::io::{self, Read as _};

use flate2::bufread::GzDecoder;
use reqwest::header::HeaderMap;

/// The first bytes of a member (RFC 1952, section 2.3.1).
const MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Whether gzip is the only content coding of a response.
pub(crate) fn is_only_coding(headers: &HeaderMap) -> bool {
    let Some(coding) = headers.get("content-encoding") else { return false };
    ["gzip", "x-gzip"].iter().any(|name| coding.as_bytes().eq_ignore_ascii_case(name.as_bytes()))
}

/// The size limit of an encoded body. It allows for gzip's headers and for incompressible data.
pub(crate) fn encoded_limit(limit: usize) -> usize {
    limit.saturating_mul(2).saturating_add(1 << 16)
}

/// Decodes all members, and ignores padding after the last one. Returns `None` if the result exceeds `limit`.
pub(crate) fn decode(mut encoded: &[u8], limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut body = Vec::new();
    while !encoded.is_empty() {
        let allowed = (limit - body.len()) as u64;
        GzDecoder::new(&mut encoded).take(allowed.saturating_add(1)).read_to_end(&mut body)?;
        if body.len() > limit {
            return Ok(None);
        }
        if !encoded.starts_with(&MAGIC) {
            break;
        }
    }
    Ok(Some(body))
}
