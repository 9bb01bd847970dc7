//! What a server with a Sentinel port tells the others. `docs/internals/formats/peer.md` has the bytes.

use crate::{settings::Settings, state::clients::pubsub::ANNOUNCEMENT};
use bytes::Bytes;
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{MEMBERS, NAME_BYTES},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

/// The most items of each list. A cluster has fewer namespaces.
pub(super) const ITEMS: usize = MEMBERS;

/// The master of one keyspace. Of two nominations the greater one holds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Nomination {
    /// 0: no client relies on the choice yet, and it is not announced.
    pub(super) term: u64,
    pub(super) member: MemberNumber,
}

/// By the id of the namespace; 0 is the sharded keyspace.
pub(super) type Nominations = BTreeMap<u32, Nomination>;

/// The ports and the state of one server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Announcement {
    /// How many processes have started on its folder.
    pub(super) process: u32,
    pub(super) takes_clients: bool,
    /// It reports the role `slave` where another server is the master.
    pub(super) is_replica: bool,
    pub(super) host: Arc<str>,
    pub(super) sentinel_port: u16,
    pub(super) plain_port: u16,
    pub(super) namespace_ports: BTreeMap<Arc<str>, u16>,
    /// The members that do not answer it.
    pub(super) unreached: BTreeSet<MemberNumber>,
}

impl Announcement {
    /// That of a server which has just started. `None` without a Sentinel port.
    pub(super) fn first(settings: &Settings, process: u32) -> Option<Announcement> {
        let sentinel_port = settings.sentinel_socket?.port();
        let (host, _) = settings.advertise.plain.rsplit_once(':').expect("an address has a port");
        let host = host.trim_matches(['[', ']']);
        let is_local = settings.listen.plain.ip().is_loopback()
            || host.parse().map_or(host == "localhost", |ip: IpAddr| ip.is_loopback());
        // Clients on other machines cannot use a port on loopback. Of several ports, the first one stays in the map.
        let usable =
            settings.namespace_sockets.iter().rev().filter(|(_, at)| is_local || !at.ip().is_loopback());
        Some(Announcement {
            process,
            host: host.into(),
            sentinel_port,
            plain_port: settings.listen.plain.port(),
            namespace_ports: usable.map(|(name, at)| (name.as_str().into(), at.port())).collect(),
            ..Announcement::default()
        })
    }

    pub(super) fn reaches(&self, member: MemberNumber) -> bool {
        !self.unreached.contains(&member)
    }

    pub(super) fn encode(&self, nominations: &Nominations) -> Bytes {
        let out = &mut vec![ANNOUNCEMENT];
        put_u64(out, self.process.into());
        out.extend([self.takes_clients, self.is_replica].map(u8::from));
        put_bytes(out, self.host.as_bytes());
        out.extend([self.sentinel_port, self.plain_port].into_iter().flat_map(u16::to_le_bytes));
        put_u64(out, self.namespace_ports.len() as u64);
        for (name, port) in &self.namespace_ports {
            put_bytes(out, name.as_bytes());
            out.extend(port.to_le_bytes());
        }
        put_u64(out, self.unreached.len() as u64);
        self.unreached.iter().for_each(|member| put_u64(out, member.0.into()));
        put_u64(out, nominations.len() as u64);
        for (&id, &Nomination { term, member }) in nominations {
            [id.into(), term, member.0.into()].into_iter().for_each(|number| put_u64(out, number));
        }
        std::mem::take(out).into()
    }

    pub(super) fn decode(bytes: Bytes) -> Result<(Announcement, Nominations), Malformed> {
        let input = &mut Reader::new(bytes);
        if input.u8()? != ANNOUNCEMENT {
            return Err(Malformed);
        }
        let port = |input: &mut Reader| input.array().map(u16::from_le_bytes);
        let member = |input: &mut Reader| input.u32().map(MemberNumber);
        let announcement = Announcement {
            process: input.u32()?,
            takes_clients: input.u8()? != 0,
            is_replica: input.u8()? != 0,
            host: name(input)?,
            sentinel_port: port(input)?,
            plain_port: port(input)?,
            namespace_ports: list(input, |input| Ok((name(input)?, port(input)?)))?,
            unreached: list(input, member)?,
        };
        let nomination = |input: &mut Reader| {
            Ok((input.u32()?, Nomination { term: input.u64()?, member: member(input)? }))
        };
        Ok((announcement, list(input, nomination)?))
    }
}

fn name(input: &mut Reader) -> Result<Arc<str>, Malformed> {
    str::from_utf8(&input.bytes()?)
        .ok()
        .filter(|name| name.len() <= NAME_BYTES)
        .map(Arc::from)
        .ok_or(Malformed)
}

fn list<T, L: FromIterator<T>>(
    input: &mut Reader,
    item: impl Fn(&mut Reader) -> Result<T, Malformed>,
) -> Result<L, Malformed> {
    let count = input.u32()? as usize;
    if count > ITEMS { Err(Malformed) } else { (0..count).map(|_| item(input)).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_has_golden_bytes_and_a_cut_one_is_refused() {
        const GOLDEN: &[u8] =
            b"\x05\x07\x01\x00\x02db\x0b\x67\x71\x17\x01\x03app\x89\x13\x01\x03\x01\x09\x04\x02";
        let announcement = Announcement {
            process: 7,
            takes_clients: true,
            is_replica: false,
            host: "db".into(),
            sentinel_port: 26379,
            plain_port: 6001,
            namespace_ports: [("app".into(), 5001)].into(),
            unreached: [MemberNumber(3)].into(),
        };
        let nominations = [(9, Nomination { term: 4, member: MemberNumber(2) })].into();
        assert_eq!(announcement.encode(&nominations), GOLDEN);
        let replica = Announcement { is_replica: true, ..announcement.clone() };
        assert_eq!(replica.encode(&nominations), [&GOLDEN[..3], b"\x01", &GOLDEN[4..]].concat());
        assert_eq!(Announcement::decode(replica.encode(&nominations)).unwrap().0, replica);
        assert_eq!(Announcement::decode(GOLDEN.into()), Ok((announcement, nominations)));
        assert!((0..GOLDEN.len()).all(|end| Announcement::decode(GOLDEN[..end].into()).is_err()));
    }

    #[test]
    fn a_port_on_loopback_is_not_announced_to_other_machines() {
        let local = ([127, 0, 0, 1], 5001).into();
        let mut settings = Settings {
            sentinel_socket: Some(local),
            namespace_sockets: vec![("app".into(), local)],
            ..Settings::default()
        };
        assert_eq!(Announcement::first(&settings, 1).unwrap().namespace_ports["app"], 5001);
        (settings.listen.plain, settings.advertise.plain) =
            ("[::]:6001".parse().unwrap(), "[fd00::1]:6001".into());
        let announced = Announcement::first(&settings, 1).unwrap();
        assert_eq!((&*announced.host, announced.namespace_ports.len()), ("fd00::1", 0));
    }
}
