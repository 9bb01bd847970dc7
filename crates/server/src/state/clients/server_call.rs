//! What a server asks the others about scripts, the clients of a namespace, and stops (`docs/internals/formats/peer.md`).

use crate::{
    state::queues::Purpose,
    telemetry::namespace_clients::{ClientGauges, ClientReport},
};
use bytes::Bytes;
use clockwise_commands::{ClientFilter, ClientKill};
use clockwise_core::base::varint::{Reader, put_bytes, put_u64};

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum ServerCall {
    /// By their digests.
    FetchScripts(Vec<Bytes>),
    /// With the time of the flush.
    FlushScripts(u64),
    Clients(Purpose),
    Statistics(ClientReport),
    ResetStatistics,
    /// The time of the last flush of scripts, for a server that was away.
    LastFlush(u64),
    /// The caller has wanted to stop since this wall time.
    WhoStops(u64),
}

/// Appends a number and bytes. Replies and statistics are lists of such pairs.
pub(crate) fn put_pair(out: &mut Vec<u8>, number: u64, bytes: &[u8]) {
    put_u64(out, number);
    put_bytes(out, bytes);
}

pub(crate) fn pairs(mut input: Reader) -> impl Iterator<Item = (u64, Bytes)> {
    std::iter::from_fn(move || Some((input.u64().ok()?, input.bytes().ok()?)))
}

fn put_filter(out: &mut Vec<u8>, filter: &ClientFilter) {
    match filter {
        ClientFilter::All => out.push(0),
        ClientFilter::Normal => out.push(1),
        ClientFilter::Subscribers => out.push(2),
        ClientFilter::Nobody => out.push(3),
        ClientFilter::Ids(ids) => [4].iter().chain(ids).for_each(|number| put_u64(out, *number)),
    }
}

fn filter(mut input: Reader) -> Option<ClientFilter> {
    Some(match input.u8().ok()? {
        0 => ClientFilter::All,
        1 => ClientFilter::Normal,
        2 => ClientFilter::Subscribers,
        3 => ClientFilter::Nobody,
        4 => ClientFilter::Ids(std::iter::from_fn(|| input.u64().ok()).collect()),
        _ => return None,
    })
}

impl ServerCall {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let mut put = |numbers: &[u64]| numbers.iter().for_each(|number| put_u64(out, *number));
        match self {
            ServerCall::FetchScripts(digests) => {
                put(&[0]);
                digests.iter().for_each(|digest| put_bytes(out, digest));
            }
            ServerCall::FlushScripts(at_ms) => put(&[1, *at_ms]),
            ServerCall::Clients(Purpose::List(filter)) => {
                put(&[2]);
                put_filter(out, filter);
            }
            ServerCall::Clients(Purpose::Kill(kill, _)) => {
                put(&[3, kill.id.is_some().into(), kill.id.unwrap_or(0)]);
                for text in [&kill.address, &kill.local, &kill.user] {
                    put_pair(out, text.is_some().into(), text.as_deref().unwrap_or_default());
                }
                put_filter(out, &kill.kind);
            }
            ServerCall::Clients(Purpose::Unblock { id, error }) => put(&[4, *id, (*error).into()]),
            ServerCall::Statistics(ClientReport { gauges, counters }) => {
                put(&[5, gauges.connected, gauges.blocked, gauges.tracking, gauges.commands_per_s]);
                put(&gauges.names);
                counters.iter().for_each(|(name, count)| put_pair(out, *count, name.as_bytes()));
            }
            ServerCall::ResetStatistics => put(&[6]),
            ServerCall::LastFlush(at_ms) => put(&[7, *at_ms]),
            ServerCall::WhoStops(since_ms) => put(&[8, *since_ms]),
        }
    }

    /// `None`: the bytes are malformed.
    pub(crate) fn decode(mut input: Reader) -> Option<ServerCall> {
        Some(match input.u8().ok()? {
            0 => ServerCall::FetchScripts(std::iter::from_fn(|| input.bytes().ok()).collect()),
            1 => ServerCall::FlushScripts(input.u64().ok()?),
            2 => ServerCall::Clients(Purpose::List(filter(input)?)),
            3 => {
                // An absent field is encoded too, so it is read in either case.
                let id = (input.u8().ok()? > 0).then_some(input.u64().ok()?);
                let mut text = || Some((input.u8().ok()? > 0).then_some(input.bytes().ok()?));
                let (address, local, user) = (text()?, text()?, text()?);
                // The connection that has asked is at another server, and no id is 0.
                let kill = ClientKill {
                    id,
                    address,
                    local,
                    user,
                    kind: filter(input)?,
                    spare_me: true,
                    counted: true,
                };
                ServerCall::Clients(Purpose::Kill(kill, 0))
            }
            4 => ServerCall::Clients(Purpose::Unblock { id: input.u64().ok()?, error: input.u8().ok()? > 0 }),
            5 => {
                let gauges = ClientGauges {
                    connected: input.u64().ok()?,
                    blocked: input.u64().ok()?,
                    tracking: input.u64().ok()?,
                    commands_per_s: input.u64().ok()?,
                    names: [input.u64().ok()?, input.u64().ok()?, input.u64().ok()?],
                };
                let counters = pairs(input)
                    .map(|(count, name)| (String::from_utf8_lossy(&name).into(), count))
                    .collect();
                ServerCall::Statistics(ClientReport { gauges, counters })
            }
            6 => ServerCall::ResetStatistics,
            7 => ServerCall::LastFlush(input.u64().ok()?),
            8 => ServerCall::WhoStops(input.u64().ok()?),
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_have_golden_bytes() {
        let (address, kind) = (Some("a".into()), ClientFilter::Subscribers);
        let kill = ClientKill {
            id: Some(7),
            address,
            local: None,
            user: Some("".into()),
            kind,
            spare_me: true,
            counted: true,
        };
        let gauges =
            ClientGauges { connected: 3, blocked: 2, tracking: 0, commands_per_s: 1, names: [4, 5, 6] };
        for (call, golden) in [
            (ServerCall::FetchScripts(vec!["a".into()]), &[0, 1, b'a'][..]),
            (ServerCall::FlushScripts(9), &[1, 9]),
            (ServerCall::Clients(Purpose::List(ClientFilter::Ids(vec![7, 8]))), &[2, 4, 7, 8]),
            (ServerCall::Clients(Purpose::Kill(kill, 0)), &[3, 1, 7, 1, 1, b'a', 0, 0, 1, 0, 2]),
            (ServerCall::Clients(Purpose::Unblock { id: 7, error: true }), &[4, 7, 1]),
            (
                ServerCall::Statistics(ClientReport { gauges, counters: [("a".into(), 9)].into() }),
                &[5, 3, 2, 0, 1, 4, 5, 6, 9, 1, b'a'],
            ),
            (ServerCall::ResetStatistics, &[6]),
            (ServerCall::LastFlush(9), &[7, 9]),
            (ServerCall::WhoStops(9), &[8, 9]),
        ] {
            let mut bytes = Vec::new();
            call.encode(&mut bytes);
            assert_eq!(bytes, golden);
            assert_eq!(ServerCall::decode(Reader::new(bytes.into())), Some(call));
        }
    }
}
