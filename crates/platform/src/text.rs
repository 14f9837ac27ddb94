//! Decodes text files that users edit, such as configuration files and lists.

use std::io;

/// Decodes UTF-8, or UTF-16 with a byte order mark. Removes the mark and replaces each lone CR with LF, so
/// that [`str::lines`] finds every line. CRLF is kept, because it may be part of a value.
///
/// # Errors
/// `InvalidData` for any other encoding. The message does not quote the text, which may be a secret.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let cause = "the text is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8";
        return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
    }
    let parts = text.trim_start_matches('\u{feff}').split("\r\n");
    Ok(parts.map(|part| part.replace('\r', "\n")).collect::<Vec<_>>().join("\r\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_and_line_ending_gives_the_same_lines() {
        let text = "\u{feff}ä\r𝄞\r\nc\n";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), little.as_slice(), big.as_slice()] {
            assert_eq!(decode(bytes).unwrap(), "ä\n𝄞\r\nc\n");
        }
    }

    #[test]
    fn invalid_text_is_rejected() {
        assert!(decode(b"\xe4").is_err());
        assert!(decode(b"\xff\xfea").is_err());
        assert!(decode(b"\xff\xfe\x00\xd8").is_err());
    }
}
