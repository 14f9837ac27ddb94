//! The return type of large asynchronous operations.
//!
//! The body of an `async fn` is compiled again in every crate that awaits it, along with everything that it
//! awaits. A plain function that returns a boxed future is compiled once, in this crate.

use std::pin::Pin;

use crate::error::TableError;

/// A boxed future, for operations that take long enough that the extra allocation does not matter.
pub(crate) type Boxed<'f, T> = Pin<Box<dyn Future<Output = Result<T, TableError>> + Send + 'f>>;
