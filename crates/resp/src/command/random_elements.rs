//! Choosing elements of a collection at random: `HRANDFIELD`, `SRANDMEMBER`, `ZRANDMEMBER`.

use std::collections::HashSet;

use crate::answer::Answer;
use crate::command::argument::{integer, is};
use crate::error_reply;
use crate::protocol::Args;
use crate::random_source;

/// Maximum number of elements that one command may draw with repetition.
const REPEATS_MAX: u64 = 1 << 20;
/// Maximum total size of those elements in bytes.
const BYTES_MAX: u64 = 512 << 20;

/// The requested number of elements.
pub(super) struct RandomCount {
    /// `None` returns one element, not wrapped in an array. A negative count draws with replacement.
    pub(super) count: Option<i64>,
    /// Whether to include each element's value or score.
    pub(super) with_values: bool,
    seed: u64,
}

impl RandomCount {
    /// Parses `[count [word]]` after the key, where `word` is an option name such as `WITHVALUES`.
    pub(super) fn read(args: Args<'_>, word: Option<&str>, seed: u64) -> Result<Self, Answer> {
        let Some(count) = args.get(2) else { return Ok(Self { count: None, with_values: false, seed }) };
        if args.len() > 3 && word.is_none() {
            return Err(error_reply::SYNTAX);
        }
        let count = integer(count).ok_or(error_reply::NOT_AN_INTEGER)?;
        if count == i64::MIN {
            let text = "ERR value is out of range, value must between -9223372036854775807 and \
                        9223372036854775807";
            return Err(Answer::error(text));
        }
        let with_values = args.get(3).is_some();
        let is_word = |option| word.is_some_and(|word| is(word, option));
        if args.len() > 4 || args.get(3).is_some_and(|option| !is_word(option)) {
            return Err(error_reply::SYNTAX);
        }
        if with_values && count.unsigned_abs() > i64::MAX as u64 / 2 {
            return Err(Answer::error("ERR value is out of range"));
        }
        Ok(Self { count: Some(count), with_values, seed })
    }

    /// Chooses indexes among `len` elements whose total size is `bytes`.
    ///
    /// # Errors
    /// Returns the error reply for the client.
    pub(super) fn places(&self, len: usize, bytes: usize) -> Result<Vec<usize>, Answer> {
        let average = (bytes / len.max(1)) as u64;
        let any =
            |place| random_source::nth(self.seed, place).checked_rem(len as u64).map(|place| place as usize);
        match self.count {
            None => Ok(any(0).into_iter().collect()),
            Some(count)
                if count < 0
                    && (count.unsigned_abs() > REPEATS_MAX
                        || count.unsigned_abs().saturating_mul(average) > BYTES_MAX) =>
            {
                let text = "TOOLARGE with a negative count, the reply is limited to 1048576 elements and 512 MiB; \
                    request fewer elements";
                Err(Answer::error(text))
            }
            Some(count) if count < 0 => Ok((0..count.unsigned_abs()).filter_map(any).collect()),
            Some(count) => Ok(distinct(len, count.unsigned_abs(), self.seed)),
        }
    }
}

/// Chooses `count` distinct indexes, or all if there are fewer.
fn distinct(len: usize, count: u64, seed: u64) -> Vec<usize> {
    let all = len as u64;
    if count >= all {
        return (0..len).collect();
    }
    // For a large fraction, rejection sampling would hit many duplicates, so use selection sampling.
    if count.saturating_mul(3) > all {
        return sampled(len, count, seed);
    }
    let (mut met, mut drawn) = (HashSet::new(), Vec::new());
    let mut turn = 0;
    // A few attempts per element normally suffice. Otherwise fall back to selection sampling.
    while (drawn.len() as u64) < count && turn < count.saturating_mul(16).saturating_add(64) {
        let place = (random_source::nth(seed, turn) % all) as usize;
        if met.insert(place) {
            drawn.push(place);
        }
        turn += 1;
    }
    if (drawn.len() as u64) < count { sampled(len, count, seed) } else { drawn }
}

/// Chooses exactly `count` indexes uniformly by selection sampling. O(n).
fn sampled(len: usize, count: u64, seed: u64) -> Vec<usize> {
    let (mut wanted, mut left) = (count, len as u64);
    let mut chosen = Vec::new();
    for place in 0..len {
        if random_source::nth(seed, place as u64) % left < wanted {
            chosen.push(place);
            wanted -= 1;
        }
        left -= 1;
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_the_requested_number_of_distinct_indexes() {
        for len in [1_usize, 20, 2_000] {
            for count in [0, 1, 2, 7, len as u64 / 2, len as u64, len as u64 + 9, u64::MAX] {
                let drawn = distinct(len, count, count ^ 99);
                let different: HashSet<usize> = drawn.iter().copied().collect();
                assert_eq!(drawn.len() as u64, count.min(len as u64), "{count} of {len}");
                assert_eq!(different.len(), drawn.len());
                assert!(drawn.iter().all(|place| *place < len));
            }
        }
    }
}
