//! Derives the collation of a Rust type from its structure, as `#[derive(Ord)]` would order it.
//!
//! Timestamps, decimals and addresses have no visible structure, and are recognized by the names of their types. A type
//! whose terms are already in the right order gets the plain collation, so its existing indexes need no rebuild.

use mnemon_term::{Collation, Member};

use super::part::Part;
use super::probe::{Form, Names, Request, Step, crate_and_name};

/// These limits bound the size of a schema. Parts beyond them have an unknown order.
const LEVELS_MAX: usize = 10;
const PARTS_MAX: usize = 2_000;

/// A type of chrono, time or jiff that accepts one of these is stored in a form that the collations can read.
const TIME_TEXTS: [&str; 7] = [
    "2000-01-02T03:04:05Z",
    "2000-01-02T03:04:05",
    "2000-01-02",
    "2000-01-02 03:04:05.0 +00:00:00",
    "2000-01-02 03:04:05.0",
    "2000-01-02 03:04:05.0 +00",
    "2000-01-02T03:04:05+00:00[+00:00]",
];

/// The crates whose types, if they are stored as text and not `well_known`, sort as that text.
const TEXT_CRATES: [&str; 7] = ["alloc", "core", "compact_str", "smol_str", "ulid", "url", "uuid"];
/// The other crates whose types have the order of their collations.
const KNOWN_CRATES: [&str; 8] =
    ["std", "bigdecimal", "chrono", "jiff", "mnemon_term", "rust_decimal", "serde_json", "time"];

/// What serde reveals about the order of a field.
#[derive(Default)]
pub(crate) struct Order {
    pub(crate) collation: Collation,
    /// Whether the collation may disagree with a derived `Ord`.
    pub(crate) is_uncertain: bool,
    /// Whether a part of an unknown type is stored as text, and so may have any order.
    pub(crate) has_unknown_text: bool,
    /// Whether a part has a type whose `Ord` may be handwritten.
    pub(crate) has_unknown_type: bool,
    /// Whether a part is hidden. Serde buffers the content of `tag`, `untagged` and `flatten` before it reads it.
    pub(crate) has_hidden_parts: bool,
    /// Whether some values may not read back.
    pub(crate) is_irregular: bool,
}

impl Order {
    pub(crate) fn of(field: &Part) -> Self {
        let mut tracer = Tracer::default();
        Self { collation: tracer.collation(field), ..tracer.found }
    }
}

#[derive(Default)]
struct Tracer {
    found: Order,
    /// The types that contain the current part, outermost first.
    enclosing: Vec<Enclosing>,
    /// The number of collations that contain the current part. Options and newtypes have none.
    depth: u8,
    parts: usize,
}

struct Enclosing {
    read_type: &'static str,
    depth: u8,
    is_reversed: bool,
}

impl Tracer {
    fn collation(&mut self, part: &Part) -> Collation {
        self.parts += 1;
        let is_within_limits = self.parts <= PARTS_MAX && self.enclosing.len() < LEVELS_MAX;
        let Some(request) = part.request().filter(|_| is_within_limits) else { return self.hidden() };
        self.found.has_unknown_type |=
            !is_from(request.declared_type, &[&TEXT_CRATES[..], &KNOWN_CRATES].concat());
        let (read_type, is_reversed) = (request.read_type, is_reverse(request.declared_type));
        let repeated = self.enclosing.iter().position(|of| request.is_derived && of.read_type == read_type);
        self.enclosing.push(Enclosing { read_type, depth: self.depth, is_reversed });
        let collation = match repeated {
            Some(first) => self.recursion(first),
            None => self.well_known(part, request).unwrap_or_else(|| self.by_structure(part, request)),
        };
        self.enclosing.pop();
        if request.has_format() {
            self.found.is_uncertain |= collation.is_plain_except_for_nil() && part.is_formatted_text();
            self.found.is_irregular = true;
        }
        if !is_reversed {
            return collation;
        }
        // A collation cannot put `None` last.
        self.found.is_uncertain |= request.form == Form::Option;
        Collation::Reverse(Box::new(collation))
    }

    /// The collation of a recursive occurrence of the type `enclosing[first]`.
    fn recursion(&mut self, first: usize) -> Collation {
        let is_reversed = self.enclosing[first + 1..].iter().any(|of| of.is_reversed);
        let levels = self.depth.checked_sub(self.enclosing[first].depth + 1).filter(|_| !is_reversed);
        self.found.is_uncertain |= levels.is_none();
        levels.map_or(Collation::Plain, Collation::Enclosing)
    }

    /// Traces a part of a tuple, sequence, map, struct or enum.
    fn inside<R>(&mut self, trace: impl FnOnce(&mut Self) -> R) -> R {
        self.depth += 1;
        let traced = trace(self);
        self.depth -= 1;
        traced
    }

    fn hidden(&mut self) -> Collation {
        (self.found.is_uncertain, self.found.has_hidden_parts, self.found.is_irregular) = (true, true, true);
        Collation::Plain
    }

    fn well_known(&mut self, part: &Part, request: Request) -> Option<Collation> {
        let (krate, name) = crate_and_name(request.read_type)?;
        let time = match (krate, name, request.form) {
            ("time", "OffsetDateTime", Form::Tuple(9)) => return Some(Collation::ZonedTime),
            ("mnemon_term", _, Form::Newtype) | ("serde_json", _, Form::Any) => {
                return Some(Collation::Plain);
            }
            (_, _, form) if form != Form::Text && form != Form::Any => return None,
            ("rust_decimal" | "bigdecimal", ..) | ("time", "Duration" | "SignedDuration", _) => {
                return Some(Collation::Decimal);
            }
            ("core", ..) if request.read_type.starts_with("core::net::") => return Some(Collation::Address),
            ("chrono", "DateTime", _) if request.declared_type.ends_with("::Utc>") => Collation::Time,
            ("chrono", "DateTime", _)
            | ("time", "OffsetDateTime", _)
            | ("jiff", "Zoned" | "ZonedDateTime", _) => Collation::ZonedTime,
            ("chrono" | "time" | "jiff", "NaiveTime" | "Time", _) => return Some(Collation::Plain),
            ("chrono" | "time" | "jiff", ..) => Collation::Time,
            _ => return None,
        };
        let is_iso = TIME_TEXTS.iter().any(|text| part.accepts(Step::OfferText(text)));
        self.found.is_uncertain |= !is_iso;
        Some(if is_iso { time } else { Collation::Plain })
    }

    fn by_structure(&mut self, part: &Part, request: Request) -> Collation {
        let mut element =
            |at| Box::new(self.inside(|tracer| tracer.collation(&part.child(Step::Element(at)))));
        match request.form {
            Form::Unit | Form::Bool | Form::Int(..) | Form::Float | Form::Bytes => Collation::Plain,
            Form::Text => {
                self.found.has_unknown_text |=
                    !request.has_format() && !is_from(request.declared_type, &TEXT_CRATES);
                Collation::Plain
            }
            Form::Map if !request.is_derived => Collation::Map(element(0), element(1)),
            Form::Any | Form::Map => self.hidden(),
            // Unlike `Content`, this step reveals the type inside.
            Form::Newtype if request.is_derived => self.collation(&part.child(Step::Element(0))),
            Form::Newtype => self.collation(&part.child(Step::Content)),
            Form::Sequence => match (crate_and_name(request.read_type), element(0)) {
                (Some((_, "HashSet" | "IndexSet")), element) => Collation::Set(element),
                (_, element) if element.is_plain() => Collation::Plain,
                (_, element) => Collation::List(element),
            },
            Form::Option => match (self.collation(&part.child(Step::Content)), part.unwrapped().form()) {
                // The atom `nil` sorts after numbers and some atoms, and before all other terms.
                (Collation::Plain, Some(Form::Bool | Form::Int(..) | Form::Float | Form::Enum(_))) => {
                    Collation::Nullable
                }
                (content, _) => content,
            },
            Form::Tuple(len) => match self.inside(|tracer| tracer.elements(part, len)) {
                elements if elements.iter().all(Collation::is_plain) => Collation::Plain,
                elements => Collation::Tuple(elements),
            },
            Form::Struct(listed) => self.inside(|tracer| tracer.fields(part, listed)),
            Form::Enum(listed) => self.inside(|tracer| tracer.variants(part, listed)),
        }
    }

    fn elements(&mut self, part: &Part, len: usize) -> Vec<Collation> {
        (0..len).map(|at| self.collation(&part.child(Step::Element(at)))).collect()
    }

    fn fields(&mut self, part: &Part, listed: Names) -> Collation {
        let members = part.members(listed);
        // Maps with the same keys compare their values in the alphabetical order of the keys.
        let (mut is_plain, mut fields) = (listed.is_sorted() && members.len() == listed.len(), Vec::new());
        for names in &members {
            let field = part.child(Step::Member(names[0]));
            let others = Vec::from_iter(members.iter().map(|of| of[0]).filter(|name| *name != names[0]));
            let (content, may_be_absent) = (self.collation(&field), part.accepts(Step::OfferFields(&others)));
            // An absent field sorts first, which is right only if it stands for an empty value.
            let can_be_empty =
                matches!(field.form(), Some(Form::Option | Form::Text | Form::Sequence | Form::Map));
            self.found.is_uncertain |= may_be_absent && !can_be_empty;
            is_plain &= content.is_plain() && !may_be_absent && !field.is_option();
            fields.push(member(names, content));
        }
        if is_plain { Collation::Plain } else { Collation::Struct(fields) }
    }

    fn variants(&mut self, part: &Part, listed: Names) -> Collation {
        // In an `Option`, this variant would read back as `None`.
        self.found.is_irregular |= listed.contains(&"nil");
        let mut variants = Vec::new();
        for names in part.variants(listed) {
            let variant = part.child(Step::Member(names[0]));
            let values = match variant.form() {
                Some(Form::Tuple(len)) => self.elements(&variant, len),
                Some(Form::Struct(listed)) => vec![self.inside(|tracer| tracer.fields(&variant, listed))],
                _ => vec![self.hidden()],
            };
            variants.push(member(names, values));
        }
        let are_atoms = variants.iter().all(|variant| variant.content.is_empty() && variant.names.len() == 1);
        if are_atoms && variants.is_sorted() { Collation::Plain } else { Collation::Enum(variants) }
    }
}

/// Whether a type and its parameters are all primitive, or from these crates.
fn is_from(type_name: &str, crates: &[&str]) -> bool {
    let paths = type_name.split(|letter: char| !letter.is_alphanumeric() && letter != '_' && letter != ':');
    !type_name.is_empty()
        && paths.filter_map(|path| path.split_once("::")).all(|(krate, _)| crates.contains(&krate))
}

/// Whether a type is a `Reverse`, or a pointer to one.
fn is_reverse(type_name: &str) -> bool {
    let is_pointer = |path: &&str| matches!(crate_and_name(path), Some(("alloc", "Box" | "Rc" | "Arc")));
    type_name.split('<').find(|path| !is_pointer(path)) == Some("core::cmp::Reverse")
}

fn member<C>(names: Names, content: C) -> Member<C> {
    Member { names: names.iter().map(|name| (*name).to_owned()).collect(), content }
}
