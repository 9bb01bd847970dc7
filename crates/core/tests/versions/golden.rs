//! Bytes that must never change without a new format number. `docs/internals/formats/` describes them.

use super::Server;
use bytes::Bytes;
use clockwise_core::base::varint::Reader;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch},
    records::slot::Slot,
    records::version::{
        DigestKey, Intent, Payload, Record, Repeated, Retries, Retry, RetryOutcome, Revision, SlotMeta,
        SlotState, Token, TokenKey, Value, Write,
    },
};
use std::{format, string::String, sync::Arc, vec::Vec};

const T: u64 = 0x0102_0304_0506_0708;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn of_record(record: &Record) -> String {
    let mut bytes = Vec::new();
    record.encode(&mut bytes);
    assert_eq!(Record::decode(Bytes::from(bytes.clone())).as_ref(), Ok(record));
    assert_eq!(Record::time_of(&bytes), (!record.is_empty()).then_some(record.hi));
    hex(&bytes)
}

fn of_write(write: &Write) -> String {
    let mut bytes = Vec::new();
    write.encode(&mut bytes);
    assert_eq!(Write::decode(&mut Reader::new(Bytes::from(bytes.clone()))).as_ref(), Ok(write));
    hex(&bytes)
}

fn of_meta(meta: &SlotMeta) -> String {
    hex(&super::forgetting::encoded(meta))
}

/// s1 writes `A`, then s2 replaces it by `B`, which expires. Both writes are plain.
fn plain() -> (Server, Write) {
    let (mut s1, mut s2) = (Server::new(1), Server::new(2));
    s1.set(b'A', T);
    s2.receive(&s1.record);
    let intent = Intent::Plain { learned: &Token::EMPTY };
    let write = s2.write(intent, super::expiring(b'B', 1_000), T);
    (s2, write)
}

#[test]
fn records() {
    let (mut s2, _) = plain();
    assert_eq!(of_record(&s2.record), "010907060504030201020401040101040100010b040100e8070142");
    s2.record.versions[0].value = Value::Freed;
    assert_eq!(of_record(&s2.record), "010907060504030201020401040101040100010f040100e807");
    let mut s1 = Server::new(1);
    s1.blind(b'A', T);
    s1.blind(b'B', T);
    assert_eq!(of_record(&s1.record), "010907060504030201010402000210020101000001411002020000000142");
    // As an older version of Clockwise stored it, without the marks that the writers knew.
    let before = Record::decode(Bytes::from_static(&[
        1, 9, 7, 6, 5, 4, 3, 2, 1, 1, 4, 2, 0, 2, 0, 2, 1, 1, 0, 1, 65, 0, 2, 2, 0, 0, 1, 66,
    ]))
    .expect("it was written once");
    assert!(before.versions.iter().all(|version| version.cmark.is_none()));
    let mut both = before.clone();
    both.join(&s1.record);
    assert_eq!(both, s1.record, "what is known of a mark stays known");
    let mut s3 = Server::new(3);
    s3.receive(&plain().0.record);
    s3.put(&s3.record.token(), b'C', T);
    assert_eq!(of_record(&s3.record), "010a0706050403020103040104010401010401010118060100010401010143");
    s1.me.incarnation = 2;
    s1.del(T);
    assert_eq!(of_record(&s1.record), "010a07060504030201020402020201010302010000");
}

#[test]
fn writes() {
    assert_eq!(of_write(&plain().1), "0103036b657904010009070605040302010101040101020101e8070142");
    let freed = Write { payload: Payload::Freed { expires_ms: 1_000, typed: false }, ..plain().1 };
    assert_eq!(of_write(&freed), "0123036b657904010009070605040302010101040101020101e807");
    assert_eq!(of_record(&freed.delta()), "010907060504030201020401040101040100010f040100e807");
    let mut s1 = Server::new(1);
    s1.meta.actor = Some(s1.me);
    s1.meta.used = 200;
    let put = s1.blind(b'A', T);
    assert_eq!(of_write(&put), "0100036b657902c901c80108070605040302010100000141");
    assert_eq!(of_write(&s1.remove(&put.reply(), T)), "0104036b657902ca0100090706050403020101010501c8010000");
}

/// A decided write of `A` that has brought the names of two changes, and the record with it.
#[test]
fn retries() {
    let list = [(5, 0, RetryOutcome::Replied("1".into()), false), (6, 300, RetryOutcome::Done, true)];
    let list = list.map(|(name, number, ended, is_new)| Retry { name, number, ended, is_new, used_ms: 0 });
    let retries =
        Some(Arc::new(Retries { floor: 4, list: list.into(), is_first_form: true, ..Retries::default() }));
    let dot = Dot { actor: Actor::decider(Epoch(1)), counter: 32 };
    let write = Write { dot, lo: 32, retries, ..plain().1 };
    let names = "04000000000000000000000000000000020500000000000000000000000000000000\
                 00013106000000000000000000000000000000ac0205";
    assert_eq!(
        of_write(&write),
        format!("010b036b6579feffffff1f200009070605040302010101040101020101e8070142{names}")
    );
    let record = "020907060504030201020401f9ffffff3f011f0001feffffff1f2001011bfeffffff1f2000e807010201010142feffffff1f20";
    assert_eq!(of_record(&write.delta()), format!("{record}{names}"));
}

/// A write that repeats the value and has a name below the floor.
#[test]
fn retries_in_the_second_form() {
    let list = vec![Retry { name: 5, number: 2, ended: RetryOutcome::Done, is_new: true, used_ms: 300 }];
    let (before, write) = plain();
    let revision = Revision { hi: write.time, mark: Some((write.time, write.dot)) };
    let repeated = Some(Repeated { revision, undecided: 7, origin: None });
    let retries = Some(Arc::new(Retries { floor: 9, list, is_first_form: false, repeated, renewal: None }));
    let dot = Dot { actor: Actor::decider(Epoch(1)), counter: 32 };
    let write = Write { dot, lo: 32, retries, ..write };
    let names = "090000000000000000000000000000008101010500000000000000000000000000000002ac0205\
                 010907060504030201010401000700000000000000";
    assert_eq!(
        of_write(&write),
        format!("010b036b6579feffffff1f200009070605040302010101040101020101e8070142{names}")
    );
    let record = "020907060504030201020401f9ffffff3f011f0001feffffff1f2001011bfeffffff1f2000e807010201010142feffffff1f20";
    assert_eq!(of_record(&write.delta()), format!("{record}{names}"));
    assert_eq!(
        Repeated::of(&before.record).undecided,
        5_078_832_384_509_297_035,
        "it is stored, so it never changes"
    );
}

#[test]
fn a_repeat_with_its_origin() {
    let (before, write) = plain();
    let repeated = Some(Repeated { undecided: 7, ..Repeated::of(&before.record) });
    let retries = Some(Arc::new(Retries { repeated, ..Retries::default() }));
    let encoded = of_write(&Write { retries, ..write });
    assert!(encoded.ends_with("810100020907060504030201010401000700000000000000040100"), "{encoded}");
}

#[test]
fn a_renewal() {
    let (before, write) = plain();
    for (expires_ms, end) in [(Some(1_000), "e807"), (None, "00")] {
        let renewal = Some(before.record.renew(expires_ms, 0).0);
        let retries = Some(Arc::new(Retries { renewal, ..Retries::default() }));
        let encoded = of_write(&Write { retries, ..write.clone() });
        assert!(encoded.ends_with(&format!("810100040204010401{end}")), "{encoded}");
    }
}

#[test]
fn slot_meta() {
    assert_eq!(of_meta(&SlotMeta::default()), "0200000000000000000000000000000000000000000000000000");
    let filling = SlotMeta { state: SlotState::Rebuilding { has_watermarks: true }, ..SlotMeta::default() };
    assert_eq!(of_meta(&filling), "0203000000000000000000000000000000000000000000000000");
    let set_back = SlotMeta { state: SlotState::SetBack, ..SlotMeta::default() };
    assert_eq!(of_meta(&set_back), "0204000000000000000000000000000000000000000000000000");
    let (mut s2, _) = plain();
    s2.meta.fence.0 = T + 9;
    s2.meta.watermark.0 = T;
    s2.hand_over();
    assert_eq!(of_meta(&s2.meta), "0200110706050403020108070605040302010907060504030201040101");
}

#[test]
fn tokens() {
    let sealed = plain().0.token().seal(&TokenKey(*b"0123456789abcdef"), b"key").unwrap();
    assert_eq!(hex(&sealed), "0109070605040302010204010401010401000423f87e825e5868");
}

#[test]
fn digests() {
    let key = DigestKey(*b"0123456789abcdef");
    let digest = |record: &Record| format!("{:032x}", key.digest(Slot::of(b"key"), b"key", record));
    assert_eq!(digest(&plain().0.record), "3a05fcf8ae89a141d941938c5597aeee");
    let mut s1 = Server::new(1);
    s1.blind(b'A', T);
    assert_eq!(digest(&s1.record), "119743281c3f042319e2741e8b39b534");
    assert_eq!(key.digest(Slot::of(b"key"), b"key", &Record::default()), 0);
}
