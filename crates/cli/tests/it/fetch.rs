//! `mnemon fetch`: cached responses are shared between clients.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_testkit::free_address;

use crate::cluster::Cluster;
use crate::data::place;
use crate::http::request;
use crate::process::{Running, binary, binary_on, finished, wait_until};

/// A server that answers every request with its path, and counts them.
fn origin() -> (SocketAddr, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let (address, hits) = (listener.local_addr().expect("it is bound"), Arc::new(AtomicUsize::new(0)));
    let count = hits.clone();
    std::thread::spawn(move || {
        let mut silent = Vec::new();
        for mut socket in listener.incoming().flatten() {
            let (mut request, mut piece) = (Vec::new(), [0; 1024]);
            while !request.ends_with(b"\r\n\r\n") {
                match socket.read(&mut piece) {
                    Ok(count) if count > 0 => request.extend_from_slice(&piece[..count]),
                    _ => break,
                }
            }
            let hit = count.fetch_add(1, Ordering::SeqCst);
            let text = String::from_utf8_lossy(&request);
            let path = text.split(' ').nth(1).unwrap_or_default();
            if path == "/silent-once" && hit == 0 {
                silent.push(socket);
                continue;
            }
            let status = if path == "/gone" { "410 Gone" } else { "200 OK" };
            let extra = match path {
                "/cookie" => "set-cookie: s=1\r\n",
                "/brotli" => "content-encoding: br\r\n",
                _ => "",
            };
            let kept = if path == "/stale" { "max-age=0, stale-while-revalidate=600" } else { "max-age=600" };
            let path = if path == "/stale" { &hit.to_string() } else { path };
            let head = format!("connection: close\r\ncache-control: {kept}\r\ncontent-length");
            drop(write!(socket, "HTTP/1.1 {status}\r\n{extra}{head}: {}\r\n\r\n{path}", path.len()));
        }
    });
    (address, hits)
}

fn fetch(cache: &Path, arguments: &[&str]) -> Command {
    let mut command = binary();
    command.env("XDG_CACHE_HOME", cache).arg("fetch").args(arguments);
    command
}

/// The number of output lines with this cache status.
fn count(output: &Output, what: &str) -> usize {
    assert!(output.status.success(), "{output:?}");
    let rows: serde_json::Value = serde_json::from_slice(&output.stdout).expect("it is JSON");
    rows.as_array().expect("a list").iter().filter(|row| row["cache"] == what).count()
}

#[test]
fn cached_responses_persist_across_runs() {
    let (address, hits) = origin();
    let place = place("fetch");
    let list = place.join("list");
    // Use CRLF line endings, as a spreadsheet export from another system does.
    let urls: String = (0..100).map(|number| format!("http://{address}/{number}\r\n")).collect();
    std::fs::create_dir_all(&place).expect("it can be made");
    std::fs::write(&list, format!("\u{feff}# all of them\r\n\r\n{urls}")).expect("it can be written");
    let (from, save) = (list.to_str().expect("a plain path"), place.join("bodies"));
    let arguments = ["--from", from, "-o", "json", "--save", save.to_str().expect("a plain path")];
    assert_eq!(count(&finished(&mut fetch(&place, &arguments)), "miss"), 100);
    assert_eq!(count(&finished(&mut fetch(&place, &arguments)), "hit"), 100);
    assert_eq!(hits.load(Ordering::SeqCst), 100);
    assert_eq!(std::fs::read(save.join("0008-7")).expect("it was saved"), b"/7");

    let (good, gone) = (format!("http://{address}/1"), format!("http://{address}/gone"));
    let shown = finished(&mut fetch(&place, &[&good, &gone, "--strategy", "in-order"]));
    assert_eq!(shown.status.code(), Some(1), "one has failed");
    let text = String::from_utf8(shown.stdout).expect("text");
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[1].contains("/1 ") && lines[1].ends_with("hit"), "{text}");
    assert!(lines[2].contains("410") && lines[2].ends_with("returned status 410"), "{text}");
}

#[test]
fn a_stale_answer_is_refreshed_before_the_command_ends() {
    let (url, place) = (format!("http://{}/stale", origin().0), place("fetch-stale"));
    let save = place.join("bodies");
    for (cache, body) in [("miss", b"0"), ("stale", b"0"), ("stale", b"1")] {
        let arguments = [&url, "-o", "json", "--save", save.to_str().expect("a plain path")];
        assert_eq!(count(&finished(&mut fetch(&place, &arguments)), cache), 1);
        assert_eq!(std::fs::read(save.join("0001-stale")).expect("it was saved"), body);
    }
}

#[test]
fn cached_responses_are_shared_between_nodes() {
    let (address, hits) = origin();
    let mut cluster = Cluster::found("fetch-cluster", &["--default-copies", "all"]);
    let second = cluster.join();
    let urls: Vec<String> = (0..20).map(|number| format!("http://{address}/{number}")).collect();
    for (node, expected) in [(0, "miss"), (second, "hit")] {
        let through = cluster.node(node).address().to_string();
        let mut arguments: Vec<&str> = urls.iter().map(String::as_str).collect();
        arguments.extend(["--connect", &through, "-o", "json"]);
        assert_eq!(count(&finished(&mut fetch(&cluster.data(0), &arguments)), expected), 20);
    }
    assert_eq!(hits.load(Ordering::SeqCst), 20);
    cluster.kill(second);
    let refused = finished(&mut fetch(&cluster.data(0), &[&urls[0], "--connect", "127.0.0.1:1"]));
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn responses_are_cached_in_the_selected_store() {
    let (address, hits) = origin();
    let place = place("fetch-stores");
    let url = format!("http://{address}/a");
    for store in ["process", "local"] {
        let arguments = [&url, "--store", store, "--repeat", "2", "-o", "json"];
        assert_eq!(count(&finished(&mut fetch(&place, &arguments)), "hit"), 1, "{store}");
    }
    let refused = |arguments: &[&str]| {
        let refused = finished(&mut fetch(&place, &[&[url.as_str()][..], arguments].concat()));
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        String::from_utf8(refused.stderr).expect("text")
    };
    let unknown = refused(&["--store", "redis"]);
    for store in ["process", "local", "disc", "replicated", "replicated-disc", "eventual", "partitioned"] {
        assert!(unknown.contains(store), "{unknown}");
    }
    assert!(refused(&["--store", "partitioned"]).contains("--connect"));

    let flags = ["--fetch-private-host", "127.0.0.1", "--fetch-store", "partitioned"];
    let mut cluster = Cluster::found("fetch-stores-cluster", &flags);
    cluster.flags = flags.map(str::to_owned).to_vec();
    let second = cluster.join();
    for store in ["local", "disc", "replicated", "replicated-disc", "eventual", "partitioned"] {
        hits.store(0, Ordering::SeqCst);
        let other = if store.starts_with("replicated") || store == "partitioned" { second } else { 0 };
        for (node, expected) in [(0, "miss"), (other, "hit")] {
            let through = cluster.node(node).address().to_string();
            let url = format!("{url}?{store}");
            let arguments = [&url, "--connect", &through, "--store", store, "-o", "json"];
            assert_eq!(count(&finished(&mut fetch(&place, &arguments)), expected), 1, "{store}");
        }
        assert_eq!(hits.load(Ordering::SeqCst), 1, "{store}");
    }
    // Responses cached by the command are available to the clients of all nodes.
    let through_node = format!("GET /api/v1/fetch?url=http%3A%2F%2F{address}%2Fa%3Fpartitioned");
    wait_until(|| {
        request(cluster.node(second), &through_node, &[], "").contains("cache-status: mnemon; hit\r\n")
    });
    let alone = finished(binary().args(["serve", "--fetch-private-host", "a", "--fetch-store", "eventual"]));
    assert!(String::from_utf8_lossy(&alone.stderr).contains("--cluster"), "{alone:?}");
}

#[test]
fn http_clients_fetch_through_a_node_from_the_hosts_that_it_allows() {
    let (address, hits) = origin();
    let data = place("fetch-endpoint");
    let (proxy, proxied) = origin();
    let node = Running::start(
        binary_on(&data)
            .env("http_proxy", format!("http://{proxy}"))
            .env("no_proxy", "")
            .env("NO_PROXY", "")
            .args([
                "--http",
                "127.0.0.1:0",
                "--fetch-host",
                "localhost",
                "--fetch-private-host",
                "127.0.0.1",
            ]),
    );
    let get = |url: &str| request(&node, &format!("GET /api/v1/fetch?url={url}"), &[], "");
    let url = format!("http%3A%2F%2F{address}%2Fa%3Fb=1");
    let first = get(&url);
    assert!(first.starts_with("HTTP/1.1 200") && first.ends_with("\r\n\r\n/a?b=1"), "{first}");
    assert!(first.contains("cache-status: mnemon; fwd=miss\r\n"), "{first}");
    assert!(first.contains("content-security-policy: default-src 'none'; sandbox\r\n"), "{first}");
    assert!(first.contains("x-content-type-options: nosniff\r\n"), "{first}");
    assert!(first.contains("content-disposition: attachment"), "{first}");
    assert_eq!(proxied.load(Ordering::SeqCst), 0, "the proxy of the environment is not used");
    let second = get(&url);
    assert!(second.contains("cache-status: mnemon; hit\r\n") && second.contains("\r\nage: "), "{second}");
    let through = node.address().to_string();
    let arguments = [&format!("http://{address}/a?b=1"), "--connect", &through, "-o", "json"];
    assert_eq!(count(&finished(&mut fetch(&data, &arguments)), "hit"), 1, "the command finds the same");
    assert_eq!(hits.load(Ordering::SeqCst), 1);
    assert!(!get(&format!("http://{address}/cookie")).contains("set-cookie"));

    let port = address.port();
    for (url, status, cause) in [
        (format!("http://localhost:{port}/"), 403, "private network"),
        ("http://127.0.0.2/".to_owned(), 403, "not an allowed host"),
        (format!("http://{address}/gone"), 502, "returned status 410"),
        (format!("http://{address}/a?b=1&c=2"), 400, "percent-encoded"),
        ("file:///etc/passwd".to_owned(), 400, "only http and https"),
    ] {
        let refused = get(&url);
        assert!(refused.starts_with(&format!("HTTP/1.1 {status}")) && refused.contains(cause), "{refused}");
    }

    let node = Running::start(binary_on(&place("fetch-closed")).args(["--http", "127.0.0.1:0"]));
    let refused = request(&node, &format!("GET /api/v1/fetch?url={url}"), &[], "");
    assert!(refused.starts_with("HTTP/1.1 404") && refused.contains("--fetch-host"), "{refused}");
}

#[test]
fn a_node_forwards_the_content_encoding_of_an_undecoded_body() {
    let flags = ["--http", "127.0.0.1:0", "--fetch-private-host", "127.0.0.1"];
    let node = Running::start(binary_on(&place("fetch-coding")).args(flags));
    let response = request(&node, &format!("GET /api/v1/fetch?url=http://{}/brotli", origin().0), &[], "");
    assert!(response.contains("content-encoding: br\r\n"), "{response}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn another_node_takes_over_a_fetch_from_a_killed_node() {
    let (address, hits) = origin();
    let flags = ["--fetch-private-host", "127.0.0.1"];
    let mut cluster = Cluster::found("fetch-dies", &[&flags[..], &["--default-copies", "all"]].concat());
    cluster.flags = flags.map(str::to_owned).to_vec();
    let (second, third) = (cluster.join(), cluster.join());
    let line = format!("GET /api/v1/fetch?url=http%3A%2F%2F{address}%2Fsilent-once HTTP/1.1");
    let ask = |at: usize| {
        let mut socket =
            TcpStream::connect(cluster.node(at).http().replace("http://", "")).expect("it listens");
        write!(socket, "{line}\r\nhost: localhost\r\nconnection: close\r\n\r\n").expect("it reads");
        socket
    };
    let dying = ask(0);
    wait_until(|| hits.load(Ordering::SeqCst) == 1);
    let waiting = [ask(second), ask(third)];
    cluster.kill(0);
    drop(dying);
    for mut socket in waiting {
        let mut answer = String::new();
        socket.read_to_string(&mut answer).expect("it answers");
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("\r\n\r\n/silent-once"), "{answer}");
    }
    assert_eq!(hits.load(Ordering::SeqCst), 2, "one of the two has asked for both");
}

#[test]
fn a_redis_channel_invalidates_cached_responses() {
    let (address, hits) = origin();
    let port = free_address().port();
    let redis = format!("redis://127.0.0.1:{port}");
    let node = Running::start(binary_on(&place("fetch-follow")).args([
        "--http",
        "127.0.0.1:0",
        "--fetch-private-host",
        "127.0.0.1",
        "--fetch-follow",
        &redis,
    ]));
    // The node retries until the publisher is up. Any server with channels works, including a Mnemon node.
    let publisher = Running::start(binary_on(&place("fetch-publisher")).args([
        "--http",
        "off",
        "--resp",
        &format!("127.0.0.1:{port}"),
    ]));
    let mut client = crate::crash::connect(publisher.address()).expect("it listens");
    let url = format!("http://{address}/a");
    let mut publish = |message: &str| -> usize {
        redis::cmd("PUBLISH").arg("http_cache").arg(message).query(&mut client).expect("it answers")
    };
    wait_until(|| publish("nothing") == 1);
    let get = || request(&node, &format!("GET /api/v1/fetch?url={url}"), &[], "");
    // The first invalidation may come from connecting, which clears the whole cache.
    for _ in 0..2 {
        wait_until(|| get().contains("mnemon; hit"));
        assert_eq!(publish(&url), 1);
        wait_until(|| get().contains("fwd=miss"));
    }
    assert!(hits.load(Ordering::SeqCst) >= 3);

    let refused = finished(binary().args(["serve", "--fetch-follow", "redis://u:secret@h"]));
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && text.contains("--fetch-host"), "{text}");
}

#[test]
fn fetch_fails_if_the_node_cannot_cache_responses() {
    let url = format!("http://{}/a", origin().0);
    let node = Running::start(binary().args([
        "--resp",
        "127.0.0.1:0",
        "--password",
        "pw",
        "--user",
        "ada:pw:rw:users",
    ]));
    let through = node.address().to_string();
    let check = |flags: &[&str], status, cause| {
        let output = finished(binary().args(["fetch", &url, "--connect", &through]).args(flags));
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(cause), "{output:?}");
    };
    check(&[], 2, "MNEMON_PASSWORD");
    check(&["--password=wrong"], 2, "WRONGPASS");
    check(&["--password=pw", "--store", "process"], 2, "remove --connect");
    check(&["--password=pw", "--store", "disc"], 2, "nothing was fetched");
    check(&["--password=pw", "--user", "ada"], 1, "NOPERM");
    check(&["--password=pw"], 0, "");
    drop(node);
    check(&[], 2, "MNEMON_CONNECT\n");
}

#[test]
fn a_concurrent_fetch_reports_that_the_cache_is_in_use() {
    let (address, hits) = origin();
    let place = place("fetch-twice");
    let _first = Running::spawn(&mut fetch(&place, &[&format!("http://{address}/silent-once")]));
    wait_until(|| hits.load(Ordering::SeqCst) == 1);
    let second = finished(&mut fetch(&place, &[&format!("http://{address}/a"), "-o", "json"]));
    assert_eq!(count(&second, "miss"), 1);
    assert!(String::from_utf8_lossy(&second.stderr).contains("another `mnemon fetch`"), "{second:?}");
}
