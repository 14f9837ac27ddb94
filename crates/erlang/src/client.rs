//! A client for an Erlang node: a hidden node with one process, which calls functions and receives messages.
//!
//! Invariants: incoming data is read immediately, because the remote node suspends processes whose messages
//! are not consumed. A reply is delivered after all messages that preceded it.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_etf::{Limits, Reader};
use mnemon_term::Term;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::cookie::Cookie;
use crate::encoded::Encoded;
use crate::error::ErlangError;
use crate::frames::{Frame, Frames};
use crate::handshake::Identity;
use crate::node_name::NodeName;
use crate::outbox::{Outbox, Outgoing, outbox};
use crate::signal::{self, Signal};
use crate::{dialling, encoding};

/// The maximum size of an incoming message.
const MESSAGE_BYTES_MAX: usize = 256 << 20;
/// The read timeout: Erlang's default `net_ticktime` of 60 s, plus 25 %.
const READ_TIMEOUT: Duration = Duration::from_secs(75);
const IDLE: Duration = Duration::from_secs(15);
const WRITE_WITHIN: Duration = Duration::from_secs(60);

/// The pending callers by request number, or the reason why the connection closed.
type PendingCalls = Result<HashMap<i64, oneshot::Sender<Encoded>>, String>;

/// A connection to an Erlang node. Dropping the client closes it.
#[derive(Debug)]
pub struct Client {
    process: Encoded,
    outbox: Outbox,
    waiting: Arc<Mutex<PendingCalls>>,
    asked: AtomicI64,
    connection: JoinHandle<()>,
}

impl Client {
    /// Connects to `node` as a hidden node named `own`, which must be a unique name. `on_message` receives
    /// the messages sent to this client's process, in order, and is dropped when the connection closes. Must
    /// be called inside a tokio runtime that keeps running.
    ///
    /// # Errors
    /// `Unreachable` (which includes a cookie mismatch) or `NoRandomness`.
    pub async fn connect(
        own: NodeName,
        cookie: Cookie,
        node: &NodeName,
        epmd_port: u16,
        on_message: impl FnMut(Encoded) + Send + 'static,
    ) -> Result<Self, ErlangError> {
        let me = Identity::new(own, cookie)?;
        let connected = timeout(dialling::WITHIN, dialling::connect(&me, node, epmd_port)).await;
        let stream = connected.unwrap_or_else(|late| Err(late.into()));
        let stream = stream.map_err(|cause| ErlangError::Unreachable { node: node.to_string(), cause })?;
        let (outbox, outgoing) = outbox();
        let waiting = Arc::new(Mutex::new(Ok(HashMap::new())));
        let inbox = Inbox { outbox: outbox.clone(), waiting: waiting.clone(), on_message };
        let connection = tokio::spawn(inbox.serve(stream, outgoing));
        let process = Encoded::new(encoding::pid(me.name.as_str(), 1, me.creation));
        Ok(Self { process, outbox, waiting, asked: AtomicI64::new(0), connection })
    }

    /// The pid of the process that receives the messages.
    #[must_use]
    pub fn process(&self) -> &Encoded {
        &self.process
    }

    /// The reason why the connection closed, or `None` if it is open.
    #[must_use]
    pub fn end(&self) -> Option<String> {
        self.waiting.lock().as_ref().err().cloned()
    }

    /// Calls a function on the node, like `rpc:call`.
    ///
    /// # Errors
    /// `Failed` with the function's exit reason, `Disconnected`, or `TooLate`.
    pub async fn call(
        &self,
        module: &str,
        function: &str,
        arguments: impl IntoIterator<Item = Encoded>,
        within: Duration,
    ) -> Result<Encoded, ErlangError> {
        let name = format!("{module}:{function}");
        let (module, function) = (Encoded::atom(module), Encoded::atom(function));
        let arguments = Encoded::list(arguments);
        // The last element is the group leader, which receives the function's output.
        let request = [Encoded::atom("call"), module, function, arguments, Encoded::atom("user")];
        let answer = self.request("rex", &name, Encoded::tuple(request), within).await?;
        match answer.elements().as_deref() {
            Some([label, reason]) if label.is_atom("badrpc") => {
                Err(ErlangError::Failed { function: name, reason: format!("{reason:?}") })
            }
            _ => Ok(answer),
        }
    }

    /// Calls the process registered under `name`, like `gen_server:call`.
    ///
    /// # Errors
    /// `Disconnected` or `TooLate`. A call to a nonexistent process also fails with `TooLate`.
    pub async fn ask(&self, name: &str, request: Encoded, within: Duration) -> Result<Encoded, ErlangError> {
        self.request(name, name, request, within).await
    }

    async fn request(
        &self,
        to: &str,
        about: &str,
        request: Encoded,
        within: Duration,
    ) -> Result<Encoded, ErlangError> {
        let number = self.asked.fetch_add(1, Relaxed);
        let (answer, answered) = oneshot::channel();
        match &mut *self.waiting.lock() {
            Ok(waiting) => drop(waiting.insert(number, answer)),
            Err(cause) => return Err(ErlangError::Disconnected(cause.clone())),
        }
        let sender = Encoded::tuple([self.process.clone(), Encoded::from(Term::Int(number))]);
        let message = Encoded::tuple([Encoded::atom("$gen_call"), sender, request]);
        let frame = signal::send_to_name(self.process.as_bytes(), to, &[message.as_bytes()]);
        let asked = async {
            self.outbox.send(frame).await;
            answered.await
        };
        match timeout(within, asked).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(ErlangError::Disconnected(self.end().unwrap_or_default())),
            Err(_) => {
                if let Ok(waiting) = &mut *self.waiting.lock() {
                    waiting.remove(&number);
                }
                Err(ErlangError::TooLate { function: about.to_owned(), within })
            }
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

/// Handles incoming frames.
struct Inbox<F> {
    outbox: Outbox,
    waiting: Arc<Mutex<PendingCalls>>,
    on_message: F,
}

impl<F: FnMut(Encoded)> Inbox<F> {
    async fn serve(mut self, stream: TcpStream, outgoing: Outgoing) {
        let (read, write) = stream.into_split();
        let ended = tokio::select! {
            ended = self.listen(Frames::new(read, MESSAGE_BYTES_MAX, READ_TIMEOUT)) => ended,
            ended = outgoing.write(write, IDLE, WRITE_WITHIN) => ended,
        };
        let cause = ended
            .err()
            .map_or_else(|| "the node closed the connection".to_owned(), |cause| cause.to_string());
        // Dropping the senders notifies the waiting callers.
        *self.waiting.lock() = Err(cause);
    }

    async fn listen(&mut self, mut frames: Frames<impl tokio::io::AsyncRead + Unpin>) -> io::Result<()> {
        while let Some(frame) = frames.next().await? {
            match frame {
                Frame::Tick => self.outbox.tick(),
                Frame::Message(message) => self.take(&message).await?,
                Frame::Oversized(_, length) => {
                    let limit = MESSAGE_BYTES_MAX >> 20;
                    return Err(io::Error::other(format!(
                        "received a message of {length} bytes, but the limit is {limit} MiB"
                    )));
                }
            }
        }
        Ok(())
    }

    async fn take(&mut self, frame: &[u8]) -> io::Result<()> {
        let limits = Limits { bytes: MESSAGE_BYTES_MAX, ..Limits::default() };
        let invalid = |cause| io::Error::new(io::ErrorKind::InvalidData, cause);
        match signal::read(frame, limits).map_err(invalid)? {
            Signal::Deliver { message } => self.deliver(message.into_owned()),
            Signal::Unlink { id, from, to } => self.outbox.send(signal::unlinked(id, to, from)).await,
            Signal::Exited { reason } => {
                let reason = Encoded::new(reason.to_vec());
                if !reason.is_atom("normal") {
                    let cause = format!("a linked process on the Erlang node exited: {reason:?}");
                    return Err(io::Error::other(cause));
                }
            }
            // Other signals need no reply. Remote monitors of this process fire when the connection closes.
            _ => {}
        }
        Ok(())
    }

    fn deliver(&mut self, message: Vec<u8>) {
        let mut reader = Reader::new(&message, Limits::default());
        let answer = match (reader.tuple(), reader.term()) {
            (Ok(2), Ok(Term::Int(number))) => Some((number, reader.offset())),
            _ => None,
        };
        match answer {
            Some((number, begin)) => {
                let waiting = self.waiting.lock().as_mut().ok().and_then(|waiting| waiting.remove(&number));
                if let Some(waiting) = waiting {
                    // The caller may have timed out already.
                    drop(waiting.send(Encoded::new(message.get(begin..).unwrap_or_default().to_vec())));
                }
            }
            None => (self.on_message)(Encoded::new(message)),
        }
    }
}
