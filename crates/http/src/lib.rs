//! A node's HTTP interface for operators: health checks, metrics, and inspection of its data.
//!
//! | path | response |
//! |---|---|
//! | `/livez` | 200 while the process works; otherwise it should be restarted |
//! | `/readyz` | 200 while the node should receive clients |
//! | `/healthz` | the same as `/readyz`; all three paths list their checks with `?verbose` |
//! | `/metrics` | counters and gauges in Prometheus's text format |
//! | `/api/v1/metrics/history`, `/api/v1/metrics/series` | the metrics history; the available series |
//! | `/api/v1/cluster`, `cluster/tables`, `cluster/tables/NAME` | the versions, links, jobs and tables of all nodes |
//! | `/api/v1/performance`, `big-keys`, `POST trace` | the slow operations, notable keys and live operations of all nodes |
//! | `/api/v1/logs` | the recent log lines of all nodes |
//! | `/api/v1/status`, `tables`, `tables/NAME`, `clients`, `backups` | the types of [`api`] as JSON |
//! | `POST /api/v1/backups`, `backups/NAME/verify`, `backups/NAME/restore`; `jobs/ID` | a new job; its status |
//! | `/api/v1/fetch?url=URL` | the response of another HTTP service, if its host is allowed |
//! | `/api/v1/tables/NAME/export`, `POST …/import` | a table as text |
//! | `/api/v1/tree`, `processes`, `processes/PID` | the processes of any node |
//! | `/api/v1/openapi.json`; `live?path=PATH` | the API description; responses that are pushed when they change |
//! | `/api/v1/session`, `audit` | the calling user; the audit log |
//!
//! [`routes`] lists all paths with the [`Role`] that each requires.
//!
//! Invariants:
//!
//! - There is no global state, so ten nodes can serve ten addresses in one process.
//! - Every request is answered within a deadline and with bounded memory.
//! - If a password is set, a client without credentials learns only whether the node is healthy.
//! - A read never holds a lock for longer than it takes to sum over one table.
//!
//! The crate accesses the node and its counters through [`MonitoredNode`]. It makes changes only through that
//! trait and [`mnemon_backup`], and writes the files of the audit log, the alarms and the metrics history.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests do not run in the simulator"))]

mod acceptor;
mod access;
mod activity;
mod alarms;
mod audit;
mod backup_files;
mod backups;
mod changes;
mod cluster;
mod cluster_tables;
mod connection;
mod console;
mod crashes;
mod draft;
mod error;
mod exposition;
mod fetch;
mod guard;
mod health;
mod history;
mod import;
mod journal;
mod live;
mod logs;
mod metrics;
mod monitored_node;
mod moves;
mod openapi;
mod paths;
pub mod peers;
mod performance;
mod processes;
mod records;
mod rolling_restart;
mod route;
mod server;
mod servers;
mod sessions;
mod show;
mod stream;
mod throttle;
mod trace;
mod upload;

pub use access::Caller;
pub use alarms::{
    AlarmLimit, AlarmLimits, AlarmLog, AlarmRecord, AlarmResponse, AlarmRule, INCOMPLETE_IMPORT_PREFIX,
};
pub use audit::AuditLog;
pub use console::{CONSOLE_POLICY, console_file};
pub use error::HttpError;
pub use fetch::{Fetched, Fetcher, Fetching, NotFetched};
pub use history::{HISTORY_BYTES_MAX, History};
pub use logs::LogBuffer;
pub use metrics::TABLE_LABELS_MAX;
pub use mnemon_api as api;
pub use mnemon_api::{Role, RoleSpec};
pub use mnemon_tls::{TlsError, TlsSettings};
pub use monitored_node::{
    Bucket, Check, CheckpointStatistics, ClusterFuture, Counts, DiscStatistics, Latency, Load, MemberRemoval,
    MonitoredNode, Weight, no_cluster,
};
pub use paths::{Route, routes};
pub use server::{HttpConfig, HttpServer};
pub use show::decoded;
