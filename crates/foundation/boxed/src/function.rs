//! The expansion of `#[boxed::future]`.

use proc_macro::TokenStream;
use quote::{ToTokens as _, format_ident, quote};
use syn::{
    FnArg, ItemFn, Lifetime, Pat, Receiver, ReceiverKind, ReturnType, Signature, TypeReference, parse_macro_input,
    parse_quote,
    visit_mut::{self, VisitMut},
};

pub(crate) fn expand(item: TokenStream) -> TokenStream {
    let is_associated =
        item.to_string().split(|c: char| !c.is_alphanumeric()).any(|word| matches!(word, "self" | "Self"));
    let ItemFn { attrs, vis, sig, block, .. } = parse_macro_input!(item);
    let (body_name, boxed_name) = (format_ident!("{}_body", sig.ident), format_ident!("{}_boxed", sig.ident));
    let body = Signature { ident: body_name.clone(), ..sig.clone() };

    let mut outer = sig;
    let arguments: Vec<_> = outer.inputs.iter_mut().enumerate().map(name_argument).collect();

    let mut boxed = Signature { ident: boxed_name.clone(), asyncness: None, ..outer.clone() };
    boxed.output = match &outer.output {
        ReturnType::Default => boxed_output(&quote!(())),
        ReturnType::Type(_, output) => boxed_output(output),
    };
    NameLifetimes.visit_signature_mut(&mut boxed);
    boxed.generics.lifetimes_mut().for_each(|named| named.bounds.push(parse_quote!('call)));
    boxed.generics.params.insert(0, parse_quote!('call));

    let path = is_associated.then(|| quote!(Self::));
    let parts = quote! {
        #body #block
        #[inline(never)]
        #boxed { Box::pin(#path #body_name(#(#arguments),*)) }
    };
    let (beside, inside) = if is_associated { (Some(parts), None) } else { (None, Some(parts)) };
    quote!(#(#attrs)* #vis #outer { #inside #path #boxed_name(#(#arguments),*).await } #beside).into()
}

fn boxed_output(output: &impl quote::ToTokens) -> ReturnType {
    parse_quote!(-> ::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'call>>)
}

/// Reduces a parameter's pattern to a name, and returns that.
pub(crate) fn name_argument((index, parameter): (usize, &mut FnArg)) -> impl quote::ToTokens + use<> {
    match parameter {
        FnArg::Receiver(receiver) => {
            receiver.mutability = None;
            receiver.self_token.to_token_stream()
        }
        FnArg::Typed(typed) => {
            let name =
                if let Pat::Ident(it) = &*typed.pat { it.ident.clone() } else { format_ident!("argument{index}") };
            *typed.pat = parse_quote!(#name);
            name.to_token_stream()
        }
    }
}

/// Replaces elided lifetimes with `'call`.
struct NameLifetimes;

impl VisitMut for NameLifetimes {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| parse_quote!('call));
        }
        visit_mut::visit_receiver_mut(self, receiver);
    }

    // What is behind a reference outlives it anyway, and may be invariant.
    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('call));
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('call);
        }
    }
}
