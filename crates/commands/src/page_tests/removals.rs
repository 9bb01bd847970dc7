//! Large removals (rule R93): they cost a few paths, and no reply depends on how far the sweep has come.

use super::{streams::execute_line, *};
use crate::{
    collection::{Item, Score, ValueType},
    streams::tests::stream,
};
use alloc::{format, vec};
use fastrand::Rng;

/// The same collection twice: in pages, and as one value.
struct BothForms(Shelf, Option<Entry>);

impl BothForms {
    fn of(all: Collection) -> BothForms {
        BothForms(Shelf::with(&all), Some(all.into_entry(None)))
    }

    fn run(&mut self, line: &str) -> Reply {
        let paged = self.0.change(|draft| execute_line(line, draft)).unwrap();
        let mut draft = Draft::new(self.1.take(), self.0.wall_ms);
        assert!(paged == execute_line(line, &mut draft), "{line:.80}");
        self.1 = draft.entry().cloned();
        paged
    }

    fn run_cheaply(&mut self, line: &str) {
        self.0.cool();
        self.run(line);
        let costs = [self.0.reads.get(), self.0.writes, self.0.runs];
        assert!(costs.iter().all(|cost| (1..30).contains(cost)), "{line:.80}: {costs:?}");
    }

    fn sweep_and_compare(&mut self) {
        assert!(self.0.items() == self.1.as_ref().and_then(Collection::of));
    }
}

fn list(lengths: impl Iterator<Item = usize>) -> Collection {
    let elements = Vec::from_iter(lengths.enumerate().map(|(at, length)| vec![at as u8; length]));
    Collection::pack(ValueType::List, elements.iter().map(|it| Item::member(it))).unwrap()
}

fn member(number: usize) -> String {
    format!("{number:05}{}", ".".repeat(1_000))
}

fn ranking(score: fn(usize) -> f64) -> Collection {
    let all = Vec::from_iter((0..8_000).map(|at| (member(at), Score::new(score(at)))));
    let items = all.iter().map(|(name, score)| Item::scored(name.as_bytes(), score));
    Collection::pack(ValueType::SortedSet, items).unwrap()
}

#[test]
fn trims_may_outrun_the_sweep_which_writes_the_root_once() {
    let mut both = BothForms::of(list((0..12_000).map(|at| 2_100 + at / 10)));
    for _ in 0..9 {
        both.run_cheaply("ltrim k 570 -571");
        assert!(both.0.reclaim());
        both.run("lpop k");
    }
    both.0.keys.get_mut(&KEY).unwrap().expires_ms = Some(1 << 40);
    let changes = both.0.root().unwrap().changes();
    both.sweep_and_compare();
    assert_eq!(both.0.root().unwrap().changes(), changes + 1);
    assert_eq!(both.0.entry(&KEY).unwrap().expires_ms, Some(1 << 40));
}

#[test]
fn items_far_from_the_average_size_are_neither_read_nor_miscounted() {
    let all = list((0..60_040).map(|at| if at < 40 { 200_000 } else { 1 }));
    for (trim, next) in [("ltrim k 40 -1", "lrange k 0 -1"), ("ltrim k 0 39", "lpop k 30")] {
        let mut both = BothForms::of(all.clone());
        both.run_cheaply(trim);
        both.run(next);
        both.sweep_and_compare();
    }
}

#[test]
fn removed_members_stay_removed_and_may_be_added_again() {
    let mut random = Rng::with_seed(1);
    let by_member = format!("zremrangebylex k [{} [{}", member(500), member(3_000));
    for (all, line) in
        [(ranking(|at| at as f64), "zremrangebyscore k 500 3000"), (ranking(|_| 0.0), &by_member)]
    {
        let mut both = BothForms::of(all);
        both.run_cheaply(line);
        for step in 0.. {
            let [a, b, c] = [(); 3].map(|()| random.usize(..8_000));
            let (same, other, gone) = (member(a), member(b), member(c));
            both.run(&format!("zadd k ch {a} {same} 0 {other}"));
            both.run(&format!("zrem k {gone}"));
            both.run(&format!("zmscore k {same} {gone} {} {other}", member(a / 2)));
            if step == 18 {
                both.run_cheaply("zremrangebyrank k -2300 -9");
            }
            if !both.0.reclaim() {
                assert!(step > 18);
                break;
            }
        }
        both.sweep_and_compare();
    }
}

#[test]
fn scans_and_snapshots_leave_out_stale_names() {
    let (mut shelf, gone) = (Shelf::with(&ranking(|at| at as f64)), member(7));
    let lookup = |shelf: &Shelf| Snapshot::of_names(shelf.root().unwrap(), [gone.as_bytes()].into_iter());
    let mut earlier = lookup(&shelf);
    shelf.run("zremrangebyrank k 0 6999");
    earlier.set_root(shelf.root().unwrap());
    for mut snapshot in [earlier, lookup(&shelf)] {
        while shelf.feed(&mut snapshot, 1_000) {}
        assert!(snapshot.into_collection(usize::MAX).unwrap().find(gone.as_bytes()).is_none());
    }
    let (mut cursor, mut seen) = (String::from("0"), Vec::new());
    while cursor != "0" || seen.is_empty() {
        let reply = strings(&shelf.run(&format!("zscan k {cursor} count 150")));
        seen.extend(reply[1..].iter().step_by(2).cloned());
        cursor.clone_from(&reply[0]);
        shelf.reclaim();
    }
    seen.sort();
    assert!(seen.into_iter().eq((7_000..8_000).map(member)));
}

#[test]
fn a_sorted_set_with_only_stale_names_is_deleted() {
    let mut both = BothForms::of(ranking(|at| at as f64));
    both.run_cheaply("zremrangebyrank k 400 -1");
    both.run(&format!("zrem k {}", Vec::from_iter((0..400).map(member)).join(" ")));
    assert_eq!(both.0.entry(&KEY), None);
}

#[test]
fn a_stream_loses_entries_consumers_and_groups_of_any_size() {
    let all = stream(90_000, 90_000, 10);
    for line in
        ["XTRIM k MINID 80000", "XADD k MAXLEN 9 * f v", "XGROUP DESTROY k g", "XGROUP DELCONSUMER k g c"]
    {
        let mut both = BothForms::of(all.clone());
        both.run_cheaply(line);
        both.run("XINFO STREAM k FULL");
        both.sweep_and_compare();
    }
    let mut both = BothForms::of(all);
    both.run("XCLAIM k g other 0 5 700");
    assert_eq!(both.run("XGROUP DELCONSUMER k g c"), Reply::Integer(89_998));
    assert_eq!(both.run("XACK k g 4 5 6 700 45000 45003 90000"), Reply::Integer(2));
    // The entries, the head, the group and the other consumer.
    assert_eq!(both.0.root().unwrap().len(), 90_003);
    both.sweep_and_compare();
}
