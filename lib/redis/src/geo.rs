//! Positions on the Earth, and their scores in a sorted set.
//!
//! Replies and `STOREDIST` show every bit of a result, so the order of the floating-point operations matters.

mod area;
mod grid;
mod point;

pub(crate) use self::area::{Area, Shape};
pub(crate) use self::grid::{geohash, is_on_grid, position, score};
pub(crate) use self::point::Point;
