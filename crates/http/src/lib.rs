//! HTTP as an operators' listener of a node: is it well, how is it doing, what does it hold.
//!
//! | path | answer |
//! |---|---|
//! | `/livez` | 200 while the process does its work; otherwise it should be restarted |
//! | `/readyz` | 200 while clients should be sent here |
//! | `/healthz` | both; each of the three lists its checks with `?verbose` |
//! | `/metrics` | counters and gauges in Prometheus's text format |
//! | `/api/v1/metrics/history`, `/api/v1/metrics/series` | metrics with their past; which there are |
//! | `/api/v1/cluster`, `cluster/tables`, `cluster/tables/NAME` | the versions, links, jobs and tables of all nodes |
//! | `/api/v1/logs` | the last log lines of all nodes |
//! | `/api/v1/status`, `tables`, `tables/NAME`, `clients`, `backups` | the types of [`api`] as JSON |
//! | `POST /api/v1/backups`, `backups/NAME/verify`, `backups/NAME/restore`; `jobs/ID` | work that is begun; how it stands |
//! | `/api/v1/fetch?url=URL` | the answer of another HTTP service, where its host is allowed |
//! | `/api/v1/tables/NAME/export`, `POST …/import` | a table as text |
//! | `/api/v1/tree`, `processes`, `processes/PID` | the processes of any node |
//! | `/api/v1/openapi.json`; `live?path=PATH` | the API described; answers that are sent again when they change |
//! | `/api/v1/session`, `audit` | who asks; what was changed by whom |
//!
//! [`routes`] has all of them, with the [`Role`] that each needs.
//!
//! What must stay true: nothing here is global, so ten nodes serve ten addresses in one process; a request is answered
//! within a deadline and from bounded memory; without credentials nobody learns more than whether the node is well, where
//! a password is set; what is shown never holds a lock for longer than a sum over one table.
//!
//! What a node is, and how its parts are counted, is told by an [`MonitoredNode`]. This crate changes nothing but what [`mnemon_backup`] does for it, and
//! writes the files of the audit, the alarms and the history of metrics.

mod acceptor;
mod access;
mod activity;
mod alarms;
pub mod api;
mod audit;
mod backups;
mod changes;
mod cluster;
mod cluster_tables;
mod connection;
mod console;
mod draft;
mod error;
mod exposition;
mod fetch;
mod guard;
mod health;
mod history;
mod journal;
mod live;
mod logs;
mod metrics;
mod monitored_node;
mod moves;
mod openapi;
mod paths;
pub mod peers;
mod process;
mod processes;
mod role;
mod rolling_restart;
mod route;
mod server;
mod sessions;
mod show;
mod stream;
mod throttle;
mod upload;

pub use access::Caller;
pub use alarms::{AlarmLimit, AlarmLimits, AlarmLog, AlarmRecord};
pub use audit::AuditLog;
pub use console::{CONSOLE_POLICY, console_file};
pub use error::HttpError;
pub use fetch::{Fetched, Fetcher, Fetching, NotFetched};
pub use history::{HISTORY_BYTES_MAX, History};
pub use logs::LogBuffer;
pub use metrics::TABLE_LABELS_MAX;
pub use mnemon_tls::{TlsError, TlsSettings};
pub use monitored_node::{
    Bucket, Check, CheckpointStatistics, ClusterAnswer, Counts, DiscStatistics, Latency, LettingGo, Load,
    MonitoredNode, Weight, no_cluster,
};
pub use paths::{Route, routes};
pub use role::{Role, RoleSpec};
pub use server::{HttpConfig, HttpServer};
pub use show::decoded;
