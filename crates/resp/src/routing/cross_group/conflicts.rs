//! Remembers the keys on which transactions across groups have recently conflicted.

use std::collections::BTreeMap;
use std::time::Duration;

use mnemon_platform::since_boot;
use parking_lot::Mutex;

use crate::lanes::{Footprint, Place};

/// How long after a conflict the transactions on its keys are sent to one node.
const CONTENDED_FOR: Duration = Duration::from_secs(1);

/// The time since boot of the last conflict on each database and slot.
#[derive(Debug, Default)]
pub(crate) struct Conflicts(Mutex<BTreeMap<Place, Duration>>);

impl Conflicts {
    /// A place at which a transaction on these keys has recently lost to another writer.
    pub(super) fn contended_place(&self, footprint: &Footprint) -> Option<Place> {
        let times = self.0.lock();
        footprint
            .places()
            .find(|place| times.get(place).is_some_and(|time| since_boot() < *time + CONTENDED_FOR))
    }

    pub(super) fn record(&self, place: Place) {
        self.0.lock().insert(place, since_boot());
    }
}
