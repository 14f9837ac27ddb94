//! The process that frees the transaction attempts, subscriptions and conversations of idle clients.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Shutdown};

use crate::service::Service;

const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The child specification of the process.
pub(crate) fn child(service: Arc<Service>) -> ChildSpec {
    ChildSpec::process("sweeper", "erlang::Sweeper", move |_| run(service.clone())).shutdown(Shutdown::Brutal)
}

pub(crate) async fn run(service: Arc<Service>) -> ExitReason {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        service.tables.attempts.sweep();
        service.tables.subscriptions.sweep();
        service.tables.conversations.sweep();
    }
}
