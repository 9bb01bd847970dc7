//! Lists the keys that exist, page by page and in the order of their points.
//!
//! For each slot, as many owners are asked as a read at the same level needs. Each lists its live keys with their record digests. A key
//! exists if that many owners report the same digest. Every other listed key is *disputed*: it gets a normal read, which also repairs stale
//! owners. So a page shows what a read of each of its keys would have shown, and a key that exists throughout the scan appears in some
//! page.
//!
//! No state of a scan is kept between two pages.

use super::lister::{NAMESPACE_PAGE_KEYS, following};
use crate::{
    base::ids::MemberNumber,
    base::small_sort::SmallSort,
    changes::transaction::Lock,
    limits::{CELLS, LIST_KEYS, LIST_READS},
    local::replica::Context,
    operations::expiry::{asks_proposer, needs_tombstone},
    operations::roles::{healthy_stand_ins, reaches_owners},
    operations::{ListOp, remaining_ms, take},
    protocol::message::{Body, KeyList, Listed, OpId},
    protocol::request::{KeyPage, Level, ListKind, ListRequest, Op, Outcome, Rejected, Request},
    protocol::task::{KeyListRequest, Members, Requester, Step},
    records::key::Databases,
    records::point::Point,
    records::slot::Slot,
    records::version::Record,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use smallvec::SmallVec;

/// How long a member is asked last after a page has done without its answer, in milliseconds.
const AVOIDED_MS: u64 = 5_000;

/// The members whose lists were late. One with a slow disk still answers pings, so each page would wait for its hedge.
#[derive(Debug, Default)]
pub(crate) struct LateListers {
    members: Members,
    /// Monotonic milliseconds.
    until_ms: u64,
}

impl LateListers {
    /// A page has ended.
    pub(crate) fn note(&mut self, list: &ListOp, now_ms: u64) {
        if !list.late.is_empty() {
            *self = LateListers { members: list.late.clone(), until_ms: now_ms + AVOIDED_MS };
        }
    }

    /// Whether an owner's list is likely to be late, or to lack keys, each of which costs a read.
    fn avoids(&self, owner: MemberNumber, cx: &Context<'_>) -> bool {
        cx.now.mono_ms < self.until_ms && self.members.contains(&owner) || cx.is_unfit(owner)
    }
}

/// What the coordinator must do next for a list.
pub(crate) enum ListStep {
    Wait,
    /// Reads the keys about which the owners do not agree.
    Read(Vec<Request>),
    Finish(Outcome),
}

impl ListOp {
    /// A page for which no server was asked yet. `None`: no slot is left.
    pub(crate) fn new(mut request: ListRequest, cx: &Context<'_>) -> Option<ListOp> {
        let slots = slots(&request, cx);
        let (first, last) = (*slots.first()?, *slots.last()?);
        request.ranges.retain(|range| range.0 <= last && range.1 >= first);
        request.ranges.iter_mut().for_each(|range| range.1 = range.1.min(last));
        let (outstanding, late, failed) = Default::default();
        let (lists, page, disputed, reading) = Default::default();
        Some(ListOp { request, slots, lists, outstanding, late, failed, page, disputed, reading })
    }

    fn question(&self, op: OpId) -> Body {
        let ListRequest { from, ref ranges, wanted, scope, .. } = self.request;
        if let (Some(names), Databases::One(database)) = (self.request.names.clone(), scope.databases) {
            return Body::ListNames { op, database, names };
        }
        let (wanted, ranges) = (u32::try_from(wanted).unwrap_or(u32::MAX), ranges.clone());
        Body::List { op, from, wanted, ranges, scope }
    }

    /// The request to resend to a member. `None` if the member has answered.
    pub(crate) fn request_for(&self, op: OpId, member: MemberNumber) -> Option<Body> {
        self.waits_for(member).then(|| self.question(op))
    }

    pub(crate) fn waits_for(&self, member: MemberNumber) -> bool {
        self.outstanding.contains(&member) || self.late.contains(&member)
    }

    /// Marks all members that have not answered as late.
    pub(crate) fn hedge(&mut self) {
        self.late.append(&mut self.outstanding);
    }

    /// Forgets all answers, because the layout has changed.
    pub(crate) fn forget(&mut self) {
        (self.outstanding, self.late, self.failed) = Default::default();
        (self.lists, self.disputed, self.page, self.reading) = Default::default();
    }

    /// Records a member's list, or with `None` its failure. Returns false if no answer was expected from the member.
    pub(crate) fn answered(&mut self, from: MemberNumber, list: Option<KeyList>) -> bool {
        let is_expected = take(&mut self.outstanding, from) || take(&mut self.late, from);
        if is_expected {
            match list {
                Some(list) => self.lists.push((from, list)),
                None => self.failed.push(from),
            }
        }
        is_expected
    }

    /// Asks more servers if needed, or compares the lists if enough servers have answered.
    pub(crate) fn advance(
        &mut self,
        op: OpId,
        deadline_ms: u64,
        is_starting: bool,
        late: &LateListers,
        cx: &mut Context<'_>,
    ) -> ListStep {
        let ListRequest { from, ref ranges, wanted, level, scope, .. } = self.request;
        let left_ms = remaining_ms(deadline_ms, cx.now.mono_ms);
        if self.reading > 0 {
            return ListStep::Wait;
        }
        match sources(self, level, is_starting, late, cx) {
            Sources::Lacking(members) => {
                self.outstanding.extend(members.iter().copied());
                if members.contains(&cx.config.me) {
                    let requester = Requester { from: cx.config.me, op, until_ms: deadline_ms };
                    cx.queue_step(Step::List(KeyListRequest {
                        requester,
                        from,
                        ranges: ranges.clone(),
                        names: self.request.names.clone(),
                        scope,
                        wanted,
                    }));
                }
                let others = members.into_iter().filter(|member| *member != cx.config.me).collect();
                cx.send_all(others, Some(from.slot), left_ms, self.question(op));
                ListStep::Wait
            }
            Sources::Asked => ListStep::Wait,
            Sources::Known { first_gap: Some(gap) } if self.slots.first() == Some(&gap) => {
                let required = cx.needed(from.slot, level.need).min(255) as u8;
                let alive = cx.live_owners(from.slot).min(usize::from(required) - 1) as u8;
                ListStep::Finish(Outcome::Rejected(Rejected::NoQuorum { required, alive }))
            }
            Sources::Known { first_gap } => {
                let (page, disputed) = compare(self, level, first_gap, cx);
                let behind = || self.slots.last().and_then(|slot| following(*slot)).map(Point::first);
                let tallies = self
                    .lists
                    .iter_mut()
                    .filter_map(|(member, list)| Some((*member, *list.tally.take()?)))
                    .collect();
                self.page = KeyPage { next: page.next.or_else(behind), tallies, ..page };
                (self.lists, self.reading, self.disputed) = (Vec::new(), disputed.len(), disputed);
                let read = |key: &Bytes| Request {
                    key: key.clone(),
                    op: Op::Get,
                    level,
                    timeout_ms: left_ms.into(),
                };
                match self.finished() {
                    Some(outcome) => ListStep::Finish(outcome),
                    None => ListStep::Read(self.disputed.iter().map(read).collect()),
                }
            }
        }
    }

    /// Handles the result of reading a disputed key. Returns the outcome of the list once it is known.
    pub(super) fn key_read(&mut self, number: u16, outcome: &Outcome, cx: &Context<'_>) -> Option<Outcome> {
        match outcome {
            Outcome::Read(read) => {
                let key = &self.disputed[usize::from(number)];
                let lock = Lock::within(&read.record);
                let unlocked = lock.as_ref().map(|lock| lock.aborted(&read.record));
                let is_typed = |record: &Record| record.plain(cx.now.wall_ms).map(|it| it.typed);
                let depends_on_outcome = lock.zip(unlocked.as_ref()).is_some_and(|(lock, old)| {
                    is_typed(old).is_none() || is_typed(old) != is_typed(&lock.committed(&read.record))
                });
                let waits = depends_on_outcome && asks_proposer(key, self.request.level, cx);
                if let Some(newest) = unlocked.as_ref().unwrap_or(&read.record).plain(cx.now.wall_ms)
                    && !read.may_be_flushed
                    && !waits
                {
                    let KeyPage { keys, digests, strings, .. } = &mut self.page;
                    let last = keys.len();
                    keys.push(core::mem::take(&mut self.disputed[usize::from(number)]));
                    digests.push(0);
                    if !newest.typed {
                        digests.swap(*strings, last);
                        keys.swap(*strings, last);
                        *strings += 1;
                    }
                } else if read.may_be_flushed
                    || waits
                    || !read.record.versions.is_empty() && cx.decides_expiry(key)
                    || needs_tombstone(key, &read.record, cx) && asks_proposer(key, self.request.level, cx)
                {
                    self.page.overdue.push(core::mem::take(&mut self.disputed[usize::from(number)]));
                }
            }
            Outcome::Rejected(why) => return Some(Outcome::Rejected(*why)),
            _ => return Some(Outcome::Rejected(Rejected::Overloaded)),
        }
        self.reading -= 1;
        self.finished()
    }

    fn finished(&mut self) -> Option<Outcome> {
        (self.reading == 0).then(|| Outcome::Listed(core::mem::take(&mut self.page)))
    }
}

/// Whether enough servers have listed the slots of a page.
enum Sources {
    /// These members must be asked too.
    Lacking(Members),
    /// Enough members have been asked, and some have not answered yet.
    Asked,
    /// Enough members have answered for all slots of the page, or for those before `first_gap`.
    Known { first_gap: Option<Slot> },
}

/// The next requested slots: just enough to fill the page, judging by this server's own key counts.
fn slots(request: &ListRequest, cx: &Context<'_>) -> Vec<Slot> {
    let (mut slots, mut keys, mut next) = (Vec::new(), 0, Some(request.from.slot));
    while let Some(slot) = next
        && keys < request.wanted.max(1) as u64
    {
        if request.ranges.iter().any(|(first, last)| (*first..=*last).contains(&slot)) {
            slots.push(slot);
            keys += if cx.storage().hidden(slot).has_keys(cx.storage().live(slot), request.scope.databases) {
                cx.storage().live(slot)
            } else {
                0
            };
        }
        next = following(slot).filter(|next| request.ranges.last().is_some_and(|(_, last)| next <= last));
    }
    slots
}

/// Whether the keys that a member lists in a slot may exist for a read at this level.
fn is_source(member: MemberNumber, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
    let stands_in = || !level.is_owners_only() && cx.layout_record.stand_ins(slot).contains(&member);
    cx.counted_owners(slot).contains(&member) || stands_in()
}

/// Checks, slot by slot, whether enough servers have answered. Stops where the shortest list ends.
fn sources(list: &ListOp, level: Level, is_starting: bool, late: &LateListers, cx: &Context<'_>) -> Sources {
    let upto = list.lists.iter().filter_map(|(_, list)| list.upto()).min();
    let (mut more, mut waits, mut gap) = (Members::new(), false, None);
    for &slot in &list.slots {
        if upto.is_some_and(|upto| upto <= Point::first(slot)) {
            break;
        }
        let needed = cx.needed(slot, level.need);
        // Stand-ins replace owners that are down, not owners that this process has not met yet.
        let is_unmet = |owner: &MemberNumber| *owner != cx.config.me && !cx.liveness.was_met(*owner);
        let expects_owner = is_starting && cx.counted_owners(slot).iter().any(is_unmet);
        // A server that was asked as the owner of one slot also answers as a stand-in of others.
        let counts = |member: &MemberNumber| {
            cx.counted_owners(slot).contains(member)
                || is_source(*member, slot, level, cx) && !expects_owner && !reaches_owners(slot, level, cx)
        };
        let mut having: Members = list
            .lists
            .iter()
            .filter(|(member, list)| counts(member) && !list.lacking.contains(&slot))
            .map(|(member, _)| *member)
            .collect();
        // Stand-ins alone do not know which keys exist.
        let enough = |members: &Members| {
            let owners = cx.counted_owners(slot);
            cx.tally(slot, level, members.iter().copied()) >= needed
                && members.iter().any(|member| owners.contains(member))
        };
        if enough(&having) {
            continue;
        }
        let expected = list.outstanding.iter().chain(&more);
        having.extend(expected.copied().filter(counts));
        if enough(&having) {
            waits = true;
            continue;
        }
        let asked = |member: &MemberNumber| {
            list.lists.iter().any(|(asked, _)| asked == member)
                || [&list.outstanding, &list.late, &list.failed].iter().any(|them| them.contains(member))
        };
        let live = |member: &MemberNumber| cx.is_live(*member) && !asked(member) && !having.contains(member);
        let mut free: Members = cx.counted_owners(slot).iter().copied().filter(live).collect();
        free.small_sort_by_key(|&owner| {
            let is_other = owner != cx.config.me;
            let is_far = is_other && !cx.is_near(owner);
            // Otherwise every page would wait for its hedge while a link is broken in one direction.
            let is_silent = cx.liveness.is_unresponsive(owner);
            (is_silent, is_far && level.need.is_by_dc(), late.avoids(owner, cx), is_far, is_other)
        });
        free.extend(healthy_stand_ins(slot, cx).filter(live).filter(counts));
        let mut added = Members::new();
        for member in free {
            if enough(&having) {
                break;
            }
            having.push(member);
            added.push(member);
        }
        if enough(&having) {
            more.extend(added);
        } else if expects_owner || list.late.iter().any(counts) {
            waits = true;
        } else {
            gap = Some(slot);
            break;
        }
    }
    if !more.is_empty() {
        return Sources::Lacking(more);
    }
    if waits { Sources::Asked } else { Sources::Known { first_gap: gap } }
}

/// The servers that have listed a key, each with what it has.
type Holders = SmallVec<(MemberNumber, Listed), 3>;

/// Compares the lists in all slots before `gap`. Returns the keys of which enough owners have the same record, and those that must be
/// read. A page without `next` is complete for all its slots.
fn compare(list: &ListOp, level: Level, gap: Option<Slot>, cx: &Context<'_>) -> (KeyPage, Vec<Bytes>) {
    let ends = list.lists.iter().filter_map(|(_, list)| list.upto());
    let mut upto = ends.chain(gap.map(Point::first)).min();
    let mut last = list.lists.iter().filter_map(|(_, list)| list.last()).min();
    let only_point = list.request.names.as_ref().map(|_| list.request.from);
    let mut found: BTreeMap<(Point, &Bytes), Holders> = BTreeMap::new();
    for (member, list) in &list.lists {
        for (key, listed) in &list.keys {
            let point = only_point.unwrap_or_else(|| Point::of(&cx.layout.spec().digest_key, key));
            let is_before = upto.is_none_or(|upto| point < upto) && last.is_none_or(|last| key <= last);
            if is_before && is_source(*member, point.slot, level, cx) && !list.lacking.contains(&point.slot) {
                found.entry((point, key)).or_default().push((*member, *listed));
            }
        }
    }
    let (mut keys, mut marked, mut disputed) = (Vec::new(), Vec::new(), Vec::new());
    let (mut overdue, mut previous) = (Vec::new(), None);
    let most = match list.request.scope.databases.namespace() {
        Some(_) => list.request.wanted.max(NAMESPACE_PAGE_KEYS.get()).min(LIST_KEYS.get()),
        None => LIST_KEYS.get(),
    };
    for ((point, key), holders) in found {
        if keys.len() + marked.len() + overdue.len() >= most || disputed.len() >= LIST_READS.get() {
            (upto, last) = if only_point.is_some() { (upto, previous) } else { (Some(point), None) };
            break;
        }
        previous = Some(key);
        match agreed(point.slot, &holders, level, cx) {
            Listed::Overdue => overdue.push(key.clone()),
            Listed::Typed(digest) => marked.push((key.clone(), digest)),
            Listed::String(digest) => keys.push((key.clone(), digest)),
            Listed::Undecided if list.request.scope.kind == ListKind::Stored => marked.push((key.clone(), 0)),
            Listed::Undecided => disputed.push(key.clone()),
        }
    }
    let strings = keys.len();
    let (keys, digests): (Vec<Bytes>, _) = keys.into_iter().chain(marked).unzip();
    let stored = keys.iter().filter(|_| list.request.scope.kind == ListKind::Stored);
    let groups = stored.map(|key| group(Slot::of(key), cx)).collect();
    (
        KeyPage {
            keys,
            digests,
            groups,
            strings,
            overdue,
            next: upto,
            last: last.cloned(),
            tallies: Vec::new(),
        },
        disputed,
    )
}

/// See [`KeyPage::groups`]. A request for the slots of other servers may reach any owner, so these slots need equal owners.
fn group(slot: Slot, cx: &Context<'_>) -> u64 {
    let owners = if cx.owns(slot) { &[][..] } else { cx.layout.owners(slot) };
    let hash = |owner: &MemberNumber| (u64::from(owner.0) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
    owners.iter().map(hash).fold(0, |all, one| all ^ one) * u64::from(CELLS) + u64::from(slot.cell())
}

/// What enough owners have listed alike. [`Listed::Undecided`] if there is no such thing.
fn agreed(slot: Slot, holders: &Holders, level: Level, cx: &Context<'_>) -> Listed {
    let needed = cx.needed(slot, level.need);
    let alike = |listed| holders.iter().filter(move |(_, its)| *its == listed).map(|(member, _)| *member);
    let mut decided = holders.iter().map(|(_, listed)| *listed).filter(|listed| *listed != Listed::Undecided);
    decided.find(|listed| cx.tally(slot, level, alike(*listed)) >= needed).unwrap_or(Listed::Undecided)
}
