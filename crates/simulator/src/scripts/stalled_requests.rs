//! Requests on a node whose disk hangs.

use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_term::{Record, Term};
use tokio::time::sleep;

use super::steps::{until_all_ready, within};
use crate::client::{Client, embedded};
use crate::cluster::Cluster;
use crate::operations::command;

const HUNG: usize = 1;

/// Requests end with an error that says whether they may be applied, on local and on replicated tables.
pub(crate) async fn check(cluster: &Rc<Cluster>) {
    let run = async |text: &str| Client::new(cluster, HUNG, None).call(text).await;
    let code = async |text: &str| run(text).await.map_or_else(|failure| failure.code, |_| "OK".to_owned());
    let has = async |table: &str, key: i64| {
        let read = move |_, table: std::sync::Arc<mnemon_table::Table>| async move {
            Ok(table.read(&Term::Int(key)).await?.is_some())
        };
        embedded::call(&cluster.nodes[HUNG].machine, table, read).await.ok()
    };
    let write = async |table: &str, key: i64| {
        let write = move |_, table: std::sync::Arc<mnemon_table::Table>| async move {
            table.write(Record::new(&[Term::Int(key), Term::Int(1)])?.as_ref()).await
        };
        embedded::call(&cluster.nodes[HUNG].machine, table, write)
            .await
            .expect_err("the disk hangs")
            .to_string()
    };
    for table in
        ["own COPIES local STORAGE disc", "ram COPIES local STORAGE ram", "one COPIES n2 STORAGE disc"]
    {
        command(cluster, HUNG, None, &format!("T.CREATE {table}")).await.expect("the table is created");
    }
    let hangs = &cluster.nodes[HUNG].machine.disk.state.hangs;
    for (table, refusal) in [("own", "TRYAGAIN"), ("one", "NOQUORUM")] {
        until_all_ready(cluster).await;
        assert_eq!(code(&format!("T.WRITE {table} [0,1]")).await, "OK");
        hangs.fetch_add(1, Relaxed);
        let first = format!("T.WRITE {table} [1,1]");
        let (first, embedded) = tokio::join!(biased; code(&first), async {
            sleep(Duration::from_secs(1)).await;
            write(table, 2).await
        });
        assert_eq!(first, "OUTCOMEUNKNOWN");
        assert!(embedded.contains("disk"), "{embedded}");
        assert_eq!(code(&format!("T.WRITE {table} [3,1]")).await, refusal);
        assert!(write(table, 4).await.contains("has stalled"));
        assert!(
            run(&format!("T.READ {table} 1"))
                .await
                .is_err_and(|failure| failure.to_string().contains("disk"))
        );

        hangs.fetch_sub(1, Relaxed);
        within(5, cluster, "the recovery", async || code(&format!("T.WRITE {table} [5,1]")).await == "OK")
            .await;
        let was_refused = !embedded.starts_with("OUTCOMEUNKNOWN");
        for (key, is_applied) in [(1, true), (2, !was_refused), (3, false), (4, false)] {
            assert_eq!(has(table, key).await, Some(is_applied), "key {key} of {table}");
        }
    }

    // A schema change has a deadline too, also while it waits for another one.
    hangs.fetch_add(1, Relaxed);
    let changes = ["T.CREATE new COPIES local STORAGE disc", "T.TTL own 1000000", "T.DROP own"];
    let codes = tokio::join!(biased; code(changes[0]), code(changes[1]), code(changes[2]));
    for code in <[String; 3]>::from(codes) {
        assert!(["OUTCOMEUNKNOWN", "TRYAGAIN"].contains(&code.as_str()), "{code}");
    }
    hangs.fetch_sub(1, Relaxed);
    let create = "T.CREATE newer COPIES local STORAGE disc";
    within(5, cluster, "the recovery", async || code(create).await == "OK").await;
    until_all_ready(cluster).await;

    // The second command of a client that has left runs only if the first has not timed out.
    for (key, hang) in [(6, 0), (7, 1)] {
        hangs.fetch_add(hang, Relaxed);
        let mut client = Client::new(cluster, HUNG, None);
        for table in ["one", "ram"] {
            client.send(&["T.WRITE", table, &format!("[{key},1]")]).await.expect("the node runs");
        }
        drop(client);
        sleep(Duration::from_secs(13)).await;
        hangs.fetch_sub(hang, Relaxed);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(has("ram", key).await, Some(hang == 0));
    }
}
