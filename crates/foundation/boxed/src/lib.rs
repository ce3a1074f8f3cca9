//! Macros that shorten the build: the compiler does its work on a future, or on a large struct, only once.

mod function;
mod thread_safe;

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

/// Implements `Send` and `Sync` for a struct without parameters, after checking that each of its fields is both. It
/// allows nothing that the compiler would not have inferred.
///
/// The compiler proves that a future is `Send` by visiting every type that it can reach, and starts over for each
/// function with a lifetime bound, which is every method of an `async_trait`. A registry or a pipeline reaches
/// thousands of types. An explicit implementation ends the visit there.
///
/// ```
/// #[derive(boxed::ThreadSafe)]
/// struct Counter { name: String, count: std::sync::atomic::AtomicU64 }
/// ```
///
/// ```compile_fail,E0277
/// #[derive(boxed::ThreadSafe)]
/// struct Counter { name: String, count: std::cell::Cell<u64> }
/// ```
#[proc_macro_derive(ThreadSafe)]
pub fn thread_safe(item: TokenStream) -> TokenStream {
    thread_safe::expand(item)
}
