//! Python and JavaScript clients. Each has a script that exits with an error status if a check fails.

use std::path::PathBuf;
use std::process::{Command, Output};

use super::skip;
use crate::client::serve;

/// Runs a command and returns its output, or the reason it failed.
fn run(command: &mut Command) -> Result<Output, String> {
    let output = command.output().map_err(|cause| cause.to_string())?;
    if output.status.success() {
        return Ok(output);
    }
    Err(format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr)))
}

/// Runs a script against a fresh server.
fn play(command: &mut Command) {
    let server = serve(|config| {
        config.threads = 2;
        config.users = vec!["ada:pw:r:db0".parse().unwrap()];
    });
    command.arg(server.local_addr().port().to_string());
    match run(command) {
        Ok(output) => assert!(String::from_utf8_lossy(&output.stdout).ends_with("ok\n"), "{output:?}"),
        Err(text) => panic!("{text}"),
    }
}

/// Finds a Python interpreter that can import `redis`.
fn python() -> Result<String, String> {
    let mut why = String::new();
    for python in ["python3", "/usr/bin/python3"] {
        match run(Command::new(python).args(["-c", "import redis"])) {
            Ok(_) => return Ok(python.to_owned()),
            Err(cause) => why = cause,
        }
    }
    Err(why)
}

#[test]
fn python_s_redis_works() {
    match python() {
        Ok(python) => play(Command::new(python).args(["-c", include_str!("check.py")])),
        Err(why) => skip("redis for Python", &why),
    }
}

/// Python with the packages from a separate directory.
fn python_with_programs() -> Command {
    let mut python = Command::new("python3");
    if let Some(packages) = std::env::var_os("MNEMON_PYTHON_PACKAGES") {
        python.env("PYTHONPATH", PathBuf::from(packages));
    }
    python
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn programs_in_python_work() {
    match run(python_with_programs().args(["-c", "import celery, django_redis, flask_limiter, rq"])) {
        Ok(_) => play(python_with_programs().args(["-c", include_str!("programs.py")])),
        Err(why) => skip("celery, django-redis, flask-limiter or rq", &why),
    }
}

/// Node.js with the directory of its packages.
fn node() -> Command {
    let mut node = Command::new("node");
    if let Some(modules) = std::env::var_os("MNEMON_NODE_MODULES") {
        // `import` ignores `NODE_PATH`, but looks for `node_modules` above the working directory, as `require` does.
        node.current_dir(modules);
    }
    node
}

fn play_on_node(package: &str, script: &str) {
    match run(node().args(["-e", &format!("require('{package}')")])) {
        Ok(_) => play(node().args(["-e", script, "--"])),
        Err(why) => skip(package, &why),
    }
}

#[test]
fn ioredis_works() {
    play_on_node("ioredis", include_str!("ioredis.js"));
}

#[test]
fn node_redis_works() {
    play_on_node("redis", include_str!("node_redis.js"));
}

#[test]
fn programs_in_javascript_work() {
    play_on_node("bullmq", include_str!("programs.js"));
}

#[test]
fn servers_of_socket_io_reach_each_other_s_clients() {
    play_on_node("@socket.io/redis-streams-adapter", include_str!("socket_io.js"));
}
