//! The example service with a new attribute and a new nested field, which both count this release's visits.

#[allow(clippy::duplicate_mod, reason = "the same code is built with other records")]
#[path = "../../../examples/service/app.rs"]
pub(super) mod app;

pub(super) mod records {
    use mnemon::Record;
    use serde::{Deserialize, Serialize};

    #[derive(Default, Record, Serialize, Deserialize)]
    pub(crate) struct Session {
        pub(crate) user: String,
        #[serde(default)]
        pub(crate) points: u64,
        pub(crate) activity: Activity,
    }

    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct Activity {
        pub(crate) visits: u64,
        #[serde(default)]
        pub(crate) streak: u64,
    }

    impl Session {
        pub(crate) fn visit(&mut self) {
            self.points += 1;
            self.activity.visits += 1;
            self.activity.streak += 1;
        }
    }
}
