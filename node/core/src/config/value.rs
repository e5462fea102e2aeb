//! Parsers for setting values. Each error message is phrased to follow the value: "`5` must be …".

use std::{path::PathBuf, time::Duration};

use super::{arguments::RawValue, error::ConfigError};
use crate::state::Level;

impl RawValue {
    /// Parses the value. The error names the field.
    pub(super) fn parse<T>(&self, parser: impl FnOnce(&str) -> Result<T, String>) -> Result<T, ConfigError> {
        parser(self.text.trim()).map_err(|problem| self.invalid(problem))
    }

    /// Returns an error about this value.
    pub(super) fn invalid(&self, problem: impl Into<String>) -> ConfigError {
        ConfigError::Value {
            field: self.field,
            value: self.text.clone(),
            origin: self.origin.clone(),
            problem: problem.into(),
        }
    }
}

/// Parses a duration as in the custom resources: `75ms`, `1m30s`.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    kvfleet_units::duration::parse(text).map_err(|error| error.problem().to_owned())
}

/// Parses a quantity as in the custom resources: `16Ki`, `1e9`.
pub(super) fn quantity(text: &str) -> Result<u64, String> {
    kvfleet_units::quantity::parse(text).map_err(|error| error.problem().to_owned())
}

pub(super) fn boolean(text: &str) -> Result<bool, String> {
    kvfleet_units::boolean::parse(text).map_err(|error| error.problem().to_owned())
}

pub(super) fn unsigned(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "must be a whole number, not negative".to_owned())
}

pub(super) fn path(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() || text == "true" {
        return Err("must be a path".to_owned());
    }
    Ok(PathBuf::from(text))
}

/// Parses `HOST:PORT`. The host may be a name, an IPv4 address or an IPv6 address in brackets.
pub(super) fn address(text: &str) -> Result<String, String> {
    let invalid = || "must be HOST:PORT, such as 0.0.0.0:8080, localhost:12345 or [::]:8080".to_owned();
    let (host, port) = text.rsplit_once(':').ok_or_else(invalid)?;
    let bracketed = host.starts_with('[') && host.ends_with(']');
    if host.is_empty() || (host.contains(':') && !bracketed) || host.contains(char::is_whitespace) || port.parse::<u16>().is_err() {
        return Err(invalid());
    }
    Ok(text.to_owned())
}

/// Parses the base URL of an OTLP collector and strips any trailing slash.
pub(super) fn collector_url(text: &str) -> Result<String, String> {
    let is_base = |url: &reqwest::Url| {
        let has_credentials = !url.username().is_empty() || url.password().is_some();
        matches!(url.scheme(), "http" | "https") && !has_credentials && url.query().is_none() && url.fragment().is_none()
    };
    let url = reqwest::Url::parse(text)
        .ok()
        .filter(is_base)
        .ok_or("must be an http or https URL without credentials or a query, such as http://collector.monitoring:4318")?;
    let base = url.as_str().trim_end_matches('/');
    if base.ends_with("/v1/traces") || base.ends_with("/v1/metrics") {
        return Err("must be the collector's base URL: leave out /v1/traces and /v1/metrics".to_owned());
    }
    Ok(base.to_owned())
}

/// Parses a feature level that this binary supports.
pub(super) fn level(text: &str) -> Result<Level, String> {
    let supported = Level::FLOOR..=Level::NEWEST;
    let level = text.parse().map(Level).ok().filter(|level| supported.contains(level));
    level.ok_or_else(|| {
        format!(
            "must be a feature level between {} and {}, which this release supports; remove the flag, or run release {} for a lower level",
            Level::FLOOR,
            Level::NEWEST,
            kvfleet_api::admin::FLOOR_RELEASE
        )
    })
}

/// Parses a member name. It must be a DNS name, because it appears in addresses, messages and file names.
pub(super) fn name(text: &str) -> Result<String, String> {
    let is_allowed = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit() || character == '-' || character == '.';
    if text.is_empty() || text.len() > 253 || !text.chars().all(is_allowed) || text.starts_with(['-', '.']) || text.ends_with(['-', '.']) {
        return Err("must be a DNS name: lower-case letters, digits, `-` and `.`, at most 253 characters".to_owned());
    }
    Ok(text.to_owned())
}

/// Whether `text` is a DNS label, as a tenant name must be.
pub(crate) fn is_dns_label(text: &str) -> bool {
    text.len() <= 63 && !text.contains('.') && name(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_match_the_custom_resources() {
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        assert_eq!(quantity("16Ki"), Ok(16 << 10));
        assert_eq!(quantity("1e3"), Ok(1_000));
        assert!(duration("5").is_err_and(|problem| problem.starts_with("is not a duration: write ")));
        assert!(quantity("16 Ki").is_err_and(|problem| problem.starts_with("is not a quantity: write ")));
    }

    #[test]
    fn levels() {
        assert_eq!(level(&Level::FLOOR.to_string()), Ok(Level::FLOOR));
        assert_eq!(level(&Level::NEWEST.to_string()), Ok(Level::NEWEST));
        for text in [
            "",
            "0",
            "-1",
            "one",
            &(Level::FLOOR.0 - 1).to_string(),
            &Level::NEWEST.next().to_string(),
        ] {
            assert!(level(text).is_err(), "{text}");
        }
    }

    #[test]
    fn addresses() {
        for text in ["0.0.0.0:8080", "localhost:12345", "[::1]:0", "a-s0-0.a-peers.default.svc:7400"] {
            assert!(address(text).is_ok(), "{text}");
        }
        for text in [
            "8080",
            ":8080",
            "localhost",
            "localhost:",
            "localhost:x",
            "::1:80",
            "a b:1",
            "h:70000",
        ] {
            assert!(address(text).is_err(), "{text}");
        }
    }

    #[test]
    fn names() {
        for text in ["a", "prod-s0-0", "node.example"] {
            assert!(name(text).is_ok(), "{text}");
        }
        for text in ["", "A", "a_b", "-a", "a/b", "a."] {
            assert!(name(text).is_err(), "{text}");
        }
    }

    #[test]
    fn collector_urls() {
        for (text, base) in [
            ("http://collector:4318/", "http://collector:4318"),
            ("http://[::1]:4318", "http://[::1]:4318"),
            ("https://example.org/otlp/", "https://example.org/otlp"),
        ] {
            assert_eq!(collector_url(text).as_deref(), Ok(base));
        }
        for text in [
            "collector:4318",
            "grpc://c:4317",
            "http://",
            "http://u:p@c",
            "http://c?a=b",
            "http://c:4318/v1/traces",
        ] {
            assert!(collector_url(text).is_err(), "{text}");
        }
    }
}
