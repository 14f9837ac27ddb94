//! Expiry options of `SET`, `GETEX` and the `EXPIRE` family, validated in Redis's order and with its
//! messages.

use mnemon_store::{ExpireWhen, Expiry, When};
use mnemon_table::Table;

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::error_reply;
use crate::protocol::Args;

/// The unit of a time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    Seconds,
    Milliseconds,
}

/// Whether a time counts from now or from the epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum From {
    Now,
    Epoch,
}

/// Parses the expiry time of `SET` or `GETEX`, which must be positive.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn parse_set_expiry(
    table: &Table,
    command: &str,
    text: &[u8],
    unit: Unit,
    from: From,
) -> Result<u64, Answer> {
    let number = integer(text).ok_or(error_reply::NOT_AN_INTEGER)?;
    let refused = || error_reply::expire_time(command);
    if number <= 0 {
        return Err(refused());
    }
    let ms = if unit == Unit::Seconds { number.checked_mul(1000).ok_or_else(refused)? } else { number };
    let now_ms = if from == From::Now { signed(table.now_ms()) } else { 0 };
    let at_ms = ms.checked_add(now_ms).ok_or_else(refused)?;
    u64::try_from(at_ms).map_err(|_| refused())
}

/// Parses the time of an `EXPIRE`-family command. Times before the epoch become 0.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn parse_expire_time(
    table: &Table,
    command: &str,
    text: &[u8],
    unit: Unit,
    from: From,
) -> Result<u64, Answer> {
    let number = integer(text).ok_or(error_reply::NOT_AN_INTEGER)?;
    let refused = || error_reply::expire_time(command);
    let ms = if unit == Unit::Seconds { number.checked_mul(1000).ok_or_else(refused)? } else { number };
    let now_ms = if from == From::Now { signed(table.now_ms()) } else { 0 };
    let at_ms = ms.checked_add(now_ms).ok_or_else(refused)?;
    Ok(u64::try_from(at_ms).unwrap_or(0))
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX)
}

/// The condition of a command of the `EXPIRE` family.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    /// A condition that the store checks.
    When(ExpireWhen),
    /// `XX LT`: applies only if the row already has a later expiry.
    Shorten,
}

/// Parses the `NX`, `XX`, `GT` and `LT` options after the time.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn expire_condition(options: Args<'_>) -> Result<Condition, Answer> {
    let (mut nx, mut xx, mut gt, mut lt) = (false, false, false, false);
    for option in options {
        if is("NX", option) {
            nx = true;
        } else if is("XX", option) {
            xx = true;
        } else if is("GT", option) {
            gt = true;
        } else if is("LT", option) {
            lt = true;
        } else {
            return Err(error_reply::with_quoted_input("ERR Unsupported option ", option, ""));
        }
    }
    if nx && (xx || gt || lt) {
        return Err(Answer::error("ERR NX and XX, GT or LT options at the same time are not compatible"));
    }
    if gt && lt {
        return Err(Answer::error("ERR GT and LT options at the same time are not compatible"));
    }
    Ok(match (nx, xx, gt, lt) {
        (true, ..) => Condition::When(ExpireWhen::None),
        // `GT` never matches a row without an expiry, so `XX` is redundant.
        (_, _, true, _) => Condition::When(ExpireWhen::Later),
        (_, true, _, true) => Condition::Shorten,
        (_, false, _, true) => Condition::When(ExpireWhen::Earlier),
        (_, true, ..) => Condition::When(ExpireWhen::Some),
        _ => Condition::When(ExpireWhen::Always),
    })
}

/// The options of `SET` or `GETEX`.
pub(crate) struct ValueOptions<'a> {
    pub(crate) when: When,
    /// `GET`: return the previous value.
    pub(crate) get: bool,
    /// `KEEPTTL`: leave the expiry as it is.
    keep: bool,
    /// `PERSIST`: remove the expiry.
    pub(crate) persist: bool,
    time: Option<(Time, &'a [u8])>,
    /// `IFEQ`: the value that the key must have.
    pub(crate) expected: Option<&'a [u8]>,
}

impl ValueOptions<'_> {
    /// Whether `EX`, `PX`, `EXAT` or `PXAT` was given.
    pub(crate) fn has_time(&self) -> bool {
        self.time.is_some()
    }

    /// The expiry that the options specify.
    ///
    /// # Errors
    /// Returns an error reply if the time is invalid.
    pub(crate) fn expiry(&self, table: &Table, command: &str) -> Result<Expiry, Answer> {
        Ok(match self.time {
            Some((time, text)) => {
                Expiry::At(parse_set_expiry(table, command, text, time.unit(), time.from())?)
            }
            None if self.keep => Expiry::Keep,
            None => Expiry::Never,
        })
    }
}

/// The command whose options are being parsed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExpiryCommand {
    Set,
    Getex,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Time {
    Ex,
    Px,
    Exat,
    Pxat,
}

impl Time {
    pub(crate) fn named(option: &[u8]) -> Option<Self> {
        let times = [("EX", Self::Ex), ("PX", Self::Px), ("EXAT", Self::Exat), ("PXAT", Self::Pxat)];
        times.into_iter().find(|(name, _)| is(name, option)).map(|(_, time)| time)
    }

    pub(crate) fn unit(self) -> Unit {
        if matches!(self, Self::Ex | Self::Exat) { Unit::Seconds } else { Unit::Milliseconds }
    }

    pub(crate) fn from(self) -> From {
        if matches!(self, Self::Ex | Self::Px) { From::Now } else { From::Epoch }
    }
}

/// Parses the options of `SET` or `GETEX`. The time is validated later, when it is needed.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn value_options<'a>(of: ExpiryCommand, options: Args<'a>) -> Result<ValueOptions<'a>, Answer> {
    let (mut nx, mut xx) = (false, false);
    let mut read = ValueOptions {
        when: When::Always,
        get: false,
        keep: false,
        persist: false,
        time: None,
        expected: None,
    };
    let set = of == ExpiryCommand::Set;
    let mut place = 0;
    while let Some(option) = options.get(place) {
        place += 1;
        if set && is("NX", option) && !xx && read.expected.is_none() {
            nx = true;
        } else if set && is("XX", option) && !nx && read.expected.is_none() {
            xx = true;
        } else if set && is("IFEQ", option) && !nx && !xx && read.expected.is_none() && place < options.len()
        {
            read.expected = options.get(place);
            place += 1;
        } else if set && is("GET", option) {
            read.get = true;
        } else if set && is("KEEPTTL", option) && !read.persist && read.time.is_none() {
            read.keep = true;
        } else if !set && is("PERSIST", option) && !read.keep && read.time.is_none() {
            read.persist = true;
        } else if let Some(named) = Time::named(option)
            && !read.keep
            && !read.persist
            && read.time.is_none_or(|(other, _)| other == named)
            && place < options.len()
        {
            read.time = Some((named, arg(options, place)));
            place += 1;
        } else {
            return Err(error_reply::SYNTAX);
        }
    }
    if nx {
        read.when = When::Absent;
    } else if xx {
        read.when = When::Present;
    }
    Ok(read)
}
