//! Crash reports: why recent processes have failed, and how their supervisors reacted.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{ExitReason, Me, Pid, System};

/// The number of reports that a system keeps.
const REPORTS_MAX: usize = 100;

/// A supervisor's reaction to the exit of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SupervisorAction {
    /// It restarts the child, and the siblings that its strategy includes.
    Restart,
    /// It leaves the child stopped, as the child's restart policy demands.
    NoRestart,
    /// It stops all its children and exits, because it has exceeded its restart limit.
    Escalate,
}

/// A process that has panicked, failed or been killed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CrashReport {
    /// Its pid.
    pub pid: Pid,
    /// Its child ID, or else its registered name.
    pub name: Option<String>,
    /// The module that it ran.
    pub module: &'static str,
    /// Why it has exited.
    pub reason: ExitReason,
    /// When it has exited.
    pub at: Instant,
    /// Its supervisor and that supervisor's reaction, if there has been one.
    pub supervisor: Option<(Pid, SupervisorAction)>,
}

#[derive(Default)]
pub(crate) struct Crashes {
    /// The most recent reports, newest first.
    reports: Mutex<VecDeque<CrashReport>>,
    /// See [`System::abandoned_children`].
    abandoned: Mutex<BTreeMap<String, ExitReason>>,
}

impl Crashes {
    pub(crate) fn add(&self, pid: Pid, name: Option<String>, module: &'static str, reason: ExitReason) {
        let mut reports = self.reports.lock();
        reports.truncate(REPORTS_MAX - 1);
        reports.push_front(CrashReport { pid, name, module, reason, at: Instant::now(), supervisor: None });
    }
}

/// Completes the report of a child, if it has one.
pub(crate) fn record_action(supervisor: &Me, (child, id): (Pid, &str), action: SupervisorAction) {
    let system = supervisor.system();
    if let Some(report) = system.kernel().crashes.reports.lock().iter_mut().find(|report| report.pid == child)
    {
        (report.name, report.supervisor) = (Some(id.to_owned()), Some((supervisor.pid(), action)));
    }
}

pub(crate) fn record_start(supervisor: &Me, id: &str) {
    supervisor.system().kernel().crashes.abandoned.lock().remove(id);
}

/// Records that the exit of a child has exceeded its supervisor's restart limit.
pub(crate) fn record_escalation(supervisor: &Me, child: &str, reason: Option<ExitReason>) {
    tracing::error!(supervisor = %supervisor.pid(), child, "restart limit exceeded; the supervisor is stopping");
    let system = supervisor.system();
    let mut abandoned = system.kernel().crashes.abandoned.lock();
    if abandoned.len() < REPORTS_MAX {
        abandoned.insert(child.to_owned(), reason.unwrap_or(ExitReason::Normal));
    }
    drop(abandoned);
    let mut reports = system.kernel().crashes.reports.lock();
    let restart = Some((supervisor.pid(), SupervisorAction::Restart));
    if let Some(report) = reports.iter_mut().find(|report| report.supervisor == restart) {
        report.supervisor = Some((supervisor.pid(), SupervisorAction::Escalate));
    }
}

impl System {
    /// The IDs and last exit reasons of up to 100 children that have exceeded their supervisor's restart limit. A child is
    /// listed until a supervisor starts one with its ID.
    #[must_use]
    pub fn abandoned_children(&self) -> Vec<(String, ExitReason)> {
        self.kernel().crashes.abandoned.lock().clone().into_iter().collect()
    }

    /// The last 100 crashes, newest first.
    #[must_use]
    pub fn crash_reports(&self) -> Vec<CrashReport> {
        self.kernel().crashes.reports.lock().iter().cloned().collect()
    }
}
