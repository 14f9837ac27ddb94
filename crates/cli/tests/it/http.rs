//! Raw HTTP requests.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use crate::process::Running;

/// Sends a request with these header lines and returns the whole response.
pub(crate) fn request(node: &Running, first: &str, lines: &[String], body: &str) -> String {
    let host = node.http().replace("http://", "");
    let lines: String = lines.iter().map(|line| format!("{line}\r\n")).collect();
    raw_request(node, first, &format!("host: {host}\r\n{lines}"), body)
}

/// Like `request`, but the caller supplies the `Host` header.
pub(crate) fn raw_request(node: &Running, first: &str, lines: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(node.http().replace("http://", "")).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("a deadline can be set");
    let content = format!("content-type: application/json\r\ncontent-length: {}\r\n", body.len());
    let head = format!("{first} HTTP/1.1\r\nconnection: close\r\n{content}{lines}\r\n");
    stream.write_all((head + body).as_bytes()).expect("it reads");
    let mut text = String::new();
    stream.read_to_string(&mut text).expect("it answers and hangs up");
    text
}
