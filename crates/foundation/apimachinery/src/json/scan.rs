//! Reads metadata and individual fields from a stored object's JSON without building a tree.
//!
//! It runs on every object when a watch cache loads. It assumes the input is a complete JSON value and does not
//! validate what it skips, but terminates without panicking on any input.

use std::{borrow::Cow, ops::Range};

use super::{
    lexer::Lexer,
    simd::{container_end, plain_end},
};

/// An object's metadata, borrowed from its JSON.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetaRef<'a> {
    /// `metadata.name`
    pub name: Option<Cow<'a, str>>,
    /// `metadata.namespace`
    pub namespace: Option<Cow<'a, str>>,
    /// `metadata.uid`
    pub uid: Option<Cow<'a, str>>,
    /// `metadata.resourceVersion`
    pub resource_version: Option<Cow<'a, str>>,
    /// `metadata.deletionTimestamp`
    pub deletion_timestamp: Option<Cow<'a, str>>,
    /// `metadata.labels`, as written.
    pub labels: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// The byte range of the `metadata.annotations` value.
    pub annotations: Option<Range<usize>>,
    /// The byte range of the `metadata.resourceVersion` value, including quotes.
    pub resource_version_range: Option<Range<usize>>,
    /// The byte range of the `metadata` value, including braces.
    pub range: Range<usize>,
}

/// Returns an object's metadata, or `None` if it has none or the input is not an object.
pub fn metadata(bytes: &[u8]) -> Option<MetaRef<'_>> {
    let mut top = Members::of(bytes, 0)?;
    top.seek("metadata")?;
    read_metadata(&mut top)
}

/// Reads the value of `metadata`.
fn read_metadata<'a>(outer: &mut Members<'a>) -> Option<MetaRef<'a>> {
    let (bytes, mut meta) = (outer.bytes, MetaRef::default());
    let mut members = Members::of(bytes, outer.pos)?;
    while let Some(name) = members.name()? {
        match &*name {
            b"name" => meta.name = text_at(bytes, members.value()?),
            b"namespace" => meta.namespace = text_at(bytes, members.value()?),
            b"uid" => meta.uid = text_at(bytes, members.value()?),
            b"deletionTimestamp" => meta.deletion_timestamp = text_at(bytes, members.value()?),
            b"annotations" => meta.annotations = Some(members.value()?),
            b"labels" => meta.labels = read_labels(&mut members)?,
            b"resourceVersion" => {
                let value = members.value()?;
                meta.resource_version = text_at(bytes, value.clone());
                meta.resource_version_range = Some(value);
            }
            _ => _ = members.value()?,
        }
    }
    meta.range = outer.leave(&members)?;
    Some(meta)
}

fn read_labels<'a>(outer: &mut Members<'a>) -> Option<Vec<(Cow<'a, str>, Cow<'a, str>)>> {
    let Some(mut members) = Members::of(outer.bytes, outer.pos) else {
        return outer.value().map(|_null| Vec::new());
    };
    let mut labels = Vec::with_capacity(16);
    while let Some((name, value)) = members.next()? {
        labels.push((name, text_at(outer.bytes, value)?));
    }
    outer.leave(&members).map(|_| labels)
}

/// Returns an object's metadata and the result of [`field`] for each path, in one pass. The first duplicate field wins.
pub fn metadata_and_fields<'a, S: AsRef<str>>(
    bytes: &'a [u8],
    paths: &[&[S]],
) -> Option<(MetaRef<'a>, Vec<Option<&'a [u8]>>)> {
    let (mut meta, mut found) = (None, vec![None; paths.len()]);
    let mut all = Vec::with_capacity(paths.len());
    all.extend(paths.iter().enumerate().map(|(index, &rest)| Wanted { index, next: None, rest }));
    all.retain_mut(Wanted::advance);
    let (mut top, mut wanted) = (Members::of(bytes, 0)?, &mut all[..]);
    while meta.is_none() || !wanted.is_empty() {
        let Some(name) = top.name()? else { break };
        let below = take_leading(&mut wanted, Some(&name));
        if meta.is_none() && *name == *b"metadata" {
            if !below.is_empty() {
                find(&mut top.clone(), below, &mut found)?;
            }
            meta = Some(read_metadata(&mut top)?);
        } else {
            find(&mut top, below, &mut found)?;
        }
    }
    Some((meta?, found))
}

/// What is left of a path that has not been found yet.
struct Wanted<'p, S> {
    index: usize,
    next: Option<&'p [u8]>,
    rest: &'p [S],
}

impl<S: AsRef<str>> Wanted<'_, S> {
    /// Takes a step, and returns whether there was one.
    fn advance(&mut self) -> bool {
        self.next = self.rest.split_off_first().map(|step| step.as_ref().as_bytes());
        self.next.is_some()
    }
}

/// Removes the paths with this next step, and returns them without it.
#[inline]
fn take_leading<'w, 'p, S: AsRef<str>>(
    wanted: &mut &'w mut [Wanted<'p, S>],
    step: Option<&[u8]>,
) -> &'w mut [Wanted<'p, S>] {
    let mut count = 0;
    for i in 0..wanted.len() {
        if wanted[i].next == step {
            wanted[i].advance();
            wanted.swap(count, i);
            count += 1;
        }
    }
    wanted.split_off_mut(..count).unwrap_or_default()
}

/// Reads a value, and finds the paths that have led to it.
fn find<'a, S: AsRef<str>>(
    outer: &mut Members<'a>,
    mut wanted: &mut [Wanted<'_, S>],
    found: &mut [Option<&'a [u8]>],
) -> Option<()> {
    let ended = take_leading(&mut wanted, None);
    let range = if !wanted.is_empty()
        && let Some(mut members) = Members::of(outer.bytes, outer.pos)
    {
        while !wanted.is_empty()
            && let Some(name) = members.name()?
        {
            match take_leading(&mut wanted, Some(&name)) {
                [] => _ = members.value()?,
                below => find(&mut members, below, found)?,
            }
        }
        outer.leave(&members)?
    } else {
        outer.value()?
    };
    for path in ended {
        found[path.index] = outer.bytes.get(range.clone());
    }
    Some(())
}

/// Returns the raw JSON of the field at a path of object keys: `"node-1"`, `12`, `{…}`.
pub fn field<'a>(bytes: &'a [u8], path: &[&str]) -> Option<&'a [u8]> {
    if path.is_empty() {
        return Some(bytes);
    }
    let start = path.iter().try_fold(0, |pos, step| Members::of(bytes, pos)?.seek(step))?;
    bytes.get(start..skip_value(bytes, start)?)
}

/// Returns the raw JSON of an object's metadata. `version_end` is where the digits of its resourceVersion end, if that is
/// known. They usually end the metadata too, which then is not scanned.
pub fn raw_metadata(bytes: &[u8], version_end: Option<usize>) -> Option<&[u8]> {
    let start = Members::of(bytes, 0)?.seek("metadata")?;
    let known = version_end.and_then(|end| bytes.get(start..end + 2)).filter(|text| text.ends_with(b"\"}"));
    known.or_else(|| bytes.get(start..skip_value(bytes, start)?))
}

/// One step of a path into a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step<'a> {
    /// The object member with this name; the last one if duplicated.
    Member(&'a str),
    /// The list item at this index.
    Item(usize),
}

/// Returns the raw JSON of the value at a path.
pub fn at<'a>(bytes: &'a [u8], steps: &[Step<'_>]) -> Option<&'a [u8]> {
    let mut range = 0..bytes.len();
    for step in steps {
        range = match step {
            Step::Member(wanted) => {
                let mut members = Members::of(bytes, range.start)?;
                let mut found = None;
                while let Some((name, value)) = members.next()? {
                    if name == *wanted {
                        found = Some(value);
                    }
                }
                found?
            }
            Step::Item(index) => item_ranges(bytes, range.start).nth(*index)?,
        };
    }
    bytes.get(range)
}

/// Iterates over the raw JSON of a list's items. There are none if the input is not a list.
pub fn items(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    item_ranges(bytes, 0).map_while(|range| bytes.get(range))
}

/// Iterates over the items of the list that starts at `pos`, after any whitespace.
fn item_ranges(bytes: &[u8], pos: usize) -> impl Iterator<Item = Range<usize>> {
    let mut items = Members { bytes, pos, first: true };
    std::iter::from_fn(move || {
        let separator = if std::mem::take(&mut items.first) { b'[' } else { b',' };
        items.eat(separator)?;
        items.peek().filter(|&next| next != b']')?;
        let start = items.pos;
        items.pos = skip_value(bytes, start)?;
        Some(start..items.pos)
    })
}

/// Returns an object's field names in input order, including duplicates. Empty if the input is not an object.
pub fn names(bytes: &[u8]) -> Vec<Cow<'_, str>> {
    let mut names = Vec::new();
    let Some(mut members) = Members::of(bytes, 0) else { return names };
    while let Some(Some((name, _))) = members.next() {
        names.push(name);
    }
    names
}

/// Iterates over the members of a compact object: each name, and the text from that name to the end of its value.
pub(super) fn members(bytes: &[u8]) -> impl Iterator<Item = (Cow<'_, [u8]>, &[u8])> {
    let mut members = Members::of(bytes, 0);
    std::iter::from_fn(move || {
        let members = members.as_mut()?;
        let start = members.pos + usize::from(!members.first); // after the comma
        let name = members.name()??;
        Some((name, bytes.get(start..members.value()?.end)?))
    })
}

/// Returns the string at a path of object keys, or `None` if it is absent or not a string.
pub fn text<'a>(bytes: &'a [u8], path: &[&str]) -> Option<Cow<'a, str>> {
    let value = field(bytes, path)?;
    text_at(value, 0..value.len())
}

/// Returns the object's JSON with `metadata.resourceVersion` set, replacing any existing value.
pub fn with_resource_version(bytes: &[u8], meta: &MetaRef<'_>, version: u64) -> Vec<u8> {
    let mut number = itoa::Buffer::new();
    let number = number.format(version);
    let mut out = Vec::with_capacity(bytes.len() + 24 + number.len());
    let rest = match &meta.resource_version_range {
        Some(range) => {
            out.extend_from_slice(&bytes[..range.start]);
            range.end
        }
        None => {
            let end = meta.range.end - 1; // the closing brace
            out.extend_from_slice(&bytes[..end]);
            if bytes[meta.range.start + 1..end].iter().any(|b| !b.is_ascii_whitespace()) {
                out.push(b',');
            }
            out.extend_from_slice(b"\"resourceVersion\":");
            end
        }
    };
    out.push(b'"');
    out.extend_from_slice(number.as_bytes());
    out.push(b'"');
    out.extend_from_slice(&bytes[rest..]);
    out
}

/// The members of one object, in input order. `None` from any method means malformed input.
#[derive(Clone)]
struct Members<'a> {
    bytes: &'a [u8],
    pos: usize,
    first: bool,
}

impl<'a> Members<'a> {
    /// Opens the object that starts at `pos`, after any whitespace.
    fn of(bytes: &'a [u8], pos: usize) -> Option<Self> {
        let mut members = Members { bytes, pos, first: true };
        members.eat(b'{')?;
        Some(members)
    }

    /// Returns the next member's name and value range; `Some(None)` at the end of the object.
    fn next(&mut self) -> Option<Option<(Cow<'a, str>, Range<usize>)>> {
        let name = match self.name()? {
            Some(Cow::Borrowed(name)) => Cow::Borrowed(str::from_utf8(name).ok()?),
            Some(Cow::Owned(name)) => Cow::Owned(String::from_utf8(name).ok()?),
            None => return Some(None),
        };
        Some(Some((name, self.value()?)))
    }

    /// Goes to the value of the first member with this name, and returns its position.
    fn seek(&mut self, name: &str) -> Option<usize> {
        while *self.name()?? != *name.as_bytes() {
            self.value()?;
        }
        Some(self.pos)
    }

    /// Reads the next member's name, and stops at its value; `Some(None)` at the end of the object.
    fn name(&mut self) -> Option<Option<Cow<'a, [u8]>>> {
        match self.peek()? {
            b'}' => return Some(None),
            b',' if !self.first => self.pos += 1,
            _ if !self.first => return None,
            _ => {}
        }
        self.first = false;
        self.eat(b'"')?;
        let (start, end) = (self.pos, plain_end(self.bytes, self.pos));
        let name = if self.bytes.get(end) == Some(&b'"') {
            self.pos = end + 1;
            Cow::Borrowed(&self.bytes[start..end])
        } else {
            self.pos = skip_string(self.bytes, start - 1)?;
            Cow::Owned(text_at(self.bytes, start - 1..self.pos)?.into_owned().into_bytes())
        };
        self.eat(b':')?;
        self.peek()?;
        Some(Some(name))
    }

    /// Skips the value whose name was just read, and returns its range.
    #[inline]
    fn value(&mut self) -> Option<Range<usize>> {
        let start = self.pos;
        self.pos = skip_value(self.bytes, start)?;
        Some(start..self.pos)
    }

    /// Like [`Members::value`], for an object of which `inner` has read some whole members already.
    fn leave(&mut self, inner: &Members<'_>) -> Option<Range<usize>> {
        let start = self.pos;
        self.pos = match self.bytes.get(inner.pos)? {
            b'}' => inner.pos + 1,
            _ => container_end(self.bytes, inner.pos - 1)?,
        };
        Some(start..self.pos)
    }

    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.bytes.get(self.pos)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.pos += 1,
                b => return Some(b),
            }
        }
    }

    fn eat(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.pos += 1)
    }
}

/// Returns the end of the string that begins at `start`.
#[inline]
fn skip_string(bytes: &[u8], start: usize) -> Option<usize> {
    if bytes.get(start) != Some(&b'"') {
        return None;
    }
    let mut pos = plain_end(bytes, start + 1);
    loop {
        match *bytes.get(pos)? {
            b'"' => return Some(pos + 1),
            b'\\' => pos = plain_end(bytes, pos + 2),
            _ => return None,
        }
    }
}

/// Returns the end of the value that begins at `start`.
pub(crate) fn skip_value(bytes: &[u8], start: usize) -> Option<usize> {
    match *bytes.get(start)? {
        b'"' => skip_string(bytes, start),
        b'{' | b'[' => container_end(bytes, start),
        b'-' | b'0'..=b'9' | b't' | b'f' | b'n' => {
            let rest = &bytes[start..];
            let len = rest.iter().position(|b| matches!(b, b',' | b'}' | b']' | b' ' | b'\n' | b'\r' | b'\t'));
            Some(start + len.unwrap_or(rest.len()))
        }
        _ => None,
    }
}

/// Decodes the string at `range`, which includes its quotes.
fn text_at(bytes: &[u8], range: Range<usize>) -> Option<Cow<'_, str>> {
    let quoted = bytes.get(range)?;
    let inner = quoted.strip_prefix(b"\"")?.strip_suffix(b"\"")?;
    match memchr::memchr(b'\\', inner) {
        None => std::str::from_utf8(inner).ok().map(Cow::Borrowed),
        Some(_) => Lexer::new(quoted).string().ok().map(|s| Cow::Owned(s.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = r#"{"apiVersion":"v1","kind":"Pod","metadata":{"annotations":{"a":"{}]\"}"},"creationTimestamp":null,"labels":{"app":"x","t\u0065st/é":"\"y\""},"managedFields":[{"fieldsV1":{"f:metadata":{"f:name":{}}}}],"name":"web","namespace":"default","uid":"1-2"},"spec":{"nodeName":"n1","containers":[{"name":"c"}],"n": 12 },"status":{}}"#;

    #[test]
    fn raw_metadata_does_not_depend_on_where_the_version_is() {
        for text in [
            r#"{"data":{"metadata":{}},"metadata":{"labels":{"a":"b"},"resourceVersion":"12"},"z":{"a":"b"}}"#,
            r#"{"metadata":{"resourceVersion":"12","labels":{"a":"b"}},"z":1}"#,
            r#"{"metadata":{"resourceVersion":"12" }}"#,
        ] {
            let (bytes, end) = (text.as_bytes(), text.find("12").expect("a version") + 2);
            for known in [None, Some(0), Some(end)] {
                assert_eq!(raw_metadata(bytes, known), field(bytes, &["metadata"]), "{text}");
            }
        }
    }

    #[test]
    fn metadata_is_found() {
        let meta = metadata(POD.as_bytes()).expect("a pod");
        assert_eq!(meta.name.as_deref(), Some("web"));
        assert_eq!(meta.namespace.as_deref(), Some("default"));
        assert_eq!(meta.uid.as_deref(), Some("1-2"));
        assert_eq!(meta.resource_version, None);
        assert_eq!(meta.deletion_timestamp, None);
        assert_eq!(
            meta.labels,
            [("app".into(), "x".into()), ("test/é".into(), "\"y\"".into())] as [(Cow<str>, Cow<str>); 2]
        );
        assert_eq!(&POD[meta.annotations.expect("annotations")], r#"{"a":"{}]\"}"}"#);
        assert!(POD[meta.range.clone()].starts_with("{\"annotations\"") && POD[meta.range].ends_with("\"1-2\"}"));
    }

    #[test]
    fn values_in_lists_are_found_as_written() {
        let text = br#"{"a": [1, {"b": [ 1e3 ,2.50]}, []], "a2": {}, "c":"x", "c":"y"}"#;
        use Step::{Item, Member};
        for (steps, want) in [
            (&[Member("a"), Item(1), Member("b"), Item(0)][..], Some("1e3")),
            (&[Member("a"), Item(1), Member("b"), Item(1)], Some("2.50")),
            (&[Member("a"), Item(1), Member("b"), Item(2)], None),
            (&[Member("a"), Item(2)], Some("[]")),
            (&[Member("a"), Item(2), Item(0)], None),
            (&[Member("c")], Some("\"y\"")),
            (&[Member("a"), Member("b")], None),
        ] {
            assert_eq!(at(text, steps), want.map(str::as_bytes), "{steps:?}");
        }
    }

    #[test]
    fn items_come_as_written() {
        let all = |text: &'static str| items(text.as_bytes()).map(String::from_utf8_lossy).collect::<Vec<_>>();
        assert_eq!(all(r#" [1, {"a":[2]} ,"]"]"#), ["1", r#"{"a":[2]}"#, r#""]""#]);
        assert!(["[]", "[ ]", "{}", ""].into_iter().all(|text| all(text).is_empty()));
    }

    #[test]
    fn names_come_in_the_order_of_the_text() {
        assert_eq!(names(br#" {"b": {"x": 1}, "a": 2, "b": 3}"#), ["b", "a", "b"]);
        assert!(names(b"[1]").is_empty() && names(b"").is_empty());
    }

    #[test]
    fn fields_are_found_as_written() {
        for (path, want) in [
            (&["spec", "nodeName"][..], Some("\"n1\"")),
            (&["spec", "n"], Some("12")),
            (&["spec", "containers"], Some(r#"[{"name":"c"}]"#)),
            (&["spec", "containers", "name"], None),
            (&["spec", "absent"], None),
            (&["status"], Some("{}")),
            (&["status", "phase"], None),
        ] {
            assert_eq!(field(POD.as_bytes(), path), want.map(str::as_bytes), "{path:?}");
        }
        let paths: [&[&str]; 8] = [
            &["spec", "nodeName"],
            &["status", "phase"],
            &["spec", "n"],
            &["metadata", "name"],
            &["spec", "containers", "name"],
            &["spec", "containers"],
            &["kind"],
            &[],
        ];
        let (meta, found) = metadata_and_fields(POD.as_bytes(), &paths).expect("a pod");
        assert_eq!(Some(meta), metadata(POD.as_bytes()));
        for (path, found) in paths.iter().zip(found).take(7) {
            assert_eq!(found, field(POD.as_bytes(), path), "{path:?}");
        }
        assert_eq!(text(POD.as_bytes(), &["spec", "nodeName"]).as_deref(), Some("n1"));
        assert_eq!(text(POD.as_bytes(), &["spec", "n"]), None);
    }

    #[test]
    fn the_resource_version_is_spliced_in() {
        for (before, after) in [
            (r#"{"metadata":{}}"#, r#"{"metadata":{"resourceVersion":"7"}}"#),
            (r#"{"metadata":{"name":"a"},"z":1}"#, r#"{"metadata":{"name":"a","resourceVersion":"7"},"z":1}"#),
            (
                r#"{"metadata":{"resourceVersion":"123","uid":"u"}}"#,
                r#"{"metadata":{"resourceVersion":"7","uid":"u"}}"#,
            ),
            (r#"{"metadata": { } }"#, r#"{"metadata": { "resourceVersion":"7"} }"#),
        ] {
            let meta = metadata(before.as_bytes()).expect(before);
            assert_eq!(String::from_utf8_lossy(&with_resource_version(before.as_bytes(), &meta, 7)), after);
        }
    }

    #[test]
    fn malformed_text_has_no_metadata() {
        for text in [
            "",
            "[]",
            "{",
            "{}",
            "null",
            r#"{"metadata"#,
            r#"{"metadata":"#,
            r#"{"metadata":1}"#,
            r#"{"metadata":[]}"#,
            r#"{"a":1 "metadata":{}}"#,
        ] {
            assert_eq!(metadata(text.as_bytes()), None, "{text}");
        }
        for end in 0..POD.len() - 1 {
            let cut = &POD.as_bytes()[..end];
            metadata(cut);
            field(cut, &["status", "phase"]);
            metadata_and_fields(cut, &[&["status", "phase"][..], &["spec", "nodeName"]]);
        }
    }
}
