//! The area of a search, and the cells that cover it.
//!
//! The size and the order of the cells are those of Redis, because they decide the order of unsorted results and the choice of `ANY`.

use std::ops::Range;

use super::grid::{Axis, LATITUDE, LONGITUDE, MAX_DEPTH, scores};
use super::point::{EARTH_RADIUS, Point};

/// Half the width of the Mercator projection, in metres.
const HALF_EQUATOR: f64 = 20_037_726.37;
/// Columns narrow towards the poles, so cells are twice as large beyond each of these latitudes.
const POLAR_LATITUDES: [f64; 2] = [66.0, 80.0];
/// Steps to the east and to the north from the cell of the centre.
const SEARCH_ORDER: [(i32, i32); 9] = [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// In metres.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

#[derive(Clone, Copy)]
pub(crate) struct Area {
    pub(crate) centre: Point,
    pub(crate) shape: Shape,
}

/// The degrees that an area takes on one axis.
struct Extent {
    axis: Axis,
    centre: f64,
    reach: f64,
}

impl Extent {
    /// Returns the column or row that is `step` away from that of the centre. The grid wraps around.
    fn index(&self, step: i32, depth: u32) -> u32 {
        let own = self.axis.index(self.centre, depth);
        if step == 0 {
            own
        } else {
            own.wrapping_add_signed(step) % (1 << depth)
        }
    }

    fn degrees(&self, step: i32, depth: u32) -> Range<f64> {
        self.axis.degrees(self.index(step, depth), depth)
    }

    fn exceeds_neighbours(&self, depth: u32) -> bool {
        self.centre - self.reach < self.degrees(-1, depth).start || self.centre + self.reach > self.degrees(1, depth).end
    }

    /// Like [`Extent::index`], but returns `None` for a neighbour that the area does not reach.
    fn reached(&self, step: i32, depth: u32) -> Option<u32> {
        let own = self.degrees(0, depth);
        let ends_before = (step < 0 && self.centre - self.reach > own.start) || (step > 0 && self.centre + self.reach < own.end);
        (depth == 1 || !ends_before).then(|| self.index(step, depth))
    }
}

impl Area {
    /// Returns the distance from the centre in metres, if the point is inside.
    pub(crate) fn distance_within(&self, point: Point) -> Option<f64> {
        match self.shape {
            Shape::Circle { radius } => Some(self.centre.distance(point)).filter(|distance| *distance <= radius),
            Shape::Box { width, height } => {
                let on_meridian = Point {
                    latitude: point.latitude,
                    ..self.centre
                };
                let is_inside = on_meridian.distance(self.centre) <= height / 2.0 && point.distance(on_meridian) <= width / 2.0;
                is_inside.then(|| self.centre.distance(point))
            }
        }
    }

    /// Returns up to nine disjoint ranges of scores.
    pub(crate) fn score_ranges(&self) -> Vec<Range<f64>> {
        let [columns, rows] = self.extents();
        let mut depth = self.depth();
        if depth > 1 && (columns.exceeds_neighbours(depth) || rows.exceeds_neighbours(depth)) {
            depth -= 1;
        }
        let cell = |(east, north)| Some(scores(columns.reached(east, depth)?, rows.reached(north, depth)?, depth));
        let mut ranges: Vec<_> = SEARCH_ORDER.into_iter().filter_map(cell).collect();
        // At depth 1, opposite neighbours are the same cell.
        ranges.dedup();
        ranges
    }

    fn extents(&self) -> [Extent; 2] {
        let Point { longitude, latitude } = self.centre;
        let metres = match self.shape {
            Shape::Circle { radius } => [radius; 2],
            Shape::Box { width, height } => [width / 2.0, height / 2.0],
        };
        let [east, north] = metres.map(|metres| (metres / EARTH_RADIUS).to_degrees());
        // The edge that is nearer to a pole spans the most degrees.
        let east = east / (latitude.abs() + north).to_radians().cos();
        [(LONGITUDE, longitude, east), (LATITUDE, latitude, north)].map(|(axis, centre, reach)| Extent { axis, centre, reach })
    }

    /// Estimates the depth at which a cell and its neighbours cover the area.
    fn depth(&self) -> u32 {
        let radius = match self.shape {
            Shape::Circle { radius } => radius,
            Shape::Box { width, height } => (width * width + height * height).sqrt() / 2.0,
        };
        let at_equator = (1..u32::BITS).take_while(|depth| radius * f64::from(1_u32 << depth) < HALF_EQUATOR);
        let polar = POLAR_LATITUDES.iter().filter(|limit| self.centre.latitude.abs() > **limit);
        (at_equator.count().saturating_sub(polar.count()) as u32).clamp(1, MAX_DEPTH)
    }
}
