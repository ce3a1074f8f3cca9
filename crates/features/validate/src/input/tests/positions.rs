//! Generated documents, whose writer notes where it puts every key and value.

use proptest::prelude::*;

use super::*;

const KEYS: &[&str] = &["a", "app.kubernetes.io/name", "é😀", "x[0]", "a]b", ".hidden", "a b"];
const SCALARS: &[&str] = &["1", "true", "\"a: {b}\"", "\"é😀\"", "\"# \\\" \\t\"", "null"];
const YAML_SCALARS: &[&str] = &["plain é", "'it''s'", "0x1F", "~"];

#[derive(Clone, Copy, PartialEq)]
enum Style {
    Block,
    Flow,
    Json,
}

/// A finding about the last document, and where it belongs.
struct Fault(Finding, Position);

struct Writer {
    /// What decides each choice. Once they run out, the document ends.
    choices: std::vec::IntoIter<u8>,
    text: String,
    keys: usize,
    faults: Vec<Fault>,
    duplicates: Vec<Position>,
}

impl Writer {
    fn choose(&mut self, among: usize) -> usize {
        usize::from(self.choices.next().unwrap_or(0)) % among
    }

    fn pick(&mut self, from: &[&'static str]) -> &'static str {
        from[self.choose(from.len())]
    }

    /// Writes a text, and returns where it begins.
    fn put(&mut self, text: &str) -> Position {
        let line = self.text.rsplit('\n').next().unwrap();
        let at = Position { line: 1 + self.text.matches('\n').count(), column: 1 + line.chars().count() };
        self.text.push_str(text);
        at
    }

    fn plant(&mut self, rule: Rule, field: &str, at: Position) {
        self.faults.push(Fault(finding(rule, field, &self.faults.len().to_string()), at));
    }

    fn line(&mut self, indent: usize) {
        let end = self.pick(&["\n", "\n", " # é: [\n", "\n\n", "\n# a\n"]);
        self.put(&format!("{end}{}", " ".repeat(indent)));
    }

    /// Writes what may stand between the parts of a flow collection.
    fn space(&mut self, indent: usize) {
        let space = self.pick(&["", " ", "\n", "\n\t"]);
        self.put(&space.replace('\n', &format!("\n{}", " ".repeat(indent))));
    }

    fn key(&mut self, name: &str, style: Style) -> Position {
        let is_plain = style != Style::Json && !name.contains(['[', ']']) && self.choose(2) == 0;
        self.put(&if is_plain { format!("{name}:") } else { format!("\"{name}\":") })
    }

    /// Writes a value after its key or dash. A finding about a collection belongs at its key, if it has one.
    fn value(&mut self, path: &str, key: Option<Position>, mut style: Style, indent: usize) {
        let shape = if indent > 12 { 0 } else { self.choose(4) };
        if shape < 2 {
            let scalar = if style == Style::Json || shape == 0 { self.pick(SCALARS) } else { self.pick(YAML_SCALARS) };
            self.put(" ");
            if style == Style::Block && key.is_some() && self.choose(5) == 0 {
                self.put(&format!("|\n{}", " ".repeat(indent + 1)));
            }
            let at = self.put(scalar);
            self.plant(Rule::Validation, path, at);
            if style == Style::Block {
                self.put("\n");
            }
            return;
        }
        if style == Style::Block && self.choose(3) == 0 {
            style = Style::Flow;
        }
        let indent = if style == Style::Block && key.is_some() {
            let indent = indent + 1 + self.choose(4);
            self.line(indent);
            indent
        } else {
            self.put(" ");
            indent + 2
        };
        let start = self.put("");
        if shape == 2 {
            self.mapping(path, &[], style, indent)
        } else {
            self.list(path, style, indent)
        }
        if let Some(at) = key.or((shape == 2 || style != Style::Block).then_some(start)) {
            self.plant(Rule::Validation, &format!("{path}.missing[3].field"), at);
        }
    }

    fn separate(&mut self, style: Style, indent: usize) {
        if style == Style::Block {
            self.put("\n");
            self.line(indent);
        } else {
            self.put(",");
            self.space(indent);
        }
    }

    fn list(&mut self, path: &str, style: Style, indent: usize) {
        let (open, dash, close) = if style == Style::Block { ("", "-", "") } else { ("[", "", "]") };
        self.put(open);
        for i in 0..=self.choose(3) {
            if i > 0 {
                self.separate(style, indent);
            }
            self.put(dash);
            self.value(&format!("{path}[{i}]"), None, style, indent);
        }
        self.put(close);
    }

    fn mapping(&mut self, path: &str, fixed: &[&str], style: Style, indent: usize) {
        let (open, close) = if style == Style::Block { ("", "") } else { ("{", "}") };
        self.put(open);
        for name in fixed {
            self.key(name, style);
            self.put(" \"v1\"");
            self.separate(style, indent);
        }
        for i in 0..=self.choose(3) {
            if i > 0 {
                self.separate(style, indent);
            }
            self.keys += 1;
            let name = format!("{}_{}", self.pick(KEYS), self.keys);
            let is_duplicate = self.choose(8) == 7;
            if is_duplicate {
                self.key(&name, style);
                self.put(" 0");
                self.separate(style, indent);
            }
            let at = self.key(&name, style);
            self.duplicates.extend(is_duplicate.then_some(at));
            let path = if self.choose(2) == 0 { format!("{path}.{name}") } else { format!("{path}[{name}]") };
            self.plant(Rule::UnknownField, &path, at);
            self.value(&path, Some(at), style, indent);
        }
        self.put(close);
    }

    /// Writes a file whose last object is the generated one.
    fn file(&mut self) {
        let style = [Style::Block, Style::Block, Style::Flow, Style::Json][self.choose(4)];
        let other = r#"{"apiVersion": "é", "kind": "A"}"#;
        let before = self.pick(&["", "---\n", "# é\n\n---\napiVersion: v1\nkind: A\n--- # b\n", "a: [\n---\n"]);
        self.put(before);
        let (open, close, indent) = match (self.choose(3), style) {
            (1, Style::Block) => (format!("apiVersion: v1\nkind: List\nitems:\n- {other}\n- "), "", 2),
            (1, _) => (format!(r#"{{"apiVersion": "v1", "kind": "List", "items": [{other}, "#), "]}", 0),
            (2, Style::Json) => (format!("{other}{}", self.pick(&["", "\n"])), "", 0),
            _ => (String::new(), "", 0),
        };
        self.put(&open);
        let start = self.put("");
        self.plant(Rule::Validation, "metadata.name", start);
        self.mapping("", &["apiVersion", "kind"], style, indent);
        self.put(close);
    }
}

fn encoded(text: &str, line_end: &str, encoding: usize) -> Vec<u8> {
    let text = text.replace('\n', line_end);
    let marked = format!("\u{feff}{text}");
    match encoding {
        0 => text.into_bytes(),
        1 => marked.into_bytes(),
        2 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        _ => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    }
}

fn written(choices: Vec<u8>) -> Writer {
    let (choices, text) = (choices.into_iter(), String::new());
    let mut writer = Writer { choices, text, keys: 0, faults: Vec::new(), duplicates: Vec::new() };
    writer.file();
    writer
}

/// Compares the places that are found in a file with those that the writer noted.
fn compare(Writer { text, faults, duplicates, .. }: &Writer, file: &[u8]) -> Result<(), TestCaseError> {
    let mut reader = Reader::default();
    let findings: Vec<Finding> = faults.iter().map(|fault| fault.0.clone()).collect();
    let outcomes = judged(reader.read_bytes("a", file).unwrap(), &findings);
    let located = Locator::new(&reader, &outcomes).locate(outcomes.last().unwrap());

    let (own, planted): (Vec<_>, Vec<_>) = located.iter().partition(|found| found.finding.offset.is_some());
    let own = own.iter().filter(|found| !found.message.starts_with("kubectl cannot read"));
    let own: Vec<Position> = own.map(|found| found.position.unwrap()).collect();
    prop_assert_eq!(&own, duplicates, "\n{}", text);
    prop_assert_eq!(planted.len(), faults.len(), "\n{}", text);
    for found in planted {
        let at = faults[found.message.parse::<usize>().unwrap()].1;
        prop_assert_eq!(found.position, Some(at), "{}\n{}", found.field, text);
        let written: String = text.lines().nth(at.line - 1).unwrap().chars().skip(at.column - 1).collect();
        let marked = &found.excerpt.as_ref().unwrap().marked;
        prop_assert!(!marked.is_empty() && written.starts_with(marked), "{:?}\n{}", marked, text);
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn findings_are_where_they_were_planted(
        choices in prop::collection::vec(any::<u8>(), 0..150),
        line_end in prop::sample::select(&["\n", "\r\n", "\r"][..]),
        encoding in 0..4_usize,
    ) {
        let writer = written(choices);
        compare(&writer, &encoded(&writer.text, line_end, encoding))?;
    }
}

#[test]
fn the_comparison_notices_a_shift() {
    let writer = written(Vec::new());
    assert!(compare(&writer, writer.text.as_bytes()).is_ok());
    for shifted in [format!("\n{}", writer.text), writer.text.replace(" 1", "  1")] {
        assert!(compare(&writer, shifted.as_bytes()).is_err(), "{shifted}");
    }
}
