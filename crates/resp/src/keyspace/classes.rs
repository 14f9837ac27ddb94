//! The classes of keyspace events, as defined by `notify-keyspace-events`.

use std::fmt;
use std::str::FromStr;

/// A class of events, or a kind of channel to publish them on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    Generic,
    String,
    List,
    Set,
    Hash,
    SortedSet,
    Expired,
    Evicted,
    Stream,
    /// Module events, which never occur here.
    Module,
    New,
    /// Publish on one channel per key.
    KeyspaceChannel,
    /// Publish on one channel per event.
    KeyeventChannel,
}

/// The letters of the classes, in the order in which Redis writes them.
const LETTERS: [(char, Class); 13] = [
    ('g', Class::Generic),
    ('$', Class::String),
    ('l', Class::List),
    ('s', Class::Set),
    ('h', Class::Hash),
    ('z', Class::SortedSet),
    ('x', Class::Expired),
    ('e', Class::Evicted),
    ('t', Class::Stream),
    ('d', Class::Module),
    ('n', Class::New),
    ('K', Class::KeyspaceChannel),
    ('E', Class::KeyeventChannel),
];
/// The letter `A` stands for this many classes at the start of `LETTERS`.
const ALL: usize = 10;

/// The enabled keyspace events, written with the letters of Redis's `notify-keyspace-events`.
///
/// ```
/// use mnemon_resp::KeyspaceEvents;
///
/// let events: KeyspaceEvents = "Ex".parse()?;
/// assert_eq!(events.to_string(), "xE");
/// assert!("?".parse::<KeyspaceEvents>().is_err());
/// # Ok::<(), String>(())
/// ```
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyspaceEvents(u16);

const fn bit(class: Class) -> u16 {
    1 << class as u16
}

fn all() -> u16 {
    LETTERS[..ALL].iter().fold(0, |bits, (_, class)| bits | bit(*class))
}

impl KeyspaceEvents {
    pub(crate) const fn has(self, class: Class) -> bool {
        self.0 & bit(class) > 0
    }

    /// Whether at least one event class and one kind of channel are enabled.
    pub(crate) fn is_any(self) -> bool {
        let forms = bit(Class::KeyspaceChannel) | bit(Class::KeyeventChannel);
        self.0 & forms > 0 && self.0 & !forms > 0
    }
}

impl FromStr for KeyspaceEvents {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bits = 0;
        for letter in text.chars() {
            bits |= match (letter, LETTERS.iter().find(|(known, _)| *known == letter)) {
                ('A', _) => all(),
                ('m', _) => return Err("Key-miss events ('m') are not supported.".to_owned()),
                (_, Some((_, class))) => bit(*class),
                _ => return Err("Invalid event class character. Use 'Ag$lshzxeKEtdn'.".to_owned()),
            };
        }
        Ok(Self(bits))
    }
}

impl fmt::Display for KeyspaceEvents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_all = self.0 & all() == all();
        if is_all {
            f.write_str("A")?;
        }
        // Redis omits `n` after `A`.
        let hidden = if is_all { ALL + 1 } else { 0 };
        let shown = LETTERS[hidden..].iter().filter(|(_, class)| self.has(*class));
        shown.into_iter().try_for_each(|(letter, _)| write!(f, "{letter}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_read_and_written_as_redis_does() {
        for (text, written) in
            [("KEA", "AKE"), ("Ex", "xE"), ("g$lshzxetdnKE", "AKE"), ("nE", "nE"), ("KAn", "AK"), ("", "")]
        {
            assert_eq!(text.parse::<KeyspaceEvents>().unwrap().to_string(), written);
        }
        assert!(["m", "q", "K E"].iter().all(|text| text.parse::<KeyspaceEvents>().is_err()));
    }

    #[test]
    fn events_need_both_a_channel_kind_and_a_class() {
        let is_any = |text: &str| text.parse::<KeyspaceEvents>().unwrap().is_any();
        assert!(is_any("Ex") && is_any("Kn") && !is_any("KE") && !is_any("A") && !is_any(""));
    }
}
