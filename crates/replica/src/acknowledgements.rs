//! Counts the other members that have applied the committed entries, for callers that need more than a
//! quorum.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::engine::Links;
use crate::members::MemberId;

/// Timeout of one catch-up request, after which it is repeated.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before asking a member again whether it has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Waits until `wanted` of these members (`None`: all reachable ones) have applied the entries committed so
/// far. Returns how many have.
pub(crate) async fn copied(
    links: Arc<dyn Links>,
    members: Vec<MemberId>,
    wanted: Option<usize>,
    within: Option<Duration>,
) -> usize {
    // A timeout that overflows the clock means no timeout.
    let until = within.and_then(|within| Instant::now().checked_add(within));
    let mut asked = JoinSet::new();
    for member in members {
        let links = links.clone();
        asked.spawn(async move {
            // Without `wanted`, skip unreachable members, which would use up the whole timeout.
            while wanted.is_some() || links.unreachable_ms(member).is_none() {
                if links.has_caught_up(member, CATCH_UP_TIMEOUT).await {
                    return true;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            false
        });
    }
    let mut count = 0;
    while wanted.is_none_or(|wanted| count < wanted) {
        let next = match until {
            Some(until) => timeout_at(until, asked.join_next()).await.unwrap_or(None),
            None => asked.join_next().await,
        };
        match next {
            Some(has_it) => count += usize::from(has_it.unwrap_or(false)),
            None => break,
        }
    }
    count
}
