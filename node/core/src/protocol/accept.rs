//! Content negotiation by the `Accept` header (RFC 9110, 12.5.1). Nothing here allocates.
//!
//! Parameters other than `q` are ignored. If no format is acceptable, callers serve their default, as the RFC permits.

use std::cmp::Reverse;

use axum::http::{HeaderMap, header};

/// The media range that applies to a media type. The greatest of several applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MediaRange {
    precision: Precision,
    /// The `q` parameter in thousandths; 0 means not acceptable.
    weight: u16,
    position: Reverse<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    AnyType,
    AnySubtype,
    Exact,
}

/// Returns the acceptable offer with the highest weight. A tie goes to the range that the client lists first, then to the first offer.
pub(crate) fn choose<T: Copy>(headers: &HeaderMap, offers: &[(&str, T)]) -> Option<T> {
    let ranked = offers
        .iter()
        .rev()
        .filter_map(|(media, offer)| Some((matching_range(headers, media)?, *offer)));
    let acceptable = ranked.filter(|(range, _)| range.weight > 0);
    acceptable
        .max_by_key(|(range, _)| (range.weight, range.position))
        .map(|(_, offer)| offer)
}

/// Tests whether the client opts in to `alternative`: it names that type with at least the weight of `default`, or excludes `default`.
pub(crate) fn prefers(headers: &HeaderMap, alternative: &str, default: &str) -> bool {
    let Some(alternative) = matching_range(headers, alternative).filter(|range| range.weight > 0) else {
        return false;
    };
    let default = matching_range(headers, default).map(|range| range.weight);
    match alternative.precision {
        Precision::Exact => alternative.weight >= default.unwrap_or(0),
        Precision::AnyType | Precision::AnySubtype => default == Some(0),
    }
}

fn matching_range(headers: &HeaderMap, media: &str) -> Option<MediaRange> {
    let lines = headers.get_all(header::ACCEPT).into_iter().filter_map(|line| line.to_str().ok());
    let ranges = lines.flat_map(|line| line.split(',')).enumerate();
    let matching = ranges.filter_map(|(position, range)| {
        let (range, parameters) = range.split_once(';').unwrap_or((range, ""));
        Some(MediaRange {
            precision: precision(range.trim(), media)?,
            weight: weight(parameters),
            position: Reverse(position),
        })
    });
    matching.max()
}

fn precision(range: &str, media: &str) -> Option<Precision> {
    if range == "*/*" {
        return Some(Precision::AnyType);
    }
    let media = media.split(';').next()?.trim();
    match range.strip_suffix("/*") {
        Some(main) => main.eq_ignore_ascii_case(media.split('/').next()?).then_some(Precision::AnySubtype),
        None => range.eq_ignore_ascii_case(media).then_some(Precision::Exact),
    }
}

/// A missing or malformed `q` counts as 1.
fn weight(parameters: &str) -> u16 {
    let mut parameters = parameters.split(';').filter_map(|parameter| parameter.split_once('='));
    let q = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("q"));
    q.and_then(|(_, value)| parse_weight(value)).unwrap_or(1_000)
}

/// Parses a weight from 0 to 1 into thousandths (RFC 9110, 12.4.2).
pub(crate) fn parse_weight(text: &str) -> Option<u16> {
    let weight = text.trim().parse::<f32>().ok().filter(|weight| (0.0..=1.0).contains(weight))?;
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is from 0 to 1,000")]
    Some((weight * 1_000.0).round() as u16)
}
