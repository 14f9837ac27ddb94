//! The `ThreadSafe` derive macro.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Data, DeriveInput, Error, Result};

pub(crate) fn expand(DeriveInput { ident, generics, data, .. }: &DeriveInput) -> Result<TokenStream> {
    let (Data::Struct(data), true) = (data, generics.params.is_empty()) else {
        return Err(Error::new_spanned(ident, "`ThreadSafe` needs a struct without generic parameters"));
    };
    let fields = data.fields.iter().map(|field| &field.ty);
    // SAFETY: the constant compiles only if every field is `Send` and `Sync`. That is the rule by which the compiler
    // implements both traits itself. It also assumes them for the struct while it checks a field that refers back to it.
    Ok(quote! {
        const _: () = {
            const fn is_thread_safe<T: ?Sized + ::core::marker::Send + ::core::marker::Sync>() {}
            #(is_thread_safe::<#fields>();)*
        };
        unsafe impl ::core::marker::Send for #ident {}
        unsafe impl ::core::marker::Sync for #ident {}
    })
}
