//! The parser and its input, set up to accept what go-yaml accepts.

use granit_parser::{
    BorrowedInput, ErrorKind, Input, Parser, StrInput,
    input::{SkipTabs, WhitespaceResult},
};

use crate::json::max_depth;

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

/// A text that answers the scanner's lookahead so that tokens end where they do in go-yaml, rather than in YAML 1.2.
pub(super) struct Lenient<'a>(StrInput<'a>);

impl Lenient<'_> {
    /// Returns whether the text read so far ends in an anchor or alias.
    fn is_after_anchor(&self) -> bool {
        let read = self.0.byte_offset().and_then(|end| self.0.slice_bytes(0, end)).unwrap_or_default().as_bytes();
        let before_name = read.iter().rposition(|byte| !byte.is_ascii_alphanumeric() && !matches!(byte, b'_' | b'-'));
        before_name.is_some_and(|at| at + 1 < read.len() && matches!(read[at], b'*' | b'&'))
    }

    /// Returns whether a colon and a flow indicator are next. Such a colon is part of a plain scalar (`[a:]`).
    fn is_at_final_colon(&self) -> bool {
        self.0.peek() == ':' && is_flow_indicator(self.0.peek_nth(1))
    }

    /// Extends a chunk of a plain scalar over a final colon.
    fn with_final_colon(&mut self, (ended, count): (bool, usize), out: Option<&mut String>) -> (bool, usize) {
        if !self.is_at_final_colon() {
            return (ended, count);
        }
        self.0.skip();
        if let Some(out) = out {
            out.push(':');
        }
        (ended, count + 1)
    }
}

fn is_flow_indicator(c: char) -> bool {
    matches!(c, ',' | '[' | ']' | '{' | '}')
}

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
    /// A comment may touch the token before it (`"a"# comment`).
    #[inline]
    fn skip_ws_to_eol_blanks(&mut self, skip_tabs: SkipTabs) -> (usize, WhitespaceResult) {
        let (count, found) = self.0.skip_ws_to_eol_blanks(skip_tabs);
        (count, if count == 0 && self.0.peek() == '#' { WhitespaceResult::new(false, true) } else { found })
    }

    /// The name of an anchor or alias ends at an indicator (`*name: value`). The scanner takes its tokens from `peek`.
    #[inline]
    fn look_ch(&mut self) -> char {
        match self.0.look_ch() {
            ':' | '?' | '%' | '@' | '`' if self.is_after_anchor() => ',',
            c => c,
        }
    }

    /// A lone dash is a scalar in a flow collection (`[-]`), and `\'` is an escape, whose scalar is reread.
    #[inline]
    fn peek_nth(&self, n: usize) -> char {
        match self.0.peek_nth(n) {
            '\'' if n == 1 && self.0.peek() == '\\' => '"',
            c if n == 1 && is_flow_indicator(c) && self.0.peek() == '-' => '_',
            c => c,
        }
    }

    #[inline]
    fn next_can_be_plain_scalar(&self, in_flow: bool) -> bool {
        self.0.next_can_be_plain_scalar(in_flow) || self.is_at_final_colon()
    }

    #[inline]
    fn fetch_plain_scalar_chunk(&mut self, out: &mut String, count: usize, in_flow: bool) -> (bool, usize) {
        let chunk = self.0.fetch_plain_scalar_chunk(out, count, in_flow);
        self.with_final_colon(chunk, Some(out))
    }

    #[inline]
    fn skip_plain_scalar_chunk(&mut self, count: usize, in_flow: bool) -> (bool, usize) {
        let chunk = self.0.skip_plain_scalar_chunk(count, in_flow);
        self.with_final_colon(chunk, None)
    }

    forward! {
        fn buflen(&self) -> usize;
        fn bufmaxlen(&self) -> usize;
        fn peek(&self) -> char;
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
    }
}

impl<'a> BorrowedInput<'a> for Lenient<'a> {
    #[inline]
    fn slice_borrowed(&self, start: usize, end: usize) -> Option<&'a str> {
        self.0.slice_borrowed(start, end)
    }
}
