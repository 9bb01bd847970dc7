//! Disks that rot, are full or get lost: no server returns wrong data, and the others answer.

use super::{ALL, Lab, QUORUM, STRICT, causal};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Level, Need, Op, Rejected},
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::Stop};

const KEYS: usize = 150;
/// Longer than the rebuild of all slots.
const REBUILD_MS: u64 = 20_000;

impl Lab {
    /// A server gets an empty disk and continues as the same member.
    pub(super) fn lose_disk(&mut self, server: usize) {
        self.stop(server, Stop::Power);
        self.world.replace_disk(server - 1);
        self.start(server);
    }
}

/// Writes many keys, often enough that their values reach the tables. Returns each key with the number of its value.
fn write_to_tables(lab: &mut Lab) -> Vec<(usize, u64)> {
    let mut written = Vec::new();
    for round in 0..8 {
        for number in 0..KEYS {
            if round == 0 {
                lab.use_key(&format!("key-{number}-{}", "x".repeat(200)));
                written.push((lab.key, 0));
            }
            lab.key = written[number].0;
            written[number].1 = lab.set(number % 3 + 1, Level { need: Need::All, strict: true });
        }
    }
    written
}

#[test]
fn flipped_bits_of_one_server_spoil_no_answer() {
    for ending in ["sst", "log"] {
        let mut lab = Lab::new(3, Bug::None);
        let written = write_to_tables(&mut lab);
        lab.stop(2, Stop::Clean);
        let paths = lab.world.servers[1].disk.files.paths();
        let spoiled = lab.world.servers[1].disk.files.rot(ending);
        assert!(spoiled > 0, "{ending} in {paths:?}");
        lab.start(2);
        let (mut refused, mut answered) = (0, 0);
        for (key, number) in &written {
            lab.key = *key;
            // A quorum answers correctly through any server, including the damaged one.
            assert_eq!(lab.values(1, QUORUM), [*number]);
            assert_eq!(lab.values(3, STRICT), [*number]);
            // On its own, the damaged server answers correctly or not at all. Records that it got by read repair are
            // correct too.
            let alone = Level { need: Need::One, strict: false };
            match lab.ask(2, Op::Get, alone, None) {
                Some(ClientAnswer::Read { seen, .. }) => {
                    answered += 1;
                    let values: Vec<_> = seen.iter().filter_map(|it| it.value).collect();
                    assert_eq!(values, [*number], "wrong data of a damaged file");
                }
                Some(ClientAnswer::Rejected(Rejected::Damaged | Rejected::NoQuorum { .. })) => refused += 1,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(answered + refused, KEYS);
    }
}

/// `DAMAGED` points to `force-complete`, which is the wrong advice while another owner has the key.
#[test]
fn a_damaged_owner_beside_one_good_owner_lacks_a_quorum() {
    let mut lab = Lab::new(3, Bug::None);
    let written = write_to_tables(&mut lab);
    // Later keys replace the earlier ones in the memtable and the cache.
    for number in 0..4 * KEYS {
        lab.use_key(&format!("later-{number}-{}", "x".repeat(200)));
        lab.set(1, ALL);
    }
    lab.stop(3, Stop::Clean);
    lab.wait_ms(2_500);
    // The server keeps running, so that a read is the first to meet the damage.
    (0..200).for_each(|seed| _ = lab.world.servers[1].disk.files.rot_some("sst", seed));
    let mut refused = 0;
    for (key, _) in &written {
        lab.key = *key;
        match lab.ask(2, Op::Get, STRICT, None) {
            // A slot that is known to be damaged is withheld, which the server reports as overload.
            Some(ClientAnswer::Read { .. } | ClientAnswer::Rejected(Rejected::Overloaded)) => {}
            Some(ClientAnswer::Rejected(Rejected::NoQuorum { required: 2, alive: 1 })) => refused += 1,
            other => panic!("{other:?}"),
        }
    }
    assert!(refused > 0);
}

#[test]
fn a_full_disk_refuses_writes_and_delays_nobody() {
    let mut lab = Lab::new(3, Bug::None);
    lab.put(1, None);
    lab.world.servers[1].disk.files.fill(true);
    lab.wait_ms(2_500);
    let end = lab.ask(2, causal(), QUORUM, None);
    assert!(matches!(end, Some(ClientAnswer::Rejected(Rejected::DiskFull))), "{end:?}");
    let (first, context) = lab.put(1, None);
    assert!(lab.values(2, QUORUM).contains(&first), "reads go on");
    lab.world.servers[1].disk.files.fill(false);
    lab.wait_ms(2_500);
    let (second, _) = lab.put(2, Some(&context));
    assert!(lab.values(3, Level { need: Need::All, strict: true }).contains(&second));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_lost_disk_is_rebuilt_from_the_others_and_no_dot_is_used_twice() {
    let mut lab = Lab::planned(RunPlan { anti_entropy: true, ..RunPlan::quiet(3, Bug::None) });
    let mut written = Vec::new();
    for number in 0..KEYS {
        lab.use_key(&format!("key-{number}"));
        written.push((lab.key, lab.put(3, None).0));
    }
    lab.use_key("deleted");
    let deleted = lab.key;
    lab.set(3, ALL);
    lab.delete(1, ALL);
    // Done twice, because the second empty folder must not use the incarnation of the first one.
    for _ in 0..2 {
        lab.lose_disk(3);
        lab.key = written[0].0;
        let alone = lab.ask(3, Op::Get, Level { need: Need::One, strict: true }, None);
        assert!(
            matches!(&alone, Some(ClientAnswer::Read { seen, .. }) if !seen.is_empty()),
            "others answer: {alone:?}"
        );
        // A blind write there must not get a dot that was used before the disk was lost.
        let (again, _) = lab.put(3, None);
        lab.wait_ms(REBUILD_MS);
        assert_eq!(lab.world.slots_to_rebuild(), 0);
        assert!(lab.values(1, ALL).contains(&written[0].1) && lab.values(1, ALL).contains(&again));
    }
    for (key, number) in written {
        lab.key = key;
        assert!(lab.all_hold_the_same(), "{number}: {:?}", lab.records_held());
        assert!(lab.values(3, Level { need: Need::One, strict: true }).contains(&number));
    }
    lab.key = deleted;
    assert!(lab.values(3, ALL).is_empty());
}

#[test]
fn stand_ins_lose_their_disks() {
    let mut lab = Lab::planned(RunPlan { anti_entropy: true, ..RunPlan::quiet(5, Bug::None) });
    let owners = lab.owners();
    let others: Vec<usize> = (1..=5).filter(|server| !owners.contains(server)).collect();
    lab.stop(owners[1], Stop::Kill);
    lab.stop(owners[2], Stop::Kill);
    lab.wait_ms(1_600);
    // One owner and one stand-in have this write.
    let (number, _) = lab.put(owners[0], None);
    others.iter().for_each(|&other| lab.lose_disk(other));
    lab.start(owners[1]);
    lab.start(owners[2]);
    lab.wait_ms(REBUILD_MS);
    assert_eq!(lab.world.slots_to_rebuild(), 0);
    assert!(lab.all_hold_the_same(), "{:?}", lab.records_held());
    assert_eq!(lab.values(owners[2], ALL), [number]);
}
