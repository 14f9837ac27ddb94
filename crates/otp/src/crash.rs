//! Crash reports: why recent processes have failed, and how their supervisors reacted.

use std::collections::VecDeque;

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

/// The most recent reports, newest first.
#[derive(Default)]
pub(crate) struct Crashes(Mutex<VecDeque<CrashReport>>);

impl Crashes {
    pub(crate) fn add(&self, pid: Pid, name: Option<String>, module: &'static str, reason: ExitReason) {
        let mut reports = self.0.lock();
        reports.truncate(REPORTS_MAX - 1);
        reports.push_front(CrashReport { pid, name, module, reason, at: Instant::now(), supervisor: None });
    }
}

/// Completes the report of a child, if it has one.
pub(crate) fn record_action(supervisor: &Me, (child, id): (Pid, &str), action: SupervisorAction) {
    let system = supervisor.system();
    if let Some(report) = system.kernel().crashes.0.lock().iter_mut().find(|report| report.pid == child) {
        (report.name, report.supervisor) = (Some(id.to_owned()), Some((supervisor.pid(), action)));
    }
}

/// Changes the last action of a supervisor that has exceeded its restart limit.
pub(crate) fn record_escalation(supervisor: &Me) {
    tracing::error!(supervisor = %supervisor.pid(), "restart limit exceeded; the supervisor is stopping");
    let system = supervisor.system();
    let mut reports = system.kernel().crashes.0.lock();
    let restart = Some((supervisor.pid(), SupervisorAction::Restart));
    if let Some(report) = reports.iter_mut().find(|report| report.supervisor == restart) {
        report.supervisor = Some((supervisor.pid(), SupervisorAction::Escalate));
    }
}

impl System {
    /// The last 100 crashes, newest first.
    #[must_use]
    pub fn crash_reports(&self) -> Vec<CrashReport> {
        self.kernel().crashes.0.lock().iter().cloned().collect()
    }
}
