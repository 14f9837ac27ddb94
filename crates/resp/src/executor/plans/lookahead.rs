//! Prefetching for pipelines: finds the keys, or the fields of one hash, that upcoming commands will access.
//!
//! This is a heuristic that bypasses the parser. It takes the first two arguments after each command name,
//! the member of `ZADD`, or the first key of a script. It affects only performance.

use mnemon_table::schema::Consistency;
use mnemon_table::{LocalTable, Partitioned, slot};
use smallvec::SmallVec;

use crate::executor::Executor;
use crate::protocol::integer::parse_short_line;

/// Number of commands to look ahead.
const COMMANDS: u64 = 16;
/// Lookahead stops at a command with more arguments, because skipping them costs more than prefetching saves.
const ARGS_MAX: usize = 8;

/// The key and field that a command probably accesses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PrefetchTarget<'b> {
    key: Option<&'b [u8]>,
    field: Option<&'b [u8]>,
}

impl Executor {
    /// Prefetches the rows, or the fields of one hash, that the next commands name. Returns the number of
    /// commands until the next lookahead.
    pub(crate) fn look_ahead(&self, pipeline: &[u8]) -> u64 {
        if self.host.catalog.has_long_commits() {
            return COMMANDS;
        }
        if let Some(of) = self.host.catalog.partitioned(self.number) {
            self.prefetch_partitions(&of, pipeline);
        } else if let Some(rows) = self.database.here() {
            match common_key(pipeline) {
                Some(key) => rows.prefetch_fields(key, fields(pipeline, key)),
                None => rows.prefetch(keys(pipeline)),
            }
        }
        COMMANDS
    }

    /// Like [`Self::look_ahead`] while replies are pending. On an unpartitioned table only writes can start then,
    /// and another thread applies them.
    pub(crate) fn look_ahead_on_partitions(&self, pipeline: &[u8]) -> u64 {
        if self.host.catalog.partitioned(self.number).is_some() {
            self.look_ahead(pipeline)
        } else {
            COMMANDS
        }
    }

    fn prefetch_partitions(&self, of: &Partitioned, pipeline: &[u8]) {
        let (directory, mut rows) =
            (self.host.catalog.directory(), SmallVec::<_, { COMMANDS as usize }>::new());
        // A command with a value is probably a write, which another thread applies to a strong partition.
        let is_eventual = of.partition_layout.consistency == Consistency::Eventual;
        for key in
            subjects(pipeline).filter(|next| is_eventual || next.field.is_none()).filter_map(|next| next.key)
        {
            let replica = directory.partition_here(&of.names()[of.of_slot(slot(key))]);
            rows.extend(replica.map(|replica| (replica, key)));
        }
        LocalTable::prefetch_across(rows.iter().filter_map(|(replica, key)| Some((replica.here()?, *key))));
    }
}

/// The keys of the next commands, as long as these are complete and short.
fn keys(pipeline: &[u8]) -> impl Iterator<Item = &[u8]> {
    subjects(pipeline).filter_map(|subject| subject.key)
}

/// The key shared by the next two commands. Returns `None` if their keys differ, or if either command has no
/// argument that could be a hash field.
fn common_key(pipeline: &[u8]) -> Option<&[u8]> {
    let mut subjects = subjects(pipeline);
    let (one, other) = (subjects.next()?, subjects.next()?);
    one.key.filter(|_| one.key == other.key && one.field.is_some() && other.field.is_some())
}

/// The fields of the next commands that have this key.
fn fields<'b>(pipeline: &'b [u8], key: &[u8]) -> impl Iterator<Item = &'b [u8]> {
    subjects(pipeline).take_while(move |subject| subject.key == Some(key)).filter_map(|subject| subject.field)
}

fn subjects(mut pipeline: &[u8]) -> impl Iterator<Item = PrefetchTarget<'_>> {
    (0..COMMANDS).map_while(move |_| {
        let (subject, rest) = command(pipeline)?;
        pipeline = rest;
        Some(subject)
    })
}

/// Parses the probable key and field of the first command in `bytes`. Also returns the bytes after the
/// command.
#[inline]
fn command(bytes: &[u8]) -> Option<(PrefetchTarget<'_>, &[u8])> {
    let (count, head) = parse_short_line(bytes, b'*').filter(|(count, _)| (1..=ARGS_MAX).contains(count))?;
    let (mut rest, mut subject) = (bytes.get(head..)?, PrefetchTarget::default());
    let mut name: &[u8] = &[];
    for at in 0..count {
        let (len, head) = parse_short_line(rest, b'$')?;
        let argument = rest.get(head..head + len)?;
        match at {
            0 => name = argument,
            1 => subject.key = Some(argument),
            2 => subject.field = Some(argument),
            3 if name.eq_ignore_ascii_case(b"EVALSHA") => {
                subject = PrefetchTarget { key: Some(argument), field: None }
            }
            3 if name.eq_ignore_ascii_case(b"ZADD") => subject.field = Some(argument),
            _ => {}
        }
        rest = rest.get(head + len + 2..)?;
    }
    Some((subject, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pipeline(commands: &[&[&str]]) -> Vec<u8> {
        let argument = |arg: &&str| format!("${}\r\n{arg}\r\n", arg.len());
        let command =
            |args: &&[&str]| format!("*{}\r\n{}", args.len(), args.iter().map(argument).collect::<String>());
        commands.iter().map(command).collect::<String>().into_bytes()
    }

    #[test]
    fn the_keys_of_whole_commands_are_seen() {
        let bytes = pipeline(&[&["GET", "one"], &["PING"], &["SET", "two", "a value"], &["INCR", "one"]]);
        assert!(keys(&bytes).eq([&b"one"[..], b"two", b"one"]));
        assert!(keys(&bytes[..bytes.len() - 1]).eq([&b"one"[..], b"two"]), "the last one is not whole");
        assert_eq!(common_key(&bytes), None);
    }

    #[test]
    fn the_digest_of_a_script_is_not_taken_for_its_key() {
        let bytes = pipeline(&[&["EVALSHA", "digest", "1", "one", "x"], &["evalsha", "digest", "1", "two"]]);
        assert!(keys(&bytes).eq([b"one", b"two"]));
        assert_eq!(common_key(&bytes), None);
    }

    #[test]
    fn the_fields_of_one_hash_are_seen() {
        let bytes = pipeline(&[
            &["HSET", "hash", "one", "value"],
            &["HGET", "hash", "two"],
            &["HLEN", "hash"],
            &["HDEL", "hash", "three"],
            &["HGET", "other", "four"],
        ]);
        assert_eq!(common_key(&bytes), Some(&b"hash"[..]));
        assert!(fields(&bytes, b"hash").eq([&b"one"[..], b"two", b"three"]));
        assert_eq!(common_key(&pipeline(&[&["INCR", "one"], &["INCR", "one"]])), None);
    }

    #[test]
    fn a_score_is_not_taken_for_a_member() {
        let bytes = pipeline(&[&["ZADD", "z", "1", "one"], &["ZRANK", "z", "two"]]);
        assert!(fields(&bytes, b"z").eq([b"one", b"two"]));
    }

    #[test]
    fn no_more_than_some_commands_are_looked_at() {
        let names: Vec<String> = (0..100).map(|number| number.to_string()).collect();
        let commands: Vec<[&str; 2]> = names.iter().map(|name| ["GET", name.as_str()]).collect();
        let commands: Vec<&[&str]> = commands.iter().map(|command| &command[..]).collect();
        assert_eq!(keys(&pipeline(&commands)).count() as u64, COMMANDS);
        let long: Vec<&str> = names.iter().map(String::as_str).collect();
        assert_eq!(keys(&pipeline(&[&long, &["GET", "one"]])).count(), 0);
    }

    #[test]
    fn malformed_input_yields_no_keys() {
        for bytes in
            ["", "*", "*2\r\n", "*0\r\n", "PING\r\n", "*2\r\n$3\r\nGET\r\n$999\r\nx\r\n", "*-1\r\n", "$1\r\n"]
        {
            assert_eq!(keys(bytes.as_bytes()).count(), 0, "{bytes:?}");
            assert_eq!(common_key(bytes.as_bytes()), None, "{bytes:?}");
        }
    }
}
