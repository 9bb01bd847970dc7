//! Compares the members' rows. A record is final for the reader only if a majority has it, because any other may still be lost (rule R152).

use super::{
    position::{CellPosition, PageEnd, PagedPosition},
    query::ChangesQuery,
    report::Report,
};
use crate::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    bug::Bug,
    limits::{CLOCK_AHEAD_MS, SNAPSHOT_PAGE_BYTES},
    local::replica::Context,
    protocol::request::Level,
    records::{slot::Slot, storage::without_values, version::Record},
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;

/// Why there is no page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PageRefusal {
    /// Too few owners of a slot have answered.
    NoMajority = 1,
    /// GC has passed the position.
    Gap = 2,
    /// The position is far ahead of the clocks, so new writes may be below it.
    AheadOfClocks = 3,
}

/// A key whose record has changed.
#[derive(Clone, Debug)]
pub struct ChangedKey {
    /// The stored key.
    pub key: Bytes,
    /// The record of a majority. With witnesses, only what they have seen, without the values.
    pub record: Record,
    /// The size of the record with its values.
    pub bytes: usize,
    /// The members that have listed the key, if the reader must read it.
    pub witnesses: Vec<MemberNumber>,
}

/// The answer to a [`ChangesQuery`].
#[derive(Clone, Debug)]
pub struct ChangePage {
    /// In the order of slot and key.
    pub keys: Vec<ChangedKey>,
    /// Where the reader goes on.
    pub position: PagedPosition,
}

/// A row of one member.
struct Row {
    slot: Slot,
    key: Bytes,
    member: MemberNumber,
    /// How many bytes the values lack.
    omitted: usize,
    content: Bytes,
}

/// The answer of one member.
struct Listing {
    member: MemberNumber,
    report: Report,
    end: Option<(Slot, Bytes)>,
    rows: Reader,
}

impl Listing {
    fn decode(member: MemberNumber, answer: Bytes) -> Result<Listing, Malformed> {
        let mut rows = Reader::new(answer);
        let report = Report::decode(&mut rows)?;
        let end = (rows.u8()? != 0).then(|| rows.bytes()).transpose()?;
        Ok(Listing { member, report, end: end.map(|key| (Slot::of(&key), key)), rows })
    }

    fn take_rows(&mut self, all: &mut Vec<Row>) -> Result<(), Malformed> {
        let input = &mut self.rows;
        while input.remaining() > 0 {
            let slot = u16::try_from(input.u64()?).ok().and_then(Slot::new).ok_or(Malformed)?;
            let (key, omitted) = (input.bytes()?, input.u32()? as usize);
            all.push(Row { slot, key, member: self.member, omitted, content: input.bytes()? });
        }
        Ok(())
    }
}

fn is_majority(slot: Slot, members: impl Iterator<Item = MemberNumber> + Clone, cx: &Context<'_>) -> bool {
    let owners = members.filter(|member| cx.counted_owners(slot).contains(member));
    cx.tally(slot, Level::MAJORITY, owners) >= cx.needed(slot, Level::MAJORITY.need)
}

/// Whether these members are a majority in each slot of the query.
pub(super) fn are_enough(query: &ChangesQuery, members: &[MemberNumber], cx: &Context<'_>) -> bool {
    let absent = cx.layout_record.members().into_iter().filter(|it| !members.contains(it)).count();
    2 * absent < cx.layout.replicas() && cx.layout_record.next().is_none()
        || query.slots().all(|slot| is_majority(slot, members.iter().copied(), cx))
}

/// The bytes of the [`ChangePage`] that these answers make.
pub(super) fn merge(query: ChangesQuery, answers: Vec<(MemberNumber, Bytes)>, cx: &Context<'_>) -> Bytes {
    let mut listings = Vec::from_iter(
        answers.into_iter().filter_map(|(member, answer)| Listing::decode(member, answer).ok()),
    );
    let merged = check(&query, &listings, cx)
        .and_then(|()| write_page(query, &mut listings, cx).map_err(|Malformed| PageRefusal::NoMajority));
    merged.unwrap_or_else(|refusal| vec![refusal as u8]).into()
}

fn check(query: &ChangesQuery, listings: &[Listing], cx: &Context<'_>) -> Result<(), PageRefusal> {
    let is_covered = |slot: &Slot| {
        let complete = listings.iter().filter(|it| it.report.incomplete.binary_search(slot).is_err());
        !query.selection.has_slot(*slot) || is_majority(*slot, complete.map(|it| it.member), cx)
    };
    if query.position.floor.wall_ms() > cx.now.wall_ms + CLOCK_AHEAD_MS && cx.clocks.may_collect() {
        Err(PageRefusal::AheadOfClocks)
    } else if listings.iter().any(|it| it.report.has_gap) {
        Err(PageRefusal::Gap)
    } else if are_enough(query, &Vec::from_iter(listings.iter().map(|it| it.member)), cx)
        && listings.iter().flat_map(|it| &it.report.incomplete).all(is_covered)
    {
        Ok(())
    } else {
        Err(PageRefusal::NoMajority)
    }
}

fn write_page(query: ChangesQuery, listings: &mut [Listing], cx: &Context<'_>) -> Result<Vec<u8>, Malformed> {
    let (members, mut rows) = (cx.layout_record.members(), Vec::new());
    let answers = Vec::from_iter(listings.iter().map(|it| (it.member, it.report.progress)));
    let is_everyone = answers.len() == members.len() || cx.config.bug.is(Bug::FeedFinalAtMajority);
    let position = query.position.with_answers(query.until, &answers, is_everyone);
    let mut end = listings.iter().filter_map(|it| it.end.clone()).min();
    let is_listed = answers.iter().all(|(_, it)| it.lists);
    if is_listed {
        listings.iter_mut().try_for_each(|it| it.take_rows(&mut rows))?;
    }
    rows.retain(|row| end.as_ref().is_none_or(|(slot, key)| (row.slot, &row.key) <= (*slot, key)));
    rows.sort_by(|a, b| (a.slot, &a.key).cmp(&(b.slot, &b.key)));
    let (mut body, mut head) = (Vec::new(), Vec::new());
    for (count, same) in (1..).zip(rows.chunk_by(|a, b| a.key == b.key)) {
        write_key(same, &mut body, &mut head, cx)?;
        if (count >= query.rows || body.len() >= SNAPSHOT_PAGE_BYTES.get())
            && rows.last().is_some_and(|last| last.key != same[0].key)
        {
            end = Some((same[0].slot, same[0].key.clone()));
            break;
        }
    }
    let mut out = vec![0];
    position.encode(&mut out);
    put_u64(&mut out, members.len() as u64);
    members.iter().for_each(|member| put_u64(&mut out, member.0.into()));
    out.push(u8::from(is_listed) | u8::from(end.is_some()) << 1);
    end.iter().for_each(|(_, key)| put_bytes(&mut out, key));
    out.extend(body);
    Ok(out)
}

/// Appends a key with the rows of all members that have listed it.
fn write_key(rows: &[Row], out: &mut Vec<u8>, head: &mut Vec<u8>, cx: &Context<'_>) -> Result<(), Malformed> {
    put_bytes(out, &rows[0].key);
    if let Some(whole) = rows.iter().find(|row| row.omitted == 0) {
        head.clear();
        without_values(&whole.content, head);
        let is_agreed = rows.iter().all(|row| row.content == head[..] || row.content == whole.content)
            && is_majority(whole.slot, rows.iter().map(|row| row.member), cx);
        if is_agreed || cx.config.bug.is(Bug::FeedOfMinorityWrites) {
            put_bytes(out, &whole.content);
            out.push(0);
            return Ok(());
        }
    }
    let mut seen = Record::default();
    for row in rows {
        head.clear();
        without_values(&row.content, head);
        seen.join(&Record::decode(Bytes::copy_from_slice(head))?);
    }
    head.clear();
    seen.encode(head);
    put_bytes(out, head);
    let bytes = rows.iter().map(|row| row.omitted + row.content.len()).max().unwrap_or(0);
    let members = rows.iter().map(|row| row.member.0.into());
    [rows.len() as u64].into_iter().chain(members).chain([bytes as u64]).for_each(|it| put_u64(out, it));
    Ok(())
}

impl ChangePage {
    /// Reads the answer to a [`ChangesQuery`].
    pub fn decode(answer: Bytes) -> Result<ChangePage, PageRefusal> {
        let mut input = Reader::new(answer);
        match input.u8() {
            Ok(0) => ChangePage::decode_rows(&mut input).map_err(|Malformed| PageRefusal::NoMajority),
            Ok(2) => Err(PageRefusal::Gap),
            Ok(3) => Err(PageRefusal::AheadOfClocks),
            _ => Err(PageRefusal::NoMajority),
        }
    }

    fn decode_rows(input: &mut Reader) -> Result<ChangePage, Malformed> {
        let members = |input: &mut Reader| {
            (0..input.u32()?).map(|_| input.u32().map(MemberNumber)).collect::<Result<Vec<_>, _>>()
        };
        let position =
            Some(CellPosition::decode(input)?).filter(CellPosition::is_in_pass).ok_or(Malformed)?;
        let (all, flags, mut keys) = (members(input)?, input.u8()?, Vec::new());
        let end = match (flags & 2 != 0).then(|| input.bytes()).transpose()? {
            _ if flags & 1 == 0 => PageEnd::Unlisted,
            end => end.map_or(PageEnd::Pass, PageEnd::Key),
        };
        while input.remaining() > 0 {
            let (key, stored, witnesses) = (input.bytes()?, input.bytes()?, members(input)?);
            let bytes = if witnesses.is_empty() { stored.len() } else { input.u32()? as usize };
            keys.push(ChangedKey { key, record: Record::decode(stored)?, bytes, witnesses });
        }
        Ok(ChangePage { keys, position: PagedPosition { position, end, members: all } })
    }
}
