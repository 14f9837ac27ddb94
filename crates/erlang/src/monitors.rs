//! A connected node's monitors on registered names. A monitor fires when its table is dropped.

use std::collections::HashMap;

use mnemon_etf::{Limits, Reader};
use parking_lot::Mutex;

use crate::answer::Answer;
use crate::signal::{self, Raw};

/// The maximum number of monitors per node.
const MAX_MONITORS: usize = 100_000;

/// The monitors of one connected node.
#[derive(Debug, Default)]
pub(crate) struct Monitors(Mutex<HashMap<Box<[u8]>, Monitored>>);

#[derive(Debug)]
struct Monitored {
    name: String,
    /// The monitored name, encoded exactly as the Erlang node sent it.
    target: Box<[u8]>,
    by: Box<[u8]>,
}

impl Monitored {
    fn down(&self, reference: Raw<'_>, reason: &str) -> Vec<u8> {
        signal::down(&self.target, &self.by, reference, Answer::atom(reason).as_bytes())
    }
}

impl Monitors {
    /// Adds a monitor on a registered name. If the name does not exist or the monitor limit is reached,
    /// returns a `DOWN` signal to send instead.
    pub(crate) fn add(
        &self,
        by: Raw<'_>,
        target: Raw<'_>,
        reference: Raw<'_>,
        exists: impl FnOnce(&str) -> bool,
    ) -> Option<Vec<u8>> {
        // A monitor on a pid is treated like a monitor on a nonexistent process. On this node, only remote
        // function calls have pids, and their callers monitor them from the moment they are spawned.
        let name = Reader::new(target, Limits::default()).atom().ok();
        let name = name.as_ref().map(|name| name.as_str()).unwrap_or_default();
        let monitored = Monitored { name: name.to_owned(), target: target.into(), by: by.into() };
        if name.is_empty() || !exists(name) {
            return Some(monitored.down(reference, "noproc"));
        }
        let mut all = self.0.lock();
        if all.len() >= MAX_MONITORS {
            return Some(monitored.down(reference, "system_limit"));
        }
        all.insert(reference.into(), monitored);
        None
    }

    pub(crate) fn remove(&self, reference: Raw<'_>) {
        self.0.lock().remove(reference);
    }

    /// Removes the monitors whose process has exited, and returns their `DOWN` signals.
    pub(crate) fn ended(&self, exists: impl Fn(&str) -> bool) -> Vec<Vec<u8>> {
        let ended = self.0.lock().extract_if(|_, monitored| !exists(&monitored.name)).collect::<Vec<_>>();
        ended.iter().map(|(reference, monitored)| monitored.down(reference, "shutdown")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PID: &[u8] = b"Xw\x03a@b\0\0\0\x01\0\0\0\0\0\0\0\x07";
    const REF: &[u8] = b"Z\0\x01w\x03a@b\0\0\0\x07\0\0\0\x09";
    const NAME: &[u8] = b"w\x05users";

    fn down(reason: &str) -> Vec<u8> {
        signal::down(NAME, PID, REF, Answer::atom(reason).as_bytes())
    }

    #[test]
    fn a_monitor_fires_once_when_its_table_is_dropped() {
        let monitors = Monitors::default();
        assert_eq!(monitors.add(PID, NAME, REF, |name| name == "users"), None);
        assert!(monitors.ended(|_| true).is_empty());
        assert_eq!(monitors.ended(|_| false), [down("shutdown")]);
        assert!(monitors.ended(|_| false).is_empty());
    }

    #[test]
    fn a_monitor_on_an_unknown_name_fires_immediately() {
        let monitors = Monitors::default();
        assert_eq!(monitors.add(PID, NAME, REF, |_| false), Some(down("noproc")));
        assert!(monitors.add(PID, PID, REF, |_| true).is_some());
        assert!(monitors.ended(|_| false).is_empty());
    }

    #[test]
    fn a_removed_monitor_does_not_fire() {
        let monitors = Monitors::default();
        monitors.add(PID, NAME, REF, |_| true);
        monitors.remove(REF);
        assert!(monitors.ended(|_| false).is_empty());
    }
}
