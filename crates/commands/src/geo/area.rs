//! The area of a search, and the ranges of scores that cover it. Tiles and their order are those of Redis, which shows in unsorted replies.

use super::grid::{EARTH_RADIUS_M, FULL_DEPTH, Position, Tile};
use alloc::vec::Vec;
use core::ops::Range;

const HALF_EQUATOR_M: f64 = 20_037_726.37;
/// Beyond each of these latitudes, tiles are so narrow that a search takes the next larger ones.
const POLAR_DEGREES: [f64; 2] = [66.0, 80.0];
/// Steps to the east and to the north.
const NEIGHBOURS: [(i32, i32); 9] =
    [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Area {
    pub(super) centre: Position,
    /// How far the area reaches from its centre. Both are the radius of a circle.
    pub(super) east_m: f64,
    pub(super) north_m: f64,
    pub(super) is_box: bool,
}

impl Area {
    /// The distance from the centre, if the position is inside.
    pub(super) fn distance_m(&self, position: Position) -> Option<f64> {
        let distance_m = || self.centre.distance_m(position);
        if !self.is_box {
            return Some(distance_m()).filter(|distance_m| *distance_m <= self.east_m);
        }
        let corner = Position { latitude: position.latitude, ..self.centre };
        (corner.distance_m(self.centre) <= self.north_m && position.distance_m(corner) <= self.east_m)
            .then(distance_m)
    }

    /// At most nine disjoint ranges.
    pub(super) fn scores(&self) -> Vec<Range<f64>> {
        let (low, high) = self.bounds();
        let mut depth = self.depth();
        let corners = |east, north| Tile::at(self.centre, depth).moved(east, north).corners();
        let falls_short = corners(0, 1).1.latitude < high.latitude
            || corners(0, -1).0.latitude > low.latitude
            || corners(1, 0).1.longitude < high.longitude
            || corners(-1, 0).0.longitude > low.longitude;
        depth -= u32::from(falls_short && depth > 1);
        let middle = Tile::at(self.centre, depth);
        let (from, to) = middle.corners();
        let mut ranges = Vec::new();
        for (east, north) in NEIGHBOURS {
            let is_outside = north < 0 && from.latitude < low.latitude
                || north > 0 && to.latitude > high.latitude
                || east < 0 && from.longitude < low.longitude
                || east > 0 && to.longitude > high.longitude;
            let scores = middle.moved(east, north).scores();
            if (depth == 1 || !is_outside) && !ranges.contains(&scores) {
                ranges.push(scores);
            }
        }
        ranges
    }

    /// The south-west and the north-east corner. The area spans the most degrees at the edge that is nearer to a pole.
    fn bounds(&self) -> (Position, Position) {
        let Position { longitude, latitude } = self.centre;
        let north = (self.north_m / EARTH_RADIUS_M).to_degrees();
        let east = (self.east_m / EARTH_RADIUS_M / (latitude.abs() + north).to_radians().cos()).to_degrees();
        let corner =
            |sign: f64| Position { longitude: longitude + sign * east, latitude: latitude + sign * north };
        (corner(-1.0), corner(1.0))
    }

    /// The depth at which a tile is about as large as the area.
    fn depth(&self) -> u32 {
        let reach_m = if self.is_box { self.east_m.hypot(self.north_m) } else { self.east_m };
        let doublings =
            (0..32).take_while(|times| reach_m * f64::from(1_u32 << times) < HALF_EQUATOR_M).count();
        let polar = POLAR_DEGREES.iter().filter(|degrees| self.centre.latitude.abs() > **degrees).count();
        (doublings.saturating_sub(1 + polar) as u32).clamp(1, FULL_DEPTH)
    }
}
