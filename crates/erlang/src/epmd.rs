//! The protocol of EPMD, the daemon that maps the Erlang nodes of a machine to their ports. Registers this node, looks
//! up others, and answers lookups.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Registers a node.
const ALIVE_REQUEST: u8 = 120;
/// The reply to a registration from an older EPMD. Newer versions send `ALIVE_LONG_ANSWER`.
const ALIVE_ANSWER: u8 = 121;
const ALIVE_LONG_ANSWER: u8 = 118;
/// Asks for the port of a node.
const PORT_REQUEST: u8 = 122;
const PORT_ANSWER: u8 = 119;
/// Asks for all nodes.
const NAMES_REQUEST: u8 = 110;
/// The node type of a hidden node, which other nodes do not advertise.
const HIDDEN: u8 = 72;
const TCP: u8 = 0;
/// The distribution protocol version since OTP 23. Sent as both the highest and the lowest supported version.
const VERSION: u16 = 6;

/// Registers the node under the part of its name before the `@`. It stays registered until the connection is
/// closed.
///
/// # Errors
/// I/O errors, or `AddrInUse` if another node has the name.
pub(crate) async fn register<S>(stream: &mut S, name: &str, port: u16) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let request = [&[ALIVE_REQUEST][..], &describe(name, port)?].concat();
    let length = u16::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &*request].concat()).await?;
    stream.flush().await?;
    // The creation number assigned by EPMD follows. It is ignored, because the node generates its own.
    let rest = match stream.read_u8().await? {
        ALIVE_ANSWER => 2,
        ALIVE_LONG_ANSWER => 4,
        _ => return Err(io::Error::new(io::ErrorKind::InvalidData, "the service on this port is not EPMD")),
    };
    let result = stream.read_u8().await?;
    let mut number = [0; 4];
    stream.read_exact(number.get_mut(..rest).unwrap_or_default()).await?;
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::new(io::ErrorKind::AddrInUse, "the node name is already registered with EPMD"))
    }
}

/// A node's entry, as it is registered and as a lookup returns it.
fn describe(name: &str, port: u16) -> io::Result<Vec<u8>> {
    let (version, length) = (VERSION.to_be_bytes(), u16::try_from(name.len()).map_err(io::Error::other)?);
    // The last field, `Extra`, is empty.
    Ok([
        &port.to_be_bytes(),
        &[HIDDEN, TCP],
        &version,
        &version,
        &length.to_be_bytes(),
        name.as_bytes(),
        &[0, 0],
    ]
    .concat())
}

/// Answers one request as an EPMD on `own_port` would that has only this node, and admits no other.
///
/// # Errors
/// I/O errors.
pub(crate) async fn answer<S>(stream: &mut S, own_port: u16, (name, port): (&str, u16)) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut request = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut request).await?;
    let reply = match request.split_first() {
        Some((&PORT_REQUEST, wanted)) if wanted == name.as_bytes() => {
            [vec![PORT_ANSWER, 0], describe(name, port)?].concat()
        }
        Some((&PORT_REQUEST, _)) => vec![PORT_ANSWER, 1],
        Some((&NAMES_REQUEST, _)) => {
            [&u32::from(own_port).to_be_bytes(), format!("name {name} at port {port}\n").as_bytes()].concat()
        }
        _ => Vec::new(),
    };
    stream.write_all(&reply).await
}

/// Looks up the port of the node registered under `name`.
///
/// # Errors
/// I/O errors, or `NotFound` if there is no such node.
pub(crate) async fn port_of<S>(stream: &mut S, name: &str) -> io::Result<u16>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let length = u16::try_from(1 + name.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), &[PORT_REQUEST][..], name.as_bytes()].concat()).await?;
    stream.flush().await?;
    match (stream.read_u8().await?, stream.read_u8().await?) {
        (PORT_ANSWER, 0) => stream.read_u16().await,
        (PORT_ANSWER, _) => {
            Err(io::Error::new(io::ErrorKind::NotFound, "no node with this name is registered with EPMD"))
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "the service on this port is not EPMD")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_daemon_receives_the_name_and_port() {
        let (mut daemon, mut stream) = tokio::io::duplex(100);
        daemon.write_all(&[118, 0, 1, 2, 3, 4]).await.unwrap();
        register(&mut stream, "shop", 4_242).await.unwrap();
        let mut request = [0; 19];
        daemon.read_exact(&mut request).await.unwrap();
        assert_eq!(request, *b"\0\x11x\x10\x92H\0\0\x06\0\x06\0\x04shop\0\0");
    }

    #[tokio::test]
    async fn the_daemon_is_asked_for_a_port() {
        let (mut daemon, mut stream) = tokio::io::duplex(100);
        daemon.write_all(b"w\0\x10\x92M").await.unwrap();
        assert_eq!(port_of(&mut stream, "shop").await.unwrap(), 4_242);
        let mut request = [0; 7];
        daemon.read_exact(&mut request).await.unwrap();
        assert_eq!(request, *b"\0\x05zshop");
        let mut unknown = tokio::io::join(&b"w\x01"[..], tokio::io::sink());
        assert_eq!(port_of(&mut unknown, "shop").await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[tokio::test]
    async fn a_taken_name_and_another_program_are_errors() {
        for (answer, kind) in [
            (&[118, 1, 0, 0, 0, 0][..], io::ErrorKind::AddrInUse),
            (&[121, 1, 0, 0], io::ErrorKind::AddrInUse),
            (b"HTTP/1.1", io::ErrorKind::InvalidData),
            (&[118, 0, 1], io::ErrorKind::UnexpectedEof),
        ] {
            let mut stream = tokio::io::join(answer, tokio::io::sink());
            let refused = register(&mut stream, "shop", 1).await.unwrap_err();
            assert_eq!(refused.kind(), kind, "{answer:?}");
        }
    }
}
