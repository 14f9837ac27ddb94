//! The operator's view of the node: health checks and the sources of its metrics.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use mnemon_api::{Alarm, Client, CutOff, Failure, GlobalName, Group, ProcessGroup, Recovery, Split};
use mnemon_backup::Backups;
use mnemon_distribution::Cluster as Processes;
use mnemon_http::{
    AlarmLog, AuditLog, Bucket, Caller, Check, ClusterFuture, Counts, DiscStatistics, Fetcher, History,
    HttpConfig, HttpServer, Latency, Load, LogBuffer, MemberRemoval, MonitoredNode, Role, RoleSpec, Weight,
    no_cluster,
};
use mnemon_otp::{ProcessTree, System};
use mnemon_resp::{ClientInfo, FamilyLatency, Server, TlsSettings};
use mnemon_table::{Catalog, TableDamage, TableLoading};
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::answer_json::answer_json;
use crate::clients::Clients;
use crate::cluster::ClusterStatus;
use crate::config::HttpSettings;
use crate::disc::Disc;
use crate::error::NodeError;
use crate::heartbeat::Heartbeat;
use crate::node::Base;
use crate::{alarms, metrics};

/// The file in the data directory that records changes made over HTTP.
const AUDIT_FILE: &str = "audit.jsonl";

/// Maximum number of loading or damaged tables that `/readyz` names. The rest are only counted.
const LOADING_SHOWN: usize = 8;

/// The node state exposed to the HTTP server.
pub(crate) struct NodeMonitor {
    pub(crate) name: String,
    pub(crate) started_ms: u64,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) clients: Arc<Clients>,
    /// The users' roles for the HTTP API.
    pub(crate) roles: RwLock<Vec<RoleSpec>>,
    pub(crate) heartbeats: Vec<Arc<Heartbeat>>,
    /// The node's processes.
    pub(crate) system: System,
    /// The reason why the supervision tree failed permanently.
    pub(crate) failure: OnceLock<watch::Receiver<Option<String>>>,
    pub(crate) is_stopping: AtomicBool,
    pub(crate) disc: Option<Arc<Disc>>,
    pub(crate) backups: Arc<Backups>,
    pub(crate) cluster: Option<ClusterStatus>,
    /// The cluster-wide process registry.
    pub(crate) processes: Processes,
    pub(crate) fetcher: Option<Arc<dyn Fetcher>>,
    /// The metrics history.
    pub(crate) history: Arc<History>,
    /// The most recent log lines.
    pub(crate) logs: Option<LogBuffer>,
    /// Alarms that were raised.
    pub(crate) alarms: Arc<AlarmLog>,
    /// Changes made over HTTP on this and other nodes.
    audit: Arc<AuditLog>,
    /// The TLS settings of the RESP and HTTP servers.
    pub(crate) certificates: Vec<TlsSettings>,
}

impl NodeMonitor {
    /// Opens the node's metrics history, alarm log and audit log.
    ///
    /// # Errors
    /// `Data`.
    pub(crate) async fn open(
        settings: &HttpSettings,
        base: &Base,
        clients: Arc<Clients>,
        cluster: Option<ClusterStatus>,
        heartbeats: Vec<Arc<Heartbeat>>,
        certificates: Vec<TlsSettings>,
    ) -> Result<Self, NodeError> {
        // These logs use the file system directly, so a simulated node holds them in memory.
        let files = base.data.as_deref().filter(|_| !mnemon_platform::is_simulated());
        Ok(Self {
            name: base.name.clone(),
            started_ms: base.catalog.monotonic_ms(),
            catalog: base.catalog.clone(),
            clients,
            roles: RwLock::new(settings.roles.clone()),
            heartbeats,
            system: base.system.clone(),
            failure: OnceLock::new(),
            is_stopping: AtomicBool::new(false),
            disc: base.disc.clone(),
            backups: base.backups.clone(),
            cluster,
            processes: base.processes.clone(),
            fetcher: settings.fetcher.clone(),
            logs: settings.logs.clone(),
            history: metrics::open(files.map(Path::to_owned)).await?,
            alarms: alarms::open(files.map(Path::to_owned), &settings.alarms, base.backup_every).await?,
            audit: Arc::new(AuditLog::open(files.map(|files| files.join(AUDIT_FILE)))),
            certificates,
        })
    }

    /// The HTTP server, if configured.
    ///
    /// # Errors
    /// `Http`.
    pub(crate) fn server(
        self: &Arc<Self>,
        settings: HttpSettings,
        data: Option<&Path>,
    ) -> Result<Option<HttpServer>, NodeError> {
        let Some(addr) = settings.address else { return Ok(None) };
        let audit = data.map(|data| data.join(AUDIT_FILE));
        let config =
            HttpConfig { addr, tls: settings.tls, hosts: settings.hosts, audit, ..HttpConfig::default() };
        Ok(Some(HttpServer::listen(config, self.clone())?))
    }

    /// A digest of the users and roles, or `None` for an embedded node that has no password to compare.
    pub(crate) fn users_digest(&self) -> Option<String> {
        let accounts = self.clients.accounts();
        let is_implied = |given: &RoleSpec| given.user == "default" && given.role == Role::Admin;
        let roles: Vec<String> =
            self.roles.read().iter().filter(|given| !is_implied(given)).map(ToString::to_string).collect();
        (self.clients.host().is_some() || accounts.is_protected()).then(|| accounts.users_digest(roles))
    }

    fn stopping(&self) -> Option<String> {
        self.is_stopping.load(Relaxed).then(|| "the node is stopping; connect to another node".to_owned())
    }

    fn resp_failure(&self) -> Option<String> {
        let serves = self.clients.server().as_ref().is_some_and(Server::is_serving);
        (self.clients.host().is_some() && !serves && !self.is_stopping.load(Relaxed))
            .then(|| "a thread that serves Redis clients has exited; restart the node".to_owned())
    }

    /// Describes the tables that are still loading, with row counts and percentages.
    fn loading(&self) -> Option<String> {
        if let Some(cause) = self.catalog.load_failure() {
            return Some(format!("{cause}; stop the node and check its data directory with `mnemon repair`"));
        }
        let loading = self.catalog.loading();
        let show = |of: &TableLoading| {
            format!(
                "{} {} of {} rows ({} %)",
                of.table,
                of.progress.done,
                of.progress.total,
                of.progress.percent()
            )
        };
        let shown: Vec<String> = loading.iter().take(LOADING_SHOWN).map(show).collect();
        let more = more(loading.len(), shown.len());
        (!loading.is_empty()).then(|| format!("tables are being loaded: {}{more}", shown.join(", ")))
    }

    /// Which tables are damaged, and what to do.
    fn damage(&self) -> Option<String> {
        let damaged = self.catalog.damaged();
        let show = |of: &TableDamage| format!("{} ({})", of.table, of.cause);
        let shown: Vec<String> = damaged.iter().take(LOADING_SHOWN).map(show).collect();
        let more = more(damaged.len(), shown.len());
        (!damaged.is_empty()).then(|| {
            format!(
                "damaged: {}{more}; the other tables are served. Restore the damaged tables from a \
                 backup, or stop the node and run `mnemon repair --dry-run`",
                shown.join(", ")
            )
        })
    }

    /// Reports a system clock that has jumped relative to the node's time.
    fn clock_difference(&self) -> Option<String> {
        let clock = self.catalog.clock_status();
        clock.is_apart.then(|| {
            format!(
                "the system clock is {:.1} s {} the node's time; the node switches to the system clock's \
                 time if the difference lasts 10 s",
                clock.ahead_ms.unsigned_abs() as f64 / 1e3,
                if clock.ahead_ms < 0 { "behind" } else { "ahead of" }
            )
        })
    }

    fn tree_failure(&self) -> Option<String> {
        let cause = self.failure.get().and_then(|failure| failure.borrow().clone())?;
        Some(format!("{cause}; restart the node"))
    }

    fn background_failure(&self) -> Option<String> {
        let silence = self.heartbeats.iter().find_map(|heartbeat| heartbeat.silence())?;
        Some(format!(
            "background maintenance has been stalled for {} s, so expired rows stay in memory; \
             restart the node",
            silence.as_secs()
        ))
    }
}

impl MonitoredNode for NodeMonitor {
    fn backups(&self) -> Option<&Arc<Backups>> {
        Some(&self.backups)
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn version(&self) -> &str {
        env!("CARGO_PKG_VERSION")
    }

    fn started_ms(&self) -> u64 {
        self.started_ms
    }

    fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn resp_address(&self) -> Option<String> {
        self.clients.server().as_ref().map(|server| server.local_addr().to_string())
    }

    fn checks(&self) -> Vec<Check> {
        let check = |name, failure, weight| Check { name, failure, weight };
        let mut checks = vec![
            // Always passes. It only shows that the node responds.
            check("ping", None, Weight::Vital),
            check("processes", self.tree_failure(), Weight::Vital),
            check("background", self.background_failure(), Weight::Vital),
        ];
        if self.clients.host().is_some() {
            checks.push(check("resp", self.resp_failure(), Weight::Vital));
        }
        if let Some(disc) = &self.disc {
            let failure = disc.failure().or_else(|| self.cluster.as_ref()?.disc_failure());
            checks.push(check("disc", failure, Weight::Ready));
        }
        checks.push(check("loading", self.loading(), Weight::Ready));
        if self.disc.is_some() {
            checks.push(check("damaged-tables", self.damage(), Weight::Notice));
        }
        if let Some(cluster) = &self.cluster {
            checks.push(check("cluster", cluster.failure(), Weight::Ready));
        }
        checks.push(check("clock", self.clock_difference(), Weight::Notice));
        checks.push(check("stopping", self.stopping(), Weight::Ready));
        checks
    }

    fn counts(&self) -> Option<Counts> {
        let host = self.clients.host()?;
        let totals = host.stats().totals();
        Some(Counts {
            commands: totals.commands,
            accepted: totals.accepted,
            refused: vec![
                ("clients", totals.rejected),
                ("request", totals.bad_requests),
                ("output", totals.overflowed),
                ("stalled", totals.stalled),
                ("idle", totals.idle),
                ("memory", totals.out_of_memory),
                ("client_memory", totals.evicted),
            ],
            connected: totals.connected,
            hits: totals.hits,
            misses: totals.misses,
            bytes_in: totals.bytes_in,
            bytes_out: totals.bytes_out,
            latencies: host.stats().latencies().into_iter().map(latency).collect(),
        })
    }

    fn load(&self) -> Load {
        let (waiting_messages, longest_mailbox) = self.system.waiting_messages();
        Load {
            processes: self.system.process_count() as u64,
            waiting_messages,
            longest_mailbox,
            replication_lag: self.cluster.as_ref().map(ClusterStatus::lag),
        }
    }

    fn max_memory(&self) -> Option<u64> {
        Some(self.clients.host()?.bounds().max_memory).filter(|limit| *limit > 0)
    }

    fn history(&self) -> Option<&Arc<History>> {
        Some(&self.history)
    }

    fn logs(&self) -> Option<&LogBuffer> {
        self.logs.as_ref()
    }

    fn ask_node(&self, node: String, question: String) -> ClusterFuture<String> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.ask_node(&node, question).await })
    }

    fn disc(&self) -> Option<DiscStatistics> {
        self.disc.as_ref().map(|disc| disc.facts())
    }

    fn clients(&self, after: u64, limit: usize) -> Vec<Client> {
        let clients = self.clients.host().map(|host| host.clients(after, limit)).unwrap_or_default();
        clients.into_iter().map(client).collect()
    }

    fn global_names(&self) -> Vec<GlobalName> {
        let names = self.processes.global_names().into_iter();
        names.map(|of| GlobalName { name: of.name, node: of.node }).collect()
    }

    fn process_groups(&self) -> Vec<ProcessGroup> {
        let groups = self.processes.groups().into_iter();
        groups.map(|of| ProcessGroup { group: of.group, node: of.node, members: of.members as u64 }).collect()
    }

    fn nodes(&self) -> Vec<mnemon_api::Node> {
        self.cluster.as_ref().map(ClusterStatus::nodes).unwrap_or_default()
    }

    fn certificates(&self) -> Vec<(PathBuf, Range<u64>)> {
        let mut all: Vec<(PathBuf, Range<u64>)> = self
            .certificates
            .iter()
            .filter_map(|of| Some((of.certificate.clone(), of.validity_ms()?)))
            .collect();
        all.dedup();
        all
    }

    fn alarm_log(&self) -> Option<&Arc<AlarmLog>> {
        Some(&self.alarms)
    }

    fn audit_log(&self) -> Option<&Arc<AuditLog>> {
        Some(&self.audit)
    }

    fn alarms(&self) -> Vec<Alarm> {
        self.cluster.as_ref().map(ClusterStatus::alarms).unwrap_or_default()
    }

    fn splits(&self) -> Vec<Split> {
        self.cluster.as_ref().map(ClusterStatus::splits).unwrap_or_default()
    }

    fn cut_off(&self, cut: &CutOff) -> Result<(), Failure> {
        self.cluster.as_ref().ok_or_else(no_cluster)?.cut_off(cut)
    }

    fn remove_member(&self, name: Option<String>) -> MemberRemoval {
        let Some(cluster) = self.cluster.clone() else {
            return Box::pin(std::future::ready(Err(no_cluster())));
        };
        Box::pin(async move {
            match name {
                None => cluster.leave().await,
                Some(name) => cluster.forget(&name).await,
            }
        })
    }

    fn placement(&self) -> Vec<Group> {
        self.cluster.as_ref().map(ClusterStatus::placement).unwrap_or_default()
    }

    fn probed_placement(&self) -> Pin<Box<dyn Future<Output = Vec<Group>> + Send>> {
        let cluster = self.cluster.clone();
        Box::pin(async move {
            match cluster {
                Some(cluster) => cluster.probed_placement().await,
                None => Vec::new(),
            }
        })
    }

    fn recovery(&self) -> ClusterFuture<Recovery> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.recovery().await })
    }

    fn recover(&self, keep: String) -> ClusterFuture<()> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.recover(&keep).await })
    }

    fn fetcher(&self) -> Option<&Arc<dyn Fetcher>> {
        self.fetcher.as_ref()
    }

    fn system(&self) -> Option<&System> {
        Some(&self.system)
    }

    fn processes(&self) -> Vec<ProcessTree> {
        self.system.tree()
    }

    fn change_by(&self, database: usize, words: &[String]) -> Option<String> {
        self.clients.host()?.change_by(database, words)
    }

    fn command(
        &self,
        caller: &Caller,
        database: usize,
        words: Vec<String>,
    ) -> ClusterFuture<serde_json::Value> {
        let (host, Caller { user, role }) = (self.clients.host().cloned(), caller.clone());
        Box::pin(async move {
            match host {
                Some(host) => {
                    let administers = role == Role::Admin;
                    answer_json(host.run_for_user(&user, administers, database, &words).await)
                }
                None => {
                    let message =
                        "cannot run commands: this node has no listener for Redis clients; enable the \
                         `resp` setting"
                            .to_owned();
                    Err(Failure { error: "UNSUPPORTED".to_owned(), message })
                }
            }
        })
    }

    fn is_protected(&self) -> bool {
        self.clients.accounts().is_protected()
    }

    fn admits(&self, user: &str, password: &str) -> bool {
        self.clients.accounts().admits(user, password)
    }

    fn role(&self, user: &str) -> Option<Role> {
        let given = self.roles.read().iter().find(|given| given.user == user).map(|given| given.role);
        given.or((user == "default").then_some(Role::Admin))
    }

    fn may_read(&self, user: &str, table: &str) -> bool {
        self.clients.accounts().may_read(user, table)
    }

    fn admits_import(&self, bytes: usize) -> bool {
        self.clients.host().is_none_or(|host| host.admits_import(bytes))
    }

    fn may_write(&self, user: &str, table: &str) -> bool {
        self.clients.accounts().may_write(user, table)
    }
}

/// The suffix that counts the list items not shown.
fn more(all: usize, shown: usize) -> String {
    let more = all.saturating_sub(shown);
    if more > 0 { format!(" and {more} more") } else { String::new() }
}

fn latency(of: FamilyLatency) -> Latency {
    let seconds = |ns: u64| ns as f64 / 1e9;
    let bucket = |(up_to_ns, count)| Bucket { up_to_seconds: seconds(up_to_ns), count };
    Latency {
        family: of.family,
        buckets: of.buckets.into_iter().map(bucket).collect(),
        longer: of.longer,
        sum_seconds: seconds(of.sum_ns),
    }
}

fn client(info: ClientInfo) -> Client {
    Client {
        id: info.id,
        address: info.address,
        name: info.name,
        user: info.user,
        database: info.database.into(),
        protocol: if info.is_resp3 { 3 } else { 2 },
        age_s: info.age_ms / 1_000,
        idle_s: info.idle_ms / 1_000,
        command: info.command,
    }
}
