//! `BITFIELD`: numbers of any width in the bits of a value.

use super::Said;
use crate::resp::Reply;
use alloc::vec::Vec;

/// One step of `BITFIELD`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FieldStep {
    /// Where the number begins, in bits.
    pub offset: u32,
    /// Its width, 1 to 64 bits.
    pub width: u8,
    /// Whether it may be negative.
    pub signed: bool,
    /// What happens to it.
    pub act: FieldAct,
    /// What happens if the new number does not fit.
    pub overflow: Overflow,
}

/// What `BITFIELD` does with a number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FieldAct {
    /// `GET`.
    Get,
    /// `SET`: answers the old number.
    Set(i64),
    /// `INCRBY`: answers the new number.
    Add(i64),
}

/// `OVERFLOW`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Overflow {
    /// The lowest bits are kept.
    #[default]
    Wrap,
    /// The nearest number that fits.
    Saturate,
    /// Nothing is written, and the answer is null.
    Fail,
}

impl FieldStep {
    /// The number's last bit.
    pub(super) fn last_bit(&self) -> usize {
        (self.offset as usize).saturating_add(usize::from(self.width) - 1)
    }

    fn read(&self, value: &[u8]) -> i128 {
        let bits = (self.offset as usize..=self.last_bit()).map(|bit| {
            let byte = value.get(bit / 8).copied().unwrap_or(0);
            u64::from(byte >> (7 - bit % 8) & 1)
        });
        self.number(bits.fold(0, |number, bit| number << 1 | bit))
    }

    /// The number that these bits mean.
    fn number(&self, bits: u64) -> i128 {
        let unused = 64 - u32::from(self.width);
        match self.signed {
            true => i128::from((bits << unused) as i64 >> unused),
            false => i128::from(bits << unused >> unused),
        }
    }

    /// The number to write in place of `wanted`. `None`: nothing.
    fn fitting(&self, wanted: i128) -> Option<i128> {
        let all = 1_i128 << self.width;
        let (least, most) = if self.signed { (-all / 2, all / 2 - 1) } else { (0, all - 1) };
        match self.overflow {
            _ if (least..=most).contains(&wanted) => Some(wanted),
            Overflow::Wrap => Some(self.number(wanted as u64)),
            Overflow::Saturate => Some(wanted.clamp(least, most)),
            Overflow::Fail => None,
        }
    }

    fn write(&self, number: i128, value: &mut [u8]) {
        for (place, bit) in (self.offset as usize..=self.last_bit()).rev().enumerate() {
            let mask = 0x80_u8 >> (bit % 8);
            let is_set = number >> place & 1 == 1;
            value[bit / 8] = if is_set { value[bit / 8] | mask } else { value[bit / 8] & !mask };
        }
    }
}

/// Returns the answer, and whether a number has changed. The value is long enough for all writes.
pub(super) fn apply(steps: &[FieldStep], value: &mut [u8]) -> (Said, bool) {
    let before: Vec<i128> = steps.iter().map(|step| step.read(value)).collect();
    let answers = steps.iter().map(|step| {
        let now = step.read(value);
        let wanted = match step.act {
            FieldAct::Get => return Said::Number(now as i64),
            FieldAct::Set(number) if step.signed => i128::from(number),
            FieldAct::Set(number) => i128::from(number as u64),
            FieldAct::Add(by) => now + i128::from(by),
        };
        let Some(number) = step.fitting(wanted) else { return Said::Nothing };
        step.write(number, value);
        let answer = if matches!(step.act, FieldAct::Set(_)) { now } else { number };
        Said::Number(answer as i64)
    });
    let answers = Reply::Array(answers.map(Said::into_reply).collect());
    let differs = steps.iter().zip(before).any(|(step, number)| step.read(value) != number);
    // One answer, also among those of a transaction.
    (Said::reply(&answers), differs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{Change, no_scripts};
    use alloc::{borrow::ToOwned, vec};
    use clockwise_core::change::{Effect, Entry};

    fn step(kind: &str, offset: u32, act: FieldAct, overflow: Overflow) -> FieldStep {
        let width = kind[1..].parse().expect("a width");
        FieldStep { offset, width, signed: kind.starts_with('i'), act, overflow }
    }

    fn run(steps: &[FieldStep], old: &str) -> (Vec<Reply>, Effect) {
        let old = Entry { bytes: old.to_owned().into(), expires_ms: None };
        let (said, effect) = Change::Fields(steps.to_vec()).apply(Some(&old), 0, no_scripts);
        let Reply::Array(answers) = said.into_reply() else { panic!("a list") };
        (answers, effect)
    }

    #[test]
    fn numbers_are_read_written_and_added_at_any_bit() {
        let get = |kind, offset| step(kind, offset, FieldAct::Get, Overflow::Wrap);
        let (answers, effect) = run(&[get("u8", 0), get("i4", 1), get("u16", 40)], "Hello");
        assert_eq!(answers, [Reply::Integer(72), Reply::Integer(-7), Reply::Integer(0)]);
        assert_eq!(effect, Effect::None);
        let set = step("u8", 4, FieldAct::Set(255), Overflow::Wrap);
        let (answers, effect) = run(&[set, get("u16", 0)], "\0\0");
        assert_eq!(answers, [Reply::Integer(0), Reply::Integer(0x0ff0)]);
        assert_eq!(effect, Effect::Set(Entry { bytes: vec![0x0f, 0xf0].into(), expires_ms: None }));
    }

    #[test]
    fn what_does_not_fit_wraps_stops_or_fails() {
        let add = |kind, by, overflow| step(kind, 0, FieldAct::Add(by), overflow);
        let of = |kind, by, overflow| run(&[add(kind, by, overflow)], "\x7f").0.remove(0);
        assert_eq!(of("i8", 1, Overflow::Wrap), Reply::Integer(-128));
        assert_eq!(of("i8", 1, Overflow::Saturate), Reply::Integer(127));
        assert_eq!(of("i8", 1, Overflow::Fail), Reply::Null);
        assert_eq!(of("u8", -128, Overflow::Wrap), Reply::Integer(255));
        assert_eq!(of("u8", -128, Overflow::Saturate), Reply::Integer(0));
        let set = step("u8", 0, FieldAct::Set(-1), Overflow::Saturate);
        assert_eq!(run(&[set, step("u8", 0, FieldAct::Get, Overflow::Wrap)], "").0[1], Reply::Integer(255));
        let most = step("i64", 0, FieldAct::Set(i64::MAX), Overflow::Wrap);
        let more = step("i64", 0, FieldAct::Add(1), Overflow::Wrap);
        assert_eq!(run(&[most, more], "").0, [Reply::Integer(0), Reply::Integer(i64::MIN)]);
    }
}
