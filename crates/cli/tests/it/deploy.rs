//! Checks `deploy/`: the binary accepts its command lines and variables, and its packages are complete.

use std::path::Path;
use std::process::Command;

use crate::data::place;
use crate::http::request;
use crate::process::{Running, binary, binary_on, finished, wait_until};

fn text(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy").join(name);
    std::fs::read_to_string(path).expect("the file can be read")
}

/// The values of a key of a unit.
fn values<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
    unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
}

/// The binary with these variables and no others.
fn binary_with<'a>(variables: impl IntoIterator<Item = &'a str>) -> Command {
    let mut command = binary();
    command.env_remove("MNEMON_RAM").env_remove("MNEMON_HTTP");
    command.envs(variables.into_iter().map(|variable| variable.split_once('=').expect("NAME=VALUE")));
    command
}

/// The data directory and its source, according to `config effective`.
fn data_directory(mut command: Command) -> (String, String) {
    let output = finished(command.args(["config", "effective", "-o", "json"]));
    let settings: Vec<serde_json::Value> =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|cause| panic!("{cause}: {output:?}"));
    let data = settings.iter().find(|setting| setting["name"] == "data").expect("there is such a setting");
    let word = |name: &str| data[name].as_str().expect("a text").to_owned();
    (word("value"), word("from"))
}

#[test]
fn the_service_starts_reloads_and_stops_as_its_unit_says() {
    let unit = text("mnemon.service");
    let directory = format!("/var/lib/{}", values(&unit, "StateDirectory")[0]);
    let variables = values(&unit, "Environment");
    let from = "environment MNEMON_DATA".to_owned();
    assert_eq!(data_directory(binary_with(variables.clone())), (directory, from));

    let [start] = values(&unit, "ExecStart")[..] else { panic!("{unit}") };
    let mut words = start.split(' ');
    assert_eq!(words.next(), Some("/usr/local/bin/mnemon"));
    let data = place("service");
    let mut command = binary_with(variables);
    command.env("MNEMON_DATA", &data).env("MNEMON_RESP", "127.0.0.1:0").env("MNEMON_HTTP", "off").args(words);
    let node = Running::start(&mut command);
    node.connect().ask("PING", "+PONG\r\n");
    let [reload] = values(&unit, "ExecReload")[..] else { panic!("{unit}") };
    node.signal(
        reload
            .strip_prefix("/bin/sh -c 'kill -")
            .and_then(|rest| rest.strip_suffix(" $MAINPID'"))
            .expect("a signal"),
    );
    node.connect().ask("PING", "+PONG\r\n");
    node.signal("TERM");
    let (status, log) = node.end();
    assert_eq!(status.code(), Some(0), "{log}");
    assert!(log.contains("reloaded the log level"), "{log}");
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_is_notified_when_the_node_accepts_clients() {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    assert_eq!(values(&text("mnemon.service"), "Type"), ["notify"]);
    let name = format!("mnemon-service-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name).expect("a short name");
    let systemd = UnixDatagram::bind_addr(&address).expect("the name is new");
    systemd.set_read_timeout(Some(crate::process::DEADLINE)).expect("it is not zero");
    let mut command = binary();
    let node =
        Running::start(command.env("NOTIFY_SOCKET", format!("@{name}")).args(["--resp", "127.0.0.1:0"]));
    let mut message = [0; 64];
    let length = crate::timed_client::uninterrupted(|| systemd.recv(&mut message)).expect("a message");
    assert_eq!(&message[..length], b"READY=1\n");
    node.connect().ask("PING", "+PONG\r\n");
}

/// Runs only where systemd is installed.
#[cfg(target_os = "linux")]
#[test]
fn systemd_finds_nothing_wrong_with_the_unit() {
    if Command::new("systemd-analyze").arg("--version").output().is_err() {
        return;
    }
    let here = place("unit");
    std::fs::create_dir_all(&here).expect("the tests' directory can be written");
    // The verifier requires the program to exist at the path in the unit.
    let program = binary().get_program().to_str().expect("a path in UTF-8").to_owned();
    let unit = here.join("mnemon.service");
    let installed = text("mnemon.service").replace("/usr/local/bin/mnemon", &program);
    std::fs::write(&unit, installed).expect("the tests' directory can be written");
    let output = finished(Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(&unit));
    // Ignore messages about the system's own units.
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    let ours: Vec<&str> = stderr.lines().filter(|line| line.contains("mnemon")).collect();
    assert!(ours.is_empty() && output.status.success(), "{stderr}");
}

#[test]
fn a_container_serves_others_only_with_a_password() {
    let file = text("Containerfile");
    let variables: Vec<&str> =
        file.lines().filter_map(|line| line.strip_prefix("ENV ")).flat_map(|line| line.split(' ')).collect();
    let refused = finished(binary_with(variables.clone()).args(["config", "check"]));
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(2) && stderr.contains("MNEMON_PASSWORD"), "{stderr}");
    let mut command = binary_with(variables);
    command.env("MNEMON_PASSWORD", "s3cret");
    assert_eq!(data_directory(command), ("/data".to_owned(), "environment MNEMON_DATA".to_owned()));
    assert!(file.contains("\nVOLUME /data\n") && file.ends_with("CMD [\"serve\"]\n"), "{file}");
}

/// Only a pod of a StatefulSet can be scaled down.
#[test]
fn leave_if_scaled_down_does_not_remove_a_node_outside_a_pod() {
    let mut command = binary();
    let node = Running::start(command.args(["--resp", "127.0.0.1:0", "--http", "127.0.0.1:0"]));
    let mut leave = binary();
    leave.args(["ctl", "leave", "--if-scaled-down", "--connect", &node.http()]);
    let refused = finished(&mut leave);
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(refused.status.code() == Some(1) && stderr.contains("is not a pod name"), "{stderr}");
    node.connect().ask("PING", "+PONG\r\n");
}

#[test]
fn kubernetes_knows_every_field_of_the_manifests() {
    let python = |words: &[&str]| {
        let mut python = Command::new("python3");
        python.envs(std::env::var_os("MNEMON_PYTHON_PACKAGES").map(|packages| ("PYTHONPATH", packages)));
        python.args(["-m", "kubernetes_validate"]).args(words).output()
    };
    if !python(&["--version"]).is_ok_and(|output| output.status.success()) {
        let are_required = std::env::var_os("MNEMON_REQUIRE_CLIENTS").is_some_and(|value| value == "1");
        assert!(!are_required, "kubernetes-validate is required, and missing");
        println!("skipped: python3 has no kubernetes-validate");
        return;
    }
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/kubernetes");
    let files =
        std::fs::read_dir(&directory).expect("there is such a directory").flatten().map(|file| file.path());
    let files = files.filter(|file| file.is_file()).chain([directory.join("erlang/network-policy.yaml")]);
    let files: Vec<String> = files.map(|file| file.display().to_string()).collect();
    let words: Vec<&str> = ["--strict"].into_iter().chain(files.iter().map(String::as_str)).collect();
    let checked = python(&words).expect("it has just run");
    let printed = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
    assert!(checked.status.success() && printed.matches(" passed ").count() >= files.len(), "{printed}");
}

/// The program is a wrapper script for the real binary, because only the packaging is tested.
#[cfg(target_os = "linux")]
#[test]
fn the_release_package_is_complete_and_reproducible() {
    use std::os::unix::fs::PermissionsExt as _;
    if Command::new("dpkg-deb").arg("--version").output().is_err() {
        println!("skipped: dpkg-deb is missing");
        return;
    }
    let here = place("release");
    std::fs::create_dir_all(&here).expect("the tests' directory can be written");
    let program = here.join("mnemon");
    let real = std::fs::canonicalize(binary().get_program()).expect("it was built");
    std::fs::write(&program, format!("#!/bin/sh\nexec '{}' \"$@\"\n", real.display()))
        .expect("it can be written");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("it can be changed");
    let release = |name: &str| {
        let out = here.join(name);
        let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/release"));
        script
            .env("MNEMON_BINARY", &program)
            .env("RELEASE_DIRECTORY", &out)
            .env("SOURCE_DATE_EPOCH", "1700000000");
        let output = script.output().expect("it is a program");
        assert!(output.status.success(), "{output:?}");
        (std::fs::read_to_string(out.join("SHA256SUMS")).expect("it is there"), out)
    };
    let (sums, out) = release("first");
    assert_eq!(sums, release("second").0);
    let package = sums.lines().find_map(|line| line.split("  ").nth(1).filter(|name| name.ends_with(".deb")));
    let package = out.join(package.expect("there is a package"));
    let listed = finished(Command::new("dpkg-deb").arg("--contents").arg(package));
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    for file in [
        "-rwxr-xr-x root/root ./usr/bin/mnemon",
        "-rw-r--r-- root/root ./usr/lib/systemd/system/mnemon.service",
        "-rw------- root/root ./etc/default/mnemon",
        "-rw-r--r-- root/root ./usr/share/man/man1/mnemon.1.gz",
        "-rw-r--r-- root/root ./usr/share/bash-completion/completions/mnemon",
    ] {
        let (rights, path) = file.split_at(file.rfind(' ').expect("a path"));
        let is_there = |line: &str| line.starts_with(rights) && line.ends_with(path);
        assert!(listed.lines().any(is_there), "{file} is missing in {listed}");
    }
}

#[test]
fn alerts_and_dashboard_ask_for_metrics_that_a_node_has() {
    let flags = ["--http", "127.0.0.1:0", "--cluster", "127.0.0.1:0"];
    let node = Running::start(binary_on(&place("monitoring")).args(flags));
    wait_until(|| crate::cluster::is_ready(&node));
    request(&node, "POST /api/v1/backups", &[], "{}");
    let metrics = || request(&node, "GET /metrics", &[], "");
    wait_until(|| metrics().contains("mnemon_backup_age_seconds"));
    let metrics = metrics();
    let dashboard = text("monitoring/grafana.json");
    assert!(serde_json::from_str::<serde_json::Value>(&dashboard).is_ok());
    let all = text("monitoring/alerts.yaml") + &dashboard;
    let words = all.split(|sign: char| !(sign.is_ascii_alphanumeric() || sign == '_'));
    let named: Vec<&str> =
        words.filter(|word| word.starts_with("mnemon_") || word.starts_with("process_")).collect();
    assert!(named.len() > 10, "{named:?}");
    for name in named {
        let of_histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        let is_there = |name: &str| metrics.contains(&format!("# TYPE {name} "));
        assert!(is_there(name) || of_histogram.is_some_and(is_there), "{name}");
    }
}
