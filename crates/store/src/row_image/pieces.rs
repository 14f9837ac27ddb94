//! The image of a large row in pieces of bounded size. Checkpoints, snapshot transfers, backups, row streams and
//! migrations all copy large rows in this form.
//!
//! Invariant: the concatenation of a row's pieces is its [image](super::encode). A piece may end at any byte.

use std::borrow::Cow;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

use super::tokens::{Token, TokenReader, Tokens};
use crate::collection::Collection;
use crate::error::StoreError;
use crate::row::Row;

const BYTES_TAG: u64 = 0;
const COLLECTION_TAG: u64 = 1;

/// A part of a row's image.
#[derive(Debug)]
pub struct Piece {
    /// The bytes, of which there is at least one.
    pub bytes: Vec<u8>,
    /// Whether the image ends with this piece.
    pub is_last: bool,
}

/// Encodes a row one piece at a time.
pub struct Pieces {
    /// Pauses after each piece. It is a future because it owns the row and also iterators that borrow from it.
    encoding: Option<Pin<Box<dyn Future<Output = Vec<u8>> + Send>>>,
    /// The piece after which `encoding` has paused.
    ready: Arc<Mutex<Vec<u8>>>,
}

impl Pieces {
    /// Each piece except the last has `piece_bytes` bytes.
    #[must_use]
    pub fn new(row: &Row, piece_bytes: usize) -> Self {
        let ready = Arc::<Mutex<Vec<u8>>>::default();
        Self { encoding: Some(Box::pin(encode(row.clone(), piece_bytes.max(1), ready.clone()))), ready }
    }
}

impl Iterator for Pieces {
    type Item = Piece;

    fn next(&mut self) -> Option<Piece> {
        Some(match self.encoding.as_mut()?.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Pending => Piece { bytes: std::mem::take(&mut *self.ready.lock()), is_last: false },
            Poll::Ready(bytes) => {
                self.encoding = None;
                Piece { bytes, is_last: true }
            }
        })
    }
}

/// Puts each piece in `ready` and pauses, except for the last one, which it returns.
async fn encode(row: Row, piece_bytes: usize, ready: Arc<Mutex<Vec<u8>>>) -> Vec<u8> {
    let (mut piece, mut start) = (Vec::new(), Vec::new());
    let collection = row.as_collection();
    for token in tokens(&row, collection.as_deref()) {
        start.clear();
        let rest = token.split(&mut start);
        for mut bytes in [&start[..], rest] {
            while let Some(space) = Some(piece_bytes - piece.len()).filter(|space| *space < bytes.len()) {
                piece.extend_from_slice(&bytes[..space]);
                bytes = &bytes[space..];
                *ready.lock() = std::mem::replace(&mut piece, Vec::with_capacity(piece_bytes));
                poll_fn(|_| if ready.lock().is_empty() { Poll::Ready(()) } else { Poll::Pending }).await;
            }
            piece.extend_from_slice(bytes);
        }
    }
    piece
}

fn tokens<'r>(row: &'r Row, collection: Option<&'r Collection>) -> Tokens<'r> {
    let (tag, value): (_, Tokens<'_>) = match collection {
        None => (BYTES_TAG, Box::new(std::iter::once(Token::bytes(row.body())))),
        Some(collection) => (COLLECTION_TAG, collection.tokens()),
    };
    let head = std::iter::once(Token::Number(row.version())).chain(Token::option(row.expires_at()));
    Box::new(head.chain([Token::bytes(row.key()), Token::Number(tag)]).chain(value))
}

/// Returns the length of a row's image. O(elements).
#[must_use]
pub fn length(row: &Row) -> u64 {
    let mut start = Vec::new();
    let length_of = |token: Token<'_>| {
        start.clear();
        let rest = token.split(&mut start).len();
        (start.len() + rest) as u64
    };
    tokens(row, row.as_collection().as_deref()).map(length_of).sum()
}

/// Decodes a row from arbitrary pieces, and releases each piece before it takes the next.
///
/// # Errors
/// `Encoding`.
pub fn decode_pieces<'p>(
    pieces: impl IntoIterator<Item = impl Into<Cow<'p, [u8]>>>,
) -> Result<Row, StoreError> {
    let mut pieces = pieces.into_iter().map(Into::into).fuse();
    read_row(&mut TokenReader::new(&mut pieces)).ok_or_else(invalid)
}

fn read_row(from: &mut TokenReader<'_, '_>) -> Option<Row> {
    let Head { version, expires_at, key } = Head::read(from)?;
    let row = match from.number()? {
        BYTES_TAG => Row::bytes(version, expires_at, &key, from.bytes(&mut Vec::new())?),
        COLLECTION_TAG => Row::collection(version, expires_at, &key, Arc::new(Collection::read(from)?)),
        _ => return None,
    };
    from.rest().is_empty().then_some(row)
}

/// The fields that precede a row's value.
#[derive(serde::Deserialize)]
pub(crate) struct Head<'a> {
    pub(crate) version: u64,
    pub(crate) expires_at: Option<u64>,
    #[serde(borrow, with = "serde_bytes")]
    pub(crate) key: Cow<'a, [u8]>,
}

impl Head<'static> {
    /// Takes only the pieces that hold the head.
    pub(super) fn of_pieces(pieces: &mut dyn Iterator<Item = Cow<'_, [u8]>>) -> Result<Self, StoreError> {
        Self::read(&mut TokenReader::new(pieces)).ok_or_else(invalid)
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let version = from.number()?;
        let expires_at = if from.flag()? { Some(from.number()?) } else { None };
        let mut key = Vec::new();
        u32::try_from(from.bytes(&mut key)?.len()).ok()?;
        Some(Self { version, expires_at, key: key.into() })
    }
}

fn invalid() -> StoreError {
    StoreError::Encoding("the pieces of a large row are incomplete or invalid".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collection::{Bag, Group, Hash, Pending, Stream, StreamId};
    use crate::row_image;

    fn stream(elements: &[Vec<u8>]) -> Stream {
        let (mut stream, mut group) = (Stream::default(), Group::default());
        for (element, ms) in elements.iter().zip(1..) {
            let id = StreamId { ms, sequence: u64::MAX - ms };
            stream.push(id, &[b"field", element]);
            let consumer = group.touch_consumer(&element[..1], ms);
            group.put_pending(id, Pending { consumer, given_ms: ms, count: 2 });
        }
        stream.remove(StreamId { ms: 1, sequence: u64::MAX - 1 });
        stream.put_group(b"idle", Group::default());
        stream.put_group(b"readers", group);
        stream
    }

    /// A row of each type, with this many elements.
    fn rows(count: u16) -> Vec<Row> {
        let elements = Vec::from_iter(
            (0..count).map(|number| number.to_le_bytes().repeat(1 + usize::from(number % 90))),
        );
        let all = || elements.iter().map(Vec::as_slice);
        let (mut hash, mut bag) = (Hash::default(), Bag::default());
        for element in all() {
            hash.insert(element, &element[2..]);
            bag.insert(element);
        }
        let mut expiring = hash.clone();
        all().zip(1..).step_by(2).for_each(|(field, at_ms)| expiring.expire_at(field, at_ms));
        expiring.hide_expired(2);
        let collections = [
            Collection::Hash(hash),
            Collection::Hash(expiring),
            Collection::Bag(bag),
            Collection::List(all().collect()),
            Collection::Set(all().collect()),
            Collection::SortedSet(all().map(|member| (member, f64::from(member[0]) / -3.0)).collect()),
            Collection::Stream(stream(&elements)),
        ];
        let rows = collections.map(|value| Row::collection(300, Some(u64::MAX), b"key", Arc::new(value)));
        rows.into_iter().chain([Row::bytes(1, None, b"", &elements.concat())]).collect()
    }

    #[test]
    fn the_pieces_of_every_type_join_to_its_image_and_decode_to_the_same_row() {
        for row in [3, 300].into_iter().flat_map(rows) {
            let image = row_image::encode(&row, Vec::new()).unwrap();
            assert_eq!(length(&row), image.len() as u64);
            for piece_bytes in [1, 7, 1_000, image.len() - 1, image.len(), image.len() + 1] {
                let (pieces, ends): (Vec<_>, Vec<_>) =
                    Pieces::new(&row, piece_bytes).map(|piece| (piece.bytes, piece.is_last)).unzip();
                assert!(pieces.iter().eq(image.chunks(piece_bytes)), "{row:?}");
                assert_eq!(ends.iter().position(|is_last| *is_last), Some(ends.len() - 1));
                let again = decode_pieces(pieces).unwrap();
                assert_eq!(row_image::encode(&again, Vec::new()).unwrap(), image);
                assert_eq!(again.memory(), row_image::decode(&image).unwrap().memory());
            }
        }
    }

    #[test]
    fn incomplete_pieces_are_rejected_and_damaged_ones_do_not_panic() {
        for row in rows(3) {
            let image = row_image::encode(&row, Vec::new()).unwrap();
            for end in 0..image.len() {
                assert!(decode_pieces(image[..end].chunks(5)).is_err(), "{end} bytes of {row:?}");
                drop(decode_pieces([&image[..end], &[0xff; 9], &image[end..]]));
            }
        }
    }
}
