//! One record of the layout log: a step of a layout change, and which records may follow it (rule R19).

use crate::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::MEMBERS,
    placement::layout::{Holders, Layout, LayoutError, LayoutSpec, Member},
    records::slot::Slot,
};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::{fmt, hash::Hasher, iter};
use siphasher::sip128::{Hasher128, SipHasher24};

/// How far a layout change has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// No change is under way.
    Stable,
    /// New owners copy their slots. Requests need their level among the current owners.
    Copy,
    /// Joint consensus: requests need their level among both the current and the next owners.
    Joint,
}

impl Stage {
    /// The name in machine-readable output.
    pub fn name(self) -> &'static str {
        match self {
            Stage::Stable => "stable",
            Stage::Copy => "copy",
            Stage::Joint => "joint",
        }
    }
}

/// The layout that a change leads to.
#[derive(Clone, Debug)]
pub struct NextLayout {
    /// The layout.
    pub layout: Arc<Layout>,
    /// Members that leave and are dead, by number. Nobody waits for them.
    pub dead: Vec<MemberNumber>,
}

/// An immutable record of the layout log.
#[derive(Clone, Debug)]
pub struct LayoutRecord {
    /// The digest of the record before it; 0 for the first.
    before: u128,
    /// The highest number that a member has ever had. Numbers are never used again.
    highest_number: MemberNumber,
    layout: Arc<Layout>,
    next: Option<NextLayout>,
    stage: Stage,
    /// `None` without a next layout: then the owners are the holders.
    holders: Option<Arc<Holders>>,
    /// The members that must report ready for this epoch before the change advances.
    awaited: Arc<BTreeSet<MemberNumber>>,
}

/// Why a record may not follow the newest one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InvalidStep {
    /// It was made for another epoch, or follows another record.
    NotTheNext,
    /// Its stage cannot follow, or it changes something that must stay as it is.
    BadStep,
    /// A member of the next layout has the number of another server.
    NumberUsed,
    /// This member has not reported that it is ready.
    Awaits(MemberNumber),
    /// The target layout is not valid.
    Layout(LayoutError),
    /// This server cannot read its vote, so another server must propose the change.
    NoVote,
}

impl fmt::Display for InvalidStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidStep::NotTheNext => f.write_str("another change was decided in the meantime: plan again"),
            InvalidStep::BadStep => f.write_str("this step cannot follow the newest one"),
            InvalidStep::NumberUsed => f.write_str("a new member has the number of another server"),
            InvalidStep::Awaits(member) => write!(f, "{member} is not ready yet"),
            InvalidStep::Layout(error) => write!(f, "the layout is not valid: {error}"),
            InvalidStep::NoVote => {
                f.write_str("this server's vote is damaged: propose the change at another server")
            }
        }
    }
}

impl core::error::Error for InvalidStep {}

const VERSION: u8 = 1;

impl LayoutRecord {
    /// The first record of a cluster.
    pub fn first(layout: Arc<Layout>) -> LayoutRecord {
        let highest_number = highest(&layout);
        LayoutRecord::assemble(0, highest_number, layout, None, Stage::Stable, None)
    }

    /// The first record of a restored cluster. The data holds writes of members that have left, and a new server with
    /// one of their numbers could mint their dots again. So the record is built as if the cluster had begun to add a
    /// member with the number `highest` and had aborted: that number counts as used.
    pub fn restored(layout: Layout, highest: MemberNumber) -> Result<LayoutRecord, LayoutError> {
        let mut spec = layout.spec().clone();
        let Some(last) = spec.members.last_mut().filter(|last| last.number < highest) else {
            return Ok(LayoutRecord::first(Arc::new(layout)));
        };
        *last = Member { number: highest, ..last.clone() };
        let before =
            LayoutRecord::first(Arc::new(layout.at(Epoch(layout.epoch().0.saturating_sub(2).max(1)))));
        Ok(before.begin(spec, Vec::new())?.give_up().expect("a change was begun"))
    }

    fn assemble(
        before: u128,
        highest_number: MemberNumber,
        layout: Arc<Layout>,
        next: Option<NextLayout>,
        stage: Stage,
        newest: Option<&LayoutRecord>,
    ) -> LayoutRecord {
        let holders = next.as_ref().map(|next| {
            let known = newest.and_then(|newest| newest.holders_of(&layout, &next.layout));
            known.unwrap_or_else(|| Arc::new(Holders::new(&layout, &next.layout)))
        });
        let awaited = next.as_ref().map(|next| awaited(stage, &layout, next)).unwrap_or_default();
        LayoutRecord { before, highest_number, layout, next, stage, holders, awaited: Arc::new(awaited) }
    }

    /// The holders of all slots, if this record has them for the same two layouts.
    fn holders_of(&self, layout: &Layout, next: &Layout) -> Option<Arc<Holders>> {
        let known = self.next.as_ref()?;
        let same = known.layout.places_keys_like(next) && self.layout.places_keys_like(layout);
        if same { self.holders.clone() } else { None }
    }

    /// The epoch, which is also that of its layouts.
    pub fn epoch(&self) -> Epoch {
        self.layout.epoch()
    }

    /// How far the change has come.
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// The current layout, L.
    pub fn layout(&self) -> &Arc<Layout> {
        &self.layout
    }

    /// The next layout, L′, while a change is under way.
    pub fn next(&self) -> Option<&NextLayout> {
        self.next.as_ref()
    }

    /// The servers that keep a slot: its owners and, during a change, its future owners.
    pub fn holders(&self, slot: Slot) -> &[MemberNumber] {
        match &self.holders {
            None => self.layout.owners(slot),
            Some(holders) => holders.of(slot),
        }
    }

    /// The stand-ins of a slot, without members that are leaving.
    pub fn stand_ins(&self, slot: Slot) -> &[MemberNumber] {
        match &self.holders {
            None => self.layout.stand_ins(slot),
            Some(holders) => holders.stand_ins(slot),
        }
    }

    /// Whether the slot has three owners and no stand-ins. Even a sloppy quorum is then a majority of the owners.
    pub(crate) fn always_needs_majority(&self, slot: Slot) -> bool {
        self.layout.owners(slot).len() == 3 && self.stand_ins(slot).is_empty()
    }

    /// The next owners of a slot, if requests need their level among them as well.
    pub fn joint_owners(&self, slot: Slot) -> Option<&[MemberNumber]> {
        let next = self.next.as_ref()?;
        if self.stage == Stage::Joint { Some(next.layout.owners(slot)) } else { None }
    }

    /// A member of the current or the next layout.
    pub fn member(&self, number: MemberNumber) -> Option<&Member> {
        let next = || self.next.as_ref().and_then(|next| next.layout.member(number));
        self.layout.member(number).or_else(next)
    }

    /// The member of the current or the next layout with this node id.
    pub fn by_node(&self, node: NodeId) -> Option<&Member> {
        let next = || self.next.as_ref().and_then(|next| next.layout.by_node(node));
        self.layout.by_node(node).or_else(next)
    }

    /// Whether a member has to fetch a slot before the change advances. New owners always do. In `Joint`, the remaining
    /// owners of a slot that loses owners do too.
    pub fn must_fetch(&self, member: MemberNumber, slot: Slot) -> bool {
        let next = self.next.as_ref();
        next.is_some_and(|next| fetchers(self.stage, &self.layout, &next.layout, slot).any(|it| it == member))
    }

    /// Whether a member will own a slot that it does not own now.
    pub fn gains(&self, member: MemberNumber, slot: Slot) -> bool {
        let next = self.next.as_ref().map(|next| next.layout.owners(slot));
        next.is_some_and(|next| next.contains(&member)) && !self.layout.owners(slot).contains(&member)
    }

    /// How many slots a member gains with the change that is under way.
    pub fn slots_gained(&self, member: MemberNumber) -> u32 {
        self.holders.as_ref().and_then(|holders| holders.gained().get(&member).copied()).unwrap_or(0)
    }

    /// All members of the current and the next layout, by number.
    pub fn everyone(&self) -> Vec<&Member> {
        let members = self.layouts().flat_map(|layout| &layout.spec().members);
        let numbers: BTreeSet<MemberNumber> = members.map(|member| member.number).collect();
        numbers.into_iter().filter_map(|number| self.member(number)).collect()
    }

    /// Whether the change that is under way removes this member.
    pub fn leaves(&self, member: MemberNumber) -> bool {
        self.next.as_ref().is_some_and(|next| next.layout.member(member).is_none())
    }

    /// The highest number that a member has ever had.
    pub fn highest_number(&self) -> MemberNumber {
        self.highest_number
    }

    /// The members of the current layout, who decide the next record.
    pub fn members(&self) -> Vec<MemberNumber> {
        self.layout.spec().members.iter().map(|member| member.number).collect()
    }

    /// Whether this record directly follows `before`.
    pub fn follows(&self, before: &LayoutRecord) -> bool {
        self.epoch() == before.next_epoch() && self.before == before.digest()
    }

    /// Identifies the record and all before it.
    pub fn digest(&self) -> u128 {
        let mut hasher = SipHasher24::new();
        hasher.write(&self.encode());
        hasher.finish128().as_u128()
    }

    /// The record that begins a change to the `target` layout. `dead` are members that leave and will not return.
    pub fn begin(&self, target: LayoutSpec, dead: Vec<MemberNumber>) -> Result<LayoutRecord, LayoutError> {
        let epoch = self.next_epoch();
        let layout = Arc::new(Layout::like(LayoutSpec { epoch, ..target }, &[&*self.layout])?);
        let highest_number = self.highest_number.max(highest(&layout));
        let next = Some(NextLayout { layout, dead });
        Ok(LayoutRecord { highest_number, ..self.following(Stage::Copy, &self.layout, next) })
    }

    /// The next record of the change that is under way.
    pub fn advance(&self) -> Option<LayoutRecord> {
        let NextLayout { layout, dead } = self.next.as_ref()?;
        Some(match self.stage {
            Stage::Joint => self.following(Stage::Stable, layout, None),
            _ => {
                let next = NextLayout { layout: Arc::new(layout.at(self.next_epoch())), dead: dead.clone() };
                self.following(Stage::Joint, &self.layout, Some(next))
            }
        })
    }

    /// The record that aborts the change that is under way.
    pub fn give_up(&self) -> Option<LayoutRecord> {
        self.next.is_some().then(|| self.following(Stage::Stable, &self.layout, None))
    }

    /// The layout from which a cluster recovers after losing half of its members (rule R28): the
    /// present layout, or the next layout if no present member survives.
    pub fn recovered_from(&self, lost: &[MemberNumber]) -> &Arc<Layout> {
        let has_survivor = self.layout.spec().members.iter().any(|member| !lost.contains(&member.number));
        match &self.next {
            Some(next) if !has_survivor => &next.layout,
            _ => &self.layout,
        }
    }

    /// The record under which the survivors continue without the lost members.
    pub fn recover(&self, lost: &[MemberNumber]) -> Result<LayoutRecord, LayoutError> {
        let spec = self.recovered_from(lost).spec().without(lost);
        Ok(self.following(Stage::Stable, &Layout::new(spec)?, None))
    }

    /// The same record with a new node id for a member that has lost its disk (rule R22).
    pub fn with_node(&self, member: MemberNumber, node: NodeId) -> Result<LayoutRecord, LayoutError> {
        let epoch = self.next_epoch();
        let renamed = |layout: &Layout| {
            let mut spec = layout.spec().clone();
            spec.epoch = epoch;
            spec.members.iter_mut().filter(|it| it.number == member).for_each(|it| it.node = node);
            Layout::like(spec, &[layout]).map(Arc::new)
        };
        let next = self.next.as_ref().map(|next| {
            Ok::<_, LayoutError>(NextLayout { layout: renamed(&next.layout)?, dead: next.dead.clone() })
        });
        let layout = renamed(&self.layout)?;
        Ok(self.following(self.stage, &layout, next.transpose()?))
    }

    /// The present layout, and during a change the next one.
    fn layouts(&self) -> impl Iterator<Item = &Layout> {
        iter::once(&*self.layout).chain(self.next.as_ref().map(|next| &*next.layout))
    }

    fn next_epoch(&self) -> Epoch {
        Epoch(self.epoch().0 + 1)
    }

    /// A record after this one.
    fn following(&self, stage: Stage, layout: &Layout, next: Option<NextLayout>) -> LayoutRecord {
        let layout = Arc::new(layout.at(self.next_epoch()));
        LayoutRecord::assemble(self.digest(), self.highest_number, layout, next, stage, Some(self))
    }

    /// Checks whether `record` may follow this one. `is_ready` tells who has reported ready for this epoch.
    pub fn may_be_followed_by(
        &self,
        record: &LayoutRecord,
        is_ready: &dyn Fn(MemberNumber) -> bool,
    ) -> Result<(), InvalidStep> {
        if !record.follows(self) {
            return Err(InvalidStep::NotTheNext);
        }
        let is_valid = match (self.stage, record.stage) {
            (Stage::Stable, Stage::Copy) => {
                self.check_begin(record)?;
                self.layout.has_contents_of(record.layout.spec())
            }
            // A change advances, is completed, or is aborted.
            (Stage::Copy, Stage::Joint) | (Stage::Joint, Stage::Stable)
                if self.advance().is_some_and(|next| next.is_same(record)) =>
            {
                let awaited = self.awaited.iter().find(|member| !is_ready(**member));
                return awaited.map_or(Ok(()), |member| Err(InvalidStep::Awaits(*member)));
            }
            (_, Stage::Stable) if self.give_up().is_some_and(|next| next.is_same(record)) => true,
            _ => self.replaces_one_node(record),
        };
        if is_valid { Ok(()) } else { Err(InvalidStep::BadStep) }
    }

    /// Checks that `record` begins a valid change from the current layout.
    fn check_begin(&self, record: &LayoutRecord) -> Result<(), InvalidStep> {
        let NextLayout { layout, dead } = record.next.as_ref().ok_or(InvalidStep::BadStep)?;
        let (old, new) = (self.layout.spec(), layout.spec());
        let same_cluster = (old.cluster, old.token_key, old.digest_key)
            == (new.cluster, new.token_key, new.digest_key)
            && record.highest_number == self.highest_number.max(highest(layout));
        let leaving =
            |number: &MemberNumber| self.layout.member(*number).is_some() && layout.member(*number).is_none();
        if !same_cluster || !dead.iter().all(leaving) {
            return Err(InvalidStep::BadStep);
        }
        let keeps_number = |number, node| match self.layout.member(number) {
            Some(member) => member.node == node,
            None => number > self.highest_number && self.layout.by_node(node).is_none(),
        };
        let all_fit = new.members.iter().all(|member| keeps_number(member.number, member.node));
        if all_fit { Ok(()) } else { Err(InvalidStep::NumberUsed) }
    }

    /// Whether `record` repeats this one with a new node id for one member.
    fn replaces_one_node(&self, record: &LayoutRecord) -> bool {
        let changed: BTreeSet<(MemberNumber, NodeId)> = record
            .layouts()
            .flat_map(|layout| layout.spec().members.iter().map(|member| (member.number, member.node)))
            .filter(|(number, node)| {
                self.layouts().all(|old| old.member(*number).is_none_or(|member| member.node != *node))
            })
            .collect();
        let mut changed = changed.into_iter();
        match (changed.next(), changed.next()) {
            (Some((member, node)), None) => {
                let is_new = self.layouts().all(|old| old.by_node(node).is_none());
                is_new && self.with_node(member, node).is_ok_and(|target| target.is_same(record))
            }
            _ => false,
        }
    }

    /// The members that must report ready for the epoch of this record before the change advances (rule R21).
    pub fn awaited(&self) -> &BTreeSet<MemberNumber> {
        &self.awaited
    }

    fn is_same(&self, other: &LayoutRecord) -> bool {
        self.encode() == other.encode()
    }

    /// The stored form: version, stage, digest of the record before, highest number, layout. While a change is under
    /// way, also the next layout and the dead members.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = alloc::vec![VERSION, self.stage as u8];
        out.extend_from_slice(&self.before.to_le_bytes());
        put_u64(&mut out, u64::from(self.highest_number.0));
        put_bytes(&mut out, &self.layout.encode());
        if let Some(next) = &self.next {
            put_bytes(&mut out, &next.layout.encode());
            put_u64(&mut out, next.dead.len() as u64);
            next.dead.iter().for_each(|dead| put_u64(&mut out, u64::from(dead.0)));
        }
        out
    }

    /// Reads the stored form and computes the owners of all slots.
    pub fn decode(bytes: Bytes) -> Result<LayoutRecord, Malformed> {
        LayoutRecord::decode_after(bytes, None)
    }

    /// Like [`LayoutRecord::decode`], but reuses the placement tables of `newest` where they are equal.
    pub fn decode_after(bytes: Bytes, newest: Option<&LayoutRecord>) -> Result<LayoutRecord, Malformed> {
        let known = Vec::from_iter(newest.into_iter().flat_map(LayoutRecord::layouts));
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let stage = match reader.u8()? {
            0 => Stage::Stable,
            1 => Stage::Copy,
            2 => Stage::Joint,
            _ => return Err(Malformed),
        };
        let before = u128::from_le_bytes(reader.array()?);
        let highest_number = MemberNumber(reader.u32()?);
        let layout = Arc::new(Layout::decode_like(reader.bytes()?, &known).or(Err(Malformed))?);
        let next = match stage {
            Stage::Stable => None,
            Stage::Copy | Stage::Joint => Some(read_next(&mut reader, &known)?),
        };
        reader.end()?;
        let same_epoch = next.as_ref().is_none_or(|next| next.layout.epoch() == layout.epoch());
        if !same_epoch || highest_number < highest(&layout) {
            return Err(Malformed);
        }
        Ok(LayoutRecord::assemble(before, highest_number, layout, next, stage, newest))
    }
}

fn read_next(reader: &mut Reader, known: &[&Layout]) -> Result<NextLayout, Malformed> {
    let layout = Arc::new(Layout::decode_like(reader.bytes()?, known).or(Err(Malformed))?);
    let count = Some(reader.u64()?).filter(|count| *count <= MEMBERS as u64).ok_or(Malformed)?;
    let dead = (0..count).map(|_| reader.u32().map(MemberNumber)).collect::<Result<_, _>>()?;
    Ok(NextLayout { layout, dead })
}

fn awaited(stage: Stage, present: &Layout, next: &NextLayout) -> BTreeSet<MemberNumber> {
    let mut awaited = BTreeSet::new();
    for slot in Slot::all() {
        awaited.extend(fetchers(stage, present, &next.layout, slot));
    }
    if stage == Stage::Copy {
        let leaving = present.spec().members.iter().map(|member| member.number);
        let leaving = leaving.filter(|it| next.layout.member(*it).is_none() && !next.dead.contains(it));
        awaited.extend(leaving);
    }
    awaited
}

/// The owners in the next layout that have to fetch a slot before the change advances.
fn fetchers<'a>(
    stage: Stage,
    present: &'a Layout,
    next: &'a Layout,
    slot: Slot,
) -> impl Iterator<Item = MemberNumber> + 'a {
    // If the slot loses owners, a remaining owner may lack a write that only the removed owners have.
    let all_catch_up = stage == Stage::Joint && present.loses_owners(next, slot);
    let before = present.owners(slot);
    next.owners(slot).iter().copied().filter(move |owner| all_catch_up || !before.contains(owner))
}

fn highest(layout: &Layout) -> MemberNumber {
    layout.spec().members.last().map_or(MemberNumber(0), |member| member.number)
}
