//! A future wrapper that converts a panic into an exit reason.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

use crate::panics::catch;
use crate::reason::ExitReason;

pin_project! {
    /// Polls `inner` and returns a panic in it as an exit reason.
    pub(crate) struct CatchPanic<F> {
        #[pin]
        inner: F,
    }
}

/// Runs `work`, and returns a panic in it as [`ExitReason::Panic`], like Erlang's `catch`. A process can then clean up
/// before it exits with that reason.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() {
/// let reason = mnemon_otp::catch_panic(async { panic!("no stock") }).await.unwrap_err();
/// assert!(reason.to_string().contains("no stock"));
/// # }
/// ```
pub fn catch_panic<F: Future>(work: F) -> impl Future<Output = Result<F::Output, ExitReason>> {
    CatchPanic::new(work)
}

impl<F> CatchPanic<F> {
    pub(crate) fn new(inner: F) -> Self {
        Self { inner }
    }
}

impl<F: Future> Future for CatchPanic<F> {
    type Output = Result<F::Output, ExitReason>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let inner = self.project().inner;
        match catch(|| inner.poll(cx)) {
            Ok(Poll::Ready(output)) => Poll::Ready(Ok(output)),
            Ok(Poll::Pending) => Poll::Pending,
            Err(reason) => Poll::Ready(Err(reason)),
        }
    }
}
