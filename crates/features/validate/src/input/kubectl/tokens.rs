//! Steps through a document's tokens by go-yaml's rules, which the server's parser cannot be set to follow.
//!
//! It finds only what that parser accepts and go-yaml does not. Other syntax errors are left to the parser.

use super::Obstacle;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

type Step = Result<(), (usize, Obstacle)>;

/// Returns the first obstacle in a document, with its offset.
pub(super) fn first_obstacle(text: &str) -> Option<(usize, Obstacle)> {
    let start = if text.as_bytes().starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
    let mut tokens = Tokens { text: text.as_bytes(), at: start, line: start, may_begin_key: true, ..Tokens::default() };
    tokens.document().err()
}

#[derive(Default)]
struct Tokens<'a> {
    text: &'a [u8],
    at: usize,
    /// The offset of the current line.
    line: usize,
    /// The columns of the open block collections.
    indents: Vec<usize>,
    /// For each open flow collection, the `key` outside of it.
    flow: Vec<Option<usize>>,
    /// The offset of the node that a colon would make a key.
    key: Option<usize>,
    /// Outside of flow collections, a tab is refused wherever a key may begin.
    may_begin_key: bool,
}

impl Tokens<'_> {
    fn document(&mut self) -> Step {
        let (mut has_marker, mut has_content) = (false, false);
        loop {
            self.space()?;
            let column = self.column();
            match self.rest() {
                [] => return Ok(()),
                [b'-', b'-', b'-', b'#', ..] if column == 0 => return self.refuse(Obstacle::TouchingComment),
                [b'-', b'-', b'-', ..] if column == 0 && !has_content && self.is_space(3) => {
                    self.indicator(3, false);
                    has_marker = true;
                }
                [b'%', ..] if column == 0 && !has_content && !has_marker => return self.refuse(Obstacle::Directive),
                [b'%', ..] if column == 0 => return Ok(()),
                _ if self.is_at_marker() && has_content => return Ok(()),
                // It ends an empty document, and kubectl ignores what follows.
                _ if self.is_at_marker() && has_marker => {
                    let marker = self.at;
                    self.indicator(3, false);
                    let is_last = self.space().is_err() || self.rest().is_empty();
                    return if is_last { Ok(()) } else { Err((marker, Obstacle::EndWithoutDocument)) };
                }
                _ if self.is_at_marker() => return self.refuse(Obstacle::EndWithoutDocument),
                _ => {
                    self.token()?;
                    has_content = true;
                }
            }
        }
    }

    /// Skips white space and comments.
    fn space(&mut self) -> Step {
        loop {
            match self.rest() {
                [b'\t', ..] if self.flow.is_empty() && self.may_begin_key => return self.refuse(Obstacle::Tab),
                [b'\n', ..] if self.flow.is_empty() => {
                    self.advance();
                    self.may_begin_key = true;
                    self.key = None;
                }
                [b' ' | b'\t' | b'\n', ..] => self.advance(),
                [b'#', ..] => self.skip_while(|byte| byte != b'\n'),
                _ => return Ok(()),
            }
        }
    }

    fn token(&mut self) -> Step {
        let (column, is_block) = (self.column(), self.flow.is_empty());
        while is_block && self.indents.pop_if(|indent| *indent > column).is_some() {}
        match self.text[self.at] {
            b'-' | b'?' if is_block && self.is_space(1) => {
                self.open_block(column);
                self.indicator(1, true);
            }
            b':' if is_block && self.is_space(1) => {
                let key = self.key;
                self.open_block(key.map_or(column, |key| key.saturating_sub(self.line)));
                self.indicator(1, key.is_none());
            }
            b':' if !is_block => match self.key {
                None if !self.is_space(1) => return self.refuse(Obstacle::LeadingColon),
                Some(key) if key < self.line => return self.refuse(Obstacle::DistantColon),
                _ => self.indicator(1, false),
            },
            // The server itself warns of a leading one.
            b'?' if !is_block => self.indicator(1, false),
            b',' if !is_block => self.indicator(1, true),
            b']' | b'}' if !is_block => {
                self.indicator(1, false);
                self.key = self.flow.pop().flatten();
            }
            b'|' | b'>' if is_block => return self.block_scalar(),
            _ => return self.node(),
        }
        Ok(())
    }

    /// Skips a token that may begin a key.
    fn node(&mut self) -> Step {
        if std::mem::take(&mut self.may_begin_key) {
            self.key = Some(self.at);
        }
        match self.text[self.at] {
            b'[' | b'{' => {
                self.flow.push(self.key);
                self.indicator(1, true);
            }
            b'&' | b'*' => return self.anchor(),
            b'!' => self.skip_while(|byte| !byte.is_ascii_whitespace()),
            quote @ (b'"' | b'\'') => return self.quoted(quote),
            _ if self.rest().starts_with(BYTE_ORDER_MARK) && self.column() == 0 => {
                return self.refuse(Obstacle::ByteOrderMark);
            }
            _ => return self.plain(),
        }
        Ok(())
    }

    fn anchor(&mut self) -> Step {
        let start = self.at;
        self.at += 1;
        self.skip_while(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-'));
        let ends_well = self.is_space(0) || b"?:,]}%@`".contains(&self.text[self.at]);
        if self.at > start + 1 && ends_well { Ok(()) } else { Err((start, Obstacle::AnchorName)) }
    }

    /// Skips a quoted scalar. One with `''` is skipped as two.
    fn quoted(&mut self, quote: u8) -> Step {
        self.at += 1;
        loop {
            match self.rest() {
                [] => return Ok(()),
                [first, ..] if *first == quote => break,
                _ if quote == b'\'' => {}
                [b'\\', b'/', ..] => return self.refuse(Obstacle::EscapedSlash),
                [b'\\', b'u', b'd' | b'D', b'8'..=b'9' | b'a'..=b'f' | b'A'..=b'F', ..] => {
                    return self.refuse(Obstacle::EscapedSurrogate);
                }
                [b'\\', _, ..] => self.at += 1,
                _ => {}
            }
            self.advance();
        }
        self.at += 1;
        Ok(())
    }

    /// Skips a plain scalar, and the white space after it, where a tab is allowed if the scalar could go on.
    fn plain(&mut self) -> Step {
        let (indent, is_block) = (self.least_indent(), self.flow.is_empty());
        let mut is_on_new_line = false;
        // The first character belongs to it, whatever it is.
        self.at += 1;
        loop {
            match self.rest() {
                [] => break,
                [b'\t', ..] if is_on_new_line && self.column() < indent => return self.refuse(Obstacle::Tab),
                [b'\n', ..] => is_on_new_line = true,
                [b' ' | b'\t', ..] => {}
                _ if is_on_new_line && (is_block && self.column() < indent || self.is_at_marker()) => break,
                [b'#', ..] if self.text[self.at - 1].is_ascii_whitespace() => break,
                [b':', ..] if self.is_space(1) => break,
                [b',' | b'[' | b']' | b'{' | b'}', ..] if !is_block => break,
                [b'?', ..] if !is_block => return self.refuse(Obstacle::QuestionMark),
                _ => is_on_new_line = false,
            }
            self.advance();
        }
        self.may_begin_key = is_on_new_line;
        self.key.take_if(|key| is_block && *key < self.line);
        Ok(())
    }

    fn block_scalar(&mut self) -> Step {
        let header = self.rest().iter().skip(1).take_while(|byte| matches!(byte, b'+' | b'-' | b'1'..=b'9'));
        let increment = header.copied().find(u8::is_ascii_digit).map(|digit| usize::from(digit - b'0'));
        let mut indent = increment.map(|increment| self.indents.last().unwrap_or(&0) + increment);
        self.indicator(0, true);
        loop {
            self.skip_while(|byte| byte != b'\n');
            if self.rest().is_empty() {
                return Ok(());
            }
            self.advance();
            self.skip_while(|byte| byte == b' ');
            let (column, least) = (self.column(), self.least_indent().max(1));
            match self.rest() {
                [b'\n', ..] => {}
                [b'\t', ..] if indent.is_none() && column >= least => return self.refuse(Obstacle::TabInBlock),
                _ if column < *indent.get_or_insert(column.max(least)) => return Ok(()),
                _ => {}
            }
        }
    }

    fn open_block(&mut self, column: usize) {
        if column >= self.least_indent() {
            self.indents.push(column);
        }
    }

    /// Returns the first column that is inside the innermost block collection.
    fn least_indent(&self) -> usize {
        self.indents.last().map_or(0, |indent| indent + 1)
    }

    /// Skips punctuation, which no key continues through.
    fn indicator(&mut self, length: usize, may_begin_key: bool) {
        self.at += length;
        self.key = None;
        self.may_begin_key = may_begin_key;
    }

    fn is_at_marker(&self) -> bool {
        self.column() == 0 && self.rest().starts_with(b"...") && self.is_space(3)
    }

    fn is_space(&self, ahead: usize) -> bool {
        self.text.get(self.at + ahead).is_none_or(u8::is_ascii_whitespace)
    }

    fn column(&self) -> usize {
        self.at - self.line
    }

    fn rest(&self) -> &[u8] {
        &self.text[self.at..]
    }

    fn advance(&mut self) {
        self.at += 1;
        if self.text[self.at - 1] == b'\n' {
            self.line = self.at;
        }
    }

    /// Skips within a line.
    fn skip_while(&mut self, accept: impl Fn(u8) -> bool) {
        self.at += self.rest().iter().take_while(|byte| accept(**byte)).count();
    }

    fn refuse(&self, obstacle: Obstacle) -> Step {
        Err((self.at, obstacle))
    }
}
