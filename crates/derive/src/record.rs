//! The `Record` derive macro.
//!
//! The generated code identifies a field by its position, so it does not depend on serde's renaming rules.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::ext::IdentExt as _;
use syn::punctuated::Punctuated;
use syn::{Data, DataStruct, DeriveInput, Error, Field, Fields, Ident, Meta, Result, Token};

pub(crate) fn expand(input: &DeriveInput) -> Result<TokenStream> {
    let Data::Struct(DataStruct { fields: Fields::Named(fields), .. }) = &input.data else {
        return Err(Error::new_spanned(&input.ident, "`Record` needs a struct with named fields"));
    };
    let mut stored = Vec::new();
    for field in &fields.named {
        let position = (!is_skipped(field)).then_some(stored.len());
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
    let (name, (parameters, arguments, bounds)) = (&input.ident, input.generics.split_for_impl());
    Ok(quote! {
        #[automatically_derived]
        impl #parameters ::mnemon::TypedRecord for #name #arguments #bounds {
            type Key = #key;
            const INDEXES: &'static [::mnemon::DeclaredIndex] = &[#(#indexes),*];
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
        #vis const #name: ::mnemon::Field<Self, #ty> = ::mnemon::Field::at(#position);
    })
}

fn has_marker(field: &Field, name: &str) -> Result<bool> {
    let marker = field.attrs.iter().find(|attribute| attribute.path().is_ident(name));
    marker.map_or(Ok(false), |marker| marker.meta.require_path_only().map(|_| true))
}

/// Whether serde leaves the field out. Serde itself reports malformed attributes.
fn is_skipped(field: &Field) -> bool {
    let of_serde = field.attrs.iter().filter(|attribute| attribute.path().is_ident("serde"));
    let lists =
        of_serde.filter_map(|of| of.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok());
    lists
        .flatten()
        .any(|option| option.path().is_ident("skip") || option.path().is_ident("skip_deserializing"))
}
