//! Slots with owners of their own.

use crate::cluster::{member, spec};
use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::{Layout, OwnerRule, Placement, SlotPin},
    records::slot::Slot,
};
use std::collections::BTreeMap;

#[test]
fn a_pin_changes_only_its_slot_and_can_be_taken_back() {
    for seed in 0..24 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let (count, dcs, racks) = (rng.u32(4..12), rng.u32(1..4), rng.u32(1..5));
        let members =
            (0..count).map(|it| member(it, 1, &(it % dcs).to_string(), &rng.u32(..racks).to_string()));
        let mut base = spec(members.collect(), rng.u8(1..=5)).placed(Placement::Allocated).unwrap();
        // A recovery leaves ranges with too few nodes.
        if seed % 3 == 0 {
            base = base.without(&[MemberNumber(1)]);
        }
        let (before, mut pins) = (Layout::new(base.clone()).unwrap(), BTreeMap::new());
        for slot in [0, 1, 2_047, 4_096, 16_383, rng.u16(..16_384)] {
            let wanted = [(); 5].map(|()| MemberNumber(rng.u32(1..=count)));
            let pin = SlotPin { owners: OwnerRule::of(&before).choose(&wanted), is_manual: rng.bool() };
            pins.insert(Slot::new(slot).unwrap(), pin);
        }
        let after = Layout::new(base.clone().with_pins(&pins).unwrap()).unwrap();
        for slot in Slot::all() {
            let pinned = pins.get(&slot).map(|pin| &pin.owners[..]);
            assert_eq!(after.owners(slot), pinned.unwrap_or(before.owners(slot)), "{seed} {slot:?}");
            assert_eq!(after.pinned_proposer(slot), pinned.map(|owners| owners[0]));
        }
        assert_eq!(Layout::decode(after.encode().into()).unwrap().spec().pins(), pins);
        assert_eq!(after.spec().clone().with_pins(&BTreeMap::new()).unwrap(), base);
        assert_eq!(base.clone().placed_after(&after, &[]), base.placed_after(&before, &[]));
    }
}
