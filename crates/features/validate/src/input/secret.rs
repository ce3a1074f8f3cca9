//! Masks the values of Secrets in messages.

use apimachinery::{Value, base64, go_text, json};

/// What stands for a hidden text.
pub(super) const MASK: &str = "***";

/// A shorter value is masked only as a whole word, because it is part of so many others.
const SHORT: usize = 6;

/// The beginning of a value is masked from this length, because messages cut long values off.
const PREFIX: usize = 16;

/// Texts to mask, sorted.
#[derive(Default)]
pub(super) struct Words(Vec<String>);

impl Words {
    /// Takes values, with the other spellings in which a message may have them.
    pub(super) fn new(values: Vec<String>) -> Words {
        let mut words = Vec::new();
        for value in values {
            let decoded = base64::decode(&value).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let encoded = ::base64::Engine::encode(&::base64::engine::general_purpose::STANDARD, &value);
            for text in decoded.into_iter().chain([value]) {
                let quoted = [go_text::quote(&text), json::encode_text(&Value::from(text.as_str()))];
                words.extend(quoted.iter().map(|quoted| quoted[1..quoted.len() - 1].to_owned()));
                words.extend(text.lines().map(str::trim).filter(|line| line.len() >= SHORT).map(str::to_owned));
                words.extend([text.trim().to_owned(), text]);
            }
            words.push(encoded);
        }
        words.retain(|word| !word.trim().is_empty());
        words.sort_unstable();
        words.dedup();
        Words(words)
    }

    /// Takes the values of whole Secrets.
    pub(super) fn of_secrets(secrets: &[Value]) -> Words {
        let maps = secrets.iter().flat_map(|secret| ["data", "stringData"].map(|field| secret.get(field)));
        let values = maps.filter_map(|map| map?.as_object()).flat_map(|map| map.values());
        Words::new(values.map(|value| value.as_str().map_or_else(|| json::encode_text(value), str::to_owned)).collect())
    }

    pub(super) fn mask(&self, text: &str) -> String {
        let (mut out, mut rest) = (String::new(), text);
        while let Some(c) = rest.chars().next() {
            let length = rest.floor_char_boundary(self.longest_prefix(rest.as_bytes()));
            let is_inside_word =
                out.ends_with(char::is_alphanumeric) || rest[length..].starts_with(char::is_alphanumeric);
            if length >= SHORT || length > 0 && !is_inside_word {
                out.push_str(MASK);
                rest = &rest[length..];
            } else {
                out.push(c);
                rest = &rest[c.len_utf8()..];
            }
        }
        out
    }

    /// Returns the length of the longest word, or long beginning of a word, that a text begins with.
    fn longest_prefix(&self, mut text: &[u8]) -> usize {
        while !text.is_empty() {
            let after = self.0.partition_point(|word| word.as_bytes() <= text);
            let common = |word: &String| word.bytes().zip(text).take_while(|(a, b)| a == *b).count();
            let before = after.checked_sub(1).map(|index| &self.0[index]);
            let (shared, shared_with_next) = (before.map_or(0, common), self.0.get(after).map_or(0, common));
            if shared.max(shared_with_next) >= PREFIX {
                return shared.max(shared_with_next);
            }
            if before.is_none_or(|word| word.len() == shared) {
                return shared;
            }
            text = &text[..shared];
        }
        0
    }
}

/// Masks the character that an error of the JSON parser quotes, unless it is one of JSON's own.
pub(super) fn without_character(message: &str) -> String {
    let parts = message.split_once("invalid character '").and_then(|(before, rest)| {
        let (character, after) = rest.split_once("' ")?;
        (!character.starts_with(['{', '}', '[', ']', ',', ':', '"', '/'])).then_some((before, after))
    });
    parts.map_or_else(|| message.to_owned(), |(before, after)| format!("{before}invalid character {after}"))
}
