//! Parses `ttl` and `expires_at` into the requested expiry. The state machine applies the tenant's limits, and counts a TTL from the
//! leader's timestamp.

use std::time::Duration;

use kvfleet_api::{Code, tenant::bounds};

use super::{query::Query, reject};
use crate::{
    protocol::{problem::Failure, time},
    state::Ttl,
};

/// Parses the expiry of a write. `now_ms` is called only for `expires_at`.
pub(crate) fn from_query(query: &mut Query, now_ms: impl FnOnce() -> u64) -> Result<Ttl, Failure> {
    parse(query.take("ttl")?.as_deref(), query.take("expires_at")?.as_deref(), now_ms)
}

/// Parses an expiry from the texts of its two parameters or fields.
pub(in crate::http) fn parse(ttl: Option<&str>, expires_at: Option<&str>, now_ms: impl FnOnce() -> u64) -> Result<Ttl, Failure> {
    match (ttl, expires_at) {
        (None, None) => Ok(Ttl::Default),
        (Some(_), Some(_)) => Err(invalid("ttl", "give ttl= or expires_at=, not both")),
        (Some(text), None) => parse_ttl(text),
        (None, Some(text)) => parse_expires_at(text, now_ms()),
    }
}

fn parse_ttl(text: &str) -> Result<Ttl, Failure> {
    if text == "null" {
        return Ok(Ttl::Never);
    }
    match kvfleet_units::duration::ttl_milliseconds(text).ok() {
        None => Err(invalid(
            "ttl",
            "write seconds (90) or a duration such as 90s, 1.5h or 1d12h (units: w, d, h, m, s, ms); 0 = no expiry",
        )),
        Some(0) => Ok(Ttl::Never),
        Some(ms) if ms < bounds::TTL_MIN_MS => Err(invalid("ttl", "must be at least one second; 0 = no expiry")),
        Some(ms) if ms > bounds::TTL_MAX_MS => Err(invalid("ttl", "must be at most ten years (87600h); 0 = no expiry")),
        Some(ms) => Ok(Ttl::For(ms)),
    }
}

/// `now_ms` is this member's view of the shard's time, which is good enough to catch mistakes. The local clock is not: if it were wrong,
/// this member would reject what all others accept. The leader's timestamp decides whether the expiry is at least a second ahead.
fn parse_expires_at(text: &str, now_ms: u64) -> Result<Ttl, Failure> {
    if matches!(text, "null" | "0") {
        return Ok(Ttl::Never);
    }
    let detail = "write a time in RFC 3339, with its time zone (2030-01-31T12:00:00Z), or in Unix milliseconds; 0 = never";
    let expiry_ms = time::parse(text).ok_or_else(|| invalid("expires_at", detail))?;
    if expiry_ms <= now_ms {
        return Err(invalid(
            "expires_at",
            "the time is in the past (a number is Unix milliseconds, not seconds)",
        ));
    }
    if expiry_ms - now_ms > bounds::TTL_MAX_MS + MAX_CLOCK_LAG_MS {
        return Err(invalid("expires_at", "must be at most ten years ahead; 0 = no expiry"));
    }
    Ok(Ttl::Until(expiry_ms))
}

/// Tests whether an imported record has expired, or does so within the minimum TTL. A number that is in the future if read as seconds does
/// not count, because skipping it would hide that mistake.
pub(in crate::http) fn has_passed(expires_at: &str, now_ms: u64) -> bool {
    let is_future_seconds = |number: u64| (now_ms / 1_000..MAX_UNIX_SECONDS).contains(&number);
    let is_never_or_mistake = expires_at
        .trim()
        .parse()
        .is_ok_and(|number| number == 0 || is_future_seconds(number));
    !is_never_or_mistake && time::parse(expires_at).is_some_and(|expiry_ms| expiry_ms < now_ms.saturating_add(bounds::TTL_MIN_MS))
}

/// The year 10000 in seconds, and 1978 in milliseconds.
const MAX_UNIX_SECONDS: u64 = 253_402_300_800;

/// Tolerance for this member lagging behind the shard's time, so that it does not reject an expiry that the leader would accept.
const MAX_CLOCK_LAG_MS: u64 = 60_000;

/// Parses a duration into milliseconds. Returns `None` for invalid text; the caller supplies the error message.
pub(in crate::http) fn duration_ms(text: &str) -> Option<u64> {
    kvfleet_units::duration::milliseconds(text).ok()
}

/// Parses a duration above zero.
pub(in crate::http) fn duration(text: &str) -> Option<Duration> {
    duration_ms(text).filter(|ms| *ms > 0).map(Duration::from_millis)
}

fn invalid(name: &str, detail: &str) -> Failure {
    reject::field(Code::InvalidTtl, name, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_query(query: &str) -> Result<Ttl, Code> {
        let mut query = Query::parse(Some(query)).unwrap();
        from_query(&mut query, || 1_795_262_400_000).map_err(|failure| failure.0.code)
    }

    #[test]
    fn ttl_and_expires_at_are_parsed_within_bounds() {
        for (query, expected) in [
            ("", Ttl::Default),
            ("ttl=90", Ttl::For(90_000)),
            ("ttl=90s", Ttl::For(90_000)),
            ("ttl=1h30m", Ttl::For(5_400_000)),
            ("ttl=1m500ms", Ttl::For(60_500)),
            ("ttl=1000ms", Ttl::For(1_000)),
            ("ttl=87600h", Ttl::For(bounds::TTL_MAX_MS)),
            ("ttl=7d", Ttl::For(604_800_000)),
            ("ttl=1w", Ttl::For(604_800_000)),
            ("ttl=1.5h", Ttl::For(5_400_000)),
            ("ttl=1.5", Ttl::For(1_500)),
            ("ttl=90.0", Ttl::For(90_000)),
            ("expires_at=2026-11-21T14:00:00+01:00", Ttl::Until(1_795_266_000_000)),
            ("ttl=0", Ttl::Never),
            ("ttl=0h", Ttl::Never),
            ("ttl=0ms", Ttl::Never),
            ("ttl=null", Ttl::Never),
            ("expires_at=0", Ttl::Never),
            ("expires_at=null", Ttl::Never),
        ] {
            assert_eq!(parse_query(query), Ok(expected), "{query}");
        }
        for query in [
            "ttl=",
            "ttl=soon",
            "ttl=-1",
            "ttl=-5s",
            "ttl=1y",
            "ttl=.",
            "ttl=1.2.3",
            "ttl=0.0001",
            "ttl=522w",
            "ttl=s",
            "ttl=5+s",
            "ttl=999ms",
            "ttl=87600h1ms",
            "ttl=99999999999999999999",
            "ttl=18446744073709551615",
            "ttl=18446744073709551615h",
            "expires_at=",
            "expires_at=2020-01-01T00:00:00Z",
            "expires_at=1795262400",
            "expires_at=9999-01-01T00:00:00Z",
            "expires_at=tomorrow",
            "ttl=5s&expires_at=2030-01-01T00:00:00Z",
        ] {
            assert_eq!(parse_query(query), Err(Code::InvalidTtl), "{query}");
        }
        assert_eq!(parse_query("ttl=5s&ttl=6s"), Err(Code::InvalidParameter));
    }

    #[test]
    fn expires_at_is_checked_against_the_clock() {
        let now = 1_795_262_400_000;
        assert_eq!(parse_expires_at("2026-11-21T12:00:01Z", now).ok(), Some(Ttl::Until(now + 1_000)));
        assert_eq!(parse_expires_at("1795262401000", now).ok(), Some(Ttl::Until(now + 1_000)));
        assert!(parse_expires_at("2026-11-21T12:00:00Z", now).is_err());
        assert!(parse_expires_at(&(now + bounds::TTL_MAX_MS).to_string(), now).is_ok());
        assert!(parse_expires_at(&(now + bounds::TTL_MAX_MS + 2 * MAX_CLOCK_LAG_MS).to_string(), now).is_err());
    }
}
