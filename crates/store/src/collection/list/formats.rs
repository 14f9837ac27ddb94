//! Serialization of lists. The text form is `{list, [element, …]}`; an import also accepts a plain array.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::List;
use crate::collection::formats::{Formats, binary, bytes_of_terms, tagged, untagged};
use crate::encoding;
use crate::op::Bytes;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    #[serde(borrow, serialize_with = "encoding::list")]
    elements: Vec<Bytes<'a>>,
}

impl Formats for List {
    const NAME: &'static str = "list";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        Image { elements: self.iter().map(Bytes::Borrowed).collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        image.elements.iter().map(|element| &**element).collect()
    }

    fn tokens(&self) -> Tokens<'_> {
        Box::new(std::iter::once(Token::count(self.len())).chain(self.iter().map(Token::bytes)))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let (mut list, mut element) = (Self::default(), Vec::new());
        for _ in 0..from.number()? {
            list.elements.insert(list.len(), &[from.bytes(&mut element)?]);
        }
        Some(list)
    }

    fn to_term(&self) -> Term {
        tagged(Self::NAME, self.iter().map(binary))
    }

    fn from_term(term: &Term) -> Option<Self> {
        let elements =
            if let Term::List(elements) = term { &**elements } else { untagged(Self::NAME, term)? };
        Some(Self::from_image(Image { elements: bytes_of_terms(elements)? }))
    }
}
