//! Adapts random commands to the databases of one placement. Both servers receive the adapted commands.

use super::scripts::is_wrapper;
use super::{Command, KEYS, LARGE, Random};
use crate::differential::placements::Target;

/// Two hash tags that are in different partitions if there are two.
pub(in crate::differential) const TAGS: [&str; 2] = ["{a}", "{b}"];

/// Rewrites the commands of one scenario.
pub(in crate::differential) struct Rewriter {
    target: Target,
    /// The hash tag of all keys, or `None` if each key gets a random one.
    tag: Option<&'static str>,
}

impl Rewriter {
    pub(in crate::differential) fn new(target: Target, random: &mut Random) -> Self {
        let has_one_tag = target.placement.is_partitioned() && !random.one_in(8);
        Self { target, tag: has_one_tag.then(|| random.pick(&TAGS)) }
    }

    pub(in crate::differential) fn apply(&self, mut command: Command, random: &mut Random) -> Command {
        let Target { placement, first_database, .. } = self.target;
        let in_script = is_wrapper(&command);
        let start = if in_script { 3 } else { 0 };
        let called = &mut command[start..];
        if first_database > 0 {
            confine_to_databases(called, first_database);
        }
        if !placement.is_partitioned() {
            return command;
        }
        let mut next_tag = || self.tag.unwrap_or_else(|| random.pick(&TAGS));
        for place in 1..called.len() {
            if let Some(end) = tag_position(&called[0], &called[place]) {
                let word = &called[place];
                called[place] = [&word[..end], next_tag().as_bytes(), &word[end..]].concat();
            }
        }
        if in_script {
            // Declare one key, so that the script runs on the tag's partition.
            command[2] = b"1".to_vec();
            command.insert(3, next_tag().into());
        }
        command
    }
}

/// Makes a command use the databases `first` and `first + 1`, because other placements use the rest.
fn confine_to_databases(command: &mut [Vec<u8>], first: usize) {
    if command[0] == b"FLUSHALL" {
        command[0] = b"FLUSHDB".to_vec();
    }
    if !matches!(command[0].as_slice(), b"SELECT" | b"SWAPDB" | b"MOVE" | b"COPY") {
        return;
    }
    for word in command {
        let number = match word.as_slice() {
            b"0" => first,
            b"1" => first + 1,
            // No placement uses the last database.
            b"2" => 15,
            _ => continue,
        };
        *word = number.to_string().into_bytes();
    }
}

/// The position of the hash tag in an argument that is a key, or a pattern with which `SORT` builds keys.
fn tag_position(name: &[u8], word: &[u8]) -> Option<usize> {
    if name.to_ascii_uppercase().starts_with(b"SORT") && word.get(1) == Some(&b'*') {
        return Some(2);
    }
    let is_key = word == LARGE || KEYS.iter().chain(&["lex", "none"]).any(|key| key.as_bytes() == word);
    (is_key && name != b"KEYS").then_some(word.len())
}
