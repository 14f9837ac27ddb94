//! The expiry times of the keys and hash fields that are copied from a running server.
//!
//! A key must not expire on the node while a command that extends its TTL is still on its way. So the node
//! gets every expiry time plus a grace period, and the `DEL` that Redis sends when a key expires removes it
//! on time. This module records the true times, so that the grace period can be removed at the end.
//!
//! An entry may be outdated, because many commands remove a key or its TTL as a side effect. It is valid only
//! if the key's expiry time on the node equals the entry plus the grace period.

use std::collections::{BTreeMap, HashMap};

/// A value for each key, by database.
type ByKey<T> = BTreeMap<u64, HashMap<Vec<u8>, T>>;
/// The true expiry times of keys or fields, in milliseconds since the epoch.
pub(super) type Times = HashMap<Vec<u8>, u64>;

/// The expiry times of the source's keys, and the grace period that is added to them on the Mnemon node.
#[derive(Default)]
pub(super) struct Deadlines {
    pub(super) grace_ms: u64,
    pub(super) times: BTreeMap<u64, Times>,
    pub(super) fields: ByKey<Times>,
    /// The database and expiry time of each key imported without a grace period. Such keys need no correction,
    /// so their names are not recorded.
    exact: Vec<(u64, u64)>,
}

/// An expiry time with a grace period, within the range that commands accept.
pub(super) fn with_grace(at_ms: u64, grace_ms: u64) -> u64 {
    at_ms.saturating_add(grace_ms).min(i64::MAX.unsigned_abs())
}

fn number<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    std::str::from_utf8(word).ok()?.parse().ok()
}

/// The expiry time that an option of `SET`, such as `EX`, specifies with its argument.
fn time_of(option: &[u8], argument: &[u8], now_ms: u64) -> Option<u64> {
    let (unit_ms, base_ms) = match option.to_ascii_uppercase().as_slice() {
        b"EX" => (1_000, now_ms),
        b"PX" => (1, now_ms),
        b"EXAT" => (1_000, 0),
        b"PXAT" => (1, 0),
        _ => return None,
    };
    Some(base_ms.saturating_add_signed(number::<i64>(argument)?.saturating_mul(unit_ms)))
}

fn has_option(options: &[&[u8]], name: &str) -> bool {
    options.iter().any(|option| option.eq_ignore_ascii_case(name.as_bytes()))
}

fn remove<T>(all: &mut ByKey<T>, database: u64, key: &[u8]) -> Option<T> {
    all.get_mut(&database)?.remove(key)
}

/// Follows a command that deletes, renames, moves or copies keys. Returns `None` if no recorded key is affected.
fn track<T: Clone>(all: &mut ByKey<T>, database: u64, name: &[u8], arguments: &[&[u8]]) -> Option<()> {
    let (database, key, value) = match (name, arguments) {
        (b"RENAME" | b"RENAMENX", &[key, new_key]) => (database, new_key, remove(all, database, key)?),
        (b"MOVE", &[key, other]) => (number(other)?, key, remove(all, database, key)?),
        (b"COPY", &[key, new_key, ref options @ ..]) => {
            let other = options.windows(2).find(|pair| pair[0].eq_ignore_ascii_case(b"DB"));
            (
                other.map_or(Some(database), |pair| number(pair[1]))?,
                new_key,
                all.get(&database)?.get(key)?.clone(),
            )
        }
        (b"SWAPDB", &[one, other]) => {
            let (one, other): (u64, u64) = (number(one)?, number(other)?);
            let swapped = [(other, all.remove(&one)), (one, all.remove(&other))];
            all.extend(swapped.into_iter().filter_map(|(number, keys)| Some((number, keys?))));
            return Some(());
        }
        (b"DEL" | b"UNLINK", keys) => {
            keys.iter().for_each(|key| drop(remove(all, database, key)));
            return Some(());
        }
        (b"FLUSHDB", _) => return all.remove(&database).map(drop),
        (b"FLUSHALL", _) => {
            all.clear();
            return Some(());
        }
        _ => return None,
    };
    all.entry(database).or_default().insert(key.to_vec(), value);
    Some(())
}

impl Deadlines {
    pub(super) fn new(grace_ms: u64) -> Self {
        Self { grace_ms, ..Self::default() }
    }

    /// Records the expiry time of a key. Returns the time to give to the node.
    pub(super) fn record(&mut self, database: u64, key: &[u8], at_ms: u64) -> u64 {
        if self.grace_ms == 0 {
            self.exact.push((database, at_ms));
        } else {
            self.times.entry(database).or_default().insert(key.to_vec(), at_ms);
        }
        with_grace(at_ms, self.grace_ms)
    }

    fn record_field(&mut self, database: u64, (key, field): (&[u8], &[u8]), at_ms: u64) -> u64 {
        self.fields
            .entry(database)
            .or_default()
            .entry(key.to_vec())
            .or_default()
            .insert(field.to_vec(), at_ms);
        with_grace(at_ms, self.grace_ms)
    }

    /// Records the expiry times of the fields in a `DUMP` payload. If there are any, returns the payload to give to the node.
    pub(super) fn record_fields(&mut self, database: u64, key: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
        (self.grace_ms > 0).then_some(())?;
        mnemon_rdb::change_field_expiry(payload, |field, at_ms| {
            self.record_field(database, (key, field), at_ms)
        })
    }

    /// Like `translate`, for the commands that set the expiry time of fields.
    fn translate_fields(
        &mut self,
        database: u64,
        name: &[u8],
        arguments: &[&[u8]],
        now_ms: u64,
    ) -> Option<Vec<Vec<u8>>> {
        let (key, rest) = arguments.split_first()?;
        let (options, fields) =
            rest.split_at(rest.iter().position(|word| word.eq_ignore_ascii_case(b"FIELDS"))?);
        let unit = |unit: &[u8]| time_of(unit, options.first()?, now_ms);
        let at_ms = match name {
            b"HEXPIRE" => unit(b"EX"),
            b"HPEXPIRE" => unit(b"PX"),
            b"HEXPIREAT" => unit(b"EXAT"),
            b"HPEXPIREAT" => unit(b"PXAT"),
            b"HSETEX" | b"HGETEX" => options.windows(2).find_map(|pair| time_of(pair[0], pair[1], now_ms)),
            _ => None,
        }?;
        let has_values = name == b"HSETEX";
        for field in fields.iter().skip(2).step_by(1 + usize::from(has_values)) {
            self.record_field(database, (key, field), at_ms);
        }
        let at = with_grace(at_ms, self.grace_ms).to_string();
        let head: &[&[u8]] = if has_values { &[name, key, b"PXAT"] } else { &[b"HPEXPIREAT", key] };
        Some([head, &[at.as_bytes()], fields].concat().into_iter().map(<[u8]>::to_vec).collect())
    }

    /// Records the effect of a replicated command on expiry times. If the command sets one, returns the
    /// command to run instead.
    pub(super) fn translate(&mut self, database: u64, words: &[&[u8]], now_ms: u64) -> Option<Vec<Vec<u8>>> {
        let (name, arguments) = words.split_first()?;
        let name = name.to_ascii_uppercase();
        let mut delayed = |key: &[u8], option: &[u8], argument: &[u8]| {
            Some(self.record(database, key, time_of(option, argument, now_ms)?).to_string().into_bytes())
        };
        let command = |words: &[&[u8]]| Some(words.iter().map(|word| word.to_vec()).collect());
        // Redis replicates only commands that took effect, so conditions such as `NX` and `GT` can be dropped.
        match (name.as_slice(), arguments) {
            (b"SET", &[key, value, ref options @ ..]) => {
                if let Some(at) = options.windows(2).find_map(|pair| delayed(key, pair[0], pair[1])) {
                    return command(&[b"SET", key, value, b"PXAT", &at]);
                }
                if !has_option(options, "KEEPTTL") {
                    remove(&mut self.times, database, key);
                }
                None
            }
            (b"SETEX", &[key, ttl, value]) => {
                command(&[b"SET", key, value, b"PXAT", &delayed(key, b"EX", ttl)?])
            }
            (b"PSETEX", &[key, ttl, value]) => {
                command(&[b"SET", key, value, b"PXAT", &delayed(key, b"PX", ttl)?])
            }
            (b"EXPIRE", &[key, ttl, ..]) => command(&[b"PEXPIREAT", key, &delayed(key, b"EX", ttl)?]),
            (b"PEXPIRE", &[key, ttl, ..]) => command(&[b"PEXPIREAT", key, &delayed(key, b"PX", ttl)?]),
            (b"EXPIREAT", &[key, at, ..]) => command(&[b"PEXPIREAT", key, &delayed(key, b"EXAT", at)?]),
            (b"PEXPIREAT", &[key, at, ..]) => command(&[b"PEXPIREAT", key, &delayed(key, b"PXAT", at)?]),
            (b"RESTORE" | b"RESTORE-ASKING", &[key, ttl, payload, ref options @ ..]) => {
                let at = match ttl {
                    b"0" => ttl.to_vec(),
                    _ => delayed(key, if has_option(options, "ABSTTL") { &b"PXAT"[..] } else { b"PX" }, ttl)?,
                };
                let changed = self.record_fields(database, key, payload);
                command(&[b"RESTORE", key, &at, changed.as_deref().unwrap_or(payload), b"REPLACE", b"ABSTTL"])
            }
            (b"PERSIST", &[key]) => remove(&mut self.times, database, key).and(None),
            (b"HDEL" | b"HPERSIST", &[key, ref fields @ ..]) => {
                let times = self.fields.get_mut(&database)?.get_mut(key)?;
                fields
                    .iter()
                    .skip(if name == b"HDEL" { 0 } else { 2 })
                    .for_each(|field| _ = times.remove(*field));
                times.is_empty().then(|| remove(&mut self.fields, database, key)).and(None)
            }
            _ => {
                track(&mut self.times, database, &name, arguments);
                track(&mut self.fields, database, &name, arguments);
                self.translate_fields(database, &name, arguments, now_ms)
            }
        }
    }

    /// An upper bound on the keys of a database that have expired on the node but that the source has not deleted yet.
    pub(super) fn overdue(&self, database: u64, now_ms: u64) -> u64 {
        let times = self.times.get(&database).into_iter().flat_map(HashMap::values);
        let exact = self.exact.iter().filter(|(number, _)| *number == database).map(|(_, at_ms)| at_ms);
        times.chain(exact).filter(|at_ms| with_grace(**at_ms, self.grace_ms) <= now_ms).count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 50_000;

    fn translate(deadlines: &mut Deadlines, command: &str) -> Option<String> {
        let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        deadlines.translate(0, &words, NOW_MS).map(|words| String::from_utf8(words.join(&b' ')).unwrap())
    }

    #[test]
    fn every_command_that_sets_an_expiry_time_gets_the_grace_period() {
        for (command, expected) in [
            ("set k EX nx pxat 52000", "SET k EX PXAT 52007"),
            ("SET k v EX 2", "SET k v PXAT 52007"),
            ("SETEX k 2 v", "SET k v PXAT 52007"),
            ("PSETEX k 2000 v", "SET k v PXAT 52007"),
            ("EXPIRE k 2", "PEXPIREAT k 52007"),
            ("PEXPIRE k 2000", "PEXPIREAT k 52007"),
            ("EXPIREAT k 52", "PEXPIREAT k 52007"),
            ("PEXPIREAT k 52000 GT", "PEXPIREAT k 52007"),
            ("RESTORE k 2000 dump", "RESTORE k 52007 dump REPLACE ABSTTL"),
            ("RESTORE-ASKING k 52000 dump ABSTTL", "RESTORE k 52007 dump REPLACE ABSTTL"),
        ] {
            let mut deadlines = Deadlines::new(7);
            assert_eq!(translate(&mut deadlines, command).as_deref(), Some(expected));
            assert_eq!([52_006, 52_007].map(|now_ms| deadlines.overdue(0, now_ms)), [0, 1], "{command}");
        }
    }

    #[test]
    fn every_command_that_sets_the_expiry_time_of_fields_gets_the_grace_period() {
        for (command, expected) in [
            ("HPEXPIREAT h 52000 GT FIELDS 2 a b", "HPEXPIREAT h 52007 FIELDS 2 a b"),
            ("hexpire h 2 fields 2 a b", "HPEXPIREAT h 52007 fields 2 a b"),
            ("HGETEX h PX 2000 FIELDS 2 a b", "HPEXPIREAT h 52007 FIELDS 2 a b"),
            ("HSETEX h FNX PXAT 52000 FIELDS 2 a 1 b 2", "HSETEX h PXAT 52007 FIELDS 2 a 1 b 2"),
        ] {
            let mut deadlines = Deadlines::new(7);
            assert_eq!(translate(&mut deadlines, command).as_deref(), Some(expected));
            assert_eq!(
                ["HDEL h a", "RENAME h new"].map(|later| translate(&mut deadlines, later)),
                [None, None]
            );
            assert_eq!(deadlines.fields[&0], [(b"new".to_vec(), [(b"b".to_vec(), 52_000)].into())].into());
        }
    }

    #[test]
    fn an_expiry_time_follows_its_key() {
        for (command, expected) in [
            ("SET k w KEEPTTL", "0:k"),
            ("SET k w", ""),
            ("UNLINK other k", ""),
            ("RENAME k new", "0:new"),
            ("COPY k new REPLACE DB 2", "0:k 2:new"),
            ("MOVE k 3", "3:k"),
            ("SWAPDB 4 0", "4:k"),
            ("SWAPDB 0 0", "0:k"),
            ("FLUSHDB", ""),
        ] {
            let mut deadlines = Deadlines::new(7);
            deadlines.record(0, b"k", 1);
            assert_eq!(translate(&mut deadlines, command), None);
            let keys = deadlines.times.iter().flat_map(|(database, times)| {
                times.keys().map(move |key| format!("{database}:{}", key.escape_ascii()))
            });
            assert_eq!(keys.collect::<Vec<_>>().join(" "), expected, "{command}");
        }
    }
}
