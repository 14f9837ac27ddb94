//! Serialization of hashes. The text form is an unordered map of the fields. If fields expire, it is a tagged
//! list of `[field, value]` and `[field, value, time]`.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::Hash;
use crate::collection::formats::{Formats, binary, bytes_of_term, tagged, untagged};
use crate::encoding;
use crate::op::Fields;
use crate::row_image::tokens::{Token, TokenReader, Tokens};

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    large: bool,
    #[serde(borrow, serialize_with = "encoding::pairs")]
    elements: Fields<'a>,
}

/// The image of a hash with expiring fields. It includes hidden fields, so that all replicas store the same ones.
#[derive(Serialize, Deserialize)]
pub(crate) struct ExpiringImage<'a> {
    #[serde(borrow)]
    hash: Image<'a>,
    /// The expiry time of each element.
    times: Vec<Option<u64>>,
    horizon_ms: u64,
}

impl<'a> ExpiringImage<'a> {
    /// Returns `None` if no field has an expiry time.
    pub(crate) fn of(hash: &'a Hash) -> Option<Self> {
        let expiry = hash.expiry.as_ref()?;
        let times = hash.iter_stored().map(|element| expiry.time_of(element.field())).collect();
        Some(Self { hash: hash.to_image(), times, horizon_ms: expiry.horizon_ms })
    }

    pub(crate) fn into_hash(self) -> Hash {
        let timed = self.hash.elements.iter().zip(self.times);
        let timed: Vec<_> = timed.filter_map(|((field, _), at_ms)| Some((field.clone(), at_ms?))).collect();
        let mut hash = Hash::from_image(self.hash);
        timed.iter().for_each(|(field, at_ms)| hash.expire_at(field, *at_ms));
        hash.hide_expired(self.horizon_ms);
        hash
    }

    /// The fields of the image, or `None` if no field of the hash has an expiry time.
    pub(crate) fn tokens(hash: &'a Hash) -> Option<Tokens<'a>> {
        let expiry = hash.expiry.as_ref()?;
        let times = hash.iter_stored().flat_map(|element| Token::option(expiry.time_of(element.field())));
        let times = std::iter::once(Token::count(hash.stored_len())).chain(times);
        Some(Box::new(hash.tokens().chain(times).chain([Token::Number(expiry.horizon_ms)])))
    }

    /// The inverse of `tokens`.
    pub(crate) fn read(from: &mut TokenReader<'_, '_>) -> Option<Hash> {
        let fields = Hash::read(from)?;
        from.number().filter(|times| *times == fields.stored_len() as u64)?;
        let mut hash = fields.clone();
        for element in fields.iter_stored() {
            if from.flag()? {
                hash.expire_at(element.field(), from.number()?);
            }
        }
        hash.hide_expired(from.number()?);
        Some(hash)
    }
}

fn from_expiring_terms(elements: &[Term]) -> Option<Hash> {
    let mut hash = Hash::default();
    for element in elements {
        let Term::List(parts) = element else { return None };
        let ([field, value], time) = parts.split_first_chunk()?;
        let field = bytes_of_term(field)?;
        hash.insert(&field, &bytes_of_term(value)?);
        match time {
            [] => {}
            [Term::Int(at_ms)] => hash.expire_at(&field, u64::try_from(*at_ms).ok()?),
            _ => return None,
        }
    }
    Some(hash)
}

impl Formats for Hash {
    const NAME: &'static str = "hash";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        let elements = self.iter_stored().map(|element| (element.field().into(), element.value().into()));
        Image { large: self.is_large(), elements: elements.collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut hash = Self::default();
        if image.large {
            hash.enlarge();
        }
        for (field, value) in &image.elements {
            hash.insert(field, value);
        }
        hash
    }

    fn tokens(&self) -> Tokens<'_> {
        let head = [Token::Number(self.is_large().into()), Token::count(self.stored_len())];
        let elements =
            self.iter_stored().flat_map(|element| [element.field(), element.value()].map(Token::bytes));
        Box::new(head.into_iter().chain(elements))
    }

    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        let (mut hash, mut field, mut value) = (Self::default(), Vec::new(), Vec::new());
        if from.flag()? {
            hash.enlarge();
        }
        for _ in 0..from.number()? {
            hash.insert(from.bytes(&mut field)?, from.bytes(&mut value)?);
        }
        Some(hash)
    }

    fn to_term(&self) -> Term {
        if self.next_expiry_ms().is_some() {
            let elements = self.iter().map(|element| {
                let time = self.expires_at(element.field()).map(|at_ms| Term::Int(at_ms as i64));
                Term::list([binary(element.field()), binary(element.value())].into_iter().chain(time))
            });
            return tagged(Self::NAME, elements);
        }
        Term::map(self.iter().map(|element| (binary(element.field()), binary(element.value()))))
    }

    fn from_term(term: &Term) -> Option<Self> {
        let Term::Map(fields) = term else { return from_expiring_terms(untagged(Self::NAME, term)?) };
        let mut hash = Self::default();
        for (field, value) in fields.iter() {
            hash.insert(&bytes_of_term(field)?, &bytes_of_term(value)?);
        }
        Some(hash)
    }
}
