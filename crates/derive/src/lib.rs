//! Mnemon's derive macros. Programs use `Record` through the `mnemon` crate.

mod declared_field;
mod record;
mod serde_options;
mod thread_safe;

use proc_macro::TokenStream;
use syn::Error;

/// Implements `TypedRecord` for a struct, and adds a `Field` constant for each of its stored fields.
#[proc_macro_derive(Record, attributes(key, index, unique, custom_ord, text_ord))]
pub fn derive_record(input: TokenStream) -> TokenStream {
    syn::parse(input)
        .and_then(|input| record::expand(&input))
        .unwrap_or_else(Error::into_compile_error)
        .into()
}

/// Checks once that a struct is `Send` and `Sync`, which shortens the build of everything that uses it.
///
/// Without an explicit implementation, the compiler visits every type that the struct can reach, and repeats this for
/// many of the futures that hold it. For the hubs of a node, such as the catalog, that took a quarter of the time to
/// compile `mnemon-table`. Small types gain nothing.
///
/// ```
/// #[derive(mnemon_derive::ThreadSafe)]
/// struct Hub(std::sync::Mutex<u8>, std::sync::Weak<Hub>);
/// ```
///
/// A field that is not `Sync`, or not `Send`, is an error:
///
/// ```compile_fail,E0277
/// #[derive(mnemon_derive::ThreadSafe)]
/// struct Hub(std::cell::Cell<u8>, std::sync::Weak<Hub>);
/// ```
///
/// ```compile_fail,E0277
/// #[derive(mnemon_derive::ThreadSafe)]
/// struct Hub(std::sync::MutexGuard<'static, u8>, std::sync::Weak<Hub>);
/// ```
#[proc_macro_derive(ThreadSafe)]
pub fn derive_thread_safe(input: TokenStream) -> TokenStream {
    syn::parse(input)
        .and_then(|input| thread_safe::expand(&input))
        .unwrap_or_else(Error::into_compile_error)
        .into()
}
