//! Serialization of sorted sets. The text form is `{zset, [[member, score], …]}`.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::SortedSet;
use crate::collection::formats::{Formats, binary, bytes_of_term, tagged, untagged};
use crate::encoding;
use crate::op::Scores;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    large: bool,
    #[serde(borrow, serialize_with = "encoding::scores")]
    members: Scores<'a>,
}

impl Formats for SortedSet {
    const NAME: &'static str = "zset";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        let members = self.iter().map(|(member, score)| (score, member.into()));
        Image { large: self.is_large(), members: members.collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut set = Self::default();
        if image.large {
            set.enlarge();
        }
        for (score, member) in image.members.iter().filter(|(score, _)| !score.is_nan()) {
            set.insert(member, *score);
        }
        set
    }

    fn tokens(&self) -> Tokens<'_> {
        let head = [Token::Number(self.is_large().into()), Token::count(self.len())];
        let members = self.iter().flat_map(|(member, score)| [Token::Score(score), Token::bytes(member)]);
        Box::new(head.into_iter().chain(members))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let (mut set, mut member) = (Self::default(), Vec::new());
        if from.flag()? {
            set.enlarge();
        }
        for _ in 0..from.number()? {
            let score = from.score().filter(|score| !score.is_nan())?;
            set.insert(from.bytes(&mut member)?, score);
        }
        Some(set)
    }

    fn to_term(&self) -> Term {
        tagged(Self::NAME, self.iter().map(|(member, score)| Term::list([binary(member), score_term(score)])))
    }

    fn from_term(term: &Term) -> Option<Self> {
        let mut set = Self::default();
        for pair in untagged(Self::NAME, term)? {
            let Term::List(pair) = pair else { return None };
            let [member, score] = &**pair else { return None };
            set.insert(&bytes_of_term(member)?, score_of(score)?);
        }
        Some(set)
    }
}

/// Converts a score to a float term. Infinities are not valid floats in terms, so they become text.
fn score_term(score: f64) -> Term {
    Term::float(score).unwrap_or_else(|_| if score > 0.0 { "inf".into() } else { "-inf".into() })
}

fn score_of(term: &Term) -> Option<f64> {
    match term {
        Term::Int(number) => Some(*number as f64),
        Term::Float(number) => Some(number.get()),
        Term::Binary(text) => {
            std::str::from_utf8(text).ok()?.parse().ok().filter(|score: &f64| !score.is_nan())
        }
        _ => None,
    }
}
