//! Decides whether managers can move while clients still write in their version. In doubt they stay, which changes
//! nothing for those clients.

use super::{Between, all_fields, containers};
use crate::{
    Map, Str, Value,
    patch::apply::{
        field_set::{FieldSet, children, has_children, node},
        of_value::field_set,
        reconcile::{child_type, with_named_members},
        remove::remove,
        types::{Atom, Type},
    },
    schema::{self, ListType},
};

impl Between<'_> {
    /// Returns whether writes in the version `from` have the same results once the managers' `sets` are `moved`.
    pub(super) fn is_unnoticeable(&self, sets: &[FieldSet], moved: &[FieldSet], source: &Value) -> bool {
        sets.iter().zip(moved).all(|(set, moved)| !self.is_coarser(set, moved) && self.can_prune(set, moved))
            && self.converts_back(sets, moved, source)
    }

    /// Returns whether fields that are owned one by one would be owned as a whole.
    fn is_coarser(&self, set: &FieldSet, moved: &FieldSet) -> bool {
        let atomic = |set: &FieldSet, ty: Type<'_>| FieldSet(Map::from_entries(atomic_containers(&set.0, ty)));
        let before = atomic(set, Type::root(self.from.1));
        let after = atomic(moved, Type::root(self.to.1));
        // One that is gone has been renamed, unless its parts are now owned at the same path.
        let kept = before.intersection(&with_named_members(moved, Type::root(self.to.1)));
        leaves(&moved.0) < leaves(&set.0) || leaves(&after.difference(&before).0) > leaves(&before.difference(&kept).0)
    }

    fn converts_back(&self, sets: &[FieldSet], moved: &[FieldSet], source: &Value) -> bool {
        let ty = Type::root(self.from.1);
        let reverse = Between { versions: self.versions, object: source, from: self.to, to: self.from };
        let (Ok(back), Ok(all)) = (reverse.corresponding(moved, self.object), all_fields(source, ty)) else {
            return false;
        };
        let containers = containers(&all, &field_set(source, ty));
        sets.iter().zip(back).all(|(set, back)| set.difference(&containers) == back.difference(&containers))
    }

    /// An apply converts the object without a manager's fields. A webhook may refuse that, or fill them in.
    fn can_prune(&self, set: &FieldSet, moved: &FieldSet) -> bool {
        let ty = Type::root(self.to.1);
        [moved, &with_named_members(moved, ty)].into_iter().all(|fields| {
            let mut rest = remove(self.object, fields, ty);
            schema::prune_converted(self.to.1, &mut rest);
            let rest = self.versions.convert(&rest, self.to.0, self.from.0);
            rest.is_ok_and(|rest| field_set(&rest, Type::root(self.from.1)).intersection(set).is_empty())
        })
    }
}

/// Returns the children of a set that are, or lead to, atomic maps and lists.
fn atomic_containers(set: &Map, ty: Type<'_>) -> Vec<(Str, Value)> {
    let kept = |(key, below): (&Str, &Map)| {
        let ty = child_type(ty, key)?;
        let is_atomic = match ty.atom(None) {
            Atom::Scalar(_) => false,
            Atom::List(list) => *list.list_type == ListType::Atomic,
            Atom::Map(map) => map.atomic,
        };
        Some((key.clone(), node(is_atomic, atomic_containers(below, ty))?))
    };
    children(set).filter_map(kept).collect()
}

fn leaves(set: &Map) -> usize {
    children(set).map(|(_, below)| if has_children(below) { leaves(below) } else { 1 }).sum()
}
