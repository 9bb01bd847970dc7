//! The stored form of a layout, which `docs/internals/formats/layout.md` describes.
//!
//! Every layout has exactly one stored form. The owners are not stored, only their checksum. It ensures that a server
//! that reads a layout has computed the same owners as the server that wrote it.

use super::{Addresses, Layout, LayoutError, LayoutSpec, Member, Placement, Position, ring};
use crate::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{MEMBERS, NAME_BYTES},
    records::version::{DigestKey, TokenKey},
};
use alloc::{collections::BTreeMap, string::String, vec::Vec};
use bytes::Bytes;
use core::hash::Hasher;
use siphasher::sip::SipHasher24;

/// The version byte and the ring algorithm of layouts whose owners are spread evenly.
const EVEN: [u8; 2] = [1, ring::EVEN];
/// The version byte and the ring algorithm of layouts with replica counts by data centre.
const BY_DC: [u8; 2] = [2, ring::BY_DC];
/// The version byte and the ring algorithm of layouts with allocated positions.
const ALLOCATED: [u8; 2] = [3, ring::ALLOCATED];

impl LayoutSpec {
    fn header(&self) -> [u8; 2] {
        match self.placement() {
            Placement::Allocated => ALLOCATED,
            Placement::Hashed if self.replicas_by_dc.is_empty() => EVEN,
            Placement::Hashed => BY_DC,
        }
    }
}

impl Layout {
    /// The stored form, with a version byte and the number of the ring algorithm.
    pub fn encode(&self) -> Vec<u8> {
        let spec = &self.spec;
        let by_dc = &spec.replicas_by_dc;
        let header = spec.header();
        let mut out = Vec::from(header);
        out.extend_from_slice(&spec.cluster);
        put_u64(&mut out, spec.epoch.0);
        out.push(spec.replicas);
        if header != EVEN {
            put_u64(&mut out, by_dc.len() as u64);
        }
        for (dc, number) in by_dc {
            put_bytes(&mut out, dc.as_bytes());
            out.push(*number);
        }
        out.extend_from_slice(&spec.token_key.0);
        out.extend_from_slice(&spec.digest_key.0);
        put_u64(&mut out, spec.members.len() as u64);
        spec.members.iter().for_each(|member| put_member(&mut out, member));
        out.extend_from_slice(&self.tables.checksum.to_le_bytes());
        out
    }

    /// Reads the stored form and computes the table. Fails for bytes that [`Layout::encode`] would not have written.
    pub fn decode(bytes: Bytes) -> Result<Layout, LayoutError> {
        Layout::decode_like(bytes, &[])
    }

    /// Like [`Layout::decode`], but takes the table from a known layout that places the keys in the same way, if there is
    /// one.
    pub(crate) fn decode_like(bytes: Bytes, known: &[&Layout]) -> Result<Layout, LayoutError> {
        let mut reader = Reader::new(bytes.clone());
        let spec = read_spec(&mut reader).or(Err(LayoutError::BadBytes))?;
        let checksum = u64::from_le_bytes(reader.array().or(Err(LayoutError::BadBytes))?);
        reader.end().or(Err(LayoutError::BadBytes))?;
        let layout = Layout::like(spec, known)?;
        if layout.tables.checksum != checksum {
            return Err(LayoutError::BadChecksum);
        }
        // Reject non-canonical forms: overlong integers, and members or data centres out of order.
        if layout.encode() == bytes { Ok(layout) } else { Err(LayoutError::BadBytes) }
    }
}

/// SipHash-2-4 with key 0 over the owners of every slot, 4 bytes each, little-endian.
pub(super) fn checksum(table: &ring::Table) -> u64 {
    let sets: Vec<u8> = table.sets.iter().flat_map(|owner| owner.0.to_le_bytes()).collect();
    let bytes = table.width * size_of::<u32>();
    let mut hasher = SipHasher24::new();
    for &set in &table.index {
        hasher.write(&sets[usize::from(set) * bytes..][..bytes]);
    }
    hasher.finish()
}

fn put_member(out: &mut Vec<u8>, member: &Member) {
    put_u64(out, u64::from(member.number.0));
    out.extend_from_slice(&member.node.0);
    out.extend_from_slice(&member.token_seed.to_le_bytes());
    put_u64(out, u64::from(member.weight));
    member.texts().iter().for_each(|text| put_bytes(out, text.as_bytes()));
    if !member.positions.is_empty() {
        put_u64(out, member.positions.len() as u64);
        out.extend(member.positions.iter().flat_map(|it| [it.slot, it.offset]).flat_map(u16::to_le_bytes));
    }
}

fn read_header(reader: &mut Reader) -> Result<[u8; 2], Malformed> {
    Some(reader.array()?).filter(|header| [EVEN, BY_DC, ALLOCATED].contains(header)).ok_or(Malformed)
}

/// Reads the number of members or data centres.
fn read_count(reader: &mut Reader) -> Result<u64, Malformed> {
    Some(reader.u64()?).filter(|count| *count <= MEMBERS as u64).ok_or(Malformed)
}

fn read_spec(reader: &mut Reader) -> Result<LayoutSpec, Malformed> {
    let header = read_header(reader)?;
    let cluster = reader.array()?;
    let epoch = Epoch(reader.u64()?);
    let replicas = reader.u8()?;
    let replicas_by_dc = if header != EVEN { read_by_dc(reader)? } else { BTreeMap::new() };
    let token_key = TokenKey(reader.array()?);
    let digest_key = DigestKey(reader.array()?);
    let count = read_count(reader)?;
    let members = (0..count).map(|_| read_member(reader, header == ALLOCATED)).collect::<Result<_, _>>()?;
    Ok(LayoutSpec { cluster, epoch, replicas, replicas_by_dc, token_key, digest_key, members })
}

fn read_by_dc(reader: &mut Reader) -> Result<BTreeMap<String, u8>, Malformed> {
    let count = read_count(reader)?;
    (0..count).map(|_| Ok((read_text(reader)?, reader.u8()?))).collect()
}

fn read_member(reader: &mut Reader, is_allocated: bool) -> Result<Member, Malformed> {
    Ok(Member {
        number: MemberNumber(reader.u32()?),
        node: NodeId(reader.array()?),
        token_seed: u64::from_le_bytes(reader.array()?),
        weight: u16::try_from(reader.u64()?).map_err(|_| Malformed)?,
        dc: read_text(reader)?,
        rack: read_text(reader)?,
        addresses: Addresses {
            peer: read_text(reader)?,
            cluster: read_text(reader)?,
            plain: read_text(reader)?,
            http: read_text(reader)?,
        },
        positions: if is_allocated { read_positions(reader)? } else { Vec::new() },
    })
}

fn read_positions(reader: &mut Reader) -> Result<Vec<Position>, Malformed> {
    let count = reader.u32()?;
    let mut number = || reader.array().map(u16::from_le_bytes);
    (0..count).map(|_| Ok(Position { slot: number()?, offset: number()? })).collect()
}

fn read_text(reader: &mut Reader) -> Result<String, Malformed> {
    let bytes = reader.bytes()?;
    if bytes.len() > NAME_BYTES {
        return Err(Malformed);
    }
    core::str::from_utf8(&bytes).map(String::from).map_err(|_| Malformed)
}
