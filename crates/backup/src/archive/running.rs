//! Keeps the archive current: chooses the node that writes it, takes bases, copies and removes files, and raises the
//! alarm `archive`.
//!
//! The first node by name that can write segments does so. The others learn its tracks, and continue from them if it
//! fails. Nodes that cannot reach each other may both write, which is harmless, because a replay skips what it has seen.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use mnemon_table::diagnostics::Alarm;
use mnemon_table::history::Stamp;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::Tracks;
use super::files::{File, Kind};
use crate::coverage::Scope;
use crate::error::BackupError;
use crate::names;
use crate::peers::{OtherNode, Request, ask_all};
use crate::service::{Backups, offload};

const ROUND: Duration = Duration::from_secs(10);
/// The alarm is raised if the archive lacks changes that are older than this.
const MAX_LAG: Duration = Duration::from_secs(15);
/// How often the lag, the bases and the uploads are checked.
const POLL: Duration = Duration::from_secs(1);
/// The shortest time between two bases of one table.
const BASE_PAUSE: Duration = Duration::from_secs(60);
/// After a base, the archive pauses this many times as long as it took.
const BASE_REST: u32 = 10;
const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// How long a node whose segment has failed lets the others try.
const STAND_ASIDE: Duration = Duration::from_secs(60);
/// Files are kept this much longer than the oldest backup, because the clocks of nodes differ.
pub(super) const CLOCK_MARGIN_MS: u64 = 60_000;

/// The status that a node reports to the other nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ArchiveStatus {
    is_ready: bool,
    tracks: Tracks,
}

/// The archive's state on one node.
#[derive(Debug, Default)]
pub(crate) struct ArchiveState {
    pub(crate) status: ArchiveStatus,
    is_writer: bool,
    /// When the last round began that has covered all tables, or has left that to another node.
    complete_at: Option<Instant>,
    /// The files that the object store lacks, each with the time at which it was begun.
    uploads: VecDeque<(String, Instant)>,
    /// The latest failure of a round, a base and an upload.
    failures: [Option<String>; 3],
}

impl ArchiveState {
    /// Takes the tracks that have got further than the known ones.
    fn learn(&mut self, tracks: Tracks) {
        for (table, track) in tracks {
            let known = self.status.tracks.entry(table).or_default();
            if (track.span.until, track.based_at.is_some()) > (known.span.until, known.based_at.is_some()) {
                *known = track;
            }
        }
    }
}

impl Backups {
    /// Keeps the archive until the future is dropped. `scope` is that of the scheduled backups, whose retention applies.
    pub async fn run_archive(self: Arc<Self>, scope: Scope) {
        self.archive.lock().complete_at = Some(Instant::now());
        let working = async {
            while self.catalog().directory().awaits_groups() {
                sleep(POLL).await;
            }
            let series = self.archive_series();
            while let Err(cause) = self.resume(&series).await {
                self.archive.lock().failures[0] = Some(cause.to_string());
                sleep(ROUND).await;
            }
            tokio::join!(
                self.write_rounds(&series),
                self.take_bases(&series),
                self.upload_files(&series),
                async {
                    loop {
                        if let Err(cause) = self.prune_archive(&series, scope).await {
                            tracing::warn!(%cause, "cannot remove the archive's old files; retrying later");
                        }
                        sleep(PRUNE_EVERY).await;
                    }
                }
            )
        };
        tokio::join!(working, self.watch_lag());
    }

    /// Continues from this node's newest segment that can be read.
    async fn resume(self: &Arc<Self>, series: &str) -> Result<(), BackupError> {
        let mut files = Vec::from_iter(self.archive_names().await?.into_iter().filter_map(File::named));
        files.retain(|file| file.kind == Kind::Segment && file.series == series);
        files.sort_by_key(|file| file.time_ms);
        let own = self.clone();
        let tracks = offload(self.runtime(), async move || {
            let directory = own.archive_directory()?;
            Ok(files
                .iter()
                .rev()
                .find_map(|file| Some(directory.read(&file.name).ok()?.coverage().tracks.clone())))
        });
        let tracks = tracks.await?.unwrap_or_default();
        self.archive.lock().status = ArchiveStatus { is_ready: true, tracks };
        Ok(())
    }

    async fn write_rounds(self: &Arc<Self>, series: &str) {
        let (mut ticks, mut failed_at) = (interval(ROUND), None::<Instant>);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let (began, others) =
                (Instant::now(), ask_all::<ArchiveStatus>(self.catalog(), &Request::Archive).await);
            let is_ready = failed_at.is_none_or(|at| at.elapsed() > STAND_ASIDE);
            let is_writer =
                !others.iter().any(|(name, other)| other.is_ready && (!is_ready || *name < self.node));
            let tracks = {
                let mut state = self.archive.lock();
                others.into_iter().for_each(|(_, other)| state.learn(other.tracks));
                (state.is_writer, state.status.is_ready) = (is_writer, is_ready);
                if !is_writer {
                    state.complete_at = Some(began);
                    continue;
                }
                state.status.tracks.clone()
            };
            let (own, series) = (self.clone(), series.to_owned());
            let round = offload(self.runtime(), async move || own.write_segment(&series, tracks).await).await;
            failed_at = round.is_err().then(Instant::now);
            let mut state = self.archive.lock();
            let failure = round.map_or_else(Some, |mut round| {
                for (table, track) in &mut round.tracks {
                    // A base may have been completed, or old files removed, during the round.
                    let known = state.status.tracks.get(table).filter(|known| known.start == track.start);
                    if let Some(known) = known {
                        (track.based_at, track.ended) = (known.based_at, known.ended.clone());
                    }
                }
                state.status.tracks = round.tracks;
                state.uploads.extend(self.options.offsite.as_ref().map(|_| (round.name, began)));
                round.failure
            });
            state.complete_at = if failure.is_none() { Some(began) } else { state.complete_at };
            (state.status.is_ready, state.failures[0]) =
                (failed_at.is_none(), failure.map(|cause| cause.to_string()));
        }
    }

    /// Backs up the tables that are new, or that follow a gap.
    async fn take_bases(self: &Arc<Self>, series: &str) {
        let mut taken = BTreeMap::<String, Instant>::new();
        loop {
            sleep(POLL).await;
            taken.retain(|_, at| at.elapsed() < BASE_PAUSE);
            let tables =
                Vec::from_iter(self.tables_without_base().into_iter().filter(|of| !taken.contains_key(of)));
            if tables.is_empty() {
                continue;
            }
            let (name, began) = (Kind::Base.name(series, self.catalog().now_ms()), Instant::now());
            match self.create_base(&name, tables.clone()).await {
                Err(BackupError::Busy(_)) => continue,
                Err(cause) => self.archive.lock().failures[1] = Some(cause.to_string()),
                Ok(spans) => {
                    taken.extend(tables.into_iter().map(|table| (table, began)));
                    let is_copied = self.upload_file(&name).await.is_ok();
                    let mut state = self.archive.lock();
                    state.uploads.extend((!is_copied).then_some((name, began)));
                    for (table, span) in spans {
                        state.status.tracks.entry(table).and_modify(|track| track.add_base(span));
                    }
                    state.failures[1] = None;
                }
            }
            sleep((BASE_REST * began.elapsed()).max(ROUND / 2)).await;
        }
    }

    /// The existing tables whose segments no base precedes, if this node writes the archive.
    fn tables_without_base(&self) -> Vec<String> {
        let state = self.archive.lock();
        let tables =
            state.status.tracks.iter().filter(|(_, track)| state.is_writer && track.based_at.is_none());
        let has_history = |name: &String| {
            self.catalog().get(name).is_ok_and(|table| mnemon_table::history::limits_of(&table).is_some())
        };
        tables.map(|(name, _)| name.clone()).filter(has_history).collect()
    }

    async fn upload_file(self: &Arc<Self>, name: &str) -> Result<(), BackupError> {
        let Some(offsite) = &self.options.offsite else { return Ok(()) };
        match offsite.put(name, |offset| self.read_chunk(name, offset)).await {
            Err(BackupError::Missing(_)) => Ok(()),
            uploaded => uploaded,
        }
    }

    /// Copies new files to the object store, and also any older files that it lacks.
    async fn upload_files(self: &Arc<Self>, series: &str) {
        let mut has_compared = false;
        while self.options.offsite.is_some() {
            let uploaded = async {
                if !has_compared {
                    self.queue_missing_uploads(series).await?;
                    has_compared = true;
                }
                while let Some((name, _)) = { self.archive.lock().uploads.front().cloned() } {
                    self.upload_file(&name).await?;
                    self.archive.lock().uploads.pop_front();
                }
                Ok::<_, BackupError>(())
            };
            let failure = uploaded.await.err().map(|cause| cause.to_string());
            let pause = if failure.is_some() { ROUND } else { POLL };
            self.archive.lock().failures[2] = failure;
            sleep(pause).await;
        }
    }

    async fn queue_missing_uploads(self: &Arc<Self>, series: &str) -> Result<(), BackupError> {
        let mut here =
            BTreeMap::from_iter(self.archive_names().await?.into_iter().map(|name| (name, Instant::now())));
        here.retain(|name, _| {
            File::named(name.clone()).is_some_and(|of| of.kind != Kind::Scheduled && of.series == series)
        });
        self.offsite_files().await?.iter().for_each(|file| _ = here.remove(&file.name));
        let mut state = self.archive.lock();
        state.uploads.iter().for_each(|(name, _)| _ = here.remove(name));
        state.uploads.extend(here);
        Ok(())
    }

    /// Removes the files that precede the oldest scheduled backup.
    async fn prune_archive(self: &Arc<Self>, series: &str, scope: Scope) -> Result<(), BackupError> {
        // An unreachable node may have an older backup.
        if !OtherNode::all(self.catalog()).iter().all(OtherNode::is_reachable) {
            return Ok(());
        }
        let (files, scheduled) = (self.all_files().await?, names::plain(&self.series(scope)));
        let oldest = files.iter().find(|file| file.kind == Kind::Scheduled && file.series == scheduled);
        let Some(oldest_ms) = oldest.map(|file| file.time_ms) else { return Ok(()) };
        let is_old = |file: &File| {
            file.kind != Kind::Scheduled
                && file.series == series
                && file.time_ms + CLOCK_MARGIN_MS < oldest_ms
        };
        if !files.iter().any(is_old) {
            return Ok(());
        }
        let is_writer = {
            let mut state = self.archive.lock();
            state.status.tracks.retain(|_, track| {
                track.forget_before(Stamp::end_of(oldest_ms));
                track.span.until.time_ms() >= oldest_ms
            });
            state.is_writer
        };
        for file in self.archive_names().await?.into_iter().filter_map(File::named).filter(is_old) {
            match self.remove(&file.name).await {
                Ok(()) | Err(BackupError::Missing(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        let Some(offsite) = self.options.offsite.as_ref().filter(|_| is_writer) else { return Ok(()) };
        for file in self.offsite_files().await?.into_iter().filter(is_old) {
            offsite.remove(&file.name).await?;
        }
        Ok(())
    }

    async fn watch_lag(&self) {
        let mut _raised = None;
        loop {
            sleep(POLL).await;
            _raised = self.alarm().map(|alarm| self.catalog().diagnostics.alarms.raise(alarm));
        }
    }

    fn alarm(&self) -> Option<Alarm> {
        let state = self.archive.lock();
        // A file that waits for its upload has the changes of one round before it.
        let uploads = state.uploads.iter().map(|(_, began)| began.elapsed() + ROUND);
        let lag = uploads.chain(state.complete_at.map(|at| at.elapsed())).max().filter(|lag| *lag > MAX_LAG);
        let mut text = match (lag, &state.failures[1]) {
            (Some(lag), _) => format!("The archive is {} seconds behind", lag.as_secs()),
            (None, Some(_)) if state.is_writer => {
                "The archive cannot take the backup that it needs".to_owned()
            }
            (None, _) => return None,
        };
        text.extend(state.failures.iter().flatten().next().map(|cause| format!(": {cause}")));
        Some(Alarm {
            name: "archive".to_owned(),
            subject: self.node.clone(),
            text: text + ".",
            cure: "Check the backup directory, the object store and the quorum of the tables.".to_owned(),
            is_critical: false,
        })
    }
}
