//! Scalar handling shared by this crate's serialisers: validate the value, convert it to a term and pass it
//! to `put`.

/// Generates the scalar methods of a `Serializer` that has `put(self, TermRef)` and `put_text(self, &str)`,
/// and whose error type converts from [`Error`](crate::Error). The argument names the method that receives
/// [ambiguous](crate::Notes::ambiguous) values.
macro_rules! scalars {
    ($put_ambiguous:ident) => {
        $crate::ser::scalar::scalars!(@int
            serialize_i8 i8, serialize_i16 i16, serialize_i32 i32, serialize_i64 i64, serialize_i128 i128,
            serialize_u8 u8, serialize_u16 u16, serialize_u32 u32, serialize_u64 u64, serialize_u128 u128
        );

        fn serialize_bool(self, value: bool) -> Result<Self::Ok, Self::Error> {
            self.put(TermRef::from(value))
        }

        fn serialize_f32(self, value: f32) -> Result<Self::Ok, Self::Error> {
            self.serialize_f64(f64::from(value))
        }

        fn serialize_f64(self, value: f64) -> Result<Self::Ok, Self::Error> {
            self.put(TermRef::Float($crate::Float::new(value)?.get()))
        }

        fn serialize_char(self, value: char) -> Result<Self::Ok, Self::Error> {
            self.put_text(value.encode_utf8(&mut [0; 4]))
        }

        #[inline]
        fn serialize_str(self, value: &str) -> Result<Self::Ok, Self::Error> {
            self.put_text(value)
        }

        fn serialize_bytes(self, value: &[u8]) -> Result<Self::Ok, Self::Error> {
            self.$put_ambiguous(TermRef::Binary(value))
        }

        fn serialize_none(self) -> Result<Self::Ok, Self::Error> {
            self.put(TermRef::NIL)
        }

        fn serialize_unit(self) -> Result<Self::Ok, Self::Error> {
            self.put(TermRef::NIL)
        }

        fn serialize_unit_struct(self, _: &'static str) -> Result<Self::Ok, Self::Error> {
            self.put(TermRef::NIL)
        }

        fn serialize_unit_variant(
            self,
            _: &'static str,
            _: u32,
            variant: &'static str,
        ) -> Result<Self::Ok, Self::Error> {
            $crate::atom::check_name(variant)?;
            match variant {
                "nil" | "true" | "false" => self.$put_ambiguous(TermRef::Atom(variant)),
                _ => self.put(TermRef::Atom(variant)),
            }
        }
    };
    (@int $($method:ident $type:ty),*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<Self::Ok, Self::Error> {
            // The same conversion serves every width. It cannot fail for the narrow types.
            #[allow(clippy::unnecessary_fallible_conversions, reason = "wide and narrow integers share this form")]
            match (i64::try_from(value), u128::try_from(value)) {
                (Ok(int), _) => self.put(TermRef::Int(int)),
                (_, Ok(large)) => self.put($crate::Term::unsigned(large).view()),
                _ => Err(Error::IntegerRange(value.to_string()).into()),
            }
        }
    )*};
}

pub(crate) use scalars;
