//! Compares rows and lists with plain lists.

use super::*;

/// A change of one slot's sums: few names and values, so that sums vanish and come back.
fn delta(rng: &mut fastrand::Rng) -> Sum {
    let name = match rng.u8(..5) {
        0 => {
            let depth = rng.u8(TREE_DEPTH_LEAST..7);
            (1 << depth) + rng.u64(..1 << depth)
        }
        1 => (1 << 20) + rng.u64(..6),
        _ => rng.u64(4..8),
    };
    Sum { name, value: [1, u128::MAX, 0, 2][rng.usize(..4)] }
}

fn leaves(rng: &mut fastrand::Rng) -> Vec<Sum> {
    let depth = rng.u32(2..6);
    let most = rng.u64(..=1 << depth);
    (0..most).map(|at| Sum { name: (1 << depth) + at, value: 2 }).collect()
}

#[test]
fn rows_and_lists_are_what_plain_lists_are() {
    let mut rng = fastrand::Rng::with_seed(7);
    let (mut many, mut few) = (0, 0);
    for _ in 0..200 {
        let mut trees = Trees::new();
        let mut plain = vec![Some(Vec::new()); 3];
        for _ in 0..300 {
            let place = rng.usize(..3);
            match rng.u8(..100) {
                0 => plain[place] = None,
                1..4 => plain[place] = Some(leaves(&mut rng)),
                _ => {
                    let delta = delta(&mut rng);
                    trees.add(place, b"key", &[delta]);
                    if let Some(list) = &mut plain[place] {
                        tree::add(list, delta);
                    }
                    assert_eq!(trees.get(place).as_deref(), plain[place].as_deref());
                }
            }
            if trees.get(place).as_deref() != plain[place].as_deref() {
                trees.set(place, plain[place].as_deref());
            }
            *(if trees.lists.iter().all(|list| list.is_empty()) { &mut few } else { &mut many }) += 1;
            let has_none = plain[place].as_ref().is_some_and(Vec::is_empty);
            assert_eq!(trees.next_summed(place) != Some(place), has_none);
            let has_only_leaves = plain[place].as_deref().is_some_and(tree::only_leaves);
            assert_eq!(trees.next_special(place) != Some(place), has_only_leaves);
            assert_eq!(trees.depth(place), plain[place].as_deref().map(tree::depth));
            assert_eq!(trees.shared(place).as_deref(), plain[place].as_deref());
        }
    }
    assert!(many > 1_000 && few > 1_000, "{many} with a list of their own, {few} without");
}

#[test]
fn special_places_are_found_in_order() {
    let mut trees = Trees::new();
    let special = [0, 1, 63, 64, 300, PLACES - 1];
    for (at, place) in special.into_iter().enumerate() {
        match at % 2 {
            0 => trees.set(place, None),
            _ => trees.add(place, b"key", &[Sum { name: 1 << 20, value: 1 }]),
        }
    }
    trees.add(5, b"key", &[Sum { name: ROW_NAME, value: 1 }]);
    for from in 0..=PLACES {
        let expected = special.into_iter().find(|place| *place >= from);
        assert_eq!(trees.next_special(from), expected, "from {from}");
    }
    special.into_iter().for_each(|place| trees.set(place, Some(&[])));
    assert_eq!(trees.next_special(0), None);
}

#[test]
fn places_are_forgotten_together_as_one_by_one() {
    let mut rng = fastrand::Rng::with_seed(8);
    for _ in 0..200 {
        let mut together = Trees::new();
        for place in 0..200 {
            together.add(place, b"key", &[delta(&mut rng)]);
        }
        let mut alone = together.as_kept();
        let first = rng.usize(..200);
        let places = first..rng.usize(first..=200);
        together.forget(places.clone());
        places.for_each(|place| alone.set(place, None));
        for place in 0..=200 {
            assert_eq!(together.get(place), alone.get(place));
            assert_eq!(together.next_summed(place), alone.next_summed(place));
            assert_eq!(together.next_special(place), alone.next_special(place));
        }
    }
}
