//! The state of a run: replicas of one key, and everything that ever left one of them.

use clockwise_core::{
    base::ids::{Actor, Dot, MemberNumber},
    records::version::{DotRange, DotSet, Mark, Record, SlotMeta, Token, Write},
    time::hlc::Hlc,
};
use std::collections::{BTreeSet, HashMap};

/// A set of writes, by index. The ghost of a record is the set of all writes that it stands for.
pub type Ghost = u128;

/// The most writes of one run: fewer than the limit of siblings and the bits of a ghost.
pub const MAX_WRITES: usize = 60;

/// A record and the writes that it stands for.
#[derive(Clone, Default)]
pub struct Known {
    pub record: Record,
    /// The writes that were joined into it. Their contexts add more: see [`World::ghost`].
    pub joined: Ghost,
    /// The writes whose bytes were freed.
    pub freed: Ghost,
}

impl Known {
    pub fn join(&mut self, other: &Known) {
        self.record.join(&other.record);
        self.joined |= other.joined;
        self.freed |= other.freed;
    }
}

/// A write and the writes that its context stands for.
pub struct Minted {
    pub write: Write,
    pub covers: Ghost,
}

pub struct Replica {
    pub me: Actor,
    pub known: Known,
    pub meta: SlotMeta,
    /// States of this incarnation that a crash may restore.
    pub history: Vec<Known>,
    /// How far its wall clock is ahead.
    pub skew_ms: u64,
}

/// A record that is under way, with the watermarks that its sender had when it read the record.
pub struct Frame {
    pub fence: Hlc,
    pub watermark: Hlc,
    pub known: Known,
}

/// A token and the writes that it stands for.
#[derive(Clone)]
pub struct Given {
    pub token: Token,
    pub ghost: Ghost,
}

pub struct World {
    pub rng: fastrand::Rng,
    pub replicas: Vec<Replica>,
    pub writes: Vec<Minted>,
    pub frames: Vec<Frame>,
    pub tokens: Vec<Given>,
    pub wall_ms: u64,
    /// Writes in collected records. A new write may claim the counters of these, and of no others.
    pub buried: Ghost,
    /// Every record that ever existed, by its (seen, mark).
    pub by_identity: HashMap<(DotSet, Mark), Record>,
}

impl World {
    pub fn new(seed: u64, replicas: u32) -> World {
        let mut rng = fastrand::Rng::with_seed(seed);
        let max_skew_ms = *rng.choice(&[0, 5, 40]).expect("three to choose from");
        let replica = |member| Replica {
            me: Actor { member: MemberNumber(member), incarnation: 1 },
            known: Known::default(),
            meta: SlotMeta::default(),
            history: vec![Known::default()],
            skew_ms: rng.u64(0..=max_skew_ms),
        };
        let replicas = (1..=replicas).map(replica).collect();
        World {
            rng,
            replicas,
            writes: Vec::new(),
            frames: Vec::new(),
            tokens: vec![Given { token: Token::EMPTY, ghost: 0 }],
            wall_ms: 1,
            buried: 0,
            by_identity: HashMap::new(),
        }
    }

    /// All writes that a record stands for: the joined ones, and those that they replaced.
    pub fn ghost(&self, known: &Known) -> Ghost {
        each(known.joined).fold(known.joined, |all, index| all | self.writes[index].covers)
    }

    /// Call this after every change of a replica: checks its record, remembers the state, and sends the record.
    pub fn changed(&mut self, at: usize) {
        let Replica { known, meta, .. } = &self.replicas[at];
        let (known, fence, watermark) = (known.clone(), meta.fence, meta.watermark);
        let ghost = self.ghost(&known);
        self.check(&known);
        self.replicas[at].history.push(known.clone());
        self.tokens.push(Given { token: known.record.token(), ghost });
        self.frames.push(Frame { fence, watermark, known });
    }

    /// From here on the replica's present state survives a crash.
    pub fn synced(&mut self, at: usize) {
        let replica = &mut self.replicas[at];
        replica.history = vec![replica.known.clone()];
    }
}

/// Lists each dot of these ranges.
pub fn expand(ranges: &[DotRange]) -> BTreeSet<Dot> {
    let each = |range: &DotRange| {
        let actor = range.actor;
        (range.lo..=range.hi).map(move |counter| Dot { actor, counter })
    };
    ranges.iter().flat_map(each).collect()
}

/// Lists the writes of a ghost.
pub fn each(ghost: Ghost) -> impl Iterator<Item = usize> {
    (0..MAX_WRITES).filter(move |index| ghost >> index & 1 == 1)
}
