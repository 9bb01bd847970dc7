//! The questions about a snapshot, and their answers. `docs/internals/formats/snapshot.md` has the bytes.

use crate::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{CELLS, SLOTS, SNAPSHOT_PAGE_BYTES, SNAPSHOT_WAIT_MS, STORED_KEY_BYTES},
    records::key::{self, Database, StoredKey},
    records::slot::Slot,
    requests::feed::CellPosition,
    time::hlc::Hlc,
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// The first byte of a query and of an answer. A refusal has no bytes.
pub(super) const VERSION: u8 = 1;
/// In a member's answer, the mark of a slot whose pin counts and has a predecessor.
pub(super) const CHAINED: u8 = 2;
/// Most elements of a list in a query.
pub(super) const LIST_LENGTH: usize = (SLOTS / CELLS) as usize;

/// A client's key in the order in which a snapshot lists it, which is the order of a backup.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Position {
    /// The slot.
    pub slot: Slot,
    /// The name, as clients write it.
    pub name: Bytes,
    /// The database.
    pub database: Database,
}

impl Position {
    /// `None`: no client can name the stored key.
    pub(super) fn of(key: &Bytes) -> Option<Position> {
        let StoredKey::Client(database, name) = StoredKey::parse(key) else { return None };
        Some(Position { slot: Slot::of(key), name: key.slice_ref(name), database })
    }

    /// The stored key.
    pub fn key(&self) -> Bytes {
        key::stored(self.database, self.name.clone())
    }
}

/// What is asked about a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SnapshotQuestion {
    /// Takes the snapshot at all members that answer within this many milliseconds. The answer is [`SnapshotSources`].
    Take(u64),
    /// Between servers: all members have pinned the cell.
    Resume,
    /// The snapshot is still in use.
    Keep,
    /// The snapshot is not needed any more.
    End,
    /// The keys of a member's open proposals, without this many at the front.
    Proposals(MemberNumber, u64),
    /// A member's records of clients' keys in these slots, after a position, and with a later time than this. Long values are left out.
    List(MemberNumber, Vec<Slot>, Option<Position>, Hlc),
    /// The same with all but very long values.
    ListValues(MemberNumber, Vec<Slot>, Option<Position>, Hlc),
    /// A member's records of the first of these stored keys. Long values are left out.
    Heads(MemberNumber, Vec<Bytes>),
    /// The same with all values.
    Records(MemberNumber, Vec<Bytes>),
    /// Like `Take`, but the members pause until `Release`. Cells with the same id pause together. With a position, they note what
    /// has arrived since.
    Hold(u64, Option<CellPosition>),
    /// Ends that pause. The answer is [`SnapshotSources`] with the members whose pause has lasted.
    Release,
    /// The keys of a member's records of transactions that have a value, without this many at the front.
    Transactions(MemberNumber, u64),
    /// The writes of a member's predecessors in chains, without this many at the front.
    Predecessors(MemberNumber, u64),
    /// What a member has noted for `Hold`.
    Arrivals(MemberNumber),
}

impl SnapshotQuestion {
    /// The wait of a question that makes pins.
    pub(super) fn wait_ms(&self) -> Option<u64> {
        if let Self::Take(wait_ms) | Self::Hold(wait_ms, _) = self { Some(*wait_ms) } else { None }
    }

    /// The member whose pin is read.
    pub(super) fn member(&self) -> Option<MemberNumber> {
        match self {
            Self::Take(_) | Self::Resume | Self::Keep | Self::End | Self::Hold(..) | Self::Release => None,
            Self::Arrivals(it)
            | Self::Proposals(it, _)
            | Self::Transactions(it, _)
            | Self::Predecessors(it, _)
            | Self::List(it, ..)
            | Self::ListValues(it, ..)
            | Self::Heads(it, _)
            | Self::Records(it, _) => Some(*it),
        }
    }
}

/// The argument of `CW.SNAPSHOT`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotQuery {
    /// The first slot of the cell.
    pub cell: Slot,
    /// A random number that names the snapshot.
    pub id: u64,
    /// What is asked.
    pub question: SnapshotQuestion,
}

impl SnapshotQuery {
    /// The bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        let (kind, number) = match &self.question {
            SnapshotQuestion::Take(wait_ms) => (0, *wait_ms),
            SnapshotQuestion::Resume => (1, 0),
            SnapshotQuestion::Keep => (2, 0),
            SnapshotQuestion::End => (3, 0),
            SnapshotQuestion::Proposals(_, skipped) => (4, *skipped),
            SnapshotQuestion::List(_, slots, ..) => (5, slots.len() as u64),
            SnapshotQuestion::Heads(_, keys) => (6, keys.len() as u64),
            SnapshotQuestion::Records(_, keys) => (7, keys.len() as u64),
            SnapshotQuestion::Hold(wait_ms, position) => (if position.is_some() { 14 } else { 8 }, *wait_ms),
            SnapshotQuestion::Release => (9, 0),
            SnapshotQuestion::Transactions(_, skipped) => (10, *skipped),
            SnapshotQuestion::Predecessors(_, skipped) => (11, *skipped),
            SnapshotQuestion::ListValues(_, slots, ..) => (12, slots.len() as u64),
            SnapshotQuestion::Arrivals(_) => (13, 0),
        };
        let member = self.question.member().map_or(0, |member| member.0.into());
        for field in [self.cell.number().into(), self.id, kind, member, number] {
            put_u64(&mut out, field);
        }
        match &self.question {
            SnapshotQuestion::List(_, slots, after, since)
            | SnapshotQuestion::ListValues(_, slots, after, since) => {
                slots.iter().for_each(|slot| put_u64(&mut out, slot.number().into()));
                put_u64(&mut out, since.0);
                after.iter().for_each(|after| put_bytes(&mut out, &after.key()));
            }
            SnapshotQuestion::Heads(_, keys) | SnapshotQuestion::Records(_, keys) => {
                keys.iter().for_each(|key| put_bytes(&mut out, key));
            }
            SnapshotQuestion::Hold(_, Some(position)) => position.encode(&mut out),
            _ => {}
        }
        out
    }

    /// The reverse of [`SnapshotQuery::encode`].
    pub fn decode(bytes: Bytes) -> Result<SnapshotQuery, Malformed> {
        let slot = |input: &mut Reader| u16::try_from(input.u64()?).ok().and_then(Slot::new).ok_or(Malformed);
        let key = |input: &mut Reader| {
            Some(input.bytes()?).filter(|it| it.len() <= STORED_KEY_BYTES).ok_or(Malformed)
        };
        let input = &mut open(bytes)?;
        let (cell, id, kind) = (slot(input)?, input.u64()?, input.u64()?);
        let (member, number) = (MemberNumber(input.u32()?), input.u64()?);
        let question = match kind {
            _ if cell.number() >= CELLS || input.remaining() > SNAPSHOT_PAGE_BYTES.real => {
                return Err(Malformed);
            }
            0 if number <= SNAPSHOT_WAIT_MS => SnapshotQuestion::Take(number),
            1 => SnapshotQuestion::Resume,
            2 => SnapshotQuestion::Keep,
            3 => SnapshotQuestion::End,
            4 => SnapshotQuestion::Proposals(member, number),
            5 | 12 => {
                let (slots, since) = (list(input, number, slot)?, Hlc(input.u64()?));
                let after = (input.remaining() > 0).then(|| Position::of(&key(input)?).ok_or(Malformed));
                let question = if kind == 5 { SnapshotQuestion::List } else { SnapshotQuestion::ListValues };
                question(member, slots, after.transpose()?, since)
            }
            6 => SnapshotQuestion::Heads(member, list(input, number, key)?),
            7 => SnapshotQuestion::Records(member, list(input, number, key)?),
            8 | 14 if number <= SNAPSHOT_WAIT_MS => {
                SnapshotQuestion::Hold(number, (kind == 14).then(|| CellPosition::decode(input)).transpose()?)
            }
            13 => SnapshotQuestion::Arrivals(member),
            9 => SnapshotQuestion::Release,
            10 => SnapshotQuestion::Transactions(member, number),
            11 => SnapshotQuestion::Predecessors(member, number),
            _ => return Err(Malformed),
        };
        input.end().map(|()| SnapshotQuery { cell, id, question })
    }
}

/// Who has pinned the slots of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotSources {
    /// The time of the snapshot, by which values expire.
    pub wall_ms: u64,
    /// A healthy member has no pin. Another attempt may give a snapshot that survives more failures.
    pub lacks_member: bool,
    /// For each slot of the cell: how many owners are a majority, and the owners with a complete copy, the nearest first.
    pub(super) slots: Vec<(usize, Vec<MemberNumber>)>,
    /// An owner holds a predecessor, whose writes a majority may lack (rule R73).
    pub(super) is_chained: bool,
}

impl SnapshotSources {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION, self.lacks_member.into()];
        put_u64(&mut out, self.wall_ms);
        for (majority, owners) in &self.slots {
            out.extend([*majority as u8, owners.len() as u8]);
            owners.iter().for_each(|owner| put_u64(&mut out, owner.0.into()));
        }
        out.push(self.is_chained.into());
        out.into()
    }

    pub(super) fn members(&self) -> alloc::collections::BTreeSet<MemberNumber> {
        self.slots.iter().flat_map(|(_, owners)| owners).copied().collect()
    }

    /// Keeps only the owners that the answer to [`SnapshotQuestion::Release`] confirms.
    pub fn narrow_to(&mut self, released: &SnapshotSources) {
        self.lacks_member |= released.lacks_member;
        for ((_, owners), (_, confirmed)) in self.slots.iter_mut().zip(&released.slots) {
            owners.retain(|owner| confirmed.contains(owner));
        }
    }

    /// Reads the answer to [`SnapshotQuestion::Take`].
    pub fn decode(answer: Bytes) -> Result<SnapshotSources, Malformed> {
        let input = &mut open(answer)?;
        let (lacks_member, wall_ms) = (input.u8()? != 0, input.u64()?);
        let slots = list(input, LIST_LENGTH as u64, |input| {
            let [majority @ 1..=u8::MAX, count] = input.array()? else { return Err(Malformed) };
            Ok((majority.into(), list(input, count.into(), |input| input.u32().map(MemberNumber))?))
        })?;
        Ok(SnapshotSources { wall_ms, lacks_member, slots, is_chained: input.u8()? != 0 })
    }
}

/// The bytes after the version.
pub(super) fn open(bytes: Bytes) -> Result<Reader, Malformed> {
    let mut input = Reader::new(bytes);
    if input.u8()? == VERSION { Ok(input) } else { Err(Malformed) }
}

fn list<T>(
    input: &mut Reader,
    count: u64,
    element: impl Fn(&mut Reader) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    if count > LIST_LENGTH as u64 { Err(Malformed) } else { (0..count).map(|_| element(input)).collect() }
}

#[cfg(test)]
mod tests {
    use super::{SnapshotQuestion::*, *};

    #[test]
    fn queries_keep_their_bytes() {
        let (cell, member, key) = (Slot::new(3).unwrap(), MemberNumber(2), Bytes::from_static(b"k"));
        let golden: [(_, &[u8]); 15] = [
            (ListValues(member, vec![cell], Position::of(&key), Hlc(4)), &[12, 2, 1, 3, 4, 1, b'k']),
            (Predecessors(member, 7), &[11, 2, 7]),
            (Hold(50, None), &[8, 0, 50]),
            (Hold(50, Some(CellPosition::default())), &[14, 0, 50, 0, 0, 0, 0, 0]),
            (Arrivals(member), &[13, 2, 0]),
            (Release, &[9, 0, 0]),
            (Transactions(member, 7), &[10, 2, 7]),
            (Take(50), &[0, 0, 50]),
            (Resume, &[1, 0, 0]),
            (Keep, &[2, 0, 0]),
            (End, &[3, 0, 0]),
            (Proposals(member, 7), &[4, 2, 7]),
            (List(member, vec![cell], Position::of(&key), Hlc(4)), &[5, 2, 1, 3, 4, 1, b'k']),
            (Heads(member, vec![key.clone()]), &[6, 2, 1, 1, b'k']),
            (Records(member, vec![key]), &[7, 2, 1, 1, b'k']),
        ];
        for (question, end) in golden {
            let (query, bytes) =
                (SnapshotQuery { cell, id: 9, question }, Bytes::from([&[1, 3, 9], end].concat()));
            assert_eq!(query.encode(), bytes);
            assert_eq!(SnapshotQuery::decode(bytes.slice(..bytes.len() - 1)), Err(Malformed));
            assert_eq!(SnapshotQuery::decode(bytes), Ok(query));
        }
        let endless = SnapshotQuery { cell, id: 9, question: Take(SNAPSHOT_WAIT_MS + 1) };
        assert_eq!(SnapshotQuery::decode(endless.encode().into()), Err(Malformed));
    }
}
