//! Server 3 gets data over a narrow link.

use super::{Lab, set_noise};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    membership::layout_log::LayoutChange,
    placement::layout::LayoutSpec,
    protocol::request::{Level, Need},
    records::slot::Slot,
};
use clockwise_sim::{bottleneck::Bottleneck, client::ClientAnswer, profile::RunPlan, server::Stop};

/// What a key takes on the link beside its value.
const RECORD_BYTES: usize = 60;
/// What the questions about all 16,384 slots take.
const SLOTS_BYTES: usize = 4 << 20;
/// So that a slot of long values takes several pages.
const SLOT_KEYS: usize = 3;
/// For links to come up, layouts to be decided, and flushes.
const FIXED_MS: u64 = 5_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Transfer {
    Rebuild,
    /// Each server gains a third of the slots.
    Move,
    Resync,
    /// A fourth server has stood in, and anti-entropy is off.
    Hints,
}

/// Writes keys that server 3 will have to get.
fn fill(lab: &mut Lab, transfer: Transfer, keys: usize, value_bytes: usize) {
    let mut rng = fastrand::Rng::with_seed(2);
    let layout = lab.world.record.layout().clone();
    let is_owned = |key: &String| layout.owners(Slot::of(key.as_bytes())).contains(&MemberNumber(3));
    let names = (0..)
        .map(|number| format!("file:{{{}}}{number}", number / SLOT_KEYS))
        .filter(|key| is_owned(key) != (transfer == Transfer::Move));
    for names in Vec::from_iter(names.take(keys)).chunks((100_000 / value_bytes).clamp(1, 200)) {
        let sent = Vec::from_iter(
            names.iter().map(|key| lab.send_for(1, key, set_noise(value_bytes, None, &mut rng))),
        );
        for number in sent {
            let answer = lab.answer(number);
            assert!(matches!(answer, Some(ClientAnswer::Written { .. })), "{answer:?}");
        }
        // A stand-in that is behind with its log would refuse the next hint.
        lab.wait_ms(value_bytes as u64 / 20_000);
    }
}

fn is_done(lab: &Lab, keys: usize) -> bool {
    let Some(process) = &lab.world.servers[2].process else { return false };
    let (mut units, store) =
        (process.units.iter(), |slot| &process.units[lab.world.servers[2].shard_of(Some(slot))].store);
    units.all(|unit| unit.shard.incomplete_slots().is_some_and(|slots| slots.len() == 0))
        && process.record.next().is_none()
        && Slot::all()
            .map(|slot| clockwise_core::records::storage::Storage::live(store(slot), slot))
            .sum::<u64>()
            == keys as u64
}

fn cluster_for(transfer: Transfer) -> Lab {
    let (servers, replicas) =
        (3 + usize::from(transfer == Transfer::Hints), 3 - u8::from(transfer == Transfer::Move));
    let (anti_entropy, shards) = (transfer != Transfer::Hints, vec![2; servers]);
    let mut lab =
        Lab::planned(RunPlan { anti_entropy, replicas, shards, ..RunPlan::quiet(servers, Bug::None) });
    for server in 1..=servers {
        lab.stop(server, Stop::Clean);
        lab.world.servers[server - 1].disk.files.has_real_sizes = true;
        lab.start(server);
    }
    lab.wait_ms(4_000);
    lab
}

fn add_a_copy(lab: &mut Lab) {
    let wanted = LayoutSpec { replicas: 3, ..lab.world.record.layout().spec().clone() };
    let on = lab.world.record.epoch();
    lab.world.change_layout(0, LayoutChange::Begin { on, wanted, dead: Vec::new() }).unwrap();
}

fn check(transfer: Transfer, mbit: u64, keys: usize, value_bytes: usize) {
    let mut lab = cluster_for(transfer);
    let was_away = matches!(transfer, Transfer::Resync | Transfer::Hints);
    if was_away {
        lab.stop(3, Stop::Kill);
        lab.wait_ms(3_000);
    }
    fill(&mut lab, transfer, keys, value_bytes);
    lab.wait_ms(1_000);
    let (began_ms, bytes_per_s) = (lab.now_ms(), mbit * 125_000);
    lab.world.bottleneck = Some(Bottleneck::new(&[2], bytes_per_s));
    match transfer {
        Transfer::Rebuild => {
            lab.stop(3, Stop::Power);
            lab.world.replace_disk(2);
            lab.world.servers[2].disk.files.has_real_sizes = true;
            lab.start(3);
        }
        Transfer::Resync | Transfer::Hints => lab.start(3),
        Transfer::Move => add_a_copy(&mut lab),
    }
    let (name, data_bytes) = (
        format!("{transfer:?} of {keys} × {value_bytes} at {mbit} Mbit/s"),
        keys * (value_bytes + RECORD_BYTES),
    );
    // A resync compares the sums of a slot before and after its fetch, and the others compare theirs.
    let slots_bytes = SLOTS_BYTES << u8::from(transfer == Transfer::Resync);
    let needed_ms = (data_bytes + slots_bytes) as u64 * 1_000 / bytes_per_s;
    let mut estimates = Vec::new();
    while !is_done(&lab, keys) {
        assert!(
            lab.now_ms() - began_ms < needed_ms * 3 / 2 + FIXED_MS,
            "{name} takes too long: the link needs {needed_ms} ms. {:?}",
            lab.repair_figures()
        );
        lab.wait_ms(250);
        let figures = Vec::from_iter(lab.world.servers[2].stats().map(|stats| stats.rebuild));
        let total = figures.iter().map(|it| Some(it.bytes_left? + it.bytes_fetched)).sum::<Option<u64>>();
        estimates.extend(total.filter(|_| figures.iter().any(|it| it.bytes_left > Some(0))));
    }
    let link = lab.world.bottleneck.as_ref().unwrap();
    assert!(
        link.carried_bytes as usize <= data_bytes * 5 / 4 + slots_bytes,
        "{name} takes {} bytes",
        link.carried_bytes
    );
    // Each of two shards has a window, and one long record beyond it.
    assert!(
        link.peak_bytes <= 2 * (2 << 20) + 2 * 4 * value_bytes.min(3 << 20),
        "{name}: a source holds {} bytes",
        link.peak_bytes
    );
    let is_right =
        |total: &u64| (data_bytes * 2 / 3..=data_bytes * 3 / 2 + SLOTS_BYTES).contains(&(*total as usize));
    assert!(estimates.iter().all(is_right) && estimates.is_empty() == was_away, "{name}: {estimates:?}");
    assert_eq!((&lab.world.broken, &lab.world.mismatch), (&None, &None), "{name}");
}

#[test]
fn records_that_each_take_many_seconds_arrive_once() {
    check(Transfer::Rebuild, 2, 2, 3 << 20);
    check(Transfer::Hints, 2, 2, 3 << 20);
}

#[test]
fn a_copy_that_fills_the_link_leaves_room_for_a_resync() {
    let mut lab = cluster_for(Transfer::Move);
    let layout = lab.world.record.layout();
    let is_shared = |key: &String| {
        [1, 3].iter().all(|owner| layout.owners(Slot::of(key.as_bytes())).contains(&MemberNumber(*owner)))
    };
    let missed = (0..).map(|number| format!("missed:{number}")).find(is_shared).unwrap();
    fill(&mut lab, Transfer::Move, 1_000, 20_000);
    lab.world.bottleneck = Some(Bottleneck::new(&[2], 250_000));
    add_a_copy(&mut lab);
    lab.wait_ms(3_000);
    lab.stop(3, Stop::Kill);
    lab.wait_ms(3_000);
    lab.use_key(&missed);
    lab.set(1, Level { need: Need::One, strict: true });
    lab.start(3);
    lab.wait_ms(40_000);
    let units = &lab.world.servers[2].process.as_ref().unwrap().units;
    assert!(units.iter().all(|unit| unit.shard.incomplete_slots().is_some_and(|slots| slots.len() > 0)));
    assert!(units.iter().all(|unit| !unit.shard.awaits_resync()), "{:?}", lab.repair_figures());
    assert_eq!(units.iter().map(|unit| unit.shard.stats().exchange.records_fetched).sum::<u64>(), 1);
}

#[test]
#[ignore = "long: minutes of virtual time"]
fn a_resync_goes_on_after_a_record_that_takes_minutes() {
    check(Transfer::Resync, 1, 6, 8 << 20);
}

#[test]
#[ignore = "long: hundreds of megabytes"]
fn transfers_take_what_their_link_needs() {
    for transfer in [Transfer::Rebuild, Transfer::Move, Transfer::Resync, Transfer::Hints] {
        for (mbit, keys, value_bytes) in
            [(5, 60_000, 100), (20, 2_000, 20_000), (20, 100, 500_000), (20, 8, 8 << 20), (100, 8, 8 << 20)]
        {
            check(transfer, mbit, keys, value_bytes);
        }
    }
}
