//! Generates the `DeclaredField` of a field, which gives the library the field's own order, format and default.

use proc_macro2::{TokenStream, TokenTree};
use quote::{ToTokens as _, quote, quote_spanned};
use syn::spanned::Spanned as _;
use syn::{DeriveInput, Field, Generics};

use crate::serde_options::SerdeOptions;

pub(crate) fn expand(
    input: &DeriveInput,
    field: &Field,
    has_custom_order: bool,
    has_text_order: bool,
) -> TokenStream {
    let (options, ty) = (SerdeOptions::of(&field.attrs), &field.ty);
    let (write, read) = (options.serializer(), options.deserializer());
    let aliases = options.aliases();
    let has_format = write.is_some() || read.is_some();
    // The functions that a generic field names may need bounds that only serde's implementations have.
    let is_generic = is_generic(ty.to_token_stream(), &input.generics);
    if options.has_any(&["skip_serializing"]) || has_format && is_generic && !has_custom_order {
        return quote!(__support::DeclaredField {
            aliases: &[#(#aliases),*],
            compare: ::core::option::Option::None,
            synonyms: ::core::option::Option::None,
            has_custom_order: false,
            has_text_order: false,
            form: ::core::option::Option::None,
            default: || ::core::option::Option::None,
        });
    }
    let (hooks, none) = (quote!(__support::Hooks::<#ty, __Format>), quote!(::core::option::Option::None));
    let (format, form) = match has_format {
        true => (
            format(field, write, read),
            quote!(__support::with_order(#hooks::FORM, __support::Hooks::<#ty, __support::Own>::COMPARE)),
        ),
        false => (
            quote!(
                type __Format = __support::Own;
            ),
            none.clone(),
        ),
    };
    let compare = match has_custom_order {
        true => quote_spanned!(ty.span()=> ::core::option::Option::Some(__support::compare::<#ty, __Format>)),
        false => quote!(#hooks::COMPARE),
    };
    let default = default(input, field).filter(|_| options.has_any(&["skip_serializing_if"]) && !is_generic);
    let default = default.map_or(none, |value| quote!((#hooks::ENCODE)(&#value)));
    quote!({
        #format
        __support::DeclaredField {
            aliases: &[#(#aliases),*],
            compare: #compare,
            synonyms: #hooks::SYNONYMS,
            has_custom_order: #has_custom_order,
            has_text_order: #has_text_order,
            form: #form,
            default: || #default,
        }
    })
}

fn format(Field { ty, .. }: &Field, write: Option<TokenStream>, read: Option<TokenStream>) -> TokenStream {
    let write = write.unwrap_or_else(|| quote!(__support::serde::Serialize::serialize));
    let read = read.unwrap_or_else(|| quote!(__support::serde::Deserialize::deserialize));
    quote! {
        struct __Format;

        impl __support::Format<#ty> for __Format {
            fn write<__S: __support::serde::Serializer>(__value: &#ty, __to: __S) -> ::core::result::Result<__S::Ok, __S::Error> {
                #write(__value, __to)
            }

            fn read<'de, __D: __support::serde::Deserializer<'de>>(__from: __D) -> ::core::result::Result<#ty, __D::Error> {
                #read(__from)
            }
        }
    }
}

/// The expression for the value that serde gives the field if it is absent.
fn default(input: &DeriveInput, Field { attrs, ident, ty, .. }: &Field) -> Option<TokenStream> {
    if let Some(function) = SerdeOptions::of(attrs).default() {
        return Some(quote!(::core::convert::identity::<#ty>(#function())));
    }
    let function = SerdeOptions::of(&input.attrs).default().filter(|_| input.generics.params.is_empty())?;
    Some(quote!(::core::convert::identity::<Self>(#function()).#ident))
}

/// Whether a type mentions `Self` or a parameter.
fn is_generic(tokens: TokenStream, generics: &Generics) -> bool {
    tokens.into_iter().any(|token| match token {
        TokenTree::Group(group) => is_generic(group.stream(), generics),
        TokenTree::Ident(name) => {
            name == "Self"
                || generics.type_params().any(|of| of.ident == name)
                || generics.const_params().any(|of| of.ident == name)
                || generics.lifetimes().any(|of| of.lifetime.ident == name)
        }
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    })
}
