//! The command-line options.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};

use crate::peer::erlang::ETS_RECORDS;
use crate::resp::Plan;

/// Compares the performance of Mnemon with Redis, Mnesia and other systems on this machine.
#[derive(Debug, Parser)]
#[command(name = "mnemon-bench", version)]
pub(crate) struct Options {
    /// Print one JSON object per line instead of tables
    #[arg(long)]
    pub(crate) json: bool,

    /// Run only these benchmarks
    #[arg(long, value_delimiter = ',', value_name = "BENCH,…")]
    pub(crate) only: Vec<Bench>,

    /// In `programs`, `sweep` and `queries`, run only the programs, settings or queries whose names start with this
    #[arg(long, value_name = "NAME")]
    pub(crate) program: Option<String>,

    /// Do a tenth of the work, for a rough first result
    #[arg(long)]
    pub(crate) quick: bool,

    /// Runs per system; the systems alternate, and medians are reported
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) runs: u32,

    /// The mnemon binary [default: target/dist/mnemon or target/release/mnemon, built if missing]
    #[arg(long, value_name = "PATH")]
    pub(crate) server: Option<PathBuf>,

    /// Run as one node of `servers`
    #[arg(long, hide = true)]
    pub(crate) replica: bool,
}

/// The available benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Bench {
    /// Job queues, a rate limiter, plain writes and a page cache on one node and on three, compared with Valkey
    Programs,
    /// CPU time of every command on small and large values, in six settings, compared with Valkey
    Sweep,
    /// Requests per second and CPU time per request, compared with Redis
    Resp,
    /// HGETALL of 100 fields, read by clients that do not parse the replies, compared with Redis
    Answers,
    /// Pipelined list, sorted set, stream and script commands, compared with Redis
    Types,
    /// SCAN of a million keys, compared with Redis
    Walk,
    /// PUBLISH to 100 subscribers, compared with Redis
    Publish,
    /// GET latency with 10,000 idle connections open, compared with Redis
    Idle,
    /// Resident bytes per key, compared with Redis
    Memory,
    /// Resident bytes per element of small and large collections, compared with Valkey or else Redis
    Fields,
    /// Hit rate of a cache with a memory limit, compared with Redis at equal resident memory
    Eviction,
    /// In-process table operations, compared with ETS and Mnesia
    Embedded,
    /// Calls, casts, spawning and restarts of processes, compared with Erlang
    Otp,
    /// Backup duration and its effect on write latency, compared with Redis and Mnesia
    Backup,
    /// The cost of setting a field in a large hash, compared with a small hash
    Hash,
    /// Loading and writing tables on disk, compared with Mnesia and Redis
    Disc,
    /// Filling, scanning and random reads of a disk-only table eight times larger than its cache
    DiscOnly,
    /// A database replicated on three nodes, compared with Redis replication, etcd and Mnesia
    Cluster,
    /// Commits to a RAM table replicated on three nodes, compared with Mnesia's `ram_copies`
    ClusterRam,
    /// Transactions on two random rows of a RAM table, compared with a fragmented Mnesia table
    Transfers,
    /// SET and GET on a database partitioned over three nodes, compared with Redis Cluster
    Partitioned,
    /// Creating a partitioned table on 3 and 12 nodes, and the longest write while a node joins
    Changes,
    /// SET with and without history on three nodes, and the delay and speed of a feed
    History,
    /// A cache, sessions and a queue beside joins over 2 GiB on disk. Takes a quarter of an hour, and runs only on request
    Shared,
    /// Cached fetches from a slow HTTP service, compared with moka
    Fetch,
    /// Joins of 100,000 with 10,000 records, compared with QLC over Mnesia
    Join,
    /// Twenty queries on a million rows, compared with SQLite in memory
    Queries,
    /// Each call of the Rust library that returns little, on a thousand rows and on a million
    Calls,
    /// Calls to durable servers on three nodes, compared with hand-written transactions
    Servers,
    /// Worst-case latency on ten million rows, and write latency during a scan
    Scan,
}

impl Bench {
    /// The benchmarks that need the server, in execution order, with their names in results.
    pub(crate) const OVER_RESP: [(Self, &'static str); 11] = [
        (Self::Resp, "resp"),
        (Self::Answers, "answers"),
        (Self::Types, "types"),
        (Self::Walk, "walk"),
        (Self::Publish, "publish"),
        (Self::Idle, "idle"),
        (Self::Memory, "memory"),
        (Self::Fields, "fields"),
        (Self::Eviction, "eviction"),
        (Self::Hash, "hash"),
        (Self::Disc, "disc"),
    ];
}

impl Options {
    /// Whether `bench` is to be measured.
    pub(crate) fn wants(&self, bench: Bench) -> bool {
        self.only.is_empty() && bench != Bench::Shared || self.only.contains(&bench)
    }

    /// Whether the program or setting with this name is to be measured.
    pub(crate) fn wants_program(&self, name: &str) -> bool {
        self.program.as_deref().is_none_or(|wanted| name.starts_with(wanted))
    }

    /// The amount of load to send to servers.
    pub(crate) fn plan(&self) -> Plan {
        Plan { runs: self.runs, quick: self.quick }
    }

    /// How long an embedded store is kept busy in each phase of a run.
    pub(crate) fn phase(&self) -> Duration {
        Duration::from_millis(if self.quick { 300 } else { 3000 })
    }

    /// The number of server processes that are alive at once.
    pub(crate) fn processes(&self) -> u32 {
        if self.quick { 20_000 } else { 200_000 }
    }

    /// Records in a large embedded table.
    pub(crate) fn records(&self) -> u32 {
        if self.quick { ETS_RECORDS / 10 } else { ETS_RECORDS }
    }
}
