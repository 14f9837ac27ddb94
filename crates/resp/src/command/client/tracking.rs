//! `CLIENT TRACKING`, `CACHING`, `GETREDIR` and `TRACKINGINFO`.

use crate::answer::Answer;
use crate::client::Client;
use crate::command::argument::{arg, integer, is};
use crate::command::client::on_or_off;
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, Reply};
use crate::tracking::{Mode, Options};

/// Every change is compared with each prefix.
const PREFIXES_MAX: usize = 1_024;

/// `CLIENT TRACKING on|off [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT] [NOLOOP]`
pub(super) fn tracking(client: &mut Client, args: Args<'_>) -> Result<(), Answer> {
    let (mut options, modes) = parse_options(client.host(), args.skip(1))?;
    if !on_or_off(arg(args, 0)).ok_or(error_reply::SYNTAX)? {
        client.stop_tracking();
        return Ok(());
    }
    options.mode = modes.first().copied().unwrap_or_default();
    if modes.iter().any(|mode| *mode != options.mode) {
        return Err(Answer::error("ERR specify only one of BCAST, OPTIN and OPTOUT"));
    }
    match (options.mode, options.prefixes.is_empty()) {
        (Mode::Broadcast, true) => _ = options.prefixes.insert(Vec::new()),
        (Mode::Broadcast, _) | (_, true) => {}
        _ => return Err(Answer::error("ERR PREFIX option requires BCAST mode to be enabled")),
    }
    if let Some(current) = &client.tracking {
        if current.options.mode != options.mode {
            return Err(Answer::error("ERR turn tracking off before changing its mode"));
        }
        options.prefixes.extend(current.options.prefixes.iter().cloned());
    }
    if options.prefixes.len() > PREFIXES_MAX {
        return Err(Answer::failure(format!("ERR a client can track at most {PREFIXES_MAX} prefixes")));
    }
    client.start_tracking(options);
    Ok(())
}

/// Returns the options, and all modes that they name.
fn parse_options(host: &Host, args: Args<'_>) -> Result<(Options, Vec<Mode>), Answer> {
    let (mut options, mut modes, mut words) = (Options::default(), Vec::new(), args.iter());
    while let Some(option) = words.next() {
        let mut value = || words.next().ok_or(error_reply::SYNTAX);
        match option.to_ascii_lowercase().as_slice() {
            b"redirect" if options.redirect.is_some() => {
                return Err(Answer::error("ERR A client can only redirect to a single other client"));
            }
            b"redirect" => {
                let id = integer(value()?).ok_or(error_reply::NOT_AN_INTEGER)?;
                let client = u64::try_from(id).ok().and_then(|id| host.client_registry.get(id));
                let unknown = Answer::error("ERR The client ID you want redirect to does not exist");
                options.redirect = Some(client.ok_or(unknown)?.id);
            }
            b"prefix" => _ = options.prefixes.insert(value()?.to_vec()),
            b"bcast" => modes.push(Mode::Broadcast),
            b"optin" => modes.push(Mode::OptIn),
            b"optout" => modes.push(Mode::OptOut),
            b"noloop" => options.no_loop = true,
            _ => return Err(error_reply::SYNTAX),
        }
    }
    Ok((options, modes))
}

/// `CLIENT CACHING yes|no`
pub(super) fn caching(client: &mut Client, choice: &[u8]) -> Answer {
    let Some(tracking) = &mut client.tracking else {
        return Answer::error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT \
             mode enabled",
        );
    };
    match (is("YES", choice), is("NO", choice), tracking.options.mode) {
        (true, _, Mode::OptIn) | (_, true, Mode::OptOut) => {
            tracking.has_exception = true;
            Answer::OK
        }
        (false, false, _) => error_reply::SYNTAX,
        _ => Answer::error("ERR CLIENT CACHING YES requires the mode OPTIN, and NO requires OPTOUT"),
    }
}

/// `CLIENT GETREDIR`: -1 without tracking, and 0 without a redirection.
pub(super) fn redirection(client: &mut Client) -> Reply {
    Reply::Int(
        client.tracking.as_ref().map_or(-1, |tracking| tracking.options.redirect.map_or(0, u64::cast_signed)),
    )
}

/// `CLIENT TRACKINGINFO`
pub(super) fn info(client: &mut Client) -> Answer {
    let (host, mut flags, mut prefixes) = (client.host().clone(), vec!["off"], Vec::new());
    if let Some(tracking) = &client.tracking {
        let Options { mode, redirect, no_loop, .. } = tracking.options;
        let states = [
            ("on", true),
            ("bcast", mode == Mode::Broadcast),
            ("optin", mode == Mode::OptIn),
            ("optout", mode == Mode::OptOut),
            (if mode == Mode::OptIn { "caching-yes" } else { "caching-no" }, tracking.has_exception),
            ("noloop", no_loop),
            ("broken_redirect", redirect.is_some_and(|id| host.client_registry.get(id).is_none())),
        ];
        flags = states.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).collect();
        prefixes = tracking.options.prefixes.iter().map(Reply::bulk).collect();
    }
    let facts = [
        ("flags", Reply::Set(flags.into_iter().map(Reply::StaticBulk).collect())),
        ("redirect", redirection(client)),
        ("prefixes", Reply::Array(prefixes)),
    ];
    Reply::Map(facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()).into()
}
