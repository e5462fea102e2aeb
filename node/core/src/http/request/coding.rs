//! Selects a content coding, gzip or zstd, from `Content-Encoding` and `Accept-Encoding`. The codecs are in `decoder` and
//! `response::compression`.

use axum::http::{HeaderMap, HeaderName, header};
use kvfleet_api::Code;

use super::reject;
use crate::protocol::{accept, problem::Failure};

/// A supported content coding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Coding {
    /// RFC 1952.
    Gzip,
    /// RFC 8878.
    Zstd,
}

impl Coding {
    /// The name in headers.
    pub(in crate::http) fn name(self) -> &'static str {
        match self {
            Coding::Gzip => "gzip",
            Coding::Zstd => "zstd",
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let is = |candidate: &str| name.eq_ignore_ascii_case(candidate);
        if is("gzip") || is("x-gzip") {
            Some(Coding::Gzip)
        } else {
            is("zstd").then_some(Coding::Zstd)
        }
    }

    /// The coding of the request body; `None` if it is not compressed.
    pub(in crate::http) fn for_request(headers: &HeaderMap) -> Result<Option<Self>, Failure> {
        if !headers.contains_key(header::CONTENT_ENCODING) {
            return Ok(None);
        }
        let reject = |detail: String| Err(reject::field(Code::UnsupportedMediaType, "Content-Encoding", detail));
        let mut codings = list_items(headers, &header::CONTENT_ENCODING).filter(|name| !name.eq_ignore_ascii_case("identity"));
        match (codings.next(), codings.next()) {
            (None, _) => Ok(None),
            (Some(name), None) => match Self::parse(name) {
                Some(coding) => Ok(Some(coding)),
                None => reject(format!(
                    "{name} is not supported; compress the body with gzip or zstd, or send it uncompressed"
                )),
            },
            (Some(_), Some(_)) => reject("the body is encoded more than once; compress it once, with gzip or zstd".to_owned()),
        }
    }

    /// The coding that the client prefers for the response. A tie goes to zstd, which is faster and smaller.
    pub(in crate::http) fn for_response(headers: &HeaderMap) -> Option<Self> {
        let (gzip, zstd) = Self::weights(headers);
        (gzip.max(zstd) > 0).then_some(if zstd >= gzip { Coding::Zstd } else { Coding::Gzip })
    }

    /// Tests whether a response may be compressed with gzip. Without `Accept-Encoding`, any coding is acceptable (RFC 9110, 12.5.3).
    pub(in crate::http) fn accepts_gzip(headers: &HeaderMap) -> bool {
        !headers.contains_key(header::ACCEPT_ENCODING) || Self::weights(headers).0 > 0
    }

    /// The weights of gzip and zstd in `Accept-Encoding`; 0 for a coding that ranks below `identity`.
    fn weights(headers: &HeaderMap) -> (u16, u16) {
        let mut gzip = None;
        let mut zstd = None;
        let mut identity = None;
        let mut others = None;
        for item in list_items(headers, &header::ACCEPT_ENCODING) {
            let (name, quality) = item.split_once(';').unwrap_or((item, ""));
            let quality = Some(parse_quality(quality));
            let name = name.trim();
            match Self::parse(name) {
                Some(Coding::Gzip) => gzip = quality,
                Some(Coding::Zstd) => zstd = quality,
                None if name == "*" => others = quality,
                None if name.eq_ignore_ascii_case("identity") => identity = quality,
                None => {}
            }
        }
        let effective = |quality: Option<u16>| quality.or(others).filter(|quality| Some(*quality) >= identity).unwrap_or(0);
        (effective(gzip), effective(zstd))
    }
}

/// The items of a comma-separated header, across all of its lines.
fn list_items<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    // A value that is not text must count as an unknown coding, not as an absent one.
    let values = headers.get_all(name).into_iter().map(|value| value.to_str().unwrap_or("?"));
    values
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Parses `q=0.5` into thousandths. A malformed weight counts as 0, because an uncompressed response is always safe.
fn parse_quality(parameter: &str) -> u16 {
    let parameter = parameter.trim();
    if parameter.is_empty() {
        return 1_000;
    }
    let number = parameter.strip_prefix("q=").or_else(|| parameter.strip_prefix("Q="));
    number.and_then(accept::parse_weight).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(name: HeaderName, lines: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for line in lines {
            headers.append(name.clone(), HeaderValue::from_static(line));
        }
        headers
    }

    #[test]
    fn request_has_at_most_one_known_coding() {
        for (lines, expected) in [
            (&[][..], Ok(None)),
            (&["identity"], Ok(None)),
            (&["gzip"], Ok(Some(Coding::Gzip))),
            (&["X-GZip"], Ok(Some(Coding::Gzip))),
            (&["zstd, identity"], Ok(Some(Coding::Zstd))),
            (&["br"], Err(Code::UnsupportedMediaType)),
            (&["deflate"], Err(Code::UnsupportedMediaType)),
            (&["gzip, gzip"], Err(Code::UnsupportedMediaType)),
            (&["gzip", "zstd"], Err(Code::UnsupportedMediaType)),
        ] {
            let actual = Coding::for_request(&headers(header::CONTENT_ENCODING, lines)).map_err(|failure| failure.0.code);
            assert_eq!(actual, expected, "{lines:?}");
        }
    }

    #[test]
    fn response_uses_the_preferred_coding() {
        for (lines, expected) in [
            (&[][..], None),
            (&["gzip"], Some(Coding::Gzip)),
            (&["gzip, deflate, br, zstd"], Some(Coding::Zstd)),
            (&["gzip", "zstd;q=0.9"], Some(Coding::Gzip)),
            (&["gzip;q=0, zstd;q=0"], None),
            (&["*"], Some(Coding::Zstd)),
            (&["*, zstd;q=0"], Some(Coding::Gzip)),
            (&["br, deflate"], None),
            (&["identity"], None),
            (&["identity, gzip;q=0.5"], None),
            (&["gzip;q=nine"], None),
            (&["gzip; q=0.001"], Some(Coding::Gzip)),
        ] {
            assert_eq!(
                Coding::for_response(&headers(header::ACCEPT_ENCODING, lines)),
                expected,
                "{lines:?}"
            );
        }
    }
}
