//! Serialization of sets. The text form is `{set, [member, …]}`.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::Set;
use crate::collection::formats::{Formats, binary, bytes_of_terms, tagged, untagged};
use crate::encoding;
use crate::op::Bytes;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    large: bool,
    #[serde(borrow, serialize_with = "encoding::list")]
    members: Vec<Bytes<'a>>,
}

impl Formats for Set {
    const NAME: &'static str = "set";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        Image { large: self.is_large(), members: self.iter().collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut set = Self::default();
        if image.large {
            set.enlarge();
        }
        for member in &image.members {
            set.insert(member);
        }
        set
    }

    fn tokens(&self) -> Tokens<'_> {
        let head = [Token::Number(self.is_large().into()), Token::count(self.len())];
        Box::new(head.into_iter().chain(self.iter().map(Token::Bytes)))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let (mut set, mut member) = (Self::default(), Vec::new());
        if from.flag()? {
            set.enlarge();
        }
        for _ in 0..from.number()? {
            set.insert(from.bytes(&mut member)?);
        }
        Some(set)
    }

    fn to_term(&self) -> Term {
        tagged(Self::NAME, self.iter().map(|member| binary(&member)))
    }

    fn from_term(term: &Term) -> Option<Self> {
        Some(bytes_of_terms(untagged(Self::NAME, term)?)?.iter().collect())
    }
}
