//! Splits a YAML stream into its documents.

/// The unexpected content that follows a document separator.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid Yaml document separator: {0}")]
pub struct SeparatorError(pub String);

/// Splits a file into its documents, each with the number of lines before it. Differs: upstream refuses a document that
/// has only comments.
///
/// # Errors
/// A separator is followed by more than a comment.
pub fn documents(text: &str) -> Result<Vec<(usize, &str)>, SeparatorError> {
    let (mut documents, mut start, mut at) = (Vec::new(), None, 0);
    for (number, line) in text.split_inclusive('\n').chain(["---"]).enumerate() {
        // Concatenated files may each begin with a byte order mark.
        let content = line.trim_start_matches('\u{feff}');
        if let Some(rest) = content.strip_prefix("---").map(str::trim_ascii) {
            if !rest.is_empty() && !rest.starts_with('#') {
                return Err(SeparatorError(rest.to_owned()));
            }
            documents.extend(start.take().map(|(number, start)| (number, text[start..at].trim_ascii())));
        } else if !matches!(content.trim_ascii(), "" | "...") && !content.trim_ascii().starts_with(['#', '%']) {
            start.get_or_insert((number, at));
        }
        at += line.len();
    }
    Ok(documents)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_told_apart_by_lines_of_three_dashes() {
        let check = |text: &str, expect: Result<&[(usize, &str)], &str>| {
            assert_eq!(
                documents(text),
                expect.map(<[_]>::to_vec).map_err(|rest| SeparatorError(rest.to_owned())),
                "{text:?}"
            );
        };
        check("", Ok(&[]));
        check("a: 1\n", Ok(&[(0, "a: 1")]));
        check("a: 1\n---\nb: 2", Ok(&[(0, "a: 1"), (2, "b: 2")]));
        check("a: 1\n--- # next\n\n---\nb: |\n  ---\n", Ok(&[(0, "a: 1"), (4, "b: |\n  ---")]));
        check("# title\n%YAML 1.1\n---\n# about a\na: 1\n---\n# b: 2\n", Ok(&[(4, "a: 1")]));
        check("a: 1\n---b\n", Err("b"));
    }
}
