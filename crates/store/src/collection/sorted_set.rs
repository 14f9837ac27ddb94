//! A set of members ordered by score, like a Redis sorted set.
//!
//! Members are stored in a [`Sequence`], each prefixed with an order-preserving encoding of its score, so a
//! rank is a position. A large set also has a hash from member to score.

pub(crate) mod apply;
mod formats;
pub(crate) mod step;

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::list::positions;
use super::packed::Buffer;
use super::{Hash, Sequence};

/// Maximum number of members for which lookups use a linear search (Redis: `zset-max-listpack-entries`).
const SMALL: usize = 128;
const SCORE: usize = 8;
/// The estimated unused bytes per member. Inserting in the middle of the sequence leaves pages partly empty.
const UNUSED_BYTES_PER_MEMBER: usize = 5;
const SIGN: u64 = 1 << 63;

/// A bound of a range of scores.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct ScoreBound {
    /// The score.
    pub score: f64,
    /// Whether members with exactly this score are excluded.
    pub excluded: bool,
}

/// A bound of a range of members that have the same score.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LexBound {
    /// Before all members.
    Lowest,
    /// After all members.
    Highest,
    /// An inclusive bound at this member.
    At(#[serde(with = "serde_bytes")] Vec<u8>),
    /// An exclusive bound at this member.
    Beyond(#[serde(with = "serde_bytes")] Vec<u8>),
}

/// A contiguous range of members in a sorted set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Span {
    /// From one rank to another, both included; negative ones count from the highest score.
    Ranks(i64, i64),
    /// From one score to another.
    Scores(ScoreBound, ScoreBound),
    /// A lexicographic range of members. All members must have the same score.
    Members(LexBound, LexBound),
}

/// Members ordered by score, with ties ordered by their bytes.
///
/// ```
/// use mnemon_store::collection::SortedSet;
///
/// let mut set = SortedSet::default();
/// assert_eq!(set.insert(b"ada", 7.0), None);
/// assert_eq!(set.insert(b"grace", 3.5), None);
/// assert_eq!(set.insert(b"ada", 1.0), Some(7.0), "the score it had");
/// assert_eq!(set.rank(b"grace"), Some(1));
/// assert_eq!(set.iter().collect::<Vec<_>>(), [(&b"ada"[..], 1.0), (b"grace", 3.5)]);
/// ```
#[derive(Clone, Default)]
pub struct SortedSet {
    in_order: Sequence,
    /// A map from member to score, present once the set is large.
    scores: Option<Hash>,
}

impl PartialEq for SortedSet {
    fn eq(&self, other: &Self) -> bool {
        self.in_order == other.in_order
    }
}

impl Eq for SortedSet {}

impl std::fmt::Debug for SortedSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// Encodes a score so that byte order matches numeric order. Negative zero is encoded as zero.
fn ordered(score: f64) -> [u8; SCORE] {
    let bits = if score == 0.0 { 0 } else { score.to_bits() };
    (if bits & SIGN == 0 { bits | SIGN } else { !bits }).to_be_bytes()
}

fn score_of(bytes: [u8; SCORE]) -> f64 {
    let ordered = u64::from_be_bytes(bytes);
    f64::from_bits(if ordered & SIGN == 0 { !ordered } else { ordered & !SIGN })
}

/// Splits a sequence element into its member and score.
fn split_member_score(element: &[u8]) -> (&[u8], f64) {
    element.split_first_chunk().map_or((&[], 0.0), |(score, member)| (member, score_of(*score)))
}

impl SortedSet {
    #[inline]
    pub(super) fn unpack(bytes: Buffer) -> Self {
        Self { in_order: Sequence::unpack(bytes), scores: None }
    }

    pub(super) fn packed(&self) -> Option<&[u8]> {
        self.in_order.packed().filter(|_| !self.is_large())
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.in_order.len()
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.in_order.is_empty()
    }

    /// An estimate of the bytes the set takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.in_order.memory()
            + self.len() * UNUSED_BYTES_PER_MEMBER
            + self.scores.as_ref().map_or(0, Hash::memory)
    }

    /// Whether the set has outgrown the representation that is searched linearly.
    #[must_use]
    pub fn is_large(&self) -> bool {
        self.scores.is_some()
    }

    /// All members with their scores.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], f64)> {
        self.in_order.iter().map(split_member_score)
    }

    /// Iterates over a range of ranks. O(log n + members).
    pub fn range(&self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = (&[u8], f64)> {
        self.in_order.range(ranks).map(split_member_score)
    }

    /// Returns the member at a rank. O(log n).
    #[must_use]
    pub fn get(&self, rank: usize) -> Option<(&[u8], f64)> {
        self.in_order.get(rank).map(split_member_score)
    }

    /// A member's score. O(log n).
    #[must_use]
    pub fn score(&self, member: &[u8]) -> Option<f64> {
        match &self.scores {
            Some(scores) => scores.get(member)?.try_into().ok().map(score_of),
            None => self.iter().find(|(present, _)| *present == member).map(|(_, score)| score),
        }
    }

    /// Returns the number of members that sort before this member and score.
    fn place(&self, member: &[u8], score: f64) -> usize {
        let score = ordered(score);
        self.in_order.partition_point_at(score, |element| element.split_at(SCORE) < (&score[..], member))
    }

    /// Returns the member's rank, which is the number of members that sort before it. O(log n).
    #[must_use]
    pub fn rank(&self, member: &[u8]) -> Option<usize> {
        Some(self.place(member, self.score(member)?))
    }

    /// Sets a member's score, which must not be NaN, and returns the previous score. O(log n).
    pub fn insert(&mut self, member: &[u8], score: f64) -> Option<f64> {
        let old = self.score(member);
        if let Some(old) = old {
            if old == score {
                return Some(old);
            }
            self.in_order.remove(self.place(member, old));
        }
        let key = ordered(score);
        self.in_order.insert(self.place(member, score), &[&key, member]);
        if let Some(scores) = &mut self.scores {
            scores.insert(member, &key);
        } else if self.len() > SMALL {
            self.enlarge();
        }
        old
    }

    /// Removes a member and returns its score. O(log n).
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        let score = self.score(member)?;
        self.in_order.remove(self.place(member, score));
        if let Some(scores) = &mut self.scores {
            scores.remove(member);
        }
        Some(score)
    }

    /// The ranks of a span. O(log n).
    #[must_use]
    pub fn ranks(&self, span: &Span) -> Range<usize> {
        let (from, to) = match span {
            Span::Ranks(start, stop) => return positions(self.len(), *start, *stop),
            Span::Scores(min, max) => {
                (self.before_score(*min, min.excluded), self.before_score(*max, !max.excluded))
            }
            Span::Members(min, max) => (self.before_member(min, false), self.before_member(max, true)),
        };
        if from < to { from..to } else { 0..0 }
    }

    /// Counts the members with a score below `bound`. If `with_equal` is set, also counts those equal to it.
    fn before_score(&self, bound: ScoreBound, with_equal: bool) -> usize {
        let bound = ordered(bound.score);
        self.in_order.partition_point_at(bound, |element| {
            let score = element.get(..SCORE).unwrap_or_default();
            score < &bound[..] || with_equal && score == bound
        })
    }

    /// Counts the members before a bound. `is_upper` is true for the upper bound of a range.
    fn before_member(&self, bound: &LexBound, is_upper: bool) -> usize {
        let (bound, with_equal) = match bound {
            LexBound::Lowest => return 0,
            LexBound::Highest => return self.len(),
            LexBound::At(member) => (&**member, is_upper),
            LexBound::Beyond(member) => (&**member, !is_upper),
        };
        self.in_order.partition_point(|element| {
            let (member, _) = split_member_score(element);
            member < bound || with_equal && member == bound
        })
    }

    /// Removes the members in a range of ranks. O(k log n).
    pub fn remove_range(&mut self, ranks: Range<usize>) {
        if let Some(scores) = &mut self.scores {
            for element in self.in_order.range(ranks.clone()) {
                scores.remove(split_member_score(element).0);
            }
        }
        self.in_order.remove_range(ranks.start, ranks.end);
    }

    /// Returns the hash from member to score, for scans and random sampling. A small set has none.
    #[must_use]
    pub fn as_fields(&self) -> Option<&Hash> {
        self.scores.as_ref()
    }

    /// Builds the hash of scores, regardless of the set's size.
    pub(super) fn enlarge(&mut self) {
        if self.scores.is_none() {
            let mut scores = Hash::default();
            for element in self.in_order.iter() {
                let (score, member) = element.split_at(SCORE);
                scores.insert(member, score);
            }
            self.scores = Some(scores);
        }
    }
}

impl<'a> FromIterator<(&'a [u8], f64)> for SortedSet {
    fn from_iter<I: IntoIterator<Item = (&'a [u8], f64)>>(members: I) -> Self {
        let mut set = Self::default();
        for (member, score) in members {
            set.insert(member, score);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeSet, HashMap};

    use super::*;

    #[test]
    fn scores_sort_as_their_bytes() {
        let scores = [f64::NEG_INFINITY, -1e300, -2.5, -1e-300, 0.0, 1e-300, 1.0, 1.5, 1e300, f64::INFINITY];
        assert!(scores.windows(2).all(|pair| ordered(pair[0]) < ordered(pair[1])));
        assert!(scores.iter().all(|score| score_of(ordered(*score)).to_bits() == score.to_bits()));
        assert_eq!(ordered(-0.0), ordered(0.0));
    }

    #[test]
    fn ranks_and_spans_are_those_of_a_sorted_list() {
        let mut set = SortedSet::default();
        let mut model: HashMap<Vec<u8>, i32> = HashMap::new();
        let mut random = 7_u64;
        for step in 0..6_000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let (member, score) = ((random >> 33) % 700, ((random >> 50) % 40) as i32 - 20);
            let member = member.to_string().into_bytes();
            if random >> 62 == 0 {
                assert_eq!(set.remove(&member), model.remove(&member).map(f64::from));
            } else {
                assert_eq!(set.insert(&member, score.into()), model.insert(member, score).map(f64::from));
            }
            if step % 1_000 != 999 {
                continue;
            }
            let sorted: BTreeSet<(i32, &[u8])> =
                model.iter().map(|(member, score)| (*score, &**member)).collect();
            let sorted: Vec<(&[u8], f64)> =
                sorted.into_iter().map(|(score, member)| (member, score.into())).collect();
            assert!(set.iter().eq(sorted.iter().copied()));
            for (rank, (member, score)) in sorted.iter().enumerate() {
                assert_eq!((set.rank(member), set.score(member)), (Some(rank), Some(*score)));
            }
            for (min, max) in [(-5, 3), (0, 0), (4, -4), (-90, 90)] {
                for excluded in [false, true] {
                    let bound = |score: i32| ScoreBound { score: score.into(), excluded };
                    let ranks = set.ranks(&Span::Scores(bound(min), bound(max)));
                    let is_in = |score: f64| {
                        let (min, max) = (f64::from(min), f64::from(max));
                        if excluded { score > min && score < max } else { score >= min && score <= max }
                    };
                    let expected = sorted.iter().copied().filter(|(_, score)| is_in(*score));
                    assert!(set.range(ranks).eq(expected), "{min} {max} {excluded}");
                }
            }
        }
        let len = set.len();
        set.remove_range(5..len - 5);
        assert_eq!((set.len(), set.scores.as_ref().map(Hash::len)), (10, Some(10)));
    }

    #[test]
    fn members_with_equal_scores_sort_lexicographically() {
        let set: SortedSet = ["a", "b", "c", "d"].iter().map(|member| (member.as_bytes(), 0.0)).collect();
        let at = |member: &str| LexBound::At(member.into());
        let beyond = |member: &str| LexBound::Beyond(member.into());
        for (min, max, ranks) in [
            (LexBound::Lowest, LexBound::Highest, 0..4),
            (at("b"), at("c"), 1..3),
            (beyond("b"), at("c"), 2..3),
            (at("b"), beyond("c"), 1..2),
            (beyond("b"), beyond("c"), 0..0),
            (at("bb"), LexBound::Highest, 2..4),
            (LexBound::Highest, LexBound::Lowest, 0..0),
        ] {
            assert_eq!(set.ranks(&Span::Members(min.clone(), max.clone())), ranks, "{min:?} {max:?}");
        }
    }
}
