//! The real binary: its output, its listeners and its shutdown.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use mnemon_testkit::free_address;

use crate::operator::get;
use crate::process::wait_until;
use crate::process::{DEADLINE, Running, binary, finished};

/// Checks that a run was refused: status 2, nothing on stdout, one line on stderr that contains all of `causes`.
fn refused(command: &mut Command, causes: &[&str]) {
    let output = finished(command);
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    assert_eq!(output.stdout, b"", "{text}");
    for cause in causes {
        assert!(text.contains(cause), "{cause:?} is not in {text}");
    }
}

#[test]
fn redis_and_table_commands_are_served() {
    let node = Running::start(binary().args(["serve", "--resp", "127.0.0.1:0", "--name", "shop1"]));
    let mut client = node.connect();
    let ada = r#"{"id":1,"name":"Ada","age":36}"#;
    client.ask("SET greeting hello", "+OK\r\n");
    client.ask("GET greeting", "$5\r\nhello\r\n");
    client.ask("T.CREATE users ATTRS id,name,age INDEX age", "+OK\r\n");
    client.ask(&format!("T.WRITE users '{ada}'"), "+OK\r\n");
    let answer = format!("*1\r\n${}\r\n{ada}\r\n", ada.len());
    client.ask("T.READ users 1", &answer);
    client.ask("T.INDEXREAD users age 36", &answer);
    node.connect().ask("GET greeting", "$5\r\nhello\r\n");
}

#[test]
fn the_line_protocol_is_served_and_its_processes_are_shown() {
    let options = ["serve", "--resp", "127.0.0.1:0", "--http", "127.0.0.1:0", "--line", "127.0.0.1:0"];
    let node = Running::start(binary().args(options));
    let line = node.banner().lines().find_map(|line| line.trim().strip_prefix("line "));
    let mut client =
        TcpStream::connect(line.expect("the banner has the address").trim()).expect("it listens");
    client.set_read_timeout(Some(DEADLINE)).expect("a deadline can be set");
    client.write_all(b"CREATE shopping\r\nPUT shopping eggs 3\r\nGET shopping eggs\r\n").expect("it reads");
    let mut answers = [0; 15];
    client.read_exact(&mut answers).expect("it answers");
    assert_eq!(String::from_utf8_lossy(&answers), "OK\r\nOK\r\n3\r\nOK\r\n");
    let output = finished(binary().args(["ctl", "tree", "--connect", &node.http()]));
    let tree = String::from_utf8_lossy(&output.stdout);
    for part in ["├── line ", "│   │   └── bucket ", "│   │   └── client-1 ", "└── resp ", " processes\n"]
    {
        assert!(tree.contains(part), "{part:?} is not in {tree}");
    }
}

#[test]
fn serve_is_the_default_command_and_prints_a_complete_banner() {
    let node =
        Running::start(binary().args(["--resp", "127.0.0.1:0", "--name", "shop1", "--resp-threads", "1"]));
    let port = node.address().port();
    for part in ["Mnemon", "node shop1", &format!("redis-cli -p {port}"), "RAM only"] {
        assert!(node.banner().contains(part), "{part:?} is not in {}", node.banner());
    }
    node.connect().ask("PING", "+PONG\r\n");
}

#[test]
fn redis_cli_talks_to_it() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        let required =
            std::env::var_os("MNEMON_REQUIRE_PEERS").is_some_and(|value| !value.is_empty() && value != "0");
        assert!(!required, "redis-cli is not installed and MNEMON_REQUIRE_PEERS is set");
        println!("skipped: redis-cli is not installed");
        return;
    }
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let port = node.address().port().to_string();
    let cli = |words: &[&str]| {
        let output =
            Command::new("redis-cli").args(["-p", &port]).args(words).output().expect("redis-cli runs");
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    };
    assert_eq!(cli(&["T.CREATE", "users", "KIND", "ordered_set", "ATTRS", "id,name,age"]), "OK");
    assert_eq!(cli(&["T.WRITE", "users", r#"{"id":1,"name":"Ada","age":36}"#]), "OK");
    assert_eq!(cli(&["T.MATCH", "users", r#"{"age":{">":30}}"#]), r#"{"id":1,"name":"Ada","age":36}"#);
    assert_eq!(cli(&["INCR", "hits"]), "1");
}

#[test]
fn an_address_in_use_is_refused() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("it is bound").to_string();
    refused(binary().args(["--resp", &address]), &[&address, "in use", "choose another"]);
}

#[test]
fn invalid_settings_are_rejected() {
    refused(binary().arg("--frobnicate"), &["--frobnicate", "try 'mnemon --help'"]);
    refused(binary().args(["serve", "--resp", "nonsense"]), &["nonsense", "HOST:PORT"]);
    refused(binary().args(["--resp", "127.0.0.1:0", "--name", "a b"]), &["name", "a b"]);
    refused(
        binary().args(["--resp", "127.0.0.1:0", "--resp-threads", "0"]),
        &["resp_threads", "at least one"],
    );
    refused(binary().args(["--resp", "127.0.0.1:0"]).env("RUST_LOG", "=loud=="), &["RUST_LOG"]);
    refused(
        binary().args(["--resp", "127.0.0.1:0"]).env("MNEMON_LOG_FORMAT", "xml"),
        &["xml", "human, json"],
    );
}

#[test]
fn an_address_that_others_reach_is_refused_unless_unprotected() {
    refused(binary().args(["--resp", "0.0.0.0:0"]), &["0.0.0.0:0", "password", "--unprotected"]);
    let node = Running::start(binary().args(["--resp", "0.0.0.0:0", "--unprotected"]));
    assert!(node.banner().contains("no password"), "{}", node.banner());
    node.connect().ask("PING", "+PONG\r\n");
}

#[test]
fn flags_override_the_environment_which_overrides_defaults() {
    let from_environment =
        Running::start(binary().env("MNEMON_RESP", "127.0.0.1:0").env("MNEMON_NAME", "env"));
    assert_ne!(from_environment.address().port(), 7070);
    assert!(from_environment.banner().contains("node env"));
    let command = &mut binary();
    command.env("MNEMON_NAME", "env").env("MNEMON_RESP", "nonsense");
    let from_flags = Running::start(command.args(["serve", "--name", "flag", "--resp", "127.0.0.1:0"]));
    assert!(from_flags.banner().contains("node flag"));
}

#[test]
fn help_and_version_go_to_stdout_with_status_0() {
    for (flag, part) in [("--help", "mnemon serve --help"), ("--version", env!("CARGO_PKG_VERSION"))] {
        let output = finished(binary().arg(flag));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains(part), "{text}");
    }
}

#[test]
fn a_signal_ends_it_cleanly() {
    for signal in ["TERM", "INT"] {
        let address = free_address();
        let node = Running::start(binary().args(["--resp", &address.to_string(), "--log-format", "json"]));
        let mut client = node.connect();
        client.ask("SET a 1", "+OK\r\n");
        node.signal(signal);
        let (status, log) = node.end();
        assert_eq!(status.code(), Some(0), "SIG{signal}: {log}");
        assert!(client.is_closed(), "SIG{signal}");
        assert!(TcpListener::bind(address).is_ok(), "the port is free again");
        assert!(log.contains(&format!(r#""signal":"SIG{signal}""#)), "{log}");
        for line in log.lines() {
            assert!(line.starts_with('{') && line.ends_with('}'), "{line:?} is no object");
        }
    }
}

#[test]
fn a_password_opens_the_node_to_other_machines_and_keeps_strangers_out() {
    let node = Running::start(
        binary()
            .args([
                "--resp",
                "0.0.0.0:0",
                "--http",
                "off",
                "--max-memory",
                "100mb",
                "--client-timeout",
                "600",
            ])
            .env("MNEMON_PASSWORD", "secret")
            .env("MNEMON_USER", "ada:pw:rw:db0;bob:pw:r:db1"),
    );
    assert!(!node.banner().contains("warning"), "{}", node.banner());
    let mut client = node.connect();
    client.ask("GET k", "-NOAUTH Authentication required.\r\n");
    client.ask("AUTH secret", "+OK\r\n");
    client.ask(
        "CONFIG GET maxmemory timeout",
        "*4\r\n$9\r\nmaxmemory\r\n$9\r\n104857600\r\n$7\r\ntimeout\r\n$3\r\n600\r\n",
    );
    let mut ada = node.connect();
    ada.ask("AUTH ada pw", "+OK\r\n");
    ada.ask("SET k v", "+OK\r\n");
    let mut bob = node.connect();
    bob.ask("AUTH bob pw", "+OK\r\n");
    bob.ask("GET k", "-NOPERM this user has no permissions to access one of the keys used as arguments\r\n");
}

#[test]
fn invalid_limits_and_users_are_rejected() {
    for (flags, parts) in [
        (&["--max-memory", "much"][..], &["--max-memory", "memory value"][..]),
        (&["--client-output-limit", "normal 1"], &["--client-output-limit", "Wrong number"]),
        (&["--user", "ada:pw:x:t"], &["--user", "r, w or rw"]),
        (&["--user", "ada:pw:rw:t"], &["password", "required when users are defined"]),
        (&["--tls-cert", "a.pem"], &["--tls-key"]),
        (&["--tls-cert", "absent.pem", "--tls-key", "absent.pem"], &["absent.pem", "PEM"]),
    ] {
        refused(binary().args(["--resp", "127.0.0.1:0", "--http", "off"]).args(flags), parts);
    }
}

#[test]
fn a_second_signal_ends_it_at_once() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let mut client = node.connect();
    // Replies that this client never reads delay a graceful shutdown.
    let size = 16 << 20;
    client.ask(&format!("SETRANGE big {} x", size - 1), &format!(":{size}\r\n"));
    client.ask("GET big", &format!("${size}\r\n"));
    node.signal("TERM");
    node.signal("INT");
    let (status, log) = node.end();
    assert!([Some(143), Some(130)].contains(&status.code()), "{status}: {log}");
    assert!(
        log.contains("a second signal forces an immediate exit")
            && log.contains("stopped without a graceful shutdown"),
        "{log}"
    );
}

#[test]
fn a_graceful_stop_replies_to_received_commands() {
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let mut client = node.connect();
    client.ask("PING", "+PONG\r\n");
    client.send(&"INCR n\r\n".repeat(1_000));
    client.expect(":1\r\n");
    node.signal("TERM");
    // The commands arrived together, so the first reply shows that all were read.
    (2..=1_000).for_each(|number| client.expect(&format!(":{number}\r\n")));
    assert_eq!(node.end().0.code(), Some(0));
    assert!(client.is_closed());
}

#[test]
fn clients_are_served_for_a_while_after_a_stop_was_asked_for() {
    let mut command = binary();
    command.env_remove("MNEMON_HTTP").args(["--resp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let node = Running::start(command.args(["--stop-delay", "3600"]));
    node.signal("TERM");
    wait_until(|| get(&node, "/readyz").contains("stopping"));
    assert_eq!(get(&node, "/livez"), "ok");
    node.connect().ask("PING", "+PONG\r\n");
    node.signal("TERM");
    assert_eq!(node.end().0.code(), Some(143));
}

#[test]
fn the_level_of_the_log_is_a_setting() {
    let start = |level: &str, by_environment: &str| {
        let mut command = binary();
        command.args(["--resp", "127.0.0.1:0", "--log-format", "json"]).env("RUST_LOG", by_environment);
        if !level.is_empty() {
            command.args(["--log", level]);
        }
        let node = Running::start(&mut command);
        node.connect().ask("PING", "+PONG\r\n");
        node.stop()
    };
    assert!(start("", "info").contains("node started"));
    assert!(!start("", "error").contains("node started"));
    assert!(start("mnemon_node=info", "error").contains("node started"));
    assert!(start("error, mnemon_node=info ", "error").contains("node started"));
    assert!(!start("error", "info").contains("node started"));
    refused(binary().args(["--resp", "127.0.0.1:0", "--log", "=loud=="]), &["log", "mnemon_resp=debug"]);
    // The typo must not be parsed as a module name, which would silence all other modules.
    refused(
        binary().args(["--resp", "127.0.0.1:0", "--log", "inof"]),
        &["'inof' is not a log level", "info"],
    );
}

/// Programs that clear a cache send all its keys at once.
#[test]
fn a_command_takes_more_than_a_million_keys() {
    use std::fmt::Write as _;
    const KEYS: usize = 1_100_000;
    let node = Running::start(binary().args(["--resp", "127.0.0.1:0"]));
    let mut client = node.connect();
    client.ask("SET 7 x", "+OK\r\n");
    let mut command = format!("*{}\r\n$3\r\nDEL\r\n", KEYS + 1);
    for key in 0..KEYS {
        let key = key.to_string();
        write!(command, "${}\r\n{key}\r\n", key.len()).expect("a string takes all");
    }
    client.send(&command);
    client.expect(":1\r\n");
}

#[test]
fn the_log_names_the_absolute_data_directory() {
    let here = crate::data::place("relative-data");
    std::fs::create_dir_all(&here).expect("the tests' directory can be written");
    let log = Running::start(crate::process::binary_on("below".as_ref()).current_dir(&here)).stop();
    let data = here.join("below").canonicalize().expect("it was made");
    assert!(log.contains(data.to_str().expect("UTF-8")), "{log}");
}

#[test]
fn the_version_names_the_commit_of_a_checkout() {
    let root = crate::tidy::workspace();
    if !root.join(".git").exists() {
        println!("skipped: the sources are no checkout");
        return;
    }
    let version = String::from_utf8(finished(binary().arg("--version")).stdout).expect("UTF-8");
    let commit = version.split(['(', ')']).nth(1).expect("a commit in brackets");
    let kind = finished(Command::new("git").current_dir(root).args(["cat-file", "-t", commit]));
    assert_eq!(kind.stdout, b"commit\n", "{version}");
}

#[test]
fn clients_cannot_use_the_reserved_file_descriptors() {
    let serve = crate::process::binary_on(&crate::data::place("few-descriptors"));
    let mut limited = Command::new("/bin/sh");
    limited.env_clear().args(["-c", "ulimit -n 200 && exec \"$0\" \"$@\""]);
    limited.arg(serve.get_program()).args(serve.get_args());
    let node = Running::start(limited.args([
        "--resp",
        "127.0.0.1:0",
        "--http",
        "127.0.0.1:0",
        "--resp-threads",
        "1",
    ]));
    let mut first = node.connect();
    first.ask("T.WAIT 30000 db0", "+OK\r\n");
    first.ask("CONFIG GET maxclients", "*2\r\n$10\r\nmaxclients\r\n$3\r\n100\r\n");
    let mut idle: Vec<_> = (0..110).map(|_| node.connect()).collect();
    // Waiting for a refusal empties the listener's backlog, which holds only 128 connections on macOS.
    node.connect().expect("-ERR max number of clients reached");
    idle.extend((0..100).map(|_| node.connect()));
    node.connect().expect("-ERR max number of clients reached");
    crate::backup::done(&node, &["ctl", "backup", "create"]);
    first.ask("CONFIG SET maxclients 100", "+OK\r\n");
    first.ask("CONFIG SET maxclients 101", "-ERR CONFIG SET failed");
    assert!(node.stop().contains("max_clients was lowered"));
}
