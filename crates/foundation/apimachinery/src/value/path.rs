//! Field paths as Kubernetes writes them: `spec.containers[0].ports[http].name`.

use std::fmt;

use super::Str;

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Segment {
    /// `.name`
    Field(Str),
    /// `[3]`
    Index(usize),
    /// `[key]`
    Key(Str),
}

/// A field path, kept as a linked list on the stack during traversal. Creating a child is free; the path is formatted
/// only for errors.
#[derive(Clone, Copy, Debug)]
pub struct Path<'a> {
    parent: Option<&'a Path<'a>>,
    step: Step<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Step<'a> {
    Root,
    Field(&'a str),
    Index(usize),
    Key(&'a str),
}

impl<'a> Path<'a> {
    /// The empty path.
    pub const ROOT: Path<'static> = Path { parent: None, step: Step::Root };

    /// Returns the path `self.name`.
    pub fn field(&'a self, name: &'a str) -> Path<'a> {
        Path { parent: Some(self), step: Step::Field(name) }
    }

    /// Returns the path `self[i]`.
    pub fn index(&'a self, i: usize) -> Path<'a> {
        Path { parent: Some(self), step: Step::Index(i) }
    }

    /// Returns the path `self[key]`.
    pub fn key(&'a self, key: &'a str) -> Path<'a> {
        Path { parent: Some(self), step: Step::Key(key) }
    }

    /// Returns whether this is the empty path.
    pub fn is_root(&self) -> bool {
        matches!(self.step, Step::Root)
    }

    /// Returns the owned segments, starting at the root.
    pub fn segments(&self) -> Vec<Segment> {
        let mut out = self.parent.map_or_else(Vec::new, Path::segments);
        match self.step {
            Step::Root => {}
            Step::Field(name) => out.push(Segment::Field(name.into())),
            Step::Index(i) => out.push(Segment::Index(i)),
            Step::Key(key) => out.push(Segment::Key(key.into())),
        }
        out
    }
}

impl fmt::Display for Path<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            parent.fmt(f)?;
        }
        match self.step {
            Step::Root => Ok(()),
            Step::Field(name) if self.parent.is_none_or(Path::is_root) => f.write_str(name),
            Step::Field(name) => write!(f, ".{name}"),
            Step::Index(i) => write!(f, "[{i}]"),
            Step::Key(key) => write!(f, "[{key}]"),
        }
    }
}

/// Formats a path for a message, cut off after 4 KiB. Otherwise each of many errors would copy one huge key.
pub(crate) fn clipped(path: impl fmt::Display) -> String {
    struct Clipped(String);
    impl fmt::Write for Clipped {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            let room = (4 << 10) - self.0.len();
            self.0.push_str(&text[..text.floor_char_boundary(room)]);
            if text.len() > room { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut out = Clipped(String::new());
    if fmt::write(&mut out, format_args!("{path}")).is_err() {
        out.0.push_str("...");
    }
    out.0
}

#[cfg(test)]
mod tests {
    use super::Path;

    #[test]
    fn long_paths_are_clipped() {
        let name = "€".repeat(5000);
        assert_eq!(super::clipped(Path::ROOT.field(&name).index(1)), "€".repeat(1365) + "...");
        assert_eq!(super::clipped(Path::ROOT.field("a").index(1)), "a[1]");
    }

    #[test]
    fn a_path_reads_like_upstreams() {
        let spec = Path::ROOT.field("spec");
        let containers = spec.field("containers");
        let first = containers.index(0);
        assert_eq!(first.field("name").to_string(), "spec.containers[0].name");
        assert_eq!(Path::ROOT.field("metadata").field("labels").key("a/b").to_string(), "metadata.labels[a/b]");
    }
}
