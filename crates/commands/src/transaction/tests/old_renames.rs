//! The `RENAME`s that a release up to 0.6 has left unfinished, in each of their states.

use super::*;
use bytes::Bytes;
use clockwise_core::{
    changes::change::Entry,
    changes::pages::{PageId, generation_of},
    changes::rename::{RenameIntent, STORED},
    changes::transaction::Duty,
    records::key::TransactionKey::{RenameIntent as Intent, RenameReceipt, RenameValue},
    records::slot::Slot,
};

/// Stores what such a release had after the first step of `RENAME a b`.
fn park(store: &mut Store, receipt: Option<Bytes>) -> RenameIntent {
    let replaced = store.live(b"b").map(|it| it.digest());
    let intent = RenameIntent { id: 7, from: "a".into(), to: "b".into(), replaced };
    let (value, parked) = (store.keys.remove(&b"a"[..]).unwrap(), intent.key(RenameValue));
    let header = generation_of(&value).map(|it| PageId::header(it).key(Slot::of(b"a")));
    let encoded =
        b"\x01\x00\x01a\x01b".iter().copied().chain(replaced.into_iter().flat_map(u128::to_le_bytes));
    store.keys.extend(header.map(|header| (header, Entry::string(parked.clone(), None))));
    store.keys.extend([(parked, value), (intent.key(Intent), Entry::string(encoded.collect(), None))]);
    store.keys.extend(receipt.map(|it| (intent.key(RenameReceipt), Entry::string(it, Some(1 << 40)))));
    intent
}

#[test]
fn a_parked_value_goes_to_the_first_place_that_can_take_it() {
    let refusal = || Some(Bytes::from_static(&[1, 0]));
    for length in [2, 500] {
        let items = Vec::from_iter((0..length).map(|number| format!("{number:0400}"))).join(" ");
        for (receipt, later, place, others) in [
            (Some(STORED), "SET b new", None, "nil new"),
            (None, "GET b", Some("b"), "nil nil"),
            (None, "DEL b; SET a new", Some("b"), "new nil"),
            (None, "SET b new", Some("a"), "nil new"),
            (None, "MSET a 1 b new", Some("conflict"), "1 new"),
            (refusal(), "GET b", Some("a"), "nil old"),
            (refusal(), "SET a new", Some("conflict"), "new old"),
        ] {
            let mut store = with(&format!("SET b old; RPUSH a {items}; PEXPIREAT a 9000000"));
            let intent = park(&mut store, receipt);
            later.split("; ").for_each(|line| drop(store.run(line)));
            let conflict = String::from_utf8(intent.conflict_key().into()).unwrap();
            let place = place.map(|it| it.replace("conflict", &conflict));
            // Every owner may begin the duty.
            for name in [place.as_deref().unwrap_or("nil"), "nil"] {
                let ending = store.run_duty(Duty::Rename(intent.key(Intent)));
                assert_eq!(words(&ending.unwrap().into_result().unwrap().into_reply()), name, "{later}");
            }
            store.recover();
            assert!([Intent, RenameValue].iter().all(|kind| store.live(&intent.key(*kind)).is_none()));
            assert_eq!(say(&mut store, "MGET a b"), others, "{later}");
            if let Some(place) = place {
                assert!(say(&mut store, &format!("LRANGE {place} 0 -1")) == items, "{later}");
                assert_eq!(say(&mut store, &format!("PEXPIRETIME {place}")), "9000000");
                // Otherwise the sweep would delete the pages.
                let generation = generation_of(&store.live(place.as_bytes()).unwrap());
                let header = generation.map(|it| PageId::header(it).key(Slot::of(place.as_bytes())));
                assert_eq!(header.is_some(), length == 500);
                assert!(header.is_none_or(|header| store.keys[&header].bytes == place));
            }
        }
    }
}

#[test]
fn the_intent_of_an_expired_value_is_removed() {
    let mut store = with("SET a 1 PX 500");
    let intent = park(&mut store, None).key(Intent);
    store.wall_ms += 500;
    store.run_duty(Duty::Rename(intent.clone())).unwrap();
    assert_eq!((store.live(&intent), &*say(&mut store, "MGET a b")), (None, "nil nil"));
}
