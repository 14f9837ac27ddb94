//! The commands that Spring sends for expiring objects and sessions. This needs a full node, which expires
//! keys in the background.

use std::process::Command;

use crate::process::{Running, binary};

/// Python with the packages from a separate directory.
pub(crate) fn python(script: &str) -> Command {
    let mut python = Command::new("python3");
    if let Some(packages) = std::env::var_os("MNEMON_PYTHON_PACKAGES") {
        python.env("PYTHONPATH", packages);
    }
    python.args(["-c", script]);
    python
}

#[test]
fn spring_receives_expiry_events_for_objects_and_sessions() {
    let found = python("import redis; redis.Redis(protocol=3)").output();
    if !found.is_ok_and(|output| output.status.success()) {
        let are_required = std::env::var_os("MNEMON_REQUIRE_CLIENTS").is_some_and(|value| value == "1");
        assert!(!are_required, "redis-py 5 or later is required, and missing");
        println!("skipped: there is no redis-py that speaks RESP3");
        return;
    }
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let mut spring = python(include_str!("spring.py"));
    let output = spring.arg(node.address().port().to_string()).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.ends_with("ok\n"), "{said}{}", String::from_utf8_lossy(&output.stderr));
}
