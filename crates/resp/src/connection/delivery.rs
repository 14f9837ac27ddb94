//! Encodes replies into the output buffer. Small replies are encoded inline. Large ones are encoded on a
//! blocking thread, so that the I/O thread can serve other clients.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};

use super::Connection;
use super::output::Output;
use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::client::Client;
use crate::client_handle::CloseReason;
use crate::long_work::aside;
use crate::protocol::Reply;

/// Replies of at least this many bytes take milliseconds to encode.
const LONG: usize = 1 << 20;
/// A reply with a single string value of at least this many bytes takes milliseconds to encode. The threshold
/// is higher than `LONG` because one string is faster to encode.
const LONG_COPY: usize = 16 << 20;
/// Array replies with at least this many elements take milliseconds to encode.
const LONG_ARRAY: usize = 16 << 10;

/// The result of `put`.
pub(super) enum EncodeResult {
    /// The reply is in the output buffer.
    Done,
    /// The reply is slow to encode, so the caller must pass it to [`Connection::deliver`].
    Long(Answer),
    /// The client is disconnected instead, because the reply would exceed the output limit or reports an outage.
    Disconnect,
}

/// Appends a reply to the output buffer if it is quick to encode.
#[inline]
pub(super) fn put(answer: Answer, client: &Client, output: &mut Output, bounds: &Bounds) -> EncodeResult {
    let hard =
        if client.subscriptions.has_pushes() { bounds.output_pubsub.hard } else { bounds.output_normal.hard };
    let hard = if output.awaits_write { bounds.output_after_write(hard) } else { hard };
    let (weight, is_long) = match &answer {
        Answer::Body(row) => (row.body().len(), row.body().len() >= LONG_COPY),
        Answer::Key(row) => (row.key().len(), false),
        Answer::All(_) | Answer::Several(_) | Answer::Hash(..) | Answer::Elements(..) => {
            let weight = answer.weight();
            (weight, weight >= LONG)
        }
        // If the buffer is empty, these bytes are moved into it without copying.
        Answer::Encoded(bytes) => (bytes.len(), bytes.len() >= LONG && output.len() > 0),
        Answer::Reply(Reply::Array(parts)) => (0, parts.len() >= LONG_ARRAY),
        answer if bounds.disconnect_on_outage && answer.is_outage() => {
            client.handle.order(CloseReason::Outage);
            return EncodeResult::Disconnect;
        }
        _ => (0, false),
    };
    if is_long {
        let is_over = hard > 0 && weight > hard;
        return if is_over { EncodeResult::Disconnect } else { EncodeResult::Long(answer) };
    }
    if hard > 0 && output.len().saturating_add(weight) > hard {
        return EncodeResult::Disconnect;
    }
    match answer {
        Answer::Encoded(bytes) => output.append_owned(bytes),
        answer => answer.write(client.version(), output.buffer()),
    }
    if hard == 0 || output.len() <= hard { EncodeResult::Done } else { EncodeResult::Disconnect }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Adds a reply to the output buffer and returns its offset, or `None` if it exceeds the output limit. A
    /// large reply is encoded on another thread, and earlier replies are flushed first.
    pub(super) async fn deliver(&mut self, answer: Answer) -> io::Result<Option<usize>> {
        let first = self.output.end();
        let answer = match put(answer, &self.client, &mut self.output, &self.bounds) {
            EncodeResult::Done => return Ok(Some(first)),
            EncodeResult::Disconnect => return Ok(None),
            EncodeResult::Long(answer @ Answer::Encoded(_)) => answer,
            EncodeResult::Long(answer) => {
                let version = self.client.version();
                self.wait_while_flushing(Box::pin(aside(move || Answer::Encoded(answer.to_bytes(version)))))
                    .await?
            }
        };
        self.flush().await?;
        let first = self.output.end();
        let put = put(answer, &self.client, &mut self.output, &self.bounds);
        Ok(matches!(put, EncodeResult::Done).then_some(first))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_store::collection::Hash;
    use mnemon_store::{Collection, ManualClock, Row};
    use mnemon_table::Catalog;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::answer::HashPart;
    use crate::host::{Host, Settings};
    use crate::protocol::Limits;
    use crate::server::ConnectionSlot;

    fn host() -> Arc<Host> {
        let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
        Arc::new(Host::new(catalog, Settings::default()))
    }

    #[test]
    fn a_large_hash_is_left_to_another_thread() {
        let (host, mut output) = (host(), Output::default());
        let client = Client::new(host.clone(), "test");
        let mut put_hash = |fields: usize| {
            let mut hash = Hash::default();
            for field in 0..fields {
                hash.insert(&field.to_le_bytes(), b"v");
            }
            let row = Row::collection(1, None, b"h", Arc::new(Collection::Hash(hash)));
            put(Answer::Hash(row, HashPart::All), &client, &mut output, &host.bounds())
        };
        assert!(matches!(put_hash(100), EncodeResult::Done));
        assert!(matches!(put_hash(100_000), EncodeResult::Long(_)));
    }

    #[tokio::test]
    async fn answers_around_a_long_one_keep_their_order() {
        let (mut client, stream) = tokio::io::duplex(1 << 16);
        let place = ConnectionSlot::take(host(), 0);
        tokio::spawn(Connection::new(stream, Default::default(), place, Limits::default()).serve());
        let commands = format!("SETRANGE k {} x\r\nGET k\r\nPING\r\n", LONG_COPY - 1);
        client.write_all(commands.as_bytes()).await.unwrap();
        let value = [vec![0; LONG_COPY - 1], b"x".to_vec()].concat();
        let expected =
            [format!(":{LONG_COPY}\r\n${LONG_COPY}\r\n").as_bytes(), &value, b"\r\n+PONG\r\n"].concat();
        let mut answers = vec![1; expected.len()];
        client.read_exact(&mut answers).await.unwrap();
        assert!(answers == expected);
    }
}
