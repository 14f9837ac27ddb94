//! The encoded form of a proposal's [`Body`](crate::entry::Body).
//!
//! Most proposals are one small write. Such a body is encoded, queued and decoded without building a `Commit`
//! and without allocating. The equivalent `Body` has the same encoding.

use std::ops::Deref;

use mnemon_store::call::CallResult;
use mnemon_store::memory::Reservation;
use mnemon_store::receipts::{ReplySource, RequestId};
use mnemon_store::{Check, Op, StoreError, TableId, TableOp};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::Bytes;
use smallvec::SmallVec;

use crate::entry::{Body, DecodedBody, encode};

/// A body of up to this many bytes needs no allocation, which another thread would have to free.
const INLINE_BYTES: usize = 104;

/// The first byte of `Body::Commit`, which is the variant's position.
const COMMIT: u8 = 0;
/// The first byte of `Body::Fill`.
const FILL: u8 = 12;
/// The first byte of `Body::Call`.
const CALL: u8 = 21;
/// The first byte of `Body::Effects`.
const EFFECTS: u8 = 22;
/// The first byte of `Body::Result`.
const RESULT: u8 = 23;
/// The encoded length of a commit's operations if it has one.
const ONE_OP: u8 = 1;
/// The first byte of `Check::Request`.
const REQUEST: u8 = 8;

/// Precedes the number of a pipeline, and then a `Body::Commit` or `Body::Fill`. No variant has this position.
const IN_PIPELINE: u8 = 127;

/// An encoded `Body`.
#[derive(Debug)]
pub(crate) struct EncodedBody {
    bytes: SmallVec<u8, INLINE_BYTES>,
    /// The memory for applying it. The proposer keeps the original body until then, and copies reserve nothing.
    _reservation: Reservation,
}

impl EncodedBody {
    fn new(bytes: SmallVec<u8, INLINE_BYTES>) -> Self {
        Self { bytes, _reservation: Reservation::NONE }
    }

    pub(crate) fn holding(self, reservation: Reservation) -> Self {
        Self { bytes: self.bytes, _reservation: reservation }
    }

    /// Encodes a `Body`, or a value with the same encoding.
    pub(crate) fn of(body: &impl Serialize) -> Result<Self, StoreError> {
        let mut inline = [0; INLINE_BYTES];
        let length = postcard::to_slice(body, &mut inline).map(|bytes| bytes.len());
        match length {
            Ok(length) => Ok(Self::new(SmallVec::inline_with_length(inline, length))),
            Err(_) => encode(body).map(Self::from),
        }
    }

    /// Like `of`, for a body with its [pipeline](crate::entry::ProposalHead::pipeline).
    pub(crate) fn in_pipeline(pipeline: Option<u64>, body: &impl Serialize) -> Result<Self, StoreError> {
        match pipeline {
            Some(pipeline) => Self::of(&(IN_PIPELINE, pipeline, body)),
            None => Self::of(body),
        }
    }

    /// Encodes a commit or fill with one operation.
    pub(crate) fn of_op(
        pipeline: Option<u64>,
        is_fill: bool,
        request: Option<RequestId>,
        time_ms: u64,
        table: TableId,
        op: &Op<'_>,
    ) -> Result<Self, StoreError> {
        let (variant, with_before) = (if is_fill { FILL } else { COMMIT }, false);
        let check = request.map(|id| Check::of_request(table, id));
        Self::in_pipeline(pipeline, &(variant, time_ms, check.as_slice(), ONE_OP, table, op, with_before))
    }

    /// Encodes the `Body::Result` of a call.
    pub(crate) fn of_result(result: &CallResult) -> Result<Self, StoreError> {
        Self::of(&Body::Result(result.as_deref().map(Bytes::new).map_err(|declined| *declined)))
    }

    /// Whether the body only reads and writes rows.
    pub(crate) fn is_commit(&self) -> bool {
        matches!(
            split_pipeline(&self.bytes).1.first().copied(),
            Some(COMMIT | FILL | CALL | EFFECTS | RESULT)
        )
    }

    pub(crate) fn is_effects(&self) -> bool {
        self.bytes.first() == Some(&EFFECTS)
    }

    pub(crate) fn decode(&self) -> Result<DecodedBody<'_>, StoreError> {
        DecodedBody::of(split_pipeline(&self.bytes).1)
    }

    /// The request, if this is `Body::Call`.
    #[inline]
    pub(crate) fn call(&self) -> Option<&[u8]> {
        postcard::from_bytes(self.bytes.strip_prefix(&[CALL])?).ok()
    }
}

/// Splits encoded bytes into their pipeline, if they name one, and the `Body`.
#[inline]
pub(crate) fn split_pipeline(bytes: &[u8]) -> (Option<u64>, &[u8]) {
    let split = bytes.strip_prefix(&[IN_PIPELINE]).and_then(|rest| postcard::take_from_bytes(rest).ok());
    split.map_or((None, bytes), |(pipeline, body)| (Some(pipeline), body))
}

/// Decodes a `Body::Commit` that consists of one write, without `with_before` or any check but
/// [`Check::of_request`]. Returns `None` for any other bytes.
#[inline]
pub(crate) fn decode_write(body: &[u8]) -> Option<(TableOp<'_>, Option<RequestId>)> {
    let (_time_ms, checks) = postcard::take_from_bytes::<u64>(body.strip_prefix(&[COMMIT])?).ok()?;
    let (request, ops) = match checks {
        [0, ops @ ..] => (None, ops),
        [1, REQUEST, check @ ..] => match postcard::take_from_bytes(check).ok()? {
            ((TableId(_), id, ReplySource::Outcomes), ops) => (Some(id), ops),
            _ => return None,
        },
        _ => return None,
    };
    let (write, with_before) =
        postcard::from_bytes::<(TableOp<'_>, bool)>(ops.strip_prefix(&[ONE_OP])?).ok()?;
    (!with_before && !write.op.is_read()).then_some((write, request))
}

impl From<Vec<u8>> for EncodedBody {
    fn from(bytes: Vec<u8>) -> Self {
        Self::new(SmallVec::from_vec(bytes))
    }
}

impl Deref for EncodedBody {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Clone for EncodedBody {
    fn clone(&self) -> Self {
        Self::new(self.bytes.clone())
    }
}

impl Serialize for EncodedBody {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for EncodedBody {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes: &[u8] = Deserialize::deserialize(from)?;
        Ok(Self::new(SmallVec::from(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::Commit;
    use mnemon_store::two_phase::TransactionId;

    use super::*;

    const TABLE: TableId = TableId(70_000);

    fn append(bytes: usize) -> TableOp<'static> {
        TableOp { table: TABLE, op: Op::Append { key: b"k"[..].into(), tail: vec![7; bytes].into() } }
    }

    fn commit(ops: Vec<TableOp<'static>>) -> Commit<'static> {
        Commit { time_ms: 1 << 40, checks: Vec::new(), ops, with_before: false }
    }

    #[test]
    fn a_single_write_has_the_bytes_of_its_commit() {
        for write in (0..2 * INLINE_BYTES).map(append) {
            let whole = commit(vec![write.clone()]);
            let short = |is_fill| EncodedBody::of_op(None, is_fill, None, 1 << 40, TABLE, &write.op).unwrap();
            assert_eq!(short(false).to_vec(), encode(&Body::Commit(whole.clone())).unwrap());
            assert_eq!(short(true).to_vec(), encode(&Body::Fill(whole)).unwrap());
            let body = short(false);
            assert_eq!(encode(&body).unwrap(), encode(&body.to_vec()).unwrap());
            assert_eq!(decode_write(&body), Some((write, None)));
        }
    }

    #[test]
    fn a_single_write_keeps_its_request() {
        let id =
            RequestId { message: TransactionId { coordinator: u64::MAX, number: 300 }, slot: 2, call: 9 };
        let whole = Commit { checks: vec![Check::of_request(TABLE, id)], ..commit(vec![append(1)]) };
        let body = EncodedBody::of_op(None, false, Some(id), 1 << 40, TABLE, &append(1).op).unwrap();
        assert_eq!(body.to_vec(), encode(&Body::Commit(whole)).unwrap());
        assert_eq!(decode_write(&body), Some((append(1), Some(id))));
    }

    #[test]
    fn the_bodies_of_calls_are_recognized() {
        let bodies = [
            Body::Call(Bytes::new(b"run")),
            Body::Effects(commit(Vec::new())),
            Body::Result(Ok(Bytes::new(b""))),
        ];
        let encoded = bodies.map(|body| EncodedBody::of(&body).unwrap());
        assert!(encoded.iter().all(EncodedBody::is_commit));
        assert_eq!(encoded.each_ref().map(EncodedBody::call), [Some(&b"run"[..]), None, None]);
    }

    #[test]
    fn a_pipeline_precedes_the_body() {
        let body = EncodedBody::in_pipeline(Some(300), &Body::Nothing).unwrap();
        assert_eq!(*body, [127, 172, 2, 5]);
        assert_eq!([split_pipeline(&body), split_pipeline(&[5])], [(Some(300), &[5][..]), (None, &[5][..])]);
    }

    #[test]
    fn other_bodies_are_not_decoded_as_a_single_write() {
        let checks = vec![Check::Schema { table: TABLE, version: 1 }];
        for body in [
            Body::Fill(commit(vec![append(1)])),
            Body::Commit(commit(Vec::new())),
            Body::Commit(commit(vec![append(1), append(1)])),
            Body::Commit(commit(vec![TableOp { table: TABLE, op: Op::Count }])),
            Body::Commit(Commit { with_before: true, ..commit(vec![append(1)]) }),
            Body::Commit(Commit { checks, ..commit(vec![append(1)]) }),
            Body::Nothing,
        ] {
            assert!(decode_write(&encode(&body).unwrap()).is_none(), "{body:?}");
        }
    }
}
