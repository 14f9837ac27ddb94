//! Everything that the library knows about a field: what serde reveals, refined by what `#[derive(Record)]` declares.

mod formats;
mod own_order;

use std::sync::Arc;

use mnemon_table::join::Typing;
use mnemon_table::query::{Compare, Comparison, Decoded};
use mnemon_table::schema::{FieldType, Kind, Schema};
use mnemon_term::{Collation, Record, Term};
use serde::de::DeserializeOwned;

use self::own_order::Verdict;
use crate::derive_support::DeclaredField;
use crate::layout::UNDEFINED;
use crate::shape::{Order, Part, parts_of};

#[derive(Debug)]
pub(crate) struct FieldInfo {
    /// The name and the aliases.
    pub(crate) names: &'static [&'static str],
    pub(crate) part: Part,
    pub(crate) field_type: FieldType,
    pub(crate) typing: Typing,
    /// The value that `skip_serializing_if` stands for, if it is known.
    pub(crate) default: Option<Term>,
    /// See [`Order::has_hidden_parts`].
    pub(crate) has_hidden_parts: bool,
    /// See [`Order::is_irregular`].
    pub(crate) is_irregular: bool,
    /// Whether the derive macro might declare a default, but was not consulted.
    may_have_default: bool,
    /// Likewise for the type behind a text.
    may_have_format: bool,
}

/// The fields of `T` in the order of their declaration. `declared` may be empty.
pub(crate) fn fields_of<T: DeserializeOwned>(declared: &[DeclaredField]) -> Arc<[FieldInfo]> {
    parts_of::<T>()
        .iter()
        .enumerate()
        .map(|(at, (names, part))| FieldInfo::new(names, part, declared.get(at)))
        .collect()
}

impl FieldInfo {
    fn new(names: &'static [&'static str], part: &Part, declared: Option<&DeclaredField>) -> Self {
        let (order, field_type) = (Order::of(part), part.field_type());
        let (has_hidden_parts, is_irregular) = (order.has_hidden_parts, order.is_irregular);
        let is_uncertain = order.is_uncertain;
        let mut comparison = match declared.and_then(|declared| Some((declared, declared.compare?))) {
            Some((declared, compare)) => refine(order, part, declared, compare),
            None => order.collation.into(),
        };
        comparison.synonyms = declared.and_then(|declared| {
            let is_opaque = comparison.decoded.is_some()
                || declared.compare.is_none() && (is_uncertain || declared.form.is_some());
            declared.synonyms.filter(|_| is_opaque && !declared.has_custom_order)
        });
        // A default that differs between two calls, such as the current time, cannot be stored in advance.
        let default =
            declared.and_then(|of| (of.default)().filter(|first| Some(first) == (of.default)().as_ref()));
        let for_nil = default.as_ref().filter(|default| !default.is_nil() && !part.is_option());
        if let Some(Ok(default)) = for_nil.map(|default| Record::new([default])) {
            comparison.collation = Collation::Default(default.into_bytes(), Box::new(comparison.collation));
        }
        let typing = Typing { comparison, form: declared.and_then(|declared| declared.form) };
        let may_have_default = declared.is_none() && !part.is_option();
        let may_have_format = declared.is_none()
            && typing.comparison.collation.is_plain_except_for_nil()
            && part.is_formatted_text();
        Self {
            names,
            part: part.clone(),
            field_type,
            typing,
            default,
            has_hidden_parts,
            is_irregular,
            may_have_default,
            may_have_format,
        }
    }

    /// Whether a term that is stored for the omitted field may stand for a value with structs.
    pub(crate) fn may_be_omitted_struct(&self, stored: &Term) -> bool {
        matches!(self.field_type, FieldType::Enum(_) | FieldType::Other)
            && (*stored == UNDEFINED || stored.is_nil() && !self.part.can_be_empty())
    }

    /// Whether a table's collation is more exact than the field's, because it stems from `#[derive(Record)]`. Only
    /// `Node::define` sees those declarations, so other handles must neither ignore nor replace it.
    pub(crate) fn defers_to(&self, stored: &Collation) -> bool {
        match stored {
            Collation::Default(_, inner) => self.may_have_default && self.is_served_by(inner),
            Collation::Decimal | Collation::ZonedTime | Collation::Address => self.may_have_format,
            _ => false,
        }
    }

    /// Whether a table's collation can stand in for the field's.
    pub(crate) fn is_served_by(&self, stored: &Collation) -> bool {
        stored.covers(&self.typing.comparison.collation) || self.defers_to(stored)
    }

    /// The collation that the attribute at this position should have.
    pub(crate) fn collation_at<'c>(&'c self, schema: &'c Schema, place: u16) -> &'c Collation {
        let (collation, stored) = (&self.typing.comparison.collation, schema.collation(place));
        if self.defers_to(stored) {
            stored
        } else if place == 0 && schema.kind() != Kind::OrderedSet && !collation.has_synonyms() {
            // The keys of a hash table need only the right equality.
            &Collation::Plain
        } else {
            collation
        }
    }

    /// The comparison for queries. It uses the table's own collation if that gives the same results.
    pub(crate) fn comparison_in(&self, schema: &Schema, place: u16) -> Comparison {
        let (own, stored) = (&self.typing.comparison, schema.collation(place));
        let collation = if self.is_served_by(stored) { stored } else { &own.collation };
        Comparison { collation: collation.clone(), ..*own }
    }
}

/// Corrects the order of a field's structure with the order of its type.
fn refine(order: Order, part: &Part, declared: &DeclaredField, compare: Compare) -> Comparison {
    let decoded = |collation, decides_equality| Comparison {
        collation,
        decoded: Some(Decoded { compare, decides_equality }),
        synonyms: None,
    };
    if declared.has_custom_order {
        return decoded(Collation::Plain, true);
    }
    if let Some(form) = declared.form {
        let verified = formats::matching_collation(&order.collation, form, compare);
        return verified.map_or_else(|| decoded(order.collation, false), Comparison::from);
    }
    let own = declared.synonyms.filter(|_| order.has_unknown_type || order.has_unknown_text);
    let verdict = own.map_or(Verdict::Agrees, |own| own_order::test(part, &order.collation, compare, own));
    // The collation stays in either case, because it identifies the keys of existing tables.
    if verdict != Verdict::Agrees || order.is_uncertain || order.has_unknown_text && !declared.has_text_order
    {
        return decoded(order.collation, verdict == Verdict::OtherEquality);
    }
    order.collation.into()
}
