//! The tables that the transcoder needs for a message, derived from its plan.

use std::{ops::Range, sync::OnceLock};

use super::{
    encode::put_absent,
    lossless::Implied,
    plan::{Fields, Holds, MAX_MEMBERS, Member, Plan},
};
use crate::json::simd::window;

/// The number of bytes that are copied at once, whatever the length of a short field.
pub(super) const CHUNK: usize = 32;

/// A message as a row of slots in wire order: one per member, and one for the key and length of each embedded message.
pub(super) struct Layout {
    /// The members, sorted by name.
    pub(super) entries: Vec<Entry>,
    /// The embedded messages, inner ones first.
    pub(super) embedded: Vec<Embedded>,
    /// What each slot holds if its member is absent, in wire order, and [`CHUNK`] bytes of padding.
    pub(super) zeros: Vec<u8>,
    /// Where each slot starts in `zeros`, and where the last one ends.
    pub(super) zeros_at: [u16; MAX_MEMBERS + 1],
    pub(super) slots: usize,
    implied: OnceLock<Option<Implied>>,
}

/// A member, and where it goes.
pub(super) struct Entry {
    /// The first 16 bytes of `label`, and a mask of those that exist.
    prefix: u128,
    mask: u128,
    /// The text between the opening quote of the name and the value.
    pub(super) label: Box<[u8]>,
    pub(super) member: &'static Member,
    pub(super) key: u32,
    pub(super) slot: usize,
}

/// A message whose fields are members of the enclosing object.
pub(super) struct Embedded {
    pub(super) key: u32,
    /// The slots of its fields. The slot before them holds its key and length.
    pub(super) slots: Range<usize>,
}

impl Layout {
    /// Returns a plan's layout, or `None` if it has more slots than a bitset holds.
    #[inline]
    pub(super) fn of(plan: &'static Plan) -> Option<&'static Layout> {
        plan.layout.get_or_init(|| Layout::new(plan)).as_deref()
    }

    fn new(plan: &'static Plan) -> Option<Box<Layout>> {
        let mut layout = Layout {
            entries: Vec::new(),
            embedded: Vec::new(),
            zeros: Vec::new(),
            zeros_at: [0; MAX_MEMBERS + 1],
            slots: 0,
            implied: OnceLock::new(),
        };
        layout.add(plan, &plan.fields)?;
        layout.entries.sort_by_key(|entry| &entry.member.name);
        layout.zeros.extend([0; CHUNK]);
        Some(Box::new(layout))
    }

    fn add(&mut self, plan: &'static Plan, fields: &Fields) -> Option<()> {
        for field in &fields.list {
            match &field.holds {
                Holds::Member(index) => {
                    let member = &plan.members[*index];
                    self.entries.push(Entry::new(member, field.key, self.slots));
                    put_absent(&mut self.zeros, field.key, member).ok()?;
                    self.end_slot()?;
                }
                Holds::Embedded(_, inner) => {
                    self.end_slot()?;
                    let first = self.slots;
                    self.add(plan, inner)?;
                    self.embedded.push(Embedded { key: field.key, slots: first..self.slots });
                }
            }
        }
        Some(())
    }

    fn end_slot(&mut self) -> Option<()> {
        self.slots += 1;
        *self.zeros_at.get_mut(self.slots)? = u16::try_from(self.zeros.len()).ok()?;
        Some(())
    }

    /// Returns the members that the decoder adds to this plan's messages.
    #[inline]
    pub(super) fn implied(&self, plan: &'static Plan) -> Option<&Implied> {
        self.implied.get_or_init(|| Implied::of(plan, self)).as_ref()
    }

    /// Returns the bytes of `zeros` that these slots hold.
    #[inline]
    pub(super) fn zeros_of(&self, slots: Range<usize>) -> Range<usize> {
        usize::from(self.zeros_at[slots.start])..usize::from(self.zeros_at[slots.end])
    }

    /// Returns the index of the entry whose label `text` starts with. Members usually come in order, so the search
    /// starts at `next`.
    #[inline]
    pub(super) fn find(&self, text: &[u8], next: usize) -> Option<usize> {
        let start = u128::from_le_bytes(window(text, 0));
        let matches = |entry: &Entry| {
            start & entry.mask == entry.prefix && (entry.label.len() <= 16 || text.starts_with(&entry.label))
        };
        let (earlier, later) = self.entries.split_at(next);
        match later.iter().position(matches) {
            Some(skipped) => Some(next + skipped),
            None => earlier.iter().position(matches),
        }
    }
}

impl Entry {
    fn new(member: &'static Member, key: u32, slot: usize) -> Self {
        let label: Box<[u8]> = [member.name.as_bytes(), b"\":"].concat().into();
        let mask = u128::MAX >> (8 * 16usize.saturating_sub(label.len()));
        Entry { prefix: u128::from_le_bytes(window(&label, 0)) & mask, mask, label, member, key, slot }
    }
}
