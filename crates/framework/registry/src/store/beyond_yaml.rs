//! Valid JSON that upstream refuses in an apply, because it reads it as YAML.

/// Returns the warning for such a body.
pub(super) fn warning(body: &[u8]) -> Option<&'static str> {
    if !body.starts_with(b"{") {
        return None;
    }
    if has_character_beyond_yaml(body) {
        Some(BEYOND_YAML)
    } else {
        has_key_beyond_yaml(body).then_some(KEY_BEYOND_YAML)
    }
}

const BEYOND_YAML: &str = "the Go kube-apiserver refuses this apply, because it reads JSON as YAML 1.1; escape the \
                           characters from U+007F to U+009F, and do not escape those beyond U+FFFF";

/// Returns whether JSON has a control character or an escaped surrogate, neither of which upstream's YAML parser takes.
fn has_character_beyond_yaml(mut json: &[u8]) -> bool {
    // Without a branch, many bytes are tested at once.
    if !json.iter().fold(false, |any, &byte| any | (byte >= 0x7f) | (byte == b'\\')) {
        return false;
    }
    while let Some(at) = json.iter().position(|byte| matches!(byte, 0x7f | 0xc2 | b'\\')) {
        json = match &json[at..] {
            [0x7f, ..] | [0xc2, 0x80..=0x84 | 0x86..=0x9f, ..] | [b'\\', b'u', b'd' | b'D', b'8'..=b'f', ..] => {
                return true;
            }
            other => other.get(2..).unwrap_or_default(),
        };
    }
    false
}

const KEY_BEYOND_YAML: &str = "the Go kube-apiserver refuses this apply, because it reads JSON as YAML 1.1, in which a \
                               key has one line of at most 1,024 characters with its quotes";

/// Returns whether JSON has a key that upstream's YAML parser does not take: a long one, or one with a line break.
fn has_key_beyond_yaml(json: &[u8]) -> bool {
    const LONGEST: usize = 1022;
    if json.is_ascii() && json.as_chunks::<{ LONGEST / 2 }>().0.iter().all(|chunk| chunk.contains(&b'"')) {
        return false;
    }
    let (mut start, mut bytes) = (None, json.iter().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match (byte, start) {
            (b'\\', _) => _ = bytes.next(),
            (b'"', None) => start = Some(at + 1),
            (b'"', Some(first)) => {
                start = None;
                if json.get(at + 1) == Some(&b':')
                    && let Ok(key) = str::from_utf8(&json[first..at])
                    && (key.chars().count() > LONGEST || key.contains(['\u{85}', '\u{2028}', '\u{2029}']))
                {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}
