//! Servers of this node that other nodes may call by name.

use std::marker::PhantomData;
use std::time::Duration;

use mnemon_otp::{Error as OtpError, ExitReason, GenServer, Pid, ServerRef, System};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::functions::Work;
use crate::wire::{RemoteError, decode, encode};

/// A type-erased server interface that takes encoded calls and casts.
pub(crate) trait Exposed: Send + Sync {
    fn call(&self, system: &System, server: Pid, call: &[u8], within: Duration) -> Result<Work, RemoteError>;

    fn cast(&self, system: &System, server: Pid, cast: &[u8]) -> Result<(), RemoteError>;
}

pub(crate) struct TypedServer<S>(PhantomData<fn() -> S>);

impl<S> TypedServer<S> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<S> Exposed for TypedServer<S>
where
    S: GenServer<Call: DeserializeOwned, Cast: DeserializeOwned, Reply: Serialize>,
{
    fn call(&self, system: &System, server: Pid, call: &[u8], within: Duration) -> Result<Work, RemoteError> {
        let server = ServerRef::<S>::of(system, server).map_err(refusal)?;
        let call = decode(call).map_err(RemoteError::Argument)?;
        Ok(Box::pin(async move {
            let reply = server.call_within(call, within).await.map_err(refusal)?;
            encode(&reply).map_err(|cause| RemoteError::Result(cause.to_string()))
        }))
    }

    fn cast(&self, system: &System, server: Pid, cast: &[u8]) -> Result<(), RemoteError> {
        let server = ServerRef::<S>::of(system, server).map_err(refusal)?;
        server.cast(decode(cast).map_err(RemoteError::Argument)?).map_err(refusal)
    }
}

fn refusal(error: OtpError) -> RemoteError {
    match error {
        OtpError::NoProcess => RemoteError::Unknown,
        OtpError::MailboxFull { .. } => RemoteError::Busy,
        OtpError::Timeout(_) => RemoteError::Late,
        other => RemoteError::Exit((&ExitReason::from(other)).into()),
    }
}
