//! Runs the session of `docs/erlang.md` in a real Elixir node against three nodes, one of which is killed partway.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

use crate::cluster::Cluster;
use crate::data::place;
use crate::process::{DEADLINE, binary, finished, wait_until};

/// A child process that is killed when the test ends.
struct ChildGuard(Child);

impl Drop for ChildGuard {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Whether Elixir is installed. `MNEMON_REQUIRE_PEERS=1` requires it.
fn has_elixir() -> bool {
    let found = Command::new("elixir").arg("--version").output().is_ok_and(|output| output.status.success());
    let is_required = std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| value == "1");
    assert!(found || !is_required, "elixir is required, and it is missing");
    found
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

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

/// An Elixir node that evaluates expressions.
struct Elixir {
    input: ChildStdin,
    printed: Receiver<String>,
    _process: ChildGuard,
}

impl Elixir {
    fn start(place: &Path, epmd: u16) -> Self {
        let client = repository().join("clients/elixir/lib/mnemon.ex");
        let built = Command::new("elixirc").arg("-o").arg(place).arg(client).output().expect("elixirc runs");
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        let cookie = std::fs::read_to_string(place.join("cookie")).expect("it was written");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/session.exs");
        let mut command = Command::new("elixir");
        command.args(["--name", "ada@127.0.0.1", "--cookie", cookie.trim(), "-pa"]).arg(place).arg(script);
        command
            .env("ERL_EPMD_PORT", epmd.to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("HOME", place);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("elixir runs");
        let (input, output) = process.stdin.take().zip(process.stdout.take()).expect("both are piped");
        let (lines, printed) = channel();
        std::thread::spawn(move || {
            BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| lines.send(line))
        });
        Self { input, printed, _process: ChildGuard(process) }
    }

    fn type_in(&mut self, session: &[Typed]) {
        for (expression, expected) in session {
            writeln!(self.input, "{expression}%%").expect("it reads");
            let printed = self.printed.recv_timeout(DEADLINE);
            let printed = printed.unwrap_or_else(|cause| panic!("{expression}: {cause}"));
            assert_eq!(printed, *expected, "{expression}");
        }
    }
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

#[test]
fn the_documented_elixir_session_survives_a_node_kill() {
    if !has_elixir() {
        return;
    }
    let place = place("erlang");
    write_cookie(&place);
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|listener| listener.local_addr());
    let port = port.expect("a port").port();
    std::fs::write(place.join("epmd"), format!("127.0.0.1:{port}")).expect("it can be written");
    let mut epmd = Command::new("epmd");
    epmd.args(["-port", &port.to_string(), "-address", "127.0.0.1"]).stderr(Stdio::null());
    let _epmd = ChildGuard(epmd.spawn().expect("Erlang has it"));
    wait_until(|| TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());

    let mut cluster = Cluster::found_in(place.clone(), &[], environment);
    cluster.join();
    cluster.join();
    assert!(
        cluster.node(2).banner().contains("  Erlang   n3@127.0.0.1 at 127.0.0.1:"),
        "{}",
        cluster.node(2).banner()
    );
    wait_until(|| {
        let known =
            Command::new("epmd").args(["-port", &port.to_string(), "-names"]).output().expect("it runs");
        String::from_utf8_lossy(&known.stdout).matches("name n").count() == 3
    });

    let page = std::fs::read_to_string(repository().join("docs/erlang.md")).expect("the page is there");
    let sessions = sessions(&page);
    let [before, after] = &*sessions else { panic!("two parts are expected: {sessions:?}") };
    let mut elixir = Elixir::start(&place, port);
    elixir.type_in(before);
    cluster.kill(0);
    elixir.type_in(after);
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
