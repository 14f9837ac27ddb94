//! A part of a Rust type, such as a field or a variant, which can be probed.

use mnemon_table::schema::FieldType;
use serde::de::DeserializeOwned;

use super::probe::{Finding, Form, Names, Prober, Request, Step, probe};

/// Maximum number of newtypes and options around a type.
const WRAPPERS_MAX: usize = 16;

#[derive(Clone, Debug)]
pub(crate) struct Part {
    prober: Prober,
    path: Vec<Step<'static>>,
}

impl Part {
    /// The struct or tuple of a record type.
    pub(super) fn record<T: DeserializeOwned>() -> Self {
        Self { prober: probe::<T>, path: Vec::new() }.unwrapped()
    }

    pub(super) fn child(&self, step: Step<'static>) -> Self {
        Self { prober: self.prober, path: [self.path.as_slice(), &[step]].concat() }
    }

    /// Returns `None` if the part cannot be reached, because an element before it rejects all samples.
    pub(super) fn request(&self) -> Option<Request> {
        if let Finding::Request(request) = (self.prober)(&self.path) { Some(request) } else { None }
    }

    pub(super) fn form(&self) -> Option<Form> {
        self.request().map(|request| request.form)
    }

    fn ask(&self, step: Step<'_>) -> Finding {
        // A type that unwraps the result of parsing panics on a sample.
        std::panic::catch_unwind(|| (self.prober)(&[self.path.as_slice(), &[step]].concat()))
            .unwrap_or_default()
    }

    pub(super) fn accepts(&self, offer: Step<'_>) -> bool {
        matches!(self.ask(offer), Finding::Accepted)
    }

    /// The part inside any options and newtypes.
    pub(super) fn unwrapped(&self) -> Self {
        let is_wrapper = |part: &Self| matches!(part.form(), Some(Form::Option | Form::Newtype));
        let layers = std::iter::successors(Some(self.clone()), |part| {
            is_wrapper(part).then(|| part.child(Step::Content))
        });
        layers.take(WRAPPERS_MAX).last().unwrap_or_else(|| self.clone())
    }

    /// Splits the names that a struct or enum lists into those of each member. Serde lists aliases together.
    pub(super) fn members(&self, listed: Names) -> Vec<Names> {
        let identity =
            |name| if let Finding::Identity(id) = self.ask(Step::Identify(name)) { Some(id) } else { None };
        listed.chunk_by(|one, other| identity(*one).is_some_and(|id| Some(id) == identity(*other))).collect()
    }

    /// The fields of a struct or the variants of an enum, each with its name and aliases.
    pub(super) fn named_children(&self, listed: Names) -> Vec<(Names, Self)> {
        self.members(listed).into_iter().map(|names| (names, self.child(Step::Member(names[0])))).collect()
    }

    /// The variants of an enum by their discriminants, which a derived `Ord` compares. They stay in the order of their
    /// declaration if one rejects all samples.
    pub(super) fn variants(&self, listed: Names) -> Vec<Names> {
        let declared = self.members(listed);
        let numbered = declared.iter().map(|names| match self.ask(Step::Discriminant(names[0])) {
            Finding::Discriminant(number) => Some((number, *names)),
            _ => None,
        });
        let Some(mut numbered) = numbered.collect::<Option<Vec<_>>>() else { return declared };
        numbered.sort_by_key(|(number, _)| *number);
        numbered.into_iter().map(|(_, names)| names).collect()
    }

    pub(crate) fn is_option(&self) -> bool {
        self.form() == Some(Form::Option)
    }

    /// Whether this is an option or a collection.
    pub(crate) fn can_be_empty(&self) -> bool {
        self.request().is_some_and(|request| match request.form {
            Form::Option | Form::Sequence => true,
            Form::Map => !request.is_derived,
            Form::Newtype => self.child(Step::Element(0)).can_be_empty(),
            _ => false,
        })
    }

    /// Whether `#[serde(with)]` stores this part as text, which hides its type.
    pub(crate) fn is_formatted_text(&self) -> bool {
        self.request().is_some_and(|request| request.has_format())
            && self.unwrapped().form() == Some(Form::Text)
    }

    pub(crate) fn field_type(&self) -> FieldType {
        match self.unwrapped().form() {
            Some(Form::Bool) => FieldType::Bool,
            Some(Form::Int(min, max)) => FieldType::Int(min..=max),
            Some(Form::Float) => FieldType::Float,
            Some(Form::Text) => FieldType::Text,
            Some(Form::Enum(variants)) => FieldType::Enum(variants),
            _ => FieldType::Other,
        }
    }
}

/// The fields of a record type, each with its name and aliases. Those of a tuple have no names.
pub(crate) fn parts_of<T: DeserializeOwned>() -> Vec<(Names, Part)> {
    let record = Part::record::<T>();
    match record.form() {
        Some(Form::Struct(listed)) => record.named_children(listed),
        Some(Form::Tuple(len)) => {
            (0..len).map(|at| (Names::default(), record.child(Step::Element(at)))).collect()
        }
        _ => Vec::new(),
    }
}

/// The name and the aliases of each field of a struct.
pub(crate) fn names_of<T: DeserializeOwned>() -> Vec<Names> {
    parts_of::<T>().into_iter().map(|(names, _)| names).collect()
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    enum Kind {
        Book,
        Disc { sides: u8 },
    }

    #[test]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    fn aliases_share_the_place_of_their_field() {
        #[derive(Deserialize)]
        struct User {
            #[serde(alias = "number", alias = "a")]
            id: u32,
            from: IpAddr,
            #[serde(alias = "nick", alias = "zz")]
            name: String,
            kind: Kind,
            #[serde(default)]
            note: Option<Box<User>>,
        }
        assert_eq!(
            names_of::<User>(),
            [&["a", "id", "number"][..], &["from"], &["name", "nick", "zz"], &["kind"], &["note"]]
        );
    }

    #[test]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    fn field_types_are_detected() {
        #[derive(Deserialize)]
        struct Item {
            id: u8,
            price: Option<f32>,
            kind: Kind,
            name: String,
        }
        use FieldType::{Enum, Float, Int, Other, Text};
        let types =
            |parts: Vec<(Names, Part)>| Vec::from_iter(parts.iter().map(|(_, part)| part.field_type()));
        assert_eq!(types(parts_of::<Item>()), [Int(0..=255), Float, Enum(&["Book", "Disc"]), Text]);
        type Row = (String, IpAddr, (Kind, Vec<u8>), i16);
        assert_eq!(types(parts_of::<Row>()), [Text, Text, Other, Int(-32_768..=32_767)]);
    }
}
