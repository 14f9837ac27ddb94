//! An operator's ordinary mistakes are prevented, or can be traced and undone.

use mnemon_platform::files::mode_of;

use crate::backup::{done, refused, start};
use crate::data::place;
use crate::operator::{get, post};
use crate::process::{Running, binary, binary_on, finished, wait_until};

fn line_with<'t>(text: &'t str, word: &str) -> Vec<&'t str> {
    let line = text.lines().find(|line| line.contains(word));
    line.unwrap_or_else(|| panic!("{word} is missing from {text}")).split_whitespace().collect()
}

#[test]
fn a_plan_shows_the_rows_that_it_erases_and_the_memory_that_it_lacks() {
    let data = place("mistakes-plan");
    let node = start(&data);
    let mut client = node.connect();
    client.ask("SETRANGE large 2000000 x", ":2000001\r\n");
    done(&node, &["ctl", "backup", "create", "monday"]);
    client.ask("SELECT 5", "+OK\r\n");
    client.ask("MSET a 1 b 2 c 3", "+OK\r\n");
    let plan = || done(&node, &["ctl", "restore", "monday", "--dry-run"]);
    assert_eq!(line_with(&plan(), "db5").last(), Some(&"3"));
    assert!(!plan().contains("db6") && !plan().contains("warning"), "{}", plan());
    client.ask("CONFIG SET maxmemory 1mb", "+OK\r\n");
    wait_until(|| plan().contains("its memory limit is 1.0 MiB"));
}

#[test]
fn a_table_or_database_is_restored_beside_the_live_one() {
    let data = place("mistakes-beside");
    let node = start(&data);
    let mut client = node.connect();
    for command in ["T.CREATE t", "T.WRITE t [1,1]", "SET k old", "T.PROTECT t on"] {
        client.ask(command, "+OK\r\n");
    }
    done(&node, &["ctl", "backup", "create", "b"]);
    client.ask("T.WRITE t [2,2]", "+OK\r\n");
    refused(&node, &["ctl", "restore", "b"], "protected");
    let restore = |table, name| ["ctl", "restore", "b", "--tables", table, "--as", name];
    done(&node, &restore("t", "old"));
    refused(&node, &restore("t", "old"), "exists");
    refused(&node, &restore("db0", "db0"), "empty");
    done(&node, &restore("db0", "db7"));
    client.ask("T.CLEAR old", ":1\r\n");
    client.ask("T.DELETE t 1 2", ":2\r\n");
    client.ask("SELECT 7", "+OK\r\n");
    client.ask("GET k", "$3\r\nold\r\n");
    client.ask("T.CLEAR t", "-PROTECTED");
}

#[test]
fn drops_and_flushes_of_redis_clients_are_audited_and_survive_a_restart() {
    let data = place("mistakes-audit");
    let node = start(&data);
    let mut client = node.connect();
    client.send("T.CREATE t\r\nT.DROP t\r\nSET a 1\r\nFLUSHALL\r\nMULTI\r\nSWAPDB 1 2\r\nDISCARD\r\n");
    client.expect("+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n+OK\r\n");
    client.send("MULTI\r\nSELECT 3\r\nFLUSHDB\r\nEXEC\r\nSELECT 4\r\n");
    client.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n+OK\r\n");
    client.ask(r#"EVAL "return redis.call('flushdb')" 0"#, "+OK\r\n");
    client.ask("T.DROP absent", "-NOTABLE");
    node.signal("TERM");
    node.end();
    let audit = done(&start(&data), &["ctl", "audit"]);
    for (what, result) in
        [("T.DROP t", "ok"), ("FLUSHALL", "ok"), ("db3", "ok"), ("db4", "started"), ("absent", "NOTABLE")]
    {
        let words = line_with(&audit, what);
        assert!(words.contains(&"default") && words.contains(&result), "{audit}");
    }
    assert!(!audit.contains("SWAPDB") && !audit.contains("SET"), "{audit}");
}

#[test]
fn data_files_are_private_unless_the_group_is_given_access() {
    for (flags, allowed) in [(&[][..], 0o700), (&["--group-access"][..], 0o750)] {
        let data = place(&format!("mistakes-modes-{allowed:o}"));
        let node = Running::start(binary_on(&data).args(["--http", "127.0.0.1:0"]).args(flags));
        node.connect().ask("T.WAIT 30000 db0", "+OK\r\n");
        done(&node, &["ctl", "backup", "create", "b"]);
        let copy = data.join("copy");
        done(&node, &["ctl", "backup", "download", "b", &copy.to_string_lossy()]);
        assert_eq!(
            (mode_of(&data), mode_of(&data.join("backups")), mode_of(&copy)),
            (Some(allowed), Some(allowed), Some(0o600))
        );
        let files =
            [data.clone(), data.join("backups")].map(|path| std::fs::read_dir(path).expect("a directory"));
        for path in files.into_iter().flatten().map(|entry| entry.expect("an entry").path()) {
            assert_eq!(mode_of(&path).unwrap_or(0) & !allowed, 0, "{path:?}");
        }
    }
}

#[test]
fn settings_take_units_and_any_case_and_a_misspelt_variable_gets_a_warning() {
    let flags = "config check --backup-keep-for 30D --client-timeout 5m --stop-delay 2s --backup-scope Cluster \
                 --log-format JSON --default-storage RAM --max-memory-policy AllKeys-LRU --log INFO \
                 --alarm Queue=OFF --on-alarm SLOW_SYNCS=Backup";
    let output = finished(binary().args(flags.split_whitespace()).env("MNEMON_BACKUP_KEYFILE", "key"));
    let warnings = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && warnings.contains("MNEMON_BACKUP_KEY_FILE"), "{warnings}");
}

#[test]
fn a_change_that_is_meant_for_another_node_is_not_made_here() {
    let data = place("mistakes-node");
    let node = start(&data);
    assert!(post(&node, "/api/v1/backups?node=shop2", "{}").starts_with("HTTP/1.1 400"));
    assert!(post(&node, "/api/v1/backups?node=shop1", "{}").starts_with("HTTP/1.1 2"));
    assert!(post(&node, "/api/v1/processes/1/end?node=shop2", "{}").contains("NOCLUSTER"));
}

#[test]
fn slow_queries_are_grouped_by_shape_and_errors_are_counted() {
    let data = place("mistakes-queries");
    let node = start(&data);
    let mut client = node.connect();
    client.ask("T.CREATE users ATTRS id,age", "+OK\r\n");
    client.ask("CONFIG SET slowlog-log-slower-than 0", "+OK\r\n");
    let mut age = 0;
    wait_until(|| {
        age += 1;
        client.ask(&format!(r#"T.MATCH users '{{"age":{age}}}'"#), "*0\r\n");
        get(&node, "/api/v1/performance").contains(r#""shape":"age = ?","plan":"full scan","count":2"#)
    });
    client.ask("GET", "-ERR");
    wait_until(|| get(&node, "/metrics").contains("\nmnemon_resp_errors_total 1\n"));
}
