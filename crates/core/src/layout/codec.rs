//! The stored form of a layout, which `docs/internals/formats/layout.md` describes.
//!
//! Every layout has exactly one stored form. The owners are not stored, only their checksum. It ensures that a server
//! that reads a layout has computed the same owners as the server that wrote it.

use super::{Addresses, Layout, LayoutSpec, Member, ring};
use crate::{
    ids::{Epoch, MemberNumber, NodeId},
    limits::{MEMBERS, NAME_BYTES},
    varint::{Malformed, Reader, put_bytes, put_u64},
    version::{DigestKey, TokenKey},
};
use alloc::{collections::BTreeMap, string::String, vec::Vec};
use bytes::Bytes;
use core::hash::Hasher;
use siphasher::sip::SipHasher24;

/// The version byte and the ring algorithm of layouts whose owners are spread evenly.
const EVEN: [u8; 2] = [1, ring::EVEN];
/// The version byte and the ring algorithm of layouts with replica counts by data centre. Older releases cannot read them.
const BY_DC: [u8; 2] = [2, ring::BY_DC];

/// The shortest encoded member: number, node id, token seed, weight and six empty strings.
const LEAST_MEMBER_BYTES: usize = 1 + 20 + 8 + 1 + 6;
/// The shortest entry of `replicas_by_dc`: an empty name and the count.
const LEAST_DC_BYTES: usize = 1 + 1;

impl LayoutSpec {
    /// The version of its stored form, which every member must be able to read.
    pub fn format(&self) -> u8 {
        if self.replicas_by_dc.is_empty() { EVEN[0] } else { BY_DC[0] }
    }
}

impl Layout {
    /// The newest version of the stored form that this release can read.
    pub const NEWEST_FORMAT: u8 = BY_DC[0];

    /// The stored form, with a version byte and the number of the ring algorithm.
    pub fn encode(&self) -> Vec<u8> {
        let spec = &self.spec;
        let by_dc = &spec.replicas_by_dc;
        let mut out = Vec::from(if by_dc.is_empty() { EVEN } else { BY_DC });
        out.extend_from_slice(&spec.cluster);
        put_u64(&mut out, spec.epoch.0);
        out.push(spec.replicas);
        if !by_dc.is_empty() {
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
        out.extend_from_slice(&self.placement.checksum.to_le_bytes());
        out
    }

    /// Reads the stored form and computes the table. Fails for bytes that [`Layout::encode`] would not have written.
    pub fn decode(bytes: Bytes) -> Result<Layout, Malformed> {
        Layout::decode_like(bytes, &[])
    }

    /// Like [`Layout::decode`], but takes the table from a known layout that places the keys in the same way, if there is
    /// one.
    pub(crate) fn decode_like(bytes: Bytes, known: &[&Layout]) -> Result<Layout, Malformed> {
        let mut reader = Reader::new(bytes.clone());
        let format = reader.array()?;
        if format != EVEN && format != BY_DC {
            return Err(Malformed);
        }
        let spec = read_spec(&mut reader, format == BY_DC)?;
        let checksum = u64::from_le_bytes(reader.array()?);
        reader.end()?;
        let layout = Layout::like(spec, known).map_err(|_| Malformed)?;
        // Reject non-canonical forms: overlong integers, and members or data centres out of order.
        if layout.placement.checksum != checksum || layout.encode() != bytes {
            return Err(Malformed);
        }
        Ok(layout)
    }

    /// The epoch of a stored layout, without reading the rest.
    pub fn epoch_of(bytes: &Bytes) -> Option<Epoch> {
        let mut reader = Reader::new(bytes.clone());
        let format = reader.array().ok()?;
        reader.take(16).ok()?;
        (format == EVEN || format == BY_DC).then_some(Epoch(reader.u64().ok()?))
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
}

fn read_spec(reader: &mut Reader, by_dc: bool) -> Result<LayoutSpec, Malformed> {
    let cluster = reader.array()?;
    let epoch = Epoch(reader.u64()?);
    let replicas = reader.u8()?;
    let replicas_by_dc = if by_dc { read_by_dc(reader)? } else { BTreeMap::new() };
    let token_key = TokenKey(reader.array()?);
    let digest_key = DigestKey(reader.array()?);
    let count = usize::try_from(reader.u64()?).map_err(|_| Malformed)?;
    if count > MEMBERS || count * LEAST_MEMBER_BYTES > reader.remaining() {
        return Err(Malformed);
    }
    let members = (0..count).map(|_| read_member(reader)).collect::<Result<_, _>>()?;
    Ok(LayoutSpec { cluster, epoch, replicas, replicas_by_dc, token_key, digest_key, members })
}

fn read_by_dc(reader: &mut Reader) -> Result<BTreeMap<String, u8>, Malformed> {
    let count = usize::try_from(reader.u64()?).map_err(|_| Malformed)?;
    if count > MEMBERS || count * LEAST_DC_BYTES > reader.remaining() {
        return Err(Malformed);
    }
    (0..count).map(|_| Ok((read_text(reader)?, reader.u8()?))).collect()
}

fn read_member(reader: &mut Reader) -> Result<Member, Malformed> {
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
    })
}

fn read_text(reader: &mut Reader) -> Result<String, Malformed> {
    let bytes = reader.bytes()?;
    if bytes.len() > NAME_BYTES {
        return Err(Malformed);
    }
    core::str::from_utf8(&bytes).map(String::from).map_err(|_| Malformed)
}
