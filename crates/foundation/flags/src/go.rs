//! Parses numbers and booleans like Go's standard library, with the same error messages.

use apimachinery::go_text;

/// Parses like Go's strconv.ParseBool.
pub(crate) fn parse_bool(text: &str) -> Result<bool, String> {
    go_text::parse_bool(text)
        .ok_or_else(|| format!("strconv.ParseBool: parsing {}: invalid syntax", go_text::quote(text)))
}

/// Parses like Go's strconv.ParseInt with base 0: a prefix selects the base and allows underscores between digits.
pub(crate) fn parse_int(text: &str, bits: u32) -> Result<i64, String> {
    let fail = |what: &str| Err(format!("strconv.ParseInt: parsing {}: {what}", go_text::quote(text)));
    let (negative, unsigned) = match text.strip_prefix(['-', '+']) {
        Some(rest) => (text.starts_with('-'), rest),
        None => (false, text),
    };
    let lower = unsigned.to_ascii_lowercase();
    let (radix, digits) = [("0x", 16), ("0b", 2), ("0o", 8)]
        .into_iter()
        .find_map(|(prefix, radix)| Some((radix, lower.strip_prefix(prefix)?)))
        .unwrap_or_else(|| match lower.strip_prefix('0') {
            Some(octal) if !octal.is_empty() => (8, octal),
            _ => (10, lower.as_str()),
        });
    let digits = if radix == 10 { digits.to_owned() } else { digits.replace('_', "") };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return fail("invalid syntax");
    }
    let signed = if negative { format!("-{digits}") } else { digits };
    match i64::from_str_radix(&signed, radix) {
        Ok(number) if bits == 64 || i32::try_from(number).is_ok() => Ok(number),
        _ => fail("value out of range"),
    }
}

/// Parses like Go's strconv.ParseFloat, to the extent that flags need.
pub(crate) fn parse_float(text: &str) -> Result<f64, String> {
    match text.parse::<f64>() {
        Ok(number) if number.is_finite() => Ok(number),
        _ => Err(format!("strconv.ParseFloat: parsing {}: invalid syntax", go_text::quote(text))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers() {
        let check = |text: &str, expect: Result<i64, &str>| {
            let expect = expect.map_err(|what| format!("strconv.ParseInt: parsing {text:?}: {what}"));
            assert_eq!(parse_int(text, 64), expect);
        };
        check("400", Ok(400));
        check("-5", Ok(-5));
        check("+5", Ok(5));
        check("0", Ok(0));
        check("0x1F", Ok(31));
        check("0o17", Ok(15));
        check("017", Ok(15));
        check("0b101", Ok(5));
        check("-9223372036854775808", Ok(i64::MIN));
        check("9223372036854775808", Err("value out of range"));
        for text in ["", "-", "4.5", "abc", "1e3", " 1", "09", "0x", "1_000"] {
            check(text, Err("invalid syntax"));
        }
        assert!(parse_int("2147483648", 32).is_err());
    }

    #[test]
    fn booleans_and_floats() {
        assert_eq!(parse_bool("T"), Ok(true));
        assert_eq!(parse_bool("0"), Ok(false));
        assert!(parse_bool("yes").is_err());
        assert_eq!(parse_float("0.01"), Ok(0.01));
        assert!(parse_float("NaN").is_err());
        assert!(parse_float("").is_err());
    }
}
