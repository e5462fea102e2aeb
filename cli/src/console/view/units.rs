//! Formats numbers and times for tiles, tables and axes.

use k8s_openapi::jiff::Timestamp;
use maud::{Html, html};

use crate::output::age;

/// Stands for a value that is not known.
pub const NONE: &str = "–";

/// Rounds to three significant digits, without trailing zeros.
fn significant(value: f64) -> String {
    let decimals = [100.0, 10.0].into_iter().filter(|limit| value < *limit).count();
    let text = format!("{value:.decimals$}");
    if decimals == 0 {
        text
    } else {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    }
}

fn scaled(mut value: f64, step: f64, suffixes: &[&str]) -> String {
    let mut suffixes = suffixes.iter().peekable();
    let mut suffix = "";
    while let Some(next) = suffixes.next() {
        suffix = next;
        if value < step - 0.5 || suffixes.peek().is_none() {
            break;
        }
        value /= step;
    }
    significant(value) + suffix
}

pub fn compact(value: f64) -> String {
    scaled(value, 1_000.0, &["", "k", "M", "G"])
}

pub fn rate(per_second: f64) -> String {
    compact(per_second) + "/s"
}

pub fn latency(seconds: f64) -> String {
    if seconds == 0.0 {
        "0".to_owned()
    } else {
        scaled(seconds * 1e6, 1_000.0, &[" µs", " ms", " s"])
    }
}

pub fn micros(duration_us: u64) -> String {
    latency(duration_us as f64 / 1e6)
}

pub fn fractional_size(bytes: f64) -> String {
    scaled(bytes, 1_024.0, &[" B", " KiB", " MiB", " GiB", " TiB"])
}

pub fn size(bytes: u64) -> String {
    fractional_size(bytes as f64)
}

pub fn number(count: u64) -> String {
    indicatif::HumanCount(count).to_string()
}

pub fn or_none<T>(value: Option<T>, format: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| NONE.to_owned(), format)
}

/// Returns `5m ago` or `in 5m`.
pub fn relative(time: Timestamp) -> String {
    let elapsed = Timestamp::now().duration_since(time);
    match age(elapsed.unsigned_abs()) {
        _ if elapsed.as_secs() == 0 => "just now".to_owned(),
        span if elapsed.is_negative() => format!("in {span}"),
        span => format!("{span} ago"),
    }
}

/// Shows a relative time, with the exact one as its tooltip.
pub fn time(time: Option<Timestamp>) -> Html {
    html! { @match time {
        Some(time) => time title=(format!("{time:.0}")) { (relative(time)) },
        None => (NONE),
    } }
}

pub fn time_of(rfc3339: &str) -> Html {
    time(rfc3339.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_three_digits_and_a_unit() {
        assert_eq!(
            [0.0, 0.25, 10.0, 100.0, 999.7, 12_340.0].map(compact),
            ["0", "0.25", "10", "100", "1k", "12.3k"]
        );
        assert_eq!([0.000_25, 0.012, 2_000.0].map(latency), ["250 µs", "12 ms", "2000 s"]);
        assert_eq!([0, 1_536, 1 << 30].map(size), ["0 B", "1.5 KiB", "1 GiB"]);
    }
}
