//! A server's identity: the few numbers that must be on disk before the server uses them.
//!
//! No dot may ever be used for two writes. So every start that does not follow a clean stop takes a new incarnation,
//! which is on disk before the first write is created (rule R18). The same record reserves time for the clock: after a
//! restart all new timestamps are above the reservation.

use crate::{
    base::ids::{Actor, Epoch, MemberNumber, NodeId},
    base::varint::{Malformed, Reader, put_u64},
    bug::Bug,
    limits::{HLC_MARGIN_MS, HLC_RESERVE_MS},
    membership::witness::lone_incarnation,
    time::hlc::{Hlc, Now},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// Stored as one record beside the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Identity {
    /// Created with the data folder.
    pub node: NodeId,
    /// The incarnation of the present process, or of the last one; from 1.
    pub incarnation: u32,
    /// How many processes have started on this folder, also after clean stops; from 1. It is part of the ids of
    /// operations, so that a late answer to one process never matches an operation of another.
    pub starts: u32,
    /// A later process may only create timestamps above this.
    pub reserved: Hlc,
    /// The last process stopped cleanly: all writes that it created are in the data.
    pub clean: bool,
    /// The newest layout that the server has installed.
    pub epoch: Epoch,
}

const VERSION: u8 = 1;
/// An upper bound on the number of starts that a majority of the other members can have missed.
const UNMET_STARTS: u32 = 1_000;

impl Identity {
    /// The identity of a new, empty data folder.
    pub fn mint(node: NodeId) -> Identity {
        Identity { node, incarnation: 1, starts: 1, reserved: Hlc::ZERO, clean: false, epoch: Epoch(0) }
    }

    /// The identity of an empty folder that replaces a lost one. Nobody knows which writes the processes on the lost folder have created,
    /// so the new incarnation is one that none of them can have had. `met` is the highest start count of the lost server that any of a
    /// majority of the other members reports. That covers every process that a majority has confirmed.
    pub fn rejoin(node: NodeId, met: u32, epoch: Epoch, now: Now) -> Identity {
        let lost =
            Identity { incarnation: 0, starts: met.saturating_add(UNMET_STARTS - 1), ..Identity::mint(node) };
        lost.restore(node, epoch, now)
    }

    /// The identity of a folder that is restored from a copy of this one, in a cluster of its own. Other copies may
    /// hold later writes of the copied server. So the new incarnation is one that no process of the copied server can
    /// have had.
    pub fn restore(&self, node: NodeId, epoch: Epoch, now: Now) -> Identity {
        let starts = self.starts.saturating_add(1);
        Identity {
            node,
            // The number of starts keeps the incarnations distinct if two folders are lost within a second.
            incarnation: lone_incarnation(self.incarnation, now.wall_ms).saturating_add(starts),
            starts,
            reserved: reservation(self.reserved, now),
            // So that the first process keeps this incarnation.
            clean: true,
            epoch,
        }
    }

    /// The identity for a process that starts, and the floor of its clock, which is the old reservation. The identity
    /// must be on disk before the process does anything.
    pub fn start(self, bug: Bug) -> (Identity, Hlc) {
        let keep = self.clean || bug.is(Bug::IncarnationNotDurable);
        let incarnation = if keep { self.incarnation } else { self.incarnation.saturating_add(1) };
        let next = Identity {
            incarnation,
            starts: self.starts.wrapping_add(1),
            clean: false,
            // Only a little above the floor: neither restarts nor a wrong clock at the start may push the time ahead.
            // More is reserved when the clock has been compared with those of others.
            reserved: Hlc::from_wall_ms(self.reserved.wall_ms() + HLC_MARGIN_MS),
            ..self
        };
        (next, self.reserved)
    }

    /// The actor in the dots of this incarnation.
    pub fn actor(&self, member: MemberNumber) -> Actor {
        Actor { member, incarnation: self.incarnation }
    }

    /// The stored form: version, node id, incarnation, starts, reservation, clean, epoch.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(48);
        out.push(VERSION);
        out.extend_from_slice(&self.node.0);
        put_u64(&mut out, u64::from(self.incarnation));
        put_u64(&mut out, u64::from(self.starts));
        put_u64(&mut out, self.reserved.0);
        out.push(u8::from(self.clean));
        put_u64(&mut out, self.epoch.0);
        out
    }

    /// Reads the stored form.
    pub fn decode(bytes: Bytes) -> Result<Identity, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let identity = Identity {
            node: NodeId(reader.array()?),
            incarnation: reader.u32()?,
            starts: reader.u32()?,
            reserved: Hlc(reader.u64()?),
            clean: reader.u8()? == 1,
            epoch: Epoch(reader.u64()?),
        };
        reader.end()?;
        if identity.incarnation == 0 { Err(Malformed) } else { Ok(identity) }
    }
}

/// The reservation to make now: [`HLC_RESERVE_MS`] ahead, and never below the one before.
pub fn reservation(before: Hlc, now: Now) -> Hlc {
    before.max(Hlc::from_wall_ms(now.wall_ms + HLC_RESERVE_MS))
}
