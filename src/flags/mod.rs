//! Command-line flags: a declarative table, a pflag-compatible parser, and generated help.

mod go;
mod help;
mod parse;
mod suggest;
mod table;
mod value;
mod wrap;

pub(crate) use help::{entry, help, sections};
pub(crate) use parse::{FlagError, Parsed, parse, parse_all};
pub(crate) use suggest::similar;
pub(crate) use table::{FLAGS, Flag};
pub(crate) use value::ValueKind;
pub(crate) use wrap::{width, wrap};

#[cfg(test)]
mod tests {
    use super::{table::Section, *};

    /// The flags of kube-apiserver v1.36.2: section, flag, type, default.
    const UPSTREAM: &str = include_str!("upstream.tsv");

    #[test]
    fn the_table_has_every_flag_of_upstream_with_its_type_and_default() {
        let ours: Vec<_> =
            FLAGS.iter().filter(|flag| !matches!(flag.section, Section::Ours | Section::Deprecated)).collect();
        let theirs: Vec<_> = UPSTREAM.lines().skip(1).collect();
        assert_eq!(ours.len(), theirs.len());
        for (flag, line) in ours.iter().zip(theirs) {
            let mut columns = line.split('\t');
            let mut next = || columns.next().unwrap_or_default();
            assert_eq!(flag.section.title(), next(), "{line}");
            assert_eq!(flag.name, next(), "{line}");
            assert_eq!(flag.kind.label(), next(), "{line}");
            assert_eq!(flag.default, next().trim_matches('"'), "{line}");
        }
    }

    #[test]
    fn every_default_is_a_value_of_its_kind() {
        for flag in FLAGS {
            flag.kind.default_value(flag.default).expect(flag.name);
        }
    }
}
