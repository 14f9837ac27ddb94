//! HTTP requests of tests. Most are raw, so that a test can check the whole response.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use reqwest::blocking::{Client, ClientBuilder};

use crate::process::Running;

/// A client that trusts no certificate.
pub(crate) fn client(timeout: Duration) -> ClientBuilder {
    // An error means that another test has installed it.
    drop(mnemon_tls::crypto_provider().install_default());
    Client::builder().no_proxy().tls_certs_only([]).timeout(timeout)
}

/// Sends a request with these header lines and returns the whole response.
pub(crate) fn request(node: &Running, first: &str, lines: &[String], body: &str) -> String {
    let host = node.http().replace("http://", "");
    let lines: String = lines.iter().map(|line| format!("{line}\r\n")).collect();
    raw_request(node, first, &format!("host: {host}\r\n{lines}"), body)
}

/// Like `request`, but the caller supplies the `Host` header.
pub(crate) fn raw_request(node: &Running, first: &str, lines: &str, body: &str) -> String {
    exchange(node, first, lines, body).expect("the node responds")
}

/// Sends a request without a body to a node that may not be serving yet.
pub(crate) fn try_request(node: &Running, first: &str) -> std::io::Result<String> {
    exchange(node, first, &format!("host: {}\r\n", node.http().replace("http://", "")), "")
}

fn exchange(node: &Running, first: &str, lines: &str, body: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(node.http().replace("http://", ""))?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    let content = format!("content-type: application/json\r\ncontent-length: {}\r\n", body.len());
    let head = format!("{first} HTTP/1.1\r\nconnection: close\r\n{content}{lines}\r\n");
    stream.write_all((head + body).as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}
