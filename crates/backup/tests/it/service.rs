//! The backup service of a node: its directory, its schedule and its statistics.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mnemon_backup::{
    BackedTable, BackupHeader, BackupMeta, BackupPaths, BackupWriter, Backups, JobState, Mode, NewBackup,
    RestorePlan, Schedule, Scope, Task,
};
use mnemon_table::schema::{Kind, Placement, Schema};
use mnemon_term::Term;

use crate::{catalog, people, write};

pub(crate) fn empty_directory(name: &str) -> PathBuf {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    drop(std::fs::remove_dir_all(&directory));
    directory
}

fn service(node: &str, directory: &Path) -> Arc<Backups> {
    Backups::new(catalog(), node, BackupPaths { backups: Some(directory.to_owned()), data: None })
}

#[tokio::test]
async fn a_node_that_has_not_caught_up_restores_only_its_existing_local_tables() {
    let backups = service("n1", &empty_directory("not-caught-up"));
    let meta = BackupMeta { tables: vec!["people".to_owned()], ..BackupMeta::default() };
    let header = BackupHeader { clock: 0, created_ms: 0, id: [1; 16], meta };
    let mut writer = BackupWriter::new("replicated", Vec::new(), &header).unwrap();
    let schema = people(Kind::Set).alter().placement(Placement::All).build().unwrap();
    writer.begin_table(&BackedTable { schema, database: false }).unwrap();
    backups.upload("replicated", 0, writer.finish().unwrap().0).await.unwrap();
    backups.finish_upload("replicated").await.unwrap();
    let plan = RestorePlan::only(["people"], Mode::Clear);

    backups.catalog().write_directory().expect_groups();
    assert_eq!(backups.restore("replicated", plan.clone()).await.unwrap_err().word(), "NOQUORUM");
    backups.catalog().admin().groups_are_here();
    backups.catalog().admin().create(people(Kind::Set)).await.unwrap();
    backups.create(Some("local".to_owned()), None).await.unwrap();
    backups.catalog().write_directory().expect_groups();
    assert_eq!(backups.restore("local", plan).await.unwrap().tables.len(), 1);
}

#[tokio::test]
async fn the_cluster_schedule_prunes_on_a_node_that_takes_no_backup() {
    let backups = service("n1", &empty_directory("pruned-without-backup"));
    // Outside a cluster, the series has the name of the node.
    let names = [1, 2, 3].map(|day| format!("scheduled-n1-2023010{day}-000000-000"));
    for name in &names {
        backups.create(Some(name.clone()), None).await.unwrap();
    }
    let schedule = Schedule { every: Duration::from_secs(3_600), keep: 1 };
    let pruned = async { while backups.list().await.unwrap().len() > 1 {} };
    tokio::select! {
        () = backups.clone().run_cluster_schedule(schedule) => unreachable!("the schedule never ends"),
        pruned = tokio::time::timeout(Duration::from_secs(30), pruned) => pruned.unwrap(),
    }
    assert_eq!(backups.list().await.unwrap()[0].name, names[2]);
}

#[tokio::test]
async fn a_restarted_node_removes_only_its_own_drafts_from_a_shared_directory() {
    let directory = empty_directory("shared-drafts");
    let files = || std::fs::read_dir(&directory).unwrap().count();
    let (killed, other) = (service("n1", &directory), service("other-n1", &directory));
    killed.upload("a", 0, vec![0]).await.unwrap();
    other.upload("b", 0, vec![0]).await.unwrap();
    assert_eq!(files(), 2);
    let restarted = service("n1", &directory);
    restarted.upload("c", 0, vec![0]).await.unwrap();
    restarted.list().await.unwrap();
    assert_eq!(files(), 2, "the drafts of b and c remain");
}

#[tokio::test]
async fn only_a_complete_backup_of_all_tables_clears_a_failure_and_resets_the_age() {
    let directory = empty_directory("complete-backups");
    let backups = service("n1", &directory);
    backups.catalog().admin().create(people(Kind::Set)).await.unwrap();
    let state = || (backups.statistics().failure.is_some(), backups.newest_age_ms().is_some());
    backups.catalog().write_directory().expect_groups();
    backups.create_scheduled(Scope::Node).await.unwrap();
    let of_node = NewBackup { name: Some("partial".to_owned()), scope: Scope::Node, ..NewBackup::default() };
    assert_eq!(backups.create_with(of_node.clone()).await.unwrap_err().word(), "PARTIAL");
    assert_eq!(
        backups.create_with(NewBackup { allow_partial: true, ..of_node }).await.unwrap().left_out,
        ["*"]
    );
    assert_eq!(state(), (true, false));
    let restarted = service("n1", &directory);
    restarted.newest_ms().await.unwrap();
    assert_eq!(restarted.newest_age_ms(), None);

    backups.catalog().admin().groups_are_here();
    backups.create(Some("selected".to_owned()), Some(vec!["people".to_owned()])).await.unwrap();
    assert_eq!(state(), (true, false));
    backups.create(Some("complete".to_owned()), None).await.unwrap();
    assert_eq!(state(), (false, true));
}

#[tokio::test]
async fn a_restore_job_reports_its_progress_while_it_runs() {
    let backups = service("n1", &empty_directory("restore-progress"));
    let table = backups.catalog().admin().create(Schema::builder("t").build().unwrap()).await.unwrap();
    write(&table, &[Term::Int(1), Term::Int(2)]).await;
    let file_bytes = backups.create(Some("one".to_owned()), None).await.unwrap().bytes;
    assert_eq!(backups.progress().total_bytes(), None);

    let id = backups.start(Task::Restore("one".to_owned(), RestorePlan::all(Mode::Clear))).unwrap().id;
    assert!(backups.job(id).unwrap().progress.is_some());
    let ended = backups.job_ended(id, Duration::from_secs(60)).await.unwrap();
    assert_eq!((ended.state, ended.progress), (JobState::Done, None));
    let (read, total) = (backups.progress().bytes(), backups.progress().total_bytes().unwrap());
    assert!(total <= read && read <= file_bytes, "{read} of {total} bytes, in a file of {file_bytes}");
}
