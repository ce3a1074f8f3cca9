//! Formats numbers for people.

pub(crate) fn duration(seconds: i64) -> String {
    registry::printer::human(seconds.max(0))
}

pub(crate) fn span(time: std::time::Duration) -> String {
    duration(time.as_secs() as i64)
}

pub(crate) fn latency(micros: u64) -> String {
    let millis = micros as f64 / 1e3;
    if millis < 1e3 { format!("{millis:.1} ms") } else { format!("{:.1} s", millis / 1e3) }
}

pub(crate) fn size(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10).clamp(1, 4);
    let unit = ["KiB", "MiB", "GiB", "TiB"][power as usize - 1];
    format!("{:.1} {unit}", bytes as f64 / 1024_u64.pow(power) as f64)
}

pub(crate) fn counted(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
