//! The grid that maps positions to scores. A score interleaves the 26 bits of a column with those of a row, which take the even places.
//!
//! It differs from a standard geohash in its rows, which end at the limits of the Web Mercator projection.

use std::ops::Range;

use super::point::Point;

/// A grid of depth n has 2^n columns and as many rows.
pub(super) const MAX_DEPTH: u32 = 26;
pub(super) const LONGITUDE: Axis = Axis { limit: 180.0 };
pub(super) const LATITUDE: Axis = Axis { limit: 85.051_128_78 };
const GEOHASH_LATITUDE: Axis = Axis { limit: 90.0 };
const GEOHASH_DIGITS: &[u8] = b"0123456789bcdefghjkmnpqrstuvwxyz";

/// The degrees from `-limit` to `limit`.
#[derive(Clone, Copy)]
pub(super) struct Axis {
    limit: f64,
}

impl Axis {
    /// Returns the column or row. As in Redis, the upper limit itself is one beyond the last.
    pub(super) fn index(self, degrees: f64, depth: u32) -> u32 {
        ((degrees + self.limit) / (2.0 * self.limit) * f64::from(1 << depth)) as u32
    }

    pub(super) fn degrees(self, index: u32, depth: u32) -> Range<f64> {
        let edge = |index| f64::from(index) / f64::from(1 << depth) * (2.0 * self.limit) - self.limit;
        edge(index)..edge(index.wrapping_add(1))
    }

    fn middle(self, index: u32) -> f64 {
        let Range { start, end } = self.degrees(index, MAX_DEPTH);
        start.midpoint(end).clamp(-self.limit, self.limit)
    }
}

fn interleave(column: u32, row: u32) -> u64 {
    let spread = |index: u32| (0..u32::BITS).fold(0, |bits, place| bits | u64::from(index >> place & 1) << (2 * place));
    spread(column) << 1 | spread(row)
}

fn even_bits(bits: u64) -> u32 {
    (0..u32::BITS).fold(0, |index, place| index | ((bits >> (2 * place) & 1) as u32) << place)
}

pub(crate) fn is_on_grid(point: Point) -> bool {
    point.longitude.abs() <= LONGITUDE.limit && point.latitude.abs() <= LATITUDE.limit
}

fn encode(point: Point, rows: Axis) -> u64 {
    interleave(LONGITUDE.index(point.longitude, MAX_DEPTH), rows.index(point.latitude, MAX_DEPTH))
}

pub(crate) fn score(point: Point) -> u64 {
    encode(point, LATITUDE)
}

/// Returns the scores within one cell.
pub(super) fn scores(column: u32, row: u32, depth: u32) -> Range<f64> {
    let first_score = |cell: u64| (cell << (2 * (MAX_DEPTH - depth))) as f64;
    let cell = interleave(column, row);
    first_score(cell)..first_score(cell + 1)
}

/// Returns the middle of a score's cell.
pub(crate) fn position(score: f64) -> Point {
    // ZADD can store any score. One outside the grid gets the position that it has in Redis on amd64.
    let bits = match score {
        ..0.0 => (score as i64).cast_unsigned(),
        _ => u64::try_from(score as u128).unwrap_or(0),
    };
    Point {
        longitude: LONGITUDE.middle(even_bits(bits >> 1)),
        latitude: LATITUDE.middle(even_bits(bits)),
    }
}

/// Returns ten digits of the standard geohash, followed by a 0.
pub(crate) fn geohash(point: Point) -> Vec<u8> {
    let bits = encode(point, GEOHASH_LATITUDE);
    let digits = (1..=10).map(|place| (bits >> (2 * MAX_DEPTH - 5 * place)) as usize % GEOHASH_DIGITS.len());
    digits.chain([0]).filter_map(|digit| GEOHASH_DIGITS.get(digit)).copied().collect()
}
