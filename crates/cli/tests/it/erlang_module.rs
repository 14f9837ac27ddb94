//! Runs the tests in `clients/erlang/test` against three nodes, and against the node that the client starts itself.

use std::path::Path;
use std::process::Command;

use mnemon_testkit::{Seed, scaled};

use crate::beam::{Epmd, NO_BUSY_WAIT, has_program};
use crate::data::place;
use crate::erlang::start_cluster;
use crate::process::binary;
use crate::tidy::workspace;

const NODES: [&str; 3] = ["n1@127.0.0.1", "n2@127.0.0.1", "n3@127.0.0.1"];

fn run(place: &Path, command: &mut Command) {
    let flags = format!("{NO_BUSY_WAIT} +S 2 -kernel inet_dist_use_interface {{127,0,0,1}}");
    let output =
        command.current_dir(place).env("HOME", place).env("ERL_FLAGS", flags).output().expect("it runs");
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}

/// Compiles both clients, the example and the tests into `place`.
fn compile(place: &Path) {
    let client = workspace().join("clients/erlang");
    let sources = ["src", "examples", "test"]
        .into_iter()
        .flat_map(|directory| std::fs::read_dir(client.join(directory)).expect("it is in the repository"))
        .map(|entry| entry.expect("it can be read").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "erl"));
    run(place, Command::new("erlc").args(sources));
    run(place, Command::new("elixirc").arg(workspace().join("clients/elixir/lib/mnemon.ex")));
    for (directory, name) in [("src", "mnemon_client"), ("alias/src", "mnemon")] {
        let source = client.join(directory).join(format!("{name}.app.src"));
        std::fs::copy(source, place.join(format!("{name}.app"))).expect("it can be copied");
    }
}

/// Calls `main` of a module with the arguments and the node names.
fn run_main(place: &Path, epmd: &Epmd, module: &str, arguments: &[u64]) {
    let cookie = std::fs::read_to_string(place.join("cookie")).expect("it was written");
    let mut command = Command::new("erl");
    command.env("ERL_EPMD_PORT", epmd.address.port().to_string());
    command.args(["-noshell", "-start_epmd", "false", "-setcookie", cookie.trim(), "-pa"]).arg(place);
    command.arg("-name").arg(format!("{module}@127.0.0.1")).args(["-run", module, "main"]);
    run(place, command.args(arguments.iter().map(u64::to_string)).args(NODES));
}

/// The parts share one compilation and one cluster, which are most of the cost.
#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_erlang_module_matches_mnesia_and_both_clients_avoid_a_frozen_node() {
    if !has_program("erlc") || !has_program("elixirc") {
        return;
    }
    let seed = Seed::of("the_erlang_module_matches_mnesia");
    let place = place("erlang-module");
    let (epmd, cluster) = start_cluster(&place);
    compile(&place);
    run_main(&place, &epmd, "mnemon_suite", &[seed.random(0).next(), scaled(60, 3_000)]);
    run_main(&place, &epmd, "mnemon_failover", &[cluster.node(0).id().into()]);
    let mut unnamed = Command::new("erl");
    unnamed.env("ERL_EPMD_PORT", epmd.address.port().to_string()).args(["-noshell", "-pa"]).arg(&place);
    run(&place, unnamed.args(["-run", "mnemon_standalone", "main"]).arg(binary().get_program()));
}
