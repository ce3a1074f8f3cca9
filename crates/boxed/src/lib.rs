//! Macros that box futures, so that the compiler does its work on each of them once.

mod function;
mod methods;

use proc_macro::TokenStream;
use quote::quote;
use syn::parse_macro_input;

/// Runs the body of an `async fn` behind a `Box<dyn Future + Send>`. Its signature stays as it is.
///
/// The body is otherwise compiled in each crate that polls it, at that crate's optimization level, with all that it
/// awaits. Each proof that a caller's future is `Send` also visits all of that again. A boxed future ends both, for one
/// allocation in each call.
///
/// The function has no type parameters, and is no part of a trait's implementation.
///
/// ```
/// #[boxed::future]
/// async fn append(list: &mut Vec<&'static str>, (first, _): (&'static str, u8), text: &str) -> usize {
///     let large = [0_u8; 4096];
///     std::future::ready(()).await;
///     list.push(first);
///     large.len() + text.len()
/// }
///
/// use std::task::{Context, Poll, Waker};
/// let mut list = Vec::new();
/// let future = append(&mut list, ("a", 0), "bc");
/// assert!(size_of_val(&future) < 4096);
/// assert_eq!(Box::pin(future).as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(4098));
/// assert_eq!(list, ["a"]);
/// ```
#[proc_macro_attribute]
pub fn future(_: TokenStream, item: TokenStream) -> TokenStream {
    function::expand(item)
}

/// `async_trait::async_trait`, with implementations that compile faster. The crate must depend on async-trait too.
///
/// To prove that a future is `Send`, the compiler visits every type that it can reach. It shares the results only among
/// functions with the same bounds, and each method of an `async_trait` has bounds of its own. So this moves the body to
/// an inherent method that has none. An implementation for a type of another crate cannot have one, and uses the original.
///
/// ```
/// #[boxed::async_trait]
/// trait Append {
///     async fn append(&self, list: &mut Vec<&str>, pair: (&'static str, u8)) -> usize;
/// }
///
/// struct Twice<T>(T);
///
/// #[boxed::async_trait]
/// impl<T: Sync> Append for Twice<T> {
///     async fn append(&self, list: &mut Vec<&str>, (first, _): (&'static str, u8)) -> usize {
///         list.extend([first, first]);
///         list.len()
///     }
/// }
///
/// use std::task::{Context, Poll, Waker};
/// let mut list = vec!["a"];
/// let polled = Twice(0).append(&mut list, ("b", 0)).as_mut().poll(&mut Context::from_waker(Waker::noop()));
/// assert_eq!((polled, list), (Poll::Ready(3), vec!["a", "b", "b"]));
/// ```
#[proc_macro_attribute]
pub fn async_trait(_: TokenStream, item: TokenStream) -> TokenStream {
    let mut expanded = TokenStream::from(quote!(#[::async_trait::async_trait] #[::boxed::move_bodies]));
    expanded.extend(item);
    expanded
}

/// The step of [`macro@async_trait`] that follows the original macro.
#[doc(hidden)]
#[proc_macro_attribute]
pub fn move_bodies(_: TokenStream, item: TokenStream) -> TokenStream {
    match parse_macro_input!(item) {
        syn::Item::Impl(implementation) => methods::move_bodies(implementation),
        other => quote!(#other).into(),
    }
}
