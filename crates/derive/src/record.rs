//! The `Record` derive macro.
//!
//! The generated code identifies a field by its position, so it does not depend on serde's renaming rules.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt as _;
use syn::punctuated::Punctuated;
use syn::{Data, DataStruct, DeriveInput, Error, Field, Fields, Ident, Result, Token};

use crate::declared_field;
use crate::serde_options::SerdeOptions;

pub(crate) fn expand(input: &DeriveInput) -> Result<TokenStream> {
    let Data::Struct(DataStruct { fields: Fields::Named(fields), .. }) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "`Record` needs a struct with named fields"));
    };
    let mut stored = Vec::new();
    for field in &fields.named {
        let is_skipped = SerdeOptions::of(&field.attrs).has_any(&["skip", "skip_deserializing"]);
        let position = (!is_skipped).then_some(stored.len());
        if has_marker(field, "key")? && position != Some(0) {
            return Err(Error::new_spanned(field, "the key must be the first stored field"));
        }
        stored.extend(position.map(|_| field));
    }
    let mut indexes = Vec::new();
    for marker in ["index", "unique"] {
        for field in &fields.named {
            if has_marker(field, marker)? {
                indexes.push(index(field.ident.iter(), &stored, marker)?);
            }
        }
        for attribute in input.attrs.iter().filter(|attribute| attribute.path().is_ident(marker)) {
            let names =
                attribute.parse_args_with(Punctuated::<Ident, Token![,]>::parse_separated_nonempty)?;
            indexes.push(index(names.iter(), &stored, marker)?);
        }
    }
    let key =
        &stored.first().ok_or_else(|| Error::new_spanned(&input.ident, "a record needs a key field"))?.ty;
    let constants = stored.iter().enumerate().filter_map(|(position, field)| constant(position, field));
    let declared = declared_fields(input, &stored)?;
    let (name, (parameters, arguments, bounds)) = (&input.ident, input.generics.split_for_impl());
    Ok(quote! {
        #[automatically_derived]
        impl #parameters ::mnemon::TypedRecord for #name #arguments #bounds {
            type Key = #key;
            const INDEXES: &'static [::mnemon::DeclaredIndex] = &[#(#indexes),*];
            const FIELDS: &'static [::mnemon::derive_support::DeclaredField] = {
                #[allow(unused_imports, reason = "not every record needs the fallbacks")]
                use ::mnemon::derive_support::{self as __support, NoHooks as _};
                &[#(#declared),*]
            };
        }

        #[allow(dead_code, reason = "a program rarely searches by every field")]
        impl #parameters #name #arguments #bounds {
            #(#constants)*
        }
    })
}

fn index<'i>(names: impl Iterator<Item = &'i Ident>, stored: &[&Field], marker: &str) -> Result<TokenStream> {
    let position = |name| match stored.iter().position(|field| field.ident.as_ref() == Some(name)) {
        Some(0) | None => Err(Error::new_spanned(name, "an index needs stored fields other than the key")),
        Some(position) if marker == "unique" && has_marker(stored[position], "custom_ord")? => {
            Err(Error::new_spanned(
                name,
                "a unique index compares stored values; store a normalized value in a field without `custom_ord`",
            ))
        }
        Some(position) => Ok(position),
    };
    let (fields, is_unique) = (names.map(position).collect::<Result<Vec<_>>>()?, marker == "unique");
    Ok(quote!(::mnemon::DeclaredIndex { fields: &[#(#fields),*], is_unique: #is_unique }))
}

fn constant(position: usize, Field { vis, ident, ty, .. }: &Field) -> Option<TokenStream> {
    let field = ident.as_ref()?.unraw().to_string();
    let (name, doc) =
        (format_ident!("{}", field.to_uppercase()), format!("Conditions on the field `{field}`."));
    Some(quote! {
        #[doc = #doc]
        #vis const #name: ::mnemon::Field<Self, #ty> = ::mnemon::Field::declared(#position, <Self as ::mnemon::TypedRecord>::FIELDS);
    })
}

fn has_marker(field: &Field, name: &str) -> Result<bool> {
    let marker = field.attrs.iter().find(|attribute| attribute.path().is_ident(name));
    marker.map_or(Ok(false), |marker| marker.meta.require_path_only().map(|_| true))
}

fn declared_fields(input: &DeriveInput, stored: &[&Field]) -> Result<Vec<TokenStream>> {
    // Such a struct is stored as another type, whose fields are unknown.
    if SerdeOptions::of(&input.attrs).has_any(&["from", "try_from", "into", "transparent"]) {
        return Ok(Vec::new());
    }
    let declare = |field: &&Field| match (has_marker(field, "custom_ord")?, has_marker(field, "text_ord")?) {
        (true, true) => Err(Error::new_spanned(field, "`custom_ord` and `text_ord` contradict each other")),
        (is_custom, is_text) => Ok(declared_field::expand(input, field, is_custom, is_text)),
    };
    stored.iter().map(declare).collect()
}
