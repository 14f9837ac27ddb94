//! Redis pub/sub channels.

use std::sync::Arc;

use futures_util::StreamExt as _;
use redis::aio::{PubSub, PubSubSink, PubSubStream};
use redis::{Client, ConnectionAddr, ConnectionInfo, IntoConnectionInfo as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use crate::tls::tls;

/// The address of a Redis server.
#[derive(Clone)]
pub(super) struct Address {
    info: ConnectionInfo,
    has_tls: bool,
}

impl Address {
    pub(super) fn read(url: &str) -> Result<Self, String> {
        // The Redis client is built without TLS support, because this crate sets up TLS itself.
        let plain = url.replacen("rediss://", "redis://", 1).replacen("valkeys://", "valkey://", 1);
        let info = plain.as_str().into_connection_info().map_err(|cause| cause.to_string())?;
        Ok(Self { info, has_tls: plain != url })
    }
}

/// The messages received on a channel.
pub(super) struct Messages {
    sink: PubSubSink,
    stream: PubSubStream,
}

impl Messages {
    pub(super) async fn of(address: &Address, channel: &str) -> Result<Self, String> {
        let failed = |cause: redis::RedisError| cause.to_string();
        let mut subscription = match address.info.addr() {
            ConnectionAddr::Tcp(host, port) if address.has_tls => {
                let failed = |cause: std::io::Error| cause.to_string();
                let name = ServerName::try_from(host.clone()).map_err(|cause| cause.to_string())?;
                let socket = TcpStream::connect((host.as_str(), *port)).await.map_err(failed)?;
                let connector = TlsConnector::from(Arc::new(tls()?));
                let socket = connector.connect(name, socket).await.map_err(failed)?;
                PubSub::new(address.info.redis_settings(), socket).await
            }
            _ => Client::open(address.info.clone()).map_err(failed)?.get_async_pubsub().await,
        }
        .map_err(failed)?;
        subscription.subscribe(channel).await.map_err(failed)?;
        let (sink, stream) = subscription.split();
        Ok(Self { sink, stream })
    }

    pub(super) async fn next(&mut self) -> Option<String> {
        let message = self.stream.next().await?;
        Some(String::from_utf8_lossy(message.get_payload_bytes()).into_owned())
    }

    pub(super) async fn ping(&mut self) -> Result<(), String> {
        self.sink.ping::<redis::Value>().await.map(drop).map_err(|cause| cause.to_string())
    }
}
