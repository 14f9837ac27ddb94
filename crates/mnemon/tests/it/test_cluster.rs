//! `TestCluster` works with the default settings of a developer's machine.

use std::process::Command;

/// The limit applies to the whole process, so a child process runs a test that starts a cluster.
#[test]
fn a_low_limit_on_open_files_is_raised() {
    let mut child = Command::new("sh");
    child.args(["-c", r#"ulimit -Sn 20 && exec "$0" "$@""#]).arg(std::env::current_exe().unwrap());
    let output = child.arg("channels::messages_reach_nodes_without_a_resp_server_in_order").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
}
