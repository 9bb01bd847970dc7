//! Lookups whose block the caller reads, as a shard does with io_uring.

use crate::harness::Server;
use clockwise_core::records::{
    slot::Slot,
    storage::{Lookup, Mutation, Storage},
};
use clockwise_store::Options;

#[test]
fn only_the_sound_block_ends_a_lookup_and_later_writes_win() {
    for is_overwritten in [false, true] {
        let (_disk, mut server) = Server::on_empty_disk(&Options::default());
        let put = |record| [Mutation::Put { key: b"key", record, live: 0, sums: &[] }];
        server.engines[0].apply(Slot::FIRST, &put(b"old"));
        server.flush();
        assert!(matches!(server.engines[0].get(Slot::FIRST, b"key"), Lookup::Job(_)));
        server.collect();
        let mut job = server.jobs.pop().unwrap();
        let (file, offset, length) = job.first_extent().unwrap();
        let mut block = vec![0; length];
        file.read_at(&mut block, offset).unwrap();
        for at in 0..length {
            job = *job.complete_with(&block[..at]).err().expect("a short read");
            block[at] ^= 1;
            job = *job.complete_with(&block).err().expect("a flipped bit");
            block[at] ^= 1;
        }
        if is_overwritten {
            server.engines[0].apply(Slot::FIRST, &put(b"new"));
        }
        server.engines[0].on_job_done(job.complete_with(&block).ok().unwrap(), &mut server.loaded);
        let found = server.loaded.pop().unwrap().into_record().unwrap().result.unwrap().unwrap();
        assert_eq!(found.record, if is_overwritten { "new" } else { "old" });
        assert_eq!(server.engines[0].came_from_file(Slot::FIRST, b"key", &found.record), !is_overwritten);
        server.engines[0].apply(Slot::FIRST, &put(b"any"));
        assert!(!server.engines[0].came_from_file(Slot::FIRST, b"key", &found.record));
    }
}
