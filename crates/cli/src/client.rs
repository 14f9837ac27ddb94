//! A blocking RESP client that waits for each reply.

use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use clap::Args;
use mnemon_resp::protocol::{DecodeLimits, Decoder, Reply};

use crate::error::CliError;
use crate::trust::{self, SecureStream, Trust};

/// The connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of one read, in bytes.
const READ_CHUNK_BYTES: usize = 64 << 10;

/// The address of a RESP server and the credentials for it.
#[derive(Debug, Clone, Args)]
pub(crate) struct Server {
    /// The server's address for Redis clients.
    #[arg(long, env = "MNEMON_CONNECT", value_name = "ADDR", default_value = "127.0.0.1:7070")]
    pub(crate) connect: String,

    /// The user to authenticate as.
    #[arg(long, env = "MNEMON_LOGIN", value_name = "NAME", default_value = "default")]
    pub(crate) user: String,

    /// The password; prompts if no value is given. MNEMON_PASSWORD also keeps it out of the process list.
    #[arg(
        long, env = "MNEMON_PASSWORD", value_name = "PASSWORD", hide_env_values = true,
        num_args = 0..=1, require_equals = true, default_missing_value = ""
    )]
    pub(crate) password: Option<String>,

    /// Uses TLS; implied by --ca.
    #[arg(long)]
    pub(crate) tls: bool,

    #[command(flatten)]
    pub(crate) trust: Trust,

    /// Reply timeout in seconds.
    #[arg(long, value_name = "SECONDS", default_value = "300", value_parser = crate::values::seconds(1..=86_400))]
    pub(crate) timeout: u64,
}

/// An optional RESP server.
#[derive(Debug, Clone, Args)]
pub(crate) struct OptionalServer {
    /// Redis address of a running node on which to cache the responses. Other users of that node share the
    /// cache.
    #[arg(long, env = "MNEMON_CONNECT", value_name = "ADDR")]
    connect: Option<String>,

    /// The user to authenticate as on that node.
    #[arg(long, env = "MNEMON_LOGIN", value_name = "NAME", default_value = "default")]
    user: String,

    /// The password; prompts if no value is given. MNEMON_PASSWORD also keeps it out of the process list.
    #[arg(
        long, env = "MNEMON_PASSWORD", value_name = "PASSWORD", hide_env_values = true,
        num_args = 0..=1, require_equals = true, default_missing_value = ""
    )]
    password: Option<String>,

    /// Uses TLS for that node; implied by --ca.
    #[arg(long)]
    tls: bool,

    #[command(flatten)]
    trust: Trust,
}

impl OptionalServer {
    /// The server, if an address was given.
    pub(crate) fn named(self) -> Option<Server> {
        let Self { connect, user, password, tls, trust } = self;
        Some(Server { connect: connect?, user, password, tls, trust, timeout: 30 })
    }
}

impl Server {
    /// A server without a password or TLS.
    pub(crate) fn at(connect: String) -> Self {
        let trust = Trust { ca: None };
        Self { connect, user: "default".to_owned(), password: None, tls: false, trust, timeout: 30 }
    }

    /// Whether TLS is used.
    pub(crate) fn is_secure(&self) -> bool {
        self.tls || self.trust.ca.is_some()
    }

    /// Prompts for the password if `--password` was given without a value.
    ///
    /// # Errors
    /// `Refused` when there is no terminal.
    pub(crate) fn ask_password(&mut self) -> Result<(), CliError> {
        if self.password.as_deref() == Some("") {
            let asked = rpassword::prompt_password(format!("Password for {}: ", self.user));
            self.password = Some(asked.map_err(|cause| {
                CliError::Usage(format!(
                    "cannot prompt for the password ({cause}); set MNEMON_PASSWORD or pass --password=TEXT"
                ))
            })?);
        }
        Ok(())
    }
}

/// A command: its name and arguments.
pub(crate) type Words = Vec<Vec<u8>>;

/// Appends a command in RESP encoding.
pub(crate) fn encode(words: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
    for word in words {
        let word = word.as_ref();
        out.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// The transport.
pub(crate) enum Link {
    Plain(TcpStream),
    Secure(Box<SecureStream>),
}

impl Link {
    /// Connects without sending anything.
    ///
    /// # Errors
    /// `UnreachableResp`; `Trust`.
    pub(crate) fn open(server: &Server) -> Result<Self, CliError> {
        let failed = |cause: io::Error| CliError::UnreachableResp {
            url: server.connect.clone(),
            cause: cause.to_string(),
        };
        let stream = open(&server.connect).map_err(failed)?;
        let within = Some(Duration::from_secs(server.timeout));
        stream.set_read_timeout(within).and_then(|()| stream.set_write_timeout(within)).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        if !server.is_secure() {
            return Ok(Self::Plain(stream));
        }
        let secured = trust::secure(server.trust.config()?, &server.connect, stream);
        Ok(Self::Secure(Box::new(secured.map_err(|cause| failed(io::Error::other(cause)))?)))
    }

    /// Sets the read timeout.
    pub(crate) fn set_receive_timeout(&self, within: Duration) -> io::Result<()> {
        self.socket().set_read_timeout(Some(within))
    }

    fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Secure(stream) => &stream.sock,
        }
    }

    /// Whether the peer has closed the connection. The socket must be non-blocking.
    fn is_closed(&mut self) -> bool {
        match self {
            Self::Plain(stream) => match stream.peek(&mut [0]) {
                Ok(count) => count == 0,
                Err(cause) => cause.kind() != io::ErrorKind::WouldBlock,
            },
            // A TLS close notification is encrypted, so it must be decoded. Other data stays in the TLS buffer.
            Self::Secure(stream) => {
                let SecureStream { conn, sock } = &mut **stream;
                match conn.read_tls(sock) {
                    Ok(0) => true,
                    Ok(_) => conn.process_new_packets().map_or(true, |state| state.peer_has_closed()),
                    Err(cause) => cause.kind() != io::ErrorKind::WouldBlock,
                }
            }
        }
    }
}

impl Read for Link {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(into),
            Self::Secure(stream) => stream.read(into),
        }
    }
}

impl Write for Link {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Secure(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Secure(stream) => stream.flush(),
        }
    }
}

/// A RESP connection. It is unusable after an error.
pub(crate) struct Client {
    link: Link,
    decoder: Decoder,
    unread: Vec<u8>,
    address: String,
}

impl Client {
    /// Connects, negotiates RESP3 (falling back to RESP2) and authenticates.
    ///
    /// # Errors
    /// `UnreachableResp`; `Refused` for a wrong password.
    pub(crate) fn connect(server: &Server) -> Result<Self, CliError> {
        let failed = |cause: io::Error| CliError::UnreachableResp {
            url: server.connect.clone(),
            cause: cause.to_string(),
        };
        let link = Link::open(server)?;
        let decoder = Decoder::new(DecodeLimits::default());
        let mut client = Self { link, decoder, unread: Vec::new(), address: server.connect.clone() };
        let mut hello = vec!["HELLO", "3"];
        if let Some(password) = &server.password {
            hello.extend(["AUTH", &server.user, password]);
        }
        match client.ask(&hello).map_err(failed)? {
            // Only other servers send these, such as Redis 5 as the source of an import. The code `ERR` alone
            // would also match errors that must be reported, such as the limit on clients.
            Reply::Error(text) if text.starts_with("ERR unknown command") || text.starts_with("NOPROTO") => {
                if let Some(password) = &server.password {
                    let auth = client.ask(&["AUTH", password.as_str()]).map_err(failed)?;
                    check_reply(auth)?;
                }
            }
            // Some commands work without a password, so continue. The server will reject any that need one.
            Reply::Error(text) if text.starts_with("NOAUTH") && server.password.is_none() => {}
            reply => check_reply(reply)?,
        }
        Ok(client)
    }

    /// The address that was connected to.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Sends a command and waits for its reply. Push messages that arrive first are dropped.
    pub(crate) fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send(words)?;
        loop {
            match self.receive()? {
                Reply::Push(_) => {}
                reply => return Ok(reply),
            }
        }
    }

    /// Sends a command.
    pub(crate) fn send(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut out = Vec::new();
        encode(words, &mut out);
        self.send_encoded(&out)
    }

    /// Sends commands that are already encoded.
    pub(crate) fn send_encoded(&mut self, commands: &[u8]) -> io::Result<()> {
        self.link.write_all(commands)?;
        // TLS buffers data that the socket did not accept immediately.
        self.link.flush()
    }

    /// Waits for the next reply or push message.
    pub(crate) fn receive(&mut self) -> io::Result<Reply> {
        loop {
            let read = self.decoder.advance(&self.unread);
            if let Some((reply, len)) =
                read.map_err(|cause| io::Error::new(io::ErrorKind::InvalidData, cause))?
            {
                self.unread.drain(..len);
                return Ok(reply);
            }
            let mut piece = vec![0; READ_CHUNK_BYTES];
            match self.link.read(&mut piece) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => self.unread.extend(piece.iter().take(count)),
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                // Unix reports a socket timeout as `WouldBlock`.
                Err(cause) if cause.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Err(cause) => return Err(cause),
            }
        }
    }

    /// Sets the timeout for replies and push messages; `None` waits indefinitely.
    pub(crate) fn set_receive_timeout(&self, within: Option<Duration>) -> io::Result<()> {
        self.link.socket().set_read_timeout(within)
    }

    /// Closes the connection.
    pub(crate) fn disconnect(&self) -> io::Result<()> {
        self.link.socket().shutdown(std::net::Shutdown::Both)
    }

    /// Whether the server has closed the connection. Does not block.
    pub(crate) fn is_disconnected(&mut self) -> bool {
        if self.link.socket().set_nonblocking(true).is_err() {
            return true;
        }
        let is_disconnected = self.link.is_closed();
        self.link.socket().set_nonblocking(false).is_err() || is_disconnected
    }
}

fn check_reply(reply: Reply) -> Result<(), CliError> {
    match reply {
        Reply::Error(text) => Err(CliError::Refused(text.into_owned())),
        _ => Ok(()),
    }
}

/// Connects to the first of the host's addresses that accepts the connection.
fn open(address: &str) -> io::Result<TcpStream> {
    let mut failure =
        io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve to any address");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
            Ok(stream) => return Ok(stream),
            Err(cause) => failure = cause,
        }
    }
    Err(failure)
}
