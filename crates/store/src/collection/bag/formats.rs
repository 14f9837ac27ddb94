//! Serialization of bags. A bag has no text form; an export writes each object as a record.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::Bag;
use crate::collection::formats::Formats;
use crate::encoding;
use crate::op::Bytes;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    #[serde(borrow, serialize_with = "encoding::list")]
    objects: Vec<Bytes<'a>>,
}

impl Formats for Bag {
    const NAME: &'static str = "bag";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        Image { objects: self.iter().map(Bytes::Borrowed).collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut bag = Self::default();
        for object in &image.objects {
            bag.insert(object);
        }
        bag
    }

    fn tokens(&self) -> Tokens<'_> {
        Box::new(std::iter::once(Token::count(self.len())).chain(self.iter().map(Token::bytes)))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let (mut bag, mut object) = (Self::default(), Vec::new());
        for _ in 0..from.number()? {
            bag.insert(from.bytes(&mut object)?);
        }
        Some(bag)
    }

    fn to_term(&self) -> Term {
        Term::nil()
    }

    fn from_term(_: &Term) -> Option<Self> {
        None
    }
}
