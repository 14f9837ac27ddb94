//! The node's health checks.

use std::sync::atomic::Ordering::Relaxed;

use mnemon_disc::volume;
use mnemon_http::{Check, Weight};
use mnemon_table::{TableDamage, TableLoading};

use super::NodeMonitor;

/// Maximum number of loading or damaged tables that `/readyz` names. The rest are only counted.
const LOADING_SHOWN: usize = 8;

impl NodeMonitor {
    pub(super) fn health_checks(&self) -> Vec<Check> {
        let check = |name, failure, weight| Check { name, failure, weight };
        let mut checks = vec![
            // Always passes. It only shows that the node responds.
            check("ping", None, Weight::Vital),
            check("processes", self.tree_failure(), Weight::Vital),
            check("background", self.background_failure(), Weight::Vital),
        ];
        if self.clients.host().is_some() {
            checks.push(check("resp", self.resp_failure(), Weight::Vital));
        }
        if let Some(disc) = &self.disc {
            let failure = disc.failure().or_else(|| {
                self.cluster.as_ref().map_or_else(volume::describe_stall, |cluster| cluster.disc_failure())
            });
            checks.push(check("disc", failure, Weight::Ready));
        }
        checks.push(check("loading", self.loading(), Weight::Ready));
        if self.disc.is_some() {
            checks.push(check("damaged-tables", self.damage(), Weight::Notice));
        }
        if let Some(cluster) = &self.cluster {
            checks.push(check("cluster", cluster.failure(), Weight::Ready));
        }
        checks.extend(self.catalog.lockout().map(|cause| check("locked-out", Some(cause), Weight::Ready)));
        checks.push(check("clock", self.clock_difference(), Weight::Notice));
        checks.push(check("stopping", self.stopping(), Weight::Ready));
        checks
    }

    fn stopping(&self) -> Option<String> {
        self.is_stopping.load(Relaxed).then(|| "the node is stopping; connect to another node".to_owned())
    }

    fn resp_failure(&self) -> Option<String> {
        (self.clients.has_lost_thread() && !self.is_stopping.load(Relaxed))
            .then(|| "a thread that serves Redis clients has exited; restart the node".to_owned())
    }

    /// Describes the tables that are still loading, with row counts and percentages.
    fn loading(&self) -> Option<String> {
        if let Some(cause) = self.catalog.load_failure() {
            return Some(format!("{cause}; stop the node and check its data directory with `mnemon repair`"));
        }
        let loading = self.catalog.loading();
        let show = |of: &TableLoading| {
            format!(
                "{} {} of {} rows ({} %)",
                of.table,
                of.progress.done,
                of.progress.total,
                of.progress.percent()
            )
        };
        let shown: Vec<String> = loading.iter().take(LOADING_SHOWN).map(show).collect();
        let more = more(loading.len(), shown.len());
        (!loading.is_empty()).then(|| format!("tables are being loaded: {}{more}", shown.join(", ")))
    }

    /// Which tables are damaged, and what to do.
    fn damage(&self) -> Option<String> {
        let damaged = self.catalog.damaged();
        let show = |of: &TableDamage| format!("{} ({})", of.table, of.cause);
        let shown: Vec<String> = damaged.iter().take(LOADING_SHOWN).map(show).collect();
        let more = more(damaged.len(), shown.len());
        (!damaged.is_empty()).then(|| {
            format!(
                "damaged: {}{more}; the other tables are served. Restore the damaged tables from a \
                 backup, or stop the node and run `mnemon repair --dry-run`",
                shown.join(", ")
            )
        })
    }

    /// Reports a system clock that has jumped relative to the node's time.
    fn clock_difference(&self) -> Option<String> {
        let clock = self.catalog.clock_status();
        clock.is_apart.then(|| {
            format!(
                "the system clock is {:.1} s {} the node's time; the node switches to the system clock's \
                 time if the difference lasts 10 s",
                clock.ahead_ms.unsigned_abs() as f64 / 1e3,
                if clock.ahead_ms < 0 { "behind" } else { "ahead of" }
            )
        })
    }

    fn tree_failure(&self) -> Option<String> {
        let cause = self.failure.get().and_then(|failure| failure.borrow().clone())?;
        Some(format!("{cause}; restart the node"))
    }

    fn background_failure(&self) -> Option<String> {
        let silence = self.heartbeats.iter().find_map(|heartbeat| heartbeat.silence())?;
        Some(format!(
            "background maintenance has been stalled for {} s, so expired rows stay in memory; \
             restart the node",
            silence.as_secs()
        ))
    }
}

/// The suffix that counts the list items not shown.
fn more(all: usize, shown: usize) -> String {
    let more = all.saturating_sub(shown);
    if more > 0 { format!(" and {more} more") } else { String::new() }
}
