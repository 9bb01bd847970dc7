//! The owners remove the records of a large flush without tombstones (rule R112).

use super::{CHANGED_KEYS, Filled, KEYS, words};
use clockwise_core::records::{
    key::{self, Database, Namespace},
    slot::Slot,
    storage::Storage,
    version::Record,
};
use clockwise_sim::server::Stop;
use clockwise_wire::resp::Reply;

fn namespace() -> Filled {
    Filled::new(KEYS, Namespace::new(1, Slot::of(b"k").number()))
}

impl Filled {
    fn ask(&mut self, line: &str) -> Reply {
        self.cluster.send(&[words(line)])
    }

    fn in_database<T>(&mut self, database: Database, work: impl FnOnce(&mut Filled) -> T) -> T {
        let own = std::mem::replace(&mut self.cluster.database, database);
        let result = work(self);
        self.cluster.database = own;
        result
    }

    /// Of all servers.
    fn table_and_log_bytes(&mut self) -> (u64, u64) {
        let stats = self.stores().map(|it| it.engine.stats());
        stats.fold((0, 0), |all, it| (all.0 + it.table_bytes, all.1 + it.logged_bytes))
    }

    /// Flushes, and writes some of the keys again at once.
    fn flush_and_refill(&mut self) {
        self.ask("FLUSHDB");
        self.names.truncate(CHANGED_KEYS);
        let lines = Vec::from_iter(self.names.iter().map(|name| words(&format!("SET {name} new"))));
        self.cluster.send(&lines);
    }

    /// `others`: the records in the slot beside the database.
    fn await_reclaim(&mut self, others: usize) {
        self.await_records(self.names.len() + others);
        let slot = self.cluster.slot;
        for store in self.stores() {
            let marker = store.get_blocking(slot, &key::flush_marker(slot.number())).unwrap().result.unwrap();
            let value = Record::decode(marker.unwrap().record).unwrap().versions[0].entry().unwrap().bytes;
            assert_eq!(value[10], 1, "the marker has a cutoff, and no counts any more");
        }
        for name in self.names.clone() {
            assert_eq!(self.ask(&format!("GET {name}")), Reply::Bulk("new".into()));
        }
        assert_eq!(self.ask("DBSIZE"), Reply::Integer(self.names.len() as i64));
        for unit in self.cluster.world.servers.iter().flat_map(|it| &it.process).flat_map(|it| &it.units) {
            let stats = unit.shard.stats().exchange;
            assert_eq!((stats.trees_repaired, stats.mismatches), (0, 0));
        }
    }
}

#[test]
fn tables_go_without_tombstones_and_all_other_keys_stay() {
    let mut filled = namespace();
    let own = filled.cluster.database;
    let others = [own.within(None), Database::new(own.number() - 1).unwrap().within(own.namespace())];
    others.iter().for_each(|it| _ = filled.in_database(*it, |it| it.ask("SET {k}other stays")));
    let (bytes, logged) = filled.table_and_log_bytes();
    filled.flush_and_refill();
    filled.await_reclaim(others.len());
    let after = filled.table_and_log_bytes();
    assert!(after.0 < bytes / 100, "{bytes} to {after:?}");
    assert!(after.1 - logged < 3 * 10 * KEYS as u64, "an entry for each key: {logged} to {after:?}");
    for database in others {
        assert_eq!(filled.in_database(database, |it| it.ask("GET {k}other")), Reply::Bulk("stays".into()));
    }
}

#[test]
fn a_sweep_removes_the_records_in_tables_of_other_slots() {
    let mut filled = Filled::new(0, Namespace::new(1, Slot::of(b"k").number()));
    let (own, slot) = (filled.cluster.database, filled.cluster.slot);
    let tag =
        (0..).map(|it| format!("{it}")).find(|tag| Slot::of(tag.as_bytes()).cell() == slot.cell()).unwrap();
    filled.names = Vec::from_iter((0..KEYS).map(|it| format!("{{k}}{it}")));
    for part in filled.names.clone().chunks(200) {
        filled.cluster.send(&Vec::from_iter(part.iter().map(|name| words(&format!("SET {name} old")))));
    }
    let lines = (0..KEYS).map(|it| format!("SET {{{tag}}}{it} {}", filled.value())).collect();
    filled.in_database(own.within(None), |it| it.send(lines));
    let batches = |it: &Filled| {
        it.cluster
            .world
            .servers
            .iter()
            .flat_map(|it| &it.process)
            .map(|it| it.units[0].shard.stats().batches)
            .sum::<u64>()
    };
    let before = batches(&filled);
    filled.flush_and_refill();
    filled.await_reclaim(0);
    assert!(batches(&filled) - before < 10, "no batches of tombstones");
}

#[test]
fn a_retry_token_outlives_the_removal() {
    let mut filled = namespace();
    let world = &mut filled.cluster.world;
    let ms = world.servers[0].clock.steady_ms(world.queue.now_us());
    let line = format!("CW.ONCE {:08x}-{:04x}-7000-8000-000000000001 INCR {{k}}n", ms >> 16, ms & 0xffff);
    filled.ask(&line);
    filled.flush_and_refill();
    filled.await_reclaim(1);
    assert_eq!([filled.ask(&line), filled.ask("GET {k}n")], [Reply::Integer(1), Reply::Null]);
}

#[test]
fn an_owner_that_is_down_leaves_the_work_to_tombstones() {
    let mut filled = namespace();
    let (other, slot) = ((filled.cluster.server + 1) % 3, filled.cluster.slot);
    filled.cluster.world.stop_server(other, Stop::Kill);
    filled.flush_and_refill();
    filled.wait_s(20);
    let keys = filled.stores().map(|it| it.live(slot) - it.hidden(slot).internal());
    assert_eq!(Vec::from_iter(keys), [CHANGED_KEYS as u64; 2]);
    filled.cluster.world.start_server(other);
    filled.await_reclaim(0);
}

#[test]
#[ignore = "long: many seconds of CPU"]
fn a_power_cut_at_any_moment_of_a_removal_loses_nothing() {
    for delay_ms in (0..400).step_by(10) {
        let mut filled = namespace();
        let (slot, stopped) = (filled.cluster.slot, delay_ms as usize / 10 % 3);
        filled.flush_and_refill();
        while !filled.stores().any(|it| it.is_filtering(slot)) {
            assert!(filled.cluster.world.step());
        }
        filled.cluster.world.run_for(delay_ms * 1_000);
        filled.cluster.world.stop_server(stopped, Stop::Power);
        filled.cluster.world.start_server(stopped);
        filled.wait_s(10);
        filled.await_reclaim(0);
    }
}
