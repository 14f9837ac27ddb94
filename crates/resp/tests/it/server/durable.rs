//! Replies that must wait until their data is durable.

use std::sync::mpsc::{Receiver, Sender, channel};

use mnemon_disc::log::Workers;
use mnemon_disc::testing::{Fault, FaultyDisc};
use mnemon_resp::protocol::Reply;
use mnemon_resp::{Server, ServerConfig};
use mnemon_store::SystemClock;
use mnemon_store::clock::Clock;
use parking_lot::Mutex;

use crate::client::Client;
use crate::disc::recover;

/// A clock that blocks queries on blocking threads. Each query signals its arrival and waits to be released.
struct Gate {
    arrived: Sender<()>,
    opened: Mutex<Receiver<()>>,
}

impl Clock for Gate {
    fn now_ms(&self) -> u64 {
        if std::thread::current().name().is_some_and(|name| name.ends_with("-query")) {
            // Ignore channel errors, which only mean that the test has ended.
            let _ = self.arrived.send(());
            let _ = self.opened.lock().recv();
        }
        SystemClock.now_ms()
    }
}

/// A server with a new data directory on this disk.
fn serve_on(disc: &FaultyDisc, clock: Gate) -> (Server, Workers) {
    let (catalog, loading, workers) = recover(disc, Box::new(clock));
    catalog.load(loading, |_| ()).unwrap();
    let config = ServerConfig { addr: ([127, 0, 0, 1], 0).into(), ..ServerConfig::default() };
    (Server::bind(config, catalog).unwrap(), workers)
}

#[test]
fn a_slow_query_returns_only_durable_rows() {
    let disc = FaultyDisc::new();
    let ((arrived, query_arrived), (open, opened)) = (channel(), channel());
    let (server, _workers) = serve_on(&disc, Gate { arrived, opened: Mutex::new(opened) });
    let [mut writer, mut reader] = [(); 2].map(|()| Client::connect(server.local_addr()));
    assert_eq!(writer.say("T.CREATE t ATTRS id STORAGE disc DURABILITY commit"), Reply::OK);
    // The row has a TTL, so a query that reads the row then reads the clock, where `Gate` blocks it.
    assert_eq!(writer.say("T.WRITE t {\"id\":1} TTL 1000000"), Reply::OK);
    reader.send_bytes(b"*3\r\n$7\r\nT.MATCH\r\n$1\r\nt\r\n$2\r\n{}\r\n");
    // All earlier writes are durable, so the query had nothing to wait for at the start.
    query_arrived.recv().unwrap();
    disc.fail_at(disc.steps(), Fault::Stop);
    let Reply::Error(refused) = writer.say("T.WRITE t {\"id\":2}") else { panic!("it was kept") };
    assert!(refused.starts_with("OUTCOMEUNKNOWN "), "{refused}");
    drop(open);
    let answer = String::from_utf8(reader.rest()).unwrap();
    assert!(answer.starts_with("-OUTCOMEUNKNOWN "), "{answer}");
}
