//! The column of the command table that says how a command is split over partitions, and how the replies are
//! merged. [`crate::routing`] interprets it.

/// How a command is split into calls. The variants have no fields, so that the column fits in the padding of an
/// entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Splitting {
    /// The command is one call, so all its rows must be in one partition.
    Never,
    /// The command needs no call, because it acts on the client or contacts the table's nodes itself.
    AnyNode,

    /// Each partition receives its keys, and the counts are added up.
    SumByKey,
    /// Like `SumByKey`, for arguments that are whole records.
    SumByRecord,
    /// Each partition receives its keys, and returns one value per key. The values are put in key order.
    ValuesByKey,
    /// Each key is a call, and the replies are concatenated. A key of a bag has any number of records, so only
    /// one call per key keeps them in key order.
    CallPerKey,
    /// One call, to the partition of the key that follows the table's name.
    FirstKey,
    /// One call, to the partition of the record that follows the table's name.
    FirstRecord,

    /// Runs on each partition of the database, and the counts are added up.
    SumOfAll,
    /// Runs on each partition of the database, and succeeds if all calls do.
    AllOk,
    /// Runs on each partition of the database, and the replies are concatenated.
    ElementsOfAll,
    /// Runs on each partition of the database, and one of the replies that are not null is chosen at random.
    RandomOfAll,
    /// Runs on the partition that the cursor names.
    Scan,

    /// Runs `FLUSHDB` on each partition of every database.
    FlushAll,
    /// Names two databases, and neither may be partitioned.
    TwoDatabases,
    /// May name a second database. If it does, neither may be partitioned.
    Transfer,

    /// Describes a partitioned table with the total of its partitions' sizes.
    Describe,
    /// Runs on each partition of the table, and the counts are added up.
    Clear,
    /// A search by condition, which the table's handle splits.
    Match,
    /// A search by key range, which the table's handle splits.
    Range,
    /// A search by index, which the table's handle splits.
    IndexRead,
    /// Like `AnyNode` for a partitioned table, which any node can alter. Otherwise like `Never`.
    Alter,
}

impl Splitting {
    /// Whether the arguments that follow the table's name in a `T.` command select its partitions.
    #[inline]
    pub(crate) fn is_by_row(self) -> bool {
        matches!(
            self,
            Self::SumByKey | Self::SumByRecord | Self::CallPerKey | Self::FirstKey | Self::FirstRecord
        )
    }
}

#[cfg(test)]
mod tests {
    use super::Splitting;
    use crate::command::{COMMANDS, Family, Run, flag};

    #[test]
    fn the_splitting_of_each_command_fits_its_arguments() {
        for command in COMMANDS {
            let (is_table, is_data) = (command.family == Family::Table, matches!(command.run, Run::Data(_)));
            let (has_only_keys, only_reads) = (command.keys == (1, -1, 1), command.has(flag::READONLY));
            let fits = match command.splitting {
                // Otherwise the command would not work on partitioned tables. That of the consumers has no partitions.
                Splitting::Never => !(is_table && is_data) || command.name == "t.ack",
                Splitting::AnyNode => !is_data,
                Splitting::SumByKey => is_data && (is_table || has_only_keys),
                Splitting::ValuesByKey => is_data && has_only_keys && only_reads,
                Splitting::SumByRecord | Splitting::FirstKey | Splitting::FirstRecord | Splitting::Clear => {
                    is_data && is_table
                }
                Splitting::CallPerKey | Splitting::Match | Splitting::Range | Splitting::IndexRead => {
                    is_data && is_table && only_reads
                }
                Splitting::SumOfAll
                | Splitting::AllOk
                | Splitting::ElementsOfAll
                | Splitting::RandomOfAll
                | Splitting::Scan
                | Splitting::FlushAll
                | Splitting::TwoDatabases => is_data && !is_table && !command.has_keys(),
                Splitting::Transfer => is_data && command.has_keys(),
                Splitting::Describe | Splitting::Alter => is_table,
            };
            assert!(fits, "{} cannot be split as {:?}", command.name, command.splitting);
        }
    }
}
