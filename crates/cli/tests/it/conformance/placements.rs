//! The placements that the suite covers, in a cluster of three nodes.

/// A column of the feature matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    Local,
    AllNodes,
    SomeNodes,
    Ram,
    Partitioned,
    Eventual,
    EventualPartitioned,
}

impl Placement {
    pub(super) const ALL: [Self; 7] = [
        Self::Local,
        Self::AllNodes,
        Self::SomeNodes,
        Self::Ram,
        Self::Partitioned,
        Self::Eventual,
        Self::EventualPartitioned,
    ];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Local => "Local",
            Self::AllNodes => "All nodes",
            Self::SomeNodes => "Some nodes",
            Self::Ram => "RAM",
            Self::Partitioned => "Partitioned",
            Self::Eventual => "Eventual",
            Self::EventualPartitioned => "Eventual, partitioned",
        }
    }

    /// The options of `T.CREATE`. Two partitions with one copy each leave one node without a replica.
    pub(super) fn table_options(self) -> &'static str {
        match self {
            Self::Local => "COPIES local",
            Self::AllNodes => "COPIES all",
            Self::SomeNodes => "COPIES n1,n2",
            Self::Ram => "COPIES n1,n2 STORAGE ram",
            Self::Partitioned => "PARTITIONS 2 COPIES 1",
            Self::Eventual => "CONSISTENCY eventual",
            Self::EventualPartitioned => "PARTITIONS 2 COPIES 1 CONSISTENCY eventual",
        }
    }

    /// The options of `T.PLACE` for a numbered database, which is local without them.
    pub(super) fn database_options(self) -> Option<&'static str> {
        match self {
            Self::Local => None,
            // A strong database can be in RAM only as a partition.
            Self::Ram => Some("PARTITIONS 1 COPIES 2 STORAGE ram"),
            other => Some(other.table_options()),
        }
    }

    /// Whether the table can be used from a node with a replica (`true`), and from one without (`false`).
    pub(super) fn replica_cases(self) -> &'static [bool] {
        match self {
            Self::Local | Self::AllNodes | Self::Eventual => &[true],
            _ => &[true, false],
        }
    }
}
