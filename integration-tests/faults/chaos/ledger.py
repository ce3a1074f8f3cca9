"""The record of which objects have to exist, and which have to be gone."""

import copy
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum

from testbed.client import Json


class Fate(Enum):
    """What the requests so far mean for an object."""

    KEPT = "kept"
    DELETED = "deleted"
    UNKNOWN = "unknown"  # A deletion was sent, and its outcome is unknown.


@dataclass
class Entry:
    """An object whose creation was acknowledged."""

    collection: str
    name: str
    uid: str
    fate: Fate = Fate.KEPT
    # The UIDs of its dependents, or of the objects in this namespace or of this definition.
    children: list[str] = field(default_factory=list)

    @property
    def path(self) -> str:
        """The object's path."""
        return f"{self.collection}/{self.name}"


class Ledger:
    """The entries of one worker, by UID."""

    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self._saved: dict[str, Entry] = {}

    def add(self, collection: str, item: Json, parent: Entry | None = None) -> Entry:
        """Records an object, unless it is known."""
        metadata = item["metadata"]
        entry = self.entries.setdefault(metadata["uid"], Entry(collection, metadata["name"], metadata["uid"]))
        if parent is not None:
            parent.children.append(entry.uid)
        return entry

    def kept(self, collection: str) -> list[Entry]:
        """Returns the objects of a collection that have to exist."""
        return [entry for entry in self.entries.values() if entry.collection == collection and entry.fate is Fate.KEPT]

    def cascade(self, entry: Entry, fate: Fate) -> None:
        """Records the deletion of an object and its descendants."""
        if entry.fate is not Fate.DELETED:
            entry.fate = fate
        for uid in entry.children:
            self.cascade(self.entries[uid], fate)

    def save(self) -> None:
        """Notes that the store was saved."""
        self._saved = copy.deepcopy(self.entries)

    def restore(self) -> None:
        """Notes that the store went back to the snapshot. Deletions with unknown outcomes may still take effect."""
        later, self.entries = self.entries, copy.deepcopy(self._saved)
        for uid, entry in later.items():
            if uid not in self.entries:
                # A namespace or definition that was first seen after the snapshot may be older than it.
                self.entries[uid] = Entry(entry.collection, entry.name, uid, Fate.UNKNOWN)
            elif entry.fate is Fate.UNKNOWN:
                self.cascade(self.entries[uid], Fate.UNKNOWN)

    def disappeared(self, live: dict[str, Json]) -> Iterator[Entry]:
        """Yields the objects that nobody deleted and that are gone or going, given all live objects by UID."""
        for entry in self.entries.values():
            item = live.get(entry.uid)
            if entry.fate is Fate.KEPT and (item is None or "deletionTimestamp" in item["metadata"]):
                yield entry

    def remaining(self, live: dict[str, Json]) -> Iterator[Entry]:
        """Yields the objects that were deleted and still exist."""
        return (entry for entry in self.entries.values() if entry.fate is Fate.DELETED and entry.uid in live)
