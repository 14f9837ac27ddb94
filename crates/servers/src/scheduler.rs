//! Notices when the entries of the inbox or the outbox are due, and starts the work for those that this node owns.
//!
//! A subscription reports new entries, and the index on the due time finds the others. Entries that are not due cost
//! nothing. While any are due, a pass offers them all again, so no other part has to retry. The pause between passes is a
//! second, and grows with the work that the last one has wasted.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use mnemon::otp::ExitReason;
use mnemon::{Event, Table};
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior};

use crate::entry::Entry;
use crate::host::Host;
use crate::takeover::{self, Takeover};
use crate::tree;
use crate::waits::LONGEST_PAUSE;

/// How often the clock and the list of nodes are checked. The clock of a test can jump.
const TICK: Duration = Duration::from_millis(50);
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// The pause that each entry of a pass adds.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(100);
const ENTRIES_PER_UPDATE: u32 = 512;

/// The entries of one scheduler.
#[derive(Clone)]
pub(crate) struct Lane {
    pub(crate) table: Table<Entry>,
    pub(crate) due_ms: RangeInclusive<u64>,
    /// One for each key or effect that may be busy.
    pub(crate) permits: Arc<Semaphore>,
}

struct Scheduler {
    host: Arc<Host>,
    lane: Lane,
    owners_version: u64,
    /// The earliest due time among the entries that have not been offered.
    next_due_ms: u64,
    pass: Pass,
    takeover: Takeover,
}

/// When all due entries are offered again.
enum Pass {
    Unneeded,
    At(Instant),
    /// After a pause that starts at this time, and that later reports of waiting work extend.
    After {
        start: Instant,
        waits: Duration,
    },
}

pub(crate) async fn run(host: Arc<Host>, lane: Lane) -> ExitReason {
    let mut events = match lane.table.subscribe() {
        Ok(events) => events,
        Err(error) => {
            host.waits.report_stuck(error.to_string());
            return ExitReason::error(error.to_string());
        }
    };
    let (pass, takeover) = (Pass::At(Instant::now()), Takeover::default());
    let mut scheduler = Scheduler { host, lane, owners_version: 0, next_due_ms: u64::MAX, pass, takeover };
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
                // Only the notes about its runs or its wait have changed.
                Ok(Some(Event::Written { old: Some(old), new, .. })) if old.due_ms == new.due_ms && old.payload == new.payload => {}
                Ok(Some(Event::Written { new, .. })) if scheduler.lane.due_ms.contains(&new.due_ms) => scheduler.notice(new).await,
                Ok(Some(Event::Written { .. } | Event::Deleted { .. } | Event::Cleared { .. })) => {}
                Ok(Some(_)) | Err(_) => scheduler.pass = Pass::At(Instant::now()),
                Ok(None) => return ExitReason::error(format!("table {:?} is closed", scheduler.lane.table.name())),
            },
        }
    }
}

impl Scheduler {
    /// Plans a pass, unless one is planned. `waits` is the total pause from before the entries were offered.
    fn plan_pass(&mut self, entries: u32, waits: Duration) {
        if matches!(self.pass, Pass::Unneeded) {
            self.pass =
                Pass::After { start: Instant::now() + (PAUSE_PER_ENTRY * entries).min(LONGEST_PAUSE), waits };
        }
    }

    fn is_time_for_pass(&self) -> bool {
        let at = match self.pass {
            Pass::Unneeded => return false,
            Pass::At(at) => at,
            Pass::After { start, waits } => {
                start + (SHORTEST_PAUSE + self.host.waits.total_pause() - waits).min(LONGEST_PAUSE)
            }
        };
        at <= Instant::now()
    }

    async fn notice(&mut self, entry: Entry) {
        if entry.due_ms > self.host.service.now_ms() {
            self.next_due_ms = self.next_due_ms.min(entry.due_ms);
            return;
        }
        self.plan_pass(1, self.host.waits.total_pause());
        // A node that has joined since the last tick may own the key.
        self.update_owners();
        if self.owns(&entry) {
            self.start(entry).await;
        }
    }

    fn update_owners(&mut self) {
        let version = self.host.owners.update(&self.host.service);
        if std::mem::replace(&mut self.owners_version, version) != version {
            self.pass = Pass::At(Instant::now());
        }
    }

    async fn tick(&mut self) {
        self.update_owners();
        let (now_ms, is_pass) = (self.host.service.now_ms(), self.is_time_for_pass());
        if is_pass {
            self.pass = Pass::Unneeded;
        } else if now_ms < self.next_due_ms {
            return;
        }
        let waits = self.host.waits.total_pause();
        match self.offer(if is_pass { 0 } else { self.next_due_ms }, now_ms).await {
            Ok(0) => {}
            Ok(entries) => self.plan_pass(entries, waits),
            Err(error) => {
                tracing::debug!(table = self.lane.table.name(), %error, "cannot read the due entries; retrying");
                self.next_due_ms = u64::MAX;
                self.pass = Pass::At(Instant::now() + SHORTEST_PAUSE / 4);
            }
        }
    }

    /// Offers the entries that became due in this period, and finds the next due time. Returns their number.
    async fn offer(&mut self, from_ms: u64, now_ms: u64) -> Result<u32, mnemon::Error> {
        let (first_ms, last_ms) = self.lane.due_ms.clone().into_inner();
        let between = |from: u64, to: u64| {
            let range = Entry::DUE_MS.ge(from.max(first_ms)).and(Entry::DUE_MS.le(to.min(last_ms)));
            self.lane.table.find().filter(range).order_by(Entry::DUE_MS).skip_unreadable()
        };
        let (mut due, later) = (between(from_ms, now_ms).stream(), between(now_ms + 1, u64::MAX));
        if from_ms == 0 {
            self.takeover.begin_full_pass();
        }
        let (began, mut count, mut overdue) = (Instant::now(), 0_u32, Vec::new());
        while let Some(entry) = due.try_next().await? {
            count = count.saturating_add(1);
            if count.is_multiple_of(ENTRIES_PER_UPDATE) {
                self.update_owners();
            }
            if self.owns(&entry) {
                self.start(entry).await;
            } else if self.takeover.is_overdue(&entry.id, began) {
                overdue.push(entry.id);
            }
        }
        self.takeover.end_pass();
        for id in takeover::abandoned(&self.host.service, overdue).await {
            if let Some(entry) = self.lane.table.get(&id).await? {
                self.start(entry).await;
            }
        }
        self.next_due_ms = later.first().await?.map_or(u64::MAX, |entry| entry.due_ms);
        Ok(count)
    }

    fn owns(&self, entry: &Entry) -> bool {
        self.host.owners.owns(&self.host.service, entry.id.key())
    }

    async fn start(&self, entry: Entry) {
        let Ok(permit) = self.lane.permits.clone().acquire_owned().await else { return };
        if entry.id.is_effect() {
            tree::start_effect(&self.host, entry, permit).await;
        } else {
            self.host.wake(entry.id, permit);
        }
    }
}
