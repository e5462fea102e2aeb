//! Parsers of flag values. clap adds the flag's name to their errors.

use std::{ops::RangeInclusive, time::Duration};

use kvfleet_api::moves::MAX_FREEZE_MS;
use kvfleet_units::{duration, quantity};

const SECOND: Duration = Duration::from_secs(1);
const TEN_YEARS: Duration = Duration::from_secs(87_600 * 3_600);

fn duration_within(text: &str, bounds: RangeInclusive<Duration>, range: &str) -> Result<Duration, String> {
    let value = duration::parse(text.trim()).map_err(|error| error.to_string())?;
    let is_in_range = bounds.contains(&value);
    is_in_range.then_some(value).ok_or_else(|| format!("use a duration from {range}"))
}

pub(super) fn interval(text: &str) -> Result<Duration, String> {
    duration_within(text, SECOND..=60 * SECOND, "1s to 1m")
}

pub(super) fn period(text: &str) -> Result<Duration, String> {
    duration_within(text, SECOND..=TEN_YEARS, "1s to 87600h")
}

/// A period, or `none` for no limit.
#[derive(Clone, Copy)]
pub(super) struct MaxAge(pub(super) Option<Duration>);

pub(super) fn max_age(text: &str) -> Result<MaxAge, String> {
    if text.trim() == "none" {
        return Ok(MaxAge(None));
    }
    let limit = period(text).map_err(|error| format!("{error}, or none"))?;
    Ok(MaxAge(Some(limit)))
}

pub(super) fn freeze(text: &str) -> Result<Duration, String> {
    duration_within(text, Duration::from_millis(1)..=Duration::from_millis(MAX_FREEZE_MS), "1ms to 1m")
}

pub(super) fn linger(text: &str) -> Result<Duration, String> {
    duration_within(text, Duration::ZERO..=Duration::from_hours(24), "0s to 24h")
}

pub(super) fn rate(text: &str) -> Result<u64, String> {
    let bytes = quantity::parse(text.trim()).map_err(|error| error.to_string())?;
    let too_low = || "use at least 1Ki, such as 50Mi".to_owned();
    (bytes >= 1 << 10).then_some(bytes).ok_or_else(too_low)
}

pub(super) fn writer(text: &str) -> Result<String, String> {
    let text = text.trim();
    let invalid = || "use 1 to 63 ASCII letters, digits and hyphens".to_owned();
    crate::repository::names::is_writer(text)
        .then(|| text.to_owned())
        .ok_or_else(invalid)
}
