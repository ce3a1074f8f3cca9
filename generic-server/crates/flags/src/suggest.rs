//! Finds the flag or subcommand that a mistyped one was meant to be.

/// The similarity, from 0 to 1, below which a suggestion would mislead.
const MIN_SIMILARITY: f64 = 0.6;
/// The length beyond which an argument is no mistyped name.
const MAX_LENGTH: usize = 100;

/// Returns the most similar name. Edit distance finds typos; shared words and letter pairs find shortened names.
pub fn similar<'a>(given: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if given.len() > MAX_LENGTH {
        return None;
    }
    let given = given.to_lowercase().replace('_', "-");
    let similarity = |name: &str| {
        let pairs = strsim::sorensen_dice(&given, name);
        let has_every_word = given.split('-').all(|word| name.split('-').any(|known| known == word));
        let words = if has_every_word { 0.8 + pairs / 10.0 } else { pairs };
        words.max(strsim::normalized_damerau_levenshtein(&given, name))
    };
    let scored = known.into_iter().map(|name| (similarity(name), name)).filter(|(score, _)| *score >= MIN_SIMILARITY);
    scored.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, name)| name)
}
