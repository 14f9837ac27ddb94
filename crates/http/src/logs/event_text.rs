//! Formats a `tracing` event as one line: its message, then its fields as `name=value`. Secrets are redacted
//! and the length is bounded.

use std::fmt::{self, Write};

use tracing::Event;
use tracing::field::{Field, Visit};

/// The maximum size of a line.
const BYTES_MAX: usize = 4 << 10;

/// A field is redacted if its name contains one of these.
const SECRETS: [&str; 7] = ["password", "passwd", "secret", "token", "authorization", "cookie", "api_key"];

/// The text of an event.
pub(super) fn text_of(event: &Event<'_>) -> String {
    let mut text = EventText::default();
    event.record(&mut text);
    let EventText { message: Bounded(message), fields: Bounded(fields) } = text;
    let mut line = Bounded(message);
    // An error only means that the line was truncated.
    let _ = line.write_str(&fields);
    line.0
}

#[derive(Default)]
struct EventText {
    message: Bounded,
    fields: Bounded,
}

impl Visit for EventText {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.record_debug(field, &format_args!("{value}"))
        } else {
            self.record_debug(field, &value)
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let name = field.name();
        let mut written = Bounded::default();
        // Truncation is not an error.
        let _ = write!(written, "{value:?}");
        let value = redact_urls(&written.0);
        let is_secret = SECRETS.iter().any(|secret| name.to_ascii_lowercase().contains(secret));
        let _ = match name {
            "message" => self.message.write_str(&value),
            _ if is_secret => write!(self.fields, " {name}=***"),
            _ => write!(self.fields, " {name}={value}"),
        };
    }
}

/// A string that truncates at the size limit.
#[derive(Default)]
struct Bounded(String);

impl Write for Bounded {
    fn write_str(&mut self, more: &str) -> fmt::Result {
        let room = BYTES_MAX.saturating_sub(self.0.len());
        if more.len() <= room {
            self.0.push_str(more);
            return Ok(());
        }
        self.0.push_str(&more[..more.floor_char_boundary(room)]);
        if !self.0.ends_with('…') {
            self.0.push('…');
        }
        Err(fmt::Error)
    }
}

/// Removes the credentials and the query, which may contain API keys, from each URL in a text.
fn redact_urls(text: &str) -> String {
    let mut clean = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("://") {
        clean.push_str(before);
        clean.push_str("://");
        let end =
            after.find(|sign: char| sign.is_whitespace() || "\"'<>)".contains(sign)).unwrap_or(after.len());
        let (url, next) = after.split_at(end);
        let host_end = url.find(['/', '?', '#']).unwrap_or(url.len());
        let (host, path) = url.split_at(host_end);
        clean.push_str(host.rsplit_once('@').map_or(host, |(_, host)| host));
        match path.find('?') {
            Some(query) => {
                clean.push_str(&path[..query]);
                clean.push_str("?…");
            }
            None => clean.push_str(path),
        }
        rest = next;
    }
    clean.push_str(rest);
    clean
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::super::LogBuffer;
    use super::super::filter::Filter;
    use super::*;

    fn logged(work: impl FnOnce()) -> String {
        let log = LogBuffer::new();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(log.clone()), work);
        let lines = log.find(&Filter::default()).lines;
        lines.into_iter().map(|line| line.text).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_line_has_the_message_and_then_its_fields() {
        let text = logged(
            || tracing::warn!(table = "a b", rows = 3, cause = %"<b>no</b>", "the {} failed", "import"),
        );
        assert_eq!(text, r#"the import failed table="a b" rows=3 cause=<b>no</b>"#);
    }

    #[test]
    fn secrets_are_left_out() {
        let text = logged(|| {
            let url = "https://ada:s3cret@shop.example/a/b?key=s3cret";
            tracing::info!(url, password = "s3cret", Api_Token = %"s3cret", "asked {url}, and http://x.example/y");
        });
        assert!(!text.contains("s3cret"), "{text}");
        assert!(text.starts_with("asked https://shop.example/a/b?… and http://x.example/y url="), "{text}");
    }

    #[test]
    fn a_long_line_is_cut_between_two_characters() {
        let text = logged(|| tracing::info!(more = "ü".repeat(9_000), "{}", "é".repeat(9_000)));
        assert!(text.len() <= BYTES_MAX + 3 && text.ends_with("é…"), "{} bytes", text.len());
    }
}
