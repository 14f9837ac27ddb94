//! etcd as a peer: three members, accessed through their JSON gateway over persistent connections.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use crate::clock::{self, Deadline};
use crate::command::{CommandLine, Running, find_program};
use crate::error::Error;
use crate::peer::Presence;
use crate::scratch::Scratch;
use crate::server::free_port;

const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum line length. A response without a value is shorter than this.
const LONGEST_LINE: u64 = 4_096;

/// The etcd executable.
pub(super) struct Etcd(PathBuf);

/// A running three-member etcd cluster.
pub(super) struct Members {
    members: Vec<(Running, u16)>,
    // Declared last, so that the members exit before their directory is removed.
    _scratch: Scratch,
}

impl Etcd {
    pub(super) fn find() -> Presence<Self> {
        match find_program("etcd") {
            Some(program) => Presence::Present(Self(program)),
            None => Presence::Absent("etcd is not in PATH".to_owned()),
        }
    }

    pub(super) fn start(&self) -> Result<Members, Error> {
        let scratch = Scratch::new("etcd")?;
        let names = ["m1", "m2", "m3"];
        let mut ports = Vec::new();
        for _ in names {
            ports.push((free_port()?, free_port()?));
        }
        let peers: Vec<String> = names
            .iter()
            .zip(&ports)
            .map(|(name, (_, peer))| format!("{name}=http://127.0.0.1:{peer}"))
            .collect();
        let mut members = Vec::new();
        for (name, (client, peer)) in names.iter().zip(&ports) {
            let (client_url, peer_url) =
                (format!("http://127.0.0.1:{client}"), format!("http://127.0.0.1:{peer}"));
            let data = scratch.path().join(name).to_string_lossy().into_owned();
            let arguments = [
                ["--name", name],
                ["--data-dir", &data],
                ["--listen-client-urls", &client_url],
                ["--advertise-client-urls", &client_url],
                ["--listen-peer-urls", &peer_url],
                ["--initial-advertise-peer-urls", &peer_url],
                ["--initial-cluster", &peers.join(",")],
                ["--log-level", "error"],
            ];
            let log = scratch.path().join(format!("{name}.log"));
            let command = CommandLine::new(&self.0, arguments.concat());
            members.push((Running(command.spawn(scratch.path(), &log)?), *client));
        }
        let members = Members { members, _scratch: scratch };
        members.wait()?;
        Ok(members)
    }
}

impl Members {
    /// Waits until some member acknowledges a write.
    pub(super) fn wait(&self) -> Result<(), Error> {
        let answered = Deadline::after(READY_TIMEOUT).wait_for(|| {
            let answers = |port: u16| Connection::open(port).and_then(|mut to| to.put("ready")).is_ok();
            Ok::<_, Error>(self.members.iter().any(|(_, port)| answers(*port)).then_some(()))
        })?;
        answered.ok_or_else(|| Error::Embedded("etcd did not acknowledge a write in time".to_owned()))
    }

    /// Acknowledged writes per second from `clients` clients of the first member.
    pub(super) fn rate(&self, clients: usize, phase: Duration) -> Result<f64, Error> {
        let port = self.members.first().map_or(0, |(_, port)| *port);
        let (done, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
        std::thread::scope(|scope| {
            for client in 0..clients {
                let (done, is_over) = (&done, &is_over);
                scope.spawn(move || {
                    let Ok(mut connection) = Connection::open(port) else { return };
                    while !is_over.load(Relaxed) && connection.put(&format!("key-{client}")).is_ok() {
                        done.fetch_add(1, Relaxed);
                    }
                });
            }
            let rest = |duration| {
                let until = clock::now() + duration;
                while clock::now() < until {
                    std::thread::park_timeout(until - clock::now());
                }
            };
            rest(phase / 10);
            let (began, before) = (clock::now(), done.load(Relaxed));
            rest(phase);
            let count = done.load(Relaxed) - before;
            is_over.store(true, Relaxed);
            Ok(count as f64 / began.elapsed().as_secs_f64())
        })
    }

    /// Kills the leader and returns the time until another member acknowledges a write.
    pub(super) fn outage(mut self) -> Result<Duration, Error> {
        let leader = self
            .members
            .iter()
            .position(|(_, port)| Connection::open(*port).is_ok_and(|mut to| to.is_leader()))
            .ok_or_else(|| Error::Embedded("the etcd cluster has no leader".to_owned()))?;
        drop(self.members.remove(leader));
        let began = clock::now();
        self.wait()?;
        Ok(began.elapsed())
    }
}

/// A connection to a member.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(port: u16) -> std::io::Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(2)))?;
        Ok(Self(BufReader::new(stream)))
    }

    fn put(&mut self, key: &str) -> std::io::Result<()> {
        // The gateway expects base64. Any text in the base64 alphabet works as a key.
        let body = format!(r#"{{"key":"{}","value":"{}"}}"#, padded(key), "dmFs".repeat(13));
        let answer = self.ask("/v3/kv/put", &body)?;
        if answer.contains("revision") { Ok(()) } else { Err(std::io::Error::other(answer)) }
    }

    fn is_leader(&mut self) -> bool {
        let Ok(status) = self.ask("/v3/maintenance/status", "{}") else { return false };
        let field = |name: &str| {
            let rest = status.split_once(&format!("\"{name}\":\""))?.1;
            rest.split_once('"').map(|(value, _)| value.to_owned())
        };
        field("member_id").is_some_and(|own| Some(own) == field("leader"))
    }

    fn ask(&mut self, path: &str, body: &str) -> std::io::Result<String> {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        self.0.get_mut().write_all(request.as_bytes())?;
        let mut length = 0;
        loop {
            let mut line = String::new();
            if (&mut self.0).take(LONGEST_LINE).read_line(&mut line)? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
            if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().unwrap_or(0);
            }
            if line == "\r\n" {
                break;
            }
        }
        let mut answer = vec![0; length];
        self.0.read_exact(&mut answer)?;
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }
}

/// Turns a text into valid base64 by replacing and padding characters.
fn padded(text: &str) -> String {
    let mut text = text.replace('-', "+");
    while !text.len().is_multiple_of(4) {
        text.push('A');
    }
    text
}
