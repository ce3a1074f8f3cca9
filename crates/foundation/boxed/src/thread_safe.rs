//! The expansion of `#[derive(ThreadSafe)]`.

use proc_macro::TokenStream;
use quote::quote;
use syn::{ItemStruct, parse_macro_input};

pub(crate) fn expand(item: TokenStream) -> TokenStream {
    let ItemStruct { ident, fields, .. } = parse_macro_input!(item);
    let members = fields.members();
    let proof = quote! {
        const _: fn(&#ident) = |value| {
            fn is_thread_safe<T: Send + Sync>(_: &T) {}
            #(is_thread_safe(&value.#members);)*
        };
        // SAFETY: the function above compiles only if every field is `Send` and `Sync`.
        unsafe impl Send for #ident {}
        // SAFETY: as above.
        unsafe impl Sync for #ident {}
    };
    proof.into()
}
