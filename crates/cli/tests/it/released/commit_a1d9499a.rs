//! A cluster that was killed during a job and a two-phase commit, and its encrypted cluster backup.

use super::tables::{check_reopened_tables, check_restored_tables};
use super::{connect_all, fixture, start_cluster};
use crate::backup::done;
use crate::cluster::Cluster;

pub(super) const COMMIT: &str = "a1d9499a";

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_directories_open_with_every_row_and_finish_their_job_and_transaction() {
    let nodes = start_cluster(COMMIT, &[]);
    check_reopened_tables(&mut connect_all(&nodes));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_encrypted_cluster_backup_restores_every_row() {
    let [key, backup] =
        ["backup.key", "cluster.backup"].map(|name| fixture(COMMIT, name).display().to_string());
    let mut cluster = Cluster::found("released-cluster-backup", &["--backup-key-file", &key]);
    cluster.flags = vec!["--backup-key-file".to_owned(), key];
    cluster.join();
    cluster.join();
    done(cluster.node(0), &["ctl", "restore", "--file", &backup]);
    check_restored_tables(&mut cluster.client(0));
}
