//! The retry tokens in a record or a write: `floor · number of names · name …`, or in the second
//! form `floor · 129 · number of names · name … · repeated · renewal`.

use super::{
    get_bytes, get_dot, get_mark, get_time, get_time_below, minimal_u64, put_dot, put_mark, put_time,
    put_time_below,
};
use crate::{
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    limits::{RETRIES, RETRY_ANSWER_BYTES},
    records::version::{
        DotSet, Origin, Renewal, Repeated, Retries, Retry, RetryOutcome, RetryToken, Revision,
    },
};
use alloc::vec::Vec;

const REPLIED: u8 = 0;
const DONE: u8 = 1;
const UNCLEAR: u8 = 2;
const NEW: u8 = 1 << 2;

const NOT_REPEATED: u8 = 0;
const REPEATED: u8 = 1;
const REPEATED_WITH_ORIGIN: u8 = 2;
/// Added to one of the three codes above.
const RENEWED: u8 = 1 << 2;

/// Marks the second form. It takes the position of the first form's number of names.
const SECOND_FORM: u64 = 129;
const _: () = assert!(SECOND_FORM > RETRIES as u64);

impl Retries {
    /// An estimate of the encoded size, in bytes.
    pub(in crate::records::version) fn encoded_bytes(&self) -> usize {
        let renewal = self.renewal.as_ref().map_or(0, |it| 32 * (1 + it.dots.ranges().len()));
        112 + renewal + self.list.len() * (32 + RETRY_ANSWER_BYTES)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.floor.to_le_bytes());
        if !self.is_first_form {
            put_u64(out, SECOND_FORM);
        }
        put_u64(out, self.list.len() as u64);
        for retry in &self.list {
            out.extend_from_slice(&retry.name.to_le_bytes());
            put_u64(out, retry.number);
            if !self.is_first_form {
                put_u64(out, retry.used_ms.saturating_sub(RetryToken::made_ms(retry.name)));
            }
            let code = match &retry.ended {
                RetryOutcome::Replied(_) => REPLIED,
                RetryOutcome::Done => DONE,
                RetryOutcome::Unclear => UNCLEAR,
            };
            out.push(code | if retry.is_new { NEW } else { 0 });
            if let RetryOutcome::Replied(answer) = &retry.ended {
                put_bytes(out, answer);
            }
        }
        if !self.is_first_form {
            let code_at = out.len();
            put_repeated(out, self.repeated);
            if let Some(Renewal { dots, expires_ms }) = &self.renewal {
                out[code_at] |= RENEWED;
                dots.encode(out);
                put_u64(out, expires_ms.unwrap_or(0));
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Retries, Malformed> {
        let floor = reader.array().map(u128::from_le_bytes)?;
        let head = minimal_u64(reader)?;
        let is_first_form = head != SECOND_FORM;
        let count = if is_first_form { head } else { minimal_u64(reader)? };
        let mut retries = Retries { floor, is_first_form, ..Retries::default() };
        if count > retries.most() as u64 {
            return Err(Malformed);
        }
        for _ in 0..count {
            let name = reader.array().map(u128::from_le_bytes)?;
            let number = minimal_u64(reader)?;
            let age_ms = if is_first_form { 0 } else { minimal_u64(reader)? };
            let used_ms = RetryToken::made_ms(name).checked_add(age_ms).ok_or(Malformed)?;
            let code = reader.u8()?;
            let ended = match code & !NEW {
                REPLIED => RetryOutcome::Replied(get_bytes(reader, RETRY_ANSWER_BYTES)?),
                DONE => RetryOutcome::Done,
                UNCLEAR => RetryOutcome::Unclear,
                _ => return Err(Malformed),
            };
            retries.list.push(Retry { name, number, ended, is_new: code & NEW != 0, used_ms });
        }
        if !is_first_form {
            let code = reader.u8()?;
            retries.repeated = get_repeated(code & !RENEWED, reader)?;
            if code & RENEWED != 0 {
                let (dots, at_ms) = (DotSet::decode(reader)?, minimal_u64(reader)?);
                retries.renewal = Some(Renewal { dots, expires_ms: (at_ms > 0).then_some(at_ms) });
            }
        }
        if retries.is_well_formed() { Ok(retries) } else { Err(Malformed) }
    }
}

fn put_repeated(out: &mut Vec<u8>, repeated: Option<Repeated>) {
    let Some(Repeated { revision, undecided, origin }) = repeated else { return out.push(NOT_REPEATED) };
    out.push(if origin.is_some() { REPEATED_WITH_ORIGIN } else { REPEATED });
    put_time(out, revision.hi);
    put_mark(out, revision.mark, revision.hi);
    out.extend_from_slice(&undecided.to_le_bytes());
    if let Some(Origin { time, dot }) = origin {
        put_dot(out, dot);
        put_time_below(out, revision.hi, time);
    }
}

fn get_repeated(code: u8, reader: &mut Reader) -> Result<Option<Repeated>, Malformed> {
    let has_origin = match code {
        NOT_REPEATED => return Ok(None),
        REPEATED => false,
        REPEATED_WITH_ORIGIN => true,
        _ => return Err(Malformed),
    };
    let hi = get_time(reader)?;
    let revision = Revision { hi, mark: get_mark(reader, hi)? };
    let undecided = reader.array().map(u64::from_le_bytes)?;
    let origin = match has_origin {
        true => Some(Origin { dot: get_dot(reader)?, time: get_time_below(reader, hi)? }),
        false => None,
    };
    Ok(Some(Repeated { revision, undecided, origin }))
}
