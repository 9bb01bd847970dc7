//! Guesses the keys of commands that are not parsed yet, so that their records can be prefetched. Nothing is checked: a wrong
//! guess must only cost time.

use super::header::{Header, header};
use clockwise_core::limits::KEY_BYTES;

/// Peeking stops at a command with more arguments than this.
const ARGUMENTS: usize = 6;

/// The first argument of each complete command at the front of `buf`, and whether more arguments follow, as in a write.
#[inline]
pub fn peek_keys(buf: &[u8]) -> impl Iterator<Item = (&[u8], bool)> {
    let mut at = 0;
    core::iter::from_fn(move || {
        let count = number(buf, &mut at, b'*').filter(|count| (2..=ARGUMENTS).contains(count))?;
        argument(buf, &mut at)?;
        let key = argument(buf, &mut at).filter(|key| key.len() <= KEY_BYTES)?;
        for _ in 2..count {
            argument(buf, &mut at)?;
        }
        Some((key, count > 2))
    })
}

/// The length of the complete command at the front of `buf`, if it may be `EXPIRE` or a relative without options.
#[inline]
pub fn peek_expire(buf: &[u8]) -> Option<usize> {
    let [b'*', b'3', _, _, _, b'6'..=b'9', _, _, b'E' | b'e' | b'P' | b'p', ..] = buf else { return None };
    let mut at = 4;
    (0..3).try_for_each(|_| argument(buf, &mut at).filter(|it| it.len() <= KEY_BYTES).map(drop))?;
    (at <= buf.len()).then_some(at)
}

#[inline]
fn number(buf: &[u8], at: &mut usize, kind: u8) -> Option<usize> {
    buf.get(*at).filter(|first| **first == kind)?;
    let Header::Line(number, next) = header(buf, *at + 1) else { return None };
    *at = next;
    usize::try_from(number?).ok()
}

#[inline]
fn argument<'a>(buf: &'a [u8], at: &mut usize) -> Option<&'a [u8]> {
    let length = number(buf, at, b'$')?;
    let argument = buf.get(*at..)?.get(..length)?;
    *at += length + 2;
    Some(argument)
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn only_a_complete_expire_is_found() {
        let input = b"*3\r\n$9\r\npexpireat\r\n$1\r\nk\r\n$2\r\n10\r\n*";
        for cut in 0..=input.len() {
            assert_eq!(peek_expire(&input[..cut]), Some(input.len() - 1).filter(|length| cut >= *length));
        }
        assert_eq!(peek_expire(b"*3\r\n$6\r\nAPPEND\r\n$1\r\nk\r\n$2\r\n10\r\n"), None);
    }

    #[test]
    fn keys_are_found_up_to_what_is_incomplete_or_wrong() {
        let input = b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n*3\r\n$3\r\nSET\r\n$2\r\nbc\r\n$1\r\nv\r\n";
        let all = [(&b"a"[..], false), (b"bc", true)];
        assert!(peek_keys(input).eq(all));
        for cut in 0..input.len() {
            assert!(all.starts_with(&peek_keys(&input[..cut]).collect::<Vec<_>>()));
        }
        for wrong in ["GET a\r\n", "*-1\r\n", "*2\r\n$-1\r\n", "*2\r\n$9223372036854775807\r\nx"] {
            assert_eq!(peek_keys(wrong.as_bytes()).next(), None);
        }
    }
}
