//! The front ends that the suite covers.

use mnemon_table::database_number;

/// The records of a table at the start of each check.
const RECORDS: [&str; 3] = [r#"[1,"Ada",10]"#, r#"[2,"Bob",20]"#, r#"[3,"Ada",30]"#];

/// A section of the feature matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrontEnd {
    /// Redis commands on numbered databases.
    Redis,
    /// The `T.` commands.
    Tables,
    /// The Rust API.
    Rust,
    /// The Erlang distribution protocol.
    Erlang,
    /// The HTTP API.
    Http,
    /// The line protocol.
    Line,
}

impl FrontEnd {
    /// All front ends.
    pub const ALL: [Self; 6] = [Self::Redis, Self::Tables, Self::Rust, Self::Erlang, Self::Http, Self::Line];

    /// The heading of its section.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Redis => "Redis commands on databases",
            Self::Tables => "Table commands",
            Self::Rust => "Rust",
            Self::Erlang => "Erlang and Elixir",
            Self::Http => "HTTP",
            Self::Line => "The line protocol",
        }
    }

    /// The scripts of its features, or `None` if they are written in Rust.
    pub(super) fn scripts(self) -> Option<&'static str> {
        Some(match self {
            Self::Redis => include_str!("scripts/redis.txt"),
            Self::Tables => include_str!("scripts/tables.txt"),
            Self::Rust => return None,
            Self::Erlang => include_str!("scripts/erlang.txt"),
            Self::Http => include_str!("scripts/http.txt"),
            Self::Line => include_str!("scripts/line.txt"),
        })
    }

    /// The RESP commands that empty a table, and write the sample records unless it is a database or a bucket.
    #[must_use]
    pub fn reset_commands(self, table: &str) -> Vec<String> {
        if let Some(number) = database_number(table) {
            return vec![format!("SELECT {number}"), "FLUSHDB".to_owned()];
        }
        let records = RECORDS.iter().filter(|_| self != Self::Line);
        let writes = records.map(|record| format!("T.WRITE {table} {record}"));
        std::iter::once(format!("T.CLEAR {table}")).chain(writes).collect()
    }
}
