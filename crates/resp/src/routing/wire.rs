//! Calls and their replies as they travel between nodes. A message is a sequence of either.
//!
//! A reply carries its [`Failure`] next to the text, so that retries never depend on the text.

use std::sync::Arc;

use mnemon_store::GroupId;
use mnemon_store::receipts::RequestId;
use mnemon_table::DATABASES;
use mnemon_table::cross_group::TrackedMessage;
use mnemon_table::router::{Address, Protocol};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

use super::Caller;
use super::call::CommandCall;
use crate::answer::Answer;
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::users::{Grant, Rights, User};

/// The maximum size of an encoded [`Header`].
pub(super) const HEADER_BYTES: usize = 30;

/// Precedes the calls in [`Protocol::CommandsWithHeader`].
#[derive(Default, Serialize, Deserialize)]
struct Header {
    /// The ID of the first call, if the calls must leave receipts.
    request: Option<RequestId>,
    speaks_cluster: bool,
}

#[derive(Serialize, Deserialize)]
struct CallImage<A, C> {
    address: A,
    database: usize,
    is_resp3: bool,
    only_reads: bool,
    grants: Grants,
    commands: C,
}

/// A user's grants, or `None` if everything is allowed.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Grants(Option<Vec<GrantImage>>);

impl Grants {
    pub(crate) fn of(user: &User) -> Self {
        Self(user.rights().as_deref().map(encode_rights))
    }

    pub(crate) fn into_user(self, host: &Host) -> Arc<User> {
        let restricted = |grants| Arc::new(User::of_other_node(decode_rights(grants)));
        self.0.map_or_else(|| host.users.default_user(), restricted)
    }
}

/// Read, write and the patterns of tables. An entry with neither right has the patterns of the user's channels.
type GrantImage = (bool, bool, Vec<String>);

fn encode_rights(rights: &Rights) -> Vec<GrantImage> {
    let grants = rights.grants.iter().map(|grant| (grant.read, grant.write, grant.tables.clone()));
    grants.chain([(false, false, rights.channels.clone())]).collect()
}

fn decode_rights(mut grants: Vec<GrantImage>) -> Rights {
    // The users of a node below format level 19 have all channels.
    let channels = grants
        .pop_if(|(read, write, _)| !*read && !*write)
        .map_or_else(|| vec!["*".to_owned()], |last| last.2);
    let grants = grants.into_iter().map(|(read, write, tables)| Grant { read, write, tables }).collect();
    Rights { grants, channels }
}

#[derive(Serialize, Deserialize)]
enum ReplyImage<'a> {
    /// The node has no replica, so nothing has run.
    NoReplica,
    /// The reply for the client, which may be an error.
    Done(#[serde(borrow)] &'a Bytes),
    Failed(Failure, &'a str),
    /// The `WRONGTYPE` error, which a blocked command ignores.
    WrongType,
}

fn append(message: &mut Vec<u8>, value: &impl Serialize) {
    // Encoding strings, numbers and bytes cannot fail.
    drop(postcard::serialize_with_flavor(value, message));
}

/// Starts a message of calls, and returns its protocol.
pub(super) fn begin(
    message: &mut Vec<u8>,
    tracked: Option<&TrackedMessage>,
    speaks_cluster: bool,
) -> Protocol {
    if tracked.is_none() && !speaks_cluster {
        return Protocol::Commands;
    }
    append(message, &Header { request: tracked.map(|tracked| tracked.request(0)), speaks_cluster });
    Protocol::CommandsWithHeader
}

pub(super) fn append_call(
    message: &mut Vec<u8>,
    caller: &Caller,
    address: &Address,
    only_reads: bool,
    commands: &[Args<'_>],
) {
    let image = CallImage {
        address,
        database: caller.database,
        is_resp3: caller.version == Version::Resp3,
        only_reads,
        grants: Grants::of(&caller.user),
        commands,
    };
    append(message, &image);
}

/// Decodes the calls of a message, each with the group in which its sender expects the rows. Returns `None` if the
/// message is malformed.
pub(super) fn decode_calls(
    host: &Arc<Host>,
    protocol: Protocol,
    message: &[u8],
) -> Option<Vec<(CommandCall, GroupId)>> {
    let (Header { request, speaks_cluster }, mut message) = match protocol {
        Protocol::CommandsWithHeader => postcard::take_from_bytes(message).ok()?,
        _ => (Header::default(), message),
    };
    let mut calls = Vec::new();
    while !message.is_empty() {
        let image: CallImage<Address, Vec<ArgsBuf>>;
        (image, message) = postcard::take_from_bytes(message).ok()?;
        let CallImage { address, database, is_resp3, only_reads, grants, commands } = image;
        let user = grants.into_user(host);
        let version = if is_resp3 { Version::Resp3 } else { Version::Resp2 };
        let database = Some(database).filter(|database| *database < DATABASES)?;
        let caller = Caller { host: host.clone(), user, database, version, speaks_cluster };
        let position = u16::try_from(calls.len()).ok()?;
        let request = request.map(|first| RequestId { call: position, ..first });
        calls.push((
            CommandCall { request, ..CommandCall::new(caller, address.to, commands, only_reads) },
            address.group,
        ));
    }
    Some(calls)
}

/// Appends the result of a call. `None` means that this node has no replica. `scratch` is overwritten.
pub(crate) fn append_reply(
    message: &mut Vec<u8>,
    answer: Option<&Answer>,
    version: Version,
    scratch: &mut Vec<u8>,
) {
    let image = match answer {
        None => ReplyImage::NoReplica,
        Some(Answer::Failed(failure, text)) if *failure != Failure::OutOfMemory => {
            ReplyImage::Failed(*failure, text)
        }
        Some(Answer::WrongType) => ReplyImage::WrongType,
        Some(answer) => {
            scratch.clear();
            answer.write(version, scratch);
            ReplyImage::Done(Bytes::new(scratch))
        }
    };
    append(message, &image);
}

/// Takes the next reply from a message. If it is malformed, the outcome is unknown.
pub(crate) fn take_reply(message: &mut &[u8]) -> Option<Answer> {
    let Ok((image, rest)) = postcard::take_from_bytes::<ReplyImage<'_>>(message) else {
        let text = "OUTCOMEUNKNOWN the command was forwarded to another node, which sent a malformed reply; \
            check whether the command was applied before retrying";
        return Some(Answer::failed(Failure::Unknown, text));
    };
    *message = rest;
    match image {
        ReplyImage::NoReplica => None,
        ReplyImage::WrongType => Some(Answer::WrongType),
        ReplyImage::Done(bytes) => Some(Answer::Encoded(bytes.to_vec())),
        ReplyImage::Failed(failure, text) => Some(Answer::Failed(failure, text.into())),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_table::TableError;
    use mnemon_table::router::{Outcome, Rejected};
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn only_a_rejection_by_the_server_can_be_retried() {
        let loading = Answer::refused(&TableError::Loading { table: "db1".to_owned(), percent: 5 });
        let bytes = loading.to_bytes(Version::Resp2);
        let imitation = Answer::RawError(bytes[1..bytes.len() - 2].to_vec());
        let mut message = Vec::new();
        for reply in [Some(&loading), None, Some(&imitation)] {
            append_reply(&mut message, reply, Version::Resp2, &mut Vec::new());
        }
        let mut rest = &message[..];
        let mut next =
            || take_reply(&mut rest).map(|answer| (answer.outcome(), answer.to_bytes(Version::Resp2)));
        assert_eq!(next(), Some((Outcome::Rejected(Rejected::Loading), bytes.clone())));
        assert_eq!(next(), None);
        assert_eq!(next(), Some((Outcome::Done, bytes)));
    }

    #[test]
    fn a_malformed_reply_has_an_unknown_outcome() {
        for mut message in [&b""[..], b"+OK\r\n"] {
            assert_eq!(take_reply(&mut message).unwrap().outcome(), Outcome::Unknown);
        }
    }

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Header>("header");
        pin_postcard::<CallImage<Address, Vec<Vec<&Bytes>>>>("call");
        pin_postcard::<ReplyImage<'_>>("reply");
    }
}
