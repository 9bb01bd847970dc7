//! The positions that the consumers of a feed have acknowledged: the value of one hidden key, which checked writes replace.

use super::{
    position::FeedPosition,
    source::{Feed, FeedCluster, FeedError, FeedRequest, get_all},
};
use crate::runner::Failure;
use alloc::{vec, vec::Vec};
use clockwise_core::{
    base::varint::Reader,
    limits::SMALL_VALUE_BYTES,
    protocol::request::{Basis, Level, Op, Outcome, Rejected},
    records::{key, slot::Slot, version::Record},
    time::hlc::Hlc,
};

/// How often an acknowledgement is tried while those of other consumers come between.
const TRIES: usize = 32;

/// How far the slowest consumer of a feed has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedProgress {
    /// The time up to which GC may collect.
    pub hold: Hlc,
    /// See [`FeedPosition::reached_ms`].
    pub reached_ms: u64,
}

/// Positions for all slots of a feed, ascending.
#[derive(Clone, Debug)]
pub struct Acknowledged(Vec<FeedPosition>);

impl Acknowledged {
    fn of(feed: &Feed, record: &Record) -> Result<Acknowledged, FeedError> {
        let Some(value) = record.value(0) else {
            return Ok(Acknowledged(vec![FeedPosition::first(feed, feed.slots())]));
        };
        let (input, mut all) = (&mut Reader::new(value.bytes), Vec::new());
        while input.remaining() > 0 {
            all.push(FeedPosition::decode(input).or(Err(FeedError::Failed(Failure::mismatch())))?);
        }
        Ok(Acknowledged(all))
    }

    /// Reads them from a majority.
    pub async fn read(cluster: &impl FeedCluster, feed: &Feed) -> Result<Acknowledged, FeedError> {
        Acknowledged::of(
            feed,
            &get_all(cluster, vec![key::feed_positions(feed.id)], Level::MAJORITY).await.remove(0)?,
        )
    }

    /// Stores a position for its slots, unless the same consumer has stored a later one.
    pub async fn add(
        cluster: &impl FeedCluster,
        feed: &Feed,
        position: &FeedPosition,
    ) -> Result<(), FeedError> {
        let key = key::feed_positions(feed.id);
        let mut record = get_all(cluster, vec![key.clone()], Level::MAJORITY).await.remove(0)?;
        for _ in 0..TRIES {
            let mut value = Vec::new();
            Acknowledged::of(feed, &record)?.with(position).0.iter().for_each(|it| it.encode(&mut value));
            if value.len() > SMALL_VALUE_BYTES {
                return Err(FeedError::BadPosition("the feed is divided into too many ranges of slots"));
            }
            let op = Op::Set { basis: Basis::Checked(record.token()), value: value.into(), expires_ms: None };
            match cluster.send(vec![FeedRequest::of(key.clone(), op, Level::MAJORITY)]).await.remove(0) {
                Outcome::Written(_) => return Ok(()),
                Outcome::Read(newer) => record = newer.record,
                failed => return Err(FeedError::of(&failed)),
            }
        }
        Err(FeedError::Failed(Failure::Rejected(Rejected::Overloaded)))
    }

    /// Deletes the positions of a feed that is gone.
    pub async fn delete(cluster: &impl FeedCluster, id: u64) {
        let op = Op::Delete { basis: Basis::Plain };
        cluster.send(vec![FeedRequest::of(key::feed_positions(id), op, Level::MAJORITY)]).await;
    }

    fn with(self, new: &FeedPosition) -> Acknowledged {
        let is_later = |old: &FeedPosition| {
            old.slots == new.slots
                && old.cells[0].birth() == new.cells[0].birth()
                && old.reached_ms() > new.reached_ms()
        };
        if self.0.iter().any(is_later) {
            return self;
        }
        let (first, last) = (i32::from(new.slots.0.number()), i32::from(new.slots.1.number()));
        let mut all = vec![new.clone()];
        for old in self.0 {
            let (from, to) = (i32::from(old.slots.0.number()), i32::from(old.slots.1.number()));
            let slot = |number: i32| Slot::new(number as u16).expect("it lies within the old range");
            let rests =
                [(from, to.min(first - 1)), (from.max(last + 1), to)].into_iter().filter(|(a, b)| a <= b);
            all.extend(rests.map(|(a, b)| FeedPosition { slots: (slot(a), slot(b)), ..old.clone() }));
        }
        all.sort_by_key(|it| it.slots);
        Acknowledged(all)
    }

    /// Where a consumer of these slots goes on. If they were read in several ranges, recent changes come again.
    pub fn position_for(self, feed: &Feed, slots: (Slot, Slot)) -> FeedPosition {
        let parts = self.0.into_iter().filter(|it| it.slots.0 <= slots.1 && slots.0 <= it.slots.1);
        let joined = parts.reduce(|all, part| FeedPosition {
            cells: all.cells.iter().zip(&part.cells).map(|(one, other)| one.before_both(other)).collect(),
            ..all
        });
        joined.map_or_else(|| FeedPosition::first(feed, slots), |joined| FeedPosition { slots, ..joined })
    }

    /// How far the slowest consumer has come.
    pub fn progress(&self) -> FeedProgress {
        let holds = self.0.iter().flat_map(|it| &it.cells).map(|cell| cell.hold());
        let reached_ms = self.0.iter().map(FeedPosition::reached_ms).min().unwrap_or_default();
        FeedProgress { hold: holds.min().unwrap_or_default(), reached_ms }
    }
}
