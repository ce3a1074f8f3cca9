//! Finds the ends of strings and containers in JSON, many bytes at a time.

use wide::u8x16;

/// Returns the offset of the first quote, backslash or control character from `pos`, or the end of input.
#[inline]
pub(crate) fn plain_end(bytes: &[u8], mut pos: usize) -> usize {
    while let Some(chunk) = bytes.get(pos..).and_then(|rest| rest.first_chunk::<16>()) {
        let lane = u8x16::new(*chunk);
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
        let lane = u8x16::new(window(bytes, pos));
        // One bit tells `"` from `&`, and `<` from `>`.
        let paired = equal(lane | u8x16::new([4; 16]), b'&') | equal(lane | u8x16::new([2; 16]), b'>');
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
        let same = bits(u8x16::new(window(bytes, a + at)).cmp_eq(u8x16::new(window(bytes, b + at))));
        if same != 0xffff {
            return Some(at + same.trailing_ones() as usize).filter(|at| *at < len);
        }
        at += 16;
    }
    None
}

/// Returns the end of the object or list that begins at `start`, or `None` if it has none or one of its strings has a
/// control character. Nothing else is validated.
#[inline(never)] // keeps the skipping of strings and numbers cheap
pub(super) fn container_end(bytes: &[u8], start: usize) -> Option<usize> {
    let (mut pos, mut depth, mut strings) = (start + 1, 1usize, Strings::default());
    while pos < bytes.len() {
        let block = Block::of(&window(bytes, pos));
        let quoted = strings.within(&block);
        let (opens, closes) = (block.opens & !quoted, block.closes & !quoted);
        // Empty containers, which field sets are full of, leave the depth as it is.
        let empty = opens & (closes >> 1);
        let invalid = block.controls & quoted;
        let mut stops = (opens | closes | invalid) & !(empty | empty << 1);
        while stops != 0 {
            let at = stops.trailing_zeros();
            if invalid >> at & 1 != 0 {
                return None;
            }
            depth = depth + 2 * (opens >> at & 1) as usize - 1;
            if depth == 0 {
                return Some(pos + at as usize + 1);
            }
            stops &= stops - 1;
        }
        pos += 64;
    }
    None
}

/// The bytes outside strings that give 64 bytes of JSON their structure, one bit per byte.
pub(crate) struct Structure {
    pub(crate) opens: u64,
    pub(crate) closes: u64,
    pub(crate) commas: u64,
    /// Whether there is no whitespace outside strings, and no control character.
    pub(crate) is_compact: bool,
}

/// Returns the offset and structure of each block of a text.
#[inline]
pub(crate) fn structure(bytes: &[u8]) -> impl Iterator<Item = (usize, Structure)> {
    let mut strings = Strings::default();
    (0..bytes.len()).step_by(64).map(move |pos| {
        let block = Block::of(&window(bytes, pos));
        let bare = !strings.within(&block) & u64::MAX >> (pos + 64).saturating_sub(bytes.len());
        let (opens, closes, commas) = (block.opens & bare, block.closes & bare, block.commas & bare);
        (pos, Structure { opens, closes, commas, is_compact: (block.controls | block.spaces & bare) == 0 })
    })
}

/// Returns whether the encoder is sure to write a string as it is: it has no control character, quote, backslash or
/// HTML character, and not the first byte of U+2028 and U+2029.
#[inline(always)] // callers know the length
pub(crate) fn needs_no_escape(text: &str) -> bool {
    #[inline(always)]
    fn is_plain(chunk: [u8; 16]) -> bool {
        let lane = u8x16::new(chunk);
        // One bit tells `"` from `&`, and `<` from `>`.
        let paired = equal(lane | u8x16::new([4; 16]), b'&') | equal(lane | u8x16::new([2; 16]), b'>');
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
    controls: u64,
    commas: u64,
    spaces: u64,
}

impl Block {
    #[inline(always)] // each caller needs only some classes
    fn of(bytes: &[u8; 64]) -> Self {
        let mut block = Block::default();
        for (i, chunk) in bytes.as_chunks::<16>().0.iter().enumerate() {
            let lane = u8x16::new(*chunk);
            // Brackets and braces differ in this bit only.
            let folded = lane | u8x16::new([0x20; 16]);
            block.quotes |= bits(equal(lane, b'"')) << (16 * i);
            block.backslashes |= bits(equal(lane, b'\\')) << (16 * i);
            block.opens |= bits(equal(folded, b'{')) << (16 * i);
            block.closes |= bits(equal(folded, b'}')) << (16 * i);
            block.controls |= bits(controls(lane)) << (16 * i);
            block.commas |= bits(equal(lane, b',')) << (16 * i);
            block.spaces |= bits(equal(lane, b' ')) << (16 * i);
        }
        block
    }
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
    lane.cmp_eq(u8x16::new([byte; 16]))
}

#[inline]
fn controls(lane: u8x16) -> u8x16 {
    lane.min(u8x16::new([0x1f; 16])).cmp_eq(lane)
}

#[inline]
fn bits(mask: u8x16) -> u64 {
    u64::from(mask.move_mask() as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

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
