//! One run: start the cluster, let clients work during the operations and faults, then check the invariants.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use tokio::task::{JoinSet, spawn_local};
use tokio::time::sleep;
use tracing::Level;

use crate::cluster::{Cluster, POLL};
use crate::conformance;
use crate::invariants::availability::{self, WITHIN_MS};
use crate::invariants::{self, Invariant, alarms, convergence, durability, events, leftovers, no_crashes};
use crate::machine::network::Network;
use crate::operations::{membership, tables};
use crate::scenario::{Copies, Placement, Scenario, Storage};
use crate::scripts::{
    abandoned_leaves, absent_nodes, backup_pause, blocked_clients, commit_costs, costs, deletions, eviction,
    forget_during_split, graceful_stops, guarantees, large_searches, locked_rows, lost_replies, lost_target,
    missed_tables, outdated_partitions, replaced_partitions, resumed_jobs, round_trips, scale, stalled_disk,
    stalled_requests, stalled_switch, turnover, two_copies, wrong_directories,
};
use crate::timeline::{self, NodeLogs, note};
use crate::workloads::{TableClient, Workload, feeds, subscriptions};
use crate::{schedule, shop};

/// How long the clients keep working after the last operation or fault.
const AFTERMATH: Duration = Duration::from_secs(1);

/// The work that the clients of a run perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// The scenario's workloads, during its operations and faults.
    Workloads,
    /// The RESP scripts of the conformance suite, on [`Scenario::for_conformance`].
    Conformance,
    /// The removal of a node that keeps writing during a split. Needs five nodes and no tables.
    ForgetDuringSplit,
    /// Growth to 100 nodes, with leaves, kills and measurements of the idle traffic.
    Scale,
    /// Cluster backups whose coordinator freezes at each step in turn. The first node must have no replicas.
    BackupPause,
    /// One writer on the first node, while the scenario's fault stalls the switch of its only table.
    StalledSwitch,
    /// One write whose log sync stalls. Needs three nodes and no tables.
    StalledDisk,
    /// Transformations and creations whose node is killed at each step in turn. Needs three nodes and no tables.
    ResumedTableJobs,
    /// Cancellations of jobs whose node was killed. Needs three nodes and no tables.
    CancelledJobs,
    /// Detached leaves that are cancelled, or interrupted by a crash. Needs four nodes.
    ResumedLeaves,
    /// Leaves without a job whose caller gives up. Needs three nodes and no tables.
    AbandonedLeaves,
    /// Moves of tables whose target is removed before it has the rows. Needs five nodes and no tables.
    LostTableTarget,
    /// The move of a RAM partition whose target stops before it has the rows. Needs three nodes and no tables.
    LostPartitionTarget,
    /// The recovery of a group from a replica that lacks some of its tables. Needs five nodes and no tables.
    MissedTables,
    /// Restarts between the drop or move of a table and the deletion of its rows. Needs five nodes, no tables and a
    /// small `checkpoint_bytes`.
    Deletions,
    /// The start of an isolated node whose eventual partitions have moved. Needs three nodes, no tables and a short
    /// `replace_after_s`.
    OutdatedPartitions,
    /// Two nodes that regain an eventual partition during their hand-overs. Needs five nodes, no tables and a short
    /// `replace_after_s`.
    MutualHandOver,
    /// Commands that the first node forwards to a node that fails. Needs three nodes and no tables.
    LostReplies,
    /// A cut that outlasts `replace_after_s`, which must be short. Needs three nodes and no tables.
    ReplacedPartitions,
    /// The return of one of two copies, and the loss of the other. Needs three nodes and no tables.
    ReturningCopy,
    /// The loss of the only current copy of two. Needs three nodes and no tables.
    OutdatedCopy,
    /// Crashes of one of two copies while it rejoins. Needs three nodes and no tables.
    SecondCrash,
    /// A restart of one of two copies that loads slowly. Needs three nodes and no tables.
    SlowStart,
    /// Running nodes that refuse connections. Needs five nodes and no tables.
    RefusedConnections,
    /// A start with an empty directory, followed by one with the real one. Needs three nodes and no tables.
    UnmountedVolume,
    /// A start from an older copy of the directory while the other nodes are down. Needs three nodes and no tables.
    OlderDirectory,
    /// Restarts of one node while the others are down or lost. Needs three nodes and no tables.
    LoneStart,
    /// A founder that starts first, and without its directory. Needs three nodes and no tables.
    SecondCluster,
    /// The same for each of three nodes that `start_together`. Needs no tables.
    ExpectedNodes,
    /// A move of a whole group to two nodes, one of which is down or slow. Needs five nodes and no tables.
    MoveToPair,
    /// A restart during a cut between two replicas. Needs three nodes and no tables.
    HiddenSource,
    /// A leave while a spare node is down, and then the loss of a copy. Needs five nodes and no tables.
    Substitutes,
    /// One writer on the first node, while the second and the third are restarted in turn.
    GracefulRestarts,
    /// One writer on the first node, while the second is restarted and gets its leaderships back.
    ReturningLeaders,
    /// The messages and commits of pipelines and of commands on several partitions. Needs three nodes and no tables.
    Costs,
    /// Writes beside rows whose transactions cannot be decided. Needs three nodes and no tables.
    LockedRows,
    /// Blocking pops through every node, on several placements. Needs three nodes and no tables.
    BlockedClients,
    /// A full cache while a node fails. The seed chooses the placement, policy and fault. Needs three nodes and no tables.
    Eviction,
    /// Joins that read many pages from other nodes. Needs three nodes and no tables.
    LargeSearches,
    /// The round trips and syncs of requests, if all messages have the same latency. Needs three nodes and no tables.
    RoundTrips,
    /// The script runs, messages, writes and syncs per request of one client. Needs three nodes, no tables and no latency.
    CommitCosts,
    /// The requests per round trip of twelve clients, if all messages have the same latency. Needs three nodes and no tables.
    EntriesInFlight,
    /// A stop of the node that decides transactions on a table of other nodes. Needs three nodes and no tables.
    StoppingPrimary,
    /// A stop of the only current copy of a RAM table. Needs five nodes and no tables.
    StoppingLastCopy,
    /// Hung disks on each node in turn, and on all at once. Needs three nodes and no tables.
    HungDisks,
    /// Calls to durable servers while a node's disk hangs. Needs three nodes and the workload of servers.
    HungOwner,
    /// Requests on a node whose disk hangs. Needs three nodes and no tables.
    StalledRequests,
    /// Each cell of the table that opens `docs/reference/guarantees.md`. Needs three nodes and no tables.
    Guarantees,
    /// The replacement of many nodes in turn, under writes. Needs few `group_slots`.
    Turnover,
    /// The return of a node whose group was retired, and its slot reused. Needs four nodes, no tables and one
    /// `group_slots`.
    ReusedSlot,
}

/// Runs a scenario, writes its [`Report`](crate::Report) to standard output as JSON, and exits. The nodes' log
/// lines up to `level` appear in the timeline.
///
/// The run is repeatable only in a new process whose clocks and random numbers are simulated; see `main.rs`.
///
/// # Panics
/// If the process already has a `tracing` subscriber.
pub fn run(scenario: Scenario, mode: Mode, level: Level) -> ! {
    no_crashes::watch();
    tracing::subscriber::set_global_default(NodeLogs(level)).expect("each run has its own process");
    let settings = scenario.settings;
    let tick = Duration::from_millis(settings.tick_ms.max(1));
    let spares: usize = scenario.operations.iter().map(|planned| planned.operation.spare_machines()).sum();
    let machines = match mode {
        Mode::Scale => scale::MACHINES,
        Mode::Turnover => scenario.nodes + 1,
        _ => scenario.nodes + spares,
    };
    let min_latency_ms =
        if matches!(mode, Mode::RoundTrips | Mode::EntriesInFlight) { settings.max_latency_ms } else { 0 };
    let mut sim = turmoil::Builder::new()
        .rng_seed(scenario.seed)
        .epoch(SystemTime::UNIX_EPOCH)
        .simulation_duration(Duration::MAX)
        .tick_duration(tick)
        .min_message_latency(Duration::from_millis(min_latency_ms))
        .max_message_latency(Duration::from_millis(settings.max_latency_ms))
        // This is also the backlog of a port, and every node may open three connections to it at once.
        .tcp_capacity((3 * machines).max(64))
        .enable_random_order()
        .build();
    let cluster = Rc::new(Cluster::new(scenario, Network::new(&mut sim, machines), machines));
    sim.client("clients", phases(cluster.clone(), mode));
    while !sim.step().expect("the hosts return no errors") {
        cluster.run(tick);
        timeline::advance(settings.tick_ms.max(1));
    }
    timeline::finish(None)
}

async fn phases(cluster: Rc<Cluster>, mode: Mode) -> turmoil::Result {
    let cluster = &cluster;
    (0..cluster.nodes.len()).for_each(|node| drop(spawn_local(cluster.clone().monitor(node))));
    availability::check_ready(cluster, 2 * WITHIN_MS).await;
    match mode {
        Mode::Workloads if cluster.scenario.workloads.contains(&Workload::Servers) => {
            shop::run(cluster).await
        }
        Mode::Workloads => run_workloads(cluster).await,
        Mode::Conformance => conformance::check(cluster).await,
        Mode::ForgetDuringSplit => forget_during_split::check(cluster).await,
        Mode::StalledDisk => stalled_disk::check(cluster).await,
        Mode::ResumedTableJobs => resumed_jobs::check_tables(cluster).await,
        Mode::CancelledJobs => resumed_jobs::check_cancellations(cluster).await,
        Mode::ResumedLeaves => resumed_jobs::check_leaves(cluster).await,
        Mode::AbandonedLeaves => abandoned_leaves::check(cluster).await,
        Mode::LostTableTarget => lost_target::check_tables(cluster).await,
        Mode::LostPartitionTarget => lost_target::check_partition(cluster).await,
        Mode::LostReplies => lost_replies::check(cluster).await,
        Mode::ReplacedPartitions => replaced_partitions::check(cluster).await,
        Mode::Deletions => deletions::check(cluster).await,
        Mode::MissedTables => missed_tables::check(cluster).await,
        Mode::OutdatedPartitions => outdated_partitions::check(cluster).await,
        Mode::MutualHandOver => outdated_partitions::check_mutual_hand_over(cluster).await,
        Mode::ReturningCopy => two_copies::check_return(cluster).await,
        Mode::OutdatedCopy => two_copies::check_outdated(cluster).await,
        Mode::SecondCrash => two_copies::check_second_crash(cluster).await,
        Mode::SlowStart => two_copies::check_slow_start(cluster).await,
        Mode::RefusedConnections => absent_nodes::check_refused_connections(cluster).await,
        Mode::UnmountedVolume => absent_nodes::check_unmounted_volume(cluster).await,
        Mode::OlderDirectory => wrong_directories::check_older_copy(cluster).await,
        Mode::LoneStart => wrong_directories::check_lone_start(cluster).await,
        Mode::SecondCluster => wrong_directories::check_second_cluster(cluster).await,
        Mode::ExpectedNodes => wrong_directories::check_expected_nodes(cluster).await,
        Mode::MoveToPair => lost_target::check_pair(cluster).await,
        Mode::HiddenSource => absent_nodes::check_hidden_source(cluster).await,
        Mode::Substitutes => absent_nodes::check_substitutes(cluster).await,
        Mode::StoppingPrimary => graceful_stops::check_transactions(cluster).await,
        Mode::StoppingLastCopy => graceful_stops::check_last_copy(cluster).await,
        Mode::HungDisks => stalled_disk::check_hung_disks(cluster).await,
        Mode::HungOwner => stalled_disk::check_hung_owner(cluster).await,
        Mode::StalledRequests => stalled_requests::check(cluster).await,
        Mode::Guarantees => guarantees::check(cluster).await,
        Mode::ReusedSlot => turnover::check_reused_slot(cluster).await,
        Mode::Turnover => {
            create_tables(cluster).await;
            turnover::check(cluster).await;
        }
        Mode::ReturningLeaders => {
            create_tables(cluster).await;
            costs::check_leaders_return(cluster).await;
        }
        Mode::Costs => costs::check_messages(cluster).await,
        Mode::RoundTrips => round_trips::check(cluster).await,
        Mode::CommitCosts => commit_costs::check_one_client(cluster).await,
        Mode::EntriesInFlight => commit_costs::check_entries_in_flight(cluster).await,
        Mode::Eviction => eviction::check(cluster).await,
        Mode::LargeSearches => large_searches::check(cluster).await,
        Mode::LockedRows => locked_rows::check(cluster).await,
        Mode::BlockedClients => blocked_clients::check(cluster).await,
        Mode::GracefulRestarts => {
            create_tables(cluster).await;
            two_copies::check_graceful_restarts(cluster).await;
        }
        Mode::BackupPause => {
            create_tables(cluster).await;
            backup_pause::check(cluster).await;
        }
        Mode::StalledSwitch => {
            create_tables(cluster).await;
            stalled_switch::check(cluster).await;
        }
        Mode::Scale => {
            create_tables(cluster).await;
            scale::check(cluster).await;
        }
    }
    Ok(())
}

async fn run_workloads(cluster: &Rc<Cluster>) {
    let nodes = 0..cluster.nodes.len();
    create_tables(cluster).await;
    let has_archive = cluster.scenario.settings.has_archive;
    if has_archive {
        sleep(invariants::archive::COVERS_WITHIN).await;
    }

    note("run", "the clients start");
    let began_ms = timeline::now().ms;
    let (is_over, received) = (Rc::new(Cell::new(false)), Rc::new(RefCell::default()));
    let (mut clients, mut subscribers) = (JoinSet::new(), JoinSet::new());
    let has_subscribers = |table: usize| {
        cluster.scenario.workloads.contains(&Workload::Subscriptions)
            && cluster.tables[table].database().is_none()
    };
    for (table, node) in
        (0..cluster.tables.len()).flat_map(|table| nodes.clone().map(move |node| (table, node)))
    {
        clients.spawn_local(TableClient::new(cluster, table, node).run(is_over.clone()));
        if has_subscribers(table) {
            subscribers.spawn_local(subscriptions::subscribe(cluster.clone(), table, node, received.clone()));
        }
    }
    let mut readers = JoinSet::new();
    for table in (0..cluster.tables.len()).filter(|_| cluster.scenario.workloads.contains(&Workload::History))
    {
        if !cluster.tables[table].is_eventual() {
            readers.spawn_local(feeds::Reader::new(cluster, table).run(is_over.clone()));
        }
    }
    let watcher = spawn_local(alarms::watch(cluster.clone()));
    spawn_local(membership::confirm_replacements(cluster.clone()));
    schedule::run(cluster).await;

    note("run", "all operations and faults have ended");
    availability::check(cluster).await;
    settle_tables(cluster).await;
    sleep(AFTERMATH).await;
    is_over.set(true);
    clients.join_all().await;
    watcher.abort();

    note("run", "the clients have stopped");
    for reader in readers.join_all().await {
        reader.check().await;
    }
    invariants::check_history(cluster);
    for (index, table) in cluster.tables.iter().enumerate().filter(|(_, table)| table.is_in_service.get()) {
        if let Some(keys) = convergence::check(cluster, index).await {
            durability::check(cluster, table, &keys);
            invariants::losses::check(cluster, index, &keys).await;
            invariants::settings::check(cluster, table).await;
            invariants::catch_up::check(cluster, table).await;
            if has_subscribers(index) {
                events::check_delivery(cluster, index, &received).await;
            }
        }
    }
    subscribers.shutdown().await;
    if has_archive {
        invariants::archive::check(cluster, began_ms).await;
    }
    invariants::check_history(cluster);
    events::check(cluster, &received.borrow());
    leftovers::check(cluster).await;
    invariants::upgrades::check(cluster).await;
}

async fn create_tables(cluster: &Rc<Cluster>) {
    let settings = cluster.scenario.settings;
    for (index, table) in cluster.tables.iter().enumerate() {
        let via = table.home().unwrap_or_else(|| cluster.member(index));
        match tables::create(cluster, table, via).await {
            Err(cause) if !(settings.create_at_start && table.created_at_start().is_some()) => {
                Invariant::Availability.violated(Some(table), format!("cannot be created: {cause}"));
            }
            _ => {}
        }
    }
    availability::check(cluster).await;
    for (index, table) in cluster.tables.iter().enumerate() {
        let mut writers = JoinSet::new();
        for _ in 0..settings.initial_rows {
            let mut client = TableClient::new(cluster, index, table.home().unwrap_or(0));
            writers.spawn_local(async move { client.insert(settings.row_bytes).await });
        }
        writers.join_all().await;
    }
}

/// Ends the uncertainty that interrupted operations have left. A table that is out of service is dropped and
/// created again, which must be possible unless its group needs an offline repair.
async fn settle_tables(cluster: &Rc<Cluster>) {
    let until_ms = timeline::now().ms + WITHIN_MS;
    for table in cluster.tables.iter().filter(|table| table.database().is_none()) {
        while !table.is_in_service.get() {
            let via =
                table.home().filter(|home| cluster.is_member(*home)).unwrap_or_else(|| cluster.member(0));
            let on_all = Placement {
                copies: Copies::All,
                storage: Storage::Disc,
                partitions: None,
                is_eventual: false,
            };
            match tables::recreate(cluster, table, on_all, via).await {
                Err(cause) if leftovers::awaits_repair(cluster, &cause) => break,
                Err(cause) if timeline::now().ms > until_ms => {
                    Invariant::Leftovers
                        .violated(Some(table), format!("cannot be dropped and created again: {cause}"));
                }
                Err(_) => sleep(10 * POLL).await,
                Ok(()) => {}
            }
        }
    }
    sleep(AFTERMATH).await;
    cluster.tables.iter().filter(|table| table.is_in_service.get()).for_each(crate::tables::Table::settle);
}
