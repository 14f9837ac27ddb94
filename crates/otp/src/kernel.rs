//! Interactions between processes: links, monitors, exit signals and process exit.
//!
//! A link is an entry in both processes. An exit signal through a link is accepted only while the receiver's
//! entry exists, so none arrives after `unlink`. A monitor is an entry in the watcher and in the target. A
//! `Down` is delivered only while the watcher's entry exists, so none arrives after `demonitor` and each
//! monitor delivers at most one. No function here awaits.

use std::sync::Arc;

use crate::crash::Crashes;
use crate::message::Envelope;
use crate::pid::{Pid, Ref};
use crate::process::{ExitHook, Observer, Origin, Process, State};
use crate::reason::ExitReason;
use crate::slot::{ReplyReceiver, slot};
use crate::sync::{AtomicU64, MutexGuard, Ordering};
use crate::table::Table;

pub(crate) struct Kernel {
    pub(crate) table: Table,
    pub(crate) crashes: Crashes,
    references: AtomicU64,
}

impl Kernel {
    pub(crate) fn new(limit: u32) -> Self {
        Self { table: Table::new(limit), crashes: Crashes::default(), references: AtomicU64::new(1) }
    }

    pub(crate) fn new_reference(&self) -> Ref {
        Ref::new(self.references.fetch_add(1, Ordering::Relaxed))
    }

    /// Links `a` to `b`. If `b` does not exist, `a` receives the exit signal `noproc` from it.
    pub(crate) fn link(&self, a: &Process, b: Pid) {
        if a.pid == b {
            return;
        }
        let linked = self.table.get(b).is_some_and(|b| {
            let (mut first, mut second) = lock_both(a, &b);
            if first.exit.is_some() || second.exit.is_some() {
                return false;
            }
            let (of_a, of_b) =
                if a.pid < b.pid { (&mut first, &mut second) } else { (&mut second, &mut first) };
            of_a.links.insert(b.pid, ());
            of_b.links.insert(a.pid, ());
            true
        });
        if !linked {
            a.receive_exit(b, &ExitReason::NoProcess, Origin::FailedLink);
        }
    }

    /// Removes the link on both sides. Afterwards neither process receives an exit signal through it.
    pub(crate) fn unlink(&self, a: &Process, b: Pid) {
        if a.pid == b {
            return;
        }
        match self.table.get(b) {
            Some(b) => {
                let (mut first, mut second) = lock_both(a, &b);
                let (of_a, of_b) =
                    if a.pid < b.pid { (&mut first, &mut second) } else { (&mut second, &mut first) };
                of_a.links.remove(b.pid);
                of_b.links.remove(a.pid);
            }
            None => {
                a.lock().links.remove(b);
            }
        }
    }

    /// Makes `watcher` monitor `target`. One `Down` is delivered when `target` exits, or immediately if it
    /// already has.
    pub(crate) fn monitor(&self, watcher: &Process, target: Pid) -> Ref {
        let reference = self.new_reference();
        {
            let mut state = watcher.lock();
            if state.exit.is_some() {
                return reference;
            }
            state.monitoring.insert(reference, target);
        }
        let watched = self.table.get(target).is_some_and(|target| {
            let mut state = target.lock();
            if state.exit.is_some() {
                return false;
            }
            state.monitored_by.insert(reference, Observer::Process(watcher.pid));
            true
        });
        if !watched {
            watcher.receive_down(reference, target, &ExitReason::NoProcess);
        } else if watcher.lock().exit.is_some() {
            // The watcher exited concurrently, and may have cleaned up its monitors before this one was
            // added.
            self.remove_monitor_entry(reference, target);
        }
        reference
    }

    /// Removes a monitor. Returns `false` if its `Down` was already delivered and may still be in the
    /// mailbox.
    pub(crate) fn demonitor(&self, watcher: &Process, reference: Ref) -> bool {
        let Some(target) = watcher.lock().monitoring.remove(reference) else {
            return false;
        };
        self.remove_monitor_entry(reference, target);
        true
    }

    fn remove_monitor_entry(&self, reference: Ref, target: Pid) {
        if let Some(target) = self.table.get(target) {
            target.lock().monitored_by.remove(reference);
        }
    }

    /// Sends `to` an exit signal, like OTP's `exit/2`. Returns `false` if there is no such process.
    pub(crate) fn exit(&self, from: Pid, to: Pid, reason: &ExitReason) -> bool {
        match self.table.get(to) {
            Some(process) => {
                process.receive_exit(from, reason, Origin::Request);
                true
            }
            None => false,
        }
    }

    /// Lets code outside any process wait for `process` to exit. If it has already exited, the receiver gets
    /// the reason immediately and no monitor is created.
    pub(crate) fn watch(&self, process: &Process) -> (Option<Ref>, ReplyReceiver<ExitReason>) {
        let (guard, receiver) = slot();
        let mut state = process.lock();
        if let Some(reason) = state.exit.clone() {
            drop(state);
            guard.fill(reason);
            return (None, receiver);
        }
        let reference = self.new_reference();
        state.monitored_by.insert(reference, Observer::Outside(guard));
        (Some(reference), receiver)
    }

    /// Registers `hook` to run when `process` exits. Returns `false` if it has already exited.
    pub(crate) fn add_hook(&self, process: &Process, hook: &Arc<dyn ExitHook>) -> bool {
        let mut state = process.lock();
        if state.exit.is_some() {
            return false;
        }
        let hooks = &mut state.rare().hooks;
        if !hooks.iter().any(|known| Arc::ptr_eq(known, hook)) {
            hooks.push(hook.clone());
        }
        true
    }

    /// Completes the exit of `process`: releases its names, then its pid, then notifies links and monitors.
    /// Returns the unread messages for the caller to drop, because dropping them may run user code.
    /// Idempotent.
    pub(crate) fn finish(&self, process: &Process, reason: &ExitReason) -> Vec<Envelope> {
        let mut state = process.lock();
        if !process.is_alive() {
            return Vec::new();
        }
        // Update the count first, because `is_alive` is read without the lock.
        self.table.record_exit();
        process.set_exit(&mut state, reason);
        let links = state.links.take();
        let observers = state.monitored_by.take();
        let monitoring = state.monitoring.take();
        let rare =
            state.rare.as_mut().map(|rare| (std::mem::take(&mut rare.hooks), std::mem::take(&mut rare.room)));
        let queue = std::mem::take(&mut state.queue);
        drop(state);

        let (hooks, room) = rare.unwrap_or_default();
        for hook in hooks {
            hook.on_process_exit(process.pid);
        }
        self.table.remove(process.pid);
        for (reference, target) in monitoring {
            self.remove_monitor_entry(reference, target);
        }
        for (linked, ()) in links {
            if let Some(linked) = self.table.get(linked) {
                linked.receive_exit(process.pid, reason, Origin::Link);
            }
        }
        for (reference, observer) in observers {
            match observer {
                Observer::Outside(guard) => {
                    guard.fill(reason.clone());
                }
                Observer::Process(watcher) => {
                    if let Some(watcher) = self.table.get(watcher) {
                        watcher.receive_down(reference, process.pid, reason);
                    }
                }
            }
        }
        for sender in room {
            sender.wake();
        }
        queue.into()
    }
}

/// Locks both processes, lower pid first. The guards are also returned in pid order, not in argument order.
fn lock_both<'a>(a: &'a Process, b: &'a Process) -> (MutexGuard<'a, State>, MutexGuard<'a, State>) {
    let (first, second) = if a.pid < b.pid { (a, b) } else { (b, a) };
    let first = first.lock();
    (first, second.lock())
}
