//! The kind of container that a part of a type is. Stored terms do not distinguish a struct from a map, or a list from a set.

use super::part::Part;
use super::probe::{Form, Names, Step, crate_and_name};

pub(crate) enum Container {
    /// The fields, each with its name and aliases.
    Struct(Vec<(Names, Part)>),
    /// A map with these values.
    Map(Part),
    /// A sequence or an array. A set may reorder its elements when it is decoded.
    List {
        element: Part,
        keeps_order: bool,
    },
    Tuple(Vec<Part>),
    /// The variants, each of which is a struct or the tuple of its values.
    Enum(Vec<(Names, Part)>),
    /// A scalar, or a type whose content serde hides.
    Hidden,
}

impl Container {
    /// The container inside any options and newtypes.
    pub(crate) fn of(part: &Part) -> Self {
        let part = part.unwrapped();
        let Some(request) = part.request() else { return Self::Hidden };
        let element = |at| part.child(Step::Element(at));
        match request.form {
            Form::Struct(listed) if is_adjacently_tagged(&part, listed) => Self::Hidden,
            Form::Struct(listed) => Self::Struct(part.named_children(listed)),
            Form::Enum(listed) => Self::Enum(part.named_children(listed)),
            Form::Map if !request.is_derived => Self::Map(element(1)),
            Form::Sequence => {
                let name = crate_and_name(request.read_type).map(|(_, name)| name);
                let keeps_order = matches!(name, Some("Vec" | "VecDeque" | "LinkedList" | "SmallVec"));
                Self::List { element: element(0), keeps_order }
            }
            Form::Tuple(_) if request.read_type.starts_with('[') => {
                Self::List { element: element(0), keeps_order: true }
            }
            Form::Tuple(len) => Self::Tuple((0..len).map(element).collect()),
            _ => Self::Hidden,
        }
    }
}

/// Such an enum asks for a struct, and reads its tag as the identifier of a variant.
fn is_adjacently_tagged(part: &Part, listed: Names) -> bool {
    let [tag, _] = *listed else { return false };
    part.child(Step::Member(tag)).request().is_some_and(|tag| tag.declared_type.contains("::__Field"))
}
