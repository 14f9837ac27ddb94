//! How many other members have what was agreed on: for those who want more than a majority.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::engine::Links;

/// How long a member is waited for before it is asked again.
const ASK_FOR: Duration = Duration::from_secs(2);
/// Between two looks whether one that could not be reached is back.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Waits until so many of these members (`None`: all that can be reached) have applied what was agreed on before, and says how many have.
pub(crate) async fn copied(
    links: Arc<dyn Links>,
    members: Vec<u64>,
    wanted: Option<usize>,
    within: Option<Duration>,
) -> usize {
    // Longer than the clock goes is forever.
    let until = within.and_then(|within| Instant::now().checked_add(within));
    let mut asked = JoinSet::new();
    for member in members {
        let links = links.clone();
        asked.spawn(async move {
            // Asking one that cannot answer would take the whole time.
            while wanted.is_some() || links.unreachable_ms(member).is_none() {
                if links.has_caught_up(member, ASK_FOR).await {
                    return true;
                }
                tokio::time::sleep(LOOK_EVERY).await;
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
