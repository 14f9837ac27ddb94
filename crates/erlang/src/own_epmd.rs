//! The process that answers lookups in place of EPMD, on a machine that has none. It knows only this node.

use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Shutdown};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::epmd;
use crate::registration::Registration;

const MAX_LOOKUPS: usize = 256;
const LOOKUP_WITHIN: Duration = Duration::from_secs(2);
/// The retry delay when file descriptors are exhausted.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The child specification. The listener stays open while the process restarts.
pub(crate) fn child(listener: Arc<std::net::TcpListener>, node: Registration) -> ChildSpec {
    let child = ChildSpec::process("epmd", "erlang::Epmd", move |_| serve(listener.clone(), node.clone()));
    child.shutdown(Shutdown::Brutal)
}

async fn serve(listener: Arc<std::net::TcpListener>, node: Registration) -> ExitReason {
    let listener = match listener.try_clone().and_then(tokio::net::TcpListener::from_std) {
        Ok(listener) => listener,
        Err(error) => {
            return ExitReason::error(format!("cannot poll the listening socket for EPMD: {error}"));
        }
    };
    let mut lookups = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = lookups.join_next() => {}
            accepted = listener.accept(), if lookups.len() < MAX_LOOKUPS => match accepted {
                Ok((mut stream, _)) => {
                    let Registration { name, port, epmd: address } = node.clone();
                    lookups.spawn(async move {
                        timeout(LOOKUP_WITHIN, epmd::answer(&mut stream, address.port(), (&name, port))).await
                    });
                }
                Err(_) => sleep(RETRY_AFTER).await,
            },
        }
    }
}
