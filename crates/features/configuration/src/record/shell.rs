//! Commands that an operator can paste.

use std::{ffi::OsStr, path::Path};

use generic_server::logging::escaped;

use super::Record;

/// Returns a server's arguments as one line for a shell.
pub fn command_line(record: &Record, data_dir: &Path) -> String {
    let data_dir = data_dir.to_string_lossy();
    let arguments = [("data-dir", &*data_dir)].into_iter().chain(record.arguments());
    arguments.map(|(flag, value)| shell_word(format!("--{flag}={value}"))).collect::<Vec<_>>().join(" ")
}

/// Quotes a word for a POSIX shell, if it needs that.
pub fn shell_word(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_=.,:/@+".contains(c);
    match word.to_str() {
        Some(text) if !text.is_empty() && text.chars().all(is_plain) => text.to_owned(),
        Some(text) if escaped(text) == text => format!("'{}'", text.replace('\'', r"'\''")),
        // Control characters must not reach the terminal, and a path need not be UTF-8.
        _ => format!("$'{}'", word.as_encoded_bytes().escape_ascii()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_command_has_every_flag() {
        let (old, new) = (Record::of_every_flag(Path::new("/old")), Path::new("/new 'data'"));
        let line = command_line(&old.moved(new, |_, _| None), new);
        assert_eq!(escaped(&line), line);
        let output = std::process::Command::new("bash").arg("-c").arg(format!(r"printf '%s\0' {line}")).output();
        let words = String::from_utf8(output.unwrap().stdout).unwrap();
        let started = crate::flags::parse(words.split('\0').map(Into::into)).unwrap();
        assert_eq!(Path::new(&started.text("data-dir")), new);
        assert_eq!(started.arguments().skip(1).collect::<Vec<_>>(), old.arguments().collect::<Vec<_>>());
    }
}
