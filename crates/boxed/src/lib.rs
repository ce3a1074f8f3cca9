//! Macros that box futures, so that the compiler does its work on each of them once.

mod function;

use proc_macro::TokenStream;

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
