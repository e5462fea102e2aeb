//! Content codings: gzip and zstd. In: `Content-Encoding` of a request, `Accept-Encoding` for its answer. Out: which one. Absent: the bytes
//! (`decoder`, `reply::compressed`).

use axum::http::{HeaderMap, HeaderName, header};
use kvfleet_api::Code;

use super::reject;
use crate::protocol::{accept, problem::Failure};

/// What bodies may be compressed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Coding {
    /// RFC 1952.
    Gzip,
    /// RFC 8878.
    Zstd,
}

impl Coding {
    /// As the headers name it.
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

    /// That of a request's body; none when it comes as it is.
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
                    "{name} is not understood here; compress the body with gzip or zstd, or send it as it is"
                )),
            },
            (Some(_), Some(_)) => reject("the body is encoded more than once; compress it once, with gzip or zstd".to_owned()),
        }
    }

    /// The one that an answer should have: what the caller likes best, and of two that it likes as much, zstd, which is faster and smaller.
    pub(in crate::http) fn for_response(headers: &HeaderMap) -> Option<Self> {
        let (gzip, zstd) = Self::weights(headers);
        (gzip.max(zstd) > 0).then_some(if zstd >= gzip { Coding::Zstd } else { Coding::Gzip })
    }

    /// Tests whether a response may be compressed with gzip. Without `Accept-Encoding`, any coding is acceptable (RFC 9110, 12.5.3).
    pub(in crate::http) fn accepts_gzip(headers: &HeaderMap) -> bool {
        !headers.contains_key(header::ACCEPT_ENCODING) || Self::weights(headers).0 > 0
    }

    /// The weights of gzip and zstd in `Accept-Encoding`; 0 for a coding that the client likes less than none.
    fn weights(headers: &HeaderMap) -> (u16, u16) {
        let (mut gzip, mut zstd, mut identity, mut others) = (None, None, None, None);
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

/// The members of a list, whichever lines of the head they stand in.
fn list_items<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    // What is no text is no coding that we know, and must not look like none.
    let values = headers.get_all(name).into_iter().map(|value| value.to_str().unwrap_or("?"));
    values
        .flat_map(|value| value.split(','))
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// `q=0.5` in thousandths. What is no quality is 0: then the answer is plain, which is always understood.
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
