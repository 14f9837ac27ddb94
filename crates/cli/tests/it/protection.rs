//! A protected database on a single node.

use crate::backup::start;
use crate::data::place;
use crate::process::wait_until;
use crate::redis_import::client_of;

#[test]
fn a_protected_local_database_keeps_its_keys_after_a_restart_and_at_the_memory_limit() {
    let data = place("protected-database");
    let node = start(&data);
    node.connect().ask("SET k v", "+OK\r\n");
    node.connect().ask("T.PROTECT db0 on", "+OK\r\n");
    node.stop();
    let node = start(&data);
    for command in ["FLUSHDB", "FLUSHALL", "SWAPDB 1 0", "T.CLEAR db0", "T.PLACE db0 CONSISTENCY eventual"] {
        node.connect().ask(command, "-PROTECTED");
    }
    let mut client = client_of(&node);
    redis::cmd("CONFIG")
        .arg(&["SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru"])
        .exec(&mut client)
        .unwrap();
    let mut written = 1;
    wait_until(|| {
        let stored = redis::cmd("SET").arg(written).arg("x".repeat(100_000)).exec(&mut client);
        written += u64::from(stored.is_ok());
        stored.is_err_and(|refusal| refusal.code() == Some("OOM"))
    });
    assert_eq!(redis::cmd("DBSIZE").query::<u64>(&mut client), Ok(written));
}
