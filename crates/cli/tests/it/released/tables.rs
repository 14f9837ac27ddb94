//! The tables of the fixtures that `writer.rs` has written, and their checks.

use redis::Connection;

use super::check_reopened;
use super::rows::{Stored, YEAR_2100_MS, ask, check};
use crate::cluster::refusal;
use crate::process::wait_until;

/// The tables and databases with the usual rows, each with the options of its `T.CREATE` or `T.PLACE`.
pub(super) const TABLES: &[(&str, Stored, &str)] = &[
    ("local_set", Stored::Local, "COPIES local"),
    ("local_ram_set", Stored::LocalRam, "STORAGE ram"),
    ("local_disc_only_bag", Stored::Local, "KIND bag STORAGE disc_only"),
    ("all_set", Stored::Shared, "COPIES all"),
    ("all_ordered_set", Stored::Shared, "KIND ordered_set COPIES all"),
    ("all_bag", Stored::Shared, "KIND bag COPIES all"),
    ("all_ram_set", Stored::SharedRam, "COPIES all STORAGE ram"),
    ("all_disc_only_set", Stored::Shared, "COPIES all STORAGE disc_only"),
    ("named_set", Stored::Shared, "COPIES n2,n3"),
    ("counted_set", Stored::Shared, "COPIES 2"),
    ("single_set", Stored::Shared, "COPIES n1"),
    ("mixed_set", Stored::Shared, "COPIES n1:disc,n2:disc_only,n3:ram"),
    ("partitioned_set", Stored::Shared, "PARTITIONS 2 COPIES 2"),
    ("partitioned_ram_set", Stored::SharedRam, "PARTITIONS 2 COPIES 2 STORAGE ram"),
    ("partitioned_disc_only_set", Stored::Shared, "PARTITIONS 2 COPIES 2 STORAGE disc_only"),
    ("eventual_set", Stored::Eventual, "CONSISTENCY eventual"),
    ("eventual_partitioned_set", Stored::Eventual, "PARTITIONS 2 COPIES 2 CONSISTENCY eventual"),
    // The unfinished job partitions this table.
    ("moving_set", Stored::Shared, "COPIES all"),
    ("db0", Stored::Local, "COPIES local"),
    ("db1", Stored::Shared, "COPIES all"),
    ("db2", Stored::Shared, "PARTITIONS 2 COPIES 2"),
    ("db3", Stored::SharedRam, "PARTITIONS 2 COPIES 2 STORAGE ram"),
    ("db4", Stored::Eventual, "CONSISTENCY eventual"),
];

/// The tables with unique and composite indexes. Each has one of `USERS` per phase.
pub(super) const INDEXED: &[(&str, &str)] = &[
    ("local_users", "COPIES local"),
    ("all_users", "COPIES all"),
    ("disc_only_users", "COPIES all STORAGE disc_only"),
    ("partitioned_users", "PARTITIONS 2 COPIES 2"),
];
pub(super) const USERS: [&str; 2] = [
    r#"{"id":1,"mail":"ada@example.org","team":"red","seat":1}"#,
    r#"{"id":2,"mail":"bob@example.org","team":"red","seat":2}"#,
];

fn check_indexes_and_field_expiry(client: &mut Connection) {
    for (table, _) in INDEXED {
        assert_eq!(ask(client, &format!("T.INDEXREAD {table} mail ada@example.org")), [USERS[0]]);
        assert_eq!(ask(client, &format!(r#"T.MATCH {table} {{"team":"red","seat":2}}"#)), [USERS[1]]);
        for duplicate in [r#"[3,"bob@example.org","blue",1]"#, r#"[3,"eve@example.org","red",1]"#] {
            let refusal = refusal(client, &["T.WRITE", table, duplicate]);
            assert!(refusal.contains("DUPLICATE"), "{table}: {refusal}");
        }
    }
    ask(client, "SELECT 5");
    let expiry = [1, 2].map(|phase| (YEAR_2100_MS + phase).to_string());
    assert_eq!(ask(client, "HPEXPIRETIME fields FIELDS 2 f1 f2"), expiry);
}

/// A field of `T.INFO`.
pub(super) fn info(client: &mut Connection, table: &str, field: &str) -> Option<String> {
    ask(client, &format!("T.INFO {table}")).into_iter().skip_while(|word| word != field).nth(1)
}

/// Checks the rows of a restarted cluster, and that it finishes its job and its two-phase commit.
pub(super) fn check_reopened_tables(clients: &mut [Connection]) {
    for table in ["deciding", "prepared"] {
        assert_eq!(ask(&mut clients[0], &format!("T.READ {table} 1")), [r#"{"key":1,"val":"committed"}"#]);
    }
    wait_until(|| ask(&mut clients[0], "T.CHANGES").is_empty());
    assert_eq!(info(&mut clients[0], "moving_set", "partitions").as_deref(), Some("2"));
    TABLES.iter().for_each(|(name, stored, _)| check_reopened(clients, name, *stored));
    check_indexes_and_field_expiry(&mut clients[0]);
}

pub(super) fn check_restored_tables(client: &mut Connection) {
    check_indexes_and_field_expiry(client);
    TABLES.iter().for_each(|(name, stored, _)| check(client, name, *stored, true));
    assert_eq!(info(client, "partitioned_set", "partitions").as_deref(), Some("2"));
}
