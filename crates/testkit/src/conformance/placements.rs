//! The placements that the suite covers, in a cluster of three nodes.

/// A column of the feature matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Only on the node that has created it.
    Local,
    /// On disk on all nodes.
    AllNodes,
    /// On disk on two nodes.
    SomeNodes,
    /// In RAM on two nodes.
    Ram,
    /// Two partitions.
    Partitioned,
    /// Eventually consistent, on all nodes.
    Eventual,
    /// Two eventually consistent partitions.
    EventualPartitioned,
    /// Disk-only on one node and in RAM on another. A database has `disc` instead of `disc_only`.
    Mixed,
}

impl Placement {
    /// All placements.
    pub const ALL: [Self; 8] = [
        Self::Local,
        Self::AllNodes,
        Self::SomeNodes,
        Self::Ram,
        Self::Partitioned,
        Self::Eventual,
        Self::EventualPartitioned,
        Self::Mixed,
    ];

    /// The heading of its column.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Local => "Local",
            Self::AllNodes => "All nodes",
            Self::SomeNodes => "Some nodes",
            Self::Ram => "RAM",
            Self::Partitioned => "Partitioned",
            Self::Eventual => "Eventual",
            Self::EventualPartitioned => "Eventual, partitioned",
            Self::Mixed => "Mixed storage",
        }
    }

    /// Whether the rows are split into partitions.
    #[must_use]
    pub fn is_partitioned(self) -> bool {
        matches!(self, Self::Partitioned | Self::EventualPartitioned)
    }

    /// Whether the replicas are eventually consistent.
    #[must_use]
    pub fn is_eventual(self) -> bool {
        matches!(self, Self::Eventual | Self::EventualPartitioned)
    }

    /// The options of `T.CREATE`. Two partitions with one copy each leave one node without a replica.
    #[must_use]
    pub fn table_options(self) -> &'static str {
        match self {
            Self::Local => "COPIES local",
            Self::AllNodes => "COPIES all",
            Self::SomeNodes => "COPIES n1,n2",
            Self::Ram => "COPIES n1,n2 STORAGE ram",
            Self::Partitioned => "PARTITIONS 2 COPIES 1",
            Self::Eventual => "CONSISTENCY eventual",
            Self::EventualPartitioned => "PARTITIONS 2 COPIES 1 CONSISTENCY eventual",
            Self::Mixed => "COPIES n1:disc_only,n2:ram",
        }
    }

    /// The command that creates a table of records. The key has no type, so that it can have a hash tag.
    #[must_use]
    pub fn create_command(self, table: &str) -> String {
        let schema = "KIND ordered_set ATTRS id,name:string,n:int INDEX name";
        format!("T.CREATE {table} {schema} {}", self.table_options())
    }

    /// The name of the numbered database that has this placement.
    #[must_use]
    pub fn database(self) -> String {
        format!("db{}", self as u8)
    }

    /// The number of a second database with the same placement as database `number`.
    pub(super) fn second_database(number: usize) -> usize {
        number + Self::ALL.len()
    }

    /// The commands that place the [database](Self::database) and a second one. Local databases need none.
    #[must_use]
    pub fn place_commands(self) -> Vec<String> {
        let options = match self {
            Self::Local => return Vec::new(),
            Self::Mixed => "COPIES n1:ram,n2:disc",
            other => other.table_options(),
        };
        let numbers = [self as usize, Self::second_database(self as usize)];
        numbers.iter().map(|number| format!("T.PLACE db{number} {options}")).collect()
    }

    /// Whether the table can be used from a node with a replica (`true`), and from one without (`false`).
    #[must_use]
    pub fn replica_cases(self) -> &'static [bool] {
        match self {
            Self::Local | Self::AllNodes | Self::Eventual => &[true],
            _ => &[true, false],
        }
    }
}
