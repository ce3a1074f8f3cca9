//! Reads configuration files, and warns of what has no effect in them.

/// Returns the OS error message without its code.
pub fn plain_io_error(error: &std::io::Error) -> String {
    let text = error.to_string();
    text.split_once(" (os error").map_or(text.clone(), |(plain, _)| plain.to_owned())
}
