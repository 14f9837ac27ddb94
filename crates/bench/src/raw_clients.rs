//! Clients that repeat one request and only count the bytes of the replies.
//!
//! A generator that parses large replies is slower than the servers that send them, and would be the
//! bottleneck.

use std::io;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::client::{Client, push_command};
use crate::connections::{connect, read_into, runtime, write};
use crate::error::Error;

/// The timeout for the whole run.
const LIMIT: Duration = Duration::from_secs(120);
/// The size of the read buffer.
const READ_CHUNK_BYTES: usize = 64 << 10;

/// Connected clients.
pub(crate) struct RawClients {
    streams: Vec<TcpStream>,
    runtime: Runtime,
    port: u16,
    request: Vec<u8>,
    /// The size of one reply in bytes.
    answer: u64,
}

impl RawClients {
    /// Connects `clients` clients that will send `words`. Sends the request once to learn the size of the
    /// reply.
    ///
    /// # Errors
    /// Fails if a client cannot connect or the reply is an error.
    pub(crate) fn connect_all(port: u16, clients: u32, words: &[&str]) -> Result<Self, Error> {
        let mut request = Vec::new();
        push_command(&mut request, &words.iter().map(|word| word.as_bytes()).collect::<Vec<_>>());
        let answer = Client::connect(port)?.reply_length(&request)?;
        let runtime = runtime(port)?;
        let streams = runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..clients {
                streams.push(connect(port).await?);
            }
            Ok::<_, Error>(streams)
        })?;
        Ok(Self { streams, runtime, port, request, answer })
    }

    /// Each client sends `batches` batches of `pipeline` requests.
    ///
    /// # Errors
    /// Fails if a connection breaks, a reply is longer than the first one, or the replies do not arrive in
    /// time.
    pub(crate) fn ask(self, batches: u64, pipeline: u32) -> Result<(), Error> {
        let Self { streams, runtime, port, request, answer } = self;
        let failed = |source| Error::Network { port, what: "cannot read the expected replies", source };
        let questions = request.repeat(pipeline as usize);
        let answers = answer * u64::from(pipeline);
        let all = async {
            let mut asking = JoinSet::new();
            for stream in streams {
                let questions = questions.clone();
                asking.spawn(async move {
                    let mut piece = vec![0; READ_CHUNK_BYTES];
                    for _ in 0..batches {
                        write(&stream, &questions).await?;
                        read_into(&stream, answers, &mut piece).await?;
                    }
                    io::Result::Ok(())
                });
            }
            while let Some(ended) = asking.join_next().await {
                ended.map_err(|stopped| failed(io::Error::other(stopped)))?.map_err(failed)?;
            }
            Ok(())
        };
        let timely = async { tokio::time::timeout(LIMIT, all).await };
        runtime.block_on(timely).unwrap_or_else(|_| Err(failed(io::ErrorKind::TimedOut.into())))
    }
}
