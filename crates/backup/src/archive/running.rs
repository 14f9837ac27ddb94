//! Keeps the archive current: chooses the node that writes a series, takes its bases, and raises the alarm `archive`.
//!
//! The first node by name that can write the cluster's segments does so. The others learn its tracks, and continue from
//! them if it fails. Nodes that cannot reach each other may both write, which is harmless, because a replay skips what
//! it has seen.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::diagnostics::Alarm;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use super::files::{File, Kind, Series};
use super::track::{Track, Tracks};
use crate::coverage::Scope;
use crate::error::BackupError;
use crate::peers::{Request, ask_all};
use crate::service::{Backups, offload};

/// The longest time between two segments.
pub(super) const ROUND: Duration = Duration::from_secs(10);
/// The shortest time between two segments. Also how often the lag, the bases and the uploads are checked.
pub(super) const POLL: Duration = Duration::from_secs(1);
/// Segments are written more often if one has more than this part of a table's history.
const ROUND_PERCENT: u32 = 25;
/// The alarm is raised if the archive lacks changes that are older than this.
const MAX_LAG: Duration = Duration::from_secs(15);
/// The shortest time between two bases of one table.
const BASE_PAUSE: Duration = Duration::from_secs(60);
/// After a base, the archive pauses this many times as long as it took.
const BASE_REST: u32 = 10;
/// How long a node whose segment has failed lets the others try.
const STAND_ASIDE: Duration = Duration::from_secs(60);

/// The status that a node reports to the other nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ArchiveStatus {
    is_ready: bool,
    pub(super) tracks: Tracks,
}

/// The state of a series on one node.
#[derive(Debug, Default)]
pub(crate) struct ArchiveState {
    pub(crate) status: ArchiveStatus,
    pub(super) is_writer: bool,
    /// When the last round began that has covered all tables, or has left that to another node.
    complete_at: Option<Instant>,
    /// The tables that have no base, each with the time since when.
    uncovered: BTreeMap<String, Instant>,
    /// The files that the object store lacks, each with the time at which it was begun.
    pub(super) uploads: VecDeque<(String, Instant)>,
    /// Whether the object store was listed after this node had begun to write.
    pub(super) has_compared: bool,
    round_failure: Option<BackupError>,
    base_failure: Option<BackupError>,
    pub(super) upload_failure: Option<BackupError>,
}

/// Keeps one series.
pub(super) struct Keeper<'k> {
    pub(super) backups: &'k Arc<Backups>,
    pub(super) series: Series,
    pub(super) state: &'k Mutex<ArchiveState>,
}

impl Backups {
    /// Keeps the archive until the future is dropped. It reaches as far back as `keep` scheduled backups of this scope.
    pub async fn run_archive(self: Arc<Self>, schedule: Scope, keep: usize) {
        let local = Mutex::new(ArchiveState { complete_at: Some(Instant::now()), ..ArchiveState::default() });
        let wait_for = async |is_done: &(dyn Fn() -> bool + Sync)| {
            while !is_done() {
                sleep(POLL).await;
            }
        };
        let run = async |scope, state: &Mutex<ArchiveState>| loop {
            wait_for(&|| {
                !self.catalog().directory().awaits_groups() && self.archive_series(scope).scope == scope
            })
            .await;
            let keeper = Keeper { backups: &self, series: self.archive_series(scope), state };
            let has_joined_cluster = || self.archive_series(scope) != keeper.series;
            tokio::select! {
                () = keeper.run(schedule, keep) => {}
                () = wait_for(&has_joined_cluster) => state.lock().status = ArchiveStatus::default(),
            }
        };
        let watch = async {
            let mut _raised = None;
            loop {
                sleep(POLL).await;
                let problem = [&self.archive, &local].into_iter().find_map(|state| state.lock().problem());
                _raised = problem.map(|text| self.catalog().diagnostics.alarms.raise(self.alarm(text)));
            }
        };
        tokio::join!(run(Scope::Node, &local), run(Scope::Cluster, &self.archive), watch);
    }

    fn alarm(&self, text: String) -> Alarm {
        let cure =
            "Check the backup directory, the object store, and the quorum and history size of the tables.";
        let (name, subject) = ("archive".to_owned(), self.node.clone());
        Alarm { name, subject, text, cure: cure.to_owned(), is_critical: false }
    }
}

impl ArchiveState {
    /// The text of the alarm, if it is due.
    fn problem(&self) -> Option<String> {
        // A file that waits for its upload has the changes of one round before it.
        let uploads = self.uploads.iter().map(|(_, began)| began.elapsed() + ROUND);
        let lag = uploads.chain(self.complete_at.map(|at| at.elapsed())).max().filter(|lag| *lag > MAX_LAG);
        let uncovered = self.uncovered.iter().find(|(_, since)| since.elapsed() > MAX_LAG);
        let (text, cause) = match (lag, uncovered) {
            (Some(lag), _) => (
                format!("The archive is {} seconds behind", lag.as_secs()),
                self.round_failure.as_ref().or(self.upload_failure.as_ref()),
            ),
            (None, Some((table, _))) => (
                format!("The archive has a gap in table {table:?} until it has backed that up"),
                self.base_failure.as_ref(),
            ),
            (None, None) => {
                ("The archive cannot take a backup".to_owned(), Some(self.base_failure.as_ref()?))
            }
        };
        Some(cause.map_or_else(|| format!("{text}."), |cause| format!("{text}: {cause}.")))
    }
}

impl Keeper<'_> {
    async fn run(&self, schedule: Scope, keep: usize) {
        self.state.lock().complete_at.get_or_insert_with(Instant::now);
        while let Err(cause) = async { self.resume(self.backups.own_files().await?).await }.await {
            self.state.lock().round_failure = Some(cause);
            sleep(ROUND).await;
        }
        tokio::join!(
            self.write_rounds(),
            self.take_bases(),
            self.upload_files(),
            self.prune_files(schedule, keep)
        );
    }

    /// Learns the tracks in the newest segments among some files.
    pub(super) async fn resume(&self, mut files: Vec<File>) -> Result<(), BackupError> {
        files.sort_by_key(|file| file.time_ms);
        let (backups, series) = (self.backups.clone(), self.series.name.clone());
        let tracks =
            offload(self.backups.runtime(), async move || backups.newest_tracks(&files, &series).await)
                .await?;
        self.state.lock().status.tracks.merge(tracks);
        Ok(())
    }

    /// Another node may have written segments while this one could not reach it.
    async fn learn_from_predecessor(&self) -> Result<(), BackupError> {
        self.state.lock().has_compared = false;
        self.resume(self.backups.own_files().await?).await
    }

    async fn write_rounds(&self) {
        let (mut pause, mut failed_at, mut has_written) = (ROUND, None::<Instant>, true);
        loop {
            let (began, continues) = (Instant::now(), std::mem::take(&mut has_written));
            let Some(tracks) =
                self.tracks_to_continue(failed_at.is_none_or(|at| at.elapsed() > STAND_ASIDE)).await
            else {
                self.state.lock().complete_at = Some(began);
                sleep_until(began + ROUND).await;
                continue;
            };
            let (backups, series) = (self.backups.clone(), self.series.clone());
            let write = async move || backups.write_segment(&series, tracks).await;
            let round = offload(self.backups.runtime(), write).await;
            failed_at = round.is_err().then(Instant::now);
            if round.as_ref().is_ok_and(|round| round.name.is_some()) {
                has_written = continues || self.learn_from_predecessor().await.is_ok();
            }
            {
                let mut state = self.state.lock();
                state.status.is_ready = round.is_ok();
                state.round_failure = round.map_or_else(Some, |round| {
                    pause = (pause * ROUND_PERCENT / round.percent.max(1)).clamp(POLL, ROUND);
                    state.status.tracks.merge(round.tracks);
                    let copied = round.name.filter(|_| self.backups.options.offsite.is_some());
                    state.uploads.extend(copied.map(|name| (name, began)));
                    round.failure
                });
                if state.round_failure.is_none() {
                    state.complete_at = Some(began);
                }
            }
            sleep_until(began + pause).await;
        }
    }

    /// Learns the tracks of the other nodes, and returns them if this node writes the next segment.
    async fn tracks_to_continue(&self, is_ready: bool) -> Option<Tracks> {
        let others = match self.series.scope {
            Scope::Cluster => ask_all::<ArchiveStatus>(self.backups.catalog(), &Request::Archive).await,
            Scope::Node => Vec::new(),
        };
        let goes_first = |(name, other): &(String, ArchiveStatus)| {
            other.is_ready && (!is_ready || *name < self.backups.node)
        };
        let mut state = self.state.lock();
        (state.is_writer, state.status.is_ready) = (!others.iter().any(goes_first), is_ready);
        others.into_iter().for_each(|(_, other)| state.status.tracks.merge(other.tracks));
        state.is_writer.then(|| state.status.tracks.clone())
    }

    async fn take_bases(&self) {
        let (mut taken, mut rests_until) = (BTreeMap::<String, Instant>::new(), Instant::now());
        loop {
            sleep(POLL).await;
            taken.retain(|_, at| at.elapsed() < BASE_PAUSE);
            let mut tables = self.tables_that_need_a_base();
            tables.retain(|table| !taken.contains_key(table));
            if tables.is_empty() || Instant::now() < rests_until {
                continue;
            }
            // If the clock is behind the stamps, an earlier name would make the base look obsolete.
            let until = |table: &String| Some(self.state.lock().status.tracks.tables.get(table)?.span.until);
            let closed_ms = tables.iter().filter_map(until).min().unwrap_or_default().time_ms();
            let time_ms = closed_ms.max(self.backups.catalog().now_ms());
            let name = Kind::Base.name(&self.series.name, time_ms, &self.backups.node);
            let began = Instant::now();
            match self.backups.create_base(&name, self.series.scope, tables).await {
                Err(BackupError::Busy(_)) => continue,
                Err(cause) => self.state.lock().base_failure = Some(cause),
                Ok(spans) => {
                    taken.extend(spans.keys().map(|table| (table.clone(), began)));
                    let is_copied = self.upload_file(&name).await.is_ok();
                    let mut state = self.state.lock();
                    state.uploads.extend((!is_copied).then_some((name, began)));
                    state.status.tracks.add_base(&spans);
                    state.base_failure = None;
                }
            }
            rests_until = Instant::now() + (BASE_REST * began.elapsed()).max(ROUND / 2);
        }
    }

    /// Returns none unless this node writes the series. Also notes which tables have no base at all.
    fn tables_that_need_a_base(&self) -> Vec<String> {
        let names =
            Vec::from_iter(self.series.tables(self.backups.catalog()).iter().map(|table| table.name()));
        let state = &mut *self.state.lock();
        let those = |is_wanted: fn(&Track) -> bool| {
            let is_wanted = |name: &&String| state.status.tracks.tables.get(*name).is_some_and(is_wanted);
            Vec::from_iter(names.iter().filter(|name| state.is_writer && is_wanted(name)).cloned())
        };
        let (needy, uncovered) = (those(Track::needs_base), those(|track| !track.has_base()));
        let since = |name: &String| state.uncovered.get(name).copied().unwrap_or_else(Instant::now);
        state.uncovered = uncovered.iter().map(|name| (name.clone(), since(name))).collect();
        state.base_failure.take_if(|_| needy.is_empty());
        needy
    }
}
