//! The arguments of geo commands. Which error a search gets depends on its key, so it is parsed when the set is at hand.

use super::{area::Area, grid::Position};
use crate::{
    args::{answer, integer_at, is, score_at, syntax},
    collection::Entries,
};
use alloc::format;
use clockwise_wire::{
    error::{WireError, echo},
    resp::Args,
};

pub(super) fn position_at(args: &Args, index: usize) -> Result<Position, WireError> {
    let (longitude, latitude) = (score_at(args, index)?, score_at(args, index + 1)?);
    Some(Position { longitude, latitude })
        .filter(|position| position.is_valid())
        .ok_or_else(|| answer(format!("ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}")))
}

/// The length of a unit in metres.
pub(super) fn unit_at(args: &Args, index: usize) -> Result<f64, WireError> {
    let mut units = [("m", 1.0), ("km", 1_000.0), ("ft", 0.3048), ("mi", 1_609.34)].into_iter();
    units
        .find(|(name, _)| args.get(index).is_some_and(|word| is(word, name)))
        .map(|(_, metres)| metres)
        .ok_or(WireError::answer("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

/// The syntax of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchForm {
    /// `GEORADIUS`.
    AroundPosition,
    /// `GEORADIUSBYMEMBER`.
    AroundMember,
    /// `GEOSEARCH` and `GEOSEARCHSTORE`.
    Options,
}

#[derive(Default)]
pub(super) struct GeoQuery {
    pub(super) area: Area,
    pub(super) unit_m: f64,
    /// `None`: unsorted.
    pub(super) is_descending: Option<bool>,
    pub(super) count: Option<usize>,
    /// The search ends with the first `count` matches.
    pub(super) takes_any: bool,
    pub(super) with_distance: bool,
    pub(super) with_score: bool,
    pub(super) with_position: bool,
    pub(super) stores_distance: bool,
    /// `None`: no centre is given yet.
    is_from_member: Option<bool>,
    has_shape: bool,
}

impl GeoQuery {
    pub(super) fn parse(
        form: SearchForm,
        stores: bool,
        args: &Args,
        set: &Entries,
    ) -> Result<GeoQuery, WireError> {
        let mut query = GeoQuery::default();
        let mut at = match form {
            SearchForm::AroundPosition => {
                query.read_position(args, 2).and_then(|at| query.read_circle(args, at))?
            }
            // Redis does not check the radius for a missing key.
            SearchForm::AroundMember if set.is_empty() => 5,
            SearchForm::AroundMember => {
                query.read_member(args, 2, set).and_then(|at| query.read_circle(args, at))?
            }
            SearchForm::Options => 2 + usize::from(stores),
        };
        let is_search = form == SearchForm::Options;
        while let Some(word) = args.get(at) {
            at += 1;
            let (is_box, is_from_member) =
                (query.has_shape.then_some(query.area.is_box), query.is_from_member);
            match (&word.to_ascii_lowercase()[..], args.len() - at) {
                (b"withdist", _) => query.with_distance = true,
                (b"withhash", _) => query.with_score = true,
                (b"withcoord", _) => query.with_position = true,
                (b"any", _) => query.takes_any = true,
                (b"asc" | b"desc", _) => query.is_descending = Some(is(word, "desc")),
                (b"count", 1..) => {
                    let count = usize::try_from(integer_at(args, at)?).ok().filter(|count| *count > 0);
                    (query.count, at) =
                        (Some(count.ok_or(WireError::answer("ERR COUNT must be > 0"))?), at + 1);
                }
                (b"store" | b"storedist", 1..) if stores && !is_search => {
                    (query.stores_distance, at) = (is(word, "storedist"), at + 1);
                }
                _ if !is_search => return Err(syntax()),
                (b"storedist", _) if stores => query.stores_distance = true,
                (b"frommember", 1..) if is_from_member != Some(false) => {
                    at = query.read_member(args, at, set)?
                }
                (b"fromlonlat", 2..) if is_from_member != Some(true) => at = query.read_position(args, at)?,
                (b"byradius", 2..) if is_box != Some(true) => at = query.read_circle(args, at)?,
                (b"bybox", 3..) if is_box != Some(false) => at = query.read_box(args, at)?,
                _ => return Err(syntax()),
            }
        }
        query.check(is_search, stores, args).map(|()| query)
    }

    /// Whether the reply has more than the members.
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_score || self.with_position
    }

    fn check(&self, is_search: bool, stores: bool, args: &Args) -> Result<(), WireError> {
        let needs = |options| {
            format!(
                "ERR exactly one of {options} can be specified for {}",
                echo(args.get(0).unwrap_or_default())
            )
        };
        Err(answer(if stores && self.has_details() {
            let what = if is_search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            format!("ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
        } else if is_search && self.is_from_member.is_none() {
            needs("FROMMEMBER or FROMLONLAT")
        } else if is_search && !self.has_shape {
            needs("BYRADIUS and BYBOX")
        } else if self.takes_any && self.count.is_none() {
            "ERR the ANY argument requires COUNT argument".into()
        } else {
            return Ok(());
        }))
    }

    /// This and the next methods return the index behind their arguments.
    fn read_position(&mut self, args: &Args, at: usize) -> Result<usize, WireError> {
        (self.area.centre, self.is_from_member) = (position_at(args, at)?, Some(false));
        Ok(at + 2)
    }

    fn read_member(&mut self, args: &Args, at: usize, set: &Entries) -> Result<usize, WireError> {
        match set.get(args.get(at).unwrap_or_default())? {
            Some(item) => self.area.centre = Position::of_score(item.score()),
            None if set.is_empty() => {}
            None => return Err(WireError::answer("ERR could not decode requested zset member")),
        }
        self.is_from_member = Some(true);
        Ok(at + 1)
    }

    fn read_circle(&mut self, args: &Args, at: usize) -> Result<usize, WireError> {
        let radius = length_at(args, at, "radius")?;
        if radius < 0.0 {
            return Err(WireError::answer("ERR radius cannot be negative"));
        }
        self.read_unit(args, at + 1, radius, radius)
    }

    fn read_box(&mut self, args: &Args, at: usize) -> Result<usize, WireError> {
        let (width, height) = (length_at(args, at, "width")?, length_at(args, at + 1, "height")?);
        if width < 0.0 || height < 0.0 {
            return Err(WireError::answer("ERR height or width cannot be negative"));
        }
        self.area.is_box = true;
        self.read_unit(args, at + 2, width / 2.0, height / 2.0)
    }

    fn read_unit(&mut self, args: &Args, at: usize, east: f64, north: f64) -> Result<usize, WireError> {
        (self.unit_m, self.has_shape) = (unit_at(args, at)?, true);
        (self.area.east_m, self.area.north_m) = (east * self.unit_m, north * self.unit_m);
        Ok(at + 1)
    }
}

fn length_at(args: &Args, index: usize, name: &str) -> Result<f64, WireError> {
    score_at(args, index).map_err(|_| answer(format!("ERR need numeric {name}")))
}
