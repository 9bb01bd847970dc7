//! Databases: the same names in several of them stay apart, and each owner's counts stay right through crashes, hints, damage
//! and GC.

use super::{Lab, QUORUM, STRICT, plain};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Op},
    records::key::{self, Database},
    records::{counts::DatabaseCounts, slot::Slot, storage::Storage, tree::lasting},
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};
use std::collections::BTreeMap;

/// Two names share a slot, and the last one looks like a key that clients cannot name.
const NAMES: [&[u8]; 4] = [b"{tag}a", b"{tag}b", b"other", key::POLICY];

/// The last write of each key that exists, and whether the key expires.
type Model = BTreeMap<(Database, &'static [u8]), (u64, bool)>;

impl Lab {
    fn use_stored(&mut self, key: Bytes) {
        self.use_key("");
        self.world.history.keys[self.key].name = key;
    }

    fn write_randomly(&mut self, model: &mut Model, rng: &mut fastrand::Rng) {
        for _ in 0..25 {
            let at = (Database::new([0, 1, 15][rng.usize(..3)]).unwrap(), NAMES[rng.usize(..NAMES.len())]);
            self.use_stored(key::stored(at.0, Bytes::from_static(at.1)));
            let expiring = Op::Set { basis: Basis::Plain, value: Bytes::new(), expires_ms: Some(3_600_000) };
            let kind = rng.usize(..3);
            let op = [plain(), expiring, Op::Delete { basis: Basis::Plain }][kind].clone();
            let number = self.send(1, op, QUORUM, None);
            let answer = self.answer(number);
            assert!(matches!(answer, Some(ClientAnswer::Written { .. })), "{answer:?}");
            match kind {
                2 => model.remove(&at),
                _ => model.insert(at, (number, kind == 1)),
            };
        }
    }

    /// Compares what each owner counts with the model, before any read can repair it.
    fn check_counts(&self, model: &Model, when: &str) {
        for slot in NAMES.map(Slot::of_client) {
            for (number, server) in (1..).zip(&self.world.servers).filter(|(_, server)| server.owns(slot)) {
                let store = &server.process.as_ref().unwrap().units[server.shard_of(Some(slot))].store;
                let (mut live, mut expiring) = (DatabaseCounts::default(), DatabaseCounts::default());
                let all = store.live(slot);
                store.hidden(slot).count_live(all, &mut live);
                store.hidden(slot).count_expiring(all - lasting(&store.sums(slot).unwrap()), &mut expiring);
                for database in Database::all() {
                    let keys = model
                        .iter()
                        .filter(|((of, name), _)| *of == database && Slot::of_client(name) == slot);
                    let expected = (keys.clone().count(), keys.filter(|(_, (_, expires))| *expires).count());
                    let counted = (live[database] as usize, expiring[database] as usize);
                    assert_eq!(counted, expected, "{when}: s{number}, {slot:?}, database {database}");
                }
            }
        }
    }
}

#[test]
fn databases_stay_apart_and_their_counts_stay_right() {
    for seed in 0..3 {
        let mut lab = Lab::planned(RunPlan { anti_entropy: true, ..RunPlan::quiet(4, Bug::None) });
        let (mut model, mut rng) = (Model::new(), fastrand::Rng::with_seed(seed));
        let owns = |server: &usize| lab.world.servers[server - 1].owns(Slot::of(NAMES[0]));
        let victim = (2..=4).find(owns).unwrap();
        lab.use_stored(Bytes::from_static(key::POLICY));
        let policy = lab.set(1, STRICT);
        for (how, in_tables, damaged) in
            [(Stop::Power, false, false), (Stop::Kill, true, false), (Stop::Clean, true, true)]
        {
            lab.write_randomly(&mut model, &mut rng);
            if in_tables {
                lab.world.servers[victim - 1].flush_all();
                lab.wait_ms(500);
                lab.write_randomly(&mut model, &mut rng);
            }
            lab.stop(victim, how);
            assert!(!damaged || lab.world.servers[victim - 1].disk.files.damage_tables(&[]) > 0);
            lab.wait_ms(2_000);
            lab.write_randomly(&mut model, &mut rng);
            lab.start(victim);
            lab.wait_ms(if damaged { 40_000 } else { 15_000 });
            lab.check_counts(&model, &format!("seed {seed}, after {how:?}"));
        }
        for (database, name) in Database::all().flat_map(|database| NAMES.map(|name| (database, name))) {
            lab.use_stored(key::stored(database, Bytes::from_static(name)));
            let expected = Vec::from_iter(model.get(&(database, name)).map(|(number, _)| *number));
            assert_eq!(lab.values(victim, STRICT), expected, "seed {seed}, database {database}, {name:?}");
        }
        lab.use_stored(Bytes::from_static(key::POLICY));
        assert_eq!(lab.values(victim, STRICT), [policy]);
    }
}
