//! Gives a series the retention of the scheduled backups.
//!
//! Invariant: a file is removed only if no moment since the oldest scheduled backup needs it. A scheduled backup is not
//! a base of every table, so the series takes its own for the others, and keeps those for as long as necessary.

use std::time::Duration;

use mnemon_table::history::Stamp;
use tokio::time::sleep;

use super::bases::Base;
use super::files::{File, Kind};
use super::running::Keeper;
use super::track::Tracks;
use crate::coverage::Scope;
use crate::error::BackupError;
use crate::names;
use crate::peers::{OtherNode, Request, ask_all};

const PRUNE_EVERY: Duration = Duration::from_secs(600);
/// Files are kept this much longer, because a base that has just begun has no period yet.
const MARGIN_MS: u64 = 60_000;

/// The newest base of each table that the archive has at a time, as the time of the oldest and the stamp of the newest.
/// Returns `None` if a table has none among the `bases`.
fn bases_at(tracks: &Tracks, bases: &[Base], time_ms: u64) -> Option<(u64, Stamp)> {
    let stamp = Stamp::end_of(time_ms);
    let mut all = (time_ms, stamp);
    for (table, track) in &tracks.tables {
        for (first, _) in track.periods().filter(|(first, last)| (*first..=*last).contains(&stamp)) {
            let of_table = bases.iter().filter_map(|base| Some((base.time_ms, base.spans.get(table)?.until)));
            let (began_ms, until) =
                of_table.filter(|(began_ms, until)| *began_ms <= time_ms && *until >= first).max()?;
            all = (all.0.min(began_ms), all.1.max(until));
        }
    }
    Some(all)
}

impl Keeper<'_> {
    pub(super) async fn prune_files(&self, schedule: Scope, keep: usize) {
        loop {
            if let Err(cause) = self.prune(schedule, keep).await {
                tracing::warn!(%cause, "cannot remove the archive's old files; retrying later");
            }
            sleep(PRUNE_EVERY).await;
        }
    }

    /// The times of the oldest scheduled backup that the retention asks for, and of the newest. A node that has stood in
    /// for another may keep an older one for long.
    fn retained_ms(&self, files: &[File], schedule: Scope, keep: usize) -> Option<(u64, u64)> {
        let (catalog, keep_for) = (self.backups.catalog(), self.backups.options.keep_for);
        let others =
            OtherNode::all(catalog).into_iter().filter(|_| schedule == Scope::Node).map(|node| node.name);
        let mut times = Vec::new();
        for series in others.chain([self.backups.series(schedule)]).map(|name| names::plain(&name)) {
            let mut complete = 0;
            for file in
                files.iter().rev().filter(|file| file.kind == Kind::Scheduled && file.series == series)
            {
                let age = catalog.now_ms().checked_sub(file.time_ms).map(Duration::from_millis);
                if age.is_some_and(|age| complete < keep || age < keep_for) {
                    complete += usize::from(!names::is_partial(&file.name));
                    times.push(file.time_ms);
                }
            }
        }
        times.iter().copied().min().zip(times.iter().copied().max())
    }

    async fn prune(&self, schedule: Scope, keep: usize) -> Result<(), BackupError> {
        let (backups, series) = (self.backups, &self.series.name);
        let is_own = |file: &File| file.kind != Kind::Scheduled && file.series == *series;
        let here = backups.own_files().await?;
        if !here.iter().any(is_own) {
            return Ok(());
        }
        let copies = backups.offsite_files().await?;
        let files = backups.all_files(copies.clone()).await?;
        let Some((oldest_ms, newest_ms)) = self.retained_ms(&files, schedule, keep) else { return Ok(()) };
        let others = ask_all::<Vec<Base>>(backups.catalog(), &Request::Bases(series.clone())).await;
        // An unreachable node may have an older backup.
        let knows_all = others.len() == OtherNode::all(backups.catalog()).len();
        let mut bases = backups.bases_of(series).await?;
        bases.extend(others.into_iter().flat_map(|(_, bases)| bases));
        let (needed_ms, is_writer) = {
            let mut state = self.state.lock();
            let tracks = &mut state.status.tracks;
            bases.iter().for_each(|base| tracks.add_base(&base.spans));
            tracks.tables.values_mut().for_each(|track| track.want_base(Stamp::end_of(newest_ms)));
            let Some((needed_ms, since)) = bases_at(tracks, &bases, oldest_ms).filter(|_| knows_all) else {
                return Ok(());
            };
            tracks.forget_before(since);
            (needed_ms, state.is_writer)
        };
        let is_old = |file: &&File| is_own(file) && file.time_ms + MARGIN_MS < needed_ms;
        for file in here.iter().filter(is_old) {
            match backups.remove(&file.name).await {
                Ok(()) | Err(BackupError::Missing(_)) => {}
                Err(cause) => return Err(cause),
            }
        }
        let Some(offsite) = backups.options.offsite.as_ref().filter(|_| is_writer) else { return Ok(()) };
        for file in copies.iter().filter(is_old) {
            offsite.remove(&file.name).await?;
        }
        Ok(())
    }
}
