//! The features that do not work on some placements, each with its reason.

use super::clients::FrontEnd::{self, Erlang, Http, Line, Redis, Rust, Tables};
use super::placements::Placement::{self, Eventual, EventualPartitioned, Partitioned, Ram, SomeNodes};
use super::{Deviation, Feature};

/// One reason why some features do not work.
pub(super) struct Limitation {
    /// Its heading in the manual.
    pub(super) title: &'static str,
    /// The explanation that the manual shows.
    pub(super) reason: &'static str,
    placements: &'static [Placement],
    /// Whether it also affects nodes that have a replica.
    is_on_all_nodes: bool,
    /// The codes that the front ends return. Without codes, the features return a wrong result.
    errors: &'static [&'static str],
    pub(super) features: &'static [(FrontEnd, &'static str)],
}

impl Limitation {
    pub(super) fn predicts(&self, deviation: &Deviation) -> bool {
        match deviation {
            Deviation::Error(code, _) => self.errors.contains(&code.as_str()),
            Deviation::Wrong(_) => self.errors.is_empty(),
        }
    }
}

/// The first limitation that applies.
pub(super) fn find(
    feature: &Feature,
    placement: Placement,
    has_replica: bool,
) -> Option<&'static Limitation> {
    // A strong database can be in RAM only as a single partition, whose commands work from every node.
    if (feature.front_end, placement) == (Redis, Ram) {
        return None;
    }
    ALL.iter().find(|limitation| {
        limitation.features.contains(&(feature.front_end, feature.name))
            && limitation.placements.contains(&placement)
            && (limitation.is_on_all_nodes || !has_replica)
    })
}

const EVENTUAL: &[Placement] = &[Eventual, EventualPartitioned];
const PARTITIONED: &[Placement] = &[Partitioned, EventualPartitioned];
const SUBSET: &[Placement] = &[SomeNodes, Ram];

/// The codes of RESP, Rust, Erlang and the line protocol for an unsupported operation.
const UNSUPPORTED: &[&str] = &["ERR", "Unsupported", "unsupported", "ERROR"];

pub(super) const ALL: &[Limitation] = &[
    Limitation {
        title: "Needs agreement",
        reason: "Each replica of an eventual table accepts writes on its own, so a write cannot depend on what\n\
                 it has read. Use a strong table for locks, unique names and transactions.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Redis, "`SET NX`"),
            (Redis, "`RENAME` within a hash tag"),
            (Redis, "`WATCH`"),
            (Redis, "Scripts that read and write"),
            (Tables, "`T.WRITE NX`"),
            (Rust, "`insert_new`"),
            (Rust, "Transactions on one key"),
            (Erlang, "`insert_new`"),
            (Erlang, "Transactions on one key"),
        ],
    },
    Limitation {
        title: "No merge rule",
        reason: "Eventual databases cannot hold lists, sorted sets or streams, because concurrent changes to\n\
                 them cannot be merged.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[(Redis, "Lists, sorted sets and streams"), (Redis, "Blocking commands")],
    },
    Limitation {
        title: "Fixed placement",
        reason: "An eventual table is on all nodes, or partitioned as it was created. To change that, export\n\
                 it and import it into a new table.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: &["BADSCHEMA", "ERR"],
        features: &[(Tables, "`T.PLACE … COPIES`")],
    },
    Limitation {
        title: "Fixed schema",
        reason: "A schema change is one entry in one log. A partitioned table has several logs, and an\n\
                 eventual table has none. [Merge the partitions](cluster.md#merging-partitions) first, or export\n\
                 the table and import it into a new one.",
        placements: &[Partitioned, Eventual, EventualPartitioned],
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Tables, "`T.ADDINDEX`, `T.DELINDEX` and `T.ACCESS`"),
            (Tables, "`T.TRANSFORM`"),
            (Rust, "`add_index`"),
            (Erlang, "`add_table_index`"),
        ],
    },
    Limitation {
        title: "Spans partitions",
        reason: "A commit or a snapshot covers one partition. Put the same `{tag}` in keys that must change\n\
                 together. Otherwise commands fail with `CROSSSLOT`, and Rust calls with `Unsupported`.",
        placements: PARTITIONED,
        is_on_all_nodes: true,
        errors: &["CROSSSLOT", "Unsupported"],
        features: &[
            (Redis, "`MSET` on any keys"),
            (Redis, "`MULTI` on any keys"),
            (Tables, "`MULTI` with a search"),
            (Rust, "Read-only transactions with a search"),
            (Rust, "`snapshot`"),
        ],
    },
    Limitation {
        title: "Not routed to partitions",
        reason: "These operations use the node's own replica of the whole table, which a partitioned table\n\
                 does not have. To follow its changes, use `T.SUBSCRIBE` or Rust's `subscribe`.",
        placements: PARTITIONED,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Tables, "`T.WAIT`"),
            (Tables, "`SUBSCRIBE __mnemon__:table:NAME`"),
            (Rust, "`dirty_read`"),
            (Rust, "`wait_for_tables`"),
            (Rust, "`fetch`"),
            (Erlang, "`dirty_read`"),
            (Erlang, "`wait_for_tables`"),
            (Line, "`SUBSCRIBE`"),
        ],
    },
    Limitation {
        title: "Needs a local replica",
        reason: "These operations are not forwarded, because they keep state next to the rows or read them\n\
                 directly. They fail with `NOCOPY`, which lists the nodes that have a replica. Use one of those\n\
                 nodes, or add a replica with `T.COPY ADD`.",
        placements: SUBSET,
        is_on_all_nodes: false,
        errors: &["NOCOPY", "NoCopy", "no_copy", "ERROR"],
        features: &[
            (Redis, "`MULTI` within a hash tag"),
            (Redis, "`MULTI` on any keys"),
            (Redis, "`WATCH`"),
            (Tables, "`T.WAIT`"),
            (Tables, "`MULTI` on one key"),
            (Tables, "`MULTI` with a search"),
            (Tables, "`T.SUBSCRIBE`"),
            (Tables, "`SUBSCRIBE __mnemon__:table:NAME`"),
            (Tables, "`T.BACKUP`"),
            (Rust, "`dirty_read`"),
            (Rust, "`wait_for_tables`"),
            (Rust, "Transactions on one key"),
            (Rust, "Read-only transactions with a search"),
            (Rust, "`snapshot`"),
            (Rust, "`subscribe`"),
            (Rust, "`fetch`"),
            (Rust, "`add_index`"),
            (Erlang, "`dirty_read`"),
            (Erlang, "`wait_for_tables`"),
            (Erlang, "Transactions on one key"),
            (Erlang, "`add_table_index`"),
            (Http, "`GET /api/v1/tables/NAME`"),
            (Http, "`GET /api/v1/tables/NAME/export`"),
            (Line, "`SUBSCRIBE`"),
        ],
    },
    Limitation {
        title: "Local sizes",
        reason: "These report the rows of the node's own replica of the whole table, so they are 0 if the\n\
                 table is partitioned or on other nodes. `T.INFO` and Rust's `count` count all rows.",
        placements: PARTITIONED,
        is_on_all_nodes: true,
        errors: &[],
        features: &[(Rust, "`size` and `info`"), (Erlang, "The size in `table_info`")],
    },
    Limitation {
        title: "Local view",
        reason: "These cover only the tables of which the node has a replica. For other tables there is no\n\
                 error: sizes are 0, the name is missing, and no keyspace events arrive.",
        placements: SUBSET,
        is_on_all_nodes: false,
        errors: &[],
        features: &[
            (Redis, "Keyspace events"),
            (Rust, "`size` and `info`"),
            (Rust, "`table_names`"),
            (Erlang, "The size in `table_info`"),
        ],
    },
];
