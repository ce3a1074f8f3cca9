//! The form in which earlier releases record flags: those that differ from their defaults, as `/flagz` shows them. It
//! loses quotes and repetitions, so it is read only where there is nothing better.

use std::{collections::BTreeMap, path::PathBuf};

use ::flags::{Parsed, ValueKind};

use crate::flags::{self, FLAGS};

/// Returns the flags in this form.
pub(super) fn of(flags: &Parsed) -> BTreeMap<String, String> {
    let mut shown = changed(&flags.all());
    if let Some(text) = shown.get_mut("tls-sni-cert-key") {
        // `/flagz` omits the server names.
        let pairs = flags.pairs("tls-sni-cert-key").into_iter();
        let pairs = pairs.map(|pair| format!("{},{}:{}", pair.certificate, pair.key, pair.names.join(",")));
        *text = pairs.collect::<Vec<_>>().join(";");
    }
    shown
}

/// Leaves out the defaults.
pub(crate) fn changed(all: &BTreeMap<&'static str, String>) -> BTreeMap<String, String> {
    let defaults = flags::parse_all([], &[], 0).all();
    let changed = all.iter().filter(|(flag, value)| defaults.get(*flag) != Some(*value));
    changed.map(|(flag, value)| ((*flag).to_owned(), value.clone())).collect()
}

/// Returns the values to pass for a flag, given how it was shown and where its files are.
pub(crate) fn values(flag: &str, shown: &str, files: &[PathBuf]) -> Vec<String> {
    let kind = FLAGS.iter().find(|known| known.name == flag).map(|known| known.kind);
    let items = shown.strip_prefix('[').and_then(|list| list.strip_suffix(']')).unwrap_or(shown);
    let paths: Vec<_> = files.iter().map(|path| path.display().to_string()).collect();
    match kind {
        Some(ValueKind::NamedCertKey) if paths.len() == 2 * items.split(';').count() => {
            let names = items.split(';').map(|pair| pair.split_once(':').map_or("", |(_, names)| names));
            let pairs = paths.chunks(2).zip(names).map(|(files, names)| format!("{}:{names}", files.join(",")));
            pairs.map(|pair| pair.trim_end_matches(':').to_owned()).collect()
        }
        Some(ValueKind::NamedCertKey) => items.split(';').map(str::to_owned).collect(),
        _ if flag == "cert-dir" && !files.is_empty() => vec![files[0].with_file_name("").display().to_string()],
        _ if !paths.is_empty() => paths,
        Some(ValueKind::StringArray | ValueKind::Claims) => items.split(',').map(str::to_owned).collect(),
        Some(ValueKind::Strings | ValueKind::Int32Slice) => vec![items.to_owned()],
        _ => vec![shown.to_owned()],
    }
}
