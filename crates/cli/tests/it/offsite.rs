//! Encrypted backups, and their copies in S3-compatible storage.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use mnemon_testkit::free_address;

use crate::backup::{done, refused, start};
use crate::cluster_backups::list;
use crate::data::place;
use crate::process::{Running, binary, binary_on, finished, wait_until};

const CREDENTIALS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "mnemon-test"), ("AWS_SECRET_ACCESS_KEY", "mnemon-test-secret")];

/// A new directory with the file `key`.
fn directory_with_key(name: &str) -> PathBuf {
    let directory = place(name);
    std::fs::create_dir_all(&directory).expect("the directory can be created");
    std::fs::write(directory.join("key"), finished(binary().arg("secret")).stdout)
        .expect("the key can be written");
    directory
}

fn node_with_key(directory: &Path, name: &str) -> Command {
    let mut command = binary_on(&directory.join(name));
    command.args(["--name", name, "--http", "127.0.0.1:0", "--backup-key-file"]).arg(directory.join("key"));
    command
}

fn loaded(command: &mut Command) -> Running {
    let node = Running::start(command);
    node.connect().ask("T.WAIT 30000 db0", "+OK\r\n");
    node
}

#[test]
fn an_encrypted_backup_is_restored_only_with_its_key() {
    let directory = directory_with_key("encrypted-backup");
    let [file, key] = ["copy.backup", "key"].map(|name| directory.join(name).display().to_string());
    let node = loaded(&mut node_with_key(&directory, "old"));
    node.connect().ask("SET greeting confidential", "+OK\r\n");
    done(&node, &["ctl", "backup", "create", "first", "--cluster"]);
    assert!(list(&node)[0].encrypted);
    done(&node, &["ctl", "backup", "download", "first", &file]);
    assert!(!String::from_utf8_lossy(&std::fs::read(&file).unwrap()).contains("confidential"));
    refused(&node, &["ctl", "backup", "verify", "--file", &file], "is encrypted");
    done(&node, &["ctl", "backup", "verify", "--file", &file, "--key-file", &key]);
    refused(&start(&directory.join("keyless")), &["ctl", "restore", "--file", &file], "ENCRYPTED");

    let node = loaded(&mut node_with_key(&directory, "new"));
    done(&node, &["ctl", "backup", "upload", &file]);
    done(&node, &["ctl", "restore", "copy", "--dry-run"]);
    node.connect().ask("EXISTS greeting", ":0\r\n");
    done(&node, &["ctl", "restore", "copy", "--at-next-start", "--yes", "--no-backup"]);
    refused(&node, &["ctl", "backup", "delete", "copy"], "BUSY");
    node.stop();
    let node = loaded(&mut node_with_key(&directory, "new"));
    node.connect().ask("GET greeting", "$12\r\nconfidential\r\n");
    done(&node, &["ctl", "backup", "delete", "copy"]);
    assert_eq!(list(&node), []);
}

/// Starts SeaweedFS on the loopback interface, and returns it with its S3 address.
fn start_seaweedfs(directory: &Path) -> (Running, String) {
    let program =
        std::env::var_os("MNEMON_SEAWEEDFS").expect("MNEMON_SEAWEEDFS must name the program `weed`");
    let ports = [(); 8].map(|()| free_address().port());
    let mut command = Command::new(program);
    command.current_dir(directory).envs(CREDENTIALS).args([
        "server",
        "-dir=.",
        "-s3",
        "-ip=127.0.0.1",
        "-ip.bind=127.0.0.1",
    ]);
    command.args([
        "-master.peers=none",
        "-master.telemetry=false",
        "-master.volumeSizeLimitMB=64",
        "-volume.max=30",
        "-s3.port.iceberg=0",
    ]);
    for (service, ports) in ["s3", "master", "volume", "filer"].into_iter().zip(ports.chunks(2)) {
        command.args([format!("-{service}.port={}", ports[0]), format!("-{service}.port.grpc={}", ports[1])]);
    }
    let (server, address) = (Running::spawn(&mut command), format!("127.0.0.1:{}", ports[0]));
    wait_until(|| TcpStream::connect(&address).is_ok());
    // A bucket is a directory of the filer.
    let client = crate::http::client(crate::process::DEADLINE).build().expect("a client");
    let bucket = format!("http://127.0.0.1:{}/buckets/backups/", ports[6]);
    wait_until(|| client.post(&bucket).send().is_ok_and(|answer| answer.status().is_success()));
    (server, address)
}

fn node_with_bucket(directory: &Path, address: &str, name: &str, every: &str) -> Command {
    let mut command = node_with_key(directory, name);
    command
        .env_clear()
        .envs(CREDENTIALS)
        .env("AWS_ENDPOINT", format!("http://{address}"))
        .env("AWS_ALLOW_HTTP", "true");
    command.args(["--resp", "127.0.0.1:0", "--cluster", "127.0.0.1:0", "--backup-url", "s3://backups/shop"]);
    command.args(["--backup-scope", "cluster", "--backup-keep", "2", "--backup-every", every]);
    command
}

/// Relays connections to a server, but swallows the first upload of a part. Reports the request line of each such upload.
fn stalling_proxy(server: String) -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let (address, (report, parts)) = (listener.local_addr().expect("it is bound").to_string(), channel());
    let has_stalled = Arc::new(AtomicBool::new(false));
    let relay = move |mut client: TcpStream| -> io::Result<u64> {
        let (mut upstream, mut buffer) = (TcpStream::connect(&server)?, vec![0; 1 << 16]);
        let (mut from, mut to) = (upstream.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        while let length @ 1.. = client.read(&mut buffer)? {
            let text = String::from_utf8_lossy(&buffer[..length]);
            if let Some(line) =
                text.lines().next().filter(|line| line.starts_with("PUT ") && line.contains("partNumber"))
            {
                drop(report.send(line.to_owned()));
                if !has_stalled.swap(true, Ordering::SeqCst) {
                    return io::copy(&mut client, &mut io::sink());
                }
            }
            upstream.write_all(&buffer[..length])?;
        }
        Ok(0)
    };
    thread::spawn(move || {
        for (client, relay) in listener.incoming().flatten().zip(std::iter::repeat(relay)) {
            thread::spawn(move || relay(client));
        }
    });
    (address, parts)
}

#[test]
#[ignore = "needs SeaweedFS and a binary with the feature `s3`: `just all` runs it"]
fn a_part_that_stalls_for_over_three_minutes_is_sent_again() {
    let directory = directory_with_key("offsite-stall");
    let (_server, address) = start_seaweedfs(&directory);
    let (proxy, parts) = stalling_proxy(address);
    // By default, the S3 client retries only within 180 seconds of the first attempt.
    let node = loaded(node_with_bucket(&directory, &proxy, "n1", "1d").env("AWS_TIMEOUT", "185s"));
    let [stalled, repeated] = [(); 2].map(|()| parts.recv_timeout(Duration::from_secs(240)).unwrap());
    assert_eq!(stalled, repeated, "the same upload continues");
    wait_until(|| list(&node).iter().any(|backup| backup.location.is_some()));
}

#[test]
#[ignore = "needs SeaweedFS and a binary with the feature `s3`: `just all` runs it"]
fn scheduled_backups_are_copied_to_s3_pruned_there_and_restored_from_there() {
    let directory = directory_with_key("offsite");
    let (_server, address) = start_seaweedfs(&directory);
    let command = |name, every| node_with_bucket(&directory, &address, name, every);
    let copies =
        |node: &Running| Vec::from_iter(list(node).into_iter().filter(|backup| backup.location.is_some()));

    let node = loaded(&mut command("old", "2"));
    // Incompressible, and larger than one part of an upload.
    let mut random = mnemon_testkit::Seed::of("offsite").random(0);
    let value = Vec::from_iter((0..5_000_000).flat_map(|_| (random.below(1 << 32) as u32).to_le_bytes()));
    let connect = |node: &Running| crate::crash::connect(node.address()).unwrap();
    redis::cmd("SET").arg("large").arg(&value).exec(&mut connect(&node)).unwrap();
    let mut seen = BTreeSet::new();
    wait_until(|| {
        seen.extend(
            copies(&node).into_iter().filter(|copy| copy.bytes > value.len() as u64).map(|copy| copy.name),
        );
        seen.len() >= 3 && copies(&node).len() == 2
    });
    node.stop();

    let node = loaded(&mut command("new", "0"));
    wait_until(|| crate::cluster::is_ready(&node));
    done(&node, &["ctl", "restore", &copies(&node).pop().unwrap().name]);
    assert!(redis::cmd("GET").arg("large").query::<Vec<u8>>(&mut connect(&node)).unwrap() == value);
    refused(&node, &["ctl", "restore", "unknown"], "NOBACKUP");

    let denied = loaded(command("denied", "60").env("AWS_SECRET_ACCESS_KEY", "wrong"));
    wait_until(|| done(&denied, &["ctl", "alarms"]).contains("the object store failed"));
}

#[test]
#[ignore = "needs SeaweedFS and a binary with the feature `s3`: `just all` runs it"]
fn a_new_cluster_restores_a_moment_from_the_archive_in_s3() {
    let directory = directory_with_key("offsite-archive");
    let (_server, address) = start_seaweedfs(&directory);
    let start = |name| {
        let node = loaded(node_with_bucket(&directory, &address, name, "1d").arg("--archive"));
        wait_until(|| crate::cluster::is_ready(&node));
        node
    };
    let (old, new, tables) = (start("old"), start("new"), ["all", "local"]);
    let mut client = old.connect();
    tables.iter().for_each(|table| client.ask(&format!("T.CREATE {table} COPIES {table}"), "+OK\r\n"));
    wait_until(|| crate::history::archived(&directory.join("old/backups/archive"), "base") >= tables.len());
    tables.iter().for_each(|table| client.ask(&format!("T.WRITE {table} [1,1]"), "+OK\r\n"));
    let versions = done(&old, &["ctl", "versions", "local", "1"]);
    let moment = versions.lines().last().and_then(|line| line.split(' ').next()).unwrap();
    wait_until(|| {
        finished(
            binary()
                .args(["ctl", "restore", "--at", moment, "--tables", "all,local", "--dry-run"])
                .env("MNEMON_CONNECT_HTTP", new.http()),
        )
        .status
        .success()
    });
    old.stop();

    done(&new, &["ctl", "restore", "--at", moment]);
    tables.iter().for_each(|table| new.connect().ask(&format!("T.DELETEOBJECT {table} [1,1]"), ":1\r\n"));
}
