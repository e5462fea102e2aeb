//! Positions and distances in arguments and replies.

use crate::command::arguments::is;
use crate::geo::{Point, is_on_grid};
use crate::keyspace::Error;
use crate::number::{parse_float, trim_fraction};
use crate::reply::Reply;

pub(super) fn parse_point(longitude: &[u8], latitude: &[u8]) -> Result<Point, Error> {
    let longitude = parse_float(longitude)?;
    let latitude = parse_float(latitude)?;
    let point = Some(Point { longitude, latitude }).filter(|point| is_on_grid(*point));
    point.ok_or_else(|| Error::new(format_args!("invalid longitude,latitude pair {longitude:.6},{latitude:.6}")))
}

/// Returns the unit's length in metres.
pub(super) fn parse_unit(word: &[u8]) -> Result<f64, Error> {
    let units = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)];
    let found = units.into_iter().find_map(|(name, metres)| is(word, name).then_some(metres));
    found.ok_or_else(|| Error::new("unsupported unit provided. please use M, KM, FT, MI"))
}

pub(super) fn point_reply(point: Point) -> Reply {
    let coordinate = |degrees: f64| Reply::Decimal(trim_fraction(&format!("{degrees:.17}")).to_owned().into());
    Reply::Array(vec![coordinate(point.longitude), coordinate(point.latitude)])
}

/// A string, also in RESP3.
pub(super) fn distance_reply(distance: f64) -> Reply {
    Reply::bulk(format!("{distance:.4}"))
}
