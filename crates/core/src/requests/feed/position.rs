//! How far a reader has come in one cell.
//!
//! A *pass* delivers all changes up to one stamp, page by page in the order of slot and key.

use crate::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    changes::pages::PageId,
    limits::{MEMBERS, STORED_KEY_BYTES},
    records::slot::Slot,
    time::hlc::Hlc,
};
use alloc::vec::Vec;
use bytes::Bytes;

/// A member whose arrivals up to a stamp are delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Source {
    pub(super) member: MemberNumber,
    /// Changes when the member loses track of its arrivals.
    pub(super) process: u32,
    pub(super) until: Hlc,
}

/// A pass that has not ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Pass {
    pub(super) until: Hlc,
    /// A scan finds all its changes above this time.
    pub(super) since: Hlc,
    pub(super) is_scan: bool,
    /// The next page has all pages of the collection whose header or page is `after`, however old they are.
    pub(super) is_whole: bool,
    /// The last stored key that was passed. `None` before the first one.
    pub(super) after: Option<Bytes>,
    /// The members that have answered for each page.
    pub(super) sources: Vec<Source>,
    /// The floor at the end of the pass.
    pub(super) settled: Hlc,
}

/// The place of a reader in the changes of one cell.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CellPosition {
    /// When the reader began. From then on a hold keeps the tombstones that it needs.
    pub(super) birth: Hlc,
    /// No record up to this time is still due, at any server.
    pub(super) floor: Hlc,
    /// No member has a hint or a proposal up to this time.
    pub(super) fence: Hlc,
    pub(super) sources: Vec<Source>,
    pub(super) pass: Option<Pass>,
}

/// What a member says about a position.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub(super) process: u32,
    /// Its arrivals since the position have later times.
    pub(super) since: Hlc,
    /// It neither holds nor creates a write up to this time that has yet to reach the records.
    pub(super) floor: Hlc,
    /// It has no record up to this time that the pass leaves out, and gets none.
    pub(super) settled: Hlc,
    /// It has answered with rows.
    pub(super) lists: bool,
}

impl CellPosition {
    /// Before the changes that are written after `birth`.
    pub fn at(birth: Hlc) -> CellPosition {
        CellPosition { birth, floor: birth, ..CellPosition::default() }
    }

    /// Before all records. `birth`: the present.
    pub fn start(birth: Hlc) -> CellPosition {
        CellPosition { birth, ..CellPosition::default() }
    }

    /// Whether the first pass from the start has not ended.
    pub fn is_at_start(&self) -> bool {
        self.floor == Hlc::ZERO && self.sources.is_empty()
    }

    /// Whether a pass has begun and not ended.
    pub fn is_in_pass(&self) -> bool {
        self.pass.is_some()
    }

    /// When the reader began.
    pub fn birth(&self) -> Hlc {
        self.birth
    }

    /// The time up to which GC may collect. Until the floor has passed the birth, a write of any age may still arrive.
    pub fn hold(&self) -> Hlc {
        if self.floor > self.birth { self.floor } else { Hlc::ZERO }
    }

    /// The time up to which the acknowledged writes are delivered.
    pub fn reached(&self) -> Hlc {
        self.sources.iter().map(|it| it.until).fold(self.birth, Hlc::max)
    }

    /// The lowest stamp at which the next pass may end.
    pub(super) fn least_until(&self) -> Hlc {
        self.sources.iter().map(|it| it.until).max().unwrap_or_default().next()
    }

    /// A position that is after neither of two. It delivers the changes above the lower floor again.
    #[must_use]
    pub fn before_both(&self, other: &CellPosition) -> CellPosition {
        let floor = self.floor.min(other.floor).max(Hlc(1));
        CellPosition { birth: self.birth.max(other.birth), floor, ..CellPosition::default() }
    }

    /// The position while the reader takes a page. `is_everyone`: all members have answered.
    pub(super) fn with_answers(
        mut self,
        until: Hlc,
        answers: &[(MemberNumber, Progress)],
        is_everyone: bool,
    ) -> CellPosition {
        let least = |of: fn(&Progress) -> Hlc| answers.iter().map(|(_, it)| of(it)).min().unwrap_or_default();
        let source =
            |(member, it): &(MemberNumber, Progress)| Source { member: *member, process: it.process, until };
        let answered = Vec::from_iter(answers.iter().map(source));
        let pass = self.pass.get_or_insert_with(|| Pass {
            until,
            since: least(|it| it.since),
            is_scan: false,
            is_whole: false,
            after: None,
            sources: answered.clone(),
            settled: until,
        });
        if is_everyone {
            self.fence = least(|it| it.floor);
        }
        if answers.iter().all(|(_, it)| it.lists) {
            pass.sources.retain(|it| answered.contains(it));
            pass.settled = if is_everyone { pass.settled.min(least(|it| it.settled)) } else { Hlc::ZERO };
        } else {
            pass.is_scan = true;
        }
        self
    }

    /// Appends the bytes.
    pub fn encode(&self, out: &mut Vec<u8>) {
        // Times are near the birth, and their counters are mostly 0.
        let put_time = |out: &mut Vec<u8>, time: Hlc| put_u64(out, (time.0 ^ self.birth.0).rotate_right(16));
        let put_sources = |out: &mut Vec<u8>, sources: &[Source]| {
            put_u64(out, sources.len() as u64);
            for source in sources {
                put_u64(out, source.member.0.into());
                out.extend(source.process.to_le_bytes());
                put_time(out, source.until);
            }
        };
        put_u64(out, self.birth.0.rotate_right(16));
        [self.floor, self.fence].into_iter().for_each(|time| put_time(out, time));
        put_sources(out, &self.sources);
        let Some(pass) = &self.pass else { return out.push(0) };
        out.push(
            1 | u8::from(pass.is_scan) << 1
                | u8::from(pass.is_whole) << 2
                | u8::from(pass.after.is_some()) << 3,
        );
        [pass.until, pass.since, pass.settled].into_iter().for_each(|time| put_time(out, time));
        put_sources(out, &pass.sources);
        pass.after.iter().for_each(|key| put_bytes(out, key));
    }

    /// The reverse of [`CellPosition::encode`].
    pub fn decode(input: &mut Reader) -> Result<CellPosition, Malformed> {
        let checked = |time: u64| if time >> 62 == 0 { Ok(Hlc(time)) } else { Err(Malformed) };
        let birth = checked(input.u64()?.rotate_left(16))?;
        let time = |input: &mut Reader| checked(input.u64()?.rotate_left(16) ^ birth.0);
        let sources = |input: &mut Reader| {
            let count = Some(input.u64()?).filter(|count| *count <= 2 * MEMBERS as u64).ok_or(Malformed)?;
            let source = |_| {
                let (member, process) = (MemberNumber(input.u32()?), u32::from_le_bytes(input.array()?));
                Ok(Source { member, process, until: time(input)? })
            };
            (0..count).map(source).collect::<Result<Vec<_>, _>>()
        };
        let (floor, fence) = (time(input)?, time(input)?);
        let mut position = CellPosition { birth, floor, fence, sources: sources(input)?, pass: None };
        if let flags @ 1.. = input.u8()? {
            let (until, since, settled) = (time(input)?, time(input)?, time(input)?);
            let (is_scan, is_whole, sources) = (flags & 2 != 0, flags & 4 != 0, sources(input)?);
            let after = (flags & 8 != 0).then(|| input.bytes()).transpose()?;
            if after.as_ref().is_some_and(|key| key.len() > STORED_KEY_BYTES) {
                return Err(Malformed);
            }
            position.pass = Some(Pass { until, since, is_scan, is_whole, after, sources, settled });
        }
        Ok(position)
    }
}

/// Where a page ends.
#[derive(Clone, Debug)]
pub(super) enum PageEnd {
    /// Where it began, because a member must scan.
    Unlisted,
    Key(Bytes),
    Pass,
}

/// A position amid a page, which the reader may take whole or in part.
#[derive(Clone, Debug)]
pub struct PagedPosition {
    pub(super) position: CellPosition,
    pub(super) end: PageEnd,
    /// The sources of other members are dropped at the end of the pass.
    pub(super) members: Vec<MemberNumber>,
}

impl PagedPosition {
    fn pass(&mut self) -> &mut Pass {
        self.position.pass.as_mut().expect("a page belongs to a pass")
    }

    /// Whether the page has all pages of its collections, and not only the changed ones.
    pub fn has_all_pages(&self) -> bool {
        self.position.pass.as_ref().is_some_and(|it| it.is_whole || it.is_scan && it.since == Hlc::ZERO)
    }

    /// The reader could not learn what this member has of a key. The next pass asks the member for the same changes.
    pub fn distrust(&mut self, member: MemberNumber) {
        let pass = self.pass();
        pass.sources.retain(|it| it.member != member);
        pass.settled = Hlc::ZERO;
    }

    /// The position after this key of the page.
    pub fn after(mut self, key: &[u8]) -> CellPosition {
        let pass = self.pass();
        pass.is_whole &=
            PageId::parse(Slot::of(key), key).is_some_and(|it| it != PageId::free_list(it.generation));
        pass.after = Some(Bytes::copy_from_slice(key));
        self.position
    }

    /// The position after this header, from which all pages of its collection follow.
    pub fn before_pages(mut self, header: &[u8]) -> CellPosition {
        self.pass().is_whole = true;
        self.after(header)
    }

    /// The position after the page.
    pub fn after_all(mut self) -> CellPosition {
        match self.end.clone() {
            PageEnd::Unlisted => return self.position,
            PageEnd::Key(end) => return self.after(&end),
            PageEnd::Pass => {}
        }
        let Pass { sources, settled, .. } = self.position.pass.take().expect("a page belongs to a pass");
        let CellPosition { floor, sources: known, .. } = &mut self.position;
        known.retain(|old| {
            self.members.contains(&old.member) && sources.iter().all(|it| it.member != old.member)
        });
        known.extend(sources);
        known.sort_unstable_by_key(|it| it.member);
        // A reader that is past its first pass is never at the start.
        *floor = settled.max(*floor).max(Hlc(1));
        self.position
    }
}
