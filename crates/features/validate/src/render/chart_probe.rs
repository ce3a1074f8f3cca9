//! The changes to the copy of a chart for a [`Probe`].

use std::{fs, io, path::Path};

use apimachinery::{Value, codec::yaml, json};

use super::{chart_copy::SCHEMA, excuse::Probe, helm::is_chart, values_schema};

/// Returns a file's content for a probe, if that may differ.
pub(super) fn edit(probe: Probe<'_>, name: &str, content: &[u8]) -> Option<Vec<u8>> {
    if name == SCHEMA {
        let mut schema = json::decode(content).unwrap_or_else(|_| Value::object());
        match probe {
            Probe::Demands => drop_required(&mut schema),
            Probe::SchemaOfStandIns => schema = values_schema::allowing_stand_ins(schema),
            Probe::SchemaOfGaps => schema = values_schema::allowing_gaps(schema),
            _ => schema = Value::object(),
        }
        return Some(json::encode_text(&schema).into_bytes());
    }
    let text = str::from_utf8(content).ok().filter(|text| text.contains("{{"))?;
    let functions: &[&str] = match probe {
        Probe::Demands | Probe::DemandsAndSchema => &["fail", "required"],
        Probe::ChecksOf(keys) if keys.iter().any(|key| text.contains(key)) => &["fail"],
        _ => return None,
    };
    let (mut edited, mut is_action) = (String::new(), false);
    let is_separator = |c: char| c.is_whitespace() || "{}(|)".contains(c);
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        // These take any arguments, and keep the columns of other errors.
        let harmless = match word {
            _ if !is_action || !functions.contains(&word) => word,
            "required" => "coalesce",
            _ => "list",
        };
        edited.extend([harmless, &piece[word.len()..]]);
        is_action = edited.ends_with("{{") || is_action && !edited.ends_with("}}");
    }
    Some(edited.into_bytes())
}

fn drop_required(schema: &mut Value) {
    if let Some(members) = schema.as_object_mut() {
        members.retain(|keyword, value| keyword != "required" || value.as_array().is_none());
        members.iter_mut().for_each(|(_, member)| drop_required(member));
    } else if let Some(items) = schema.as_array_mut() {
        items.iter_mut().for_each(drop_required);
    }
}

/// Keeps Helm from executing the templates of a copy, and removes its packaged dependencies.
pub(super) fn disable_templates(copy: &Path) -> io::Result<()> {
    for file in ["Chart.yaml", "requirements.yaml"].map(|name| copy.join(name)) {
        if !file.is_symlink()
            && let Ok(content) = fs::read(&file)
            && let Ok(mut about) = yaml::decode_first(&content)
            && about.value.remove_at(&["dependencies"]).is_some()
        {
            fs::write(file, json::encode_text(&about.value))?;
        }
    }
    for entry in fs::read_dir(copy.join("charts")).into_iter().flatten() {
        let path = entry?.path();
        if is_chart(&path) {
            disable_templates(&path)?;
        } else if path.is_file() {
            fs::remove_file(path)?;
        }
    }
    make_partials(&copy.join("templates"))
}

/// Helm only parses a template whose name begins with an underscore.
fn make_partials(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory).into_iter().flatten().collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name().display().to_string();
        if entry.file_type()?.is_dir() {
            make_partials(&entry.path())?;
        } else if !name.starts_with(['_', '.']) {
            fs::rename(entry.path(), directory.join(format!("_{name}")))?;
        }
    }
    Ok(())
}
