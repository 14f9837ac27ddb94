//! Notifies systemd (`Type=notify`) that the node accepts clients. Dependent units wait for this notification.

/// Sends the readiness notification. Does nothing if `NOTIFY_SOCKET` is not set.
#[cfg(target_os = "linux")]
pub(crate) fn ready() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    if let Err(cause) = send(&socket, "READY=1\n") {
        tracing::warn!(%cause, ?socket, "cannot notify systemd that the node is ready");
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn ready() {}

/// Sends a message to a Unix socket, given as a path or, with a leading `@`, as an abstract name.
#[cfg(target_os = "linux")]
fn send(socket: &std::ffi::OsStr, message: &str) -> std::io::Result<()> {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::ffi::OsStrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::linux::net::SocketAddrExt as _;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    use super::*;

    #[test]
    fn an_abstract_socket_receives_the_notification() {
        let name = format!("mnemon-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let receiver = UnixDatagram::bind_addr(&address).unwrap();
        send(format!("@{name}").as_ref(), "READY=1\n").unwrap();
        let mut message = [0; 64];
        let length = receiver.recv(&mut message).unwrap();
        assert_eq!(&message[..length], b"READY=1\n");
    }
}
