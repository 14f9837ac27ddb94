//! Serialises a struct, tuple or sequence as a record, with one attribute per field in order.

use serde::Serialize;
use serde::ser::{
    Impossible, SerializeSeq, SerializeStruct, SerializeTuple, SerializeTupleStruct, Serializer,
};

use crate::error::{Error, Result};
use crate::record::{Record, RecordBuilder};
use crate::ser::TermSerializer;
use crate::ser::scalar::scalars;
use crate::view::TermRef;

/// The facts about a serialized value that its record does not show.
#[derive(Debug, Default)]
pub struct Notes {
    /// If this is set beforehand, it receives the name of each field of a struct.
    pub names: Option<Vec<&'static str>>,
    /// The positions of the fields that `skip_serializing_if` has omitted.
    pub skipped: Vec<usize>,
    /// The number of values that another type stores alike: bytes, and variants named `nil`, `true` or `false`.
    pub ambiguous: usize,
}

/// Accepts the types that can be a record, and wrappers around them.
pub(crate) struct RecordSerializer<'n>(pub(crate) &'n mut Notes);

impl RecordSerializer<'_> {
    fn put(self, _: TermRef<'_>) -> Result<Record> {
        Err(refusal("a single value"))
    }

    fn put_text(self, _: &str) -> Result<Record> {
        Err(refusal("a single value"))
    }
}

fn refusal(what: &str) -> Error {
    Error::Shape(format!(
        "a record must be a struct (without `flatten`), a tuple or a sequence, not {what}; wrap the value in a struct whose first field is the key"
    ))
}

impl<'n> Serializer for RecordSerializer<'n> {
    type Ok = Record;
    type Error = Error;
    type SerializeSeq = Attributes<'n>;
    type SerializeTuple = Attributes<'n>;
    type SerializeTupleStruct = Attributes<'n>;
    type SerializeTupleVariant = Impossible<Record, Error>;
    type SerializeMap = Impossible<Record, Error>;
    type SerializeStruct = Attributes<'n>;
    type SerializeStructVariant = Impossible<Record, Error>;

    scalars!(put);

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<Record> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result<Record> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<Record> {
        Err(refusal("an enum"))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Attributes<'n>> {
        Ok(Attributes::new(self.0, None))
    }

    fn serialize_tuple(self, len: usize) -> Result<Attributes<'n>> {
        Ok(Attributes::new(self.0, Some(len)))
    }

    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Attributes<'n>> {
        Ok(Attributes::new(self.0, Some(len)))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant> {
        Err(refusal("an enum"))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap> {
        Err(refusal("a map"))
    }

    fn serialize_struct(self, _: &'static str, len: usize) -> Result<Attributes<'n>> {
        Ok(Attributes::new(self.0, Some(len)))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant> {
        Err(refusal("an enum"))
    }
}

/// A record being filled.
pub(crate) struct Attributes<'n> {
    notes: &'n mut Notes,
    builder: RecordBuilder,
    /// The declared number of fields, excluding skipped fields.
    announced: Option<usize>,
    written: usize,
}

impl<'n> Attributes<'n> {
    #[inline]
    fn new(notes: &'n mut Notes, announced: Option<usize>) -> Self {
        Self { notes, builder: RecordBuilder::new(), announced, written: 0 }
    }

    fn attribute<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.written += 1;
        self.builder.attribute(|encoder| value.serialize(TermSerializer::new(encoder)))
    }

    #[inline]
    fn note_name(&mut self, name: &'static str) {
        if let Some(names) = &mut self.notes.names {
            names.push(name);
        }
    }

    #[inline]
    fn finish(self) -> Result<Record> {
        self.notes.ambiguous = self.builder.encoder.ambiguous;
        match self.announced {
            Some(expected) if expected != self.written => Err(Error::Arity { expected, found: self.written }),
            _ => self.builder.finish(),
        }
    }
}

impl SerializeSeq for Attributes<'_> {
    type Ok = Record;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.attribute(value)
    }

    fn end(self) -> Result<Record> {
        self.finish()
    }
}

impl SerializeTuple for Attributes<'_> {
    type Ok = Record;
    type Error = Error;

    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.attribute(value)
    }

    fn end(self) -> Result<Record> {
        self.finish()
    }
}

impl SerializeTupleStruct for Attributes<'_> {
    type Ok = Record;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.attribute(value)
    }

    fn end(self) -> Result<Record> {
        self.finish()
    }
}

impl SerializeStruct for Attributes<'_> {
    type Ok = Record;
    type Error = Error;

    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        self.note_name(name);
        self.attribute(value)
    }

    /// A skipped field keeps its position.
    fn skip_field(&mut self, name: &'static str) -> Result<()> {
        self.note_name(name);
        self.notes.skipped.push(self.builder.arity());
        self.builder.push(TermRef::NIL)
    }

    fn end(self) -> Result<Record> {
        self.finish()
    }
}
