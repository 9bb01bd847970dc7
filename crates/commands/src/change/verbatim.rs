//! Finds the results in RESP3 that a client can get as they are, which saves parsing and encoding each element.

use clockwise_wire::{decimal, resp::Protocol};

/// Whether `bytes` are exactly one reply of the types that have the same encoding in RESP3 and in `protocol`.
pub(super) fn is_valid_in(protocol: Protocol, mut bytes: &[u8]) -> bool {
    let mut missing = 1_usize;
    while missing > 0 {
        let Some((rest, children)) = element(protocol == Protocol::Resp3, bytes) else { return false };
        (bytes, missing) = (rest, (missing - 1).saturating_add(children));
    }
    bytes.is_empty()
}

/// The bytes behind the first element, and how many elements it contains.
fn element(is_resp3: bool, bytes: &[u8]) -> Option<(&[u8], usize)> {
    let (kind, bytes) = bytes.split_first()?;
    let (line, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == b'\r')?);
    let rest = rest.strip_prefix(b"\r\n")?;
    let count = || usize::try_from(decimal::parse_i64(line)?).ok();
    match kind {
        b'$' => Some((rest.get(count()?..)?.strip_prefix(b"\r\n")?, 0)),
        b'*' => Some((rest, count()?)),
        b':' => decimal::parse_i64(line).map(|_| (rest, 0)),
        b'~' if is_resp3 => Some((rest, count()?)),
        b'%' if is_resp3 => Some((rest, count()?.checked_mul(2)?)),
        b'_' | b',' if is_resp3 => Some((rest, 0)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_replies_of_shared_types_pass() {
        let valid = |bytes: &[u8]| [Protocol::Resp2, Protocol::Resp3].map(|it| is_valid_in(it, bytes));
        let nested = b"*3\r\n$3\r\n_\r\n\r\n*0\r\n*1\r\n:-5\r\n";
        assert_eq!(valid(nested), [true; 2]);
        assert!((0..nested.len()).all(|length| valid(&nested[..length]) == [false; 2]));
        for bytes in [&b"*1\r\n_\r\n"[..], b"%1\r\n:1\r\n,1.5\r\n", b"~0\r\n"] {
            assert_eq!(valid(bytes), [false, true]);
        }
        for bytes in [&b":1\r\n:1\r\n"[..], b"$-1\r\n", b"$1\r\nab\r\n", b"%1\r\n:1\r\n", b">0\r\n"] {
            assert_eq!(valid(bytes), [false; 2]);
        }
    }
}
