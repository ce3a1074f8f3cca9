//! Renders a report. Any text in it may come from a client, so each format escapes all of it.

mod html;
mod plot;
mod summary;
mod text;

pub use html::to_html;
pub use text::to_text;

use crate::report::Report;

/// Renders a report as JSON in ASCII, so that no name can command a terminal.
pub fn to_json(report: &Report) -> String {
    let mut ascii = String::new();
    for unit in serde_json::to_string_pretty(report).expect("its maps have string keys").encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => ascii.push(byte.into()),
            _ => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii + "\n"
}
