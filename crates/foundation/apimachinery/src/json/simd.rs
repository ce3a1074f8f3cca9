//! Finds the ends of strings and containers in JSON, many bytes at a time.

use wide::u8x16;

/// Returns the offset of the first quote, backslash or control character from `pos`, or the end of input.
#[inline]
pub(crate) fn plain_end(bytes: &[u8], mut pos: usize) -> usize {
    while let Some(chunk) = bytes.get(pos..).and_then(|rest| rest.first_chunk::<16>()) {
        let lane = u8x16::from_array(*chunk);
        let stops = bits(controls(lane) | equal(lane, b'"') | equal(lane, b'\\'));
        if stops != 0 {
            return pos + stops.trailing_zeros() as usize;
        }
        pos += 16;
    }
    while bytes.get(pos).is_some_and(|&b| b >= 0x20 && b != b'"' && b != b'\\') {
        pos += 1;
    }
    pos
}

/// Returns the offset of the first byte from `pos` that the encoder escapes or that is not ASCII, or the end of input.
#[inline(always)]
pub(super) fn special_end(bytes: &[u8], mut pos: usize) -> usize {
    while pos < bytes.len() {
        let lane = u8x16::from_array(window(bytes, pos));
        // One bit tells `"` from `&`, and `<` from `>`.
        let paired = equal(lane | u8x16::splat(4), b'&') | equal(lane | u8x16::splat(2), b'>');
        let stops = bits(controls(lane) | paired | equal(lane, b'\\') | lane);
        if stops != 0 {
            return pos + stops.trailing_zeros() as usize;
        }
        pos += 16;
    }
    bytes.len()
}

/// Returns the first offset below `len` at which the texts from `a` and from `b` differ.
#[inline(always)]
pub(super) fn first_difference(bytes: &[u8], a: usize, b: usize, len: usize) -> Option<usize> {
    let mut at = 0;
    while at < len {
        let same = bits(u8x16::from_array(window(bytes, a + at)).simd_eq(u8x16::from_array(window(bytes, b + at))));
        if same != 0xffff {
            return Some(at + same.trailing_ones() as usize).filter(|at| *at < len);
        }
        at += 16;
    }
    None
}

/// Returns the end of the object or list that begins at `start`, or `None` if it has none. Nothing else is validated.
#[inline(never)] // keeps the skipping of strings and numbers cheap
pub(super) fn container_end(bytes: &[u8], start: usize) -> Option<usize> {
    let mut depth = 1usize;
    for (pos, block, quoted) in Blocks::of(bytes, start + 1) {
        let (opens, closes) = (block.opens & !quoted, block.closes & !quoted);
        // Empty containers, which field sets are full of, leave the depth as it is.
        let empty = opens & (closes >> 1);
        let mut stops = (opens | closes) & !(empty | empty << 1);
        while stops != 0 {
            let at = stops.trailing_zeros();
            depth = depth + 2 * (opens >> at & 1) as usize - 1;
            if depth == 0 {
                return Some(pos + at as usize + 1);
            }
            stops &= stops - 1;
        }
    }
    None
}

/// The bytes outside strings that give 64 bytes of JSON their structure, one bit per byte.
pub(crate) struct Structure {
    pub(crate) opens: u64,
    pub(crate) closes: u64,
    pub(crate) commas: u64,
    /// Whether there is no whitespace or control character outside strings.
    pub(crate) is_compact: bool,
}

/// Returns the offset and structure of each block of a text, except for some that are all in one string.
#[inline]
pub(crate) fn structure(bytes: &[u8]) -> impl Iterator<Item = (usize, Structure)> {
    Blocks::of(bytes, 0).map(move |(pos, block, quoted)| {
        let bare = !quoted & u64::MAX >> (pos + 64).saturating_sub(bytes.len());
        let (opens, closes, commas) = (block.opens & bare, block.closes & bare, block.commas & bare);
        (pos, Structure { opens, closes, commas, is_compact: block.blanks & bare == 0 })
    })
}

/// Returns whether the encoder is sure to write a string as it is: it has no control character, quote, backslash or
/// HTML character, and not the first byte of U+2028 and U+2029.
#[inline(always)] // callers know the length
pub(crate) fn needs_no_escape(text: &str) -> bool {
    #[inline(always)]
    fn is_plain(chunk: [u8; 16]) -> bool {
        let lane = u8x16::from_array(chunk);
        // One bit tells `"` from `&`, and `<` from `>`.
        let paired = equal(lane | u8x16::splat(4), b'&') | equal(lane | u8x16::splat(2), b'>');
        bits(controls(lane) | paired | equal(lane, b'\\') | equal(lane, 0xe2)) == 0
    }
    /// Returns the first and last `N` bytes, which may overlap, and spaces.
    #[inline(always)]
    fn ends<const N: usize>(bytes: &[u8]) -> [u8; 16] {
        let mut chunk = [b' '; 16];
        chunk[..N].copy_from_slice(&bytes[..N]);
        chunk[N..2 * N].copy_from_slice(&bytes[bytes.len() - N..]);
        chunk
    }
    let bytes = text.as_bytes();
    match bytes.len() {
        8..=16 => is_plain(ends::<8>(bytes)),
        4..8 => is_plain(ends::<4>(bytes)),
        2..4 => is_plain(ends::<2>(bytes)),
        1 => is_plain([bytes[0]; 16]),
        _ => bytes.as_chunks().0.iter().chain(bytes.last_chunk()).all(|chunk| is_plain(*chunk)),
    }
}

/// Returns the `N` bytes at `pos`, padded with spaces.
#[inline]
pub(crate) fn window<const N: usize>(bytes: &[u8], pos: usize) -> [u8; N] {
    #[cold]
    fn padded<const N: usize>(rest: &[u8]) -> [u8; N] {
        let mut window = [b' '; N];
        window[..rest.len()].copy_from_slice(rest);
        window
    }
    let rest = bytes.get(pos..).unwrap_or_default();
    match rest.first_chunk() {
        Some(window) => *window,
        None => padded(rest),
    }
}

/// The classes of 64 bytes, one bit per byte.
#[derive(Default)]
struct Block {
    quotes: u64,
    backslashes: u64,
    opens: u64,
    closes: u64,
    commas: u64,
    /// Spaces and control characters.
    blanks: u64,
}

impl Block {
    #[inline(always)] // each caller needs only some classes
    fn of(bytes: &[u8; 64]) -> Self {
        let mut block = Block::default();
        for (i, chunk) in bytes.as_chunks::<16>().0.iter().enumerate() {
            let lane = u8x16::from_array(*chunk);
            // Brackets and braces differ in this bit only.
            let folded = lane | u8x16::splat(0x20);
            block.quotes |= bits(equal(lane, b'"')) << (16 * i);
            block.backslashes |= bits(equal(lane, b'\\')) << (16 * i);
            block.opens |= bits(equal(folded, b'{')) << (16 * i);
            block.closes |= bits(equal(folded, b'}')) << (16 * i);
            block.commas |= bits(equal(lane, b',')) << (16 * i);
            block.blanks |= bits(lane.min(u8x16::splat(b' ')).simd_eq(lane)) << (16 * i);
        }
        block
    }
}

/// The blocks of a text, each with its offset and its bytes that are in strings. It leaps over long strings.
struct Blocks<'a> {
    bytes: &'a [u8],
    pos: usize,
    strings: Strings,
}

impl<'a> Blocks<'a> {
    /// Starts at a position outside strings.
    #[inline(always)]
    fn of(bytes: &'a [u8], pos: usize) -> Self {
        Blocks { bytes, pos, strings: Strings::default() }
    }
}

impl Iterator for Blocks<'_> {
    type Item = (usize, Block, u64);

    #[inline(always)] // each caller needs only some classes
    fn next(&mut self) -> Option<Self::Item> {
        let pos = Some(self.pos).filter(|pos| *pos < self.bytes.len())?;
        let block = Block::of(&window(self.bytes, pos));
        let quoted = self.strings.within(&block);
        self.pos += 64;
        if block.quotes == 0 && quoted != 0 {
            let (len, escaped) = to_next_quote(self.bytes.get(self.pos..).unwrap_or_default(), self.strings.escaped);
            (self.pos, self.strings.escaped) = (self.pos + len, escaped);
        }
        Some((pos, block, quoted))
    }
}

/// Returns the distance to the next quote in a string, and 1 if that is escaped. `escaped` is 1 if the first byte is.
#[inline(never)]
fn to_next_quote(rest: &[u8], escaped: u64) -> (usize, u64) {
    let len = memchr::memchr(b'"', rest).unwrap_or(rest.len());
    let backslashes = rest[..len].iter().rev().take_while(|byte| **byte == b'\\').count();
    (len, (backslashes as u64 + if backslashes == len { escaped } else { 0 }) & 1)
}

/// What one block's strings carry over into the next. See Langdale and Lemire, "Parsing Gigabytes of JSON per Second".
#[derive(Default)]
struct Strings {
    /// 1 if the next byte is escaped.
    escaped: u64,
    /// All ones if the next byte is in a string.
    open: u64,
}

impl Strings {
    /// Returns the bytes of the next block that are in strings.
    #[inline]
    fn within(&mut self, block: &Block) -> u64 {
        const ODD: u64 = 0xaaaa_aaaa_aaaa_aaaa;
        // The borrow runs through each run of backslashes, and marks every other one, and the byte after an odd run.
        let starts = block.backslashes & !self.escaped;
        let marks = (starts << 1 | ODD).wrapping_sub(starts) ^ ODD;
        let escaped = marks ^ (block.backslashes | self.escaped);
        self.escaped = (marks & block.backslashes) >> 63;
        // A byte is in a string if an odd number of quotes precede it.
        let mut quoted = block.quotes & !escaped;
        for shift in [1, 2, 4, 8, 16, 32] {
            quoted ^= quoted << shift;
        }
        quoted ^= self.open;
        self.open = (quoted >> 63).wrapping_neg();
        quoted
    }
}

#[inline]
fn equal(lane: u8x16, byte: u8) -> u8x16 {
    lane.simd_eq(u8x16::splat(byte))
}

#[inline]
fn controls(lane: u8x16) -> u8x16 {
    lane.min(u8x16::splat(0x1f)).simd_eq(lane)
}

#[inline]
fn bits(mask: u8x16) -> u64 {
    u64::from(mask.to_bitmask() as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_strings_end_at_their_own_quote() {
        for (before, backslashes, after) in
            (60..200).flat_map(|before| [0, 1, 2, 3, 64, 65, 130, 131].map(|run| (before, run, 200 - before)))
        {
            // An odd run escapes the quote after it, so the string goes on.
            let rest = if backslashes % 2 == 1 { format!("{}\"", "]".repeat(after)) } else { String::new() };
            let text = format!("[\"{}{}\"{rest},{{}}]", "}".repeat(before), "\\".repeat(backslashes));
            assert_eq!(container_end(format!("{text}]\"").as_bytes(), 0), Some(text.len()), "{text}");
            let commas: u32 = structure(text.as_bytes()).map(|(_, block)| block.commas.count_ones()).sum();
            assert_eq!(commas, 1, "{text}");
        }
    }

    #[test]
    fn plain_runs_end_where_a_look_at_each_byte_says() {
        for stop in [0x00u8, 0x1f, b'"', b'\\', b'\n'] {
            for at in 0..36 {
                for filler in [b' ', b'!', b'#', b'[', b']', 0x7f, 0x80, 0xff] {
                    let mut bytes = vec![filler; 40];
                    bytes[at] = stop;
                    bytes[at + 2] = b'"';
                    assert_eq!(plain_end(&bytes, 0), at, "stop {stop:#x} filler {filler:#x}");
                }
            }
        }
        assert_eq!(plain_end(b"abcdefghijk", 0), 11);
    }
}
