//! Restoring replicated tables or databases changes all their rows or none.

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use mnemon::backup::{
    BackupError, BackupReader, Mode, NewBackup, Progress, RestorePlan, Source, restore, write_backup,
};
use mnemon::{AccessMode, Consistency, Event, ManualClock, Node, NodeBuilder, Placement};
use tokio::runtime::Handle;

use crate::cluster::{cluster, cluster_with, start_member, stop};
use crate::placements::{STRONG, define};
use crate::remote::on;
use crate::remote_commands::Client;

async fn back_up(node: &Node, table: &str) -> Vec<u8> {
    back_up_tables(node, &[table.to_owned()]).await
}

async fn back_up_tables(node: &Node, tables: &[String]) -> Vec<u8> {
    let catalog = node.catalog();
    let moment = catalog.admin().moment_of(Some(tables), 60_000).await;
    tokio::task::block_in_place(|| {
        let source = Source { catalog, moment: &moment, node: "n1", id: [7; 16] };
        write_backup(&source, None, "b", Vec::new(), &Progress::default()).unwrap().0
    })
}

/// Restores a file. If `is_interrupted`, the file loses its end after it was verified.
async fn restore_from(node: &Node, file: &[u8], plan: &RestorePlan, is_interrupted: bool) {
    // The end blocks of the table and the backup take 96 bytes.
    let mut versions = [file, &file[..file.len() - if is_interrupted { 96 } else { 0 }]].into_iter();
    let open = || BackupReader::open("b", versions.next().unwrap());
    let restored = restore(node.catalog(), open, plan, &Progress::default()).await;
    assert!(
        matches!((&restored, is_interrupted), (Ok(_), false) | (Err(BackupError::Corrupt { .. }), true)),
        "{restored:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_restore_leaves_a_table_unchanged() {
    let nodes = cluster("atomic_restore", 2).await;
    let create = |name| nodes[1].create_table::<(u8, u8)>(name);
    for table in [
        create("local_replica").copies(Placement::All),
        create("remote").copies(on(&["n1"])),
        create("partitioned").partitioned(2).copies(Placement::Count(1)),
    ] {
        let table = table.await.unwrap();
        table.write(&(1, 0)).await.unwrap();
        let file = back_up(&nodes[1], &table.name()).await;
        let values = async || [table.read(&1).await.unwrap(), table.read(&2).await.unwrap()];
        for (mode, other) in [(Mode::Keep, Some((2, 9))), (Mode::Clear, None), (Mode::Recreate, None)] {
            let plan = RestorePlan::only([table.name()], mode);
            table.write(&(1, 9)).await.unwrap();
            table.write(&(2, 9)).await.unwrap();
            restore_from(&nodes[1], &file, &plan, true).await;
            assert_eq!(values().await, [Some((1, 9)), Some((2, 9))], "{plan:?}");
            assert!(nodes[1].changes().is_empty(), "{plan:?}");
            restore_from(&nodes[1], &file, &plan, false).await;
            assert_eq!(values().await, [Some((1, 0)), other], "{plan:?}");
        }
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_restores_of_a_table_run_one_after_another() {
    let nodes = cluster("simultaneous_restores", 2).await;
    let table =
        nodes[0].create_table::<(u8, u8)>("t").partitioned(2).copies(Placement::Count(2)).await.unwrap();
    table.write(&(1, 0)).await.unwrap();
    let (file, plan) = (back_up(&nodes[0], "t").await, RestorePlan::only(["t"], Mode::Clear));
    table.write(&(1, 9)).await.unwrap();
    tokio::join!(restore_from(&nodes[0], &file, &plan, false), restore_from(&nodes[0], &file, &plan, false));
    assert_eq!(table.read(&1).await.unwrap(), Some((1, 0)));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_is_notified_of_a_restore_that_keeps_the_number_of_rows() {
    let nodes = cluster("restore_subscriber", 1).await;
    let table = nodes[0].create_table::<(u8, u8)>("t").copies(Placement::All).await.unwrap();
    table.write(&(1, 0)).await.unwrap();
    let file = back_up(&nodes[0], "t").await;
    table.write(&(1, 9)).await.unwrap();
    let mut events = table.subscribe().unwrap();
    restore_from(&nodes[0], &file, &RestorePlan::only(["t"], Mode::Recreate), false).await;
    table.write(&(2, 9)).await.unwrap();
    assert!(matches!(events.recv().await, Ok(Some(Event::Lagged))));
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_is_restored_atomically_and_a_new_replica_agrees_on_later_watches() {
    let with_resp = |builder: NodeBuilder| builder.resp(([127, 0, 0, 1], 0).into()).password("operator");
    let mut nodes = cluster_with("atomic_database", 1, with_resp).await;
    nodes[0].place_table("db0", Placement::All).await.unwrap();
    let (mut client, plan) = (Client::connect(&nodes[0], 0).await, RestorePlan::only(["db0"], Mode::Clear));
    client.check(&[("RPUSH list a b", "2")]).await;
    let file = back_up(&nodes[0], "db0").await;
    client.check(&[("DEL list", "1"), ("SET k new", "OK"), ("WATCH list", "OK")]).await;
    restore_from(&nodes[0], &file, &plan, true).await;
    client.check(&[("KEYS *", "k")]).await;
    restore_from(&nodes[0], &file, &plan, false).await;
    let set = [("MULTI", "OK"), ("SET k watched", "QUEUED")];
    client.check(&[set[0], set[1], ("EXEC", "nil"), ("KEYS *", "list"), ("LRANGE list 0 -1", "a b")]).await;

    // This node starts from a snapshot, so it has not applied the restore itself.
    nodes.push(start_member(with_resp(Node::builder()), "atomic_database", 2, nodes.first()).await);
    client.check(&[("WATCH k", "OK"), set[0], set[1], ("EXEC", "OK")]).await;
    Client::connect(&nodes[1], 0).await.check(&[("GET k", "watched")]).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_eventual_tables_are_restored() {
    let nodes = cluster("read_only_restore", 1).await;
    let (node, plan) = (&nodes[0], RestorePlan::all(Mode::Clear));
    let create = |name| node.create_table::<(u8, u8)>(name).consistency(Consistency::Eventual);
    for table in [create("whole"), create("partitioned").partitioned(2).copies(Placement::Count(1))] {
        let table = table.await.unwrap();
        table.write(&(1, 0)).await.unwrap();
        let file = back_up(node, &table.name()).await;
        table.write(&(2, 0)).await.unwrap();
        node.catalog().admin().change_table_access_mode(&table.name(), AccessMode::ReadOnly).await.unwrap();
        restore_from(node, &file, &plan, false).await;
        assert_eq!([table.read(&1).await, table.read(&2).await], [Ok(Some((1, 0))), Ok(None)]);
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_an_eventual_database_cannot_store_leaves_it_unchanged() {
    let nodes = cluster_with("unmergeable_restore", 1, |node| {
        node.resp(([127, 0, 0, 1], 0).into()).password("operator")
    })
    .await;
    let mut client = Client::connect(&nodes[0], 0).await;
    client.check(&[("RPUSH list a", "1")]).await;
    nodes[0].backup(Some("b"), None).await.unwrap();
    let eventual = "T.PLACE db0 CONSISTENCY eventual";
    client.check(&[("DEL list", "1"), (eventual, "OK"), ("SET kept 1", "OK")]).await;
    nodes[0].restore("b", RestorePlan::only(["db0".to_owned()], Mode::Clear)).await.unwrap_err();
    client.check(&[("GET kept", "1")]).await;
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_keeps_the_rows_of_an_idle_table_that_moves_before_it_is_read() {
    let nodes = cluster("cut_before_move", 1).await;
    let catalog = nodes[0].catalog();
    let table = nodes[0].create_table::<(u8, u8)>("moved").copies(Placement::All).await.unwrap();
    table.write(&(1, 0)).await.unwrap();
    let mut cut = catalog.admin().cut("n1", Some(&[table.name()])).await.unwrap();
    catalog.admin().place_table("moved", on(&["n1"])).await.unwrap();
    catalog.maintenance().close_snapshots();
    assert_eq!(cut.tables.remove(0).rows().next_page().await.unwrap().unwrap().len(), 1);
    stop(nodes).await;
}

/// A file that calls a function when half of it has been read.
struct Halfway<'f, F>(&'f [u8], &'f [u8], Option<F>);

impl<F: FnOnce()> Read for Halfway<'_, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.0.is_empty() {
            return self.0.read(buffer);
        }
        self.2.take().into_iter().for_each(|call| call());
        self.1.read(buffer)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_during_a_restore_survives_in_no_table() {
    let nodes = cluster("joint_restore", 2).await;
    let (node, mut tables) = (&nodes[1], Vec::new());
    for name in STRONG {
        tables.push(define::<(u8, u8)>(node, name).await.unwrap());
    }
    // The middle of the file is in this table, which follows "all". Each of its rows fills a block.
    let filler = node.create_table::<(u8, String)>("filler").copies(Placement::Local).await.unwrap();
    for key in 0..12 {
        filler.write(&(key, "x".repeat(130 << 10))).await.unwrap();
    }
    let tables = &tables;
    let set_all = |value: u8| {
        node.transaction(move |transaction| async move {
            for table in tables {
                transaction.write(table, &(1, value)).await?;
            }
            Ok::<_, mnemon::Error>(())
        })
    };
    set_all(0).await.unwrap();
    let names = Vec::from_iter(STRONG.into_iter().chain(["filler"]).map(str::to_owned));
    let file = back_up_tables(node, &names).await;
    let write = || tokio::task::block_in_place(|| Handle::current().block_on(set_all(1)).unwrap());
    let ((first, second), mut calls) = (file.split_at(file.len() / 2), [None, Some(write)].into_iter());
    let open = || BackupReader::open("b", Halfway(first, second, calls.next().unwrap()));
    restore(node.catalog(), open, &RestorePlan::default(), &Progress::default()).await.unwrap();
    drop(calls);
    assert!(node.changes().is_empty());
    for table in tables {
        assert_eq!(table.read(&1).await.unwrap(), Some((1, 0)), "{}", table.name());
    }

    // One table is replaced, and the others are created.
    for name in &STRONG[1..] {
        node.drop_table(name).await.unwrap();
    }
    restore_from(node, &file, &RestorePlan::default(), false).await;
    for name in STRONG {
        let table = node.table::<(u8, u8)>(name).unwrap();
        assert_eq!(table.read(&1).await.unwrap(), Some((1, 0)), "{name}");
        table.write(&(1, 2)).await.unwrap();
    }
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_neither_releases_a_lock_nor_repeats_a_token() {
    let clock = Arc::new(ManualClock::at(1));
    let node = Node::builder().clock(clock.clone()).start().await.unwrap();
    let (locks, lease) = (node.locks("locks").await.unwrap(), Duration::from_secs(60));
    let file = back_up(&node, "locks").await;
    let first = locks.acquire("job", lease).await.unwrap();
    restore_from(&node, &file, &RestorePlan::default(), false).await;
    assert!(locks.try_acquire("job", lease).await.unwrap().is_none());

    node.drop_table("locks").await.unwrap();
    clock.advance(1);
    restore_from(&node, &file, &RestorePlan::default(), false).await;
    let second = node.locks("locks").await.unwrap().acquire("job", lease).await.unwrap();
    assert!(second.token() > first.token());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `just slow` and CI run it"]
async fn a_restore_or_a_move_does_not_finish_with_one_of_two_copies() {
    let mut nodes = cluster("restore_one_copy", 3).await;
    let (third, node) = (nodes.remove(2), &nodes[0]);
    let table = node.create_table::<(u8, String)>("t").copies(on(&["n1", "n3"])).await.unwrap();
    // Each row fills a block of the file, so the restore is writing rows by the middle of it.
    for key in 0..12 {
        table.write(&(key, "x".repeat(130 << 10))).await.unwrap();
    }
    let (file, plan) = (back_up(node, "t").await, RestorePlan::only(["t"], Mode::Clear));
    table.write(&(0, "new".to_owned())).await.unwrap();
    let shut_down = || tokio::task::block_in_place(|| Handle::current().block_on(third.shutdown()));
    let ((first, second), mut calls) = (file.split_at(file.len() / 2), [None, Some(shut_down)].into_iter());
    let open = || BackupReader::open("b", Halfway(first, second, calls.next().unwrap()));
    let refused = restore(node.catalog(), open, &plan, &Progress::default()).await.unwrap_err();
    assert_eq!(refused.word(), "NOQUORUM", "{refused}");
    assert_eq!(table.read(&0).await.unwrap(), Some((0, "new".to_owned())));

    // The main group does not move, so the rows must be copied.
    node.create_table::<(u8, u8)>("moved").copies(Placement::All).await.unwrap();
    let refused = node.place_table("moved", on(&["n1", "n3"])).await.unwrap_err();
    assert!(refused.to_string().contains("fewer than 2 copies"), "{refused}");
    stop(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_tables_of_all_nodes_or_fails() {
    let mut nodes = cluster("whole_backup", 3).await;
    let notes = nodes[2].create_table::<(u8, u8)>("notes").copies(Placement::Local).await.unwrap();
    notes.write(&(1, 0)).await.unwrap();
    assert_eq!(nodes[0].backup(None, None).await.unwrap().rows, 1);
    nodes.remove(2).shutdown().await;
    assert!(matches!(nodes[0].backup(None, None).await, Err(BackupError::Partial(_))));
    let partial = nodes[0].backup_with(NewBackup { allow_partial: true, ..NewBackup::default() }).await;
    assert_eq!(partial.unwrap().left_out, ["n3/*"]);
    stop(nodes).await;
}
