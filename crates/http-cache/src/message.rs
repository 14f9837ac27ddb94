//! Invalidation messages, as received from channels.

use crate::cache::HttpCache;
use crate::error::FetchError;
use crate::terms::split;

/// The target of an invalidation.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum InvalidationTarget {
    Everything,
    Address(String),
    Tag(String),
}

/// Parses a message. URLs and tags are separated by whitespace, and tags also by commas. A message without
/// any name reports an unspecified change and invalidates everything.
pub(crate) fn read(message: &str) -> Vec<InvalidationTarget> {
    let mut named = Vec::new();
    for word in message.split_whitespace() {
        if word.starts_with("http://") || word.starts_with("https://") {
            named.push(InvalidationTarget::Address(word.to_owned()));
        } else {
            let tag = |tag: &str| {
                if tag == "*" {
                    InvalidationTarget::Everything
                } else {
                    InvalidationTarget::Tag(tag.to_owned())
                }
            };
            named.extend(split(word).map(tag));
        }
    }
    if named.is_empty() {
        named.push(InvalidationTarget::Everything);
    }
    named
}

impl HttpCache {
    /// Invalidates the URLs and tags in a space-separated message. `*` or an empty message invalidates
    /// everything. Use this for messages that do not arrive through a [`Channel`](crate::Channel).
    ///
    /// # Errors
    /// `Store`, or `BadUrl` for an invalid URL. `BadUrl` is returned after all other names have been
    /// invalidated.
    pub async fn forget_named(&self, message: &str) -> Result<(), FetchError> {
        let mut bad = None;
        for named in read(message) {
            match self.invalidate_target(&named).await {
                Err(cause @ FetchError::BadUrl { .. }) => bad = Some(cause),
                done => done?,
            }
        }
        bad.map_or(Ok(()), Err)
    }

    pub(crate) async fn invalidate_target(&self, named: &InvalidationTarget) -> Result<(), FetchError> {
        match named {
            InvalidationTarget::Everything => self.forget_all().await,
            InvalidationTarget::Address(url) => self.forget(url).await,
            InvalidationTarget::Tag(tag) => self.forget_tag(tag).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_names_addresses_and_tags_or_everything() {
        let tag = |name: &str| InvalidationTarget::Tag(name.to_owned());
        let address = InvalidationTarget::Address("https://a.example/x,y?z=1".to_owned());
        assert_eq!(
            read(" https://a.example/x,y?z=1\nproduct-17, news,de "),
            [address, tag("product-17"), tag("news"), tag("de")]
        );
        for all in ["", " \n", "*", ","] {
            assert_eq!(read(all), [InvalidationTarget::Everything], "{all:?}");
        }
    }
}
