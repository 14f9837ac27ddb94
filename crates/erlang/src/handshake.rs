//! The distribution handshake: the nodes exchange names and capability flags, and both prove that they have
//! the cookie.
//!
//! This is protocol version 6, used since OTP 23. A connecting node must authenticate before anything else is
//! read from it. Each message has a 2-byte length prefix, and valid messages are far shorter than that
//! allows.

use std::io;

use ring::rand::{SecureRandom, SystemRandom};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::cookie::Cookie;
use crate::error::ErlangError;
use crate::node_name::NodeName;

/// The maximum message size: an atom of 255 characters plus the fields before it.
const MAX_MESSAGE: usize = 2_048;

/// Capability flags, named as in Erlang's documentation.
mod flag {
    pub(super) const EXTENDED_REFERENCES: u64 = 1 << 2;
    pub(super) const DIST_MONITOR: u64 = 1 << 3;
    pub(super) const FUN_TAGS: u64 = 1 << 4;
    pub(super) const DIST_MONITOR_NAME: u64 = 1 << 5;
    pub(super) const NEW_FUN_TAGS: u64 = 1 << 7;
    pub(super) const EXTENDED_PIDS_PORTS: u64 = 1 << 8;
    pub(super) const EXPORT_PTR_TAG: u64 = 1 << 9;
    pub(super) const BIT_BINARIES: u64 = 1 << 10;
    pub(super) const NEW_FLOATS: u64 = 1 << 11;
    pub(super) const UTF8_ATOMS: u64 = 1 << 16;
    pub(super) const MAP_TAG: u64 = 1 << 17;
    pub(super) const BIG_CREATION: u64 = 1 << 18;
    pub(super) const HANDSHAKE_23: u64 = 1 << 24;
    pub(super) const UNLINK_ID: u64 = 1 << 25;
    pub(super) const MANDATORY_25_DIGEST: u64 = 1 << 26;
    pub(super) const SPAWN: u64 = 1 << 32;
    pub(super) const NAME_ME: u64 = 1 << 33;
    pub(super) const V4_NC: u64 = 1 << 34;
    pub(super) const ALIAS: u64 = 1 << 35;

    /// The capabilities that are mandatory since OTP 25. A single digest flag stands for all of them.
    pub(super) const MANDATORY_25: u64 = EXTENDED_REFERENCES
        | FUN_TAGS
        | NEW_FUN_TAGS
        | EXTENDED_PIDS_PORTS
        | EXPORT_PTR_TAG
        | BIT_BINARIES
        | NEW_FLOATS
        | UTF8_ATOMS
        | MAP_TAG
        | BIG_CREATION
        | HANDSHAKE_23;

    /// This node's capabilities. It is hidden (no `PUBLISHED`), and supports neither fragmented messages nor
    /// the atom cache.
    pub(super) const OWN: u64 = MANDATORY_25
        | MANDATORY_25_DIGEST
        | DIST_MONITOR
        | DIST_MONITOR_NAME
        | UNLINK_ID
        | SPAWN
        | V4_NC
        | ALIAS;
}

/// The identity that this node presents to others.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) name: NodeName,
    pub(crate) cookie: Cookie,
    /// Distinguishes this incarnation of the node from others. It is part of every pid.
    pub(crate) creation: u32,
}

impl Identity {
    /// Creates an identity with a random creation number.
    ///
    /// # Errors
    /// `NoRandomness`.
    pub(crate) fn new(name: NodeName, cookie: Cookie) -> Result<Self, ErlangError> {
        // Avoid small creation numbers, because older Erlang versions use those.
        let creation = random().map_err(|_| ErlangError::NoRandomness)? | 0x100;
        Ok(Self { name, cookie, creation })
    }
}

/// Performs the handshake for an incoming connection and returns the node's name.
///
/// # Errors
/// I/O errors, or `InvalidData` if the node has the wrong cookie or uses a different protocol.
pub(crate) async fn accept<S>(stream: &mut S, me: &Identity) -> io::Result<String>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let message = receive(stream).await?;
    let Some((b'N', greeting)) = message.split_first() else {
        send(stream, b"snot_allowed").await?;
        return Err(refused("the peer uses a protocol older than OTP 23"));
    };
    let mut fields = Fields(greeting);
    let (flags, _creation) = (fields.number::<8>()?, fields.number::<4>()?);
    let length = usize::try_from(fields.number::<2>()?).unwrap_or(usize::MAX);
    let mut name = String::from_utf8_lossy(fields.take(length)?).into_owned();
    let flags = if flags & flag::MANDATORY_25_DIGEST == 0 { flags } else { flags | flag::MANDATORY_25 };
    if flags & flag::MANDATORY_25 != flag::MANDATORY_25 {
        send(stream, b"snot_allowed").await?;
        return Err(refused("the peer runs a version older than OTP 23"));
    }
    if flags & flag::NAME_ME == 0 {
        send(stream, b"sok").await?;
    } else {
        // The node sent only its host and requests a dynamic name for the life of the connection.
        name = format!("{:08x}{:08x}@{name}", random()?, random()?);
        send(stream, &dynamic_name_message(&name, random()? | 0x100)).await?;
    }
    let challenge = random()?;
    // A peer that requested a dynamic name expects the `NAME_ME` flag to be echoed.
    send(stream, &challenge_message(me, flag::OWN | flags & flag::NAME_ME, challenge)).await?;
    let answer = receive(stream).await?;
    let Some((b'r', answer)) = answer.split_first() else {
        return Err(refused("the peer's reply violates the handshake protocol"));
    };
    let mut fields = Fields(answer);
    let theirs = u32::from_be_bytes(fields.array()?);
    if !me.cookie.accepts(challenge, &fields.array()?) {
        return Err(refused("the peer has a different cookie"));
    }
    let mut proof = vec![b'a'];
    proof.extend(me.cookie.digest_for(theirs));
    send(stream, &proof).await?;
    Ok(name)
}

/// Performs the handshake for an outgoing connection to `node`.
///
/// # Errors
/// I/O errors, or `InvalidData` if the node has a different cookie or name, or rejects the connection.
pub(crate) async fn connect<S>(stream: &mut S, me: &Identity, node: &str) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let name = me.name.as_str().as_bytes();
    let mut greeting = vec![b'N'];
    greeting.extend(flag::OWN.to_be_bytes());
    greeting.extend(me.creation.to_be_bytes());
    greeting.extend(u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
    greeting.extend(name);
    send(stream, &greeting).await?;
    match &*receive(stream).await? {
        b"sok" | b"sok_simultaneous" => {}
        // The node has not yet noticed that the previous connection closed.
        b"salive" => send(stream, b"strue").await?,
        b"snok" => return Err(refused("the peer is already connecting to this node")),
        _ => return Err(refused("the peer refused the connection")),
    }
    let challenge_message = receive(stream).await?;
    let Some((b'N', challenge_message)) = challenge_message.split_first() else {
        return Err(refused("the peer uses a protocol older than OTP 23"));
    };
    let mut fields = Fields(challenge_message);
    let _flags = fields.number::<8>()?;
    let theirs = u32::from_be_bytes(fields.array()?);
    let _creation = fields.number::<4>()?;
    let length = usize::try_from(fields.number::<2>()?).unwrap_or(usize::MAX);
    if fields.take(length)? != node.as_bytes() {
        return Err(refused("the peer's node name differs from the requested one"));
    }
    let challenge = random()?;
    let mut answer = vec![b'r'];
    answer.extend(challenge.to_be_bytes());
    answer.extend(me.cookie.digest_for(theirs));
    send(stream, &answer).await?;
    // On a cookie mismatch, Erlang closes the connection without a reply.
    let proof = receive(stream).await.map_err(|cause| match cause.kind() {
        io::ErrorKind::UnexpectedEof => refused("the peer has a different cookie"),
        _ => cause,
    })?;
    match proof.split_first() {
        Some((b'a', proof)) if me.cookie.accepts(challenge, &Fields(proof).array()?) => Ok(()),
        _ => Err(refused("the peer has a different cookie")),
    }
}

fn dynamic_name_message(name: &str, creation: u32) -> Vec<u8> {
    let mut message = b"snamed:".to_vec();
    message.extend(u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
    message.extend(name.as_bytes());
    message.extend(creation.to_be_bytes());
    message
}

fn challenge_message(me: &Identity, flags: u64, challenge: u32) -> Vec<u8> {
    let name = me.name.as_str().as_bytes();
    let mut message = vec![b'N'];
    message.extend(flags.to_be_bytes());
    message.extend(challenge.to_be_bytes());
    message.extend(me.creation.to_be_bytes());
    message.extend(u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes());
    message.extend(name);
    message
}

async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_MESSAGE {
        return Err(refused("the peer's handshake message is too long"));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    let framed = [&length.to_be_bytes(), message].concat();
    stream.write_all(&framed).await?;
    stream.flush().await
}

fn refused(cause: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}

fn random() -> io::Result<u32> {
    let mut bytes = [0; 4];
    SystemRandom::new().fill(&mut bytes).map_err(|_| io::Error::other("cannot generate random numbers"))?;
    Ok(u32::from_be_bytes(bytes))
}

/// A cursor over the fields of a message.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, length: usize) -> io::Result<&'a [u8]> {
        let (taken, rest) = self
            .0
            .split_at_checked(length)
            .ok_or_else(|| refused("the peer's handshake message is too short"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        self.take(N)?.try_into().map_err(io::Error::other)
    }

    /// Reads a big-endian integer of `N` bytes, where `N` is at most 8.
    fn number<const N: usize>(&mut self) -> io::Result<u64> {
        Ok(self.array::<N>()?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(cookie: &str) -> Identity {
        Identity::new("mnemon@localhost".parse().unwrap(), Cookie::new(cookie).unwrap()).unwrap()
    }

    fn greeting(flags: u64, name: &str) -> Vec<u8> {
        let mut message = vec![b'N'];
        message.extend(flags.to_be_bytes());
        message.extend(7_u32.to_be_bytes());
        message.extend((name.len() as u16).to_be_bytes());
        message.extend(name.as_bytes());
        message
    }

    /// Runs the handshake as a connecting node with this cookie, until it completes or fails.
    async fn connect(flags: u64, name: &str, cookie: &str) -> (io::Result<String>, Vec<u8>) {
        let (mut theirs, mut ours) = tokio::io::duplex(4_096);
        let serving = tokio::spawn(async move { accept(&mut ours, &identity("right")).await });
        send(&mut theirs, &greeting(flags, name)).await.unwrap();
        let status = receive(&mut theirs).await.unwrap();
        if let Ok(challenge_message) = receive(&mut theirs).await {
            let challenge = u32::from_be_bytes(challenge_message[9..13].try_into().unwrap());
            let cookie = Cookie::new(cookie).unwrap();
            let mut answer = vec![b'r'];
            answer.extend(99_u32.to_be_bytes());
            answer.extend(cookie.digest_for(challenge));
            send(&mut theirs, &answer).await.unwrap();
            if let Ok(proof) = receive(&mut theirs).await {
                assert_eq!(proof[1..], cookie.digest_for(99));
            }
        }
        (serving.await.unwrap(), status)
    }

    #[tokio::test]
    async fn a_node_that_knows_the_cookie_is_let_in() {
        let (name, status) = connect(flag::MANDATORY_25_DIGEST, "ada@localhost", "right").await;
        assert_eq!((name.unwrap().as_str(), &*status), ("ada@localhost", &b"sok"[..]));
    }

    #[tokio::test]
    async fn a_node_without_a_name_gets_one() {
        let (name, status) = connect(flag::MANDATORY_25 | flag::NAME_ME, "localhost", "right").await;
        let name = name.unwrap();
        assert!(name.ends_with("@localhost") && name.len() == 26, "{name}");
        assert!(status.starts_with(b"snamed:\0\x1a"));
    }

    #[tokio::test]
    async fn a_wrong_cookie_or_an_old_version_is_rejected() {
        let (refused, _) = connect(flag::MANDATORY_25, "ada@localhost", "wrong").await;
        assert!(refused.unwrap_err().to_string().contains("cookie"));
        let (refused, status) =
            connect(flag::MANDATORY_25 & !flag::BIG_CREATION, "ada@localhost", "right").await;
        assert!(refused.is_err());
        assert_eq!(status, b"snot_allowed");
    }

    #[tokio::test]
    async fn both_sides_of_the_handshake_understand_each_other() {
        for (cookie, node, is_fine) in [
            ("right", "mnemon@localhost", true),
            ("wrong", "mnemon@localhost", false),
            ("right", "other@localhost", false),
        ] {
            let (mut theirs, mut ours) = tokio::io::duplex(4_096);
            let serving = tokio::spawn(async move { accept(&mut ours, &identity("right")).await });
            let connected = super::connect(&mut theirs, &identity(cookie), node).await;
            drop(theirs);
            assert_eq!(
                (connected.is_ok(), serving.await.unwrap().is_ok()),
                (is_fine, is_fine),
                "{cookie} {node}"
            );
        }
    }

    #[tokio::test]
    async fn a_message_that_is_cut_short_or_too_long_is_an_error() {
        for bytes in
            [&b"\0\x04N\0\0\0"[..], b"\0\0", b"\xff\xffN", b"\0\x10N\0\0\0\0\0\0\0\0\0\0\0\0\xff\xffa"]
        {
            let mut stream = tokio::io::join(bytes, tokio::io::sink());
            assert!(accept(&mut stream, &identity("right")).await.is_err(), "{bytes:?}");
        }
    }
}
