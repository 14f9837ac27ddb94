//! Functions that other nodes may call by name. Each call runs in a separate process, so a panic affects only
//! that call.

use std::sync::Arc;

use mnemon_otp::{SpawnOptions, System};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::deadline;
use crate::network::BoxFuture;
use crate::wire::{RemoteError, decode, encode};

/// A call that has not started yet.
pub(crate) type Work = BoxFuture<Result<Vec<u8>, RemoteError>>;

/// A type-erased registered function that takes an encoded argument.
pub(crate) type Function = Arc<dyn Fn(&[u8]) -> Result<Work, RemoteError> + Send + Sync>;

pub(crate) fn function<A, R, F, Fut>(body: F) -> Function
where
    A: DeserializeOwned,
    R: Serialize,
    F: Fn(A) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = R> + Send + 'static,
{
    Arc::new(move |argument| {
        let result = body(decode(argument).map_err(RemoteError::Argument)?);
        Ok(Box::pin(
            async move { encode(&result.await).map_err(|cause| RemoteError::Result(cause.to_string())) },
        ))
    })
}

/// Runs a call until it completes or the caller's deadline passes.
pub(crate) async fn run(system: &System, work: Work, until: Instant) -> Result<Vec<u8>, RemoteError> {
    let (begin, begun) = oneshot::channel::<()>();
    let (give, given) = oneshot::channel();
    let call = async move {
        // Start only after the exit watch is in place.
        let _ = begun.await;
        let _ = give
            .send(timeout_at(until, deadline::until(until, work)).await.unwrap_or(Err(RemoteError::Late)));
    };
    let options = SpawnOptions::new().module("distribution::Call");
    let pid = system.spawn_with(options, |_| call).map_err(|_| RemoteError::Busy)?;
    let end = system.watch(pid);
    let _ = begin.send(());
    match given.await {
        Ok(result) => result,
        Err(_) => Err(RemoteError::Exit((&end.await).into())),
    }
}
