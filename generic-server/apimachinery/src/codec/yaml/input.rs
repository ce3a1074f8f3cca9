//! The parser and its input, set up to accept what go-yaml accepts.

use std::borrow::Cow;

use granit_parser::{
    BorrowedInput, ErrorKind, Input, Parser, StrInput,
    input::{SkipTabs, WhitespaceResult},
};

use super::YamlError;
use crate::{codec::text, json::max_depth};

/// Returns the input as a string if all its characters are allowed in YAML. It is UTF-8, or UTF-16 after a byte order
/// mark.
pub(super) fn source(bytes: &[u8]) -> Result<Cow<'_, str>, YamlError> {
    let text = match text::utf16(bytes) {
        Some(text) => Cow::Owned(text.map_err(|_| YamlError::new("incomplete UTF-16 character"))?),
        None => Cow::Borrowed(std::str::from_utf8(bytes).map_err(|e| match bytes[e.valid_up_to()] {
            0x80..0xc0 | 0xf8.. => YamlError::new("invalid leading UTF-8 octet"),
            _ if e.error_len().is_none() => YamlError::new("incomplete UTF-8 octet sequence"),
            _ => YamlError::new("invalid trailing UTF-8 octet"),
        })?),
    };
    let refused = |c: char| match c {
        '\t' | '\n' | '\r' | ' '..='~' | '\u{85}' | '\u{feff}' => false,
        c => c < '\u{a0}' || matches!(c, '\u{fffe}' | '\u{ffff}'),
    };
    match text.find(refused) {
        Some(at) => Err(YamlError::new("control characters are not allowed").at(1 + text[..at].matches('\n').count())),
        None => Ok(text),
    }
}

pub(super) fn parser(source: &str) -> Parser<'_, Lenient<'_>> {
    let options = granit_parser::options! {
        emit_comments: false,
        emit_unresolved_aliases: true,
        block_scalar_eof_without_line_feed: true,
        bom_inside_document_as_content: true,
        flow_nesting_limit: max_depth(),
        block_nesting_limit: max_depth(),
    };
    Parser::with_options(Lenient(StrInput::new(source)), options)
}

/// A text in which a comment may touch the token before it (`"a"# comment`), which YAML 1.2 forbids.
pub(super) struct Lenient<'a>(StrInput<'a>);

/// Forwards methods to the string's own, which are faster than the trait's defaults.
macro_rules! forward {
    ($(fn $name:ident(&self $(, $argument:ident: $type:ty)*) -> $result:ty;)*) => {
        $(#[inline] fn $name(&self $(, $argument: $type)*) -> $result { self.0.$name($($argument),*) })*
    };
    ($(fn $name:ident(&mut self $(, $argument:ident: $type:ty)*) $(-> $result:ty)?;)*) => {
        $(#[inline] fn $name(&mut self $(, $argument: $type)*) $(-> $result)? { self.0.$name($($argument),*) })*
    };
}

impl Input for Lenient<'_> {
    #[inline]
    fn skip_ws_to_eol_blanks(&mut self, skip_tabs: SkipTabs) -> (usize, WhitespaceResult) {
        let (count, found) = self.0.skip_ws_to_eol_blanks(skip_tabs);
        (count, if count == 0 && self.0.peek() == '#' { WhitespaceResult::new(false, true) } else { found })
    }

    forward! {
        fn buflen(&self) -> usize;
        fn bufmaxlen(&self) -> usize;
        fn peek(&self) -> char;
        fn peek_nth(&self, n: usize) -> char;
        fn byte_offset(&self) -> Option<usize>;
        fn slice_bytes(&self, start: usize, end: usize) -> Option<&str>;
        fn next_2_are(&self, a: char, b: char) -> bool;
        fn next_3_are(&self, a: char, b: char, c: char) -> bool;
        fn next_is_document_indicator(&self) -> bool;
        fn next_is_document_start(&self) -> bool;
        fn next_is_document_end(&self) -> bool;
        fn next_is_blank_or_break(&self) -> bool;
        fn next_is_blank_or_breakz(&self) -> bool;
        fn next_is_blank(&self) -> bool;
        fn next_is_break(&self) -> bool;
        fn next_is_breakz(&self) -> bool;
        fn next_is_z(&self) -> bool;
        fn next_is_flow(&self) -> bool;
        fn next_is_digit(&self) -> bool;
        fn next_is_alpha(&self) -> bool;
    }

    forward! {
        fn lookahead(&mut self, count: usize);
        fn raw_read_ch(&mut self) -> char;
        fn raw_read_non_breakz_ch(&mut self) -> Option<char>;
        fn skip(&mut self);
        fn skip_n(&mut self, count: usize);
        fn skip_ws_to_eol(&mut self, skip_tabs: SkipTabs) -> (usize, Result<WhitespaceResult, ErrorKind>);
        fn skip_while_non_breakz(&mut self) -> usize;
        fn skip_while_blank(&mut self) -> usize;
        fn fetch_while_is_alpha(&mut self, out: &mut String) -> usize;
        fn fetch_while_is_yaml_non_space(&mut self, out: &mut String) -> usize;
        fn fetch_block_scalar_line(&mut self, out: &mut String) -> usize;
        fn take_quoted_scalar_ascii_chunk(&mut self, single: bool) -> &str;
        fn take_quoted_scalar_chunk(&mut self, single: bool) -> (&str, usize);
        fn fetch_plain_scalar_chunk(&mut self, out: &mut String, count: usize, in_flow: bool) -> (bool, usize);
        fn skip_plain_scalar_chunk(&mut self, count: usize, in_flow: bool) -> (bool, usize);
    }
}

impl<'a> BorrowedInput<'a> for Lenient<'a> {
    #[inline]
    fn slice_borrowed(&self, start: usize, end: usize) -> Option<&'a str> {
        self.0.slice_borrowed(start, end)
    }
}
