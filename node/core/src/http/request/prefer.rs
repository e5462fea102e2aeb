//! Parses the `return` preference of `Prefer` (RFC 7240). Unknown preferences are ignored, as the RFC requires. Applied ones are confirmed
//! in `Preference-Applied`.

use axum::http::{HeaderMap, HeaderName};

/// The content of the response to a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum PreferReturn {
    /// Headers only.
    Minimal,
    /// The record's envelope.
    Representation,
}

impl PreferReturn {
    /// Returns the client's first valid preference, if any.
    pub(in crate::http) fn parse(headers: &HeaderMap) -> Option<Self> {
        let values = headers
            .get_all(const { HeaderName::from_static("prefer") })
            .into_iter()
            .filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split([',', ';'])).find_map(|preference| {
            let (name, value) = preference.split_once('=')?;
            if !name.trim().eq_ignore_ascii_case("return") {
                return None;
            }
            match value.trim().trim_matches('"') {
                "minimal" => Some(PreferReturn::Minimal),
                "representation" => Some(PreferReturn::Representation),
                _ => None,
            }
        })
    }

    /// The value for `Preference-Applied`.
    pub(in crate::http) fn as_str(self) -> &'static str {
        match self {
            PreferReturn::Minimal => "return=minimal",
            PreferReturn::Representation => "return=representation",
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn first_known_preference_wins() {
        for (value, expected) in [
            ("return=minimal", Some(PreferReturn::Minimal)),
            ("kv-details, Return = \"representation\"", Some(PreferReturn::Representation)),
            (
                "respond-async; return=representation, return=minimal",
                Some(PreferReturn::Representation),
            ),
            ("return=everything", None),
            ("return", None),
        ] {
            let headers = [(const { HeaderName::from_static("prefer") }, HeaderValue::from_static(value))];
            assert_eq!(PreferReturn::parse(&headers.into_iter().collect()), expected, "{value}");
        }
    }
}
