//! Malicious or broken clients. The server must keep running with bounded memory.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use mnemon_resp::protocol::{Reply, writer};
use mnemon_resp::{ClientMemoryLimit, OutputLimit, Server};

use crate::client::{Client, is_closed, serve};

/// The timeout for awaited conditions, which is generous enough for a busy machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until `holds` returns true.
pub(super) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    #[expect(clippy::disallowed_methods, reason = "a deadline of the test, not a time of the server")]
    let now = Instant::now;
    let end = now() + TEST_TIMEOUT;
    while !holds() {
        assert!(now() < end, "timed out: {what}");
        std::thread::yield_now();
    }
}

fn is_alive(server: &Server) {
    assert_eq!(Client::connect(server.local_addr()).say("PING"), Reply::simple("PONG"));
}

/// The resident memory of this process in bytes; `None` if the operating system does not report it.
fn resident() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().strip_suffix("kB")?.trim().parse::<usize>().ok()? << 10)
}

/// Runs the current test in a new process, so that other tests do not affect its [`resident`] memory. Returns
/// `false` in that process.
fn has_passed_alone() -> bool {
    const ALONE: &str = "MNEMON_TEST_ALONE";
    if std::env::var_os(ALONE).is_some() {
        return false;
    }
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]).env(ALONE, "1");
    let output = String::from_utf8(test.stderr(Stdio::inherit()).output().unwrap().stdout).unwrap();
    assert!(output.contains("ok. 1 passed"), "{output}");
    true
}

#[test]
fn announced_lengths_use_no_memory() {
    if has_passed_alone() {
        return;
    }
    let server = serve(|_| {});
    is_alive(&server);
    let before = resident();
    let mut clients: Vec<Client> = (0..20).map(|_| Client::connect(server.local_addr())).collect();
    for client in &mut clients {
        client.send_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$419430400\r\n");
        client.send_bytes(&[b'x'; 100_000]);
    }
    until("all of it is read", || server.host().stats().totals().bytes_in > 20 * 100_000);
    is_alive(&server);
    if let (Some(before), Some(after)) = (before, resident()) {
        // Allocating the 20 announced values would take 8 GB.
        let grown = after.saturating_sub(before);
        println!("20 half-sent values of 400 MB: {grown} bytes of memory");
        assert!(grown < 1 << 30, "{grown}");
    }
}

/// Sends part of a 400 MB value, stopping early if the server closes the connection.
fn send_part(server: &Server, mebibytes: usize) -> TcpStream {
    let mut stream = TcpStream::connect(server.local_addr()).unwrap();
    stream.set_write_timeout(Some(TEST_TIMEOUT)).unwrap();
    stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    stream.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$419430400\r\n").unwrap();
    let part = vec![b'x'; 1 << 20];
    let _ = (0..mebibytes).try_for_each(|_| stream.write_all(&part));
    stream
}

#[test]
fn half_sent_requests_take_no_more_memory_than_all_clients_may() {
    const MAX: usize = 96 << 20;
    if has_passed_alone() {
        return;
    }
    let server = serve(|config| config.bounds.max_client_memory = ClientMemoryLimit::Bytes(MAX as u64));
    let mut bystander = Client::connect(server.local_addr());
    let before = resident();
    let mut most = 0;
    std::thread::scope(|scope| {
        // Each sender stays connected until the end.
        let senders: Vec<_> = (0..20).map(|_| scope.spawn(|| send_part(&server, 48))).collect();
        while !senders.iter().all(|sender| sender.is_finished()) {
            assert_eq!(bystander.say("PING"), Reply::simple("PONG"));
            most = most.max(resident().unwrap_or(0));
        }
    });
    let evicted = server.host().stats().totals().evicted;
    if let Some(before) = before {
        let grown = most.saturating_sub(before);
        println!(
            "20 values of 400 MB, 48 MB sent of each: {grown} bytes of memory, {evicted} clients sent away"
        );
        // The clients sent 960 MB in total.
        assert!(grown < 4 * MAX, "{grown}");
    }
    assert!(evicted >= 10, "{evicted}");
    // The last evicted clients may not have been closed yet.
    until("INFO reports all evicted clients", || {
        let evicted = server.host().stats().totals().evicted;
        let Reply::Bulk(info) = bystander.say("INFO stats") else { panic!("no text") };
        String::from_utf8_lossy(&info).contains(&format!("evicted_clients:{evicted}\r\n"))
    });
}

#[test]
fn a_no_evict_client_is_not_evicted() {
    let server = serve(|config| config.bounds.max_client_memory = ClientMemoryLimit::Bytes(4 << 20));
    let mut careful = Client::connect(server.local_addr());
    assert_eq!(careful.say("CLIENT NO-EVICT on"), Reply::OK);
    careful.send_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8388608\r\n");
    careful.send_bytes(&vec![b'x'; 8 << 20]);
    let mut careless = send_part(&server, 8);
    assert!(is_closed(&mut careless));
    until("it is counted", || server.host().stats().totals().evicted == 1);
    careful.send_bytes(b"\r\n");
    assert_eq!(careful.receive().0, Reply::OK);
}

#[test]
fn a_reader_that_never_reads_is_cut_off() {
    let server = serve(|config| config.bounds.write_timeout_s = 1);
    let mut writer = Client::connect(server.local_addr());
    assert_eq!(writer.call(&[b"SET", &b"k"[..], &vec![b'v'; 1 << 20]]), Reply::OK);
    let mut bytes = Vec::new();
    (0..1_000).for_each(|_| writer::write_command(&mut bytes, ["GET", "k"]));
    let mut lazy = Client::connect(server.local_addr());
    lazy.send_bytes(&bytes);
    until("the client is cut off", || server.host().stats().totals().stalled == 1);
    assert!(lazy.rest().len() < 64 << 20);
    assert_eq!(writer.say("PING"), Reply::simple("PONG"));
}

#[test]
fn a_subscriber_that_reads_no_messages_is_cut_off() {
    let server = serve(|config| {
        config.bounds.output_pubsub = OutputLimit { hard: 4 << 20, soft: 0, soft_seconds: 0 };
    });
    let mut listener = Client::connect(server.local_addr());
    assert!(matches!(listener.say("SUBSCRIBE c"), Reply::Array(_)));
    let mut speaker = Client::connect(server.local_addr());
    let text = vec![b'x'; 1 << 20];
    let mut heard = 1;
    for _ in 0..1_000 {
        let Reply::Int(receivers) = speaker.call(&[b"PUBLISH", &b"c"[..], &text]) else {
            panic!("no number")
        };
        heard = receivers;
        if heard == 0 {
            break;
        }
    }
    assert_eq!((heard, server.host().stats().totals().overflowed), (0, 1));
    assert!(listener.rest().len() < 64 << 20);
}

#[test]
fn a_reply_above_the_output_limit_is_not_encoded() {
    if has_passed_alone() {
        return;
    }
    let server = serve(|config| {
        config.bounds.output_normal = OutputLimit { hard: 8 << 20, soft: 0, soft_seconds: 0 };
    });
    let mut client = Client::connect(server.local_addr());
    assert_eq!(client.call(&[b"SET", &b"k"[..], &vec![b'v'; 1 << 20]]), Reply::OK);
    let before = resident();
    let mut all = vec!["MGET"];
    all.extend(std::iter::repeat_n("k", 100_000));
    client.send(&all);
    assert_eq!(client.rest(), b"");
    assert_eq!(server.host().stats().totals().overflowed, 1);
    if let (Some(before), Some(after)) = (before, resident()) {
        assert!(after.saturating_sub(before) < 1 << 30, "100 GB were asked for");
    }
    is_alive(&server);
}

#[test]
fn the_output_limit_does_not_discard_popped_elements() {
    let server = serve(|config| {
        config.bounds.output_normal = OutputLimit { hard: 1_000, soft: 0, soft_seconds: 0 };
    });
    let (mut client, element) = (Client::connect(server.local_addr()), "e".repeat(2_000));
    client.call(&["RPUSH", "list", &element, &element, &element]);
    let popped = Reply::Array(vec![Reply::bulk(element.as_str())]);
    assert_eq!(client.say("LPOP list 1"), popped);
    assert_eq!(client.call(&["EVAL", "return redis.call('LPOP', 'list', 1)", "0"]), popped);
    client.say("MULTI");
    client.say("LPOP list");
    assert_eq!(client.say("EXEC"), popped);
}

#[test]
fn a_pop_whose_reply_exceeds_the_memory_of_all_clients_removes_nothing() {
    let server = serve(|config| config.bounds.max_client_memory = ClientMemoryLimit::Bytes(200_000));
    let mut client = Client::connect(server.local_addr());
    for number in 0..30 {
        let element = format!("{number:10000}");
        client.call(&["RPUSH", "list", &element]);
        client.call(&["SADD", "set", &element]);
        client.call(&["ZADD", "ranks", "1", &element]);
    }
    let is_refused = |reply: Reply| matches!(reply, Reply::Error(text) if text.starts_with("TOOLARGE"));
    for pop in [
        "LPOP list 30",
        "RPOP list 99",
        "SPOP set 30",
        "ZPOPMAX ranks 30",
        "BLMPOP 0 2 none list RIGHT COUNT 30",
    ] {
        assert!(is_refused(client.say(pop)), "{pop}");
    }
    for queued in ["MULTI", "LPOP list 8", "ZMPOP 1 ranks MIN COUNT 8"] {
        client.say(queued);
    }
    assert!(is_refused(client.say("EXEC")));
    for count in ["LLEN list", "SCARD set", "ZCARD ranks"] {
        assert_eq!(client.say(count), Reply::Int(30));
    }
    assert!(matches!(client.say("LPOP list 8"), Reply::Array(elements) if elements.len() == 8));
}

#[test]
fn a_script_whose_reply_is_refused_pops_nothing() {
    let server = serve(|_| {});
    let mut client = Client::connect(server.local_addr());
    client.say("RPUSH list a b");
    let script = "local t = redis.call('LPOP', 'list', 2) for _ = 1, 200 do t = {t} end return t";
    let refused = client.call(&["EVAL", script, "0"]);
    assert!(matches!(&refused, Reply::Error(text) if text.contains("No writes were applied")), "{refused:?}");
    client.say("MULTI");
    client.call(&["EVAL", script, "0"]);
    assert_eq!(client.say("EXEC"), refused);
    assert_eq!(client.say("LLEN list"), Reply::Int(2));
}

#[test]
fn random_bytes_end_in_an_error_or_nothing() {
    let server = serve(|_| {});
    let mut state = 0x9E37_79B9_7F4A_7C15_u64;
    for _ in 0..200 {
        let bytes: Vec<u8> = (0..4_096)
            .map(|_| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                state.to_le_bytes()[7]
            })
            .collect();
        let mut client = Client::connect(server.local_addr());
        // The server may have closed already.
        let _ = client.stream.write_all(&bytes);
        let _ = client.stream.shutdown(std::net::Shutdown::Write);
        let rest = client.rest();
        assert!(rest.is_empty() || rest.starts_with(b"-ERR"), "{}", rest.escape_ascii());
    }
    is_alive(&server);
}

#[test]
fn idle_clients_are_closed_and_others_are_not() {
    let server = serve(|config| config.bounds.idle_timeout_s = 1);
    let mut listener = Client::connect(server.local_addr());
    assert!(matches!(listener.say("SUBSCRIBE c"), Reply::Array(_)));
    let mut idle = Client::connect(server.local_addr());
    assert_eq!(idle.say("PING"), Reply::simple("PONG"));
    assert_eq!(idle.rest(), b"", "closed without a word");
    assert_eq!(server.host().stats().totals().idle, 1);
    assert_eq!(listener.say("PING"), Reply::Array(vec![Reply::bulk("pong"), Reply::bulk("")]));
}

/// How many idle connections are opened.
const IDLE: usize = 10_000;
/// The environment variable that gives the child process the address to connect to.
const OTHER_END: &str = "MNEMON_TEST_OTHER_END";

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn ten_thousand_idle_connections_are_held() {
    // The client ends are in a separate process, so that each process needs one file descriptor per
    // connection.
    let needed = IDLE as u64 + 1_000;
    let limit = mnemon_testkit::raise_file_limit();
    if limit < needed {
        println!("skipped: this process may open only {limit} files, not {needed}");
        return;
    }
    let server = serve(|config| config.bounds.max_clients = IDLE + 100);
    let before = resident();
    let mut other_end = Command::new(std::env::current_exe().unwrap())
        .args(["--ignored", "--exact", "server::hostile::the_other_end_of_idle_connections"])
        .env(OTHER_END, server.local_addr().to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    // The timeout applies to each step, because connecting takes long on a busy machine.
    for count in (0..=IDLE).step_by(500) {
        until(&format!("{count} are accepted"), || server.host().stats().totals().connected >= count);
    }
    is_alive(&server);
    if let (Some(before), Some(after)) = (before, resident()) {
        println!("an idle connection takes {} bytes", after.saturating_sub(before) / IDLE);
    }
    let mut one = Client::connect(server.local_addr());
    let Reply::Bulk(text) = one.say("INFO clients") else { panic!("INFO answers text") };
    assert!(String::from_utf8_lossy(&text).contains("connected_clients:1000"));
    // The child exits when its standard input closes.
    drop(other_end.stdin.take());
    assert!(other_end.wait().unwrap().success());
    for count in (1..IDLE).step_by(500).rev() {
        until(&format!("at most {count} remain"), || server.host().stats().totals().connected <= count);
    }
}

#[test]
#[ignore = "the other end of a test, run by it in a process of its own"]
fn the_other_end_of_idle_connections() {
    let Ok(addr) = std::env::var(OTHER_END) else { return };
    let connect = |number: usize| {
        // Wait for the acceptor now and then. Each overflow of the listen queue delays the client by a second.
        if number.is_multiple_of(64) {
            assert_eq!(Client::connect(addr.parse().unwrap()).say("PING"), Reply::simple("PONG"));
        }
        TcpStream::connect(&addr).unwrap()
    };
    let clients: Vec<TcpStream> = (0..IDLE).map(connect).collect();
    std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
    drop(clients);
}
