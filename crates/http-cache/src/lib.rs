//! Answers of HTTP services, kept in the table you name and used as [RFC 9111](https://www.rfc-editor.org/rfc/rfc9111) allows.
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
//! - An answer is used again while it is fresh, and asked for anew with its `ETag` or date after that.
//! - However many callers want an address that is not there, it is asked for once.
//! - `stale-while-revalidate` and `stale-if-error` are followed, and can be given for origins that do not say them.
//! - Where answers are kept is a [setting](StoreKind): the same program runs over each.
//! - [Lists](HttpCache::get_all) of addresses are fetched one by one, all at once, or a few at a time.

mod answer;
mod answer_index;
mod builder;
mod cache;
#[cfg(any(feature = "postgres", feature = "redis"))]
mod channel;
mod drops;
mod error;
mod fields;
mod flights;
mod freshness;
mod hosts;
mod list;
mod loading;
mod marks;
mod message;
mod origin;
mod policies;
mod request;
mod store;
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
