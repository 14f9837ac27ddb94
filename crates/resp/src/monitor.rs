//! `MONITOR`: sends the commands of this node's clients to the clients that have asked for them.
//!
//! A monitor has the output limits of a subscriber, so one that falls behind is disconnected.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::Mutex;

use crate::client::Client;
use crate::client_handle::ClientHandle;
use crate::command::{Command, flag};
use crate::protocol::Args;
use crate::slowlog;

/// The monitoring clients, by ID.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    is_any: AtomicBool,
    clients: Mutex<BTreeMap<u64, Arc<ClientHandle>>>,
}

impl Monitors {
    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Relaxed)
    }

    pub(crate) fn has(&self, client: u64) -> bool {
        self.is_any() && self.clients.lock().contains_key(&client)
    }

    pub(crate) fn set(&self, client: &Arc<ClientHandle>, is_monitor: bool) {
        let mut clients = self.clients.lock();
        if is_monitor {
            clients.insert(client.id, client.clone());
        } else {
            clients.remove(&client.id);
        }
        self.is_any.store(!clients.is_empty(), Relaxed);
    }

    /// Reports a command in the format of Redis, which also omits administrative commands.
    pub(crate) fn publish(&self, client: &Client, command: &Command, args: Args<'_>) {
        if !self.is_any() || command.has(flag::ADMIN) {
            return;
        }
        let (host, peer) = (client.host(), &client.handle.peer);
        let (now_us, database) = (host.now_us(), client.transaction.planned_database(&client.executor));
        let mut line = format!("+{}.{:06} [{database} {peer}]", now_us / 1_000_000, now_us % 1_000_000);
        for arg in slowlog::shorten(args).as_args().iter() {
            line.push(' ');
            quote(arg, &mut line);
        }
        let (message, limit) = (Arc::from((line + "\r\n").into_bytes()), host.bounds().output_pubsub);
        let clients: Vec<_> = self.clients.lock().values().cloned().collect();
        for client in clients.iter().filter(|client| client.deliver(&message, limit, host.heartbeat_ms())) {
            client.wake();
        }
    }
}

/// A command on one line. Arguments are quoted only if necessary.
pub(crate) fn command_line(args: Args<'_>) -> String {
    let word = |arg: &[u8]| match std::str::from_utf8(arg) {
        Ok(text) if !text.is_empty() && !text.contains(|of: char| of.is_whitespace() || of.is_control()) => {
            text.to_owned()
        }
        Ok(text) => format!("{text:?}"),
        Err(_) => format!("\"{}\"", arg.escape_ascii()),
    };
    args.iter().map(word).collect::<Vec<_>>().join(" ")
}

fn quote(arg: &[u8], line: &mut String) {
    line.push('"');
    for byte in arg {
        match byte {
            b'\'' => line.push('\''),
            // Writing to a string cannot fail.
            _ => _ = write!(line, "{}", byte.escape_ascii()),
        }
    }
    line.push('"');
}
