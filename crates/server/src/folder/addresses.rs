//! The stored addresses of the other members: those that they announced themselves, and those that operators named.
//! Without this record, servers that have all moved since the layout was created would not find each other after all of
//! them have restarted.

use clockwise_core::{
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::{MEMBERS, NAME_BYTES},
    placement::layout::Addresses,
};

/// First byte of the stored form.
const FORMAT: u8 = 1;

/// Where the other members were last known to be.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KnownAddresses {
    /// The addresses that each member last announced.
    pub announced: SmallMap<MemberNumber, Addresses>,
    /// Peer addresses that operators named, the latest first.
    pub given: Vec<String>,
}

impl KnownAddresses {
    /// The stored form.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        put_u64(&mut out, self.announced.len() as u64);
        for (member, Addresses { peer, cluster, plain, http }) in &self.announced {
            put_u64(&mut out, u64::from(member.0));
            for address in [peer, cluster, plain, http] {
                put_bytes(&mut out, address.as_bytes());
            }
        }
        put_u64(&mut out, self.given.len() as u64);
        self.given.iter().for_each(|address| put_bytes(&mut out, address.as_bytes()));
        out
    }

    /// Reads the stored form.
    pub(crate) fn decode(bytes: bytes::Bytes) -> Result<KnownAddresses, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != FORMAT {
            return Err(Malformed);
        }
        let mut known = KnownAddresses::default();
        for _ in 0..count(&mut reader)? {
            let member = MemberNumber(reader.u32()?);
            let announced = Addresses {
                peer: address(&mut reader)?,
                cluster: address(&mut reader)?,
                plain: address(&mut reader)?,
                http: address(&mut reader)?,
            };
            known.announced.insert(member, announced);
        }
        for _ in 0..count(&mut reader)? {
            known.given.push(address(&mut reader)?);
        }
        reader.end()?;
        Ok(known)
    }
}

fn count(reader: &mut Reader) -> Result<u64, Malformed> {
    reader.u64().and_then(|count| if count <= MEMBERS as u64 { Ok(count) } else { Err(Malformed) })
}

fn address(reader: &mut Reader) -> Result<String, Malformed> {
    let bytes = reader.bytes()?;
    if bytes.len() > NAME_BYTES || !bytes.iter().all(u8::is_ascii_graphic) {
        return Err(Malformed);
    }
    String::from_utf8(bytes.to_vec()).map_err(|_| Malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_addresses_are_read_back_and_garbage_is_refused() {
        let announced =
            Addresses { peer: "a:1".into(), cluster: "a:2".into(), plain: String::new(), http: "b".into() };
        let known = KnownAddresses {
            announced: [(MemberNumber(300), announced)].into(),
            given: vec!["seed:9001".to_owned()],
        };
        let bytes = known.encode();
        assert_eq!(bytes, b"\x01\x01\xac\x02\x03a:1\x03a:2\x00\x01b\x01\x09seed:9001");
        assert_eq!(KnownAddresses::decode(bytes.clone().into()), Ok(known));
        for cut in 0..bytes.len() {
            assert!(KnownAddresses::decode(bytes[..cut].to_vec().into()).is_err());
        }
        assert!(KnownAddresses::decode(b"\x01\x00\x01\x01\n"[..].into()).is_err());
        assert!(KnownAddresses::decode(b"\x02\x00\x00"[..].into()).is_err());
    }
}
