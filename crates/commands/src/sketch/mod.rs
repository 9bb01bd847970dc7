//! A HyperLogLog in the string encoding of Redis; see `docs/internals/formats/hyperloglog.md`. Clients can write any bytes into such
//! a string, so nothing here trusts them.

mod estimate;
mod sparse;

use crate::collection::{segments::is_long_string, wrong_type};
use alloc::{string::String, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::error::WireError;
use estimate::{REGISTERS, estimate, observe};

const HEADER_BYTES: usize = 16;
/// The offsets of the encoding, and of the cached count, whose highest bit marks it as outdated.
const ENCODING: usize = 4;
const CACHE: usize = 8;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS / 4 * 3;
/// A sparse value does not grow beyond this length: the default of Redis.
const SPARSE_BYTES: usize = 3_000;
const EMPTY: &[u8] = b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x7f\xff";

fn corrupted() -> WireError {
    WireError::answer("INVALIDOBJ Corrupted HLL object detected")
}

/// A value with a valid header. As in Redis, sparse runs are checked only as far as a command reads them.
#[derive(Clone, Debug)]
pub(crate) struct Sketch {
    bytes: Vec<u8>,
    /// About how many bytes the edits have passed.
    pub(crate) work: usize,
}

impl Sketch {
    /// A missing key counts as empty.
    pub(crate) fn of(value: Option<&Entry>) -> Result<Sketch, WireError> {
        match value {
            Some(entry) if entry.typed && !is_long_string(entry) => Err(wrong_type()),
            value => Sketch::parse(value.map_or(EMPTY, |entry| &entry.bytes)),
        }
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Sketch, WireError> {
        let is_valid = bytes.len() >= HEADER_BYTES
            && bytes.starts_with(b"HYLL")
            && (bytes[ENCODING] == SPARSE || bytes[ENCODING] == DENSE && bytes.len() == DENSE_BYTES);
        if !is_valid {
            return Err(WireError::answer("WRONGTYPE Key is not a valid HyperLogLog string value."));
        }
        // No register takes more than two bytes.
        if bytes.len() > HEADER_BYTES + 2 * REGISTERS {
            return Err(corrupted());
        }
        Ok(Sketch { bytes: bytes.to_vec(), work: bytes.len() })
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes.into()
    }

    pub(crate) fn is_dense(&self) -> bool {
        self.bytes[ENCODING] == DENSE
    }

    /// Raises each of the `registers` to this sketch's value.
    fn fold_into(&self, registers: &mut [u8]) -> Result<(), WireError> {
        let body = &self.bytes[HEADER_BYTES..];
        if !self.is_dense() {
            return sparse::fold_into(body, registers).ok_or_else(corrupted);
        }
        for (four, packed) in registers.as_chunks_mut::<4>().0.iter_mut().zip(body.as_chunks::<3>().0.iter())
        {
            for (register, value) in four.iter_mut().zip(unpack(packed)) {
                *register = value.max(*register);
            }
        }
        Ok(())
    }

    pub(crate) fn registers(&self) -> Result<Vec<u8>, WireError> {
        let mut registers = vec![0; REGISTERS];
        self.fold_into(&mut registers).map(|()| registers)
    }

    /// The estimated number of distinct elements.
    pub(crate) fn count(&self) -> Result<i64, WireError> {
        match i64::from_le_bytes(self.bytes[CACHE..HEADER_BYTES].try_into().expect("these are eight bytes")) {
            cached @ 0.. => Ok(cached),
            _ => Ok(estimate(&self.registers()?)),
        }
    }

    pub(crate) fn invalidate_count(&mut self) {
        self.bytes[HEADER_BYTES - 1] |= 0x80;
    }

    /// The runs as text. `None`: the sketch is dense.
    pub(crate) fn runs_text(&self) -> Option<String> {
        (!self.is_dense()).then(|| sparse::text(&self.bytes[HEADER_BYTES..]))
    }

    pub(crate) fn make_dense(&mut self) -> Result<(), WireError> {
        if !self.is_dense() {
            self.bytes = dense(&self.bytes, &self.registers()?);
        }
        Ok(())
    }

    /// Returns whether a register has changed.
    pub(crate) fn add<'a>(&mut self, elements: impl Iterator<Item = &'a [u8]>) -> Result<bool, WireError> {
        // Saves the search through the runs for repeated elements, of which a command may have a million.
        let (mut seen, mut has_changed) = (vec![0; REGISTERS], false);
        for (index, value) in elements.map(observe) {
            if seen[index] < value {
                seen[index] = value;
                has_changed |= self.raise(index, value)?;
            }
        }
        Ok(has_changed)
    }

    /// Adds the elements of another sketch.
    pub(crate) fn merge(&mut self, other: &Sketch) -> Result<(), WireError> {
        let mut registers = self.registers()?;
        self.work += REGISTERS;
        self.invalidate_count();
        if self.is_dense() || other.is_dense() {
            other.fold_into(&mut registers)?;
            self.bytes = dense(&self.bytes, &registers);
            return Ok(());
        }
        let mut higher =
            other.registers()?.into_iter().enumerate().filter(|(index, value)| *value > registers[*index]);
        higher.try_for_each(|(index, value)| self.raise(index, value).map(drop))
    }

    /// Returns whether the register was lower.
    fn raise(&mut self, index: usize, value: u8) -> Result<bool, WireError> {
        if !self.is_dense() {
            self.work += self.bytes.len();
            match sparse::raise(&mut self.bytes, HEADER_BYTES, (index, value), SPARSE_BYTES)
                .ok_or_else(corrupted)?
            {
                sparse::Raised::Done(was_lower) => return Ok(was_lower),
                sparse::Raised::NeedsDense => self.make_dense()?,
            }
        }
        let packed = &mut self.bytes[HEADER_BYTES + index / 4 * 3..][..3];
        let mut four = unpack(packed);
        let was_lower = four[index % 4] < value;
        if was_lower {
            four[index % 4] = value;
            packed.copy_from_slice(&pack(&four));
        }
        Ok(was_lower)
    }
}

/// The four registers in three bytes.
fn unpack(bytes: &[u8]) -> [u8; 4] {
    [bytes[0] & 63, (bytes[0] >> 6 | bytes[1] << 2) & 63, (bytes[1] >> 4 | bytes[2] << 4) & 63, bytes[2] >> 2]
}

fn pack(four: &[u8; 4]) -> [u8; 3] {
    [four[0] | four[1] << 6, four[1] >> 2 | four[2] << 4, four[2] >> 4 | four[3] << 2]
}

/// A dense value with the rest of the header of `old`.
fn dense(old: &[u8], registers: &[u8]) -> Vec<u8> {
    let mut bytes = old[..HEADER_BYTES].to_vec();
    bytes[ENCODING] = DENSE;
    bytes.extend(registers.as_chunks::<4>().0.iter().flat_map(pack));
    bytes
}

/// The union of the sketches that a command has read so far.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SketchUnion {
    /// Empty before the first sketch.
    registers: Vec<u8>,
    has_dense: bool,
}

impl SketchUnion {
    pub(crate) fn add(&mut self, sketch: &Sketch) -> Result<(), WireError> {
        self.registers.resize(REGISTERS, 0);
        self.has_dense |= sketch.is_dense();
        sketch.fold_into(&mut self.registers)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.registers.len()
    }

    pub(crate) fn count(&self) -> i64 {
        estimate(&self.registers)
    }

    /// A value for [`Sketch::merge`]. It is sparse, at any length, if all sketches were.
    pub(crate) fn encode(&self) -> Bytes {
        match self.has_dense {
            true => dense(EMPTY, &self.registers).into(),
            false if self.registers.is_empty() => EMPTY.into(),
            false => [&EMPTY[..HEADER_BYTES], &sparse::encode(&self.registers)].concat().into(),
        }
    }
}
