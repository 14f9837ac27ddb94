//! An HTTP client cache that stores responses in a table of your choice and follows [RFC
//! 9111](https://www.rfc-editor.org/rfc/rfc9111).
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use mnemon::Node;
//! use mnemon_http_cache::{HttpCache, Source, StoreKind};
//!
//! let node = Node::builder().start().await?;
//! let cache = HttpCache::builder().store(StoreKind::Local).open(&node).await?;
//! let answer = cache.get("https://example.com/prices.json").await?;
//! assert_eq!(answer.source(), Source::Origin);
//! let again = cache.get("https://example.com/prices.json").await?;
//! println!("{} bytes, {:?}, {:?} old", again.body().len(), again.source(), again.age());
//! # Ok(()) }
//! ```
//!
//! - A response is reused while it is fresh. After that it is revalidated by its `ETag` or date.
//! - Concurrent cache misses for the same URL are coalesced into one request.
//! - `stale-while-revalidate` and `stale-if-error` are supported, and you can set defaults for origins that
//!   do not send them.
//! - The store is a [setting](StoreKind), so the same program runs on any of them.
//! - [Lists](HttpCache::get_all) of URLs can be fetched sequentially, all at once, or with bounded
//!   concurrency.

mod answer;
mod answer_index;
mod builder;
mod cache;
#[cfg(any(feature = "postgres", feature = "redis"))]
mod channel;
mod date;
mod drops;
mod error;
mod fields;
mod flights;
mod freshness;
mod gzip;
mod hosts;
mod list;
mod loading;
mod marks;
mod message;
mod origin;
mod policies;
mod redirects;
mod request;
mod store;
mod store_waits;
mod terms;
mod tls;

pub use answer::{Answer, Source};
pub use builder::Builder;
pub use cache::HttpCache;
#[cfg(any(feature = "postgres", feature = "redis"))]
pub use channel::{Channel, Following};
pub use error::FetchError;
pub use list::{Answers, Fetched, Strategy};
pub use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
pub use store::{AnswerStore, CLAIM_TIME, Claim, Kept, StoreFuture, StoreKind};
