//! A test origin that sends the response a test asks for, including malformed ones.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// A server on a loopback address.
pub(crate) struct Origin {
    address: SocketAddr,
    /// The number of requests received.
    pub(crate) hits: Arc<AtomicUsize>,
    /// The peak number of concurrent requests.
    pub(crate) most: Arc<AtomicUsize>,
    /// While set, the server responds with errors.
    pub(crate) is_down: Arc<AtomicBool>,
    /// Notifying this releases the responses that the server is holding back.
    pub(crate) release_responses: Arc<Notify>,
}

/// Computes the response to a request, which is given in lower case.
type Script = fn(&str) -> Vec<u8>;

#[derive(Clone)]
struct Shared {
    script: Option<Script>,
    hits: Arc<AtomicUsize>,
    now: Arc<AtomicUsize>,
    most: Arc<AtomicUsize>,
    is_down: Arc<AtomicBool>,
    release_responses: Arc<Notify>,
}

impl Origin {
    pub(crate) async fn start() -> Self {
        Self::start_with(None).await
    }

    /// Starts a server whose responses come from `script`.
    pub(crate) async fn scripted(script: Script) -> Self {
        Self::start_with(Some(script)).await
    }

    async fn start_with(script: Option<Script>) -> Self {
        mnemon_testkit::raise_file_limit();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Shared {
            script,
            hits: Arc::default(),
            now: Arc::default(),
            most: Arc::default(),
            is_down: Arc::default(),
            release_responses: Arc::default(),
        };
        let Shared { hits, most, is_down, release_responses, .. } = shared.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(socket, shared.clone()));
            }
        });
        Self { address, hits, most, is_down, release_responses }
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub(crate) fn hits(&self) -> usize {
        self.hits.load(Ordering::SeqCst)
    }
}

/// Serves one request per connection.
async fn serve(mut socket: TcpStream, shared: Shared) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let mut piece = [0; 1024];
        match socket.read(&mut piece).await {
            Ok(0) | Err(_) => return,
            Ok(count) => request.extend_from_slice(&piece[..count]),
        }
    }
    let request = String::from_utf8(request).unwrap();
    let path = request.split(' ').nth(1).unwrap().to_owned();
    let hit = shared.hits.fetch_add(1, Ordering::SeqCst) + 1;
    let now = shared.now.fetch_add(1, Ordering::SeqCst) + 1;
    shared.most.fetch_max(now, Ordering::SeqCst);
    let request = request.to_ascii_lowercase();
    let answer =
        shared.script.map_or_else(|| answer(&path, &request, hit, &shared), |script| script(&request));
    // Yield so that other requests can overlap with this one.
    tokio::task::yield_now().await;
    shared.now.fetch_sub(1, Ordering::SeqCst);
    if socket.write_all(&answer).await.is_err() {
        return;
    }
    match path.as_str() {
        "/silent" | "/stops" | "/waits" => {
            shared.release_responses.notified().await;
            let body = head("200 OK", "cache-control: max-age=60\r\n", b"late");
            drop(socket.write_all(&body).await);
        }
        "/reset" => socket.set_zero_linger().unwrap(),
        "/drips" => {
            let mut drop = tokio::time::interval(std::time::Duration::from_millis(5));
            while socket.write_all(b"x").await.is_ok() {
                drop.tick().await;
            }
        }
        "/slow-head" => {
            let mut line = tokio::time::interval(std::time::Duration::from_millis(5));
            while socket.write_all(b"x-line: of many\r\n").await.is_ok() {
                line.tick().await;
            }
        }
        "/endless-head" => while socket.write_all(&b"x-line: of many\r\n".repeat(100)).await.is_ok() {},
        "/endless" => {
            while socket.write_all(&[b"1000\r\n", &[b'x'; 4096][..], b"\r\n"].concat()).await.is_ok() {}
        }
        _ => {}
    }
}

pub(crate) fn head(status: &str, headers: &str, body: &[u8]) -> Vec<u8> {
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\nconnection: close\r\n{headers}content-length: {length}\r\n\r\n");
    [head.as_bytes(), body].concat()
}

fn answer(path: &str, request: &str, hit: usize, shared: &Shared) -> Vec<u8> {
    let ok = |headers: &str, body: &[u8]| head("200 OK", headers, body);
    if shared.is_down.load(Ordering::SeqCst) {
        return head("503 Service Unavailable", "", b"");
    }
    match path {
        _ if path.starts_with("/fresh?") => ok("cache-control: max-age=60\r\n", b"{}"),
        _ if path.starts_with("/product/") => {
            ok("cache-control: max-age=600\r\ncache-tag: products\r\n", b"{}")
        }
        "/fresh" => ok("cache-control: max-age=60\r\ncontent-type: application/json\r\n", b"{}"),
        "/packed" => ok("cache-control: max-age=60\r\nvary: Accept-Encoding\r\n", b"{}"),
        "/never" => ok("cache-control: no-store\r\n", b"{}"),
        "/tagged" if request.contains("if-none-match: \"1\"") => {
            head("304 Not Modified", "etag: \"1\"\r\ncache-control: max-age=0\r\n", b"")
        }
        "/tagged" => ok("etag: \"1\"\r\ncache-control: max-age=0\r\n", b"tagged"),
        "/counted" => {
            ok("cache-control: max-age=0, stale-while-revalidate=60\r\n", hit.to_string().as_bytes())
        }
        "/survivor" => ok("cache-control: max-age=0, stale-if-error=60\r\n", b"old"),
        "/strict" => ok("cache-control: max-age=0, must-revalidate, stale-if-error=60\r\n", b"old"),
        "/moved" => head("301 Moved Permanently", "location: /fresh\r\ncache-control: max-age=60\r\n", b""),
        "/loop" => head("302 Found", "location: /loop\r\n", b""),
        "/abroad" => head("302 Found", "location: file:///etc/passwd\r\n", b""),
        "/nameless" if request.contains("if-modified-since") => head("304 Not Modified", "", b""),
        "/nameless" => {
            ok("last-modified: Tue, 01 Dec 2026 00:00:00 GMT\r\ncache-control: max-age=0\r\n", b"same")
        }
        "/other" if request.contains("if-none-match") => head("304 Not Modified", "etag: \"2\"\r\n", b""),
        "/other" => ok("etag: \"1\"\r\ncache-control: max-age=0\r\n", b"other"),
        "/ancient" => ok("age: 18446744073709551615\r\ncache-control: max-age=60\r\n", b"old"),
        "/forever" => ok("cache-control: max-age=18446744073709551615\r\n", b"new"),
        "/elsewhere" => head("302 Found", "location: http://127.0.0.2:9/\r\n", b""),
        "/broken-twice" if hit <= 2 => b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf".to_vec(),
        "/missing" => head("404 Not Found", "", b""),
        "/silent" | "/waits" => Vec::new(),
        "/slow-head" | "/endless-head" => b"HTTP/1.1 200 OK\r\n".to_vec(),
        "/drips" => b"HTTP/1.1 200 OK\r\ncontent-length: 1000000\r\n\r\n".to_vec(),
        "/language" => {
            let kept = "cache-control: max-age=60\r\nvary: Accept-Language, X-Plan\r\n";
            ok(kept, request_header(request, "accept-language").as_bytes())
        }
        "/secret" => ok("cache-control: no-store\r\n", request_header(request, "authorization").as_bytes()),
        "/leads-on" => {
            let port = request_header(request, "host").rsplit(':').next().unwrap().to_owned();
            head("302 Found", &format!("location: http://localhost:{port}/secret\r\n"), b"")
        }
        "/news" | "/weather" => {
            let tags = format!("cache-control: max-age=600\r\ncache-tag: all, {}\r\n", &path[1..]);
            ok(&tags, hit.to_string().as_bytes())
        }
        "/report" | "/archive" => {
            ok("cache-control: max-age=31536000\r\ncache-tag: reports\r\n", hit.to_string().as_bytes())
        }
        "/long" => b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nokay".to_vec(),
        "/stops" | "/reset" => b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf".to_vec(),
        "/short" => b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf".to_vec(),
        "/endless" => b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n".to_vec(),
        "/chunks" => b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nzz\r\nx\r\n0\r\n\r\n".to_vec(),
        "/bomb" => ok("content-encoding: gzip\r\n", &bomb()),
        "/noise" => b"SSH-2.0-OpenSSH_9.2\r\n".to_vec(),
        _ => ok("cache-control: max-age=60\r\n", path.as_bytes()),
    }
}

/// Returns the value of a request header.
pub(crate) fn request_header<'r>(request: &'r str, header: &str) -> &'r str {
    let value = request.lines().find_map(|line| line.strip_prefix(header)?.strip_prefix(": "));
    value.unwrap_or("nothing")
}

/// A decompression bomb: 4 GiB of zeros compressed to 4 MiB.
fn bomb() -> Vec<u8> {
    let mut packed = flate2::Compress::new(flate2::Compression::best(), false);
    let mut piece = Vec::with_capacity(1 << 16);
    // After a full flush nothing refers to earlier data, so the block can be repeated.
    packed.compress_vec(&vec![0; 1 << 20], &mut piece, flate2::FlushCompress::Full).unwrap();
    assert_eq!(packed.total_in(), 1 << 20);
    let head = b"\x1f\x8b\x08\0\0\0\0\0\0\xff";
    [&head[..], &piece.repeat(4_096)].concat()
}
