//! The records that change from release to release.

use mnemon::Record;
use serde::{Deserialize, Serialize};

#[derive(Default, Record, Serialize, Deserialize)]
pub(crate) struct Session {
    #[key]
    pub(crate) user: String,
    pub(crate) activity: Activity,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Activity {
    pub(crate) visits: u64,
}

impl Session {
    pub(crate) fn visit(&mut self) {
        self.activity.visits += 1;
    }
}
