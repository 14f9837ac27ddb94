//! The list of the cluster's long-running tasks. `supervision.rs` runs each as a process.
//!
//! A task keeps no state that it cannot rebuild, because it may be restarted at any time.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt as _;
use mnemon_replica::RaftReplica;
use mnemon_table::ClusterView as _;

use crate::cluster::CHECK_INTERVAL;
use crate::health::Health;
use crate::health::splits::ClockSample;
use crate::health::status::ClusterStatus;
use crate::membership::joining::{Entering, enter};
use crate::membership::leave_job::leaving_node;
use crate::membership::leaving::notice_removal;
use crate::membership::outdated::stop_when_outdated;
use crate::membership::registration::register;
use crate::membership::rejoining::stop_when_founded_by_mistake;
use crate::membership::renewal::record_members;
use crate::membership::{State, announce, format_level};
use crate::network::peers::{Absence, Peers};
use crate::placement::allocator::ClusterTables;
use crate::placement::balancing::Balancer;
use crate::placement::default_copies::apply_setting;
use crate::placement::leaders::LeaderBalancer;
use crate::replicas::groups::GroupController;
use crate::supervision::{Tasks, Workers};

impl Tasks {
    /// Starts to enter the cluster, and lists the tasks that every cluster node has.
    pub(crate) fn new(status: &ClusterStatus, entering: Entering) -> Self {
        let mut tasks = Self::default();
        let (joining, groups) = (tasks.new_workers(), tasks.new_workers());
        let (announcer, zone, path) = (entering.announcer(), entering.zone.clone(), entering.path.clone());
        joining.ensure(0, || enter(entering));
        tasks.add("joining", status, move |status| monitor_joining(status, joining.clone()));
        tasks.add_at_any_level("registration", status, move |_, main| {
            register(main, announcer.clone(), zone.clone())
        });
        let cluster = status.clone();
        tasks.add_at_any_level("identity", status, move |_, main| {
            check_identity(cluster.clone(), main, path.clone())
        });
        tasks.add("reachability", status, check_reachability);
        tasks.add("node-states", &status.peers, Peers::exchange_states);
        tasks.add("removal", status, notice_removal);
        tasks.add_for_member("groups", status, move |controller, main| controller.keep(main, groups.clone()));
        tasks.add_for_member("retirement", status, GroupController::retire_unused);
        tasks.add_check("stalls", status, |health, _| health.watch_stalls());
        tasks.add_for_member("eventual", status, GroupController::replicate_eventual);
        tasks.add_for_member("cleanup", status, |controller, _| clean_up(controller));
        tasks.add_for_member("transactions", status, |controller, _| {
            controller.catalog.recover_transactions()
        });
        tasks.add_for_member("read-hints", status, |controller, _| controller.send_read_hints());
        tasks.add_for_member("memory", status, |controller, _| {
            crate::services::memory::send_reports(controller)
        });
        tasks.add_check("readiness", status, Health::track_missing_replicas);
        tasks.add_check("outages", status, Health::watch_outages);
        tasks.add_check("damage", status, Health::report_damage);
        tasks.add_check("timeouts", status, |health, _| health.watch_timeouts());
        tasks.add_for_member("reinstatement", status, GroupController::reinstate_after_leave);
        tasks.add_for_member("partition-lease", status, |controller, _| async move {
            let balancer = Balancer { controller };
            balancer.controller.catalog.keep_partition_lease(balancer.partition_lease()).await;
        });
        tasks.add_for_member("balancing", status, |controller, main| Balancer { controller }.balance(main));
        tasks.add_for_member("leaders", status, |controller, main| LeaderBalancer(controller).balance(main));
        tasks.add_for_member("reconciler", status, reconcile_jobs);
        let cluster = status.clone();
        tasks.add_for_member("jobs", status, move |_, main| run_jobs(cluster.clone(), main));
        if status.is_disposable {
            tasks.add("disposal", status, ClusterStatus::remove_lost_members);
        }
        if let Some(setting) = status.controller.default_copies.clone() {
            let cluster = status.clone();
            tasks.add_for_member("default-copies", status, move |_, main| {
                apply_setting(cluster.clone(), main, setting.clone())
            });
        }
        let state = status.state_sender.clone();
        tasks.add_at_any_level("format-level", status, move |controller, main| {
            format_level::follow(controller.peers, main, state.clone())
        });
        tasks
    }

    /// Adds a task that begins once this node is a member, and its cluster is at a supported format level.
    fn add_for_member<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        id: &'static str,
        status: &ClusterStatus,
        run: impl Fn(GroupController, Arc<RaftReplica>) -> F + Clone + Send + Sync + 'static,
    ) {
        self.add_at_any_level(id, status, move |controller, main| {
            let run = run.clone();
            async move {
                if format_level::await_oldest(&main).await {
                    run(controller, main).await;
                }
            }
        });
    }

    /// Adds a task that begins once this node's replica of the main group is running.
    fn add_at_any_level<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        id: &'static str,
        status: &ClusterStatus,
        run: impl Fn(GroupController, Arc<RaftReplica>) -> F + Clone + Send + Sync + 'static,
    ) {
        self.add(id, status, move |status: ClusterStatus| {
            let (run, controller, mut member) = (run.clone(), status.controller, status.member);
            async move {
                let main = member.wait_for(Option::is_some).await.ok().and_then(|main| main.clone());
                if let Some(main) = main {
                    run(controller, main).await;
                }
            }
        });
    }

    /// Like `add_at_any_level`, for a task that checks the node's health.
    fn add_check<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        id: &'static str,
        status: &ClusterStatus,
        run: fn(Health, Arc<RaftReplica>) -> F,
    ) {
        let health = status.health.clone();
        self.add_at_any_level(id, status, move |_, main| run(health.clone(), main));
    }
}

/// Waits until the node has entered its cluster. Entering cannot be repeated, so the node fails if it panics.
async fn monitor_joining(status: ClusterStatus, joining: Arc<Workers>) {
    joining.join_next().await;
    let has_panicked = matches!(*status.state.borrow(), State::Entering(_));
    if has_panicked {
        let cause = "an internal error occurred while this node was joining its cluster; check its log and restart it";
        announce(&status.state_sender, State::Refused(cause.to_owned()));
    }
}

/// Stops the node if it turns out that it must rejoin its cluster as a new member, and records where that cluster is.
async fn check_identity(cluster: ClusterStatus, main: Arc<RaftReplica>, path: PathBuf) {
    tokio::join!(
        record_members(main.clone(), path.clone()),
        stop_when_outdated(&cluster, &main, path.clone()),
        stop_when_founded_by_mistake(&cluster, &main, path)
    );
}

async fn check_reachability(cluster: ClusterStatus) {
    let (peers, splits) = (&cluster.peers, &cluster.splits);
    loop {
        peers.check_reachability(peers.partners(&cluster.copies.all()));
        if let Some(member) = &*cluster.member.borrow() {
            let (absent, status) = (peers.absent(), member.status().borrow().clone());
            let is_silent = |number| absent.get(&number).is_some_and(Absence::is_silent);
            let silent = status.members.iter().filter(|member| is_silent(member.number));
            let silent = silent.map(|member| member.name.clone()).collect();
            cluster.controller.services.publish_node_states(&status.members);
            let is_stopped = |name: &str| {
                let member = status.members.iter().find(|member| member.name == name);
                member.and_then(|member| absent.get(&member.number)).is_some_and(Absence::is_stopped)
            };
            splits.withdraw(is_stopped, &ClockSample::at(member));
            splits.note(silent, &ClockSample::at(member));
        }
        mnemon_platform::next_round(CHECK_INTERVAL).await;
    }
}

/// Cleans up after interrupted moves and dropped tables.
async fn clean_up(controller: GroupController) {
    loop {
        mnemon_platform::next_round(CHECK_INTERVAL).await;
        controller.catalog.admin().clean_up().await;
    }
}

async fn reconcile_jobs(controller: GroupController, main: Arc<RaftReplica>) {
    let cluster = ClusterTables { controller };
    mnemon_control::reconcile(&*main, || cluster.nodes_up()).await;
}

async fn run_jobs(status: ClusterStatus, main: Arc<RaftReplica>) {
    let cluster = ClusterTables { controller: status.controller.clone() };
    let run = |job, attempt| match leaving_node(&job) {
        Some(node) => status.clone().run_leave_job(main.clone(), (job, node), attempt).boxed(),
        None => status.catalog.admin().clone().run_job(job, attempt),
    };
    mnemon_control::run_assigned(&*main, || cluster.own_name(), run).await;
}
