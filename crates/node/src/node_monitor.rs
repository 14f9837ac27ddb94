//! The operator's view of the node: health checks and the sources of its metrics.

mod application;
mod checks;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use mnemon_api::{
    Alarm, Client, CutOff, Failure, GlobalName, Group, Leave, ProcessGroup, Recovery, Replication,
    SlowOperation, Split,
};
use mnemon_backup::Backups;
use mnemon_cluster::ClusterStatus;
use mnemon_distribution::Cluster as Processes;
use mnemon_http::{
    AlarmLog, AlarmRule, AuditLog, Bucket, Caller, Check, ClusterFuture, Counts, DiscStatistics, Fetcher,
    History, HttpConfig, HttpServer, Latency, Load, LogBuffer, MemberRemoval, MonitoredNode, Role, RoleSpec,
    no_cluster,
};
use mnemon_otp::{ProcessTree, System};
use mnemon_platform::waits::Wait;
use mnemon_resp::{ClientInfo, FamilyLatency, SlowCommand, TlsSettings};
use mnemon_table::Catalog;
use parking_lot::RwLock;
use tokio::sync::watch;

use crate::answer_json::answer_json;
use crate::clients::Clients;
use crate::config::HttpSettings;
use crate::disc::Disc;
use crate::error::NodeError;
use crate::heartbeat::Heartbeat;
use crate::node::Base;
use crate::{alarms, metrics};

/// The file in the data directory that records changes made over HTTP.
const AUDIT_FILE: &str = "audit.jsonl";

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
    allocations: Option<fn() -> u64>,
    /// Alarms that were raised.
    pub(crate) alarms: Arc<AlarmLog>,
    /// Changes made on this and other nodes.
    pub(crate) audit: Arc<AuditLog>,
    /// The actions that alarms trigger.
    pub(crate) rules: Vec<AlarmRule>,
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
            allocations: settings.allocations,
            history: metrics::open(files.map(Path::to_owned)).await?,
            alarms: alarms::open(files.map(Path::to_owned), &settings.alarms, base.backup_every).await?,
            audit: Arc::new(AuditLog::open(files.map(|files| files.join(AUDIT_FILE)))),
            rules: settings.rules.clone(),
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
        self.health_checks()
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
            errors: totals.errors,
            script_runs: totals.script_runs,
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

    fn replication(&self) -> Option<Replication> {
        self.cluster.as_ref().map(ClusterStatus::replication)
    }

    fn slow_operations(&self, limit: usize) -> Vec<SlowOperation> {
        let describe = |SlowCommand { at_ms, took_us, waits, name, table, key, client }| SlowOperation {
            node: self.name.clone(),
            time_ms: at_ms,
            command: name.to_uppercase(),
            table,
            key,
            client,
            took_us,
            lock_us: waits.of(Wait::Lock),
            leader_us: waits.of(Wait::Leader),
            network_us: waits.of(Wait::Network),
            disk_us: waits.of(Wait::Disk),
        };
        self.clients.host().iter().flat_map(|host| host.slow_commands(limit)).map(describe).collect()
    }

    fn max_memory(&self) -> Option<u64> {
        Some(self.clients.host()?.bounds().max_memory).filter(|limit| *limit > 0)
    }

    fn history(&self) -> Option<&Arc<History>> {
        Some(&self.history)
    }

    fn allocations(&self) -> Option<u64> {
        self.allocations.map(|count| count())
    }

    fn logs(&self) -> Option<&LogBuffer> {
        self.logs.as_ref()
    }

    fn ask_node(&self, node: String, question: String) -> ClusterFuture<String> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.ask_node(&node, question).await })
    }

    fn disc(&self) -> Option<DiscStatistics> {
        self.disc.as_ref().map(|disc| {
            disc.facts(self.cluster.as_ref().map(ClusterStatus::log_statistics).unwrap_or_default())
        })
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
        self.cluster
            .iter()
            .flat_map(ClusterStatus::alarms)
            .chain(self.disc.iter().flat_map(|disc| disc.crashes.alarms()))
            .chain(application::alarms(&self.system, &self.catalog))
            .collect()
    }

    fn splits(&self) -> Vec<Split> {
        self.cluster.as_ref().map(ClusterStatus::splits).unwrap_or_default()
    }

    fn cut_off(&self, cut: &CutOff) -> Result<(), Failure> {
        self.cluster.as_ref().ok_or_else(no_cluster)?.cut_off(cut)
    }

    fn leave(&self, request: Leave) -> MemberRemoval {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.leave(request).await })
    }

    fn forget(&self, name: String) -> MemberRemoval {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.forget(&name).await })
    }

    fn acknowledge_loss(&self, subject: String) -> ClusterFuture<bool> {
        let (cluster, disc, local) = (self.cluster.clone(), self.disc.clone(), subject.clone());
        Box::pin(async move {
            let acknowledge = move || disc.is_some_and(|disc| disc.crashes.acknowledge(&local));
            let was_local = mnemon_platform::spawn_blocking(acknowledge).await.unwrap_or(false);
            match cluster {
                Some(cluster) if !was_local => cluster.acknowledge_loss(&subject).await,
                _ => Ok(was_local),
            }
        })
    }

    fn start_leave(&self, request: Leave) -> ClusterFuture<u64> {
        let cluster = self.cluster.clone();
        Box::pin(async move { cluster.ok_or_else(no_cluster)?.start_leave(request).await })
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

    fn may_read_all(&self, user: &str) -> bool {
        self.clients.accounts().may_read_all(user)
    }

    fn may_write_all(&self, user: &str) -> bool {
        self.clients.accounts().may_write_all(user)
    }

    fn may_write(&self, user: &str, table: &str) -> bool {
        self.clients.accounts().may_write(user, table)
    }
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
