//! Parses `--time`.

use k8s_openapi::jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp, civil::DateTime};

use crate::error::{Error, Result};

/// The API server's time is rounded down, and was read a moment ago.
const FUTURE_TOLERANCE: SignedDuration = SignedDuration::from_secs(2);

/// A time as the user has typed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypedTime {
    At(Timestamp),
    Ago(SignedDuration),
}

impl TypedTime {
    pub fn parse(text: &str) -> std::result::Result<Self, String> {
        let text = text.trim().trim_matches(['"', '\'']);
        if let Some(time) = kvfleet_units::time::parse_or_unix(text).and_then(|ms| Timestamp::from_millisecond(ms).ok()) {
            return Ok(TypedTime::At(time));
        }
        if let Ok(local) = text.parse::<DateTime>() {
            return Err(format!(
                "it has no time zone; write {local}Z for UTC, or add an offset such as +01:00"
            ));
        }
        // The parser would read the time of day `09:30:00` as a duration.
        let span = if text.contains(['+', ':']) {
            None
        } else {
            text.parse::<Span>().ok()
        };
        let duration = span.and_then(|span| span.abs().to_duration(SpanRelativeTo::days_are_24_hours()).ok());
        let forms =
            "write a time with its zone, such as 2026-12-01T09:30:00Z or \"2026-12-01 10:30 +01:00\", or an age such as \"10m ago\"";
        duration.map(TypedTime::Ago).ok_or_else(|| forms.to_owned())
    }

    /// Returns the time, which must not be in the future.
    pub fn resolve(self, now: Timestamp) -> Result<Timestamp> {
        match self {
            TypedTime::At(time) if time.duration_since(now) > FUTURE_TOLERANCE => Err(Error::usage(format!(
                "--time {time} is in the future (it is {now}); check its zone, or omit it for the newest recovery point"
            ))),
            TypedTime::At(time) => Ok(time),
            TypedTime::Ago(age) => {
                let time = now.checked_sub(age).ok().filter(|time| *time >= Timestamp::UNIX_EPOCH);
                time.ok_or_else(|| Error::usage("--time is before 1970"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str) -> std::result::Result<String, String> {
        let time = TypedTime::parse(text)?.resolve("2026-12-01T09:40:00Z".parse().unwrap());
        time.map(|time| time.to_string()).map_err(|error| error.message)
    }

    #[test]
    fn usual_forms_give_the_same_time() {
        for text in [
            "2026-12-01T09:30:00Z",
            " '2026-12-01t09:30z' ",
            "2026-12-01 09:30:00Z",
            "2026-12-01 09:30 UTC",
            "2026-12-01T09:30 utc",
            "2026-12-01 09:30:00 +0000 UTC",
            "2026-12-01 10:30 +01:00",
            "2026-12-01T04:30:00-0500",
            "1796117400",
            "1796117400000",
            "10m ago",
            "10 minutes ago",
            "9m 60s ago",
            "-10m",
            "600s",
        ] {
            assert_eq!(resolve(text).as_deref(), Ok("2026-12-01T09:30:00Z"), "{text}");
        }
        assert_eq!(resolve("2 days ago").as_deref(), Ok("2026-11-29T09:40:00Z"));
    }

    /// A failed restore names the nearest recovery point in milliseconds.
    #[test]
    fn fraction_of_a_second_is_kept() {
        assert_eq!(resolve("2026-12-01T09:30:00.123Z").as_deref(), Ok("2026-12-01T09:30:00.123Z"));
    }

    #[test]
    fn time_without_a_zone_is_not_guessed() {
        for text in ["2026-12-01T09:30:00", "2026-12-01 09:30", "2026-12-01"] {
            assert!(resolve(text).unwrap_err().contains("no time zone"), "{text}");
        }
        for text in [
            "09:30",
            "09:30:00",
            "2026-12-01 09:30 CET",
            "2026-12-01 09:30 UTC+1",
            "10",
            "",
            "+10m",
            "1 month ago",
        ] {
            assert!(resolve(text).unwrap_err().contains("with its zone"), "{text}");
        }
    }

    #[test]
    fn future_is_rejected() {
        assert!(resolve("2026-12-01T10:30:00Z").unwrap_err().contains("in the future"));
    }
}
