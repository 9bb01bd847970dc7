//! Payloads of streams.

use super::*;
use crate::{
    stream_form::{GroupState, StreamBuilder, StreamHead, StreamId, StreamState},
    streams::tests::stream,
};

/// What `XADD k 1-1 f v` makes, with a group at 0 if it has a name.
pub(super) fn golden_stream(group: &str) -> Collection {
    let (mut builder, last_id) = (StreamBuilder::new(1_000), StreamId { ms: 1, sequence: 1 });
    builder.push(last_id, [&b"f"[..], b"v"]).unwrap();
    let groups =
        (!group.is_empty()).then(|| (Vec::from(group).into(), GroupState::default())).into_iter().collect();
    builder
        .finish(&StreamState {
            head: StreamHead { last_id, entries_added: 1, ..StreamHead::default() },
            groups,
        })
        .unwrap()
}

#[test]
fn a_stream_comes_back_whole_and_in_parts() {
    for all in [stream(0, 0, 0), stream(3, 2, 16_378), stream(6_000, 5_000, 70)] {
        let (payload, mut cutter) = (encode_collection(&all), PayloadCutter::default());
        assert!(decode(&payload) == Ok(all.clone().into_entry(None)));
        let mut parts: Vec<Entry> =
            payload.chunks(9_973).filter_map(|piece| cutter.push(piece).unwrap()).collect();
        parts.push(cutter.finish().unwrap());
        assert_eq!(parts.len() > 3, all.shown_len() > 3);
        assert_eq!(decode_up_to(&payload, all.item_bytes() / 2), Err(PayloadError::TooLarge));
        assert!(
            Collection::concat(&parts.iter().filter_map(Collection::of).collect::<Vec<_>>()) == Some(all)
        );
    }
}

#[test]
fn the_oldest_encoding_gets_the_counts_that_it_lacks() {
    // No node, the last id 5-1, and a group at that id whose consumer was seen at the time 9.
    let payload = signed(b"\x0f\0\0\x05\x01\x01\x01g\x05\x01\0\x01\x01c\x09\0\0\0\0\0\0\0\0".into());
    let all = Collection::of(&decode(&payload).unwrap()).unwrap();
    let group = StreamState::of(&all).unwrap().groups.pop_first().unwrap().1;
    assert_eq!((group.position.entries_read, group.consumers[&b"c"[..]].active_ms), (Some(0), Some(9)));
    assert_eq!([all, stream(0, 0, 0)].map(|it| encode_collection(&it)[0]), [STREAM_2, STREAM_3]);
}

#[test]
fn a_damaged_stream_is_refused_or_is_another_valid_one() {
    let (payload, mut random, mut accepted) =
        (encode_collection(&stream(4, 2, 2)), fastrand::Rng::with_seed(1), 0);
    let value = &payload[..payload.len() - FOOTER_BYTES];
    (0..value.len())
        .for_each(|end| assert_eq!(decode(&signed(value[..end].into())), Err(PayloadError::Malformed)));
    for _ in 0..20_000 {
        let mut damaged = value.to_vec();
        for _ in 0..random.u8(1..4) {
            damaged[random.usize(1..value.len())] = random.u8(..) >> (random.u8(..2) * 6);
        }
        if let Ok(entry) = decode(&signed(damaged)) {
            accepted += 1;
            assert_eq!(decode(&encode_collection(&Collection::of(&entry).unwrap())), Ok(entry));
        }
    }
    assert!((100..10_000).contains(&accepted), "{accepted}");
}
