//! Passive connections: channel subscribers and idle clients.
//!
//! One thread reads for all of them, which leaves the other CPUs to the servers under test.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::connections::{connect, read, runtime, write};
use crate::error::Error;

/// The channel that subscribers listen to.
pub(crate) const CHANNEL: &str = "news";
/// The published payload.
pub(crate) const MESSAGE: [u8; 40] = [b'm'; 40];

/// The timeout for the whole run.
const LIMIT: Duration = Duration::from_secs(120);

/// Subscribers that wait for a number of messages.
pub(crate) struct Subscribers {
    thread: JoinHandle<Result<(), Error>>,
}

impl Subscribers {
    /// Subscribes `subscribers` clients and returns when all subscriptions are confirmed.
    ///
    /// # Errors
    /// Fails if a client cannot connect or subscribe.
    pub(crate) fn connect_all(port: u16, subscribers: u64, messages: u64) -> Result<Self, Error> {
        let runtime = runtime(port)?;
        let clients = runtime.block_on(async {
            let mut clients = Vec::new();
            for _ in 0..subscribers {
                clients.push(subscribe(port).await?);
            }
            Ok::<_, Error>(clients)
        })?;
        let whole = frame().len() as u64 * messages;
        Ok(Self { thread: std::thread::spawn(move || runtime.block_on(listen(port, clients, whole))) })
    }

    /// Waits until every subscriber has received every message.
    ///
    /// # Errors
    /// Fails if a connection breaks or the messages do not arrive in time.
    pub(crate) fn wait(self) -> Result<(), Error> {
        self.thread.join().unwrap_or_else(|_| Err(Error::Embedded("a subscriber panicked".to_owned())))
    }
}

/// The RESP2 encoding of a message.
fn frame() -> Vec<u8> {
    let head = format!("*3\r\n$7\r\nmessage\r\n${}\r\n{CHANNEL}\r\n${}\r\n", CHANNEL.len(), MESSAGE.len());
    [head.as_bytes(), &MESSAGE, b"\r\n"].concat()
}

async fn subscribe(port: u16) -> Result<TcpStream, Error> {
    let failed = |source| Error::Network { port, what: "cannot subscribe", source };
    let stream = connect(port).await?;
    let request = format!("*2\r\n$9\r\nSUBSCRIBE\r\n${}\r\n{CHANNEL}\r\n", CHANNEL.len());
    write(&stream, request.as_bytes()).await.map_err(failed)?;
    let answer = format!("*3\r\n$9\r\nsubscribe\r\n${}\r\n{CHANNEL}\r\n:1\r\n", CHANNEL.len());
    let got = read(&stream, answer.len() as u64).await.map_err(failed)?;
    if got == answer.as_bytes() {
        return Ok(stream);
    }
    let reply = String::from_utf8_lossy(&got).into_owned();
    Err(Error::Reply { port, request: "SUBSCRIBE", expected: "a confirmation", reply })
}

async fn listen(port: u16, clients: Vec<TcpStream>, whole: u64) -> Result<(), Error> {
    let failed = |source| Error::Network { port, what: "a subscriber missed messages", source };
    let last = frame();
    let mut reading = JoinSet::new();
    for client in clients {
        let last = last.clone();
        reading.spawn(async move {
            let end = read(&client, whole).await?;
            // All expected bytes have arrived, so the last read must end at a message boundary.
            let tail = end.len().min(last.len());
            if end.ends_with(last.get(last.len() - tail..).unwrap_or_default()) {
                Ok(())
            } else {
                Err(io::Error::from(io::ErrorKind::InvalidData))
            }
        });
    }
    let all = async {
        while let Some(ended) = reading.join_next().await {
            ended.map_err(|stopped| failed(io::Error::other(stopped)))?.map_err(failed)?;
        }
        Ok(())
    };
    tokio::time::timeout(LIMIT, all).await.unwrap_or_else(|_| Err(failed(io::ErrorKind::TimedOut.into())))
}

/// Connections that stay idle until they are dropped.
pub(crate) struct Idle {
    // Dropped first, because the streams belong to the runtime.
    _streams: Vec<TcpStream>,
    _runtime: Runtime,
}

impl Idle {
    /// Opens `count` connections. Each completes a `PING`, which ensures that the server has accepted it.
    ///
    /// # Errors
    /// Fails if a connection cannot be opened, for example because the file descriptor limit is too low.
    pub(crate) fn open(port: u16, count: u64) -> Result<Self, Error> {
        let runtime = runtime(port)?;
        let failed = |source| Error::Network { port, what: "cannot open an idle connection", source };
        let streams = runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..count {
                let stream = connect(port).await?;
                write(&stream, b"*1\r\n$4\r\nPING\r\n").await.map_err(failed)?;
                read(&stream, 7).await.map_err(failed)?;
                streams.push(stream);
            }
            Ok::<_, Error>(streams)
        })?;
        Ok(Self { _streams: streams, _runtime: runtime })
    }
}
