//! Reads the list of URLs for `fetch --from`.

use std::io::{self, Read as _};
use std::path::Path;

/// Reads one URL per line from a file, or from stdin for `-`.
pub(super) fn read(path: &Path) -> io::Result<Vec<String>> {
    if path.as_os_str() != "-" {
        return parse(&std::fs::read(path)?);
    }
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    parse(&bytes)
}

fn parse(bytes: &[u8]) -> io::Result<Vec<String>> {
    let text = mnemon_platform::text::decode(bytes)?;
    Ok(text.lines().map(without_comment).filter(|url| !url.is_empty()).map(str::to_owned).collect())
}

/// A `#` starts a comment at the start of a line or after white space. Elsewhere it starts a URL's fragment.
fn without_comment(line: &str) -> &str {
    let mut prefixes = line.match_indices('#').map(|(at, _)| &line[..at]);
    prefixes.find(|prefix| prefix.is_empty() || prefix.ends_with(char::is_whitespace)).unwrap_or(line).trim()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comment_may_follow_a_url() {
        let text = "\u{feff}# all\rhttp://a.example/#top # first\r\n\nhttp://b.example/\t#second";
        assert_eq!(parse(text.as_bytes()).unwrap(), ["http://a.example/#top", "http://b.example/"]);
    }
}
