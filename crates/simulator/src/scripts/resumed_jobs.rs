//! A submitted job takes effect exactly once, whatever happens to the node that was asked.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use mnemon_http::api::{Change, Changes};
use mnemon_resp::protocol::Reply;
use mnemon_testkit::scaled;
use serde_json::json;
use tokio::time::sleep;

use crate::client::{Client, http};
use crate::cluster::{Cluster, POLL};
use crate::invariants::availability::{WITHIN_MS, check_ready};
use crate::invariants::termination;
use crate::machine;
use crate::operations::command;
use crate::timeline;

/// The node that receives the table commands, and is killed.
const ASKED: usize = 0;
/// A node that always runs.
const OBSERVER: usize = 1;
/// A second conversion undoes the first, and the attributes do not show whether it was applied.
const SWAP: &str = "T.TRANSFORM t RENAME a:b,b:a";

pub(crate) async fn check_tables(cluster: &Rc<Cluster>) {
    let placements =
        ["COPIES 3 STORAGE ram", "COPIES all STORAGE disc", "PARTITIONS 1 COPIES 2 STORAGE disc"];
    for placement in placements.into_iter().take(scaled(1, usize::MAX)) {
        run(cluster, &format!("T.CREATE t ATTRS key,a,b {placement}")).await;
        run(cluster, r#"T.WRITE t {"key":1,"a":"x","b":"y"}"#).await;
        interrupt_at_each_step(cluster, SWAP, "T.READ t 1", None).await;
        run(cluster, "T.DROP t").await;
    }
    let create = "T.CREATE t ATTRS key,a PARTITIONS 1 COPIES 2 STORAGE disc";
    interrupt_at_each_step(cluster, create, "T.LIST", Some("T.DROP t")).await;
    run(cluster, r#"T.WRITE t {"key":1,"a":"x"}"#).await;
    interrupt_at_each_step(cluster, "T.ADDINDEX t a UNIQUE", "T.INDEXREAD t a x", Some("T.DELINDEX t a"))
        .await;

    start_creation_and_crash(cluster, "dropped").await;
    run(cluster, "T.DROP dropped").await;
    check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
    await_jobs(cluster).await;
    assert!(!run(cluster, "T.LIST").await.contains("dropped"));

    // Between two attempts, the node that resumes the job gets a local table of the same name.
    let down = cluster.hold(ASKED);
    start_creation_and_crash(cluster, "occupied").await;
    await_changes(cluster, |all| all.iter().any(|change| change.node.is_none())).await;
    command(cluster, 2, None, "T.CREATE occupied ATTRS key,a COPIES local")
        .await
        .expect("the name is not reserved");
    await_jobs(cluster).await;
    drop(down);
    assert!(changes(cluster).await.failed.iter().any(|change| change.table == "occupied"));
}

async fn start_creation_and_crash(cluster: &Rc<Cluster>, name: &str) {
    let create = format!("T.CREATE {name} ATTRS key,a PARTITIONS 64 COPIES 2 STORAGE disc");
    tokio::select! {
        done = command(cluster, ASKED, None, &create) => panic!("{create} ended too early: {done:?}"),
        () = await_changes(cluster, |all| all.iter().any(|change| change.table == name)) => cluster.kill(ASKED),
    }
}

/// Repeats `change` with a later crash each time. The reply to `read` must change exactly if the job was submitted.
async fn interrupt_at_each_step(cluster: &Rc<Cluster>, change: &str, read: &str, undo: Option<&str>) {
    let mut resumed = 0;
    for step in (0..).step_by(scaled(4, 1)) {
        let (before, jobs) = (run(cluster, read).await, submitted_jobs(cluster).await);
        if completes_within(cluster, change, step).await {
            assert!(resumed > 0, "{change}: no job was resumed");
            return;
        }
        let down = cluster.hold(ASKED);
        cluster.kill(ASKED);
        resumed += usize::from(!changes(cluster).await.changes.is_empty());
        await_jobs(cluster).await;
        drop(down);
        check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
        // The submission may have been committed late.
        await_jobs(cluster).await;
        let (after, was_submitted) = (run(cluster, read).await, submitted_jobs(cluster).await != jobs);
        assert_eq!(after != before, was_submitted, "{change}, crash at step {step}: {before} became {after}");
        if let Some(undo) = undo.filter(|_| was_submitted) {
            run(cluster, undo).await;
        }
    }
}

/// Sends a command, and waits for its success or for a number of steps.
async fn completes_within(cluster: &Rc<Cluster>, change: &str, steps: u64) -> bool {
    let until = cluster.steps.get() + steps;
    let due = async {
        while cluster.steps.get() < until {
            sleep(Duration::from_millis(cluster.scenario.settings.tick_ms)).await;
        }
    };
    tokio::select! {
        done = command(cluster, ASKED, None, change) => {
            assert!(done.is_ok(), "{change}: {done:?}");
            true
        }
        () = due => false,
    }
}

/// Cancels a transformation whose node was killed, at each step in turn. The reply must match the record.
pub(crate) async fn check_cancellations(cluster: &Rc<Cluster>) {
    run(cluster, "T.CREATE t ATTRS key,a,b COPIES 3 STORAGE disc").await;
    run(cluster, r#"T.WRITE t {"key":1,"a":"x","b":"y"}"#).await;
    let mut outcomes = BTreeSet::new();
    for step in 0.. {
        let before = run(cluster, "T.READ t 1").await;
        if completes_within(cluster, SWAP, step).await {
            break;
        }
        let down = cluster.hold(ASKED);
        cluster.kill(ASKED);
        if let Ok(reply) = Client::new(cluster, OBSERVER, None).call("T.CANCEL t").await {
            let is_cancelled = reply == Reply::Int(1);
            assert_eq!(changes(cluster).await.changes, [], "T.CANCEL replied {reply:?} at step {step}");
            assert_eq!(run(cluster, "T.READ t 1").await == before, is_cancelled, "step {step}");
            outcomes.insert(is_cancelled);
        }
        drop(down);
        check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
        await_jobs(cluster).await;
    }
    assert_eq!(outcomes.len(), 2, "cancellations must be both in time and too late");

    let _down = [cluster.hold(ASKED), cluster.hold(2)];
    start_creation_and_crash(cluster, "stalled").await;
    cluster.kill(2);
    let reply = http::post(cluster, OBSERVER, "/api/v1/tables/stalled/cancel-change", &json!({})).await;
    let failure = reply.expect_err("a job cannot be cancelled without a quorum");
    assert!(["NOQUORUM", "OUTCOMEUNKNOWN"].contains(&failure.code.as_str()), "{failure}");
}

pub(crate) async fn check_leaves(cluster: &Rc<Cluster>) {
    run(cluster, "T.PLACE db0 PARTITIONS 32 COPIES 1").await;
    for key in 0..100 {
        run(cluster, &format!("SET {key} 1")).await;
    }
    let size = run(cluster, "DBSIZE").await;

    start_leave(cluster, 2).await;
    run(cluster, "T.CANCEL @n3").await;

    start_leave(cluster, 3).await;
    cluster.kill(3);
    await_jobs(cluster).await;
    check_ready(cluster, timeline::now().ms + WITHIN_MS).await;
    assert_eq!(cluster.members(), [0, 1, 2]);
    assert_eq!(run(cluster, "DBSIZE").await, size);
}

/// Starts a detached leave, and waits until the observer sees that a partition has moved.
async fn start_leave(cluster: &Cluster, node: usize) {
    let start =
        async || http::post(cluster, node, "/api/v1/start-leave", &json!({})).await.expect("it may leave");
    assert_eq!(start().await, start().await, "a repeated request returns the same job");
    let job = format!("@{}", machine::name(node));
    await_changes(cluster, |all| all.iter().any(|change| change.table == job && change.done > 0)).await;
}

/// Runs a command on the observer, and returns its reply as text. The only allowed error is `NOINDEX`.
async fn run(cluster: &Rc<Cluster>, command: &str) -> String {
    match Client::new(cluster, OBSERVER, None).call(command).await {
        Ok(reply) => format!("{reply:?}"),
        Err(cause) if cause.code == "NOINDEX" => cause.code,
        Err(cause) => panic!("{command}: {cause}"),
    }
}

async fn changes(cluster: &Cluster) -> Changes {
    http::get(cluster, OBSERVER, "/api/v1/changes").await.expect("the observer runs")
}

async fn submitted_jobs(cluster: &Cluster) -> String {
    let metrics = http::metrics(cluster, OBSERVER).await.expect("the observer runs");
    let line = metrics.lines().find(|line| line.starts_with("mnemon_cluster_jobs_submitted_total"));
    line.expect("a member has this metric").to_owned()
}

async fn await_jobs(cluster: &Cluster) {
    await_changes(cluster, <[Change]>::is_empty).await;
}

async fn await_changes(cluster: &Cluster, condition: impl Fn(&[Change]) -> bool) {
    let reached = async {
        while !condition(&changes(cluster).await.changes) {
            sleep(POLL).await;
        }
    };
    termination::check(cluster, "a job", || false, reached).await;
}
