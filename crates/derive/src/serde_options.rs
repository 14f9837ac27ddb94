//! The options in the `#[serde]` attributes of a struct or a field. Serde itself reports malformed ones.

use proc_macro2::TokenStream;
use quote::{ToTokens as _, quote};
use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprPath, LitStr, Meta, Token};

pub(crate) struct SerdeOptions(Vec<Meta>);

impl SerdeOptions {
    pub(crate) fn of(attributes: &[Attribute]) -> Self {
        let of_serde = attributes.iter().filter(|attribute| attribute.path().is_ident("serde"));
        let lists = of_serde
            .filter_map(|of| of.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok());
        Self(lists.flatten().collect())
    }

    pub(crate) fn has_any(&self, names: &[&str]) -> bool {
        self.0.iter().any(|option| names.iter().any(|name| option.path().is_ident(name)))
    }

    /// The values of all `alias` options.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = &Expr> {
        let aliases = self.0.iter().filter(|option| option.path().is_ident("alias"));
        aliases.filter_map(|option| Some(&option.require_name_value().ok()?.value))
    }

    /// The value of `name = "path"`.
    fn path(&self, name: &str) -> Option<TokenStream> {
        let option = self.0.iter().find(|option| option.path().is_ident(name))?.require_name_value().ok()?;
        let path: ExprPath = syn::parse2::<LitStr>(option.value.to_token_stream()).ok()?.parse().ok()?;
        Some(path.into_token_stream())
    }

    /// The function that replaces the type's `Serialize`.
    pub(crate) fn serializer(&self) -> Option<TokenStream> {
        self.path("serialize_with").or_else(|| self.path("with").map(|module| quote!(#module::serialize)))
    }

    /// The function that replaces the type's `Deserialize`.
    pub(crate) fn deserializer(&self) -> Option<TokenStream> {
        self.path("deserialize_with").or_else(|| self.path("with").map(|module| quote!(#module::deserialize)))
    }

    /// The function that returns the default.
    pub(crate) fn default(&self) -> Option<TokenStream> {
        self.path("default")
            .or_else(|| self.has_any(&["default"]).then(|| quote!(::core::default::Default::default)))
    }
}
