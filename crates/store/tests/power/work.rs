//! The operations that writers apply. Each follows from its serial number, so a judge in another process knows what any
//! number of them leads to.

use clockwise_core::{limits::CELLS, records::slot::Slot};
use fastrand::Rng;

/// How many keys each cell has.
pub const KEYS: u32 = 120;

/// One `apply`: it writes or forgets a key, and puts the number of the operation into the slot metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Work {
    pub slot: Slot,
    pub key: u32,
    /// `None` if the key is forgotten.
    pub record: Option<Vec<u8>>,
    pub slot_meta: Vec<u8>,
}

/// The only slot of a cell that is used.
pub fn slot(cell: u16) -> Slot {
    Slot::new(cell).expect("a cell is a slot")
}

pub fn key(number: u32) -> Vec<u8> {
    format!("key-{number}").into_bytes()
}

/// The operation with this number, from 1.
pub fn work(serial: u64) -> Work {
    let mut rng = Rng::with_seed(serial);
    let slot = slot(rng.u16(..CELLS));
    let key = rng.u32(..KEYS);
    let record = (rng.u32(..10) > 0).then(|| {
        let mut record = format!("{serial} ").into_bytes();
        let filler = if rng.u32(..50) == 0 { 20_000 } else { rng.usize(20..1_000) };
        record.resize(filler, b'a' + (serial % 26) as u8);
        record
    });
    Work { slot, key, record, slot_meta: serial.to_string().into_bytes() }
}
