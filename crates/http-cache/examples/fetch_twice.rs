//! Fetches a URL twice: from its origin, then from the cache.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use std::error::Error;

use mnemon::Node;
use mnemon_http_cache::{HttpCache, StoreKind};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    fetch_twice(&std::env::args().nth(1).ok_or("name a URL")?).await
}

async fn fetch_twice(url: &str) -> Result<(), Box<dyn Error>> {
    let node = Node::builder().start().await?;
    let cache = HttpCache::builder().store(StoreKind::Local).open(&node).await?;
    for _ in 0..2 {
        let answer = cache.get(url).await?;
        println!("{} bytes, {:?}, {:?} old", answer.body().len(), answer.source(), answer.age());
    }
    node.shutdown().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    #[tokio::test]
    async fn the_example_needs_its_origin_only_once() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            let (mut socket, _) = listener.accept().unwrap();
            BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty).unwrap();
            socket
                .write_all(b"HTTP/1.1 200 OK\r\ncache-control: max-age=600\r\ncontent-length: 2\r\n\r\n{}")
                .unwrap();
        });
        super::fetch_twice(&url).await.unwrap();
    }

    #[test]
    fn the_manual_shows_the_whole_example() {
        let source = include_str!("fetch_twice.rs");
        let program = &source[source.find("\nuse ").unwrap()..source.find("\n#[cfg(test)]").unwrap()];
        assert!(include_str!("../../../docs/how-to/http-cache.md").contains(&format!("```rust{program}```")));
    }
}
