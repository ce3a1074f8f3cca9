//! The expansion of `#[boxed::async_trait]`.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{ImplItem, ImplItemFn, ItemImpl, parse_quote};

use crate::function::name_argument;

/// Takes an implementation that async-trait has expanded, and adds an inherent one with the bodies of its async methods.
pub(crate) fn move_bodies(mut implementation: ItemImpl) -> TokenStream {
    let name = implementation.trait_.as_ref().and_then(|(_, path, _)| path.segments.last());
    let prefix = name.map(|it| it.ident.to_string().to_lowercase()).unwrap_or_default();
    let bodies: Vec<_> = (implementation.items.iter_mut())
        .filter_map(|item| match item {
            ImplItem::Fn(method) if is_async(method) => Some(move_body(method, &prefix)),
            _ => None,
        })
        .collect();
    let ItemImpl { generics, self_ty, .. } = &implementation;
    let bounds = &generics.where_clause;
    quote!(#implementation impl #generics #self_ty #bounds { #(#bodies)* }).into()
}

fn is_async(method: &ImplItemFn) -> bool {
    method.sig.generics.lifetimes().any(|it| it.lifetime.ident == "async_trait")
}

/// Returns a copy of the method without bounds, and makes the method call it.
fn move_body(method: &mut ImplItemFn, prefix: &str) -> ImplItemFn {
    let mut body = method.clone();
    let name = format_ident!("{prefix}_{}_body", method.sig.ident);
    body.sig.ident = name.clone();
    body.sig.generics.where_clause = None;
    // The type of this parameter implies the bounds, and implied ones do not keep proofs from being shared.
    let lifetimes = method.sig.generics.lifetimes().map(|it| &it.lifetime);
    body.sig.inputs.push(parse_quote!(_: ::std::marker::PhantomData<&'async_trait (Self, #(&#lifetimes (),)*)>));
    body.attrs.push(parse_quote!(#[allow(clippy::too_many_arguments, clippy::ptr_arg, clippy::wrong_self_convention)]));

    let arguments: Vec<_> = method.sig.inputs.iter_mut().enumerate().map(name_argument).collect();
    method.block = parse_quote!({ Self::#name(#(#arguments,)* ::std::marker::PhantomData) });
    body
}
