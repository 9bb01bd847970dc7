//! From elements to registers, and from registers to a count. Both must agree with Redis to the bit, or imported values would count differently.

const INDEX_BITS: u32 = 14;
pub(super) const REGISTERS: usize = 1 << INDEX_BITS;
/// The bits of a hash that determine the value of its register.
const VALUE_BITS: u32 = 64 - INDEX_BITS;
const SEED: u64 = 0xadc8_3b19;

/// The register of an element, and the least value that the element gives it.
pub(super) fn observe(element: &[u8]) -> (usize, u8) {
    let hash = murmur64a(element);
    (hash as usize % REGISTERS, (hash >> INDEX_BITS).trailing_zeros().min(VALUE_BITS) as u8 + 1)
}

/// Austin Appleby's `MurmurHash64A`.
fn murmur64a(bytes: &[u8]) -> u64 {
    let multiply = |bits: u64| bits.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let shift = |bits: u64| bits ^ bits >> 47;
    let hash = bytes.chunks(8).fold(SEED ^ multiply(bytes.len() as u64), |hash, chunk| {
        let word = chunk.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        multiply(hash ^ if chunk.len() == 8 { multiply(shift(multiply(word))) } else { word })
    });
    shift(multiply(shift(hash)))
}

/// Otmar Ertl's improved raw estimator. Registers have six bits.
pub(super) fn estimate(registers: &[u8]) -> i64 {
    let mut histogram = [0_u32; 64];
    registers.iter().for_each(|value| histogram[usize::from(value & 63)] += 1);
    let (all, with) = (REGISTERS as f64, |value: u32| f64::from(histogram[value as usize]));
    let saturated = all * tau((all - with(VALUE_BITS + 1)) / all);
    let sum = (1..=VALUE_BITS).rev().fold(saturated, |sum, value| (sum + with(value)) * 0.5);
    let alpha = core::f64::consts::LOG2_E / 2.0;
    (alpha * all * all / (sum + all * sigma(with(0) / all))).round() as i64
}

/// The correction for the share of registers that are zero.
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight) = (share, 0.5);
    series(share, || {
        (power, weight) = (power * power, weight * 2.0);
        power * weight
    })
}

/// The correction for the share of registers that are not saturated.
fn tau(share: f64) -> f64 {
    if share == 0.0 {
        return 0.0;
    }
    let (mut root, mut weight) = (share, 1.0);
    let term = || {
        (root, weight) = (root.sqrt(), weight * 0.5);
        -(1.0 - root) * (1.0 - root) * weight
    };
    series(1.0 - share, term) / 3.0
}

/// Adds terms until one no longer changes the sum.
fn series(mut sum: f64, mut term: impl FnMut() -> f64) -> f64 {
    loop {
        let next = sum + term();
        if next == sum {
            return sum;
        }
        sum = next;
    }
}
