//! Replies about collections that may differ from those of Redis: the order of sets, scans, and random picks.

use super::{compare::Verdict, large::LARGE};
use clockwise_wire::resp::Reply;

/// Judges two replies that are not the same. `before`: our reply to the command before, if that is the one which
/// [`with_context`](super::collections::with_context) adds. `None`: no rule here applies.
pub fn judge(words: &[Vec<u8>], before: Option<&Reply>, ours: &Reply, theirs: &Reply) -> Option<Verdict> {
    let name = String::from_utf8_lossy(&words[0]).to_ascii_lowercase();
    let has = |word: &str| words.iter().skip(2).any(|other| other.eq_ignore_ascii_case(word.as_bytes()));
    let is_same = match (name.as_str(), ours, theirs) {
        // Redis 7.0 lets such a timeout overflow.
        (_, Reply::Error(ours), Reply::Error(theirs)) if ours == "ERR timeout is out of range" => {
            theirs == "ERR timeout is negative"
        }
        (_, Reply::Error(_), _) | (_, _, Reply::Error(_)) => return None,
        ("smembers" | "sinter" | "sunion" | "sdiff", ..) => is_permutation(ours, theirs, 1),
        ("hgetall" | "hkeys" | "hvals", ..) if words[1].starts_with(LARGE.as_bytes()) => {
            is_permutation(ours, theirs, if name == "hgetall" { 2 } else { 1 })
        }
        ("sscan" | "hscan" | "zscan", Reply::Array(ours), Reply::Array(theirs)) => {
            let ([our_cursor, ours], [their_cursor, theirs]) = (&ours[..], &theirs[..]) else { return None };
            let width = if name == "sscan" { 1 } else { 2 };
            let (all, part) = (items(ours, width), items(theirs, width));
            // Only a scan that begins and ends with this call has all items.
            let is_whole = words[2] == b"0" && our_cursor == their_cursor;
            our_cursor.as_bytes() == Some(b"0") && if is_whole { all == part } else { is_subset(&part, &all) }
        }
        ("hrandfield" | "zrandmember" | "srandmember" | "spop", ..) => {
            let (listed_width, width) = (if name.starts_with('s') { 1 } else { 2 }, words.len().max(3) - 2);
            let mut all = before.map(|all| items(all, listed_width));
            all.iter_mut().flatten().for_each(|item| item.truncate(width));
            let picks = items(ours, width);
            let may_repeat = words.get(2).is_some_and(|count| count.starts_with(b"-"));
            shape(ours) == shape(theirs)
                && all.is_none_or(|all| is_subset(&picks, &all))
                && (may_repeat || picks.windows(2).all(|pair| pair[0] != pair[1]))
        }
        // Members of a set that are not sorted, and elements with equal weights, may come in any order.
        ("sort" | "sort_ro", Reply::Array(our_elements), Reply::Array(their_elements)) if has("by") => {
            let is_set = before.is_none_or(|kind| kind.as_bytes() == Some(b"set"));
            let is_unsorted = !words.iter().any(|word| word == b"w_*" || word == b"o_*->f") || has("nosort");
            match has("limit") {
                true => (has("alpha") || is_set && is_unsorted) && our_elements.len() == their_elements.len(),
                false => (has("alpha") || is_set && is_unsorted) && is_permutation(ours, theirs, 1),
            }
        }
        _ => return None,
    };
    Some(if is_same { Verdict::Same } else { Verdict::Different })
}

/// The items of a reply, each of `width` strings, sorted.
fn items(reply: &Reply, width: usize) -> Vec<Vec<Option<Vec<u8>>>> {
    fn flatten(reply: &Reply, strings: &mut Vec<Option<Vec<u8>>>) {
        match reply {
            Reply::Array(parts) | Reply::Set(parts) => parts.iter().for_each(|part| flatten(part, strings)),
            Reply::Map(pairs) => {
                pairs.iter().flat_map(|(a, b)| [a, b]).for_each(|part| flatten(part, strings))
            }
            Reply::Double(text) => strings.push(Some(text.to_vec())),
            other => strings.push(other.as_bytes().map(<[u8]>::to_vec)),
        }
    }
    let mut strings = Vec::new();
    flatten(reply, &mut strings);
    let mut items: Vec<_> = strings.chunks(width).map(<[_]>::to_vec).collect();
    items.sort_unstable();
    items
}

/// A reply without the contents of its strings.
fn shape(reply: &Reply) -> Reply {
    match reply {
        Reply::Array(parts) => Reply::Array(parts.iter().map(shape).collect()),
        Reply::Set(parts) => Reply::Set(parts.iter().map(shape).collect()),
        Reply::Map(pairs) => Reply::Map(pairs.iter().map(|(a, b)| (shape(a), shape(b))).collect()),
        Reply::Bulk(_) => Reply::Bulk("".into()),
        Reply::Double(_) => Reply::Double("".into()),
        other => other.clone(),
    }
}

/// Whether both replies are of one kind, and have the same items.
pub fn is_permutation(ours: &Reply, theirs: &Reply, width: usize) -> bool {
    std::mem::discriminant(ours) == std::mem::discriminant(theirs)
        && items(ours, width) == items(theirs, width)
}

fn is_subset<T: PartialEq>(part: &[T], all: &[T]) -> bool {
    part.iter().all(|item| all.contains(item))
}

#[test]
fn random_picks_must_be_distinct_members() {
    let array =
        |text: &'static str| Reply::Array(text.split(' ').map(|word| Reply::Bulk(word.into())).collect());
    let is_same = |line: &str, all, ours, theirs| {
        let words: Vec<Vec<u8>> = line.split(' ').map(Into::into).collect();
        judge(&words, Some(&array(all)), &array(ours), &array(theirs)) == Some(Verdict::Same)
    };
    assert!(is_same("SPOP k 2", "a b c", "c a", "a b") && is_same("SRANDMEMBER k -2", "a b c", "c c", "a b"));
    for wrong in ["c c", "a d", "a", "a b c"] {
        assert!(!is_same("SPOP k 2", "a b c", wrong, "a b"), "{wrong}");
    }
    assert!(is_same("HRANDFIELD k 1 WITHVALUES", "f 1 g 2", "g 2", "f 1"));
    assert!(!is_same("HRANDFIELD k 1 WITHVALUES", "f 1 g 2", "g 1", "f 1"));
    assert!(!is_same("HRANDFIELD k 1", "f 1 g 2", "2", "f"));
    assert!(is_same("SMEMBERS k", "", "a b", "b a") && !is_same("SMEMBERS k", "", "a b", "a c"));
    assert!(
        !is_same("LRANGE k 0 -1", "", "a b", "b a") && !is_same("SORT k BY nosort", "list", "a b", "b a")
    );
}
