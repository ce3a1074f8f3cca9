//! Breaks help text into lines.

/// The line width if the environment sets none, and the range that it may set.
const DEFAULT_WIDTH: usize = 80;
const WIDTHS: (usize, usize) = (40, 100);

/// Returns the width of help text: `$COLUMNS` within readable limits, or 80.
pub fn width() -> usize {
    let columns = std::env::var("COLUMNS").ok().and_then(|columns| columns.parse::<usize>().ok());
    columns.map_or(DEFAULT_WIDTH, |columns| columns.clamp(WIDTHS.0, WIDTHS.1))
}

/// Fills lines of `width` columns with the words of `text`. The first line starts with `first`, and the others are
/// indented as far. A word that is too long has a line to itself.
pub fn wrap(first: &str, text: &str, width: usize) -> String {
    let indent = first.chars().count();
    let (mut lines, mut column) = (first.to_owned(), indent);
    for word in text.split_whitespace() {
        let length = word.chars().count();
        if column > indent && column + 1 + length > width {
            lines.push('\n');
            lines.push_str(&" ".repeat(indent));
            column = indent;
        } else if column > indent {
            lines.push(' ');
            column += 1;
        }
        lines.push_str(word);
        column += length;
    }
    lines + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_filled_and_indented() {
        assert_eq!(wrap("- ", "one two\nthree unbreakable x", 9), "- one two\n  three\n  unbreakable\n  x\n");
    }
}
