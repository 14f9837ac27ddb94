//! The envelope that OTP behaviours put around a request: the caller, and the tag that identifies the reply.

use mnemon_etf::{Limits, Reader};

use crate::encoding;
use crate::signal::{self, Raw};

/// The encoded header of an improper list with one element and a tail, such as `[alias | Ref]`.
const IMPROPER_PAIR_HEADER: &[u8] = &[108, 0, 0, 0, 1];

/// The kind of a request, and its sender if known.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Envelope {
    /// `gen_server:call`, where the caller waits for a reply. The number is the request's offset in the
    /// message.
    Call(Caller, usize),
    /// `gen_server:cast`, which has no reply.
    Cast(usize),
    /// Any other message.
    Other,
}

/// A process that waits for a reply.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    process: Box<[u8]>,
    tag: Box<[u8]>,
}

impl Envelope {
    /// Parses the envelope. Only the start of the message is needed, so the sender of a truncated oversized
    /// message can still be identified.
    pub(crate) fn open(message: &[u8], limits: Limits) -> Self {
        Self::try_open(message, limits).unwrap_or(Self::Other)
    }

    fn try_open(message: &[u8], limits: Limits) -> mnemon_etf::Result<Self> {
        let mut reader = Reader::new(message, limits);
        let arity = reader.tuple()?;
        let label = reader.atom()?;
        Ok(match (label.as_str(), arity) {
            ("$gen_call", 3) if reader.tuple()? == 2 => {
                let (process, tag) = (reader.skip()?.into(), reader.skip()?.into());
                Self::Call(Caller { process, tag }, reader.offset())
            }
            ("$gen_cast", 2) => Self::Cast(reader.offset()),
            _ => Self::Other,
        })
    }
}

impl Caller {
    /// Builds the reply frame. It is sent to the caller's alias if there is one, so that a late reply is
    /// discarded.
    pub(crate) fn answer(&self, own: Raw<'_>, answer: &[u8]) -> Vec<u8> {
        let mut head = Vec::with_capacity(2);
        encoding::tuple(2, &mut head);
        let message = [&*head, &*self.tag, answer];
        match alias(&self.tag) {
            Some(alias) => signal::send_to_alias(own, alias, &message),
            None => signal::send(&self.process, &message),
        }
    }
}

/// The alias of a tag `[alias | Ref]` or `[[alias | Ref] | _]`.
fn alias(tag: &[u8]) -> Option<Raw<'_>> {
    let inner = tag.strip_prefix(IMPROPER_PAIR_HEADER)?;
    let inner = inner.strip_prefix(IMPROPER_PAIR_HEADER).unwrap_or(inner);
    let mut reader = Reader::new(inner, Limits::default());
    let label = reader.atom().ok()?;
    (label.as_str() == "alias").then(|| reader.skip().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PID: &[u8] = b"Xw\x03a@b\0\0\0\x01\0\0\0\0\0\0\0\x07";
    const REF: &[u8] = b"Z\0\x01w\x03a@b\0\0\0\x07\0\0\0\x09";

    fn call(tag: &[u8]) -> Vec<u8> {
        [b"h\x03w\x09$gen_callh\x02", PID, tag, b"w\x05first"].concat()
    }

    fn opened(message: &[u8]) -> (Caller, usize) {
        match Envelope::open(message, Limits::default()) {
            Envelope::Call(caller, request) => (caller, request),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_caller_with_an_alias_is_answered_through_it() {
        let tag = [IMPROPER_PAIR_HEADER, b"w\x05alias", REF].concat();
        for tag in [tag.clone(), [IMPROPER_PAIR_HEADER, &tag, b"j"].concat()] {
            let message = call(&tag);
            let (caller, request) = opened(&message);
            assert_eq!(message[request..], *b"w\x05first");
            let frame = caller.answer(PID, b"w\x02ok");
            let expected = [b"p\x83h\x03a\x21", PID, REF, b"\x83h\x02", &tag, b"w\x02ok"].concat();
            assert_eq!(frame[4..], expected);
            assert_eq!(frame[..4], (expected.len() as u32).to_be_bytes());
        }
    }

    #[test]
    fn a_caller_without_an_alias_is_answered_at_its_pid() {
        let message = call(REF);
        let frame = opened(&message).0.answer(PID, b"w\x02ok");
        assert_eq!(frame[4..], [b"p\x83h\x03a\x02w\0", PID, b"\x83h\x02", REF, b"w\x02ok"].concat());
    }

    #[test]
    fn a_truncated_call_still_identifies_its_sender() {
        let message = call(REF);
        let (whole, request) = opened(&message);
        assert_eq!(opened(&message[..request]), (whole, request));
        for end in 0..request {
            assert_eq!(Envelope::open(&message[..end], Limits::default()), Envelope::Other);
        }
    }

    #[test]
    fn other_messages_are_distinguished() {
        assert_eq!(Envelope::open(b"h\x02w\x09$gen_casta\x01", Limits::default()), Envelope::Cast(13));
        for message in [&b"a\x01"[..], b"h\0", b"h\x01w\x09$gen_call", b"h\x03w\x09$gen_calla\x01a\x02", b""]
        {
            assert_eq!(Envelope::open(message, Limits::default()), Envelope::Other, "{message:?}");
        }
    }
}
