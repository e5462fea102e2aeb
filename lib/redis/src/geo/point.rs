//! Distances on a sphere.

/// In metres, with the value that Redis uses.
pub(super) const EARTH_RADIUS: f64 = 6_372_797.560_856;

/// In degrees.
#[derive(Clone, Copy, Default)]
pub(crate) struct Point {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

impl Point {
    /// The great-circle distance in metres, by the haversine formula.
    pub(crate) fn distance(self, other: Point) -> f64 {
        let [from, to] = [self.latitude, other.latitude].map(f64::to_radians);
        let longitudes = other.longitude.to_radians() - self.longitude.to_radians();
        if longitudes == 0.0 {
            return EARTH_RADIUS * (to - from).abs();
        }
        let [north, east] = [to - from, longitudes].map(|angle| (angle / 2.0).sin());
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * EARTH_RADIUS * haversine.sqrt().min(1.0).asin()
    }
}
