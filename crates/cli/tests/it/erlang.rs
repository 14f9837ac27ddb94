//! Runs the session of `docs/reference/erlang.md` in a real Elixir node against three nodes, one of which is killed partway.

use std::path::{Path, PathBuf};
use std::process::Command;

use mnemon_testkit::free_address;

use crate::beam::{Elixir, Epmd, NO_BUSY_WAIT, has_program};
use crate::cluster::Cluster;
use crate::data::place;
use crate::process::{Running, binary, finished, serving};

/// An expression and its expected output.
type Typed = (String, String);

/// The sessions of a page, block by block.
fn sessions(page: &str) -> Vec<Vec<Typed>> {
    let blocks = page.split("```elixir\n").skip(1).filter_map(|rest| rest.split("\n```").next());
    let session = |block: &str| {
        let mut typed: Vec<Typed> = Vec::new();
        for line in block.lines() {
            if let Some(begun) = line.strip_prefix("iex> ") {
                typed.push((format!("{begun}\n"), String::new()));
            } else if let Some((expression, printed)) = typed.last_mut() {
                match line.strip_prefix("...> ") {
                    Some(more) => *expression += &format!("{more}\n"),
                    None => *printed += line,
                }
            }
        }
        typed
    };
    blocks.map(session).collect()
}

/// The environment of a node of the test cluster, whose directory is `place/nN`.
fn environment(data: &Path) -> Vec<(&'static str, PathBuf)> {
    let place = data.parent().expect("it is below the test's");
    let name = data.file_name().expect("it has a name").to_string_lossy();
    let epmd = std::fs::read_to_string(place.join("epmd")).expect("it was written");
    vec![
        ("MNEMON_ERLANG", format!("{name}@127.0.0.1").into()),
        ("MNEMON_COOKIE_FILE", place.join("cookie")),
        ("MNEMON_ERLANG_USER", "default".into()),
        ("MNEMON_ERLANG_EPMD", epmd.into()),
    ]
}

/// Writes a cookie file that only its owner can read.
fn write_cookie(place: &Path) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::create_dir_all(place).expect("the tests' directory can be written");
    let cookie = place.join("cookie");
    std::fs::write(&cookie, finished(binary().arg("secret")).stdout).expect("it can be written");
    std::fs::set_permissions(&cookie, std::fs::Permissions::from_mode(0o600)).expect("it is ours");
}

/// Starts an EPMD and the nodes `n1@127.0.0.1` to `n3@127.0.0.1`. The cookie is in `place/cookie`.
pub(crate) fn start_cluster(place: &Path) -> (Epmd, Cluster) {
    write_cookie(place);
    let epmd = Epmd::start();
    std::fs::write(place.join("epmd"), epmd.address.to_string()).expect("it can be written");
    let mut cluster = Cluster::found_in(place.to_path_buf(), &[], environment);
    cluster.join();
    cluster.join();
    epmd.wait_for_nodes(3);
    (epmd, cluster)
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_documented_elixir_session_survives_a_node_kill() {
    if !has_program("elixir") {
        return;
    }
    let place = place("erlang");
    let (epmd, mut cluster) = start_cluster(&place);
    assert!(
        cluster.node(2).banner().contains("  Erlang   n3@127.0.0.1 at 127.0.0.1:"),
        "{}",
        cluster.node(2).banner()
    );

    let page =
        std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/erlang.md"))
            .expect("the page is there");
    let sessions = sessions(&page);
    let [before, after] = &*sessions else { panic!("two parts are expected: {sessions:?}") };
    let cookie = std::fs::read_to_string(place.join("cookie")).expect("it was written");
    let mut elixir = Elixir::start(&place, cookie.trim(), &epmd);
    let mut type_in = |session: &[Typed]| {
        for (expression, expected) in session {
            assert_eq!(elixir.evaluate(expression), *expected, "{expression}");
        }
    };
    type_in(before);
    cluster.kill(0);
    type_in(after);
}

#[test]
fn a_cookie_file_that_others_may_read_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let place = place("exposed-cookie");
    write_cookie(&place);
    let cookie = place.join("cookie");
    std::fs::set_permissions(&cookie, std::fs::Permissions::from_mode(0o644)).expect("it is ours");
    let mut command = binary();
    command
        .args(["serve", "--resp", "127.0.0.1:0", "--erlang", "n1@127.0.0.1", "--cookie-file"])
        .arg(&cookie);
    let refused = finished(&mut command);
    let text = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(2), "{text}");
    assert!(text.contains("accessible by its owner only") && text.contains("chmod 600"), "{text}");
}

#[test]
fn a_node_with_its_own_epmd_and_a_cookie_from_the_environment_needs_nothing_else() {
    if !has_program("erl") {
        return;
    }
    let epmd = free_address();
    let mut command = serving(binary(), &place("own-epmd"));
    command.envs([
        ("MNEMON_ERLANG", "n1@127.0.0.1"),
        ("MNEMON_COOKIE", "secret"),
        ("MNEMON_ERLANG_OWN_EPMD", "true"),
    ]);
    let _node = Running::start(command.env("MNEMON_ERLANG_EPMD", epmd.to_string()));
    let probe = r#"{ok, [{"n1", _}]} = erl_epmd:names("127.0.0.1"),
        [pong, pang] = [net_adm:ping(Node) || Node <- ['n1@127.0.0.1', 'n2@127.0.0.1']], halt()."#;
    let mut erl = Command::new("erl");
    erl.env("ERL_EPMD_PORT", epmd.port().to_string())
        .env("ERL_CRASH_DUMP_SECONDS", "0")
        .env("ERL_FLAGS", NO_BUSY_WAIT);
    erl.args(["-noshell", "-start_epmd", "false", "-dist_listen", "false", "-name", "app@127.0.0.1"]);
    let probed = finished(erl.args(["-setcookie", "secret", "-eval", probe]));
    assert!(probed.status.success(), "{probed:?}");
}
