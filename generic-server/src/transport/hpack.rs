//! Keeps the response headers that never repeat out of a connection's HPACK table.
//!
//! The encoder indexes every value unless it is marked as sensitive. Dates and audit IDs would fill each connection's
//! table, about 10 KiB, and every response would be compared with all of them.

use std::{cell::RefCell, time::SystemTime};

use http::{HeaderMap, HeaderName, HeaderValue, header::DATE};

const AUDIT_ID: HeaderName = HeaderName::from_static("audit-id");

/// Adds the date if it is missing, and marks it and the audit ID as never indexed.
pub(super) fn mark_unique(headers: &mut HeaderMap) {
    headers.entry(DATE).or_insert_with(date).set_sensitive(true);
    if let Some(id) = headers.get_mut(AUDIT_ID) {
        id.set_sensitive(true);
    }
}

/// Returns the current date, which each thread formats once a second.
fn date() -> HeaderValue {
    thread_local! {
        static LAST: RefCell<Option<(u64, HeaderValue)>> = const { RefCell::new(None) };
    }
    let now = SystemTime::now().max(SystemTime::UNIX_EPOCH);
    let second = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    LAST.with_borrow_mut(|last| match last {
        Some((formatted, date)) if *formatted == second => date.clone(),
        _ => {
            let date = HeaderValue::try_from(httpdate::fmt_http_date(now)).expect("a date is ASCII");
            last.insert((second, date)).1.clone()
        }
    })
}

#[cfg(test)]
mod tests {
    use http::header::CONTENT_TYPE;

    use super::*;

    #[test]
    fn only_unique_headers_are_unindexed() {
        let value = HeaderValue::from_static;
        let mut headers = HeaderMap::from_iter([(AUDIT_ID, value("1")), (CONTENT_TYPE, value("text/plain"))]);
        mark_unique(&mut headers);
        assert_eq!([AUDIT_ID, DATE, CONTENT_TYPE].map(|name| headers[name].is_sensitive()), [true, true, false]);
        assert!(httpdate::parse_http_date(headers[DATE].to_str().expect("text")).is_ok());
        let mut proxied = HeaderMap::from_iter([(DATE, value("then"))]);
        mark_unique(&mut proxied);
        assert_eq!(proxied[DATE], "then");
    }
}
