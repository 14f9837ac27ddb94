//! The features that do not work on some placements, each with its reason.

use super::front_ends::FrontEnd::{self, Erlang, Redis, Rust, Tables};
use super::placements::Placement::{
    self, AllNodes, Eventual, EventualPartitioned, Local, Mixed, Partitioned, Ram, SomeNodes,
};
use super::{Deviation, Feature};

/// One reason why some features do not work.
pub struct Limitation {
    /// Its heading in the manual.
    pub title: &'static str,
    /// The explanation that the manual shows.
    pub reason: &'static str,
    placements: &'static [Placement],
    /// Whether it also affects nodes that have a replica.
    is_on_all_nodes: bool,
    /// The codes that the front ends return. Without codes, the features return a wrong result.
    errors: &'static [&'static str],
    /// The affected features.
    pub features: &'static [(FrontEnd, &'static str)],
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
#[must_use]
pub fn find<C>(feature: &Feature<C>, placement: Placement, has_replica: bool) -> Option<&'static Limitation> {
    ALL.iter().find(|limitation| {
        limitation.features.contains(&(feature.front_end, feature.name))
            && limitation.placements.contains(&placement)
            && (limitation.is_on_all_nodes || !has_replica)
    })
}

/// Whether the limitation with this title affects a placement.
///
/// # Panics
/// If no limitation has this title.
#[must_use]
pub fn affects(title: &str, placement: Placement) -> bool {
    let limitation = ALL.iter().find(|limitation| limitation.title == title);
    limitation.unwrap_or_else(|| panic!("no limitation is called {title:?}")).placements.contains(&placement)
}

const EVENTUAL: &[Placement] = &[Eventual, EventualPartitioned];
const PARTITIONED: &[Placement] = &[Partitioned, EventualPartitioned];
const SUBSET: &[Placement] = &[SomeNodes, Ram, Mixed];

/// The codes of RESP, Rust and Erlang for an unsupported operation.
const UNSUPPORTED: &[&str] = &["ERR", "Unsupported", "unsupported"];

/// All limitations, in the order of the manual.
pub const ALL: &[Limitation] = &[
    Limitation {
        title: "Spans databases",
        reason: "A command cannot use an eventual partitioned database together with another database. Read the key\n\
                 from one database and write it to the other.",
        placements: &[EventualPartitioned],
        is_on_all_nodes: true,
        errors: &["CROSSSLOT"],
        features: &[(Redis, "`MOVE` and `COPY … DB`")],
    },
    Limitation {
        title: "Local databases only",
        reason: "`SWAPDB` exchanges the rows of two databases on one node, and is not replicated.",
        placements: &[AllNodes, SomeNodes, Ram, Mixed, Partitioned, Eventual, EventualPartitioned],
        is_on_all_nodes: true,
        errors: &["ERR", "CROSSSLOT"],
        features: &[(Redis, "`SWAPDB`")],
    },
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
            (Redis, "HyperLogLog"),
            (Redis, "`GETDEL`"),
            (Redis, "`GETEX` with an expiry"),
            (Redis, "`EXPIRE` with both `XX` and `LT`"),
            (Redis, "`SMOVE` within a hash tag"),
            (Redis, "`BITOP` within a hash tag"),
            (Redis, "`SUNIONSTORE` and other `…STORE` commands within a hash tag"),
            (Redis, "`SORT … STORE` within a hash tag"),
            (Redis, "`MOVE` and `COPY … DB`"),
            (Redis, "`WATCH`"),
            (Redis, "Scripts that read and write"),
            (Tables, "`T.WRITE NX`"),
            (Rust, "`insert_new`"),
            (Rust, "`compare_and_swap`"),
            (Rust, "Transactions on one key"),
            (Erlang, "`insert_new`"),
            (Erlang, "Transactions on one key"),
        ],
    },
    Limitation {
        title: "No eviction from disk",
        reason: "Disk-only rows are not evicted, so a table with a `disc_only` replica cannot have bounds. A table\n\
                 with only `ram` and `disc` replicas can.",
        placements: &[Mixed],
        is_on_all_nodes: true,
        errors: &["BADSCHEMA", "BadSchema"],
        features: &[(Tables, "`T.BOUNDS`"), (Rust, "`OnDifference::Apply` with new bounds")],
    },
    Limitation {
        title: "No single log",
        reason: "Each replica of an eventual table accepts writes on its own, so none of them can enforce\n\
                 uniqueness. Use a strong table, or make the unique value the key.",
        placements: &[Eventual, EventualPartitioned],
        is_on_all_nodes: true,
        errors: &["BADSCHEMA", "BadSchema"],
        features: &[(Tables, "Unique indexes"), (Rust, "Unique indexes")],
    },
    Limitation {
        title: "No order of changes",
        reason: "The replicas of an eventual table apply its writes in different orders, so it cannot keep a\n\
                 [history](../how-to/history.md). Use a strong table, or subscribe to its events.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Redis, "`T.HISTORY`, `T.FEED` and `T.VERSIONS`"),
            (Tables, "`T.HISTORY`, `T.FEED` and `T.VERSIONS`"),
            (Rust, "`feed`, `versions` and `watch`"),
            (Erlang, "`feed`"),
        ],
    },
    Limitation {
        title: "No merge rule",
        reason: "Eventual databases cannot hold lists, sorted sets, streams or expiring hash fields, because\n\
                 concurrent changes to them cannot be merged.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Redis, "Lists, sorted sets and streams"),
            (Redis, "Blocking commands"),
            (Redis, "Hash field expiry"),
        ],
    },
    Limitation {
        title: "Fixed placement",
        reason: "An eventual table is in RAM, on all nodes or partitioned as it was created. To change that,\n\
                 export it and import it into a new table.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: &["BADSCHEMA", "ERR"],
        features: &[(Tables, "`T.PLACE … COPIES`"), (Tables, "`T.COPY`"), (Tables, "`T.STORAGE`")],
    },
    Limitation {
        title: "Fixed partitions",
        reason: "The cluster places the replicas of each partition. To change their number, use\n\
                 [`T.PLACE … PARTITIONS`](../how-to/cluster.md#changing-the-layout).",
        placements: &[Partitioned],
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[(Tables, "`T.COPY`")],
    },
    Limitation {
        title: "Not replicated",
        reason: "A local table has no replicas to add, drop or move. Replicate it first with `T.PLACE`.",
        placements: &[Local],
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[(Tables, "`T.COPY`")],
    },
    Limitation {
        title: "Only new attributes",
        reason: "The replicas of an eventual table change their attributes at different times, so they can only\n\
                 append attributes with constant defaults. For other changes, export the table and import it into a\n\
                 new one.",
        placements: EVENTUAL,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[
            (Tables, "`T.TRANSFORM`"),
            (Rust, "`open_or_create` with a default that is not constant"),
            (Rust, "`transform_table`"),
            (Rust, "Named migrations"),
        ],
    },
    Limitation {
        title: "Spans partitions",
        reason: "A commit on an eventual table covers one partition. Put the same `{tag}` in keys that must change\n\
                 together. Otherwise commands fail with `CROSSSLOT`, and Rust calls with `Unsupported`.\n\
                 Run `DBSIZE`, `KEYS`, `SCAN`, `RANDOMKEY` and `FLUSHDB` outside transactions and scripts.",
        placements: &[EventualPartitioned],
        is_on_all_nodes: true,
        errors: &["CROSSSLOT", "Unsupported"],
        features: &[
            (Redis, "`MSET` on any keys"),
            (Redis, "`MULTI` on any keys"),
            (Redis, "Whole-database commands in scripts"),
            (Tables, "`MULTI` with a search"),
            (Rust, "Joins in transactions"),
            (Rust, "Read-only transactions with a search"),
        ],
    },
    Limitation {
        title: "Reads in rounds",
        reason: "A [join](joins.md) reads in rounds that depend on each other, so it cannot be planned as part of one\n\
                 commit. To join and write atomically, use a transaction in Rust.",
        placements: &Placement::ALL,
        is_on_all_nodes: true,
        errors: &["ERR"],
        features: &[(Tables, "`T.JOIN` in `MULTI` and scripts")],
    },
    Limitation {
        title: "One log position",
        reason: "A `snapshot` belongs to one position in one log, and `write_all` is one log entry. On a strong table,\n\
                 use a transaction instead.",
        placements: PARTITIONED,
        is_on_all_nodes: true,
        errors: &["Unsupported"],
        features: &[(Rust, "`snapshot`"), (Rust, "`write_all` of an untyped table")],
    },
    Limitation {
        title: "Reads local rows",
        reason: "A `dirty_` operation uses the node's own replica of the whole table, which a partitioned table\n\
                 does not have.",
        placements: PARTITIONED,
        is_on_all_nodes: true,
        errors: UNSUPPORTED,
        features: &[(Rust, "`dirty_read`"), (Erlang, "`dirty_read`")],
    },
    Limitation {
        title: "Needs a local replica",
        reason: "These operations read the node's own replica. They fail with `NoCopy`, which lists the nodes that\n\
                 have one. Use one of those nodes, or add a replica with `T.COPY ADD`.",
        placements: SUBSET,
        is_on_all_nodes: false,
        errors: &["NOCOPY", "NoCopy", "no_copy"],
        features: &[(Rust, "`dirty_read`"), (Erlang, "`dirty_read`")],
    },
];
