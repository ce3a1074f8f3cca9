//! The symbolizer's memory.

/// Makes a profile, and then frees the symbol tables and debug information that were mapped and parsed to name its
/// functions. The symbolizer would keep them until the process ends; reading them again takes a moment.
pub(crate) fn released_after<T>(profile: impl FnOnce() -> T) -> T {
    let made = profile();
    backtrace::clear_symbol_cache();
    made
}
