//! A slow HTTP origin.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The latency of each response.
pub(super) const LATENCY: Duration = Duration::from_millis(50);
/// The number of entries per document, chosen so that a document is about 8 KiB.
const ENTRIES: usize = 160;

/// Starts the origin and returns the URLs of its documents.
pub(super) async fn start(documents: usize) -> io::Result<Vec<String>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket));
        }
    });
    Ok((0..documents).map(|number| format!("http://{address}/documents/{number}.json")).collect())
}

/// Answers every request on a connection with a document.
async fn serve(mut socket: TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let entry = r#"{"id":1234567,"name":"a product","price":"12.34"}"#;
    let document = format!("[{}]", vec![entry; ENTRIES].join(","));
    let head =
        "HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncache-control: max-age=3600\r\netag: \"1\"\r\n";
    let answer = format!("{head}content-length: {}\r\n\r\n{document}", document.len());
    let (read, mut write) = socket.split();
    let mut lines = BufReader::new(read).lines();
    while let Some(line) = lines.next_line().await? {
        if line.is_empty() {
            tokio::time::sleep(LATENCY).await;
            write.write_all(answer.as_bytes()).await?;
        }
    }
    Ok(())
}
