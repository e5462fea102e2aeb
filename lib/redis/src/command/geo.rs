//! Geo commands, which use a sorted set whose scores encode positions.

mod members;
mod query;
mod search;
mod text;

pub(super) use self::members::{geoadd, geodist, geohash, geopos};
pub(super) use self::query::Syntax;
pub(super) use self::search::search;
