//! The audit log: changes made over HTTP, and the drops, flushes and schema changes of the other interfaces.
//!
//! The latest entries are held in memory, and in a JSON Lines file if the node has a data directory. Entries
//! never contain passwords or record contents. Invariant: an HTTP change is logged before its response is sent, and
//! is logged even if the client disconnects first.

mod copies;

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use mnemon_backup::{Backups, Job, JobState, Restored};
use mnemon_table::Catalog;
use mnemon_table::diagnostics::AuditedChange;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::access::Caller;
use crate::api::{self, AuditEntry};
use crate::draft;
use crate::journal::{Journal, to_json_line};
use crate::route::{Shared, json, run_blocking};
use crate::show::parse_limit;
use copies::Copies;
pub(crate) use copies::receive;

/// The number of retained entries.
const RETAINED_MAX: usize = 1_000;
/// The number of lines at which the file is compacted to the retained entries.
const FILE_MAX: usize = 2 * RETAINED_MAX;
/// The maximum number of characters in a text field.
const TEXT_MAX: usize = 256;
/// The timeout of each wait for a backup job to end. The wait holds a reference to `Backups`, so the timeout
/// limits how long `Backups` stays alive after the node has stopped.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The latest changes, on this node and on the others of its cluster.
#[derive(Default)]
pub struct AuditLog {
    recent: Mutex<VecDeque<AuditEntry>>,
    /// Held while an entry is written, so that the file has them in order.
    file: Mutex<Option<Journal>>,
    /// The number of writes to `recent` since the start. Modified only while `recent` is locked.
    written: AtomicUsize,
    /// For each other node, by node ID, the value of `written` up to which it has received the entries.
    sent: Mutex<HashMap<String, usize>>,
    copies: Mutex<Copies>,
    /// Held while the changes of other interfaces are added, so that a reader does not miss them.
    collecting: Mutex<()>,
}

impl std::fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AuditLog").field("written", &self.written).finish_non_exhaustive()
    }
}

impl AuditLog {
    /// Opens the audit log at `path`, which need not exist yet. An unreadable file is left untouched.
    #[must_use]
    pub fn open(path: Option<PathBuf>) -> Self {
        let Some(path) = path else { return Self::default() };
        let copies = Mutex::new(Copies::open(&path));
        let opened = Journal::open(path, "the audit log", FILE_MAX, draft::COMMON);
        let Some((journal, text)) = opened else { return Self { copies, ..Self::default() } };
        let mut recent: VecDeque<AuditEntry> = VecDeque::new();
        // Skip lines that are truncated or were written by a newer version.
        for entry in text.lines().filter_map(|line| serde_json::from_str::<AuditEntry>(line).ok()) {
            // Each repetition appends the entry again, so replace the earlier line.
            recent.pop_back_if(|last| {
                last.time_ms == entry.time_ms && last.is_same_action(&entry) && entry.repeats > 0
            });
            recent.push_back(entry);
        }
        recent.drain(..recent.len().saturating_sub(RETAINED_MAX));
        Self { recent: Mutex::new(recent), file: Mutex::new(Some(journal)), copies, ..Self::default() }
    }

    /// Adds the changes that the other interfaces have made since the last call. Writes to disk.
    pub fn collect(&self, catalog: &Catalog) {
        let _collecting = self.collecting.lock();
        for AuditedChange { time_ms, user, client, what, result, repeats } in catalog.diagnostics.audit.take()
        {
            let address = client.parse::<SocketAddr>().map_or(client, |address| address.ip().to_string());
            let last_ms = if repeats > 0 { time_ms } else { 0 };
            self.note(AuditEntry {
                time_ms,
                user,
                address,
                what,
                result,
                repeats,
                last_ms,
                node: String::new(),
            });
        }
    }

    /// Adds an entry. Writes to disk.
    fn note(&self, mut entry: AuditEntry) {
        for text in [&mut entry.user, &mut entry.what, &mut entry.result] {
            if let Some((end, _)) = text.char_indices().nth(TEXT_MAX) {
                text.truncate(end);
                text.push('…');
            }
        }
        let mut file = self.file.lock();
        let line = {
            let mut recent = self.recent.lock();
            if let Some(last) = recent.pop_back_if(|last| last.is_repeated_by(&entry)) {
                let (repeats, last_ms) = (last.repeats + 1 + entry.repeats, entry.time_ms);
                entry = AuditEntry { repeats, last_ms, ..last };
            }
            let line = to_json_line(&entry);
            recent.push_back(entry);
            self.written.fetch_add(1, Relaxed);
            let surplus = recent.len().saturating_sub(RETAINED_MAX);
            recent.drain(..surplus);
            line
        };
        if let Some(journal) = &mut *file {
            journal.add(&[line], || self.recent.lock().iter().map(to_json_line).collect());
        }
    }

    /// Returns the number of writes so far, and the entries written after the first `since` writes. If
    /// `since` is `None`, returns all entries, including those received from other nodes. `own` is this
    /// node's name.
    fn written_since(&self, own: &str, since: Option<usize>) -> (usize, Vec<AuditEntry>) {
        let mut entries = if since.is_none() { self.copies.lock().entries.clone() } else { Vec::new() };
        let recent = self.recent.lock();
        let written = self.written.load(Relaxed);
        let known = since.map_or(0, |since| recent.len().saturating_sub(written - since));
        entries.extend(
            recent.iter().skip(known).map(|entry| AuditEntry { node: own.to_owned(), ..entry.clone() }),
        );
        (written, entries)
    }

    /// The latest entries of all nodes, oldest first.
    fn latest(&self, own: &str, count: usize) -> Vec<AuditEntry> {
        let (_, mut entries) = self.written_since(own, None);
        entries.sort_by_key(|entry| entry.time_ms);
        entries.split_off(entries.len().saturating_sub(count.min(RETAINED_MAX)))
    }

    /// Adds an entry without blocking the runtime.
    pub async fn record(self: &Arc<Self>, entry: AuditEntry) {
        let audit = self.clone();
        if let Err(stopped) = mnemon_platform::spawn_blocking(move || audit.note(entry)).await {
            tracing::error!(cause = %stopped, "cannot record a change in the audit log");
        }
    }

    /// Adds an entry when a long-running job ends.
    async fn follow(self: Arc<Self>, backups: Weak<Backups>, id: u64, entry: AuditEntry) {
        let began = Instant::now();
        while let Some(backups) = backups.upgrade() {
            let Some(job) = backups.job_ended(id, POLL_INTERVAL).await else { return };
            if job.state != JobState::Running {
                let result = job.error.unwrap_or_else(|| "ok".to_owned());
                let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
                let time_ms = entry.time_ms.saturating_add(took_ms);
                let restored = job.result.and_then(|result| serde_json::from_value(result).ok());
                let what = entry.what + &restored.map(listed).unwrap_or_default();
                return self.record(AuditEntry { what, result, time_ms, ..entry }).await;
            }
        }
    }
}

/// The tables of a restore, as the end of a description. The empty ones come last, because a long text is truncated.
fn listed(Restored { mut tables, .. }: Restored) -> String {
    tables.sort_by_key(|table| table.rows == 0);
    format!(" (tables: {})", Vec::from_iter(tables.into_iter().map(|table| table.name)).join(", "))
}

/// The text that the audit log records for a request. It is derived from the path, and the handler can replace it.
#[derive(Clone, Default)]
pub(crate) struct AuditedAction(Arc<Mutex<(String, Option<u64>)>>);

impl AuditedAction {
    /// Creates the description. An empty `what` means that the request changes nothing and is not logged.
    pub(crate) fn new(what: String) -> Self {
        Self(Arc::new(Mutex::new((what, None))))
    }

    pub(crate) fn is(&self, what: String) {
        self.0.lock().0 = what;
    }

    /// Records that the request started this background job, so that the job's result is logged too.
    pub(crate) fn set_job(&self, job: &Job) {
        *self.0.lock() = (job.what.clone(), Some(job.id));
    }
}

/// A change in progress. It is always logged, even if the request is cancelled.
pub(crate) struct Pending {
    audit: Arc<AuditLog>,
    entry: Option<AuditEntry>,
    audited: AuditedAction,
}

impl Pending {
    pub(crate) fn new(audit: Arc<AuditLog>, entry: AuditEntry, audited: AuditedAction) -> Self {
        Self { audit, entry: Some(entry), audited }
    }

    /// Takes the entry and its job ID, if any. Returns `None` if the request changed nothing.
    fn take(&mut self, result: String) -> Option<(AuditEntry, Option<u64>)> {
        let (what, job) = self.audited.0.lock().clone();
        let entry = self.entry.take().filter(|_| !what.is_empty())?;
        Some((AuditEntry { what, result, ..entry }, job))
    }

    /// Logs the change with the result of its response.
    pub(crate) async fn end(mut self, result: String, backups: Option<&Arc<Backups>>) {
        let Some((entry, job)) = self.take(result) else { return };
        match job.zip(backups) {
            None => self.audit.record(entry).await,
            Some((id, backups)) => {
                self.audit.record(AuditEntry { result: "started".to_owned(), ..entry.clone() }).await;
                tokio::spawn(self.audit.clone().follow(Arc::downgrade(backups), id, entry));
            }
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some((entry, _)) = self.take("unknown".to_owned()) {
            self.audit.note(entry);
        }
    }
}

/// `GET /api/v1/audit?limit=N`. An entry may name any table, so a user with limited rights sees only its own.
pub(crate) async fn list(
    State(shared): State<Shared>,
    Extension(caller): Extension<Caller>,
    RawQuery(query): RawQuery,
) -> Response {
    match parse_limit(&query.unwrap_or_default()) {
        Ok(limit) => {
            run_blocking(shared.node, move |node| {
                shared.audit.collect(node.catalog());
                let (mut entries, reads_all) =
                    (shared.audit.latest(node.name(), RETAINED_MAX), caller.rights(node).reads_all());
                entries.retain(|entry| reads_all || entry.user == caller.user);
                let entries = entries.split_off(entries.len().saturating_sub(limit));
                json(StatusCode::OK, &api::Audit { entries })
            })
            .await
        }
        Err(refused) => refused.into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::journal::read;

    fn entry(number: usize) -> AuditEntry {
        AuditEntry { what: format!("verify {number}"), user: "ada".to_owned(), ..AuditEntry::default() }
    }

    fn place(name: &str) -> PathBuf {
        let directory = std::env::temp_dir().join(format!("mnemon-audit-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).unwrap();
        directory.join("audit.jsonl")
    }

    #[test]
    fn the_latest_entries_outlive_the_process_and_the_file_stays_short() {
        let path = place("kept");
        let audit = AuditLog::open(Some(path.clone()));
        for number in 0..FILE_MAX + 10 {
            audit.note(entry(number));
        }
        let latest = audit.latest("", RETAINED_MAX);
        assert_eq!((latest.len(), latest.last()), (RETAINED_MAX, Some(&entry(FILE_MAX + 9))));
        assert_eq!(read(&path).unwrap().lines().count(), RETAINED_MAX + 9);
        assert_eq!(AuditLog::open(Some(path.clone())).latest("", RETAINED_MAX), latest);
        assert_eq!(AuditLog::open(Some(path)).latest("", 2), latest[RETAINED_MAX - 2..]);
    }

    #[test]
    fn repeated_actions_share_one_entry() {
        let path = place("again");
        let audit = AuditLog::open(Some(path.clone()));
        let at = |time_ms| AuditEntry { time_ms, ..entry(1) };
        for time_ms in [1_000, 2_000, 50_000, 100_000, 160_000] {
            audit.note(at(time_ms));
        }
        audit.note(AuditEntry { user: "otto".to_owned(), ..at(160_001) });
        let all = audit.latest("", RETAINED_MAX);
        let times: Vec<_> = all.iter().map(|entry| (entry.time_ms, entry.repeats, entry.last_ms)).collect();
        assert_eq!(times, [(1_000, 3, 100_000), (160_000, 0, 0), (160_001, 0, 0)]);
        assert_eq!(AuditLog::open(Some(path)).latest("", RETAINED_MAX), all);
    }

    #[test]
    fn a_truncated_entry_does_not_corrupt_others() {
        let path = place("cut");
        fs::write(&path, to_json_line(&entry(1)) + "nonsense\n" + &to_json_line(&entry(2))[..20]).unwrap();
        AuditLog::open(Some(path.clone())).note(entry(3));
        assert_eq!(AuditLog::open(Some(path)).latest("", RETAINED_MAX), [entry(1), entry(3)]);
    }

    #[test]
    fn long_texts_are_truncated_and_failed_writes_are_retried() {
        let path = place("later");
        fs::remove_dir_all(path.parent().unwrap()).unwrap();
        let audit = AuditLog::open(Some(path.clone()));
        audit.note(AuditEntry { what: "é".repeat(10_000), ..entry(1) });
        assert_eq!(audit.latest("", 1)[0].what.chars().count(), TEXT_MAX + 1);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        audit.note(entry(2));
        assert_eq!(AuditLog::open(Some(path)).latest("", RETAINED_MAX), audit.latest("", RETAINED_MAX));
    }

    #[test]
    fn cancelled_changes_are_logged_and_reads_are_not() {
        let audit = Arc::new(AuditLog::default());
        let audited = AuditedAction::default();
        drop(Pending::new(audit.clone(), entry(1), audited.clone()));
        assert_eq!(audit.latest("", RETAINED_MAX), []);
        let pending = Pending::new(audit.clone(), entry(1), audited.clone());
        audited.is("SET db0".to_owned());
        drop(pending);
        let [noted] = &audit.latest("", RETAINED_MAX)[..] else { panic!("one entry is expected") };
        assert_eq!((noted.what.as_str(), noted.result.as_str()), ("SET db0", "unknown"));
    }
}
