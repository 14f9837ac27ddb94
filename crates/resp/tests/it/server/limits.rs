//! Limits: connections, buffers, addresses in use.

use std::sync::Arc;
use std::time::Duration;

use mnemon_resp::protocol::{Reply, writer};
use mnemon_resp::{RespError, Server, ServerConfig};
use mnemon_store::SystemClock;
use mnemon_table::Catalog;

use super::hostile::until;
use crate::client::{Client, serve};

#[test]
fn an_address_in_use_is_named() {
    let server = serve(|_| {});
    let config = ServerConfig { addr: server.local_addr(), ..ServerConfig::default() };
    let refused = Server::bind(config, Arc::new(Catalog::local(Box::new(SystemClock)))).unwrap_err();
    assert!(matches!(refused, RespError::Bind { .. }));
    assert!(refused.to_string().contains(&server.local_addr().to_string()), "{refused}");
}

#[test]
fn joins_leave_threads_for_other_work_and_stop_when_their_clients_leave() {
    let server = serve(|config| config.threads = 1);
    let mut client = Client::connect(server.local_addr());
    assert_eq!(client.say("T.CREATE orders ATTRS id:int,country"), Reply::OK);
    for id in 0..3000 {
        assert!(!matches!(
            client.say(&format!(r#"T.WRITE orders {{"id":{id},"country":"nl"}}"#)),
            Reply::Error(_)
        ));
    }
    let pairs = "T.JOIN orders AS a JOIN orders AS b ON a.country=b.country";
    let endless = format!("{pairs} JOIN orders AS c ON a.country=c.country SELECT sum(c.id)\r\n");
    let mut impatient = [(); 4].map(|()| Client::connect(server.local_addr()));
    impatient.iter_mut().for_each(|client| client.send_bytes(endless.as_bytes()));
    let has = |client: &mut Client, line| matches!(client.say("INFO clients"), Reply::Bulk(text) if String::from_utf8_lossy(&text).contains(line));
    until("the joins run", || has(&mut client, "blocked_clients:4\r\n"));
    assert_eq!(client.say(r#"T.MATCH orders {"country":"be"}"#), Reply::Array(Vec::new()));
    let script = "for i = 1, 3000 do redis.call('INCR', 'k') end return 1";
    assert_eq!(client.call(&["EVAL", script, "0"]), Reply::Int(1));
    assert!(has(&mut client, "blocked_clients:4\r\n"));

    drop(impatient);
    let short = "T.JOIN orders AS a JOIN orders AS b ON a.id=b.id SELECT sum(b.id)";
    assert!(matches!(client.say(short), Reply::Array(_)));
}

#[test]
fn clients_above_maxclients_get_an_error_and_are_closed() {
    let server = serve(|config| config.bounds.max_clients = 2);
    let mut clients: Vec<Client> = (0..2).map(|_| Client::connect(server.local_addr())).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.say("PING"), Reply::simple("PONG")));
    let refused = Client::connect(server.local_addr()).rest();
    assert_eq!(refused, b"-ERR max number of clients reached\r\n");
    assert_eq!(server.host().stats().totals().rejected, 1);
    assert_eq!(clients[0].say("QUIT"), Reply::OK);
    assert_eq!(clients[0].rest(), b"");
    // The slot is released once the server notices the close. Until then new clients are rejected.
    loop {
        let mut next = Client::connect(server.local_addr());
        next.send(&["PING"]);
        if next.rest_starts_with(b"+PONG\r\n") {
            break;
        }
    }
}

#[test]
fn a_client_that_reads_nothing_is_not_read_from_for_ever() {
    let server = serve(|_| {});
    let mut reader = Client::connect(server.local_addr());
    assert_eq!(reader.call(&[b"SET", &b"k"[..], &vec![b'v'; 1 << 20]]), Reply::OK);
    let mut bytes = Vec::new();
    (0..1_000).for_each(|_| writer::write_command(&mut bytes, ["GET", "k"]));
    let mut lazy = Client::connect(server.local_addr());
    lazy.send_bytes(&bytes);
    // Replying to all 1,000 `GET`s would take 1 GiB. Check that the server has written far less.
    assert_eq!(reader.say("PING"), Reply::simple("PONG"));
    let before = server.host().stats().totals();
    assert!(before.bytes_out < 64 << 20, "{before:?}");
    for _ in 0..1_000 {
        assert!(matches!(lazy.receive().0, Reply::Bulk(value) if value.len() == 1 << 20));
    }
}

#[test]
fn a_subscriber_that_does_not_read_is_cut_off() {
    let server = serve(|_| {});
    let mut subscriber = Client::connect(server.local_addr());
    assert!(matches!(subscriber.say("T.SUBSCRIBE db0"), Reply::Array(_)));
    let mut writer = Client::connect(server.local_addr());
    let value = vec![b'v'; 1 << 20];
    // The subscriber's thread skips the events that it is too slow to encode, so no number of writes is enough.
    until("the output overflows", || {
        assert_eq!(writer.call(&[b"SET", &b"k"[..], &value]), Reply::OK);
        server.host().stats().totals().overflowed > 0
    });
    assert_eq!(server.host().stats().totals().overflowed, 1);
    subscriber.stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    let rest = subscriber.rest();
    assert!(rest.len() < 64 << 20, "{}", rest.len());
    assert_eq!(writer.say("PING"), Reply::simple("PONG"));
}

#[test]
fn an_unauthenticated_client_cannot_send_large_requests() {
    let server = serve(|config| config.password = Some("secret".to_owned()));
    let mut stranger = Client::connect(server.local_addr());
    stranger.send_bytes(b"*11\r\n");
    assert_eq!(stranger.rest(), b"-ERR Protocol error: unauthenticated multibulk length\r\n");
    let mut friend = Client::connect(server.local_addr());
    assert_eq!(friend.say("AUTH secret"), Reply::OK);
    assert_eq!(friend.say("MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7"), Reply::OK);
}

#[test]
fn every_thread_gets_its_share_of_connections() {
    let server = serve(|config| config.threads = 2);
    let mut clients: Vec<Client> = (0..10).map(|_| Client::connect(server.local_addr())).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.say("SET k v"), Reply::OK));
    let totals = server.host().stats().totals();
    assert_eq!((totals.connected, totals.accepted), (10, 10));
    let named = std::fs::read_dir("/proc/self/task").map_or(0, |tasks| {
        let name = |task: std::io::Result<std::fs::DirEntry>| {
            std::fs::read_to_string(task.ok()?.path().join("comm")).ok()
        };
        tasks.filter_map(name).filter(|name| name.starts_with("resp-1")).count()
    });
    assert!(named > 0 || !cfg!(target_os = "linux"));
}
