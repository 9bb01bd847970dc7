//! Positions on the earth, and the grid that gives them scores. The order of floating-point operations matters: replies have all digits.

use core::ops::Range;

/// The bits of each coordinate in a score.
pub(super) const FULL_DEPTH: u32 = 26;
pub(super) const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
/// The limits of the Web Mercator projection in degrees, on either side of zero.
const LIMITS: Position = Position { longitude: 180.0, latitude: 85.051_128_78 };

/// In degrees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Position {
    pub(super) fn is_valid(self) -> bool {
        self.longitude.abs() <= LIMITS.longitude && self.latitude.abs() <= LIMITS.latitude
    }

    /// The centre of the score's tile. `ZADD` may have written any score.
    pub(super) fn of_score(score: f64) -> Position {
        let bits = (score as i64).cast_unsigned();
        let (low, high) =
            Tile { column: even_bits(bits >> 1), row: even_bits(bits), depth: FULL_DEPTH }.corners();
        Position {
            longitude: f64::midpoint(low.longitude, high.longitude).min(LIMITS.longitude),
            latitude: f64::midpoint(low.latitude, high.latitude).min(LIMITS.latitude),
        }
    }

    pub(super) fn score(self) -> u64 {
        Tile::at(self, FULL_DEPTH).bits()
    }

    /// The standard geohash, whose grid reaches the poles. A score has too few bits for the last letter.
    pub(super) fn geohash(self) -> [u8; 11] {
        let bits = Tile::within(self, Position { latitude: 90.0, ..LIMITS }, FULL_DEPTH).bits() >> 2 << 5;
        core::array::from_fn(|at| b"0123456789bcdefghjkmnpqrstuvwxyz"[(bits >> (50 - 5 * at) & 31) as usize])
    }

    /// The distance on a sphere, by the haversine formula.
    pub(super) fn distance_m(self, other: Position) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let across = ((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let along = ((to - from) / 2.0).sin();
        let haversine = along * along + from.cos() * to.cos() * across * across;
        2.0 * EARTH_RADIUS_M * haversine.sqrt().min(1.0).asin()
    }
}

/// One of the 2^depth × 2^depth parts of the map, counted from the south-west.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tile {
    column: u32,
    row: u32,
    depth: u32,
}

impl Tile {
    pub(super) fn at(position: Position, depth: u32) -> Tile {
        Tile::within(position, LIMITS, depth)
    }

    fn within(position: Position, limits: Position, depth: u32) -> Tile {
        let index =
            |degrees: f64, limit: f64| ((degrees + limit) / (2.0 * limit) * f64::from(1 << depth)) as u32;
        Tile {
            column: index(position.longitude, limits.longitude),
            row: index(position.latitude, limits.latitude),
            depth,
        }
    }

    /// The map wraps around in both directions.
    pub(super) fn moved(self, east: i32, north: i32) -> Tile {
        let moved =
            |index: u32, by| if by == 0 { index } else { index.wrapping_add_signed(by) % (1 << self.depth) };
        Tile { column: moved(self.column, east), row: moved(self.row, north), ..self }
    }

    /// The south-west and the north-east corner.
    pub(super) fn corners(self) -> (Position, Position) {
        let degrees =
            |index: u32, limit: f64| f64::from(index) / f64::from(1 << self.depth) * (2.0 * limit) - limit;
        let corner = |by| Position {
            longitude: degrees(self.column.wrapping_add(by), LIMITS.longitude),
            latitude: degrees(self.row.wrapping_add(by), LIMITS.latitude),
        };
        (corner(0), corner(1))
    }

    /// The scores of all positions in the tile.
    pub(super) fn scores(self) -> Range<f64> {
        let score = |bits: u64| (bits << (2 * (FULL_DEPTH - self.depth))) as f64;
        score(self.bits())..score(self.bits() + 1)
    }

    fn bits(self) -> u64 {
        let spread = |index: u32| (0..32).fold(0, |bits, at| bits | u64::from(index >> at & 1) << (2 * at));
        spread(self.column) << 1 | spread(self.row)
    }
}

fn even_bits(bits: u64) -> u32 {
    (0..32).fold(0, |index, at| index | ((bits >> (2 * at)) as u32 & 1) << at)
}
