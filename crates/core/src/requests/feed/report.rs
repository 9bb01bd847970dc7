//! What one member knows of its arrivals since a reader's position, and up to which time it has all that it will ever get (rule R151).

use super::position::{CellPosition, Progress};
use crate::{
    base::ids::Epoch,
    base::sip::Sip,
    base::varint::{Malformed, Reader, put_u64},
    bug::Bug,
    limits::{CELLS, FEED_FENCE_MS, SLOTS},
    local::replica::{Context, arrivals::Arrivals, proposals::Acceptor},
    records::slot::Slot,
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// The first part of a member's answer.
#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) progress: Progress,
    /// The stamp up to which the reader has this process's arrivals, if it knows the process.
    pub(super) known: Option<Hlc>,
    /// The slots that the member keeps, but cannot list.
    pub(super) incomplete: Vec<Slot>,
    /// GC may have collected a change that the reader lacks.
    pub(super) has_gap: bool,
}

impl Report {
    /// Later arrivals get stamps above `until`.
    pub(super) fn of(
        position: &CellPosition,
        cell: u16,
        until: Hlc,
        oldest_hint: Hlc,
        cx: &mut Context<'_>,
    ) -> Report {
        let (bug, incomplete) = (cx.config.bug, Arrivals::incomplete_slots(cell, cx));
        let is_steady = incomplete.is_empty() && cx.layout_record.next().is_none();
        let floor =
            if is_steady && cx.clocks.may_collect() { own_floor(cell, oldest_hint, cx) } else { Hlc::ZERO };
        let (epoch, starts, incarnation) = (cx.layout.epoch(), cx.config.starts, cx.actor().incarnation);
        let arrivals = cx.replica.arrivals.ask(cell, until);
        // A copied slot has records whose arrivals only its sources have noted. One scan after the last copy finds them.
        if is_steady && !bug.is(Bug::FeedTrustsCopies) {
            arrivals.steady = (epoch, arrivals.completions);
        }
        let process = if bug.is(Bug::FeedIgnoresRestarts) {
            0
        } else {
            process_id(starts, incarnation, arrivals.steady)
        };
        let source = position.sources.iter().find(|it| (it.member, it.process) == (cx.config.me, process));
        let known = source.map(|it| it.until);
        let since = known.map_or(position.floor, |stamp| arrivals.times_after(stamp).max(position.floor));
        arrivals.fence = arrivals.fence.max(position.fence.min(floor));
        let is_scan_short = position.pass.as_ref().is_some_and(|pass| pass.is_scan && pass.since > since);
        let settled = if is_scan_short {
            Hlc::ZERO
        } else {
            arrivals.fence.min(floor).min(arrivals.times_after(until))
        };
        Report {
            progress: Progress { process, since, floor, settled, lists: false },
            known,
            incomplete,
            has_gap: false,
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let Progress { process, since, floor, settled, lists } = self.progress;
        out.push(u8::from(lists) | u8::from(self.has_gap) << 1);
        let slots = self.incomplete.iter().map(|slot| slot.number().into());
        let numbers = [process.into(), since.0, floor.0, settled.0, self.incomplete.len() as u64];
        numbers.into_iter().chain(slots).for_each(|number| put_u64(out, number));
    }

    pub(super) fn decode(input: &mut Reader) -> Result<Report, Malformed> {
        let (flags, process) = (input.u8()?, input.u32()?);
        let (since, floor, settled) = (Hlc(input.u64()?), Hlc(input.u64()?), Hlc(input.u64()?));
        let count = input.u64()?.min((SLOTS / CELLS).into());
        let slot = |_| u16::try_from(input.u64()?).ok().and_then(Slot::new).ok_or(Malformed);
        Ok(Report {
            progress: Progress { process, since, floor, settled, lists: flags & 1 != 0 },
            known: None,
            incomplete: (0..count).map(slot).collect::<Result<_, _>>()?,
            has_gap: flags & 2 != 0,
        })
    }
}

/// A time below this member's hints, proposals and further writes, and long enough ago that no client waits for such a write. It is a whole
/// second, so that cells agree.
fn own_floor(cell: u16, oldest_hint: Hlc, cx: &Context<'_>) -> Hlc {
    let clock = cx
        .clock
        .promisable(cx.now)
        .min(Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(FEED_FENCE_MS.get())));
    let held = oldest_hint.min(Acceptor::oldest_of_cell(cell, cx));
    let floor = if cx.config.bug.is(Bug::FeedIgnoresHeldWrites) { clock } else { clock.min(held) };
    Hlc::from_wall_ms(floor.wall_ms().saturating_sub(1) / 1_000 * 1_000)
}

fn process_id(starts: u32, incarnation: u32, (epoch, completions): (Epoch, u64)) -> u32 {
    let mut sip = Sip::new(&[0; 16]);
    [starts.into(), incarnation.into(), epoch.0, completions].into_iter().for_each(|word| sip.word(word));
    sip.finish() as u32
}
