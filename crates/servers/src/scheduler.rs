//! Notices when the entries of the inbox or the outbox are due, and starts the work for those that this node owns.
//!
//! A subscription reports new entries, and the index on the due time finds the others. Entries that are not due cost
//! nothing. While any are due, they are all offered again every second, so no other part has to retry.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use mnemon::otp::ExitReason;
use mnemon::{Event, Table};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior};

use crate::host::Host;
use crate::inbox::Entry;
use crate::takeover::Takeover;
use crate::{routing, tree};

/// How often the clock and the list of nodes are checked. The clock of a test can jump.
const TICK: Duration = Duration::from_millis(50);
const RECHECK_AFTER: Duration = Duration::from_secs(1);
/// The number of keys or effects that one scheduler keeps busy.
const MAX_RUNNING: usize = 512;

struct Scheduler {
    host: Arc<Host>,
    table: Table<Entry>,
    /// The due times of the entries that this scheduler is responsible for.
    due_ms: RangeInclusive<u64>,
    permits: Arc<Semaphore>,
    /// The nodes that run the servers.
    nodes: Vec<String>,
    /// The earliest due time among the entries that have not been offered.
    next_due_ms: u64,
    /// When all due entries are offered again.
    recheck_at: Option<Instant>,
    takeover: Takeover,
}

pub(crate) async fn run(host: Arc<Host>, table: Table<Entry>, due_ms: RangeInclusive<u64>) -> ExitReason {
    let mut events = match table.subscribe() {
        Ok(events) => events,
        Err(error) => {
            host.report_stuck(&error.to_string());
            return ExitReason::error(error.to_string());
        }
    };
    let permits = Arc::new(Semaphore::new(MAX_RUNNING));
    let (nodes, takeover, recheck_at) = (Vec::new(), Takeover::default(), Some(Instant::now()));
    let mut scheduler =
        Scheduler { host, table, due_ms, permits, nodes, next_due_ms: u64::MAX, recheck_at, takeover };
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => {
                scheduler.tick().await;
                ticks.reset();
            }
            event = events.recv() => match event {
                Ok(Some(Event::Written { new, .. })) if scheduler.due_ms.contains(&new.due_ms) => scheduler.notice(new).await,
                Ok(Some(Event::Written { .. } | Event::Deleted { .. } | Event::Cleared { .. })) => {}
                Ok(Some(_)) | Err(_) => scheduler.recheck_in(Duration::ZERO),
                Ok(None) => return ExitReason::error(format!("table {:?} is closed", scheduler.table.name())),
            },
        }
    }
}

impl Scheduler {
    fn recheck_in(&mut self, delay: Duration) {
        let at = Instant::now() + delay;
        self.recheck_at = Some(self.recheck_at.map_or(at, |planned| planned.min(at)));
    }

    async fn notice(&mut self, entry: Entry) {
        if entry.due_ms > self.host.service.now_ms() {
            self.next_due_ms = self.next_due_ms.min(entry.due_ms);
            return;
        }
        self.recheck_in(RECHECK_AFTER);
        if self.owns(&entry) {
            self.start(entry).await;
        }
    }

    fn update_nodes(&mut self) {
        let nodes =
            Vec::from_iter(routing::members(&self.host.service).iter().map(|of| of.node().to_owned()));
        if nodes != self.nodes {
            self.nodes = nodes;
            self.recheck_in(Duration::ZERO);
        }
    }

    async fn tick(&mut self) {
        self.update_nodes();
        let now_ms = self.host.service.now_ms();
        let is_recheck = self.recheck_at.take_if(|at| *at <= Instant::now()).is_some();
        if !is_recheck && now_ms < self.next_due_ms {
            return;
        }
        match self.offer(if is_recheck { 0 } else { self.next_due_ms }, now_ms).await {
            Ok(false) => {}
            Ok(true) => self.recheck_in(RECHECK_AFTER),
            Err(error) => {
                tracing::debug!(table = self.table.name(), %error, "cannot read the due entries; retrying");
                self.next_due_ms = u64::MAX;
                self.recheck_in(RECHECK_AFTER / 4);
            }
        }
    }

    /// Offers the entries that became due in this period, and finds the next due time. Returns whether there were any.
    async fn offer(&mut self, from_ms: u64, now_ms: u64) -> Result<bool, mnemon::Error> {
        let (first_ms, last_ms) = self.due_ms.clone().into_inner();
        let between = |from: u64, to: u64| {
            let range = Entry::DUE_MS.ge(from.max(first_ms)).and(Entry::DUE_MS.le(to.min(last_ms)));
            self.table.find().filter(range).order_by(Entry::DUE_MS).skip_unreadable()
        };
        let (mut due, later) = (between(from_ms, now_ms).stream(), between(now_ms + 1, u64::MAX));
        if from_ms == 0 {
            self.takeover.begin_full_pass();
        }
        let (began, mut count) = (Instant::now(), 0_usize);
        while let Some(entry) = due.try_next().await? {
            count += 1;
            if count.is_multiple_of(MAX_RUNNING) {
                self.update_nodes();
            }
            if self.owns(&entry) || self.takeover.is_overdue(&entry.id, began) {
                self.start(entry).await;
            }
        }
        self.takeover.end_pass();
        self.next_due_ms = later.first().await?.map_or(u64::MAX, |entry| entry.due_ms);
        Ok(count > 0)
    }

    fn owns(&self, entry: &Entry) -> bool {
        let hash = routing::hash(entry.id.key());
        let owner = self.nodes.iter().max_by_key(|node| routing::rank(node, hash));
        owner.is_some_and(|owner| owner == self.host.service.node.name())
    }

    async fn start(&self, entry: Entry) {
        let Ok(permit) = self.permits.clone().acquire_owned().await else { return };
        if entry.id.is_effect() {
            tree::start_effect(&self.host, entry, permit).await;
        } else {
            self.host.wake(entry, permit);
        }
    }
}
