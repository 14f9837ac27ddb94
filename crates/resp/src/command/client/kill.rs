//! `CLIENT KILL`: closes one connection by address, or all connections that match every filter.

use crate::answer::Answer;
use crate::client::Client;
use crate::client_handle::{ClientHandle, CloseReason};
use crate::command::argument::{arg, integer, is};
use crate::command::client::listing::ClientType;
use crate::error_reply;
use crate::protocol::Args;

/// Filters that select the clients to kill.
struct Filters<'a> {
    id: Option<u64>,
    address: Option<&'a [u8]>,
    local: Option<&'a [u8]>,
    kind: Option<ClientType>,
    user: Option<&'a [u8]>,
    min_age_seconds: u64,
    skip_self: bool,
}

impl Filters<'_> {
    fn fit(&self, client: &ClientHandle, now_ms: u64) -> bool {
        self.id.is_none_or(|id| id == client.id)
            && self.address.is_none_or(|address| address == client.peer.as_bytes())
            && self.local.is_none_or(|local| local == client.local.as_bytes())
            && self.kind.is_none_or(|kind| kind == ClientType::of(client))
            && self.user.is_none_or(|user| user == client.user().as_bytes())
            && now_ms.saturating_sub(client.connected_at_ms) / 1000 >= self.min_age_seconds
            // A client that is already closing is not killed twice.
            && client.ordered().is_none()
    }
}

fn parse<'a>(client: &Client, args: Args<'a>) -> Result<Filters<'a>, Answer> {
    let mut filters = Filters {
        id: None,
        address: None,
        local: None,
        kind: None,
        user: None,
        min_age_seconds: 0,
        skip_self: true,
    };
    if args.len() == 1 {
        filters.address = Some(arg(args, 0));
        filters.skip_self = false;
        return Ok(filters);
    }
    let mut place = 0;
    while place < args.len() {
        let (option, value) = (arg(args, place), args.get(place + 1).ok_or(error_reply::SYNTAX)?);
        if is("ID", option) {
            let id = integer(value).and_then(|id| u64::try_from(id).ok()).filter(|id| *id > 0);
            filters.id = Some(id.ok_or(Answer::error("ERR client-id should be greater than 0"))?);
        } else if is("TYPE", option) {
            filters.kind = Some(ClientType::parse(value)?);
        } else if is("ADDR", option) {
            filters.address = Some(value);
        } else if is("LADDR", option) {
            filters.local = Some(value);
        } else if is("USER", option) {
            if client.host().users.find(value).is_none() {
                return Err(error_reply::with_quoted_input("ERR No such user '", value, "'"));
            }
            filters.user = Some(value);
        } else if is("MAXAGE", option) {
            let age = integer(value).ok_or(Answer::error("ERR maxage is not an integer or out of range"))?;
            let age = u64::try_from(age).ok().filter(|age| *age > 0);
            filters.min_age_seconds = age.ok_or(Answer::error("ERR maxage should be greater than 0"))?;
        } else if is("SKIPME", option) {
            filters.skip_self = if is("YES", value) {
                true
            } else if is("NO", value) {
                false
            } else {
                return Err(error_reply::SYNTAX);
            };
        } else {
            return Err(error_reply::SYNTAX);
        }
        place += 2;
    }
    Ok(filters)
}

/// `CLIENT KILL ip:port`, `CLIENT KILL option value [option value ...]`
pub(super) fn kill(client: &mut Client, args: Args<'_>) -> Answer {
    let filters = match parse(client, args) {
        Ok(filters) => filters,
        Err(refusal) => return refusal,
    };
    let (mut killed, now_ms) = (0, client.host().monotonic_ms());
    for other in client.host().clone().client_registry.iter().filter(|other| filters.fit(other, now_ms)) {
        if other.id != client.id() {
            other.order(CloseReason::Kill);
        } else if filters.skip_self {
            continue;
        } else {
            // The client is killing itself. Close its connection only after the reply to this command.
            client.closing = true;
        }
        killed += 1;
    }
    match (args.len(), killed) {
        (1, 0) => Answer::error("ERR No such client"),
        (1, _) => Answer::OK,
        _ => Answer::Int(killed),
    }
}
