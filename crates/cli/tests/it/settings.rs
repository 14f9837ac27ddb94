//! The configuration file, and `mnemon config`.

use std::path::PathBuf;
use std::process::{Command, Output};

use crate::process::{Running, binary, finished};

/// A file in the tests' own directory.
fn file(name: &str, text: &str) -> PathBuf {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::write(&path, text).expect("the tests' directory can be written");
    path
}

fn refusal(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert_eq!((text.lines().count(), output.stdout.len()), (1, 0), "{text}");
    text
}

/// The effective settings: name, value and source.
fn effective(command: &mut Command) -> Vec<(String, String, String)> {
    let output = finished(command.args(["-o", "json"]));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    let all: Vec<serde_json::Value> = serde_json::from_str(&text).expect("JSON");
    let field = |entry: &serde_json::Value, name: &str| entry[name].as_str().unwrap_or_default().to_owned();
    all.iter().map(|entry| (field(entry, "name"), field(entry, "value"), field(entry, "from"))).collect()
}

fn of<'a>(all: &'a [(String, String, String)], name: &str) -> (&'a str, &'a str) {
    let found = all.iter().find(|(found, ..)| found == name).unwrap_or_else(|| panic!("{name} in {all:?}"));
    (&found.1, &found.2)
}

#[test]
fn each_setting_says_where_it_comes_from() {
    let path = file(
        "layers.toml",
        "# ours\nname = \"filed\"\nresp = \"127.0.0.1:1\"\nmax_clients = 7\nresp_threads = 3\nunprotected = true\n",
    );
    let at = |line: usize| format!("file {}:{line}", path.display());
    let mut command = binary();
    command.env("MNEMON_RESP", "127.0.0.1:2").env("MNEMON_MAX_CLIENTS", "8").env_remove("MNEMON_HTTP");
    command.args(["config", "effective", "--max-clients", "9", "--config"]).arg(&path);
    let all = effective(&mut command);
    assert_eq!(of(&all, "name"), ("filed", at(2).as_str()));
    assert_eq!(of(&all, "resp"), ("127.0.0.1:2", "environment MNEMON_RESP"));
    assert_eq!(of(&all, "max_clients"), ("9", "flag --max-clients"));
    assert_eq!(of(&all, "resp_threads"), ("3", at(5).as_str()));
    assert_eq!(of(&all, "unprotected"), ("true", at(6).as_str()));
    assert_eq!(of(&all, "http"), ("127.0.0.1:7072", "default"));
    assert_eq!(of(&effective(binary().args(["config", "effective"])), "resp_threads").0, "(half the cores)");
}

#[test]
fn a_node_starts_with_its_file() {
    let path = file("node.toml", "name = \"filed\"\nresp = \"127.0.0.1:0\"\nlog_format = \"json\"\n");
    let node = Running::start(binary().arg("--config").arg(&path));
    assert!(node.banner().contains("node filed"), "{}", node.banner());
    node.connect().ask("PING", "+PONG\r\n");
    let node = Running::start(binary().env("MNEMON_CONFIG", &path).args(["--name", "flagged"]));
    assert!(node.banner().contains("node flagged"), "{}", node.banner());
}

#[test]
fn an_invalid_config_file_is_rejected_with_the_line_number() {
    for (number, (text, causes)) in [
        ("name = \"a\"\n\nrsp = \"x\"\n", &["line 3", "no setting \"rsp\"", "resp,"][..]),
        ("[resp]\naddress = 1\n", &["line 1", "resp", "a string or a number"]),
        ("resp = \"nonsense\"\n", &["line 1", "nonsense", "HOST:PORT"]),
        ("\nmax_clients = -1\n", &["line 2", "-1"]),
        ("unprotected = \"yes\"\n", &["line 1", "true or false"]),
        ("name = \n", &["line 1"]),
        ("name = \"a\"\nname = \"b\"\n", &["line 2", "duplicate key"]),
        ("config = \"other.toml\"\n", &["line 1", "no setting \"config\""]),
        ("name = \"a b\"\n", &["name", "a b"]),
        ("resp_threads = 0\n", &["resp_threads", "at least one"]),
        ("resp = \"0.0.0.0:1\"\n", &["0.0.0.0:1", "--unprotected"]),
        ("log = \"=loud==\"\n", &["log"]),
        ("log = \"inof\"\n", &["log", "'inof' is not a log level"]),
        ("log = \"warn, info=\"\n", &["log", "'info=' is not a log level"]),
        ("checkpoint_bytes = \"0\"\n", &["checkpoint_bytes", "at least 1"]),
    ]
    .into_iter()
    .enumerate()
    {
        let path = file(&format!("bad{number}.toml"), text);
        let said = refusal(&finished(binary().args(["config", "check", "--config"]).arg(&path)));
        for cause in causes {
            assert!(said.contains(cause), "{cause:?} is not in {said}");
        }
        // An invalid value is rejected even if it is overridden.
        if text.contains("nonsense") {
            refusal(&finished(
                binary().args(["config", "check", "--resp", "127.0.0.1:1", "--config"]).arg(&path),
            ));
        }
    }
    let said = refusal(&finished(binary().args(["config", "check", "--config", "/nosuch/file"])));
    assert!(said.contains("/nosuch/file"), "{said}");
}

#[test]
fn a_bad_variable_of_the_environment_is_named_and_a_bad_flag_too() {
    for (variable, value) in [
        ("MNEMON_MAX_CLIENTS", "lots"),
        ("MNEMON_RESP", "nonsense"),
        ("MNEMON_RAM", "perhaps"),
        ("MNEMON_LOG_FORMAT", "prose"),
    ] {
        let said = refusal(&finished(binary().args(["config", "check"]).env(variable, value)));
        assert!(said.contains(value) && said.contains(&format!("environment variable {variable}")), "{said}");
        assert!(!said.contains("--max-clients"), "{said}");
    }
    let mut both = binary();
    both.env("MNEMON_MAX_CLIENTS", "5").args(["config", "check", "--max-clients", "lots"]);
    let said = refusal(&finished(&mut both));
    assert!(said.contains("--max-clients") && !said.contains("environment"), "{said}");
}

/// Containers and systemd units often define empty variables, and set switches to 1 or 0.
#[test]
fn an_empty_variable_is_ignored_and_a_switch_may_be_a_number() {
    let mut command = binary();
    command.env("MNEMON_HTTP", "").env("MNEMON_MAX_CLIENTS", "").env("MNEMON_RAM", "1");
    let all = effective(command.args(["config", "effective"]));
    assert_eq!(of(&all, "http").1, "default");
    assert_eq!(of(&all, "max_clients").1, "default");
    assert_eq!(of(&all, "ram"), ("true", "environment MNEMON_RAM"));
    let mut command = binary();
    command.env("MNEMON_MAX_CLIENTS", "").env("MNEMON_RAM", "yes").env("MNEMON_RESP", "127.0.0.1:0");
    let node = Running::start(&mut command);
    assert!(node.banner().contains("in RAM only"), "{}", node.banner());
}

#[test]
fn sighup_reloads_the_log_level_without_stopping_the_node() {
    let path = file("hangup.toml", "log = \"off\"\n");
    let node = Running::start(binary().env("MNEMON_CONFIG", &path).args(["--resp", "127.0.0.1:0"]));
    std::fs::write(&path, "log = \"perhaps\"\n").expect("the file is writable");
    node.signal("HUP");
    std::fs::write(&path, "log = \"info\"\n").expect("the file is writable");
    node.signal("HUP");
    node.connect().ask("PING", "+PONG\r\n");
    node.signal("TERM");
    let (status, log) = node.end();
    assert!(status.success() && log.contains("SIGHUP: reloaded the log level"), "{log}");
}

#[test]
fn sighup_reloads_users_and_reports_invalid_ones_without_their_passwords() {
    let write = |user: &str| file("hangup-users.toml", &format!("password = 's3cret'\nuser = ['{user}']\n"));
    let path = write("ada:pw:rw:db0");
    let node = Running::start(binary().env("MNEMON_CONFIG", &path).args(["--resp", "127.0.0.1:0"]));
    let mut ada = node.connect();
    ada.ask("AUTH ada pw", "+OK\r\n");
    write("bob:pw:r:db0");
    node.signal("HUP");
    assert!(ada.is_closed());
    node.connect().ask("AUTH bob pw", "+OK\r\n");
    write("bob:hunter2:all:db0");
    node.signal("HUP");
    node.signal("TERM");
    let (_, log) = node.end();
    assert!(log.contains("the rights of the user bob") && !log.contains("hunter2"), "{log}");
}

#[test]
fn a_bad_amount_of_memory_is_refused_with_an_example() {
    for flag in ["--max-memory", "--checkpoint-bytes", "--max-argument", "--max-client-memory"] {
        let said = refusal(&finished(binary().args(["config", "check", flag, "much"])));
        assert!(said.contains(flag) && said.contains("for example 256mb"), "{said}");
    }
}

#[test]
fn a_negative_number_is_parsed_as_a_value() {
    let all = effective(binary().args(["config", "effective", "--slowlog-slower-than", "-1"]));
    assert_eq!(of(&all, "slowlog_slower_than").0, "-1");
    let said = refusal(&finished(binary().args(["config", "check", "--max-clients", "-1"])));
    assert!(said.contains("--max-clients") && said.contains("invalid value '-1'"), "{said}");
}

#[test]
fn settings_that_need_each_other_may_come_from_different_places() {
    let path = file(
        "tls.toml",
        "password = \"pw\"\ntls_cert = \"cert.pem\"\nuser = [\"ada:s3cret:rw:users\"]\nslowlog_slower_than = -1\n",
    );
    let mut command = binary();
    command
        .args(["config", "effective", "--resp-tls", "127.0.0.1:1", "--tls-key", "key.pem", "--config"])
        .arg(&path);
    let all = effective(&mut command);
    assert_eq!(of(&all, "tls_key"), ("key.pem", "flag --tls-key"));
    assert_eq!(of(&all, "tls_cert").0, "cert.pem");
    assert_eq!(of(&all, "slowlog_slower_than").0, "-1");
    assert_eq!(of(&all, "user").0, "(hidden)");
    let secret = finished(binary().args(["config", "effective", "--password", "s3cret"]));
    let shown = String::from_utf8_lossy(&secret.stdout).into_owned();
    assert!(shown.contains("(hidden)") && !shown.contains("s3cret"), "{shown}");
    let alone = refusal(&finished(binary().args(["config", "check", "--config"]).arg(&path)));
    assert!(alone.contains("--tls-key"), "{alone}");
}

#[test]
fn config_check_accepts_valid_settings() {
    let output = finished(binary().args(["config", "check"]));
    assert!(output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("ok"));
    let table = finished(binary().args(["config", "effective", "--name", "shop1"]));
    let table = String::from_utf8_lossy(&table.stdout).into_owned();
    let found = table.lines().any(|line| line.split_whitespace().eq(["name", "shop1", "flag", "--name"]));
    assert!(found, "{table}");
}

/// Clients such as Prometheus address the node by its host name.
#[test]
fn http_accepts_the_configured_host_names() {
    let path = file("hosts.toml", "http_host = [\"shop1.internal\", \"shop1\"]\n");
    let mut command = binary();
    command.env("MNEMON_CONFIG", &path).args(["--resp", "127.0.0.1:0", "--http", "127.0.0.1:0"]);
    let node = Running::start(&mut command);
    for (host, status) in [("shop1.internal:7072", 200), ("shop1", 200), ("shop2.internal:7072", 403)] {
        let answer = crate::operator::get_as(&node, host, "/metrics");
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{host}: {answer}");
    }
    let http_host = |command: &mut Command| of(&effective(command), "http_host").0.to_owned();
    assert_eq!(http_host(binary().env("MNEMON_HTTP_HOST", "a,b.c").args(["config", "effective"])), "a, b.c");
    let twice = ["config", "effective", "--http-host", "a", "--http-host", "b"];
    assert_eq!(http_host(binary().args(twice)), "a, b");
    let said = refusal(&finished(binary().args(["config", "check", "--http-host", "shop1:7072"])));
    assert!(said.contains("--http-host") && said.contains("only a host name"), "{said}");
}

#[test]
fn a_config_file_may_be_utf16_with_any_line_ending() {
    let path = file("utf16.toml", "");
    let text = "\u{feff}# ours\rmax_memory = \"4 GiB\"\r\nname = \"filed\"\r";
    std::fs::write(&path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
    let all = effective(binary().args(["config", "effective", "--config"]).arg(&path));
    assert_eq!(of(&all, "name"), ("filed", format!("file {}:3", path.display()).as_str()));
}

#[test]
fn a_tilde_is_the_home_directory_unless_the_path_exists_as_written() {
    let root = crate::data::place("settings-tilde");
    for (directory, name) in [("home", "expanded"), ("~", "literal")] {
        std::fs::create_dir_all(root.join(directory)).unwrap();
        std::fs::write(root.join(directory).join("node.toml"), format!("name = \"{name}\"")).unwrap();
        let mut command = binary();
        command.current_dir(&root).env("HOME", root.join("home"));
        let all = effective(command.args(["config", "effective", "--config", "~/node.toml"]));
        assert_eq!(of(&all, "name").0, name);
    }
}
